#!/bin/bash
# Usage: tools/debian/build.sh DIR [ARCHIVE]
#
# Builds the Debian packages of the last commit into DIR. Their maintainer is DEBFULLNAME and DEBEMAIL, or else the commit's author.
# tools/release.sh passes the commit's source archive. Without it, the packages get a snapshot version, which sorts before the release.
set -euo pipefail
mkdir -p "${1:?usage: build.sh DIR [ARCHIVE]}"
out=$(realpath "$1")
archive=${2:+$(realpath -e "$2")}
cd "$(dirname "$0")/../.."
tools/setup.sh package
version=$(sed -n 's/^project(hillock VERSION \([0-9.]*\).*/\1/p' CMakeLists.txt)
who="${DEBFULLNAME:-$(git log -1 --format=%an)} <${DEBEMAIL:-$(git log -1 --format=%ae)}>"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

mkdir "$work/hillock"
if [ -n "$archive" ]; then
	tar -xf "$archive" -C "$work/hillock" --strip-components=1
else
	git archive HEAD | tar -x -C "$work/hillock"
	version+="~git$(git rev-list --count HEAD)"
fi
mv "$work/hillock/tools/debian" "$work/hillock"
printf 'hillock (%s) unstable; urgency=medium\n\n  * Built from commit %s.\n\n -- %s  %s\n' \
	"$version" "$(git rev-parse --short HEAD)" "$who" "$(git log -1 --format=%cD)" >"$work/hillock/debian/changelog"
cd "$work/hillock"
control=$(<debian/control)
echo "${control/@MAINTAINER@/"$who"}" >debian/control

if command -v ccache >/dev/null; then
	# debhelper changes HOME, so ccache would not find its cache or its settings.
	CCACHE_DIR=$(ccache --get-config cache_dir) CCACHE_MAXSIZE=$(ccache --get-config max_size)
	export CCACHE_DIR CCACHE_MAXSIZE CCACHE_BASEDIR=$PWD CMAKE_C_COMPILER_LAUNCHER=ccache CMAKE_CXX_COMPILER_LAUNCHER=ccache
fi
dpkg-buildpackage --build=binary --no-sign
mv ../*.deb "$out"
