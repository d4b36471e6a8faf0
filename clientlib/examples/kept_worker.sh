#!/bin/sh
# hillock work demo.v1.Upper --keep --exec 'sh kept_worker.sh'
result=$(mktemp)
exec 4<>"$result"
rm "$result"
while read -r size _; do
	head -c "$size" | tr '[:lower:]' '[:upper:]' >/dev/fd/4
	echo "$? $(wc -c </dev/fd/4)"
	cat /dev/fd/4
done
