#!/bin/bash
# tests/fresh/readme.sh [PAGE...]: follows README.md and docs/start from top to bottom, like a reader who pastes each line. It installs
# Hillock and uses the default ports, so run it only through root.sh.
#
# The blocks follow the rules of docs/testing.md. The output of a console block is compared, and each line of an sh block must succeed.
# Each page starts without a broker or data. The new machine has no Python, so tests/e2e/manual.py and scenarios_wheel.py run that code.
set -m
cd "$(dirname "$0")/../.." || exit 1
output=$(mktemp -d)
started=$EPOCHREALTIME
path=$PATH
pages=("$@")
[ $# -gt 0 ] || pages=(README.md docs/start/{install,tutorial-shell,tutorial-c}.md)
count=0 first=
export TZ=UTC

fail() {
	printf 'FAILED: %s: %s\n' "$1" "$2"
	for file in "$output"/*; do
		[ ! -s "$file" ] || { echo "---- ${file##*/} printed:" && tail -n 20 "$file"; }
	done
	exit 1
}
ms() { echo $((${EPOCHREALTIME/./} / 1000 - ${1/./} / 1000)); }

# Also drops bash's reports of background jobs, which it prints during whichever command runs next, and the two notices that the command
# prints if a broker or a worker takes a second or two to start.
normalized() {
	sed -E '/^hillock: (not connected to [^ ]+ yet \(.*\); retrying|waiting: no worker serves [^ ]+ yet)$/d
		/^\[[0-9]+\][+-]? +(Done|Exit|Terminated|Killed)/d; s/[0-9]{4}-[0-9]{2}-[0-9]{2}[ T][0-9]{2}:[0-9]{2}(:[0-9.]+)?/<time>/g
		s/[[:space:]]+/ /g; s/^ //; s/ $//'
}

# matches SHOWN FILE: the file has exactly the text shown, in which ... stands for any text.
matches() {
	local pattern
	pattern=$(normalized <<<"$1" | sed -E 's/[][\\*?()]/\\&/g; s/\.\.\./*/g')
	# shellcheck disable=SC2053
	[[ $(normalized <"$2") == $pattern ]]
}

# run PLACE COMMAND [SHOWN]
run() {
	local begin=$EPOCHREALTIME status=0 took
	eval "$2" </dev/null >"$output/$1" 2>&1 || status=$?
	took=$(ms "$begin")
	printf '%6d ms  %s\n' "$took" "$2"
	if [[ $2 == *"# fails" ]]; then [ "$status" != 0 ]; else [ "$status" = 0 ]; fi || fail "$1" "'$2' ended with $status"
	[ $# -lt 3 ] || [[ $2 == *" &" ]] || matches "$3" "$output/$1" || fail "$1" "'$2' did not print:"$'\n'"$3"
	if [ -z "$first" ] && [[ $2 == "hillock submit"*--wait* ]]; then
		first=$took
		[ "$first" -lt 3000 ] || fail "$1" "the first result came after $first ms"
	fi
	count=$((count + 1))
}

# run_block PLACE INFO LINE...
run_block() {
	local place=$1 info=$2 command shown
	shift 2
	case $info in
	*' title="'*) info=${info#*\"} && printf '%s\n' "$@" >"${info%\"}" ;;
	sh)
		for command; do
			if [[ $command == ./tools/check.sh* ]]; then
				echo "skipped check.sh: it needs the npm registry, and this root has no network"
			else
				run "$place.$count" "$command"
			fi
		done
		;;
	console)
		while [ $# -gt 0 ]; do
			command=${1#\$ } shown=
			shift
			while [[ $command == *\\ ]]; do command+=$'\n'$1 && shift; done
			while [ $# -gt 0 ] && [[ $1 != '$ '* ]]; do shown+=$1$'\n' && shift; done
			run "$place.$count" "$command" "$shown"
		done
		;;
	esac
}

run_page() {
	local line info='' block=() before='' number=0 skipped
	while IFS= read -r -u 3 line; do
		number=$((number + 1))
		if [ -z "$info" ] && [[ $line == '```'?* ]]; then
			info=${line#'```'} block=() skipped=
			[[ $before != '<!-- '@(not run|tested by):* || $before == *tests/fresh/readme.sh* ]] || skipped=yes
		elif [ -n "$info" ] && [ "$line" = '```' ]; then
			[ -n "$skipped" ] || run_block "${1##*/}:$number" "$info" "${block[@]}"
			info=
		elif [ -n "$info" ]; then
			block+=("$line")
		elif [[ $line =~ ^'<!-- hidden: '(.*)' -->'$ ]]; then
			run "${1##*/}:$number" "${BASH_REMATCH[1]}"
		fi
		before=${line:-$before}
	done 3<"$1"
}

for page in "${pages[@]}"; do
	count_before=$count
	run_page "$page"
	[ "$count" -gt "$count_before" ] || fail "$page" "no command was found"
	# shellcheck disable=SC2046
	kill $(jobs -p) 2>/dev/null
	wait
	rm -rf ~/.local/share/hillock "${output:?}"/*
	[ $# -gt 0 ] || PATH=$path # the README adds the build directory; the later pages use the installed programs
done
[ -n "$first" ] || fail "${pages[*]}" "no command submits a task and waits"
echo "${pages[*]}: $count commands in $(($(ms "$started") / 1000)) s, the first result after $first ms"
