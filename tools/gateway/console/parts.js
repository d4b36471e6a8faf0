// What pages are made of: tables, fields, buttons, the dialog, the notice.
import { draw, h, here, hereWith, redraw, refine, url } from './dom.js';
import { mayOpen } from './rights.js';
import { ago, date, number } from './words.js';

export const PAGE = 50;
const TONES = {
  good: ['done', 'serving', 'served', 'up', 'allow', 'allowed', 'fits', 'active', 'live', 'compensated'],
  busy: ['started', 'leased', 'running', 'leader'],
  warn: ['paused', 'draining', 'stopping', 'away', 'stuck', 'expired', 'late', 'warning', 'not checked', 'compensation unfinished',
    'code changed'],
  bad: ['failed', 'dead', 'lost', 'down', 'stalled', 'deny', 'denied', 'no worker', 'blocked', 'disabled', 'urgent', 'offline', 'fails',
    'suspended', 'failing', 'compensation failed'],
};

export const tone = word => Object.keys(TONES).find(name => TONES[name].includes(word)) ?? 'plain';
export const badge = word => h(`span.badge.${tone(word)}`, word);
// To a page that the user may not open, a link is only its text, and a jump is left out.
export const link = (text, parts, query) => mayOpen(parts, query) ? h('a', { href: `#/${url(parts, query)}` }, text) : h('span', text);
export const jump = (text, parts, query) => mayOpen(parts, query) && h('a.button', { href: `#/${url(parts, query)}` }, text);
export const button = (text, onclick, kind = 'plain') => h(`button.${kind}`, { type: 'button', onclick }, text);
export const dim = (...text) => h('span.dim', text);
// Of a binding, subscription, schedule or redrive.
export const ownership = ({ owner, suspended } = {}) => [owner && h('small', `Owner: ${owner}`),
  suspended && h('small', badge('suspended'), ' ', suspended)];
export const time = ms => ms ? h('time', { title: date(ms) }, ago(ms)) : dim('–');
export const figure = n => n ? number(n) : dim(number(n));
export const row = (...parts) => h('div.row', parts);
export const card = (title, body, ...actions) => h('section.card', title && h('div.top', h('h2', title), row(actions)), body);
export const empty = (title, text, ...more) => h('div.empty', h('strong', title), text && h('p', text), more);
export const facts = pairs => h('dl.facts', Object.entries(pairs).map(([name, value]) =>
  (value || value === 0)
    && h('div', { class: typeof value === 'string' && value.length > 32 && 'wide' }, h('dt', name), h('dd', value))));
export const tiles = pairs => h('dl.tiles', Object.entries(pairs).map(([name, value]) => h('div', h('dt', name), h('dd', value))));
export const head = (title, about, ...actions) => h('div.head', h('div', h('h1', { tabindex: -1 }, title), h('p', about)), row(actions));
export const tabs = (names, chosen, choose) => h('div.tabs', names.map(name =>
  h('button', { type: 'button', 'aria-pressed': String(name === chosen), onclick: () => choose(name) }, name)));

export const copyable = text => h('div.copy', h('code', text), button('Copy', event => {
  getSelection().selectAllChildren(event.target.previousSibling);
  // navigator.clipboard needs https.
  tell(document.execCommand('copy') ? 'Copied.' : 'The text is selected: copy it with the keyboard.');
}));

// show(body) of a live document, or why there is none.
export function loaded({ body, error }, show) {
  if (body) return show(body);
  const titles = { PERMISSION: 'You may not see this', NOT_FOUND: 'Not found', INVALID_INPUT: 'This cannot be loaded' };
  return error ? empty(titles[error.code] ?? 'The broker refused the request', error.text) : h('p.empty', 'Waiting for the broker…');
}

// A column is [title, cell(row), class, value(row) to sort by].
export function table(label, rows, key, all, none) {
  if (!rows.length) return none;
  const columns = all.filter(([, cell, kind]) => kind !== 'actions' || rows.some(cell));
  const { sort } = here().query;
  const heading = ([title, , kind, value]) => {
    const [first, second] = kind === 'number' ? [`-${title}`, title] : [title, `-${title}`];
    return h('th', { scope: 'col', class: kind, 'aria-sort': sort === title ? 'ascending' : sort === `-${title}` && 'descending' },
      value ? button(title, () => refine({ sort: sort === first ? second : first }), 'sort') : h('span', title));
  };
  return h('div.scroll', { role: 'group', 'aria-label': label, tabindex: 0 }, h('table',
    h('thead', h('tr', columns.map(heading))),
    h('tbody', rows.map(one => h('tr', { key: key?.(one) }, columns.map(([title, cell, kind]) =>
      h('td', { class: kind, 'data-title': title }, cell(one))))))));
}

export const numbers = (title, value, cell = one => figure(value(one))) => [title, cell, 'number', value];
const turn = (text, changes) => h('a.button', { href: hereWith(changes) }, text);

