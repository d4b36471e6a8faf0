#!/bin/bash
# tools/bench/peers.sh [BUILD-DIR [OUT-DIR]]: one node of Hillock beside Redis Streams, NATS JetStream, RabbitMQ and beanstalkd, each at its
# durable setting and its default, quiet and beside a neighbour that computes. Writes peers.md and peers.svg into OUT-DIR (BUILD-DIR).
#
# ROUNDS (5) turns of about RUN_SECONDS (1) each: a quarter of an hour. ONLY=Redis leaves out those without that word in their name.
set -euo pipefail
build=$(cd "${1:-$(dirname "$0")/../../build/release}" && pwd)
out=$(cd "${2:-$build}" && pwd)
# shellcheck source=tools/bench/peer_servers.sh
. "$(dirname "$0")/peer_servers.sh"
needs python3 redis-server libhiredis-dev nats-server libnats-dev rabbitmq-server librabbitmq-dev beanstalkd
driver redis -lhiredis
driver jetstream -lnats
driver rabbit -lrabbitmq
driver beanstalk
mkdir redis redis-default beanstalk

# peer NAME PID DRIVER PORT KIND: the first is ours, the second the measure
peer() { (IFS=$'\t' && echo "$*") >>peers; }

"$build/hillockd" --data hillock --listen tcp://127.0.0.1:26001 2>hillock.log &
peer Hillock $! "$build/hillock" 26001 -
redis-server --bind 127.0.0.1 --port 26002 --dir redis --save '' --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0 >redis.log &
peer 'Redis Streams, fsync always' $! ./redis_task 26002 -
echo 'jetstream { store_dir: "nats", sync_interval: always }' >nats.conf
if nats-server -t -c nats.conf >/dev/null 2>&1; then # since version 2.10
	nats-server -c nats.conf -a 127.0.0.1 -p 26003 2>nats.log &
	peer 'JetStream, sync always' $! ./jetstream_task 26003 1
fi
beanstalkd -l 127.0.0.1 -p 26004 -b beanstalk -f 0 &
peer 'beanstalkd, -f 0' $! ./beanstalk_task 26004 -
rabbit 1
peer 'RabbitMQ, quorum queue' "$(cat rabbit1.pid)" ./rabbit_task 26301 quorum

peer 'RabbitMQ, not durable' "$(cat rabbit1.pid)" ./rabbit_task 26301 classic
redis-server --bind 127.0.0.1 --port 26005 --dir redis-default >redis-default.log &
peer 'Redis Streams, not durable' $! ./redis_task 26005 -
beanstalkd -l 127.0.0.1 -p 26006 &
peer 'beanstalkd, not durable' $! ./beanstalk_task 26006 -
nats-server -js -sd nats-default -a 127.0.0.1 -p 26007 2>nats-default.log &
peer 'JetStream, not durable' $! ./jetstream_task 26007 1
await 'Server is ready' nats-default.log
await 'Ready to accept' redis-default.log
python3 "${here:?}/peers.py" peers "$out"
