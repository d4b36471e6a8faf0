#!/bin/bash
# tests/fresh/root.sh SUITE COMMAND...: runs COMMAND in a copy of this tree on a new Debian SUITE (bookworm, trixie).
#
# The root is what debootstrap calls minimal, and ccache. First ./tools/setup.sh runs in it, with the network; COMMAND has none
# but a loopback of its own, so ports that are taken outside are free. Exit status: that of the command; 77 with a reason where such a root
# cannot be made.
#
#   HILLOCK_CACHE    keeps what is slow to get, outside the tree: roots, packages, compiled objects; some 500 MB for each suite
#                    (default: ~/.cache/hillock)
#   FRESH_PACKAGES   the argument for tools/setup.sh, such as test (default: build)
#   FRESH_EXTRA      further packages to install
#
# The mirrors are those of the machine's own apt sources. Mounts and processes have namespaces of their own and end with the command.
# One run at a time for each suite.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,14s/^# \{0,1\}//p' "$0" >&2; exit 1; }
skip() { echo "fresh root: skipped: $*" >&2; exit 77; }
[ "$(id -u)" = 0 ] || skip "only root can make one"
for program in debootstrap ip setpriv; do
	command -v "$program" >/dev/null || skip "$program is not installed (./tools/setup.sh full)"
done
unshare --mount --pid --net --fork true 2>/dev/null || skip "no namespaces here"
suite=$1
shift
top=$(cd "$(dirname "$0")/../.." && pwd)
keep=$(realpath -m "${HILLOCK_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/hillock}")/fresh/$suite
root=$keep.root
mkdir -p "$keep.debs/partial" "$keep.ccache"
exec 9>"$keep.lock"
flock 9

child=
cleanup() {
	[ -z "$child" ] || { kill -9 "$child" && wait "$child"; } 2>/dev/null || true
	rm -rf --one-file-system "$root" || { sleep 1 && rm -rf --one-file-system "$root"; }
}
trap cleanup EXIT
trap 'exit 130' INT TERM
rm -rf --one-file-system "$root"
mkdir "$root"

# 'deb URI SUITE COMPONENT' of each of Debian's own sources but backports, which a fresh machine has not. Other sources name no release.
debian_sources() {
	local here
	here=$(. /etc/os-release && echo "${VERSION_CODENAME:-none}")
	# shellcheck disable=SC2016
	apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' |
		awk -v here="$here" -v suite="$suite" '$2 ~ "^" here && $2 !~ /backports/ && sub(here, suite, $2) { print "deb", $0 }'
}

make_root() {
	local sources mirror
	sources=$(debian_sources)
	mirror=$(awk -v suite="$suite" '$3 == suite && $4 == "main" { print $2; exit }' <<<"$sources")
	[ -n "$mirror" ] || skip "apt knows no mirror of Debian (apt-get update?)"
	debootstrap --variant=minbase --include=ccache "$suite" "$root" "$mirror" >"$keep.log" 2>&1 ||
		skip "debootstrap got no $suite: $(tail -n 1 "$keep.log"); all of it is in $keep.log"
	echo "$sources" >"$root/etc/apt/sources.list"
	# How this machine reaches its mirrors: proxies, and whether the dates of old snapshots count.
	apt-config dump | grep -E '^Acquire::(Check-|https?::)' >"$root/etc/apt/apt.conf.d/99outside" || true
	echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/fast"
	rm -f "$root"/var/cache/apt/archives/*.deb
	tar -C "$root" -cf "$keep.tar.new" .
	mv "$keep.tar.new" "$keep.tar"
}
if [ -f "$keep.tar" ]; then tar -C "$root" -xf "$keep.tar"; else make_root; fi
cp -L /etc/resolv.conf /etc/hosts "$root/etc/"
echo 'Acquire::Languages "none";' >"$root/etc/apt/apt.conf.d/99languages"
mkdir "$root/hillock"
(cd "$top" && git ls-files -z --cached --others --exclude-standard | tar -cf - --null --ignore-failed-read -T - 2>/dev/null) |
	tar -C "$root/hillock" -xf -

# The inner shell stays as process 1 and reaps. In the background, so that a signal to this script ends it at once.
# shellcheck disable=SC2016
setpriv --pdeathsig KILL unshare --mount --pid --fork --kill-child bash -euc '
	root=$1 keep=$2
	shift 2
	mkdir -p "$root/root/.cache/ccache"
	mount -t proc proc "$root/proc"
	mount --rbind /dev "$root/dev"
	mount --rbind /sys "$root/sys"
	mount --bind "$keep.debs" "$root/var/cache/apt/archives"
	mount --bind "$keep.ccache" "$root/root/.cache/ccache"
	inside=(chroot "$root" /usr/bin/env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin TERM=dumb
		CCACHE_BASEDIR=/hillock CCACHE_NOHASHDIR=1 CMAKE_C_COMPILER_LAUNCHER=ccache CMAKE_CXX_COMPILER_LAUNCHER=ccache
		CMAKE_BUILD_PARALLEL_LEVEL="${CMAKE_BUILD_PARALLEL_LEVEL:-$(nproc)}"
		sh -c "cd /hillock && exec \"\$@\"" sh)
	"${inside[@]}" ./tools/setup.sh "${FRESH_PACKAGES:-build}"
	[ -z "${FRESH_EXTRA:-}" ] || "${inside[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q install -y --no-install-recommends $FRESH_EXTRA
	status=0
	unshare --net sh -c "ip link set lo up && exec \"\$@\"" sh "${inside[@]}" "$@" || status=$?
	exit "$status"' bash "$root" "$keep" "$@" <&0 9>&- &
child=$!
status=0
wait "$child" || status=$?
child=
exit "$status"
