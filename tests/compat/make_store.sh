#!/usr/bin/env bash
# make_store.sh PREFIX FOLDER: makes data.tar.xz and expected.json in the folder of a release: a data directory with one of everything that a
# user can store, as the release that is installed in PREFIX leaves it after kill -9, and what must be seen of it ever after.
#
# Everything is made twice: `early` ends up in a checkpoint and in indexes of sealed segments, `late` in the log behind it. What a clock
# could take away is kept for as long as it can be asked for: most of it for a century, the settings of queues for ten years.
# make_store.sh PREFIX FOLDER cluster: makes cluster.tar.xz and cluster.json instead: the data directories of three nodes after kill -9 of
# all, one of them behind the others.
#
# Each of the two also writes the expected tasks with steps (suspended.py), and needs the release's workers in the directory WORKERS
# (build_workers.py). The first also writes cells.tar.xz and cells.json, the new cells of two moves (moves.py).
#
# Needs libfaketime, to set the wall clock of a running broker. A fixture that was committed is never made anew: each release gets a directory of its own.
# shellcheck disable=SC2016,SC2129 # texts for other shells
set -euo pipefail
PREFIX=$(realpath "${1:?where the release is installed}") FOLDER=$(realpath "${2:?the folder of the release}")
cd "$(dirname "$0")"
HILLOCKD=$PREFIX/sbin/hillockd HILLOCK=$PREFIX/bin/hillock
T=$(mktemp -d /tmp/hillock_compat.XXXXXX)
LONG=36500d TEN=3650d
broker='' jobs=()
export HILLOCK HILLOCK_URL=unix://$T/s HILLOCK_CONFIG=$T/no-contexts NO_COLOR=1 PYTHONDONTWRITEBYTECODE=1
unset HILLOCK_TOKEN HILLOCK_TOKEN_FILE HILLOCK_VNET HILLOCK_CONTEXT
end() { # end PID...: as a machine that goes away
	kill -9 "$@" 2>/dev/null || true
	wait "$@" 2>/dev/null || true
}
finish() {
	end "${jobs[@]}" $broker
	rm -rf "$T"
}
trap finish EXIT

settings() { # settings SEGMENT_SIZE BATCH_SIZE
	printf '%s\n' 'node = "fixture"' "segment_size = $1" "batch_size = $2" 'session_grace = 2s' 'heartbeat = 1s' 'queue_backoff_min = 1ms' \
		'queue_backoff_max = 2ms' 'size = auto' 'memory_cap = 512MiB' \
		'sandbox = false' >"$T/conf" # libfaketime reads its file again and again
}
clock() { # clock OFFSET: sets the broker's wall clock
	echo "$1" >"$T/clock.new"
	mv "$T/clock.new" "$T/clock"
}
start() { # start SEGMENT_SIZE BATCH_SIZE [OPTION]...
	settings "$1" "$2"
	: >"$T/log"
	LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME_TIMESTAMP_FILE=$T/clock FAKETIME_NO_CACHE=1 DONT_FAKE_MONOTONIC=1 \
		"$HILLOCKD" "${@:3}" --config "$T/conf" --data "$T/data" --listen "$HILLOCK_URL" 2>"$T/log" &
	broker=$!
	for _ in $(seq 1000); do grep -q '^ready: ' "$T/log" && return; sleep 0.01; done
	cat "$T/log" >&2
	exit 1
}
h() { "$HILLOCK" "$@" >/dev/null 2>"$T/err" || { echo "hillock $*: exit $?" >&2; cat "$T/err" >&2; exit 1; }; }
field() { sed -n "s/^ *\"$1\": \"\\{0,1\\}\\([^\",]*\\).*/\\1/p" | head -1; }
submit() { # prints the id, and notes it
	local id
	id=$("$HILLOCK" submit "$@" -o json | field id)
	echo "${vnet:-default} $id" >>"$T/ids"
	echo "$id"
}
sum() { sha256sum | cut -d' ' -f1; }

