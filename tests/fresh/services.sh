#!/bin/bash
# tests/fresh/services.sh: the packages of the tests have enabled and started no service, although servers are among them.
# Run it only through root.sh, with FRESH_PACKAGES=full.
set -euo pipefail

fail() {
	echo "FAILED: $*"
	exit 1
}

servers=(postgresql pgbouncer nginx haproxy)
for server in "${servers[@]}"; do
	[ -e "/etc/init.d/$server" ] || fail "$server is not installed, so this shows nothing"
done

# root.sh has copied /etc/hosts just before the installation. A link whose name begins with K stops its service.
# On a machine that does not run systemd, its package enables some units of its own, such as the login prompt.
enabled=$(find /etc/systemd /etc/rc?.d -type l ! -name 'K*' -newer /etc/hosts -printf '%l\n' | sed 's|.*/||' |
	grep -vxFf <(dpkg --listfiles systemd | sed 's|.*/||') || true)
[ -z "$enabled" ] || fail "these services are enabled: $enabled"

running=$(ps --no-headers -e -o comm | grep -vxE 'bash|services.sh|ps|grep' || true)
[ -z "$running" ] || fail "these programs are running: $running"

# A package's upgrade asks this, and enables the service unless the answer is no.
for server in "${servers[@]}"; do
	if DPKG_MAINTSCRIPT_PACKAGE=$server deb-systemd-helper --quiet was-enabled "$server.service"; then
		fail "the next upgrade of $server would enable it"
	fi
done

left=$(find /var/lib /etc/postgresql-common -maxdepth 2 -name 'hillock*')
[ -z "$left" ] || fail "the installation has left $left"
echo "ok: no service is enabled or running"
