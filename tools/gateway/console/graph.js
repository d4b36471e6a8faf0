// Tasks as a graph: what comes after what, groups with their callbacks, parents with their children.
import { live } from './api.js';
import { h, url } from './dom.js';
import { card, dim, tone } from './parts.js';
import { count, number } from './words.js';

const WIDTH = 160, HEIGHT = 46, GAP_X = 36, GAP_Y = 10, LETTERS = 21, COLUMNS = 5, SUBTASKS = 200, GROUPS_CROSSED = 3, REFRESH_MS = 5000;
export const ROWS = 8;

// A node is {key, title, text, state, to: its link, after: keys, parent: a key}.
export const taskNode = t => ({ key: t.id, title: `#${t.id} ${t.state}`, text: t.type ?? 'not kept, or hidden', state: t.state,
  to: url(['tasks', t.id]), after: [...t.after ?? [], ...t.after_group ? [`group ${t.after_group}`] : []], parent: t.parent });

export const groupNode = (name, g, after) => ({ key: `group ${name}`, title: `Group ${name}`, to: url(['groups', name]), after,
  state: g && (g.bad ? 'failed' : g.state === 'over' ? 'done' : 'running'),
  text: !g ? 'not kept, or hidden' : g.bad ? `${number(g.bad)} unsuccessful`
    : `${number(g.done)} of ${number(g.size || g.members)} done` });

const sources = node => [...node.after ?? [], ...node.parent ? [node.parent] : []];

// Each node goes one column behind the last of its sources.
function columnsOf(nodes) {
  const depths = new Map();
  const depth = key => {
    if (!nodes.has(key)) return -1;
    if (!depths.has(key)) depths.set(key, 0).set(key, 1 + Math.max(-1, ...sources(nodes.get(key)).map(depth)));
    return depths.get(key);
  };
  return Object.values(Object.groupBy(nodes.values(), node => depth(node.key)));
}

// A long column keeps the current task and the most urgent others. One node stands for the rest.
function shorten(column, current) {
  if (column.length <= ROWS) return column;
  const urgency = node => node.key === current ? 0 : { bad: 1, warn: 2, busy: 3, plain: 4, good: 5 }[tone(node.state)];
  const sorted = column.toSorted((a, b) => urgency(a) - urgency(b)), rest = sorted.slice(ROWS - 1);
  const states = Map.groupBy(rest, one => one.state);
  return [...sorted.slice(0, ROWS - 1), { key: `more ${rest[0].key}`, title: `${number(rest.length)} more`, hides: rest,
    state: states.size === 1 && rest[0].state,
    text: states.size === 1 ? `all ${rest[0].state}` : [...states].map(([state, some]) => `${number(some.length)} ${state}`).join(', ') }];
}

function box(node, x, y, current) {
  const cut = text => [...text].length > LETTERS ? `${[...text].slice(0, LETTERS - 1).join('')}…` : text;
  return h(node.to ? 'svg:a' : 'g', { key: node.key, class: tone(node.state), href: node.to && `#/${node.to}`,
    'aria-current': node.key === current && 'page' }, h('title', `${node.title}: ${node.text}`),
  h('rect', { x, y, width: WIDTH, height: HEIGHT, rx: 8 }), h('text.name', { x: x + 10, y: y + 19 }, cut(node.title)),
  h('text', { x: x + 10, y: y + 36 }, cut(node.text)));
}

// On a narrow screen, scrolls the current box into view. It does so once for each position and width, so that you can scroll away.
function reveal(x) {
  const view = document.querySelector('.graph'), revealed = `${x} ${view?.clientWidth}`;
  if (view && view.revealed !== revealed) Object.assign(view, { revealed, scrollLeft: x - (view.clientWidth - WIDTH) / 2 + 16 });
}

