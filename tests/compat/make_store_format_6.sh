# make_store_format_6.sh: the part of make_store.sh that writes what store format 6 adds. It uses that script's functions and notes.
# The journals of this format come from the scenarios of suspended.py, and the roster from its workers.
# shellcheck shell=bash disable=SC2154 # $id is set by `waits`

format_6() { # format_6 PHASE
	scratch_queues "$1"
	redrives_with_unique_keys "$1"
	http_lease "$1"
}

scratch_queues() {
	local p=$1
	h queue create "$p.scratch" --scratch on --history "$TEN"
	id=$(submit "$p.scratch" --payload 'in the history of a scratch queue')
	work "$p.scratch" 1 cat
	waits "$p.scratch" 'in a scratch queue'

	h queue create "$p.recent" --selection recent
	h queue create "$p.scratched" --scratch on
	h queue rm "$p.scratched" --yes
}

# An HTTP worker holds this task while the broker is replaced. store.py completes it with the same lease.
http_lease() {
	local p=$1 url lease=''
	id=$(submit "$p.http" --payload 'leased over HTTP' --retention "$LONG")
	"$HILLOCK" gateway --listen http://127.0.0.1:0 2>"$T/$p.gateway.log" &
	jobs+=($!)
	until url=$(grep -sm1 -oP 'on \Khttp://127\.0\.0\.1:\d+$' "$T/$p.gateway.log"); do kill -0 $!; sleep 0.05; done

	until [ -n "$lease" ]; do
		lease=$(curl -fsS -X POST -H "Authorization: Bearer $(cat "$T/ops.token")" "$url/v1/take?queue=$p.http&lease=1d" | jq -r .lease)
	done
	echo "$id $lease" >>"$T/leases"
	end "${jobs[-1]}"
}

# A retry, and a redrive inside the broker. One dead letter stays, because another task has taken its key.
redrives_with_unique_keys() {
	local p=$1 n
	for n in redriven retried; do
		waits "$p.unique.$n" "$n with its key" --unique free
		work "$p.unique.$n" 1 'exit 100'
	done
	h dlq redrive "$p.unique.redriven" --rate 1000
	h task retry "$id"

	n=$(submit "$p.unique.held" --payload 'has lost its key' --unique taken)
	work "$p.unique.held" 1 'exit 100'
	waits "$p.unique.held" 'has taken the key' --unique taken
	probe always 5 task retry "$n"
}