# What must come out of a queue when the fixture is opened, is a line: VNET QUEUE SHA-256. waits QUEUE PAYLOAD [OPTION]...: submits it and
# notes that; the id is in $id.
waits() {
	local queue=$1 payload=$2
	shift 2
	id=$(submit "$queue" --payload "$payload" "$@")
	echo "${vnet:-default} $queue $(printf %s "$payload" | sum)" >>"$T/due"
}
in_order() { # in_order QUEUE PAYLOAD...: these come one after the other, whatever comes between them
	local queue=$1 payload
	shift
	printf 'default %s' "$queue" >>"$T/orders"
	for payload; do printf ' %s' "$(printf %s "$payload" | sum)"; done >>"$T/orders"
	echo >>"$T/orders"
}
work() { # work QUEUE COUNT COMMAND [OPTION]...: works off so many
	local queue=$1 count=$2 command=$3
	shift 3
	h work --queue "$queue" --count "$count" --quiet --name "worker of $queue" --exec "$command" "$@"
}
holds() { # holds QUEUE: a worker takes a task and never ends it; its connection is there until the end
	"$HILLOCK" work --queue "$1" --quiet --name "holder of $1" --exec 'echo "yield first" >&3; echo "yield second" >&3; echo "progress 0.5 half-way" >&3; touch '"$T/held.$1"'; while kill -0 $PPID; do sleep 0.1; done' 2>/dev/null &
	jobs+=($!)
	for _ in $(seq 500); do [ -e "$T/held.$1" ] && return; sleep 0.01; done
	echo "nobody holds $1" >&2
	exit 1
}

