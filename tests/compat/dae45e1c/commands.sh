#!/usr/bin/env bash
# commands.sh PREFIX: a script for what release 0.4.0 added to the command, apart from cells, logins and the outbox. HILLOCK is the command,
# HILLOCK_URL a broker, and HILLOCKD the broker's program. Prints the number of its checks.
set -euo pipefail
p=${1:?a prefix for names}.040 # the script of 0.3.0 gets the same prefix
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

# Key windows, messages and whole payloads.
order=$(hillock submit "$p.order" --payload first --key order-17 --key-window 365d -o id)
expect "[$order,true]" '[.id, .duplicate]' submit "$p.order" --payload second --key order-17
holds hillock task send "$order" approval --payload '"yes"' --message-key once
holds hillock task send "$order" approval --payload '"no"' --message-key once
holds hillock task send --type "$p.order" --key order-17 paid - <<<17
expect '["approval","paid"]' '[.unread_messages[].topic]' task show "$order"
expect '["paid"]' '[.unread_messages[].topic]' task show "$order" --steps 1
large=$(seq 30000 | hillock submit "$p.order" --file - -o id)
expect true .payload_truncated task show "$large"
holds cmp <(seq 30000) <(hillock task payload "$large")

# A paused flow key holds only its own tasks.
holds hillock queue create "$p.hooks" --fair key
holds hillock queue pause-key "$p.hooks" acme
held=$(hillock submit "$p.hooks" --payload held --flow-key acme --retention 1h -o id)
other=$(hillock submit "$p.hooks" --payload other --flow-key other --retention 1h -o id)
holds hillock work "$p.hooks" --count 1 --quiet --exec cat
expect '"done"' .state task wait "$other"
expect true 'any(.reason == "key_pause")' task why "$held"
holds hillock queue resume-key "$p.hooks" acme
holds hillock work "$p.hooks" --count 1 --quiet --exec cat
expect '"done"' .state task wait "$held"

# A worker takes one type from a shared queue. A failed attempt keeps its host and process id.
skipped=$(hillock submit "$p.Skip" --queue "$p.shared" --payload a -o id)
failing=$(hillock submit "$p.Fail" --queue "$p.shared" --payload b --max-attempts 1 -o id)
holds hillock work "$p.Fail" --queue "$p.shared" --count 1 --quiet --exec 'exit 100'
expect '"ready"' .state task show "$skipped"
expect '["dead",true,true]' '[.state, .attempts[0].pid > 0, (.attempts[0].host | length) > 0]' task show "$failing"

# A block of one namespace.
holds hillock worker block "$p-*" --namespace lab --reason 'driver update'
expect '["lab"]' "map(select(.pattern == \"$p-*\").namespace)" worker ls --blocked --namespace lab
holds hillock worker unblock "$p-*" --namespace lab
expect '[]' "map(select(.pattern == \"$p-*\"))" worker ls --blocked --namespace lab

# With size = auto, limits follow the memory unless they are set.
limit() { "${HILLOCKD:?}" --size auto "${@:2}" --print-config | sed -n "s/^$1 = //p"; }
holds test "$(limit keys_max --memory-cap 2GiB)" -gt "$(limit keys_max --memory-cap 1GiB)"
holds test "$(limit groups_max --memory-cap 1GiB)" -ge 262144
holds test "$(limit groups_max --memory-cap 1GiB --groups-max 70000)" = 70000
echo "$checks"
