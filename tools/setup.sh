#!/bin/sh
# tools/setup.sh [runtime|build|test|ci|full|package|release]: installs the Debian packages that are missing, and nothing else.
#
#   runtime  what an installed hillockd, hillock, hillock-gateway and hillock-outbox need
#   build    what compiles them (the default)
#   test     what ./tools/check.sh needs on top of that
#   ci       the linters and sanitizers that .ci/run needs on top of that
#   full     what ./tools/check.sh --full and --release need on top of that
#   package  what tools/debian/build.sh needs
#   release  what tools/release.sh needs
#
# Works on Debian 12 and 13, as root or through sudo, without standard input. When everything is there it only
# looks (dpkg-query) and ends at once. Without root and sudo it prints what an administrator has to install.
# On a system without apt it lists what is needed, and exits 1.
# No mirror is named here: the machine's own apt sources decide.
#
# It says how much it will download before it installs anything. It starts, stops and enables no service: the tests run their own servers.
#
# The tests need Go 1.21, and the full suite needs libraft 0.22.1 to build the first release. Debian 12 has both in its backports. They are
# added from the mirror that serves main, and nothing else comes from there.
set -eu

LIBRAFT_MIN=0.22.1
GO_MIN=1.21

WOLFSSL_MIN=5.5.4-2+deb12u3 # an earlier one of Debian 12 takes forged certificates

packages_runtime="libconfuse2 libjansson4 libpcre2-8-0 libexpat1 libwslay1 libjose0 libpq5"
packages_build="$packages_runtime gcc g++ libc6-dev make cmake ninja-build pkg-config flatbuffers-compiler
	libflatbuffers-dev liburing-dev libconfuse-dev libjansson-dev libpcre2-dev libxxhash-dev libwolfssl-dev libjose-dev
	libcurl4-openssl-dev libexpat1-dev libmicrohttpd-dev libwslay-dev nettle-dev libpq-dev jq curl" # the last two: for the lines of README.md
# AES-GCM for TLS, some 50 times faster; looked for at run time.
[ "$(dpkg --print-architecture 2>/dev/null || true)" != amd64 ] || packages_build="$packages_build libipsec-mb-dev"
packages_test="$packages_build ca-certificates git xz-utils procps util-linux openssl gnutls-bin faketime lld libcmocka-dev
	npm golang-go golang-github-lib-pq-dev postgresql python3 python3-pydantic python3-django python3-celery python3-attr
	python3-psycopg python3-psycopg2 python3-sqlalchemy python3-asyncpg python3-jsonschema python3-flatbuffers tzdata"
packages_ci="$packages_test ccache patch gcc-12 shellcheck flake8 mypy eslint libhiredis-dev librabbitmq-dev libnats-dev"
packages_package="$packages_build build-essential debhelper dh-python python3"
packages_full="$packages_ci systemd debootstrap musl-dev libraft-dev iproute2 nftables nginx-light haproxy promtool gunicorn
	chromium chromium-headless-shell chromium-driver python3-pip python3-venv python3-hypothesis
	python3-numpy python3-gevent strace btrfs-progs testssl.sh podman runc docker-compose python3-yaml python3-ipython qemu-user
	netavark aardvark-dns iptables zsh fish ruby python3-pandas python3-freezegun python3-pytest-django
	pgbouncer python3-psycopg-pool python3-greenlet python3-anyio python3-alembic python3-sentry-sdk
	python3-uvloop python3-prometheus-client uwsgi-core uwsgi-plugin-python3
	default-jdk-headless libgoogle-gson-java php-cli"
[ "$(dpkg --print-architecture 2>/dev/null || true)" != amd64 ] || packages_full="$packages_full g++-aarch64-linux-gnu"

usage() {
	sed -n '2,10s/^# \{0,1\}//p' "$0"
	exit "$1"
}

say() { printf 'setup: %s\n' "$*"; }
die() { printf 'setup: %s\n' "$*" >&2; exit 1; }

as_root() {
	if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}
may_install() { [ "$(id -u)" = 0 ] || { command -v sudo >/dev/null && sudo true; }; }

# apt ARGUMENT...: shows its output only if it fails. Thousands of lines would bury what this script says.
apt() {
	# env, because sudo drops the caller's environment. needrestart would restart the user's services after a library's upgrade.
	output=$(as_root env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -q -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 \
		-o Acquire::Retries=3 "$@" </dev/null 2>&1) && return 0
	printf '%s\n' "$output" | tail -n 40 >&2
	die "apt-get failed"
}

installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null || true)" = installed ]; }

libraft_good() {
	version=$(dpkg-query -W -f '${Version}' libraft-dev 2>/dev/null) && dpkg --compare-versions "$version" ge "$LIBRAFT_MIN"
}