everything() {
	local p=$1 n

	# Queues: every setting; paused; removed; bound to types; fair with weights.
	h queue create "$p.settings" --length-max 1000 --max-attempts 7 --lease 90s --backoff-min 2s --backoff-max 3m --expires $TEN --retention $TEN \
		--selection sticky --fair principal --weight 'team*=3' --weight ops=2 --redelivery never --heartbeat 45s --renew task --inline-max 4096
	h queue create "$p.removed"
	h queue rm "$p.removed" --yes
	h queue create "$p.bound"
	h queue bind "$p.bound" "$p.media.*"
	id=$(submit "$p.media.v1.Scale" --payload 'found by its type')
	echo "default $p.bound $(printf 'found by its type' | sum)" >>"$T/due"
	h queue create "$p.unbound"
	h queue bind "$p.unbound" "$p.other.*"
	h queue unbind "$p.unbound" "$p.other.*"
	h queue pause "$p.unbound"
	h queue resume "$p.unbound"
	waits "$p.paused" 'waits for the queue'
	h queue pause "$p.paused"

	# Tasks that wait.
	waits "$p.ready" 'plain'
	waits "$p.ready" 'urgent' --priority 31
	waits "$p.ready" 'not urgent' --priority 0
	in_order "$p.ready" 'urgent' 'plain' 'not urgent'
	waits "$p.ready" '' --header 'empty=payload' --header 'umlaut=Grün'
	waits "$p.ready" 'with a key' --key "$p.key" --expires $LONG --execution 1h --heartbeat 1h --close $LONG --max-attempts 9 --retention $LONG
	echo "$p.key $p.ready $id" >>"$T/keys"
	printf '\0\1\376\377 bytes \n' >"$T/bytes"
	id=$(submit "$p.ready" --file "$T/bytes")
	echo "default $p.ready $(sum <"$T/bytes")" >>"$T/due"
	seq -f "$p line %g" 30 >"$T/lines"
	h submit "$p.lines" - --lines <"$T/lines"
	while read -r n; do echo "default $p.lines $(printf %s "$n" | sum)"; done <"$T/lines" >>"$T/due"
	in_order "$p.lines" "$p line 1" "$p line 2" "$p line 15" "$p line 30"
	id=$(submit "$p.delayed" --payload 'in a century' --delay $LONG)
	for n in 1 2 3; do waits "$p.ordered" "a$n" --order-key a; done
	for n in 1 2; do waits "$p.ordered" "b$n" --order-key b; done
	in_order "$p.ordered" a1 a2 a3
	in_order "$p.ordered" b1 b2
	waits "$p.picky" 'needs a big one' --require 'gpu == "A100" && vram_gb >= 40' --hot llama --sticky left
	waits "$p.picky" 'needs that very one' --worker "$p.rig"
	waits "$p.safe" 'again, though its queue says never' --again
	HILLOCK_TOKEN_FILE=$T/team.token waits "$p.owned" 'counted for the team'

	# Tasks that come after others, and groups.
	waits "$p.chain" 'one'
	waits "$p.chain" 'two' --after "$id"
	waits "$p.chain" 'three' --after "$id" --on-failure run
	in_order "$p.chain" one two three
	waits "$p.chain" 'member 1' --group "$p.open"
	waits "$p.chain" 'member 2' --group "$p.open"
	waits "$p.chain" 'callback' --after-group "$p.open" --group-size 3
	waits "$p.chain" 'member 3' --group "$p.open"
	id=$(submit "$p.group" --payload 'member' --group "$p.over" --retention $LONG)
	id=$(submit "$p.group" --payload 'callback' --after-group "$p.over" --retention $LONG)
	work "$p.group" 2 'cat'
	id=$(submit "$p.group" --payload 'member' --group "$p.cancelled" --retention $LONG)
	id=$(submit "$p.group" --payload 'callback' --after-group "$p.cancelled" --retention $LONG)
	h group cancel "$p.cancelled"

	# Tasks that are over, in every way.
	id=$(submit "$p.done" --payload 'result' --retention $LONG --key "$p.done" --header a=b)
	echo "$p.done $p.done $id" >>"$T/keys"
	id=$(submit "$p.done" --payload 'with yields' --retention $LONG)
	work "$p.done" 2 'echo "yield one" >&3; echo "yield two" >&3; echo "progress 0.5 half" >&3; tr a-z A-Z'
	id=$(submit "$p.done" --payload 'a result of 5000 bytes' --retention $LONG)
	work "$p.done" 1 "seq -s, 1200 | head -c 5000"
	id=$(submit "$p.done" --payload 'nobody waits for the result')
	work "$p.done" 1 'cat'
	id=$(submit "$p.failed" --payload 'bad input' --retention $LONG)
	work "$p.failed" 1 'echo "no such film" >&2; exit 65'
	id=$(submit "$p.dead" --payload 'dead after three attempts' --max-attempts 3)
	work "$p.dead" 3 'echo "attempt $HILLOCK_ATTEMPT: no disk" >&2; exit 70'
	id=$(submit "$p.dead" --payload 'rejected')
	work "$p.dead" 1 'echo "never again" >&2; exit 100'
	waits "$p.dead" 'dead, and put back by hand'
	work "$p.dead" 1 'exit 69'
	h task retry "$id"
	waits "$p.retried" 'failed once, waits again' --max-attempts 5
	work "$p.retried" 1 'echo "first try" >&2; exit 75'
	id=$(submit "$p.cancelled" --payload 'cancelled' --retention $LONG)
	h task cancel "$id" --reason 'not needed any more'
	id=$(submit "$p.expired" --payload 'expired' --expires 1ms --retention $LONG)
	id=$(submit "$p.lost" --payload 'lost with its worker' --never-again --retention $LONG)
	holds "$p.lost"
	end "${jobs[-1]}"
	until "$HILLOCK" task show "$id" -o json | grep '"state": "lost"' >/dev/null; do sleep 0.1; done
	waits "$p.held" 'in work when the lights went out'
	holds "$p.held"
	id=$(submit "$p.once" --payload 'in work then, and handed out once' --never-again --retention $LONG)
	holds "$p.once"
	h queue create "$p.purged" --failure-history $TEN
	h submit "$p.purged" - --lines <"$T/lines"
	h queue purge "$p.purged" --yes
	id=$(submit "$p.purged" --payload 'a letter that is dropped')
	work "$p.purged" 1 'exit 100'
	h dlq purge "$p.purged" --yes

	# Redrives inside the broker: one that is over, one that is stopped, one that goes on when the fixture is opened.
	for n in over stopped running; do # `running` begins right before the end
		seq -f "$p.$n %g" 8 >"$T/lines"
		h submit "$p.redrive.$n" - --lines <"$T/lines"
		work "$p.redrive.$n" 8 'exit 100'
	done
	h dlq redrive "$p.redrive.over" --rate 1000 --limit 1
	echo "default $p.redrive.over $(printf %s "$p.over 1" | sum)" >>"$T/due"
	n=$("$HILLOCK" dlq redrive "$p.redrive.stopped" --rate 1 --type nobody --detach -o json | field number)
	h dlq stop "$n"

	# Blobs: of a task, of a result, pinned, of a retained value, of an event that waits; and one that was removed.
	h queue create "$p.blobs" --inline-max 512
	seq -s' ' -f "$p %g" 400 >"$T/blob"
	id=$(submit "$p.blobs" --file "$T/blob")
	echo "default $p.blobs $(sum <"$T/blob")" >>"$T/due"
	seq -f "$p pinned %g" 300 >"$T/pinned"
	h blob put "$T/pinned" --media-type text/plain --pin "$p.pin"
	for n in second third; do h blob pin "$(sum <"$T/pinned")" "$p.$n"; done
	h blob unpin "$(sum <"$T/pinned")" "$p.third"
	seq -f "$p removed %g" 300 >"$T/removed"
	h blob put "$T/removed"
	h blob rm "$(sum <"$T/removed")" --yes
	h blob put "$T/removed"
	h blob gc
	"$more" "$HILLOCK_URL" "$p" >"$T/lines" # what the command cannot say
	while read -r queue n; do
		case $n in =*) n=${n#=} ;; *) n=$(printf %s "$n" | sum) ;; esac
		echo "default $queue $n"
	done <"$T/lines" >>"$T/due"

	# Events: the last values; a durable subscription with what it has not worked off.
	h publish "$p.room.v1.Temperature" --key kitchen --payload 20.5 --retain
	h publish "$p.room.v1.Temperature" --key kitchen --payload 21.5 --retain --header unit=C
	h publish "$p.room.v1.Temperature" --key cellar --payload 9 --retain
	h publish "$p.room.v1.Temperature" --key cellar --payload '' --retain
	printf 'default\ndefault\n' >>"$T/retained" # the kitchen, and its picture (make_store.c)
	h subscription add "$p.billing" "$p.order.*"
	h subscription add "$p.audit" "$p.order.*"
	h subscription add "$p.audit" "$p.gone.*"
	h subscription rm "$p.audit" "$p.gone.*"
	for n in 1 2 3; do
		h publish "$p.order.v1.Paid" --key "$n" --payload "order $n"
		for queue in billing audit; do echo "default $p.$queue $(printf 'order %s' $n | sum)"; done >>"$T/due"
	done

	# Types.
	cat >"$T/job.fbs" <<-END
		namespace $p.job; enum Kind : ubyte { Fast, Slow }
		table Job { name:string (required); kind:Kind = Slow; size:uint; } root_type Job;
	END
	(cd "$T" && flatc --binary --schema --bfbs-builtins job.fbs && echo '{ "name": "trailer", "size": 7 }' >job.json && flatc --binary job.fbs job.json)
	h type register "$p.job.v1.Job" --schema "$T/job.bfbs" --policy verify --alias "$p.job"
	h type register "$p.job.v2.Job" --parent "$p.job.v1.Job" --answers one
	h type register "$p.nothing"
	h type rm "$p.nothing"
	id=$(submit "$p.job.v1.Job" --file "$T/job.bin" --fingerprint "$("$HILLOCK" type show "$p.job.v1.Job" -o json | field fingerprint)")
	echo "default $p.job.v1.Job $(sum <"$T/job.bin")" >>"$T/due"

	# Schedules: each kind, each policy; none is due before 2028 but where that is the point.
	h schedule add "$p.cron" --cron '30 2 29 2 *' --timezone Europe/Berlin --type "$p.scheduled" --payload 'of cron' --overlap skip
	h schedule add "$p.every" --every 366d --type "$p.scheduled" --queue "$p.scheduled" --payload 'of every' --overlap replace --priority 9 --retention $TEN
	h schedule add "$p.once" --at 4102444800 --type "$p.scheduled" --payload 'of once' --misfire run-all
	h schedule pause "$p.every"
	h schedule pause "$p.once"
	h schedule resume "$p.once"
	h schedule add "$p.removed" --every 1h --type "$p.never"
	h schedule rm "$p.removed"
	h schedule run "$p.every"
	for n in every cron once; do echo "default $p.scheduled $(printf 'of %s' $n | sum)"; done >>"$T/due" # store.sh runs each; `every` replaces

	# Another vnet.
	export HILLOCK_VNET=lab
	vnet=lab
	waits "$p.ready" 'of the same name, in the lab'
	h queue set "$p.ready" --length-max 77
	h publish "$p.room.v1.Temperature" --key kitchen --payload 4 --retain
	echo lab >>"$T/retained"
	h schedule add "$p.lab" --at 4102444800 --type "$p.ready" --payload 'of the lab'
	echo "lab $p.ready $(printf 'of the lab' | sum)" >>"$T/due"
	h blob put "$T/pinned" --pin lab
	unset HILLOCK_VNET vnet

	# Who may do what.
	h principal add "$p.gpu" --vnets lab,default --certificates 'gpu.example,gpu-*' --uids 12345,12346 --limit sessions=4 --limit bytes-rate=10M --limit queue-permille=500
	h principal add "$p.gone"
	h principal rm "$p.gone" --yes
	"$HILLOCK" principal add "$p.off" --with-token -o json 2>/dev/null | field secret >"$T/$p.off.token"
	h principal set "$p.off" --disable
	h token add "$p.gpu" --lifetime $LONG
	n=$("$HILLOCK" token add "$p.gpu" -o json 2>/dev/null | field token)
	"$HILLOCK" token rotate "$n" --overlap $LONG -o json 2>/dev/null | field secret >"$T/$p.rotated.token"
	h token rm "$("$HILLOCK" token add "$p.gpu" -o json 2>/dev/null | field token)"
	h acl add deny "$p.web-*" serve '*' --vnet lab
	h acl add allow "$p.audit" see,control "$p.*" --vnet '*'
	h acl add deny "$p.nobody" call x
	h acl rm "$p.nobody" call x
	h worker block "$p.gpu-*" --reason 'driver update'
	h worker block "$p.old-*" --for $LONG
	h worker block "$p.short" --for 10ms
	h worker block "$p.good"
	h worker unblock "$p.good"
	format_2 "$p"
	format_3 "$p"
}

