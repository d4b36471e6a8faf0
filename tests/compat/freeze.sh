#!/usr/bin/env bash
# freeze.sh COMMIT: records the stores and names of a release in its folder, from a build of that commit. Run it once, after you have added
# the release to `releases` and written the folder's programs and steps.py. See docs/releasing.md.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
FOLDER=$here/${1:?the commit of the release}
[ ! -e "$FOLDER/frozen.sha256" ] || { echo "freeze.sh: $1 is frozen already" >&2; exit 1; }
PREFIX=$("$here/release.sh" "$1")
HILLOCKD=$PREFIX/sbin/hillockd PYTHON=$("$here/python.sh")
LD_LIBRARY_PATH=$(dirname "$(find "$PREFIX" -name libhillock.so.0 | head -1)")
T=$(mktemp -d /tmp/hillock_compat.XXXXXX)
database=''
trap 'kill $database $(jobs -p) 2>/dev/null || true; wait; rm -rf "$T"' EXIT
export HILLOCK=$PREFIX/bin/hillock HILLOCKD HILLOCK_URL=unix://$T/s WORKERS=$T/workers LD_LIBRARY_PATH PYTHONDONTWRITEBYTECODE=1
rm -f "$FOLDER"/released.*

python3 "$here/released.py" "$PREFIX" >"$FOLDER/released.c"
"$here/flags.sh" >"$FOLDER/released.flags"
"$HILLOCKD" --print-config >"$FOLDER/released.conf"
# The least and the greatest value of each setting, where the release accepts it without another setting.
sed -n '/^# From .* to .*\.$/ { N; s/^# From \(.*\) to \(.*\)\.\n\([a-z_0-9]*\) = .*/\3 = \1\n\3 = \2/p }' "$FOLDER/released.conf" | while read -r line; do
	echo "$line" >"$T/conf"
	! "$HILLOCKD" --config "$T/conf" --check-config >/dev/null 2>&1 || echo "$line"
done | sort >"$FOLDER/released.bounds"
"$HILLOCKD" --data "$T/data" --listen "unix://$T/s" 2>"$T/log" &
until grep -qs '^ready: ' "$T/log"; do kill -0 $!; sleep 0.01; done
"$HILLOCK" --server "unix://$T/s" stats -o json | sed -n 's/^ *"\([a-z_0-9]*\)": .*/\1/p' | sort >"$FOLDER/released.stats"
for program in "$FOLDER"/*.c; do
	[ "${program##*/}" = released.c ] || cc -I"$PREFIX/include" "$program" -L"$LD_LIBRARY_PATH" -lhillock -o "$T/$(basename "$program" .c)"
done
python3 "$here/surface.py" record "$FOLDER" "$PREFIX" "$PREFIX" "$PREFIX/python" "$T"

# A pickled traceback has the paths of the program and the package, which should not be those of your machine.
cp -r "$FOLDER/pickles.py" "$PREFIX/python/hillock" "$T"
"$PYTHON" "$T/pickles.py" --record
mv "$T/released.pickles" "$FOLDER"

# The programs leave rows in an outbox that has no relay. Those rows are frozen with it.
exec {url}< <(exec python3 "$here/database.py" "$HILLOCK")
database=$!
read -r -u "$url" DATABASE
export DATABASE
python3 "$here/make_outbox.py" begin "$FOLDER"
PYTHONPATH=$PREFIX/python "$PYTHON" "$FOLDER/outbox.py" record
python3 "$here/libraries.py" record record "$1" "$FOLDER"
python3 "$here/make_outbox.py" end "$FOLDER"

python3 "$here/build_workers.py" "$FOLDER" "$WORKERS" "$PREFIX" "$1"
"$here/make_store.sh" "$PREFIX" "$FOLDER"
"$here/make_store.sh" "$PREFIX" "$FOLDER" cluster
