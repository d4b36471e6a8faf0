# bash completion for hillockd; the options are those that its --help lists, so it knows every setting
_hillockd()
{
	local current=${COMP_WORDS[COMP_CWORD]}
	[[ $current == -* ]] || return 0
	mapfile -t COMPREPLY < <(compgen -W "$("${COMP_WORDS[0]}" --help | grep -oE -- '--[a-z0-9-]+' | sort -u)" -- "$current")
}
complete -o default -F _hillockd hillockd
