# shellcheck shell=bash
# tools/bench/peer_servers.sh: what comparisons with other brokers share. All listens on loopback, and its data is below TMPDIR.
here=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$dir"' EXIT
cd "$dir" || exit
export PATH=$PATH:/usr/sbin ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=26300
export HILLOCKD_HISTORY=${HILLOCKD_HISTORY:-1d} # as "hillock up" sets it
rabbit_server=${RABBITMQ_SERVER:-$(command -v rabbitmq-server || echo rabbitmq-server)}
# Debian's wrapper would switch to the user and the directories of the system's service.
[ ! "$rabbit_server" -ef /usr/sbin/rabbitmq-server ] || rabbit_server=/usr/lib/rabbitmq/bin/rabbitmq-server

# needs PACKAGE...
needs() {
	for package; do
		[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] && continue
		echo "$package is missing: apt-get install $*" >&2
		exit 1
	done
}

# compile PEER task|fleet [LIBRARY]
compile() {
	cc -O2 -D_GNU_SOURCE -I"$here/../.." -o "$1_$2" "$here/peer_$2.c" "$here/$1_$2.c" "${@:3}"
}

# driver PEER [LIBRARY]
driver() { compile "$1" task "${@:2}"; }

# await WORDS FILE
await() {
	for _ in $(seq 1200); do
		grep -qs "$1" "$2" && return
		sleep 0.1
	done
	tail "$2" >&2
	exit 1
}

# rabbit N: one node, at port 2630N, with what rabbitN.conf has already. It shares few cores, so it does not wait busily.
rabbit() {
	local -x PATH=${rabbit_server%/*}:$PATH # its Erlang may be installed beside it
	[ "$1" != 1 ] || { epmd & }
	printf '%s\n' "listeners.tcp.1 = 127.0.0.1:2630$1" 'distribution.listener.interface = 127.0.0.1' >>"rabbit$1.conf"
	HOME=$dir RABBITMQ_NODENAME=r$1@localhost RABBITMQ_DIST_PORT=2631$1 RABBITMQ_CONFIG_FILE=$dir/rabbit$1.conf RABBITMQ_LOGS=- \
		RABBITMQ_MNESIA_BASE=$dir/rabbit RABBITMQ_LOG_BASE=$dir/rabbit RABBITMQ_ENABLED_PLUGINS_FILE=$dir/plugins \
		RABBITMQ_PID_FILE=$dir/rabbit$1.pid RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS='+sbwt none +sbwtdcpu none +sbwtdio none' \
		"$rabbit_server" >"rabbit$1.log" 2>&1 &
	await 'Server startup complete' "rabbit$1.log"
}
