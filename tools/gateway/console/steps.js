// The steps of a task on a time axis.
import { h } from './dom.js';
import { card, dim, tone } from './parts.js';
import { date, span } from './words.js';

const OPEN = { waiting: 'busy', running: 'busy', retrying: 'warn' };
export const stepTone = s => OPEN[s.state] ?? tone(s.state);

// A step that is running has no entry yet. It cannot have begun before the delivery, and usually begins when the previous step ends.
function withRunning(t) {
  const stored = t.steps ?? [], since = Math.max(t.started_ms, ...stored.map(s => s.ended_ms));
  const running = (t.running_steps ?? []).filter(name => !stored.some(s => s.name === name));
  return [...stored, ...running.map(name => ({ name, kind: 'run', state: 'running', started_ms: since, ended_ms: 0 }))];
}

export function stepAxis(t) {
  const now = t.settled_ms || Date.now(), steps = withRunning(t).filter(s => s.started_ms);
  if (!steps.length) return false;

  const endOf = s => Math.max(s.ended_ms || now, s.started_ms);
  const from = Math.min(...steps.map(s => s.started_ms)), length = Math.max(...steps.map(endOf)) - from;
  const place = ms => `${(100 * (ms - from) / Math.max(length, 1)).toFixed(2)}%`;
  const bar = s => h('svg', { role: 'img', 'aria-label': `from +${span(s.started_ms - from)} to +${span(endOf(s) - from)}` },
    h(`line.${stepTone(s)}`, { x1: place(s.started_ms), x2: place(endOf(s)), y1: '50%', y2: '50%' }, h('title', date(s.started_ms))));

  return card('Steps', h('ol.axis',
    steps.map(s => h('li', { key: s.name }, h('span.clamp', s.name ?? '(not text)'), bar(s),
      dim(`${s.state}, ${span(endOf(s) - s.started_ms)}`))),
    h('li', { 'aria-hidden': 'true' }, h('span'), h('div.scale', dim('0'), dim(span(length / 2)), dim(span(length))))),
  t.generation > 0 && dim(`Generation ${t.generation}`));
}
