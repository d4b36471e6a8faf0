#!/usr/bin/env bash
# store.sh BUILD_DIR [RELEASE...]: does this broker open what earlier releases have stored, whole? Opens data.tar.xz of each release (or of
# these, by version, commit or folder), compares all that can be seen with expected.json, reads the blobs, uses tokens and idempotency
# keys, works off what waits and compares the payloads; then stops the broker, starts it once more on what it has written itself, and looks
# whether everything is done.
#
# Each store is opened in every way, side by side. HOW=WAY with one RELEASE selects one. `alone` opens it on one node. `grown` makes it a
# cluster, where a node that has copied it answers. `cluster` opens cluster.tar.xz, the directories of three nodes, at other addresses than
# they had; the node that was behind answers. `cells` opens the new cells in cells.tar.xz (moves.py).
#
# If the release has workers, they get the libraries of this checkout, and must finish the tasks that its own libraries have suspended
# (suspended.py).
#
# `grown` costs the most. It runs only with LATER or HOW, and the full suite does both.
#
# The brokers' wall clock (libfaketime) starts an hour after the store was made, so that the result does not depend on today's date.
# LATER=400d makes that 400 days.
#
# One line for each and exit status 0: whole. Everything else: not, and the reason. Listens on loopback and on a unix socket; leaves nothing
# behind.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
BUILD=$(realpath "${1:?the build to try}")
shift
T=$(mktemp -d /tmp/hillock_compat.XXXXXX)
finish() {
	{ jobs -p | xargs -r kill -9 && wait; } 2>/dev/null || true
	rm -rf "$T"
}
trap finish EXIT
export PYTHONDONTWRITEBYTECODE=1