// A table of a list that is here as a whole: sorted and cut into pages as the URL says.
export function paged(label, rows, key, columns, none, option = 'page') {
  const { sort = '', [option]: wanted } = here().query, sign = sort.startsWith('-') ? -1 : 1;
  const value = (columns.find(([title]) => title === sort.replace(/^-/, '')) ?? columns[0])[3] ?? (() => 0);
  const sorted = rows.map(one => [value(one) ?? 0, one]).sort((a, b) => a[0] < b[0] ? -sign : a[0] > b[0] ? sign : 0);
  const last = Math.ceil(rows.length / PAGE), page = Math.max(1, Math.min(parseInt(wanted) || 1, last)), from = (page - 1) * PAGE;
  return [table(label, sorted.slice(from, from + PAGE).map(pair => pair[1]), key, columns, none), last > 1 && h('div.foot',
    dim(`${number(from + 1)} to ${number(Math.min(from + PAGE, rows.length))} of ${number(rows.length)}`),
    row(page > 1 && turn('Previous', { [option]: page - 1 }), page < last && turn('Next', { [option]: page + 1 })))];
}

export function byCursor({ next }, onward = 'Next') {
  const { cursor } = here().query;
  return Boolean(cursor || next) && h('div.foot', dim(next ? 'There is more.' : 'That is all.'),
    row(cursor && turn('First', { cursor: '' }), Boolean(next) && turn(onward, { cursor: next })));
}

export function field(label, name, { choices, hint, ...props } = {}) {
  const control = choices
    ? h('select', { name, ...props }, [...new Set([...choices, props.value ?? choices[0]])].map(value =>
      h('option', { value }, value || props.placeholder || 'any')))
    : h(props.rows ? 'textarea' : 'input', { name, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...props });
  return h('label', h('span', label), control, hint && h('small', hint));
}

// A field whose value is in the URL.
export const filter = (label, name, props) =>
  field(label, name, { value: here().query[name] ?? '', oninput: event => refine({ [name]: event.target.value }), ...props });
// One button for each state, with the text that countOf(state) returns. The chosen state is in the URL.
export const stateFilter = (states, countOf) => h('div.states', { role: 'group', 'aria-label': 'State' }, ['', ...states].map(state =>
  h('button', { type: 'button', 'aria-pressed': String(state === (here().query.state ?? '')), onclick: () => refine({ state }) },
    state || 'any state', state && countOf(state) && [' ', h(countOf(state) === '0' ? 'span.dim' : 'strong', countOf(state))])));
export const filters = (...fields) => h('div.filters', fields);

let notice, asking;

export function tell(text, bad) {
  const mine = notice = { text, bad };
  if (!bad) setTimeout(() => notice === mine && tell(''), 6000);
  redraw();
}

export const action = (text, run, done) => button(text, event =>
  event.detail > 1 || run().then(() => tell(done), error => tell(error.message, true)));

// A form that is sent once at a time and shows its refusal; `state` is where it keeps that.
export function form(state, run, body, ...buttons) {
  const onsubmit = async event => {
    event.preventDefault();
    if (state.busy) return;
    Object.assign(state, { busy: true, error: '' });
    redraw();
    await run(Object.fromEntries(new FormData(event.target))).catch(error => { state.error = error.message; });
    state.busy = false;
    redraw();
  };
  return h('form', { onsubmit, 'aria-busy': state.busy }, body, state.error && h('p.note.bad', { role: 'alert' }, state.error),
    row(buttons));
}

export function closeDialog() {
  document.querySelector('dialog')?.close();
  asking = null;
  draw();
}

// {title, text, fields, wide, verb, danger, run(values), done: a notice, or a function of the answer}. Without `run` it only tells.
export function dialog(what) {
  closeDialog();
  asking = { ...what };
  draw();
  document.querySelector('dialog').showModal();
}

export const asks = (text, what) => button(`${text}…`, () => dialog({ verb: text, title: text, ...what }));

function dialogView(what, banner) {
  const run = async values => {
    const answer = await what.run(values);
    if (asking === what) closeDialog();
    if (what.done) tell(typeof what.done === 'function' ? what.done(answer, values) : what.done);
  };
  return h('dialog', { 'aria-labelledby': 'asking', oncancel: closeDialog }, banner, h('h2', { id: 'asking' }, what.title),
    form(what, run, [what.text && h('p', what.text), what.fields && h(what.wide ? 'div.stack' : 'div.fields', what.fields)],
      button('Close', closeDialog), what.run && h(what.danger ? 'button.danger' : 'button.primary', what.verb)));
}

// An open dialog blocks the rest of the page, so it shows the page's banner too.
export const overlays = banner => [asking && dialogView(asking, banner), h('div.notice', { role: 'status' },
  notice?.text && h(notice.bad ? 'div.bad' : 'div', h('span', notice.text), notice.bad && button('Dismiss', () => tell(''))))];
