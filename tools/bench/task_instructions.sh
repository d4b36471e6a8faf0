#!/bin/bash
# tools/bench/task_instructions.sh BUILD-DIR [PROFILE-DIR]: the instructions that each thread of the broker spends on a task of a fleet.
#
# Runs hillockd under callgrind with 100 producers and 200 workers. The counts include the start and the stop of the broker.
# COUNT (20000), IO_THREADS (1) and HILLOCKD_HISTORY (1d) change the run. PROFILE-DIR keeps the profiles for callgrind_annotate.
set -eu
build=$(cd "${1:?usage: task_instructions.sh BUILD-DIR [PROFILE-DIR]}" && pwd)
dir=$(mktemp -d)
profiles=${2:-$dir}
count=${COUNT:-20000}
export HILLOCKD_HISTORY=${HILLOCKD_HISTORY:-1d} HILLOCKD_IO_THREADS=${IO_THREADS:-1}
mkdir -p "$profiles"
# Valgrind cannot follow io_uring, and the sandbox would refuse its system calls.
HILLOCKD_IO_BACKEND=epoll HILLOCKD_SANDBOX=off valgrind --tool=callgrind --separate-threads=yes --callgrind-out-file="$profiles/thread" \
	"$build/hillockd" --data "$dir/data" --listen tcp://127.0.0.1:0 >"$dir/hillockd.log" 2>&1 &
hillockd=$!
trap 'kill -KILL $hillockd 2>/dev/null || true; rm -rf "$dir"' EXIT
until grep -qs 'ready: ' "$dir/hillockd.log"; do
	kill -0 $hillockd 2>/dev/null || { cat "$dir/hillockd.log" >&2; exit 1; }
	sleep 0.1
done
url=$(grep -o 'ready: listening on [^ ]*' "$dir/hillockd.log")
"$build/hillock" bench fleet --server "${url##* }" --producers 100 --workers 200 --count "$count" --history "$HILLOCKD_HISTORY" >/dev/null
kill $hillockd
wait $hillockd
awk -v count="$count" '/^thread:/ { thread = $2 }
	/^totals:/ { sum += $2; printf "thread %d%s: %.0f\n", thread, thread == 1 ? " (state)" : "", $2 / count }
	END { printf "all threads: %.0f instructions per task\n", sum / count }' "$profiles"/thread-*