# clang 22 is the reference. A release without it gets its default clang, but that of Debian 12 is too old for C23.
clang_packages() {
	if [ "$codename" = bookworm ] || installed clang-22 || apt-cache show clang-22 >/dev/null 2>&1; then
		echo "clang-22 clang-tidy-22 libclang-rt-22-dev llvm-22 lld-22"
	else
		echo "clang clang-tidy libclang-rt-dev llvm"
	fi
}

# The number in its name is that of the release: 35 in Debian 12.
wolfssl_runtime() {
	name=$(dpkg-query -W -f '${Package}\n' 'libwolfssl[0-9]*' 2>/dev/null | head -n 1)
	[ -n "$name" ] || name=$(apt-cache pkgnames libwolfssl | grep -E '^libwolfssl[0-9]+(t64)?$' | sort | tail -n 1)
	echo "${name:-libwolfssl35}"
}

# Debian 13 calls them otherwise: the same libraries, with a time_t of 64 bits where that was not so.
t64() {
	for name in "$@"; do
		if ! installed "$name" && apt-cache show "${name}t64" >/dev/null 2>&1; then echo "${name}t64"; else echo "$name"; fi
	done
}

# AES-GCM for TLS, some 50 times faster; looked for at run time. The number in its name is that of the release, too.
ipsec_runtime() {
	[ "$(dpkg --print-architecture)" = amd64 ] || return 0
	name=$(dpkg-query -W -f '${Package}\n' 'libipsec-mb[0-9]*' 2>/dev/null | head -n 1)
	[ -n "$name" ] || name=$(apt-cache pkgnames libipsec-mb | grep -E '^libipsec-mb[0-9]+$' | sort | tail -n 1)
	echo "${name:-libipsec-mb1}"
}

go_good() {
	version=$(go env GOVERSION 2>/dev/null || echo go0)
	dpkg --compare-versions "${version#go}" ge "$GO_MIN" || installed "$go_package"
}

missing() {
	for package in "$@"; do
		if [ "$package" = promtool ] || [ "$package" = npm ] || [ "$package" = eslint ]; then # from wherever
			command -v "$package" >/dev/null || echo "$package"
		elif [ "$package" = golang-go ]; then
			go_good || echo "$package"
		elif [ "$package" = postgresql ]; then # any version
			dpkg-query -W -f '${db:Status-Status}\n' 'postgresql-[1-9][0-9]' 2>/dev/null | grep -qx installed || echo "$package"
		elif ! installed "$package" && ! installed "${package}t64"; then
			echo "$package"
		elif [ "$package" = libraft-dev ] && ! libraft_good; then
			echo "$package"
		elif [ "$package" = libwolfssl-dev ] && ! dpkg --compare-versions "$(dpkg-query -W -f '${Version}' libwolfssl-dev)" ge "$WOLFSSL_MIN"; then
			echo "$package"
		fi
	done
}

# The mirror of main that this machine already uses: works for deb822 and one-line sources, proxies and file: alike,
# but only after apt-get update.
main_mirror() {
	apt-get indextargets --format '$(CODENAME) $(COMPONENT) $(REPO_URI)' 'Created-By: Packages' |
		awk -v codename="$1" '$1 == codename && $2 == "main" { print $3; exit }'
}

libraft_candidate_good() {
	candidate=$(LC_ALL=C apt-cache policy libraft-dev | awk '$1 == "Candidate:" { print $2; exit }')
	[ -n "$candidate" ] && [ "$candidate" != "(none)" ] && dpkg --compare-versions "$candidate" ge "$LIBRAFT_MIN"
}

codename=$(. /etc/os-release 2>/dev/null && echo "${VERSION_CODENAME:-}" || true)
suite=$codename-backports
go_package=golang-go
[ "$codename" != bookworm ] || go_package=golang-$GO_MIN-go
pin_file=/etc/apt/preferences.d/hillock-libraft
source_file=/etc/apt/sources.list.d/hillock-backports.sources
pin_text() { printf 'Package: libraft-dev libraft0\nPin: release n=%s\nPin-Priority: 990\n' "$suite"; }
source_text() {
	printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By: %s\n' "$1" "$suite" \
		/usr/share/keyrings/debian-archive-keyring.gpg
}

# needs_backports PACKAGE...: whether one of them is the libraft or the Go that the tests need, and apt does not offer that version.
needs_backports() {
	case " $* " in *" libraft-dev "*) libraft_candidate_good || return 0 ;; esac
	case " $* " in *" golang-go "*) apt-cache show "$go_package" >/dev/null 2>&1 || return 0 ;; esac
	return 1
}

