// The list of groups, and one group.
import { ask, live } from './api.js';
import { url } from './dom.js';
import { ROWS, graph, groupNode, taskNode } from './graph.js';
import { PAGE, asks, badge, byCursor, card, empty, filter, filters, head, link, loaded, numbers, paged, tiles } from './parts.js';
import { may } from './rights.js';
import { taskLink, taskTable } from './tasks.js';
import { count, holds, number } from './words.js';

const ENDS = ['done', 'failed', 'dead', 'lost', 'expired', 'cancelled'];

export const groups = ({ query }) => [
  head('Groups', 'Tasks that belong together, and the callback that runs when all of them have ended.'),
  card('', [filters(filter('Name', 'filter', { type: 'search' })), loaded(live('groups'), rows =>
    paged('Groups', rows.filter(g => holds(g.name, query.filter)), g => g.name, [
      ['Group', g => link(g.name, ['groups', g.name]), '', g => g.name], ['State', g => badge(g.state), 'short', g => g.state],
      numbers('Members', g => g.members), numbers('Unfinished', g => g.open), numbers('Done', g => g.done),
      numbers('Unsuccessful', g => g.bad), ['Callback', g => g.callback > 0 && taskLink(g.callback), 'number'],
    ], empty(rows.length ? 'No matching groups' : 'No groups',
      'A group is created by its first member: hillock submit TYPE --group NAME.')))]),
];

// Each member if they are few. Otherwise one node for each state, which leads to the members in it.
function memberNodes(g, page) {
  if (g.members <= ROWS && page?.length === g.members) return page.map(taskNode);
  return ['open', ...ENDS].filter(state => g[state]).map(state => ({
    key: state, state, title: `${number(g[state])} ${state === 'open' ? 'unfinished' : state}`, text: `of ${count(g.members, 'member')}`,
    to: url('tasks', { group: g.name, state: state !== 'open' && state }),
  }));
}

export function group({ name, query: { cursor } }) {
  const one = live(['groups', name]), g = one.body;
  const page = live(['groups', name], { members: true, preview: true, cursor, limit: PAGE }, 'members');
  return [
    head([`Group ${name} `, g && badge(g.state)], link('All groups', 'groups'),
      g?.open > 0 && g.state !== 'cancelled' && may('control', name) && asks('Cancel group', { title: `Cancel ${name}?`, danger: true,
        text: 'Its unfinished members and its callback are cancelled, and new members are refused.',
        run: () => ask('POST', ['groups', name, 'cancel']), done: 'It is being cancelled.' })),
    loaded(one, () => {
      const members = memberNodes(g, page.body), self = groupNode(name, g, members.map(node => node.key));
      const callback = g.callback > 0 && (live(['tasks', g.callback]).body ?? { id: g.callback, state: 'unknown' });
      return [
        tiles({ Members: [number(g.members), g.size > g.members && ` of ${number(g.size)}`], Unfinished: number(g.open),
          Done: number(g.done), Unsuccessful: number(g.bad), 'First failure': g.first_bad ? taskLink(g.first_bad) : '–' }),
        graph([...members, self, ...callback ? [taskNode({ ...callback, after_group: name })] : []], self.key,
          !callback && 'The group has no callback yet.'),
        card('Members', loaded(page, rows => [taskTable(rows, empty('No members are kept')), byCursor(page)])),
      ];
    }),
  ];
}
