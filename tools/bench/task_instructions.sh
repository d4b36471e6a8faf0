#!/bin/bash
# tools/bench/task_instructions.sh BUILD-DIR [PROFILE-DIR]: the instructions that the broker spends on a task of a fleet.
#
# Runs hillockd under callgrind twice, with 100 producers and 100 workers. The second run has COUNT more tasks than the first, so the
# difference leaves out the start, the connecting and the stop.
# COUNT (20000), WORKERS (100), IO_THREADS (0) and HILLOCKD_HISTORY (1d) change the runs. ROUNDS (1) repeats them for a median.
# The background check of the log is off unless you set HILLOCKD_SCRUB_RATE: its work grows with the duration of a run.
# PROFILE-DIR keeps the last round's profiles for callgrind_annotate: short-NN and long-NN, where NN is the thread.
set -eu
build=$(cd "${1:?usage: task_instructions.sh BUILD-DIR [PROFILE-DIR]}" && pwd)
here=$(dirname "$0")
dir=$(mktemp -d)
profiles=${2:-$dir}
count=${COUNT:-20000}
warm_up=1000
hillockd=
export HILLOCKD_HISTORY=${HILLOCKD_HISTORY:-1d} HILLOCKD_IO_THREADS=${IO_THREADS:-0}
export HILLOCKD_SCRUB_RATE=${HILLOCKD_SCRUB_RATE:-0}
trap '[ -z "$hillockd" ] || kill -KILL "$hillockd" 2>/dev/null || true; rm -rf "$dir"' EXIT

# profile NAME TASKS
profile() {
	local log=$dir/$1.log url
	rm -rf "$profiles/$1"-[0-9]* "$dir/$1.data" "$log"

	# Valgrind cannot follow io_uring, and the sandbox would refuse its system calls.
	HILLOCKD_IO_BACKEND=epoll HILLOCKD_SANDBOX=off \
		valgrind --tool=callgrind --separate-threads=yes --callgrind-out-file="$profiles/$1" \
		"$build/hillockd" --data "$dir/$1.data" --listen tcp://127.0.0.1:0 >"$log" 2>&1 &
	hillockd=$!
	until url=$(grep -os 'ready: listening on [^ ]*' "$log"); do
		kill -0 "$hillockd" 2>/dev/null || { hillockd=; cat "$log" >&2; exit 1; }
		sleep 0.1
	done

	"$build/hillock" bench fleet --no-scratch --server "${url##* }" --producers 100 --workers "${WORKERS:-100}" --count "$2" \
		--history "$HILLOCKD_HISTORY" >/dev/null
	kill "$hillockd"
	wait "$hillockd"
	hillockd=
}

mkdir -p "$profiles"
for _ in $(seq "${ROUNDS:-1}"); do
	profile short "$warm_up"
	profile long $((warm_up + count))

	awk -v count="$count" -v dir="$dir" '/^thread:/ { thread = $2 }
		/^totals:/ { all += sign * $2; if (thread == 1) main += sign * $2 }
		END { print main / count >>(dir "/main"); print all / count >>(dir "/all") }' \
		sign=-1 "$profiles"/short-[0-9]* sign=1 "$profiles"/long-[0-9]*

	# Three digits are too few to compare two builds.
	echo "main thread: $(tail -n 1 "$dir/main"), all threads: $(tail -n 1 "$dir/all")" >&2
done

echo "| The broker | Instructions per task |"
echo "|---|---:|"
echo "| Main thread | $("$here/medians.py" "$dir/main") |"
echo "| All threads | $("$here/medians.py" "$dir/all") |"
