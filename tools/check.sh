#!/bin/bash
# tools/check.sh [--quick | --long]: everything a change must pass, from a clean clone, without standard input.
#
#   --quick   gcc build, unit tests and style only: about a minute
#   --long    gcc build and the long suite (tests/e2e/long_*.py), which the commit suite leaves out
#
# Each stage prints its time; its output is in build/check/NAME.log. The last line is 'N passed, N failed' over all tests of all
# stages (a stage that fails to build counts as one failed test), and 'N skipped' where a stage could not run here, which says why. Exit
# status 0 only when nothing failed.
# CHECK_SEEDS, CHECK_KILLS and CHECK_FUZZ_SECONDS make the long stages longer, CHECK_ALL=1 runs what the commit suite takes in turns
# by the number of commits (a fifth of the planted bugs; a build without TLS, and one inside another project; two thirds of the scenarios under
# sanitizers; one of two fresh machines; one of two I/O back ends; I/O threads) or in steps (faults of the log under sanitizers).
# docs/testing.md says how to repeat one failure.
set -u
cd "$(dirname "$0")/.." || exit 1
exec </dev/null

quick=
long=
case ${1:-} in
"") ;;
--long) long=yes ;;
--quick) quick=yes ;;
-h | --help) sed -n '2,13s/^# \{0,1\}//p' "$0"; exit 0 ;;
*) echo "usage: tools/check.sh [--quick | --long]" >&2; exit 1 ;;
esac

seeds=${CHECK_SEEDS:-300}
kills=${CHECK_KILLS:-5}
fuzz_seconds=${CHECK_FUZZ_SECONDS:-3}
all=${CHECK_ALL:-}
turn=$(git rev-list --count HEAD 2>/dev/null || echo 0)
# its_turn N OF: what the commit suite does at one of so many commits
its_turn() { [ -n "$all" ] || [ $((turn % $2)) = "$1" ]; }
epoll_turn=
[ -n "$all" ] || epoll_turn=$((turn % 2))
io_threads=
[ -n "$all" ] || io_threads=$((turn / 2 % 2 * 2))
jobs=$(nproc)
logs=$PWD/build/check
rm -rf "$logs"
mkdir -p "$logs"
export CTEST_OUTPUT_ON_FAILURE=1 CMAKE_COLOR_DIAGNOSTICS=OFF
export ASAN_OPTIONS=${ASAN_OPTIONS:-strict_string_checks=1:detect_stack_use_after_return=1:allocator_may_return_null=1}
export UBSAN_OPTIONS=${UBSAN_OPTIONS:-print_stacktrace=1}
# Objects are found again by a clone in another folder.
export CCACHE_BASEDIR=${CCACHE_BASEDIR:-$PWD} CCACHE_NOHASHDIR=${CCACHE_NOHASHDIR:-1}
passed=0
failed=0
skipped=0
started=$SECONDS

# stage NAME COMMAND...: runs it, keeps its output, counts it. A command that wrote NAME.count ("passed failed") has counted its
# own tests; any other is one test. Status 77: it cannot run here, and its last line says why.
stage() {
	local name=$1 begin=$SECONDS status=0 good=0 bad=0
	shift
	printf '%-22s ' "$name"
	"$@" >"$logs/$name.log" 2>&1 || status=$?
	if [ "$status" = 77 ]; then
		skipped=$((skipped + 1))
		printf '%4d s  skipped: %s\n' "$((SECONDS - begin))" "$(tail -n 1 "$logs/$name.log")"
		return 0
	fi
	if [ -s "$logs/$name.count" ]; then
		read -r good bad <"$logs/$name.count"
		[ "$status" = 0 ] || [ "$bad" -gt 0 ] || bad=1
	elif [ "$status" = 0 ]; then
		good=1
	else
		bad=1
	fi
	passed=$((passed + good))
	failed=$((failed + bad))
	printf '%4d s  %d passed, %d failed\n' "$((SECONDS - begin))" "$good" "$bad"
	if [ "$bad" -gt 0 ]; then
		echo "---- the end of $logs/$name.log"
		grep -E 'FAILED|\*\*\*Failed|\*\*\*Timeout|[eE]rror:|ERROR|violation|runtime error' "$logs/$name.log" | head -20
		tail -n 25 "$logs/$name.log"
		echo "----"
	fi
	[ "$bad" = 0 ]
}

