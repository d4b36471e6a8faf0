#!/bin/sh
# The job of README.md for `hillock work --exec`. With the argument `keep` it speaks the protocol of --keep.
set -eu

# run ATTEMPT PAYLOAD LAST_ATTEMPT sets `status`. It need not check for a cancel, because `hillock work` then ends the process.
run() {
	folder=${2#* }
	echo "start $1 $$" >>"$folder/journal"
	[ "${2%% *} $1" != "crash 1" ] || kill -9 $$
	until [ -e "$folder/finish.$1" ]; do
		sleep 0.2
		[ "${2%% *}" != progress ] || echo "progress 0.5" >&3
	done
	echo "finish $1" >>"$folder/journal"
	status=0
	[ "${2%% *} $3" != "fail 0" ] || status=75
}

if [ "${1:-}" = keep ]; then
	while read -r size about; do
		attempt=${about#*\"attempt\":}
		attempt=${attempt%%[!0-9]*}
		case $about in *'"last_attempt":true'*) last=1 ;; *) last=0 ;; esac
		run "$attempt" "$(head -c "$size")" "$last"
		printf '%s %s\n%s' "$status" "${#attempt}" "$attempt"
	done
else
	run "$HILLOCK_ATTEMPT" "$(cat)" "${HILLOCK_LAST_ATTEMPT:-0}"
	printf %s "$HILLOCK_ATTEMPT"
	exit "$status"
fi
