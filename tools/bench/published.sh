#!/bin/bash
# tools/bench/published.sh BUILD-DIR OUT-DIR [PART...]: measures the figures of the manual in one run, with the settings that users get.
# Each part writes PART.md and PART.log into OUT-DIR, and run.md describes the run. A part that fails does not stop the others.
# A figure is printed as `median (lowest–highest)` of its rounds, and a ratio is that of two medians.
#
#   TMPDIR    a directory on the disk to measure
#   ROUNDS    rounds for each median. Default: 5
#   MINUTES   the part that is running after this time is stopped, and the rest are skipped. Default: 60
#   SMALLER   divides the sizes, to try the script. Default: 1
#   BASELINE  a checkout of another version, with build/release/hillockd. It takes turns in the parts from `cluster` to `peers`
#   ONLY, CASES  replace the selection of peers or cases in a part that runs peers.py
#
# The script of each part says which servers it needs. The part `sizes` needs a build with the tests.
# The last two parts count instructions, so they do not need an idle machine.
set -euo pipefail
build=$(cd "${1:?usage: published.sh BUILD-DIR OUT-DIR [PART...]}" && pwd)
out=$(realpath -m "${2:?usage: published.sh BUILD-DIR OUT-DIR [PART...]}")
shift 2
[ -z "${BASELINE:-}" ] || BASELINE=$(realpath "$BASELINE")
cd "$(dirname "$0")"
export HILLOCKD_SIZE=auto HILLOCKD_HISTORY=1d ROUNDS=${ROUNDS:-5} SMALLER=${SMALLER:-1} PATH=$PATH:/usr/sbin
ulimit -n "$(ulimit -Hn)"

# compare PEERS CASES [VARIABLE=VALUE...]: sets `command` to a run of peers.py.
compare() {
	command=(env ONLY="${ONLY:-$1}" CASES="${CASES:-$2}" NEIGHBOUR=no "${@:3}" ./peers.py "$build")
}

# Sets `command`.
select_part() {
	case $1 in
	disk) command=(env RUNS="$ROUNDS" ./run_all.sh "$build" "${TMPDIR:-/tmp}" disk) ;;
	cluster) compare 'quorum|always|one node' 'steady 1,|fleet 100 x 100$|128 B, window 1' NODES=3 RUN_SECONDS=2 ;;
	failures) command=(./failures.py "$build") ;;
	latency) compare 'always|quorum' 'steady 1,' ;;
	payloads) compare quorum 'large|threshold' ;;
	keys) compare '^$' keys ;;
	peers) compare 'always|quorum|Ceiling' '128 B, window 1|fleet (16|100) ' RUN_SECONDS=0.6 && command+=("$out/peers.svg") ;;
	kept | syncs | workers) command=(./costs.py "$build" --rounds "$ROUNDS" --smaller "$SMALLER" --parts "$1") ;;
	takeover) command=(./takeover.py "$build" --count $((1000000 / SMALLER)) --rounds "$ROUNDS" --watch 1) ;;
	failover) command=(../../tests/ledger/failover_pause.py "$build" "$ROUNDS") ;;
	payload_cpu) command=(./payload_cpu.py "$build") ;;
	python) command=(env SMALLER=$((4 * SMALLER)) ./python_vs_peers.py "$build") ;;
	typescript) command=(./node_vs_bullmq.py "$build" 1) ;;
	sizes) command=(env RUNS="$ROUNDS" BACKLOG=$((5000000 / SMALLER)) RESTART=$((1000000 / SMALLER)) IDLE=$((10000 / SMALLER))
		IDLE_RUNS=0 ./run_all.sh "$build" "${TMPDIR:-/tmp}" backlog restart idle) ;;
	calls) command=(env COUNT=$((100000 / SMALLER)) ./call_vs_nats.sh "$build") ;;
	events) command=(env SMALLER=$((2 * SMALLER)) ./publish_vs_redis.sh "$build") ;;
	steps) command=(./steps_vs_peers.py "$build" 1 "$ROUNDS") ;;
	outbox) command=(./outbox_vs_peers.py "$build" $((200000 / SMALLER)) 2 "$ROUNDS") ;;
	flow) command=(./flow.py "$build" --parts rate --count 300000 --runs "$ROUNDS" --smaller "$SMALLER") ;;
	task_instructions) command=(env COUNT=$((20000 / SMALLER)) ./task_instructions.sh "$build") ;;
	python_instructions) command=(./python_instructions.py "$build" "$(realpath ../../clientlib/python)" producer run) ;;
	*) echo "unknown part $1; use: ${parts[*]}" >&2 && exit 1 ;;
	esac
}