export function graph(list, current, note) {
  const all = columnsOf(new Map(list.map(node => [node.key, node]))), middle = all.findIndex(one => one.some(node => node.key === current));
  const first = Math.max(0, Math.min(middle - 2, all.length - COLUMNS)), later = Math.max(0, all.length - first - COLUMNS);
  const columns = all.slice(first, first + COLUMNS).map(column => shorten(column, current));
  const rows = Math.max(...columns.map(column => column.length)), places = new Map(), edges = new Map();
  columns.forEach((column, i) => column.forEach((node, row) => {
    const place = [2 + i * (WIDTH + GAP_X), 2 + (row + (rows - column.length) / 2) * (HEIGHT + GAP_Y)];
    for (const one of [node, ...node.hides ?? []]) places.set(one.key, place);
  }));
  for (const node of list.filter(one => places.has(one.key))) {
    for (const source of sources(node).filter(key => places.has(key))) {
      const [x1, y1] = places.get(source), [x2, y2] = places.get(node.key), from = y1 + HEIGHT / 2, to = y2 + HEIGHT / 2;
      edges.set(`M${x1 + WIDTH} ${from}H${x2 - GAP_X}C${x2 - 16} ${from} ${x2 - 28} ${to} ${x2 - 8} ${to}h6m-5-4 5 4-5 4`,
        source === node.parent);
    }
  }
  const hidden = [first > 0 && count(first, 'earlier step'), later > 0 && count(later, 'later step')].filter(Boolean).join(' and ');
  requestAnimationFrame(() => reveal(places.get(current)?.[0] ?? 0));
  return card('Graph', [h('div.scroll.graph', { role: 'group', 'aria-label': 'Graph', tabindex: 0 },
    h('svg', { width: columns.length * (WIDTH + GAP_X) - GAP_X + 4, height: rows * (HEIGHT + GAP_Y) - GAP_Y + 4 },
      [...edges].map(([d, dashed]) => h('path', { d, class: dashed && 'child' })),
      columns.flat().map(node => box(node, ...places.get(node.key), current)))),
  h('div.foot', dim([...edges.values()].includes(false) && 'A solid arrow leads to what comes next. ',
    [...edges.values()].includes(true) && 'A dashed arrow leads to a subtask. ',
    hidden && `Not shown: ${hidden}. Open a task to move along. `, note))]);
}

export const liveGraph = id => live(['tasks', id, 'graph'], {}, `graph ${id}`, REFRESH_MS);
const stepsAround = id => liveGraph(id).body ?? [];

// The steps on the far side of a group: those after its callback, and those before its members.
function stepsBeyond(name, g, tasks) {
  const member = ![...tasks.values()].some(one => one.group === name)
    && live(['groups', name], { members: true, limit: 1 }, `first of ${name}`, REFRESH_MS).body?.[0];
  const before = member ? stepsAround(member.id) : [];
  return [...before.length > 1 ? before : [], ...g?.callback && !tasks.has(g.callback) ? stepsAround(g.callback) : []];
}

// The tasks around this one, or nothing if it stands alone.
export function graphOf(t) {
  const tree = live(['tasks', t.root || t.id, 'tree'], { limit: SUBTASKS }, 'family'), tasks = new Map(), groups = new Map();
  const add = rows => rows.forEach(one => {
    tasks.set(one.id, { ...one, ...tasks.get(one.id), ...one.id === t.id && { state: t.state } });
    for (const name of [one.group, one.after_group]) if (name && groups.size < ROWS) groups.set(name, live(['groups', name]).body);
  });
  add([t, ...tree.body ?? [], ...stepsAround(t.id)]);
  if (t.parent && !tasks.has(t.parent)) add([live(['tasks', t.parent], { steps: 1 }).body ?? { id: t.parent, state: 'unknown' }]);
  let crossed = 0;
  // Also those that are added meanwhile.
  for (const [name, g] of groups) {
    if (crossed++ < GROUPS_CROSSED) add(stepsBeyond(name, g, tasks));
    if (tasks.has(g?.callback)) tasks.get(g.callback).after_group = name;
  }
  const sorted = [...tasks.values()].sort((a, b) => a.id - b.id), membersOf = name => sorted.filter(one => one.group === name);
  const nodes = [...sorted.map(taskNode), ...[...groups].map(([name, g]) => groupNode(name, g, membersOf(name).map(one => one.id)))];
  const partial = Boolean(tree.next) || crossed > GROUPS_CROSSED || sorted.some(one => one.more);
  return nodes.length > 1 && graph(nodes, t.id, partial && 'The graph is large, and this is a part of it.');
}
