#!/bin/bash
# Usage: tools/release.sh [OUT_DIR]
#
# Builds the files of a release from the last commit: the source archive, the Debian packages, the Python wheel and sdist, the npm
# package, the Helm chart and SHA256SUMS. OUT_DIR must be empty or missing (default: build/dist in the repository).
# It installs missing Debian packages, and downloads the TypeScript compiler with npm. It uploads nothing.
set -euo pipefail
exec </dev/null
umask 022

die() { printf 'release: %s\n' "$*" >&2; exit 1; }
step() { printf '\nrelease: %s\n' "$*"; }
usage() { sed -n '2,6s/^# \{0,1\}//p' "$0"; }

case "$# ${1:-}" in
"1 -h" | "1 --help") usage; exit 0 ;;
"0 " | "1 "[!-]*) ;;
*) usage >&2; exit 1 ;;
esac
top=$(realpath "$(dirname "$0")/..")
out=$(realpath -m "${1:-$top/build/dist}")
cd "$top"

[ -e .git ] || die "$top is not a git repository; run this in a clone"
changes=$(git status --porcelain)
[ -z "$changes" ] || die "the release would lack these uncommitted changes; commit or remove them:"$'\n'"$changes"
mkdir -p "$out" && [ -w "$out" ] || die "cannot write to the directory $out"
[ -z "$(ls -A "$out")" ] || die "$out is not empty; empty it, or name another directory"

tools/setup.sh release >&2
python3 -B tests/tidy/versions.py >&2 || die "all files must state the same version"
version=$(sed -n 's/^project(hillock VERSION \([0-9.]*\).*/\1/p' CMakeLists.txt)

# The files reach OUT_DIR only at the end, so that a failed run leaves no partial release.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files
mkdir "$files"

# Everything else is built from this archive. By their usual names, it would collide with the sdist, and the chart with the npm package.
step "source archive"
archive=$files/hillock-$version-source.tar.gz
git archive --prefix="hillock-$version/" --output="$archive" HEAD
tar -xf "$archive" -C "$work"
tree=$work/hillock-$version

step "Python wheel and sdist"
python3 "$tree/clientlib/python/backend.py" "$files"

step "npm package"
(cd "$tree/clientlib/node" && npm ci --include=dev --no-audit --no-fund && npm pack --loglevel=warn --pack-destination "$files")

step "Helm chart"
tar -czf "$files/hillock-chart-$version.tgz" --sort=name --owner=0 --group=0 --numeric-owner -C "$tree/tools/helm" hillock

step "Debian packages"
tools/debian/build.sh "$files" "$archive"

(cd "$files" && sha256sum -- *) >"$work/SHA256SUMS"
mv "$files"/* "$work/SHA256SUMS" "$out"
step "Hillock $version is in $out"
ls -1 "$out"