# Records of format 2 that the rest does not write by itself.
format_2() {
	local p=$1 n
	echo '{ "type": "object", "required": ["sku"], "properties": { "sku": { "type": "string" } } }' >"$T/order.json"
	h type register "$p.shop.Order" --schema "$T/order.json" --policy verify
	waits "$p.shop.Order" '{"sku":"a-1"}'
	h schedule add "$p.steps" --cron '0 3 29 2 *' --type "$p.stepped" --payload 'as added'
	h schedule set "$p.steps" --cron '0 3 */28 2 1' --payload 'as set'
	h schedule pause "$p.steps"
	echo "default $p.stepped $(printf 'as set' | sum)" >>"$T/due"
	h acl add allow "$p.guest" use "$p.shop.*" --vnet default
	h submit "$p.shop.Order" --payload '{"sku":"first"}' --key "$p.repeated"
	"$HILLOCK" submit "$p.shop.Order" --payload '{"sku":"second"}' --key "$p.repeated" >/dev/null 2>&1 || true # a duplicate that differs
	echo "default $p.shop.Order $(printf '{"sku":"first"}' | sum)" >>"$T/due"
	for n in kept freed; do
		id=$(submit "$p.claimed" --payload "for the identity $n" --retention $LONG)
		HILLOCK_TOKEN_FILE=$T/team.token work "$p.claimed" 1 cat --identity "$p.$n"
	done
	h identity free "$p.freed"
}