# offer_backports PACKAGE...
offer_backports() {
	needs_backports "$@" || return 0
	[ -n "$codename" ] || die "cannot tell which Debian this is (/etc/os-release has no VERSION_CODENAME)"

	case " $* " in
	*" libraft-dev "*)
		say "writing $pin_file, so that libraft $LIBRAFT_MIN comes from $suite"
		pin_text | as_root tee "$pin_file" >/dev/null
		needs_backports "$@" || return 0
		;;
	esac

	mirror=$(main_mirror "$codename")
	[ -n "$mirror" ] || die "apt knows no mirror of $codename main to derive $suite from"
	say "writing $source_file, for the tests' Go or libraft; apt takes nothing else from $suite"
	source_text "$mirror" | as_root tee "$source_file" >/dev/null
	apt update
	! needs_backports "$@" || die "$mirror does not offer $go_package, or libraft-dev >= $LIBRAFT_MIN, in $suite"
}

# Debian 12 has promtool only inside the package of the server, which would start. So that one file is taken out of it.
# shellcheck disable=SC2016
unpack_promtool='(cd "$(mktemp -d)" && chown _apt . && apt-get -q download prometheus && dpkg-deb -x prometheus_*.deb . &&
	install usr/bin/promtool /usr/local/bin && rm -r "$PWD")'

# Commands for root, before and after these packages are installed. Otherwise postgresql would create a cluster. A server that the
# machine already had is not among the packages, and stays as it is.
no_cluster_file=/etc/postgresql-common/createcluster.d/hillock.conf
before_install() {
	case " $* " in *" postgresql "*) echo "mkdir -p ${no_cluster_file%/*} && echo 'create_main_cluster = false' >$no_cluster_file" ;; esac
}
after_install() {
	case " $* " in *" postgresql "*) echo "rm $no_cluster_file" ;; esac
}

# Debian's packages enable and start their services through these four programs, which they find on the PATH that apt gives them. So
# this installation gets a folder with stand-ins in front of that PATH. No setting of the machine changes, and its own services keep
# running even if one of their packages is upgraded. A new service is recorded as disabled, so a later upgrade does not start it either.
write_stand_ins() {
	for name in invoke-rc.d deb-systemd-invoke; do
		printf '#!/bin/sh\n' | as_root tee "$1/$name" >/dev/null
	done
	replacing /usr/sbin/update-rc.d defaults defaults-disabled | as_root tee "$1/update-rc.d" >/dev/null
	replacing /usr/bin/deb-systemd-helper enable update-state | as_root tee "$1/deb-systemd-helper" >/dev/null
	as_root chmod -R 755 "$1"
}

# replacing PROGRAM OLD NEW: prints a script that runs the program with the argument NEW in place of OLD.
replacing() {
	cat <<-END
		#!/bin/sh
		for word; do
			shift
			[ "\$word" != $2 ] || word=$3
			set -- "\$@" "\$word"
		done
		exec $1 "\$@"
	END
}

# announce PACKAGE...: what apt is going to install for these, with their dependencies.
announce() {
	chosen=$(LC_ALL=C apt-get --simulate install --no-install-recommends "$@" 2>/dev/null | awk '$1 == "Inst" { print $2 }')
	[ -n "$chosen" ] || return 0 # apt cannot install them, and will say why

	# shellcheck disable=SC2086
	say "$(LC_ALL=C apt-cache show --no-all-versions $chosen | awk '
		$1 == "Size:" { count++; download += $2 }
		$1 == "Installed-Size:" { disk += $2 * 1024 }
		END { printf "installing %d packages: %.0f MB to download, %.0f MB on disk", count, download / 1e6, disk / 1e6 }')"
}

# install_packages PACKAGE...
install_packages() (
	# Not in /tmp, which may forbid running programs.
	stand_ins=$(as_root mktemp -d /var/lib/hillock-setup.XXXXXX)
	cleanup="rm -r $stand_ins; $(after_install "$@")"
	trap 'as_root sh -c "$cleanup" || say "this failed, so run it yourself as root: $cleanup"' EXIT
	trap 'exit 130' HUP INT TERM

	write_stand_ins "$stand_ins"
	as_root sh -ec "$(before_install "$@")"
	# shellcheck disable=SC2046
	apt -o "DPkg::Path=$stand_ins:/usr/sbin:/usr/bin:/sbin:/bin" install -y --no-install-recommends $(packaged "$@")
)

# packaged NAME...: those that are packages in this release, by their names in it.
packaged() {
	for package in "$@"; do
		[ "$package" != golang-go ] || package=$go_package
		[ "$package $codename" = "promtool bookworm" ] || printf ' %s' "$package"
	done
}