folder_of() { # folder_of RELEASE: a folder need not be that of a release (store_damaged.sh)
	if [ -d "$1" ]; then echo "${1%/}"; else "$here/folders.sh" "$1"; fi
}
build_workers() { # build_workers FOLDER
	[ -d "$1/workers" ] || return 0
	export WORKERS=$T/workers-${1##*/}
	python3 "$here/build_workers.py" "$1" "$WORKERS" "$BUILD"
}

if [ -z "${HOW:-}" ]; then
	[ $# -gt 0 ] || set -- "$here"/*/data.tar.xz
	runs=() status=0
	for release in "${@%/data.tar.xz}"; do
		folder=$(folder_of "$release")
		build_workers "$folder" || { status=1; continue; }
		for way in alone grown cluster cells; do
			[[ $way != c* || -e $folder/$way.tar.xz ]] || continue
			[[ $way != grown || -n ${LATER:-} ]] || continue
			HOW=$way "$0" "$BUILD" "$folder" &
			runs+=($!)
		done
	done
	for run in "${runs[@]}"; do wait "$run" || status=1; done
	exit $status
fi
FIXTURE=$(folder_of "$1")
HILLOCKD=$BUILD/hillockd HILLOCK=$BUILD/hillock
broker='' own=(--data "$T/data") expected=$FIXTURE/expected.json suspended=$FIXTURE/suspended.json days=${LATER:-0d}
[ "$HOW" != cluster ] || expected=$FIXTURE/cluster.json suspended=$FIXTURE/cluster_suspended.json
faketime=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1)
[ -e "$faketime" ] || { echo 'libfaketime is not installed: run tools/setup.sh test' >&2; exit 1; }
offset=$(printf '%+d' $(($(jq .made_ms "$expected") / 1000 + 3600 + ${days%d} * 86400 - EPOCHSECONDS)))
hillockd=(env LD_PRELOAD="$faketime" FAKETIME="$offset" DONT_FAKE_MONOTONIC=1 "$HILLOCKD")
export HILLOCK HILLOCK_URL=unix://$T/s HILLOCK_CONFIG=$T/no-contexts NO_COLOR=1
unset HILLOCK_TOKEN HILLOCK_TOKEN_FILE HILLOCK_VNET HILLOCK_CONTEXT HILLOCK_TCP GATEWAY

fail() {
	echo "$(basename "$FIXTURE"), $HOW: $*" >&2
	exit 1
}
start() {
	: >"$T/log"
	"${hillockd[@]}" --config "$T/conf" "${own[@]}" --listen "$HILLOCK_URL" --listen tcp://127.0.0.1:0 2>"$T/log" &
	broker=$!
	for _ in $(seq 2400); do
		[ "$(grep -c '^ready: ' "$T/log")" = 2 ] && break
		kill -0 "$broker" 2>/dev/null || { broker=''; fail "the broker does not start: $(tail -3 "$T/log")"; }
		sleep 0.05
	done
	HILLOCK_TCP=$(sed -n 's/^ready: listening on \(tcp:.*\)/\1/p' "$T/log")
	export HILLOCK_TCP
	[[ $HOW == grown || $HOW == cluster ]] || return 0
	for _ in $(seq 200); do
		for socket in fixture c s; do "$HILLOCK" --server "unix://$T/$socket" --timeout 500ms cluster transfer b >"$T/said" 2>&1 || true; done
		"$HILLOCK" --timeout 500ms cluster show 2>&1 | grep '^b  *leader' >/dev/null && return
		sleep 0.1
	done
	fail "the new node does not lead: $(tail -3 "$T/said" "$T/log")"
}
start_gateway() { # store.py reads tasks and queues through it, and completes HTTP workers' tasks, as the store's administrator
	"$HILLOCK" gateway --server "$HILLOCK_TCP" --listen http://127.0.0.1:0 2>"$T/gateway.log" &
	until GATEWAY=$(grep -sm1 -oP 'on http://\K127\.0\.0\.1:\d+$' "$T/gateway.log"); do
		kill -0 $! 2>/dev/null || fail "the gateway does not start: $(tail -3 "$T/gateway.log")"
		sleep 0.05
	done
	GATEWAY_TOKEN=$(jq -r '.secrets.ops[0]' "$expected")
	export GATEWAY GATEWAY_TOKEN
}
stop() {
	kill -TERM "$broker"
	wait "$broker" || fail "the broker ended with $?"
}
nothing_is_left() {
	local left
	stop
	start
	left=$("$HILLOCK" stats tasks_ -o json | sed -n 's/.*"\(tasks_\(waiting\|leased\|blocked\)\)": \([1-9][0-9]*\).*/\1=\3/p')
	[ -z "$left" ] || fail "after another start there is still $left"
	stop
}
open_cell() { # open_cell NAME
	local saw
	"$HILLOCK" restore "$T/backup/$1" "$T/$1" >"$T/said" 2>&1 || fail "the backup of $1 is refused: $(cat "$T/said")"
	own=(--cell "$1" --data "$T/$1")
	start
	saw=$(python3 "$here/moves.py" check "$FIXTURE/cells.json" "$1" "$T/out") || fail 'see above'
	nothing_is_left
	echo "$(basename "$FIXTURE"), cell $1${LATER:+, $LATER later}: $saw; and after another start"
}

# Settings of that release; what is remembered for some time is remembered for as long as can be.
cat >"$T/conf" <<END
node = "fixture"
segment_size = 8MiB
batch_size = 4MiB
heartbeat = 1s
session_grace = 3s
key_window = 365d
producer_idle = 365d
blob_grace = 365d
END

mkdir "$T/backup" "$T/out"
if [ "$HOW" = cells ]; then
	tar -C "$T/backup" -xJf "$FIXTURE/cells.tar.xz"
	for cell in $(jq -r 'keys[]' "$FIXTURE/cells.json"); do open_cell "$cell"; done
	exit
fi

[ -n "${WORKERS:-}" ] || build_workers "$FIXTURE"
if [ "$HOW" = cluster ]; then
	tar -C "$T/backup" -xJf "$FIXTURE/cluster.tar.xz" --no-same-owner
	mv "$T/backup/fixture" "$T/data"
	for node in b c; do mv "$T/backup/$node" "$T/data-$node"; done
else
	tar -C "$T/backup" -xJf "$FIXTURE/data.tar.xz"
	# It is a backup, as `hillock backup` of that release has made it: that, too, must be understood ever after.
	"$HILLOCK" restore "$T/backup" "$T/data" >"$T/said" 2>&1 || fail "the backup is refused: $(cat "$T/said")"
fi
for data in "$T"/data*; do
	"$HILLOCKD" fsck "$data" >"$T/said" 2>&1 || fail "fsck: $(tail -2 "$T/said")"
done

if [ "$HOW" != alone ]; then
	host=tcp://127.$((64 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255))
	echo 'a key for tests, and long enough' >"$T/key"
	printf '%s\n' "cluster = fixture=$host:20000, b=$host:20001, c=$host:20002" "cluster_key = $T/key" 'cluster_election = 2s' >>"$T/conf"
	# The first leader keeps the stored leases until b leads, however long b takes to join: a count of deliveries is not replicated.
	"${hillockd[@]}" --config "$T/conf" --session-grace 10m --data "$T/data" --listen "unix://$T/fixture" 2>"$T/fixture.log" &
	"${hillockd[@]}" --config "$T/conf" --node c --data "$T/data-c" --listen "unix://$T/c" 2>"$T/c.log" &
	own=(--node b --data "$T/data-b")
fi
start
start_gateway
saw=$(python3 "$here/store.py" check "$expected" "$T/out") || fail 'see above'
if [ -d "$FIXTURE/workers" ]; then
	saw+="; $(python3 "$here/suspended.py" finish "$suspended" "$T/out")" || fail 'see above'
fi

nothing_is_left
echo "$(basename "$FIXTURE"), $HOW${LATER:+, $LATER later}: $saw; and after another start"