# The records of format 3, and the history. store.py adds REC_KEYS.
format_3() {
	flow_control "$1"
	deduplication "$1"
	copies_and_history "$1"
	owners_and_types "$1"
}

flow_control() {
	local p=$1
	h queue create "$p.flow" --fair key --concurrency 50 --key-concurrency 2 --rate 10000/s --rate-burst 20000 --key-rate 1/d --key-rate-burst 3
	h queue limit "$p.flow" 'big-*' --rate 100/min --burst 7 --concurrency 5 --weight 3
	h queue limit "$p.flow" removed --weight 2
	h queue unlimit "$p.flow" removed

	# This task spends its key's tokens for 13 years, so no worker may get the next one.
	id=$(submit "$p.flow" --payload 'expensive' --flow-key spent --cost 5000 --retention $LONG)
	work "$p.flow" 1 cat
	submit "$p.flow" --payload 'held by the rate of its key' --flow-key spent >>"$T/held"
	waits "$p.flow" 'with an exception' --flow-key big-1 --cost 2
	waits "$p.flow" 'without a flow key'

	# The worker pauses one key for a day, and finishes the task of another.
	h queue create "$p.throttled" --key-concurrency 1
	waits "$p.throttled" 'paused' --flow-key paused
	id=$(submit "$p.throttled" --payload 'passes' --flow-key other --retention $LONG)
	work "$p.throttled" 1 '[ "$(cat)" = passes ] || { echo "pause-key 1d" >&3; exit 1; }'

	# The first run submits a child. The second repeats its key, and so adopts it.
	id=$(submit "$p.parent" --payload 'parent' --flow-key family --retention $LONG)
	id=$(submit "$p.parent" --payload 'adopter' --flow-key family --retention $LONG)
	work "$p.parent" 2 "'$HILLOCK' submit $p.child --payload child --key $p.child -o id"
	echo "default $p.child $(printf child | sum)" >>"$T/due"
}

# repeats QUEUE PAYLOAD OPTION...: as `waits`. store.py submits it again, and must get this task or its replacement.
repeats() {
	waits "$@"
	echo "$id $*" >>"$T/repeats"
}
deduplication() {
	local p=$1
	h queue create "$p.window" --dedup-window $TEN
	repeats "$p.window" first --key "$p.window"
	repeats "$p.dedup" unique --unique acme
	h submit "$p.dedup" --payload 'a duplicate' --unique acme
	id=$(submit "$p.dedup" --payload 'replaced' --latest home --retention $LONG)
	repeats "$p.dedup" latest --latest home
	repeats "$p.dedup" cancelling --latest build --cancel-running

	# This task is delayed for years. The repeat replaces it with one that starts at once.
	id=$(submit "$p.dedup" --payload 'replaced' --debounce doc --delay $TEN --debounce-max $TEN --retention $LONG)
	waits "$p.dedup" debounced --debounce doc --delay $TEN --debounce-max $TEN
	echo "$id $p.dedup debounced --debounce doc --delay 1ms" >>"$T/repeats"

	h schedule add "$p.unique" --at 4102444800 --type "$p.flow" --payload 'scheduled' --unique nightly --flow-key big-2 --cost 3
	echo "default $p.flow $(printf scheduled | sum)" >>"$T/due"
}