finish() {
	printf 'took %d min %d s; logs are in build/check\n' "$(((SECONDS - started) / 60))" "$(((SECONDS - started) % 60))"
	if [ "$skipped" = 0 ]; then echo "$passed passed, $failed failed"; else echo "$passed passed, $failed failed, $skipped skipped"; fi
	[ "$failed" = 0 ] && [ "$passed" -gt 0 ]
	exit
}

# build PRESET [TARGET...]
build() {
	local preset=$1 options=()
	shift
	command -v ccache >/dev/null && options+=(-DCMAKE_C_COMPILER_LAUNCHER=ccache -DCMAKE_CXX_COMPILER_LAUNCHER=ccache)
	# The presets name clang 14, the reference. A Debian without it has another one.
	if [ "$preset" != release ] && ! command -v clang-14 >/dev/null; then
		options+=(-DCMAKE_C_COMPILER=clang -DCMAKE_CXX_COMPILER=clang++)
	fi
	[ "$preset" = release ] || options+=(-DCMAKE_EXE_LINKER_FLAGS=-fuse-ld=lld) # several times quicker with the sanitizers' libraries
	cmake --preset "$preset" -DHILLOCK_TESTS=ON -DHILLOCK_EPOLL_TURN="$epoll_turn" -DHILLOCK_IO_THREADS="$io_threads" "${options[@]}" || return 1
	if [ $# -gt 0 ]; then
		cmake --build "build/$preset" --parallel "$jobs" --target "$@"
	else
		cmake --build "build/$preset" --parallel "$jobs"
	fi
}

# Tests wait a third of their time. What a later stage needs is built meanwhile; that stage waits for it, and tells of errors.
build_ahead() {
	(renice -n 19 -p "$BASHPID" && build "$@") >/dev/null 2>&1 &
}

build_behind() {
	wait
	build "$@"
}

# The scenarios that sanitizers leave to the next two commits, as a pattern for ctest.
others_turn() {
	ctest --test-dir build/fuzz -N -L e2e | sed -n 's/^ *Test *#[0-9]*: \(e2e_.*\)$/\1/p' |
		awk -v turn="$turn" '(NR + turn) % 3 { printf "%s^%s$", n++ ? "|" : "", $0 }'
}

build_without_tls() {
	local options=()
	command -v ccache >/dev/null && options+=(-DCMAKE_C_COMPILER_LAUNCHER=ccache -DCMAKE_CXX_COMPILER_LAUNCHER=ccache)
	cmake --preset release -B build/without-tls -DHILLOCK_TLS=OFF -DHILLOCK_CLIENT_TLS=OFF -DCMAKE_BUILD_TYPE=Debug "${options[@]}" || return 1
	cmake --build build/without-tls --parallel "$jobs" --target hillockd hillock
}

# tests NAME PRESET [CTEST OPTION...]
tests() {
	local name=$1 preset=$2 status=0 parallel=$((3 * jobs / 2))
	[ "$preset" != release ] || parallel=$((2 * jobs)) # they wait more than they compute
	shift 2
	ctest --test-dir "build/$preset" --parallel "$parallel" --timeout 300 --no-tests=error --output-on-failure \
		--output-junit "$logs/$name.xml" "$@" || status=$?
	# <testsuite ... tests="12" failures="0" ...>; not run (no program) is a failure too.
	python3 - "$logs/$name.xml" >"$logs/$name.count" <<-'PYTHON'
		import sys, xml.etree.ElementTree as tree
		cases = list(tree.parse(sys.argv[1]).getroot().iter("testcase"))
		good = sum(case.get("status") == "run" for case in cases)
		# A test that says why it cannot run here is neither; one whose program is missing has failed.
		skipped = [s for c in cases for s in c.iter("skipped") if "SKIP_RETURN_CODE" in s.get("message", "")]
		print(good, len(cases) - good - len(skipped))
	PYTHON
	return "$status"
}

fuzz_one() {
	local name=${1##*/fuzz_}
	mkdir -p "$logs/fuzz/$name"
	if "$1" -seed="$turn" -max_total_time="$fuzz_seconds" -timeout=20 -rss_limit_mb=3072 -print_final_stats=1 \
		-artifact_prefix="$logs/fuzz/$name-" "$logs/fuzz/$name" "fuzz/corpus/$name" >"$logs/fuzz/$name.log" 2>&1; then
		echo "passed: $name"
	else
		tail -n 60 "$logs/fuzz/$name.log"
		echo "FAILED: $name; repeat: $1 $logs/fuzz/$name-*"
	fi
}

# Every fuzzer for some seconds, one on each core, from the committed corpus and this commit's seed; findings stay in the log's folder.
fuzz() {
	local count=0 good fuzzer
	for fuzzer in build/fuzz/fuzz/fuzz_*; do
		[ -x "$fuzzer" ] && [ -f "$fuzzer" ] || continue
		fuzz_one "$fuzzer" &
		[ $((++count % jobs)) != 0 ] || wait
	done
	wait
	good=$(grep -c '^passed: ' "$logs/fuzz.log")
	echo "$good $((count - good))" >"$logs/fuzz.count"
	[ "$good" = "$count" ] && [ "$good" -gt 0 ]
}

# simulate STAGE SEEDS OPTION...: each seed is a test; the program prints how to repeat one.
simulate() {
	local status=0
	build/release/tests/sim_broker --seeds "1..$2" --jobs "$((jobs < 8 ? 2 * jobs : jobs))" "${@:3}" || status=$?
	sed -n 's/^\([0-9]*\) passed, \([0-9]*\) failed$/\1 \2/p' "$logs/$1.log" | tail -n 1 >"$logs/$1.count"
	return "$status"
}

# Each planted bug is a test: caught or not.
planted() {
	local status=0 names=''
	# shellcheck disable=SC2012
	[ -n "$all" ] || names=$(ls tests/planted/*.patch | sed 's|.*/||; s|\.patch$||' | awk -v turn="$turn" '(NR + turn) % 5 == 0')
	# shellcheck disable=SC2086
	tests/planted/run.sh build/planted $names || status=$?
	sed -n 's/^\([0-9]*\) passed, \([0-9]*\) failed$/\1 \2/p' "$logs/planted-bugs.log" | tail -n 1 >"$logs/planted-bugs.count"
	return "$status"
}

stage setup tools/setup.sh test || finish
stage build-gcc build release || finish
if [ -n "$quick" ]; then
	stage test-gcc tests test-gcc release -L 'unit|tidy'
	finish
fi
if [ -n "$long" ]; then
	stage test-long tests test-long release -C Long -L long
	finish
fi
later='^$'
its_turn 1 3 || later='^embedded$'
build_ahead fuzz
stage test-gcc tests test-gcc release -E "$later"
[ -z "$all" ] || HILLOCKD_IO_BACKEND=epoll stage test-epoll tests test-epoll release -L e2e
[ -z "$all" ] || HILLOCKD_IO_THREADS=2 stage test-io-threads tests test-io-threads release -L e2e
if its_turn 0 3 && stage build-without-tls build_without_tls; then
	stage test-without-tls python3 tests/e2e/without_tls.py build/without-tls
fi
if stage build-clang-asan build_behind fuzz; then
	build_ahead tsan thread_tests
	[ -n "$all" ] || export LOG_FAULTS_STRIDE=5
	later='^$'
	[ -n "$all" ] || later=$(others_turn)
	# These try the Python package in its surroundings, and ask nothing of the broker that other scenarios do not.
	[ -n "$all" ] || later+='|_py_(django|hooks|processes|runtime|speed|values)$'
	stage test-asan tests test-asan fuzz -LE 'tidy|install|plain' -E "$later"
	if stage build-tsan build_behind tsan thread_tests; then
		stage test-tsan tests test-tsan tsan -L 'client|threads'
	fi
	stage fuzz fuzz
fi
fresh=()
[ -z "$all" ] || fresh=(bookworm trixie)
stage fresh-machine tests/fresh/run.sh "${fresh[@]}"
stage simulation simulate simulation "$seeds" --twice 20 --ms 600
stage simulation-3 simulate simulation-3 $(((seeds + 1) / 2)) --nodes 3 --ms 2000
stage simulation-5 simulate simulation-5 $(((seeds + 5) / 6)) --nodes 5 --ms 2000
stage planted-bugs planted
[ -z "$all" ] || stage grown-structs tests/compat/grown.sh
kill9=(env HILLOCKD_IO_THREADS="${io_threads:-2}" tests/e2e/in_tempdir.sh build/release/tests/kill9 build/release/hillockd @DIR@ --runs "$kills")
if its_turn 0 2; then stage kill-9 "${kill9[@]}"; fi
if its_turn 1 2; then stage kill-9-epoll env HILLOCKD_IO_BACKEND=epoll "${kill9[@]}"; fi
finish
