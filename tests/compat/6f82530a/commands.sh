#!/usr/bin/env bash
# commands.sh PREFIX: a script for what release 0.6.0 added to the command, apart from steps. HILLOCK is the command,
# and HILLOCK_URL a broker. Prints the number of its checks.
set -euo pipefail
p=${1:?a prefix for names}.060 # the scripts of earlier releases get the same prefix
checks=0
notes=$(mktemp)
trap '[ $? = 0 ] || cat "$notes" >&2; rm "$notes"' EXIT

hillock() { "${HILLOCK:?}" --timeout 280s "$@" 2>>"$notes"; }
expect() { # expect WANT FILTER ARGUMENT...: compares a part of the command's JSON
	local got
	got=$(hillock "${@:3}" -o json | jq -c "$2")
	[ "$got" = "$1" ] || { echo "commands.sh:${BASH_LINENO[0]}: got '$got', want '$1'" >&2; exit 1; }
	checks=$((checks + 1))
}
holds() { # holds COMMAND...
	"$@" >/dev/null || { echo "commands.sh:${BASH_LINENO[0]}: not true: $*" >&2; exit 1; }
	checks=$((checks + 1))
}

refuses() { # refuses WANT ARGUMENT...: compares the code, the reason and the subject of the error
	local got
	got=$({ ! "$HILLOCK" --timeout 280s "${@:2}" -o json 2>&1 >/dev/null; } | tail -n 1 | jq -r '.error | "\(.code) \(.reason) \(.subject)"')
	[ "$got" = "$1" ] || { echo "commands.sh:${BASH_LINENO[0]}: got '$got', want '$1'" >&2; exit 1; }
	checks=$((checks + 1))
}

# A message finds the open task with a unique key.
cart=$(hillock submit "$p.cart" --payload ann --unique ann -o id)
expect false .has_steps task show "$cart"
holds hillock task send --type "$p.cart" --unique ann item --payload 1
expect '[[true,1]]' 'map([.has_steps, .unread_count])' task ls --queue "$p.cart"

# A dead letter is not retried while another task has its unique key.
dead=$(hillock submit "$p.report" --payload first --unique daily -o id)
holds hillock work "$p.report" --count 1 --quiet --exec 'exit 100'
open=$(hillock submit "$p.report" --payload second --unique daily -o id)
refuses "WRONG_STATE unique_key_taken $open" task retry "$dead"
expect "[[$dead,\"unique_key_taken\"]]" 'map([.id, .hold_reason])' dlq ls "$p.report" --held
holds hillock dlq redrive "$p.report"
expect '[1,1]' '[.ready, .dead]' queue show "$p.report"

# A search finds a text in a payload of up to 1 MiB.
holds hillock submit "$p.mail" --payload 'to bob@example.com'
letter=$(printf '%300000s to Ann@example.com' '' | hillock submit "$p.mail" - -o id)
expect "[$letter]" 'map(.id)' task ls --queue "$p.mail" --contains ann@example.com

# A worker ends with its queue. The finished tasks of a scratch queue are listed only with a filter.
holds hillock queue create "$p.scratch" --scratch on --selection recent --retention 1h
printf '%s\n' a b | holds hillock submit "$p.scratch" - --lines
holds hillock work "$p.scratch" --until-empty --quiet --exec cat
expect '["done","done"]' 'map(.state)' task ls --queue "$p.scratch" --state 'done'
expect '[]' "map(select(.queue == \"$p.scratch\"))" task ls --state 'done' --newest --limit 10
echo "$checks"
