#!/bin/bash
# tests/fresh/services.sh: the packages of the tests have enabled and started no service, although PostgreSQL is among them.
# Run it only through root.sh, with FRESH_PACKAGES=test.
set -euo pipefail

fail() {
	echo "FAILED: $*"
	exit 1
}

[ -e /etc/init.d/postgresql ] || fail "PostgreSQL is not installed, so this shows nothing"

# root.sh has copied /etc/hosts just before the installation. A link whose name begins with K stops its service.
enabled=$(find /etc/systemd /etc/rc?.d -type l ! -name 'K*' -newer /etc/hosts)
[ -z "$enabled" ] || fail "these services are enabled: $enabled"

running=$(ps --no-headers -e -o comm | grep -vxE 'bash|services.sh|ps|grep' || true)
[ -z "$running" ] || fail "these programs are running: $running"

# A package's upgrade asks this, and enables the service unless the answer is no.
if DPKG_MAINTSCRIPT_PACKAGE=postgresql-common deb-systemd-helper --quiet was-enabled postgresql.service; then
	fail "the next upgrade of PostgreSQL would enable it"
fi

left=$(find /var/lib /etc/postgresql-common -maxdepth 2 -name 'hillock*')
[ -z "$left" ] || fail "the installation has left $left"
echo "ok: no service is enabled or running"
