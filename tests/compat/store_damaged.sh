#!/usr/bin/env bash
# store_damaged.sh BUILD_DIR FOLDER: store.sh must not be content with everything. Damages copies of a release's store, one way each, and
# expects it to say no. By hand: a few minutes.
# shellcheck disable=SC2016,SC2317
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
BUILD=$(realpath "${1:?a build}") FOLDER=$(realpath "${2:?the folder of a release}")
HILLOCKD=$BUILD/hillockd HILLOCK=$BUILD/hillock
D=$(mktemp -d /tmp/hillock_compat.XXXXXX)
trap 'rm -rf "$D"' EXIT
missed=0

run() { # run WHAT: the broker on $D/data for a moment, and one command
	"$HILLOCKD" --data "$D/data" --listen "unix://$D/s" 2>"$D/log" &
	until grep -q '^ready: ' "$D/log"; do sleep 0.01; done
	"$HILLOCK" --server "unix://$D/s" "$@" >/dev/null
	kill -9 $!
	wait $! 2>/dev/null || true
}
byte() { # byte FILE OFFSET: another one than is there
	printf '\377' | dd of="$1" bs=1 seek="$2" conv=notrunc status=none
}
no() { # no NAME COMMAND...: damages $D/data by the command
	local name=$1 said
	shift
	rm -rf "$D"/{data,backup,fixture}
	mkdir -p "$D/backup" "$D/fixture/damaged"
	tar -C "$D/backup" -xJf "$FOLDER/data.tar.xz"
	"$HILLOCK" restore "$D/backup" "$D/data" >/dev/null
	"$@"
	rm -rf "$D/backup"
	touch "$D/data/lock"
	"$HILLOCK" backup "$D/data" "$D/backup" >/dev/null || [ $? = 3 ] # whole as a backup, of what is not
	tar -C "$D/backup" -cJf "$D/fixture/damaged/data.tar.xz" .
	cp "$FOLDER/expected.json" "$D/fixture/damaged/"
	[ ! -d "$FOLDER/workers" ] || cp -r "$FOLDER"/{workers,suspended.json} "$D/fixture/damaged/"
	if said=$("$here/store.sh" "$BUILD" "$D/fixture/damaged" 2>&1); then
		echo "NOT NOTICED: $name"
		missed=1
	else
		echo "noticed: $name: $(tail -1 <<<"$said" | cut -c1-150)"
	fi
}

no 'a byte of a payload in a sealed segment' sh -c 'f=$0/data/seg-00000003.log; at=$(grep -abo "early line 7" "$f" | head -1 | cut -d: -f1); printf X | dd of="$f" bs=1 seek="$at" conv=notrunc status=none' "$D"
no 'a byte in the head of a batch in the middle of the log' byte "$D/data/seg-00000007.log" 8200
no 'a segment is gone' rm "$D/data/seg-00000004.log"
no 'a blob is gone' sh -c 'rm "$(find "$0/data/blobs" -type f | sort | head -1)"' "$D"
no 'a byte of a blob' sh -c 'f=$(find "$0/data/blobs" -type f | sort | head -1); printf X | dd of="$f" bs=1 seek=9 conv=notrunc status=none' "$D"
no 'one task less' run queue purge early.ordered --yes
no 'one setting of a queue is another' run queue set late.settings --heartbeat 46s
exit $missed