copies_and_history() {
	local p=$1 payload
	h queue create "$p.history" --history $TEN --failure-history $TEN --history-payload all
	id=$(submit "$p.history" --payload 'rerun' --header kept=yes --key "$p.history" --flow-key acme)
	work "$p.history" 1 'tr a-z A-Z'
	local finished=$id
	id=$(submit "$p.history" --payload 'dropped' --header kept=yes)
	work "$p.history" 1 'echo "no such customer" >&2; exit 100'
	h dlq rm "$id" --yes

	# Erased by id, and by a filter.
	id=$(submit "$p.history" --payload 'erased by its id' --header kept=yes --retention $LONG)
	work "$p.history" 1 cat
	h task erase "$id" --yes
	id=$(submit "$p.history" --payload 'erased by a filter' --header "customer=$p")
	work "$p.history" 1 cat
	id=$(submit "$p.history" --payload 'erased while it waited' --header "customer=$p")
	h task erase --header "customer=$p" --yes

	# The five kinds of copy.
	id=$(submit "$p.history" --payload 'a dead letter that was moved' --retention $LONG)
	work "$p.history" 1 'exit 100'
	h task move "$id" --target "$p.target"
	id=$(submit "$p.history" --payload 'a dead letter' --retention $LONG)
	work "$p.history" 1 'exit 100'
	h task rerun "$id" --payload 'revived'
	h task rerun "$finished"
	id=$(submit "$p.history" --payload 'wrong' --retention $LONG)
	h task rerun "$id" --payload 'corrected'
	for payload in revived rerun corrected; do echo "default $p.history $(printf $payload | sum)"; done >>"$T/due"
	id=$(submit "$p.history" --payload 'moved' --priority 9 --header a=b --retention $LONG)
	h task move "$id" --target "$p.target"
	echo "default $p.target $(printf moved | sum)" >>"$T/due"
}

owners_and_types() {
	local p=$1 clerk=$T/$1.clerk.token
	(umask 077 && "$HILLOCK" principal add "$p.clerk" --with-token -o json 2>/dev/null | field secret >"$clerk")
	h acl add allow "$p.clerk" see,control,submit,serve,subscribe "$p.*"
	h queue create "$p.office"
	h --token-file "$clerk" queue bind "$p.office" "$p.letter.*"
	h --token-file "$clerk" subscription add "$p.inbox" "$p.news.*"
	waits "$p.office" 'redriven by its owner'
	work "$p.office" 1 'exit 100'
	h --token-file "$clerk" dlq redrive "$p.office" --rate 1000

	# Two types in one queue. A line of `views` has a token, a task, and the exit status of `task show`.
	h acl add deny "$p.clerk" see,serve,control "$p.hr.*"
	id=$(submit "$p.hr.Dismiss" --queue "$p.office" --payload 'denied')
	echo "$p.clerk $id 2" >>"$T/views"
	id=$(submit "$p.letter.Send" --payload 'allowed')
	echo "$p.clerk $id 0" >>"$T/views"
	printf "default $p.office %s\n" "$(printf denied | sum)" "$(printf allowed | sum)" >>"$T/due"
}

# One task is damaged, and the operator accepts its loss. Its neighbours stay.
accepted_loss() {
	local segment=$T/data/seg-00000001.log at
	waits damaged 'before the damage'
	id=$(submit damaged --payload 'lost to damage')
	waits damaged 'after the damage'
	waits damaged 'the last before the crash'
	end "$broker"
	at=$(grep -abo 'lost to damage' "$segment" | cut -d: -f1)
	printf X | dd of="$segment" bs=1 seek="$at" conv=notrunc status=none
	start 256KiB 128KiB --accept-loss
}

