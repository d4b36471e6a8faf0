#!/usr/bin/env bash
# release.sh COMMIT: prints where that release is installed. It is built once, outside of the tree, and kept there for later runs.
# Its Python package, if it has one, is in python/ there. 77: this clone does not have the commit.
set -euo pipefail
cd "$(dirname "$0")/../.."
kept=${XDG_CACHE_HOME:-$HOME/.cache}/hillock/$1
mkdir -p "$kept"
exec 9>"$kept/lock"
flock 9
if [ ! -e "$kept/optimized" ]; then
	git cat-file -e "$1^{commit}" 2>/dev/null || {
		echo "release.sh: this clone does not have commit $1, which old programs are built from" >&2
		exit 77
	}
	T=$(mktemp -d)
	trap 'rm -rf "$T"' EXIT
	# A planted bug runs this in a copy of the tree under build/. In a subfolder, git would archive only that folder.
	git -C "$(git rev-parse --show-toplevel)" archive "$1" | tar -x -C "$T"
	# Optimized like the preset release, so that a benchmark can compare the two. Warnings of later compilers do not matter here.
	{
		cmake -S "$T" -B "$T/build" -G Ninja -DCMAKE_BUILD_TYPE=None -DCMAKE_C_FLAGS='-O2 -DNDEBUG -w' -DCMAKE_CXX_FLAGS='-O2 -DNDEBUG -w' \
			-DHILLOCK_TLS=OFF -DHILLOCK_CLIENT_TLS=OFF &&
			cmake --build "$T/build" --target hillock_shared hillock_static hillock hillockd &&
			cmake --install "$T/build" --prefix "$kept/prefix"
	} >"$kept/log" 2>&1 || {
		tail -20 "$kept/log" >&2
		exit 1
	}
	if [ -d "$T/clientlib/python" ]; then # the package as a wheel has it
		cp -r "$T/clientlib/python" "$kept/prefix"
		cp "$T/wire/schema/hillock.fbs" "$kept/prefix/python/hillock"
	fi
	# The scenarios of a release have their own copy of this script, which would otherwise replace this build.
	touch "$kept/optimized" "$kept/done"
fi
echo "$kept/prefix"
