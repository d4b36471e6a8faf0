#!/usr/bin/env bash
# store.sh BUILD_DIR [FOLDER...]: does this broker open what earlier releases have stored, whole? Opens data.tar.xz of each release (or of
# these folders), compares all that can be seen with expected.json, reads the blobs, uses tokens and idempotency keys, works off what waits
# and compares the payloads; then stops the broker, starts it once more on what it has written itself, and looks whether everything is done.
#
# All of it twice: alone, and as the first node of a cluster, where a node that has copied it answers.
#
# One line for each and exit status 0: whole. Everything else: not, and the reason. Listens on loopback and on a unix socket; leaves nothing
# behind.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
BUILD=$(realpath "${1:?the build to try}")
shift
if [ $# != 1 ]; then
	[ $# -gt 0 ] || set -- "$here"/*/
	for folder; do
		"$0" "$BUILD" "$folder"
		AS_CLUSTER=1 "$0" "$BUILD" "$folder"
	done
	exit
fi
FIXTURE=${1%/} HILLOCKD=$BUILD/hillockd HILLOCK=$BUILD/hillock
T=$(mktemp -d /tmp/hillock_compat.XXXXXX)
broker='' own=(--data "$T/data")
export HILLOCK HILLOCK_URL=unix://$T/s HILLOCK_CONFIG=$T/no-contexts NO_COLOR=1 PYTHONDONTWRITEBYTECODE=1
unset HILLOCK_TOKEN HILLOCK_TOKEN_FILE HILLOCK_VNET HILLOCK_CONTEXT HILLOCK_TCP
finish() {
	{ jobs -p | xargs -r kill -9 && wait; } 2>/dev/null || true
	rm -rf "$T"
}
trap finish EXIT

fail() {
	echo "$(basename "$FIXTURE"): $*" >&2
	exit 1
}
start() {
	"$HILLOCKD" --config "$T/conf" "${own[@]}" --listen "$HILLOCK_URL" --listen tcp://127.0.0.1:0 2>"$T/log" &
	broker=$!
	for _ in $(seq 6000); do
		[ "$(grep -c '^ready: ' "$T/log")" = 2 ] && break
		kill -0 "$broker" 2>/dev/null || { broker=''; fail "the broker does not start: $(tail -3 "$T/log")"; }
		sleep 0.01
	done
	HILLOCK_TCP=$(sed -n 's/^ready: listening on \(tcp:.*\)/\1/p' "$T/log")
	export HILLOCK_TCP
	[ -n "${AS_CLUSTER:-}" ] || return 0
	for _ in $(seq 200); do
		for socket in fixture c s; do "$HILLOCK" --server "unix://$T/$socket" --timeout 500ms cluster transfer b >"$T/said" 2>&1 || true; done
		"$HILLOCK" --timeout 500ms cluster show 2>&1 | grep '^b  *leader' >/dev/null && return
		sleep 0.1
	done
	fail "the new node does not lead: $(tail -3 "$T/said" "$T/log")"
}

mkdir "$T/backup" "$T/out"
tar -C "$T/backup" -xJf "$FIXTURE/data.tar.xz"
# It is a backup, as `hillock backup` of that release has made it: that, too, must be understood ever after.
"$HILLOCK" restore "$T/backup" "$T/data" >"$T/said" 2>&1 || fail "the backup is refused: $(cat "$T/said")"
"$HILLOCKD" fsck "$T/data" >"$T/said" 2>&1 || fail "fsck: $(tail -2 "$T/said")"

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
if [ -n "${AS_CLUSTER:-}" ]; then
	host=tcp://127.$((64 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255))
	echo 'a key for tests, and long enough' >"$T/key"
	printf '%s\n' "cluster = fixture=$host:20000, b=$host:20001, c=$host:20002" "cluster_key = $T/key" 'cluster_election = 2s' >>"$T/conf"
	"$HILLOCKD" --config "$T/conf" --data "$T/data" --listen "unix://$T/fixture" 2>"$T/fixture.log" &
	"$HILLOCKD" --config "$T/conf" --node c --data "$T/data-c" --listen "unix://$T/c" 2>"$T/c.log" &
	own=(--node b --data "$T/data-b")
fi
start
saw=$(python3 "$here/store.py" check "$FIXTURE/expected.json" "$T/out") || exit 1

kill -TERM "$broker"
wait "$broker" || fail "the broker ended with $?"
start
left=$("$HILLOCK" stats tasks_ -o json | sed -n 's/.*"\(tasks_waiting\|tasks_leased\|tasks_blocked\)": \([1-9][0-9]*\).*/\1=\2/p')
[ -z "$left" ] || fail "after another start there is still $left"
kill -TERM "$broker"
wait "$broker" || fail "the broker ended with $?"
broker=''
echo "$(basename "$FIXTURE")${AS_CLUSTER:+ in a cluster}: $saw; and after another start"