principals() { # The first principal closes the broker; we go on as its own user, over the unix socket.
	"$HILLOCK" principal add ops --admin --with-token -o json 2>/dev/null | field secret >"$T/ops.token"
	"$HILLOCK" principal add team --vnets default,lab,shop --with-token --limit stored-bytes=10M --limit queue-tasks=1000 -o json 2>/dev/null | field secret >"$T/team.token"
	chmod 600 "$T"/*.token
}
checkpoint() {
	h checkpoint
	until [ "$("$HILLOCK" stats log_checkpoint_bytes -o json | grep -c ': 0$')" = 0 ]; do sleep 0.01; done
	sleep 0.3
}
has_records() { # has_records DATA KIND...: fails unless the log has a record of each kind
	local kind
	"$HILLOCKD" dump "$1" >"$T/dump"
	for kind in "${@:2}"; do
		grep -q " kind=$kind " "$T/dump" || { echo "the log of $1 has no record of kind $kind" >&2; exit 1; }
	done
}
pack() { # pack DIRECTORY
	! grep -rlF -e "$(git rev-parse --show-toplevel)/" -e "$PREFIX" "$1" >&2 || { echo 'these files have paths of this machine' >&2; exit 1; }
	tar --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 --sparse -cf - -C "$1" . | xz -9e
}

# ---- three nodes

declare -A node
run_node() { # run_node NAME [OPTION]...
	"$HILLOCKD" "${@:2}" --config "$T/conf" --node "$1" --data "$T/nodes/$1" --listen "unix://$T/$1.s" 2>>"$T/log" &
	node[$1]=$!
	jobs+=($!)
}
lead() { # lead NAME UP: once so many nodes are up and none lags, this one leads and gets the commands
	HILLOCK_URL=unix://$T/$1.s
	until [ "$("$HILLOCK" cluster show -o jsonl 2>/dev/null | grep -v standby | grep '"state":"up"' | grep -c '"lag":0,')" = "$2" ] &&
		"$HILLOCK" cluster show | grep "^$1  *leader" >/dev/null; do
		for n in fixture b c; do "$HILLOCK" --server "unix://$T/$n.s" --timeout 500ms cluster transfer "$1" >/dev/null 2>&1 || true; done
		sleep 0.1
	done
}
term() { # term NAME: what one leader stores
	waits cluster.ready "under $1" --key "$1.key" --order-key terms
	echo "$1.key cluster.ready $id" >>"$T/keys"
	id=$(submit cluster.delayed --payload "$1, in a century" --delay $LONG)
	id=$(submit cluster.done --payload "a result under $1" --retention $LONG)
	work cluster.done 1 'echo "yield one" >&3; tr a-z A-Z'
	seq -s' ' -f "$1 %g" 400 >"$T/blob"
	id=$(submit cluster.blobs --file "$T/blob")
	echo "default cluster.blobs $(sum <"$T/blob")" >>"$T/due"
	h publish room.v1.Temperature --key "$1" --payload 20.5 --retain
	echo default >>"$T/retained"
}
three_nodes() {
	local host=tcp://127.63.0.1 n
	settings 256KiB 128KiB
	(umask 077 && echo 'a key for tests, and long enough' >"$T/key")
	printf '%s\n' "cluster = fixture=$host:20000, b=$host:20001, c=$host:20002" "cluster_key = $T/key" 'cluster_election = 2s' \
		'key_window = 1d' >>"$T/conf"
	mkdir "$T/nodes"
	for n in fixture b c; do run_node $n; done
	lead fixture 3
	principals
	h queue create cluster.blobs --inline-max 512
	term first
	bulk
	checkpoint
	end "${node[c]}" # it comes back as a new member, from a snapshot
	rm -r "$T/nodes/c"
	term second
	run_node c --groups-max $GROUPS_MAX # as the leader, it logs its own limit
	lead c 3
	term third
	format_2 cluster
	format_3 cluster
	format_4 cluster "$T/nodes/c"
	format_5 cluster
	format_6 cluster
	h cluster add d "$host:20003"
	h cluster rm d
	lead fixture 3
	end "${node[b]}" # it misses entries and a blob
	term fourth
	in_order cluster.ready 'under first' 'under second' 'under third' 'under fourth'
	python3 store.py look "$T" >"$FOLDER/cluster.json"
	python3 suspended.py look "$T/suspended" >"$FOLDER/cluster_suspended.json"
	end "${jobs[@]}"
	jobs=()
	rm -f "$T"/nodes/*/audit.log
	has_records "$T/nodes/b" type_index 'flow exception' 'flow levels' erase step cell roster
	pack "$T/nodes" >"$FOLDER/cluster.tar.xz"
	ls -l "$FOLDER"/cluster.{tar.xz,json}
}

# Many tasks, of which nearly none is left: segments that are emptied, and the few that are moved out of them.
bulk() {
	seq -f "a task of the past, number %06g, of which nothing will be left but a count and a few that stay" 1000 >"$T/lines"
	h queue create bulk
	for n in 1 2 3 4; do
		id=$(submit bulk --payload "moved out of its segment, $n" --retention $LONG)
		h task send "$id" greeting --payload '"moved with its task"'
		work bulk 1 'echo "last words" >&2; exit 100'
		h submit bulk - --lines <"$T/lines"
	done
	h queue purge bulk --yes
}

