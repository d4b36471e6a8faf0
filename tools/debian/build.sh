#!/bin/bash
# tools/debian/build.sh DIR: Debian packages of the last commit, into DIR. Their maintainer is DEBFULLNAME and DEBEMAIL, else its author.
set -euo pipefail
mkdir -p "${1:?usage: build.sh DIR}"
out=$(realpath "$1")
cd "$(dirname "$0")/../.."
tools/setup.sh package
version=$(sed -n 's/^project(hillock VERSION \([0-9.]*\).*/\1/p' CMakeLists.txt)+git$(git rev-list --count HEAD)
who="${DEBFULLNAME:-$(git log -1 --format=%an)} <${DEBEMAIL:-$(git log -1 --format=%ae)}>"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git archive --prefix=hillock/ HEAD | tar -x -C "$work"
mv "$work/hillock/tools/debian" "$work/hillock"
printf 'hillock (%s) unstable; urgency=medium\n\n  * Built from commit %s.\n\n -- %s  %s\n' \
	"$version" "$(git rev-parse --short HEAD)" "$who" "$(git log -1 --format=%cD)" >"$work/hillock/debian/changelog"
cd "$work/hillock"
control=$(<debian/control)
echo "${control/@MAINTAINER@/"$who"}" >debian/control
dpkg-buildpackage --build=binary --no-sign
mv ../*.deb "$out"
