#!/bin/sh
# tests/planted/run.sh: proves that the tests can fail. Each *.patch here plants one known bug; its header names the program that
# must catch it ("Caught-by: PROGRAM ARGS"). The patch is applied to a copy of the tree, built, and the program must fail.
# PROGRAM is a target of the build, or a script in tests/e2e.
#
#	tests/planted/run.sh BUILD_DIR [NAME ...]
set -eu
here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
[ $# -ge 1 ] || { echo "usage: $0 BUILD_DIR [NAME ...]" >&2; exit 1; }
mkdir -p "$1"
work=$(cd "$1" && pwd)
shift
# The folders lie to each other as in a preset's build, so that ccache knows what is the same there.
copy=$work/src
build=$copy/build/release
rm -rf "$copy"
mkdir -p "$copy"
(cd "$top" && tar -cf - --exclude=./build --exclude=./.git --exclude=node_modules .) | tar -xf - -C "$copy"
launcher=
if command -v ccache >/dev/null 2>&1; then
	launcher="-DCMAKE_C_COMPILER_LAUNCHER=ccache -DCMAKE_CXX_COMPILER_LAUNCHER=ccache"
	export CCACHE_BASEDIR="$copy" CCACHE_NOHASHDIR=1
fi
# shellcheck disable=SC2086
cmake -G Ninja -S "$copy" -B "$build" -DCMAKE_BUILD_TYPE=RelWithDebInfo -DHILLOCK_TESTS=ON $launcher >"$work/configure.log" 2>&1 || {
	cat "$work/configure.log" >&2
	exit 1
}
passed=0
failed=0
for patch in "$here"/*.patch; do
	name=$(basename "$patch" .patch)
	if [ $# -gt 0 ]; then
		case " $* " in *" $name "*) ;; *) continue ;; esac
	fi
	caught_by=$(sed -n 's/^Caught-by: //p' "$patch" | head -n 1)
	program=${caught_by%% *}
	arguments=${caught_by#"$program"}
	if ! patch -d "$copy" -p1 --no-backup-if-mismatch -s <"$patch"; then
		echo "planted $name: the patch no longer applies"
		failed=$((failed + 1))
		continue
	fi
	start=$(date +%s)
	case $program in *.py) targets='hillockd hillock' ;; *) targets=$program ;; esac
	# shellcheck disable=SC2086
	if ! ninja -C "$build" $targets >"$work/$name.build.log" 2>&1; then
		echo "planted $name: does not build (see $work/$name.build.log)"
		failed=$((failed + 1))
	else
		binary=$(find "$build" -type f -name "$program" -perm -u+x | head -n 1)
		case $program in *.py) binary=python3 arguments="src/tests/e2e/run.py $program src/build/release $arguments" ;; esac
		# shellcheck disable=SC2086
		(cd "$work" && timeout 200 "$binary" $arguments) >"$work/$name.log" 2>&1 && status=0 || status=$?
		if [ "$status" = 0 ] || [ "$status" = 124 ]; then # 124: out of time, which proves nothing
			echo "planted $name: NOT caught by $caught_by (status $status)"
			failed=$((failed + 1))
		else
			echo "planted $name: caught by $program in $(($(date +%s) - start)) s (build and run)"
			passed=$((passed + 1))
		fi
	fi
	patch -d "$copy" -p1 -R --no-backup-if-mismatch -s <"$patch"
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
