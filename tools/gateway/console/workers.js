// Workers, one worker, and the directory of what they serve.
import { ask, live } from './api.js';
import { h } from './dom.js';
import {
  action, asks, badge, card, copyable, dim, empty, facts, field, filter, filters, head, link, loaded, numbers, paged, table, time,
} from './parts.js';
import { may } from './rights.js';
import { taskLink } from './tasks.js';
import { holds, number, processOf } from './words.js';

const TERMS_MAX = 8;

export function workers({ query }) {
  const blocks = may('admin') && live('workers', { blocked: true }, 'blocks').body || [];
  return [
    head('Workers', 'Connected workers and the tasks they hold.'),
    card('', [filters(filter('Name, host, address or service', 'filter', { type: 'search' })), loaded(live('workers'), rows =>
      paged('Workers', rows.filter(w => holds(`${w.name} ${w.host} ${w.address} ${w.entries}`, query.filter)), w => w.session, [
        ['Worker', w => [link(w.name || 'no name', ['workers', w.session]), h('small', w.address)], '', w => w.name],
        ['Host', w => [w.host, w.pid && h('small', `pid ${w.pid}`)], '', w => w.host ?? ''],
        ['State', w => badge(w.state), 'short', w => w.state], ['Serves', w => h('span.clamp', w.entries.join(', '))],
        numbers('Holds', w => w.leased), numbers('Free slots', w => w.credit),
        numbers('Connected', w => w.connected_ms, w => time(w.connected_ms)),
      ], rows.length ? empty('No matching workers')
        : empty('No worker is connected', 'Any program can be one.', copyable("hillock work demo.v1.Upper --exec 'tr a-z A-Z'"))))]),
    blocks.length > 0 && card('Blocked', table('Blocks', blocks, b => b.block_id ?? b.pattern, [
      ['Workers', b => [b.pattern, h('small', processOf(b))]], ['Namespace', b => b.namespace ?? dim('all')],
      ['Reason', b => b.reason], ['Since', b => time(b.since_ms)],
      ['Expires', b => b.until_ms ? time(b.until_ms) : 'when unblocked'],
      ['Actions', b => action('Unblock', () => ask('POST', ['workers', b.block_id ?? b.pattern, 'unblock']),
        `${b.pattern} may serve again.`),
        'actions'],
    ])),
  ];
}

function oneSession(w) {
  const order = (verb, text, done, fields) => (verb === 'Block' ? may('admin') : may('control', w.name)) &&
    asks(verb, { title: `${verb} ${w.name}?`, text, done, fields, danger: true,
      // The number of a session that has ended would be blocked as a name.
      run: values => ask('GET', ['workers', w.session]).then(() => ask('POST', ['workers', w.session, verb.toLowerCase()], values)) });
  return h('div.stack', { key: w.session },
    card([`Session ${w.session} `, badge(w.state)], facts({ Host: w.host, 'Process id': w.pid && String(w.pid), Address: w.address,
      Identity: w.identity, Release: w.release,
      Connected: time(w.connected_ms), Done: number(w.completed_total), Failed: number(w.failed_total), Calls: number(w.calls_total) }),
    order('Drain', 'It gets no new tasks, and finishes its current ones.', 'It gets no more work.'),
    order('Stop', 'It is asked to exit after it has finished its current tasks.', 'It is asked to stop.'),
    order('Block', 'This worker gets no tasks, even after it reconnects. Other workers continue.', 'Blocked.',
      [field('Reason', 'reason'),
        field('For how long', 'for', { hint: 'For example 2h. Leave it empty to block until you unblock it.' })])),
    h('div.halves',
      may('see') && card('Holds', table('Leases', w.leases, l => l.task, [
        ['Task', l => taskLink(l.task), 'short'], ['Queue', l => link(l.queue, ['queues', l.queue])],
        ['State', l => badge(l.started ? 'started' : 'leased'), 'short'], ['Attempt', l => l.attempt, 'number'],
      ], empty('No tasks at the moment'))),
      card('Serves', table('Registrations', w.entries, e => e.entry, [
        ['Service', e => [e.service, h('small', e.params)]], ['Holds', e => e.tasks, 'number'], ['Free slots', e => e.credit, 'number'],
      ], empty('Nothing')))));
}

export function worker({ name }) {
  const one = live(['workers', name]);
  return [head(one.body?.[0]?.name || name, link('All workers', 'workers')),
    one.error?.code === 'NOT_FOUND' ? card('', empty('This worker is not connected')) : loaded(one, rows => rows.map(oneSession))];
}

// The parts of a predicate that must all hold. The broker is asked about each.
function termsOf(predicate) {
  const terms = [''];
  let depth = 0;
  for (const [token] of predicate.matchAll(/"(?:\\.|[^"\\])*"|&&|\|\||[^]/g)) {
    depth += (token === '(') - (token === ')');
    if (token === '||' && !depth) return [predicate];
    if (token === '&&' && !depth && terms.length < TERMS_MAX) terms.push('');
    else terms[terms.length - 1] += token;
  }
  return terms;
}

export function directory({ query }) {
  const where = query.where?.trim(), error = where && live('directory', { params: where, limit: 1 }, 'predicate').error;
  const terms = (where && !error ? termsOf(where) : []).map((text, i) => {
    const { body } = live('directory', { params: text, fields: 'address' }, `term ${i}`);
    return { text: text.trim(), fit: body && new Set(body.map(e => e.address)) };
  });
  const failing = e => terms.filter(term => !term.fit.has(e.address)).map(term => term.text).join(' && ');
  const verdict = ['Predicate', e => failing(e) ? [badge('fails'), ' ', h('code', failing(e))] : badge('fits'), '', failing];
  return [head('Directory', 'Services and their workers. Type a predicate to see which workers match it, and why the others do not.'),
    card('', [
    filters(filter('Service or worker', 'filter', { type: 'search' }),
      filter('Predicate', 'where', { placeholder: 'gpu == A100 && vram_gb >= 40', 'aria-invalid': Boolean(error), hint: error?.text })),
    loaded(live('directory'), rows =>
      paged('Registrations', rows.filter(e => holds(`${e.service} ${e.client}`, query.filter)), e => e.address, [
        ...terms.length && terms.every(term => term.fit) ? [verdict] : [], ['Service', e => e.service, '', e => e.service],
        ['Worker', e => [link(e.client || 'no name', ['workers', e.address.split('/')[1]]), ' ', e.away && badge('away')], '',
          e => e.client],
        ['Parameters', e => e.params ? h('code', e.params) : dim('none')], numbers('Calls', e => e.busy), numbers('Cost', e => e.cost),
      ], rows.length ? empty('No matching registrations')
        : empty('No services are registered', 'Workers and services are here while they are connected.',
          copyable('hillock serve demo.v1.Date --exec date')))),
  ])];
}
