# bash completion for hillock; made by `hillock completion`
_hillock()
{
	local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD-1]}
	local noun='' verb='' word words globals i
	globals="--server --output --timeout --tls-ca --tls-cert --tls-key --tls-crl --tls-server-name --tls-ocsp-required --token-file --namespace --context --help"
	case $previous in
	-o|--output) mapfile -t COMPREPLY < <(compgen -W 'table json jsonl raw id' -- "$current"); return ;;
	--file|--dir|--disk) mapfile -t COMPREPLY < <(compgen -f -- "$current"); return ;;
	esac
	for ((i = 1; i < COMP_CWORD; i++)); do
		word=${COMP_WORDS[i]}
		case $word in
		-s|--server|-o|--output|--timeout) i=$((i + 1)) ;;
		-*) ;;
		*) if [ -z "$noun" ]; then noun=$word; elif [ -z "$verb" ]; then verb=$word; fi ;;
		esac
	done
	case $noun in
	up|submit|work|call|serve|bind|bridge|gateway|stats|top|checkpoint|compact|export|apply|fsck|backup|restore|publish|subscribe|events|doctor) verb='' ;;
	esac
	case "$noun $verb" in
	' ') words="up submit work task queue dlq call serve bind bridge gateway directory worker stats top checkpoint compact node cluster bench export apply fsck backup restore publish subscribe events subscription type schedule group principal token acl identity blob context doctor $globals --version" ;;
	'up ') words="$globals --port --http-port --metrics-port --container --public-url --trust-proxy --log-format" ;;
	'submit ') words="$globals --queue --payload --file --lines --key --priority --delay --expires --attempt-timeout --require --order-key --flow-key --cost --unique --debounce --debounce-max --latest --cancel-running --hot --sticky --max-attempts --retention --header --fingerprint --wait --updates --parent --inherit-priority --no-inherit --at-most-once --at-least-once --heartbeat --total-timeout --worker --fail-fast --after --chain --group --after-group --group-size --callback --on-failure --dry-run" ;;
	'work ') words="$globals --queue --exec --keep --concurrency --prefetch --batch --batch-wait --batch-bytes --lines --name --count --limit --grace --heartbeat --param --cost --hot --identity --force --quiet --payload-file --result-file --reference-type" ;;
	'task ') words="ls show wait cancel retry run-now why watch rerun move erase interrupt pause resume step tree graph" ;;
	'task ls') words="$globals --queue --state --type --code --text --key --group --from --to --header --worker --flow-key --newest --limit --all" ;;
	'task show') words="$globals" ;;
	'task wait') words="$globals --file" ;;
	'task cancel') words="$globals --reason --tree" ;;
	'task retry') words="$globals --payload --file" ;;
	'task run-now') words="$globals" ;;
	'task why') words="$globals" ;;
	'task watch') words="$globals --from" ;;
	'task rerun') words="$globals --payload --file" ;;
	'task move') words="$globals --target --queue --state --type --code --text --key --group --from --to --header --worker --flow-key --yes --dry-run" ;;
	'task erase') words="$globals --queue --state --type --code --text --key --group --from --to --header --worker --flow-key --yes --dry-run" ;;
	'task interrupt') words="$globals --reason" ;;
	'task pause') words="$globals" ;;
	'task resume') words="$globals" ;;
	'task step') words="$globals" ;;
	'task tree') words="$globals --limit --all" ;;
	'task graph') words="$globals" ;;
	'queue ') words="ls show create set peek activity purge limit unlimit keys demand rm bind unbind pause resume" ;;
	'queue ls') words="$globals" ;;
	'queue show') words="$globals" ;;
	'queue create') words="$globals --length-max --max-attempts --lease --backoff-min --backoff-max --expires --retention --selection --fair --redelivery --heartbeat --renew --inline-max --concurrency --key-concurrency --rate --rate-burst --key-rate --key-rate-burst --dedup-window --history --failure-history --history-payload --weight --dry-run" ;;
	'queue set') words="$globals --length-max --max-attempts --lease --backoff-min --backoff-max --expires --retention --selection --fair --redelivery --heartbeat --renew --inline-max --concurrency --key-concurrency --rate --rate-burst --key-rate --key-rate-burst --dedup-window --history --failure-history --history-payload --weight --dry-run" ;;
	'queue peek') words="$globals --limit --all" ;;
	'queue activity') words="$globals --last" ;;
	'queue purge') words="$globals --yes --dry-run" ;;
	'queue limit') words="$globals --concurrency --rate --burst --weight" ;;
	'queue unlimit') words="$globals" ;;
	'queue keys') words="$globals --flow-key --limit" ;;
	'queue demand') words="$globals --require --worker-params" ;;
	'queue rm') words="$globals --yes --dry-run" ;;
	'queue bind') words="$globals" ;;
	'queue unbind') words="$globals" ;;
	'queue pause') words="$globals" ;;
	'queue resume') words="$globals" ;;
	'dlq ') words="ls show redrive purge rm jobs stop" ;;
	'dlq ls') words="$globals --type --code --text --key --group --from --to --header --worker --flow-key --counts --limit --all" ;;
	'dlq show') words="$globals" ;;
	'dlq redrive') words="$globals --limit --id --type --code --text --key --group --from --to --header --worker --flow-key --rate --detach --dry-run" ;;
	'dlq purge') words="$globals --type --code --text --key --group --from --to --header --worker --flow-key --yes --dry-run" ;;
	'dlq rm') words="$globals --yes --dry-run" ;;
	'dlq jobs') words="$globals" ;;
	'dlq stop') words="$globals" ;;
	'call ') words="$globals --payload --file --params --all --address --type --deadline --wait --stream" ;;
	'serve ') words="$globals --exec --param --concurrency --count --name --type --limit --grace --quiet" ;;
	'bind ') words="$globals --params --min --desired --count" ;;
	'bridge ') words="$globals --from --to --service --where --tasks --in-flight --start-timeout --grace --events --policy --from-namespace --to-namespace --from-token-file --to-token-file --name --quiet" ;;
	'gateway ') words="$globals --listen --host --allow-origin --trust-proxy --public-url --open --https-cert --https-key --https-client-ca --https-crl --sockets-max --body-max --bodies-max --read-timeout --worker-silence --log-format" ;;
	'directory ') words="ls resolve watch" ;;
	'directory ls') words="$globals --params" ;;
	'directory resolve') words="$globals --params" ;;
	'directory watch') words="$globals --params --count" ;;
	'worker ') words="ls show drain stop kick block unblock" ;;
	'worker ls') words="$globals --blocked" ;;
	'worker show') words="$globals" ;;
	'worker drain') words="$globals" ;;
	'worker stop') words="$globals" ;;
	'worker kick') words="$globals --reason" ;;
	'worker block') words="$globals --for --reason --now" ;;
	'worker unblock') words="$globals" ;;
	'stats ') words="$globals" ;;
	'top ') words="$globals --every --sort --count" ;;
	'checkpoint ') words="$globals" ;;
	'compact ') words="$globals" ;;
	'node ') words="reload" ;;
	'node reload') words="$globals" ;;
	'cluster ') words="try show add rm transfer" ;;
	'cluster try') words="$globals" ;;
	'cluster show') words="$globals" ;;
	'cluster add') words="$globals" ;;
	'cluster rm') words="$globals" ;;
	'cluster transfer') words="$globals" ;;
	'bench ') words="task fleet submit drain disk publish call schema blob" ;;
	'bench task') words="$globals --producers --workers --count --size --window --rate --confirm --prefetch --lanes --flow-keys --limits --stretch --queues --entries --alike --queue --acks --shared --disk --threads --stall" ;;
	'bench fleet') words="$globals --producers --workers --count --size --rate --queue --acks --spread --threads --stall" ;;
	'bench submit') words="$globals --producers --count --size --window --rate --confirm --lanes --flow-keys --limits --stretch --first-lane --queue --threads --stall" ;;
	'bench drain') words="$globals --workers --count --prefetch --queue --threads --stall" ;;
	'bench disk') words="$globals --dir --count --size" ;;
	'bench publish') words="$globals --subscribers --count --size --threads --flight" ;;
	'bench call') words="$globals --count --size --window" ;;
	'bench schema') words="$globals --root --count" ;;
	'bench blob') words="$globals --size --count --up --down" ;;
	'export ') words="$globals" ;;
	'apply ') words="$globals --file --dry-run --prune --delete-tasks --allow-empty" ;;
	'fsck ') words="$globals --blobs" ;;
	'backup ') words="$globals" ;;
	'restore ') words="$globals" ;;
	'publish ') words="$globals --payload --file --lines --key --retain --header --fingerprint" ;;
	'subscribe ') words="$globals --retained --descendants --fingerprint --count --policy --queue --credit --slow --quiet" ;;
	'events ') words="$globals --count --policy --queue --credit --slow --quiet" ;;
	'subscription ') words="add ls rm" ;;
	'subscription add') words="$globals" ;;
	'subscription ls') words="$globals" ;;
	'subscription rm') words="$globals" ;;
	'type ') words="register ls show check diff rm" ;;
	'type register') words="$globals --schema --root --policy --answers --alias --parent" ;;
	'type ls') words="$globals" ;;
	'type show') words="$globals" ;;
	'type check') words="$globals" ;;
	'type diff') words="$globals --root" ;;
	'type rm') words="$globals" ;;
	'schedule ') words="add set ls show rm pause resume run" ;;
	'schedule add') words="$globals --type --cron --every --at --timezone --overlap --misfire --queue --payload --priority --expires --max-attempts --retention --flow-key --cost --unique --debounce --delay --debounce-max --latest --cancel-running" ;;
	'schedule set') words="$globals --type --cron --every --at --timezone --overlap --misfire --queue --payload --priority --expires --max-attempts --retention --flow-key --cost --unique --debounce --delay --debounce-max --latest --cancel-running" ;;
	'schedule ls') words="$globals" ;;
	'schedule show') words="$globals" ;;
	'schedule rm') words="$globals" ;;
	'schedule pause') words="$globals" ;;
	'schedule resume') words="$globals" ;;
	'schedule run') words="$globals" ;;
	'group ') words="ls show cancel" ;;
	'group ls') words="$globals" ;;
	'group show') words="$globals --members --limit --all" ;;
	'group cancel') words="$globals" ;;
	'principal ') words="ls show add set rm" ;;
	'principal ls') words="$globals" ;;
	'principal show') words="$globals" ;;
	'principal add') words="$globals --namespaces --certificates --uids --with-token --admin --limit" ;;
	'principal set') words="$globals --namespaces --certificates --uids --disable --enable --limit" ;;
	'principal rm') words="$globals --yes" ;;
	'token ') words="ls add rotate rm access" ;;
	'token ls') words="$globals" ;;
	'token add') words="$globals --lifetime" ;;
	'token rotate') words="$globals --lifetime --overlap" ;;
	'token rm') words="$globals" ;;
	'token access') words="$globals --lifetime --certificate" ;;
	'acl ') words="ls add rm test" ;;
	'acl ls') words="$globals" ;;
	'acl add') words="$globals" ;;
	'acl rm') words="$globals" ;;
	'acl test') words="$globals" ;;
	'identity ') words="ls free" ;;
	'identity ls') words="$globals" ;;
	'identity free') words="$globals" ;;
	'blob ') words="put get ls show pin unpin rm gc scrub" ;;
	'blob put') words="$globals --media-type --pin" ;;
	'blob get') words="$globals --file --no-resume" ;;
	'blob ls') words="$globals --limit --all --damaged" ;;
	'blob show') words="$globals" ;;
	'blob pin') words="$globals" ;;
	'blob unpin') words="$globals" ;;
	'blob rm') words="$globals --yes" ;;
	'blob gc') words="$globals" ;;
	'blob scrub') words="$globals" ;;
	'context ') words="ls show use add rm" ;;
	'context ls') words="$globals" ;;
	'context show') words="$globals" ;;
	'context use') words="$globals" ;;
	'context add') words="$globals" ;;
	'context rm') words="$globals" ;;
	'doctor ') words="$globals --queues" ;;
	*) words="$globals" ;;
	esac
	if [[ $current != -* && $words == "$globals"* ]]; then
		mapfile -t COMPREPLY < <("${COMP_WORDS[0]}" completion words -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
		[ ${#COMPREPLY[@]} -eq 0 ] || return
	fi
	mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
}
complete -o default -F _hillock hillock