# ask_administrator PACKAGE...: what root would have to do here, as commands.
ask_administrator() {
	{
		say "packages are missing, and this needs root. An administrator can run the same script, or this:"
		if needs_backports "$@"; then
			mirror=$(main_mirror "$codename")
			printf '\n# Debian 12 has libraft %s and Go %s in its backports; nothing else is taken from there.\n' "$LIBRAFT_MIN" "$GO_MIN"
			case " $* " in *" libraft-dev "*) printf 'cat >%s <<END\n%s\nEND\n' "$pin_file" "$(pin_text)" ;; esac
			printf 'cat >%s <<END\n%s\nEND' "$source_file" "$(source_text "${mirror:-the mirror of $codename}")"
		fi
		printf '\napt-get update\n'
		before_install "$@"
		printf 'apt-get install --no-install-recommends%s\n' "$(packaged "$@")"
		after_install "$@"
		for package in "$@"; do
			case $package in postgresql | pgbouncer | haproxy | nginx-light) echo "systemctl disable --now ${package%-light}" ;; esac
		done
		case "$codename $* " in bookworm*" promtool "*) echo "$unpack_promtool" ;; esac
	} >&2
	exit 1
}

# list_needs SET: for other distributions, by the projects' own names, because package names differ.
list_needs() {
	say "this system has no apt, so install these yourself."
	if [ "$1" = runtime ]; then
		printf '\nShared libraries:\n'
	else
		printf '%s\n' "" "Tools:" "  gcc and g++ 12 or later (or clang), binutils, CMake 3.25 or later, Ninja, pkg-config, flatc (FlatBuffers 2 or later)" \
			"Libraries with their headers (packages that end in -dev or -devel):" "  FlatBuffers, xxHash, the Linux kernel's headers"
	fi
	printf '%s\n' "  liburing 2.3 or later (static or shared), libConfuse, Jansson, PCRE2" \
		"  for TLS: wolfSSL 5.5.4 or later, configured with --enable-distro or --enable-all (or build with -DHILLOCK_TLS=OFF)" \
		"  for blobs in S3: libcurl 7.85 or later, Expat (optional)" "  for the gateway and console: libmicrohttpd, wslay, Nettle (optional)" \
		"  for single sign-on: libjose 11 or later, and libcurl (optional)" "  for faster TLS on amd64: intel-ipsec-mb (optional)" \
		"  for the outbox relay: libpq 14 or later, and libmicrohttpd (optional)"
	case $1 in
	test | ci | full)
		printf '%s\n' "For the tests, by their Debian names:" "  $(printf '%s' "${packages_test#"$packages_build" }" | tr -s '\n\t' '  ')" \
			"For the linters and sanitizers of .ci/run:" "  $(printf '%s' "${packages_ci#"$packages_test" }" | tr -s '\n\t' '  ') clang clang-tidy"
		;;
	package | release) printf '%s\n' "The Debian packages can only be built on Debian." ;;
	esac
}

case ${1:-build} in
runtime | build | test | ci | full | package | release)
	if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
		list_needs "${1:-build}" >&2
		exit 1
	fi
	;;
esac
case ${1:-build} in
runtime) wanted="$packages_runtime $(wolfssl_runtime) $(t64 libcurl4 libmicrohttpd12 libnettle8) $(ipsec_runtime)" ;;
build) wanted=$packages_build ;;
test) wanted=$packages_test ;;
ci) wanted=$packages_ci ;;
full) wanted=$packages_full ;;
package) wanted=$packages_package ;;
release) wanted="$packages_package ca-certificates npm" ;;
-h | --help) usage 0 ;;
*) usage 1 >&2 ;;
esac

updated=
need_clang=
case ${1:-build} in ci | full) need_clang=yes ;; esac
# Word splitting is meant: the sets are lists of package names.
# shellcheck disable=SC2046,SC2086
{
	if [ -n "$need_clang" ] && ! installed clang-22 && ! installed clang && may_install; then
		say "apt-get update"
		apt update
		updated=yes
	fi
	[ -z "$need_clang" ] || wanted="$wanted $(clang_packages)"
	todo=$(missing $wanted)
	if [ -z "$todo" ]; then
		say "everything for '${1:-build}' is here"
		exit 0
	fi
	may_install || ask_administrator $todo
	if [ -z "$updated" ]; then
		say "apt-get update"
		apt update
	fi
	offer_backports $todo
	announce $(packaged $todo)
	install_packages $todo
	[ "$(missing $wanted)" != promtool ] || as_root sh -c "$unpack_promtool"
	todo=$(missing $wanted)
	[ -z "$todo" ] || die "still missing after the install:" $todo
}
say "everything for '${1:-build}' is here"
