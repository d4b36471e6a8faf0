#!/bin/bash
# tools/bench/peers.sh [BUILD-DIR [OUT-DIR]]: compares one node of Hillock with Valkey, Redis, NATS JetStream, RabbitMQ and beanstalkd, each
# at its durable setting and at its default. Hillock has the settings of `hillock up`, the image and the chart, and keeps
# results for 10 minutes as its libraries do. Fleets also run on a server that does nothing, which shows the ceiling of this machine.
# Writes peers.md and peers.svg into OUT-DIR (default: BUILD-DIR). A full run takes over an hour.
#
#   CASES        regular expression for the cases to run, such as 'fleet|5,000/s'. Default: all
#   ONLY         regular expression for the peers to run, such as 'Valkey' or 'always|quorum'. Default: all
#   NEIGHBOUR    yes (default): repeat the cases beside an endless loop on each core. no: omit that pass. only: run only that pass
#   ROUNDS       runs for each median. Default: 5
#   RUN_SECONDS  approximate length of a run. Default: 1
#   HILLOCKD_HISTORY  how long Hillock keeps finished tasks. Default: 1d. 0 turns the history off
#
# The servers are found on PATH, or at the absolute paths in VALKEY_SERVER, REDIS_SERVER, NATS_SERVER, RABBITMQ_SERVER and BEANSTALKD. Their
# drivers need libhiredis-dev, libnats-dev and librabbitmq-dev. A peer is skipped if its server or library is missing.
set -euo pipefail
build=$(cd "${1:-$(dirname "$0")/../../build/release}" && pwd)
out=$(cd "${2:-$build}" && pwd)
# shellcheck source=tools/bench/peer_servers.sh
. "$(dirname "$0")/peer_servers.sh"
ulimit -n "$(ulimit -Hn)"
python3 "${here:?}/peers.py" --check

note() { echo "- $*" | tee -a notes >&2; }
version() { grep -oE '[0-9]+(\.[0-9]+)+' | sed -n 1p; }

# peer NAME VERSION PID DRIVER PORT KIND: adds a running broker to the comparison
peer() {
	note "$1: version $2"
	(IFS=$'\t' && echo "$1"$'\t'"${*:3}") >>peers
}

# usable NAME SERVER DRIVER [LIBRARY]: succeeds if the peer is selected and installed, and builds its drivers
usable() {
	[[ $1 =~ ${ONLY:-.} ]] || return 1
	if ! command -v "$2" >/dev/null; then
		note "$1: skipped, because $2 was not found"
		return 1
	elif [ $# = 4 ] && ! cc -x c -o probe - "-l$4" <<<'int main(void) { return 0; }' 2>/dev/null; then
		note "$1: skipped, because lib$4-dev is not installed"
		return 1
	fi
	[ -x "$3_task" ] && return
	driver "$3" ${4:+"-l$4"} || exit
	[ ! -f "$here/$3_fleet.c" ] || compile "$3" fleet ${4:+"-l$4"} || exit
}

# start_redis NAME SERVER PORT [OPTION...]
start_redis() {
	usable "$1" "$2" redis hiredis || return 0
	if [[ $1 = Redis* && $(realpath "$(command -v "$2")") = */valkey-server ]]; then
		note "$1: skipped, because $2 is a link to Valkey; set REDIS_SERVER"
		return
	fi
	mkdir "$3"
	"$2" --bind 127.0.0.1 --port "$3" --dir "$3" "${@:4}" >"$3.log" &
	await 'Ready to accept' "$3.log"
	peer "$1" "$("$2" --version | version)" $! ./redis "$3" -
}

# start_nats NAME PORT SETTING
start_nats() {
	local server=${NATS_SERVER:-nats-server}
	usable "$1" "$server" jetstream nats || return 0
	echo "jetstream { store_dir: \"$PWD/$2\", $3 }" >"$2.conf"
	if ! "$server" -t -c "$2.conf" >/dev/null 2>&1; then
		note "$1: skipped, because it needs NATS 2.10 or later"
		return
	fi
	"$server" -c "$2.conf" -a 127.0.0.1 -p "$2" 2>"$2.log" &
	await 'Server is ready' "$2.log"
	peer "$1" "$("$server" -v | version)" $! ./jetstream "$2" 1
}

# start_beanstalk NAME PORT [OPTION...]
start_beanstalk() {
	local server=${BEANSTALKD:-beanstalkd}
	usable "$1" "$server" beanstalk || return 0
	mkdir "$2"
	"$server" -l 127.0.0.1 -p "$2" "${@:3}" &
	peer "$1" "$("$server" -v | version)" $! ./beanstalk "$2" -
}

# start_rabbit NAME QUEUE-TYPE: both types share one node
start_rabbit() {
	usable "$1" "${rabbit_server:?}" rabbit rabbitmq || return 0
	[ -f rabbit1.pid ] || rabbit 1
	peer "$1" "$(grep -o 'Starting RabbitMQ .*' rabbit1.log | version)" "$(cat rabbit1.pid)" ./rabbit 26301 "$2"
}

# start_hillock NAME PORT RETENTION-MS: each retention has its own broker, because kept results would slow the other's checkpoints down
start_hillock() {
	"$build/hillockd" --size auto --data "$2" --listen "tcp://127.0.0.1:$2" 2>"$2.log" &
	await 'ready: listening' "$2.log"
	peer "$1" "$("$build/hillockd" --version | version), size = auto, history = $HILLOCKD_HISTORY, retention $(($3 / 1000)) s" \
		$! "$build/hillock" "$2" "$3"
}

start_ceiling() {
	compile ceiling fleet
	cc -O2 -D_GNU_SOURCE -I"$here/../.." -o ceiling_server "$here/ceiling_server.c" -luring
	./ceiling_server 26011 ceiling.data 2>ceiling.log &
	await . ceiling.log
	if ! grep -qx ready ceiling.log; then
		note "Ceiling: skipped, because it needs io_uring of Linux 6.1, O_DIRECT and port 26011: $(cat ceiling.log)"
		return
	fi
	note 'Ceiling: a server that only syncs each task and passes it on (ceiling_server.c)'
	printf 'Ceiling\t%s\t./ceiling\t26011\t-\n' $! >>peers
}

cmake --build "$build" --target hillock_fleet >&2
start_hillock Hillock 26001 600000
start_hillock 'Hillock, no results kept' 26010 0
start_ceiling
own_notes=$(wc -l <notes)

always=(--save '' --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0)
start_redis 'Valkey, fsync always' "${VALKEY_SERVER:-valkey-server}" 26008 "${always[@]}"
start_redis 'Redis, fsync always' "${REDIS_SERVER:-redis-server}" 26002 "${always[@]}"
start_nats 'JetStream, sync always' 26003 'sync_interval: always'
start_beanstalk 'beanstalkd, fsync always' 26004 -b 26004 -f 0
start_rabbit 'RabbitMQ, quorum queue' quorum

start_redis 'Valkey, not durable' "${VALKEY_SERVER:-valkey-server}" 26009
start_redis 'Redis, not durable' "${REDIS_SERVER:-redis-server}" 26005
start_nats 'JetStream, not durable' 26007 ''
start_beanstalk 'beanstalkd, not durable' 26006
start_rabbit 'RabbitMQ, not durable' classic
if [ "$(wc -l <notes)" = "$own_notes" ] && ! [[ Hillock =~ $ONLY ]]; then
	echo "ONLY=$ONLY matches no peer; try Valkey, Redis, JetStream, RabbitMQ, beanstalkd or Hillock" >&2
	exit 1
fi
python3 "$here/peers.py" peers notes "$out"
