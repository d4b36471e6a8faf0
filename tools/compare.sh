#!/bin/bash
# tools/compare.sh: shows what this checkout does worse than a release. It installs missing packages, and builds both sides.
#
#   tools/compare.sh [--release VERSION]        both parts, against the newest release or this one
#   tools/compare.sh scenarios [ARGUMENT...]    the release's own scenarios, unchanged, against this build
#   tools/compare.sh benchmark [ARGUMENT...]    the same programs on both builds, under faults and on slow links
#
# Each part has its own --help. The exit status is 0 only if every part has run and found nothing.
set -euo pipefail
caller=$PWD
cd -P "$(dirname "$0")/.."
top=$PWD
exec </dev/null

case ${1:-}/$# in
scenarios/* | benchmark/*) parts=("$1") && shift ;;
/0 | --release/2 | --release=*/1) parts=(scenarios benchmark) ;;
-h/1 | --help/1) sed -n '2,8s/^# \{0,1\}//p' tools/compare.sh && exit 0 ;;
*) echo "usage: tools/compare.sh [--release VERSION], or tools/compare.sh scenarios|benchmark [ARGUMENT...]" >&2 && exit 2 ;;
esac

runs=yes builds=yes
for word; do
	case $word in
	-h | --help | --list | --left-out) runs='' builds='' ;;
	--build | --build=*) builds='' ;;
	esac
done

if [ -n "$runs" ]; then
	# A wrong option or cell is refused before the installation and the build. Listing the scenarios would need their packages.
	if [ "${parts[0]}" = benchmark ] && [ -x /usr/bin/python3 ]; then
		(cd "$caller" && /usr/bin/python3 -B "$top/tests/compare/benchmark/run.py" --list "$@" >/dev/null)
	fi

	if [ "${parts[0]}" = scenarios ]; then tools/setup.sh full; else tools/setup.sh test; fi
fi
if [ -n "$builds" ]; then
	mkdir -p build
	echo "building build/release; the log is build/compare.log"
	{
		cmake --preset release -DHILLOCK_TESTS=ON -DPython3_EXECUTABLE=/usr/bin/python3 &&
			cmake --build build/release --target script_programs
	} >build/compare.log 2>&1 || { tail -n 20 build/compare.log >&2 && exit 2; }
fi

# Paths in the arguments are relative to the caller's folder.
cd "$caller"
status=0
trap 'exit 130' INT # a part handles it too, and bash would then go on to the next
for part in "${parts[@]}"; do
	/usr/bin/python3 -B "$top/tests/compare/$part/run.py" "$@" || status=$?
done
exit "$status"
