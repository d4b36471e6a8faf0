// The nodes of a cluster.
import { ask, live } from './api.js';
import { h } from './dom.js';
import { asks, badge, card, copyable, dim, empty, field, head, loaded, table } from './parts.js';
import { number, size, span } from './words.js';

export const clusterTrouble = nodes => [
  ...nodes.some(node => node.role === 'leader') ? [] : ['There is no leader: an election needs a majority of the nodes.'],
  ...nodes.filter(node => node.state !== 'up').map(node => `Node ${node.name} is ${node.state}.`),
  ...nodes.filter(node => node.detail).map(node => `Node ${node.name}: ${node.detail}.`),
  ...nodes.some(node => node.may_lose === 0) ? ['Do not stop another node.'] : [],
].join(' ');

const actions = ({ name, role, state, cordoned }) => [
  role === 'follower' && state === 'up' && !cordoned && asks('Make leader', { title: `Make ${name} the leader?`,
    text: 'Clients reconnect to it automatically.',
    run: () => ask('POST', ['cluster', 'transfer'], { to: name }), done: `${name} leads.` }),
  asks('Remove', { title: `Remove ${name} from the cluster?`, text: 'The cluster will keep one copy fewer of its data.', danger: true,
    run: () => ask('DELETE', ['cluster', 'nodes', name]), done: `${name} is removed.` }),
];

export function cluster() {
  const list = live('cluster'), known = show => node => node.state === 'down' ? dim('–') : show(node);
  return [
    head('Cluster', 'The role, state and replication lag of each node.',
      list.body && asks('Add a node',
        { verb: 'Add', run: ({ name, url }) => ask('POST', ['cluster', 'nodes', name], { url }), done: 'The node can join now.',
        fields: [field('Name', 'name', { required: true }), field('Address for other nodes', 'url', { required: true })] })),
    list.body && clusterTrouble(list.body) && h('p.note.bad', clusterTrouble(list.body)),
    card('', list.error?.code === 'WRONG_STATE'
      ? empty('This broker is a single node', 'A cluster of three nodes tolerates the loss of one. Try it on one machine:',
        copyable('hillock cluster try ./three'))
      : loaded(list, nodes => table('Nodes', nodes, node => node.name, [
        ['Node', node => [h('strong', node.name), h('small', node.url || node.address)]], ['Role', node => badge(node.role), 'short'],
        ['State', node => badge(node.state), 'short'], ['May stop', node => node.may_stop ? 'yes' : 'no', 'short'],
        ['Release', node => node.release],
        ['Behind by', known(node => number(node.lag)), 'number'],
        ['Disk free', known(node => size(node.disk_free_bytes)), 'number'], ['Clock', known(node => span(node.clock_ms)), 'number'],
        ['Actions', actions, 'actions'],
      ]))),
  ];
}
