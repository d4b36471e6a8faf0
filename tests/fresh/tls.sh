#!/bin/sh
# tests/fresh/tls.sh SUITE [TEST...]: runs long_tls_table on a new Debian SUITE, with its wolfSSL, its public roots and its clients.
# It builds only the three programs that the table needs, without optimization.
set -eu
[ $# -ge 1 ] || { sed -n '2,3s/^# //p' "$0" >&2; exit 1; }
suite=$1
shift
export FRESH_EXTRA="ca-certificates python3 openssl gnutls-bin nginx-light nodejs golang-go default-jdk-headless"
exec "$(dirname "$0")/root.sh" "$suite" sh -ec '
	cmake -G Ninja -B build/tls -DCMAKE_BUILD_TYPE=None >/dev/null
	cmake --build build/tls --target hillockd hillock hillock-gateway -- --quiet
	exec python3 -B tests/e2e/run.py long_tls_table build/tls "$@"' sh "$@"
