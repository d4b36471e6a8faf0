#!/bin/bash
# Moves a Hillock namespace to a new cell of a Helm release. See "Move a namespace" in docs/operate/kubernetes.md.
#
# Usage: move_namespace.sh [--cancel] NAMESPACE RELEASE CHART [OPTION OF helm upgrade]...
#
# First list the namespace in a new cell in your values, and then run this in place of `helm upgrade`. If it fails or is killed, run it
# again. --cancel gives an unfinished move up; for that, pass your values from before the move. It needs helm and kubectl.
#
# HILLOCK_MOVE_DRAIN   how long running tasks may take to finish after the pause has begun (default 30s)
# HILLOCK_MOVE_WAIT    how many seconds each wait for pods or brokers may take (default 600)
set -euo pipefail

die() { echo "move_namespace.sh: $*" >&2; exit 1; }
say() { echo "move: $*"; }

cancel=false
[ "${1:-}" != --cancel ] || { cancel=true && shift; }
if [ $# -lt 3 ] || [[ $1 == -* || $2 == -* || $3 == -* ]]; then
	sed -n '4,10s/^# \{0,1\}//p' "$0" >&2
	exit 2
fi
namespace=$1 release=$2 chart=$3 wait_s=${HILLOCK_MOVE_WAIT:-600} volume=/var/lib/hillock
options=("${@:4}")
[[ $namespace =~ ^[a-z0-9][-a-z0-9]*$ ]] || die "the namespace \"$namespace\" cannot be moved, because its name is no DNS label"
[[ $wait_s =~ ^[0-9]+$ ]] || die "HILLOCK_MOVE_WAIT=$wait_s is not a number of seconds"

# kubectl must reach the same cluster and Kubernetes namespace as helm.
kubectl=(kubectl ${HELM_NAMESPACE:+"--namespace=$HELM_NAMESPACE"} ${HELM_KUBECONTEXT:+"--context=$HELM_KUBECONTEXT"})
helm=(helm)
[ -z "${HELM_KUBEAPISERVER:-}" ] || die "HELM_KUBEAPISERVER is not supported; use a kubeconfig file"
shift 3
while [ $# -gt 0 ]; do
	case $1 in
	-n | --namespace | --kubeconfig | --kube-context) set -- "$1=${2:-}" "${@:3}" && continue ;;
	-n?* | --namespace=* | --kubeconfig=* | --kube-context=*) kubectl+=("${1/#--kube-/--}") helm+=("$1") ;;
	- | -f- | -f=- | --values=- | /dev/stdin | /dev/fd/*) die "the values are read several times, so they must be in a file" ;;
	--kube-* | --dry-run* | --wait* | --atomic* | --rollback-on-failure* | --cleanup-on-fail*) die "$1 does not work for a move" ;;
	esac
	shift
done

upgrade() { # STEP OPTION...
	helm upgrade "$release" "$chart" ${options[@]+"${options[@]}"} --set-string "move.namespace=$namespace,move.step=$1" "${@:2}" >/dev/null
}

# A killed helm leaves its revision pending, which blocks all later ones. Only a revision of this move is removed.
forget_killed_upgrade() {
	local pending="owner=helm,name=$release,status=pending-upgrade" values
	[ -n "$("${kubectl[@]}" get secrets -l "$pending" -o name)" ] || return 0
	values=$("${helm[@]}" get values "$release" -o json)
	[[ $values != *"\"move\":{\"namespace\":\"$namespace\""* ]] || "${kubectl[@]}" delete secrets -l "$pending" >/dev/null
}

# The chart records the unfinished move in a ConfigMap. All fields are empty if there is none.
read_move() {
	local fields
	fields=$("${kubectl[@]}" get configmaps -l "app.kubernetes.io/instance=$release,app.kubernetes.io/component=cells" \
		-o jsonpath='{range .items[*].data}{.namespace} {.to} {.source} {.target} {.url}{end}')
	read -r moving to source target url <<<"$fields"
}

pods_of() { # STATEFULSET
	local count
	count=$("${kubectl[@]}" get statefulset "$1" -o jsonpath='{.spec.replicas}')
	seq -f "$1-%g" 0 $((count - 1))
}

within() { # WHAT COMMAND...
	local end=$((SECONDS + wait_s))
	until "${@:2}"; do
		((SECONDS < end)) || die "waited $wait_s s for $1; see kubectl get pods"
		sleep 0.5
	done
}

in_broker() { "${kubectl[@]}" exec "$1" -c hillockd -- "${@:2}"; }
in_waiting_pod() { "${kubectl[@]}" exec -i "$1" -c await-copy -- "${@:2}"; }

# Sets `state` to "waiting" while the pod waits for the copy, and to "started" after that. Fails before either.
has_begun() { # POD
	state=$("${kubectl[@]}" get pod "$1" --ignore-not-found -o jsonpath='{.status.initContainerStatuses[?(@.name=="await-copy")].state}')
	case $state in
	*'"running"'*) state=waiting ;;
	*'"exitCode":0'*) state=started ;;
	*) return 1 ;;
	esac
}

find_leader() {
	for leader in $sources; do
		[ "$leader" != "$sources" ] || return 0 # a single node
		[[ $(in_broker "$leader" hillock stats cluster_leads 2>/dev/null) != *\ 1 ]] || return 0
	done
	return 1
}

tolerates_a_failure() { in_broker "$target-0" hillock cluster show >/dev/null 2>&1; }

# The file `restored` marks a complete copy, which is never replaced. The lock keeps out what is left of a killed run.
# Much of a backup is the empty part of its segments, so it is compressed.
copy() {
	local restore="rm -rf data; gzip -d | hillock restore - data --only $namespace; hillockd recover data >&2; touch restored; sync ."
	within "a leader of $source" find_leader
	in_broker "$leader" sh -c "hillock backup $volume/data - | gzip -1" |
		in_waiting_pod "$target-0" flock $volume sh -ec "cd $volume; [ ! -e restored ]; $restore" >/dev/null
}

# Lets the broker start. Its waiting container then ends, and may take the command along, so a failure is only a reason to look again.
release_pod() { # POD
	in_waiting_pod "$1" sh -c "touch $volume/start; sync $volume" </dev/null 2>/dev/null || { has_begun "$1" && [ "$state" = started ]; }
}

forget_killed_upgrade
if $cancel; then
	read_move
	[ "$moving" = "$namespace" ] || die "the release $release has no unfinished move of the namespace \"$namespace\""
	upgrade cancel --dry-run=server
	sources=$(pods_of "$source")
	within "a leader of $source" find_leader
	in_broker "$leader" hillock namespace resume "$namespace" >/dev/null || die "the move was not cancelled"
	upgrade cancel
	"${kubectl[@]}" delete pvc -l "app.kubernetes.io/instance=$target,hillock/replicas" --wait=false
	say "cancelled"
	exit
fi

say "creating the new cell"
upgrade copy --no-hooks
read_move
if [ -n "$moving" ]; then
	sources=$(pods_of "$source") targets=$(pods_of "$target")
	"${kubectl[@]}" rollout status "statefulset/$source" --timeout="${wait_s}s" >/dev/null
	for pod in $targets; do within "the pod $pod" has_begun "$pod"; done
	within "the pod $target-0" has_begun "$target-0"
	within "a leader of $source" find_leader
	copied=true
	if [ "$state" = waiting ] && ! in_waiting_pod "$target-0" test -e $volume/restored </dev/null 2>/dev/null; then
		copied=false
		say "pausing \"$namespace\" in $source"
		in_broker "$leader" hillock namespace pause "$namespace" --to "$to" --drain "${HILLOCK_MOVE_DRAIN:-30s}" >/dev/null
	fi
	# The clients wait from here on, so the steps overlap where they can.
	trap wait EXIT
	say "pointing the Service at $target"
	upgrade switch --no-hooks &
	started=$!
	if ! $copied; then
		say "copying $source to $target"
		copy || die "the copy has failed, and \"$namespace\" is still paused; run this again, or with --cancel"
	fi
	say "starting $target"
	for pod in $targets; do
		within "the pod $pod" release_pod "$pod" &
		started+=" $!"
	done
	for job in $started; do wait "$job"; done
	# The old cell deletes the namespace after the handover, so the copy must be on more than one disk by then.
	[ "$targets" = "$target-0" ] || within "the nodes of $target" tolerates_a_failure
	say "handing \"$namespace\" over"
	in_broker "$leader" env "HILLOCK_URL=tls://$source.${url#*.}" HILLOCK_TLS_CA=/etc/hillock/tls/ca.crt \
		HILLOCK_TOKEN_FILE=/etc/hillock/admin/token hillock namespace move "$namespace" --to "$to" --to-url "$url" --wait "${wait_s}s" >/dev/null
fi
say "recording the new owner"
upgrade "done"
say "done"
