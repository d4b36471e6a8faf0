#!/usr/bin/env bash
# commands.sh PREFIX: a script for what release 0.3.0 added to the command. HILLOCK is the command, and HILLOCK_URL the broker. Prints the
# number of its checks.
# shellcheck disable=SC2016 # commands for the worker's shell
set -euo pipefail
p=${1:?a prefix for names}
checks=0

h() { timeout 60 "${HILLOCK:?}" "$@"; }
quiet() { h "$@" >/dev/null; }
field() { h "${@:2}" -o json | jq -c "$1"; } # field FILTER ARGUMENT...
same() { # same GOT WANT
	[ "$1" = "$2" ] || { echo "commands.sh:${BASH_LINENO[0]}: got '$1', want '$2'" >&2; exit 1; }
	checks=$((checks + 1))
}

# Flow control, and the environment of a worker program.
quiet queue create "$p.flow" --key-rate 1/d --key-concurrency 2 --fair key --history 1h --history-payload all
quiet queue limit "$p.flow" 'big-*' --rate 100/s --weight 3
first=$(h submit "$p.flow" -p a --flow-key acme --header customer=17 --attempt-timeout 1m --total-timeout 1h --retention 1h -o id)
held=$(h submit "$p.flow" -p b --flow-key acme -o id)
quiet work "$p.flow" --count 1 --quiet --exec 'printf %s "$HILLOCK_TASK_FLOW_KEY"; "$HILLOCK" submit '"$p.child"' -p c >/dev/null'
same "$(h task wait "$first" -o raw)" acme
same "$(field '.[0].reason' task why "$held")" '"key_rate"'
same "$(field '[.[] | .key, .held]' queue keys "$p.flow")" '["acme","key_rate"]'
same "$(field .demand queue demand "$p.flow")" 0
same "$(field '[.parent, .flow_key]' task show "$(field '.[0].id' task ls --queue "$p.child")")" "[$first,\"acme\"]"

# Deduplication and batches.
unique=$(h submit "$p.batch" -p a --unique u --retention 1h -o id)
same "$(field '[.id, .duplicate]' submit "$p.batch" -p a --unique u)" "[$unique,true]"
older=$(h submit "$p.batch" -p old --latest l --retention 1h -o id)
quiet submit "$p.batch" -p new --latest l
delayed=$(h submit "$p.batch" -p late --debounce d --delay 1h --retention 1h -o id)
quiet task run-now "$delayed"
quiet work "$p.batch" --batch 3 --batch-wait 1m --lines --count 3 --quiet --exec 'sed "s/$/ of $HILLOCK_TASK_COUNT/"'
same "$(h task wait "$older" -o raw)" 'new of 3'
same "$(h task wait "$delayed" -o raw)" 'late of 3'

# History, move, rerun and erase.
same "$(field 'map(.id)' task ls --queue "$p.flow" --header customer=17 --newest)" "[$first]"
moved=$(field .id task move "$held" --target "$p.target")
same "$(field .queue task show "$moved")" "\"$p.target\""
same "$(field .payload task show "$(field .id task rerun "$first" --payload again)")" '"again"'
same "$(field .erased task erase --queue "$p.flow" --header customer=17 --yes)" 2
same "$(field .erased task show "$first")" true

# Definitions.
queue='{"name":"'$p'.applied","concurrency":50,"key_rate":"10/min","key_limits":{"acme":{"weight":3}}}'
quiet apply -f - <<<'{"version": 1, "queues": ['"$queue"']}'
same "$(h export | jq -c --arg name "$p.applied" '.queues[] | select(.name == $name)')" "$queue"
echo "$checks"