# json_row FILE TITLE FILTER: a row with the median of the numbers that jq finds in the JSON lines of run_all.sh.
json_row() {
	local figure
	figure=$(jq "$3" "$1" | ./medians.py /dev/stdin) && echo "| $2 | $figure |"
}

disk_table() {
	printf '| The disk | Result |\n|---|---:|\n'
	json_row "$1" 'Sequential write, MB/s' .sequential_mb_per_s &&
		json_row "$1" 'An append of 4 KiB with fdatasync, µs' .append_fdatasync_us.p50 &&
		json_row "$1" 'The same with O_DIRECT and O_DSYNC, µs' .append_direct_us.p50 &&
		json_row "$1" 'The same into a zeroed file, µs' .append_direct_zeroed_us.p50
}

sizes_table() {
	local signal waiting
	jq -rs '"| Size, measured once | Result |", "|---|---:|",
		(.[] | select(.part == "backlog:memory") | "| Memory per waiting task, of \(.tasks) | \(.rss_per_task | round) B |",
			"| The same without the cache of the log | \(.rss_per_task_without_cache | round) B |",
			"| Disk space per byte of payload | \(.disk_per_payload_byte * 100 | round / 100) B |"),
		(.[] | select(.part == "idle:memory") | "| Memory per idle worker, of \(.workers) | \(.bytes_each) B |",
			"| The same without the cache of the log | \(.without_cache) B |")' "$1" || return 1

	waiting=$(jq -s 'map(select(.start_ms).waiting) | min' "$1")
	printf '\n| Restart with %s waiting tasks | Time until ready, ms |\n|---|---:|\n' "$waiting"
	for signal in KILL TERM; do
		json_row "$1" "After SIG$signal" "select(.part | startswith(\"restart:$signal\")).start_ms" || return 1
	done
}

run_part() {
	local left=$((${MINUTES:-60} * 60 - SECONDS))
	: >"$out/$1.md"
	echo 'no time was left' >"$out/$1.log"
	[ "$left" -gt 0 ] || return 1

	select_part "$1"
	timeout --verbose --signal INT --kill-after 20 "$left" "${command[@]}" >"$out/$1.md" 2>"$out/$1.log" &
	wait $! || return 1

	case $1 in
	disk | sizes) mv "$out/$1.md" "$out/$1.json" && "$1_table" "$out/$1.json" >"$out/$1.md" 2>>"$out/$1.log" ;;
	esac
}

parts=(disk cluster failures latency payloads keys peers payload_cpu kept syncs workers takeover failover python typescript sizes calls
	events flow steps outbox task_instructions python_instructions)
[ $# -gt 0 ] || set -- "${parts[@]}"
for part; do select_part "$part"; done
trap 'jobs -p | xargs -r kill -INT; wait' EXIT

mkdir -p "$out"
{
	echo "$("$build/hillockd" --version), $(date -u +%FT%RZ), medians of $ROUNDS, sizes divided by $SMALLER"
	echo "$(nproc) cores of$(grep -m1 'model name' /proc/cpuinfo | cut -d: -f2), $(uname -sr)"
	grep MemTotal /proc/meminfo
	echo "$(python3 --version), Node.js $(node --version)"
} | tee -a "$out/run.md"

status=0
for part; do
	began=$SECONDS outcome=ok
	run_part "$part" || { outcome="FAILED, see $part.log" status=1; }
	if grep -qs ': skipped, because' "$out/$part.md"; then outcome+=", but a peer was SKIPPED, see $part.md"; fi
	echo "- $part: $outcome ($((SECONDS - began)) s)" | tee -a "$out/run.md"
done
exit $status
