#!/bin/bash
# tools/bench/relay_vs_direct.sh BUILD-DIR: tasks of 128 B a second through three nodes on this machine, with the producer and the worker
# connected to the leader and, in turns, relayed by a follower. Medians of ROUNDS (5) runs of COUNT (1M) tasks, for each of WINDOWS.
set -euo pipefail
build=$(cd "${1:?usage: relay_vs_direct.sh BUILD-DIR}" && pwd)
rounds=${ROUNDS:-5} count=${COUNT:-1000000} windows=${WINDOWS:-1 256 8192} port=${PORT:-26400}
scratch=$(mktemp -d "${TMPDIR:-/var/tmp}/hillock-relay.XXXXXX")
trap 'jobs -p | xargs -r kill; wait; rm -rf "$scratch"' EXIT
cd "$scratch"

url() { echo "tcp://127.0.0.1:$((port + $1))"; }
(umask 077 && head -c 32 /dev/urandom | base64 >key)
cat >conf <<END
cluster = {"n1=$(url 11)", "n2=$(url 12)", "n3=$(url 13)"}
cluster_key = "$scratch/key"
cluster_advertise = "none"
END
for n in 1 2 3; do
	"$build/hillockd" --config conf --node "n$n" --data "n$n" --listen "$(url "$n")" 2>"n$n.log" &
done
for _ in $(seq 300); do
	! "$build/hillock" --server "$(url 1)" cluster show >/dev/null 2>&1 || break
	sleep 0.1
done

leader() { "$build/hillock" --server "$(url 1)" cluster show -o json | jq -er '.[] | select(.role == "leader") | .name[1:]'; }
# rate NODE WINDOW
rate() {
	"$build/hillock" --server "$(url "$1")" bench task --count $(($2 * 3000 < count ? $2 * 3000 : count)) --window "$2" --prefetch "$2" -o json |
		jq '.tasks_per_s | round'
}
median() { sort -n "$1" | sed -n "$(((rounds + 1) / 2))p"; }

first=$(leader)
echo "| window | direct, tasks/s | relayed, tasks/s | relayed / direct |"
echo "|---|---|---|---|"
for window in $windows; do
	for _ in $(seq "$rounds"); do
		rate "$first" "$window" >>"direct.$window"
		rate $((first % 3 + 1)) "$window" >>"relayed.$window"
	done
	direct=$(median "direct.$window") relayed=$(median "relayed.$window")
	echo "| $window | $direct | $relayed | $(awk "BEGIN { printf \"%.2f\", $relayed / $direct }") |"
done
[ "$(leader)" = "$first" ] || { echo "the leader has changed, so these figures are void" >&2; exit 1; }