# A task index has version 2 if its segment has tasks with an owner, and none with a flow key. These tasks fill more than two segments, so
# one has nothing else, and is too full to be compacted.
owned_segment() {
	local n
	for n in $(seq 20); do
		HILLOCK_TOKEN_FILE=$T/team.token submit owned --payload "$(printf '%30000d' "$n")" --delay $LONG >/dev/null
	done
}

# From 4,096 kept results on, a store deletes results in steps, which checkpoint part 19 records. These have expired by the next start.
many_results() {
	local -x HILLOCK_VNET=shop
	seq 4200 >"$T/lines"
	h submit results - --lines --retention 30m <"$T/lines"
	work results 4200 cat --batch 700 --lines
}

# shellcheck source=tests/compat/make_store_format_4.sh
. ./make_store_format_4.sh
# shellcheck source=tests/compat/make_store_format_5.sh
. ./make_store_format_5.sh
# shellcheck source=tests/compat/make_store_format_6.sh
. ./make_store_format_6.sh

more=$T/more
cc -std=gnu11 -Wall -Wextra -I"$PREFIX/include" make_store.c "$(find "$PREFIX" -name libhillock.so | head -1)" -Wl,-rpath,"$(dirname "$(find "$PREFIX" -name libhillock.so | head -1)")" -o "$more"

touch "$T"/{due,ids,keys,orders,retained,held,repeats,views,probes,leases}
basename "$FOLDER" >"$T/release"
if [ "${3:-}" = cluster ]; then
	three_nodes
	exit
fi
clock -4h
start 256KiB 128KiB
principals
accepted_loss
many_results
short_lived_groups
bulk
owned_segment
clock -1h # one correction of the clock is in the checkpoint, and one in the log
everything early
format_4 early "$T/data"
format_5 early
format_6 early
checkpoint
end "$broker"

start 32MiB 4MiB --key-window 1d --groups-max $GROUPS_MAX # from here on there is one segment and no checkpoint
clock +0
everything late
format_4 late "$T/data"
format_5 late
format_6 late
for queue in early.held late.held; do
	until "$HILLOCK" queue show $queue -o json | grep -q '"leased": 1'; do sleep 0.05; done
done
sleep 2 # a restart keeps leases that are older than a second
# What is under way when the lights go out: a redrive, a schedule that is due before they are on again, submissions without an answer.
h dlq redrive late.redrive.running --rate 2 --detach
for n in 1 2 3 4 5 6 7 8; do echo "default late.redrive.running $(printf 'late.running %s' $n | sum)"; done >>"$T/due"
h schedule add due --at $(($(date +%s) + 2)) --type due --payload 'due while nobody was there' --misfire run-once
echo "default due $(printf 'due while nobody was there' | sum)" >>"$T/due"
h queue create burst.lines
for n in $(seq 40); do printf 'burst %d ' "$n"; seq -s' ' 20000; done >"$T/lines"
"$HILLOCK" submit burst.lines - --lines <"$T/lines" >/dev/null 2>&1 &
jobs+=($!)
until "$HILLOCK" queue show burst.lines -o json | grep '"ready": [1-9]' >/dev/null; do :; done
end "$broker" "${jobs[@]}"
jobs=()
rm "$T/data/audit.log" # names processes and users of this machine
python3 store.py tear "$T/data"
"$HILLOCKD" fsck "$T/data"
has_records "$T/data" keys 'flow exception' 'flow levels' erase
sleep 2

# What is there now is what must be there ever after. The broker that tells it gets a copy.
"$HILLOCK" backup "$T/data" "$T/backup" >/dev/null
python3 records.py "$(basename "$FOLDER")" "$T"/{backup,cells/early,cells/late}/data
start 8MiB 4MiB --key-window 1d
n=$("$HILLOCK" queue show burst.lines -o json | field ready) # of those without an answer
head -n "$n" "$T/lines" | while read -r n; do echo "default burst.lines $(printf %s "$n" | sum)"; done >>"$T/due"
until "$HILLOCK" dlq jobs -o json | grep -q '"redriven": 8'; do sleep 0.1; done
until "$HILLOCK" task ls --state lost -o json | grep -c '"queue": "[a-z]*.once"' | grep -q 2; do sleep 0.1; done
python3 store.py look "$T" >"$FOLDER/expected.json"
python3 suspended.py look "$T/suspended" >"$FOLDER/suspended.json"
jq --slurp --indent 1 add "$T"/*.cell >"$FOLDER/cells.json"
pack "$T/backup" >"$FOLDER/data.tar.xz"
pack "$T/cells" >"$FOLDER/cells.tar.xz"
ls -l "$FOLDER"/{data.tar.xz,expected.json,suspended.json,cells.tar.xz,cells.json}
