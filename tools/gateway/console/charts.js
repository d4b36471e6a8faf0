// Charts of the last hour or day, from the figures that the broker keeps.
import { live } from './api.js';
import { draw, h, refine } from './dom.js';
import { card, dim, loaded, tabs } from './parts.js';
import { date, number, zone } from './words.js';

const HEIGHT = 132, REFRESH_MS = 5000, PERIODS_MIN = 5;
const RANGES = { 'Last hour': 'hour', 'Last day': 'day' };
// Units, largest first: [size, name]. Rates are calculated per second.
const RATES = [[1, 'per second'], [1 / 60, 'per minute'], [1 / 3600, 'per hour']];
const TIMES = [[36e5, 'hours'], [6e4, 'minutes'], [1e3, 'seconds'], [1, 'milliseconds']];
const rate = name => period => period[name] * 1000 / period.covered_ms;
// [title, units, lines: [name, tone, value(period)]]
const CHARTS = [
  ['Throughput', RATES, [['Submitted', 'busy', rate('submitted')], ['Done', 'good', rate('done')]]],
  ['Failures', RATES, [['Failed attempts', 'warn', rate('failed_attempts')], ['Failed tasks', 'bad', rate('failed')]]],
  ['Waiting time', TIMES, [['Mean until start', 'busy', p => p.wait_ms], ['Oldest ready task', 'warn', p => p.oldest_ready_ms]]],
  ['Backlog', [[1, 'ready tasks']], [['Ready', 'busy', p => p.ready]]],
];

const clock = ms => date(ms).slice(11, 16);
const short = n => n >= 1e6 ? `${n / 1e6}M` : n >= 1e4 ? `${n / 1e3}k` : number(n);
const precise = n => n > 0 && n < 1 ? String(+n.toPrecision(2)) : number(n);

// The broker was down for a part of the period. The newest period is still growing.
const isPartial = (period, periods) => period.covered_ms > 0 && period.covered_ms < 0.8 * period.period_ms && period !== periods.at(-1);

// The stretches [first, last + 1] of items that pass the test.
function stretches(items, test) {
  const found = [];
  items.forEach((item, i) => {
    if (test(item) && found.at(-1)?.[1] === i) found.at(-1)[1]++;
    else if (test(item)) found.push([i, i + 1]);
  });
  return found;
}

function ticks(peak) {
  const rough = Math.max(peak, 1) / 5, power = 10 ** Math.floor(Math.log10(rough));
  const step = power * [1, 2, 5, 10].find(factor => factor * power >= rough);
  return Array.from({ length: Math.ceil(Math.max(peak, 1) / step) + 1 }, (_, i) => i * step);
}

// A line is interrupted wherever there is no value.
const path = (values, top) => stretches(values, value => value !== undefined).map(([from, to]) => {
  const y = i => (1 - values[i] / top).toFixed(4);
  return `M${from} ${y(from)}${values.slice(from, to).map((_, i) => `L${from + i + 0.5} ${y(from + i)}`).join('')}H${to}`;
}).join('');

function chart([title, units, lines], periods, at, choose) {
  const raw = lines.map(([, , value]) => periods.map(period => period.covered_ms ? value(period) : undefined));
  const peak = Math.max(0, ...raw.flat().filter(Boolean)), [size, unit] = units.find(([one]) => peak >= 2 * one) ?? units.at(-1);
  const series = raw.map(values => values.map(value => value && value / size)), levels = ticks(peak / size), top = levels.at(-1);
  const count = periods.length, x = i => `${100 * i / count}%`, y = level => HEIGHT * (1 - level / top);
  const labelMinutes = [1, 5, 15, 60, 120, 240].find(minutes => count * periods[0].period_ms <= 6 * minutes * 6e4);
  const isLabelled = time => (60 * time.getHours() + time.getMinutes()) % labelMinutes === 0;
  const reading = i => periods[at].covered_ms ? precise(series[i][at]) : 'no data';
  const onpointermove = ({ clientX, currentTarget }) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    choose(Math.floor(count * (clientX - left) / width));
  };
  const onkeydown = event => {
    const next = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: count }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    choose(next);
  };
  return h('figure.chart', h('figcaption', h('strong', title), ' ', dim(unit)),
    h('div', { role: 'slider', tabindex: 0, 'aria-label': `${title}, ${unit}`, 'aria-valuemin': 0, 'aria-valuemax': count - 1,
      'aria-valuenow': at, 'aria-valuetext': [clock(periods[at].time_ms), lines.map(([name], i) => `${name}: ${reading(i)}`)].join(),
      onpointermove, onpointerdown: onpointermove, onkeydown, onpointerleave: event => event.pointerType === 'mouse' && choose() },
    h('svg', { width: '100%', height: HEIGHT, 'aria-hidden': true },
      stretches(periods, period => !period.covered_ms).map(([from, to]) =>
        h('rect.gap', { x: x(from), width: x(to - from), height: HEIGHT })),
      stretches(periods, period => isPartial(period, periods)).map(([from, to]) =>
        h('rect.partial', { x: x(from), width: x(to - from), height: HEIGHT })),
      levels.map(level => [h('line', { x2: '100%', y1: y(level), y2: y(level) }),
        h('text.level', { x: -8, y: y(level) + 4 }, short(level))]),
      stretches(periods, period => !period.covered_ms).map(([from, to]) =>
        to - from > count / 5 && h('text', { x: x((from + to) / 2), y: 20 }, 'no data')),
      periods.map(({ time_ms: ms }, i) => isLabelled(new Date(ms)) &&
        [h('line', { x1: x(i), x2: x(i), y1: 0, y2: HEIGHT + 4 }), h('text', { x: x(i), y: HEIGHT + 17 }, clock(ms))]),
      h('line.cursor', { x1: x(at + 0.5), x2: x(at + 0.5), y2: HEIGHT }),
      h('svg', { viewBox: `0 0 ${count} 1`, preserveAspectRatio: 'none' },
        series.map((values, i) => h(`path.${lines[i][1]}.line${i}`, { d: path(values, top) }))))),
    h('p.row', dim(clock(periods[at].time_ms)), lines.map(([name, tone], i) => h('span',
      h('svg', { viewBox: '0 0 18 8', width: 18, 'aria-hidden': true }, h(`path.${tone}.line${i}`, { d: 'M0 4h18' })),
      ` ${name} `, h('strong', reading(i))))));
}

// The hour, unless there was work before it. `day` has the periods of the last day.
function rangeWithData(day) {
  const hourBegins = day.at(-1).time_ms + day.at(-1).covered_ms - 36e5;
  const hasWork = p => p.submitted || p.done || p.failed || p.failed_attempts || p.ready;
  return day.some(period => period.time_ms < hourBegins && hasWork(period)) ? 'day' : 'hour';
}

// Leaves out the time before the first sample, and the newest period if it has not been sampled yet.
function sampled(all) {
  const periods = all.at(-1).covered_ms ? all : all.slice(0, -1), first = periods.findIndex(period => period.covered_ms);
  return periods.slice(Math.max(0, Math.min(first < 0 ? Infinity : first, periods.length - PERIODS_MIN)));
}

// Of one queue, or of all. `state` keeps the period that you point at, and the range, which must not change while you look at it.
export function charts(queue, query, state) {
  const activity = last => live('activity', { queue, last }, `activity ${last}`, REFRESH_MS);
  const chosen = Object.values(RANGES).find(range => range === query.last);
  if (!chosen && !state.range && activity('day').body) state.range = rangeWithData(activity('day').body);

  const last = chosen ?? state.range;
  return card('Activity', loaded(activity(last ?? 'day'), all => {
    const periods = sampled(all), first = periods.find(period => period.covered_ms);
    const pointed = periods.findIndex(period => period.time_ms === state.pointed), at = pointed < 0 ? periods.length - 1 : pointed;
    const choose = index => {
      state.pointed = periods[Math.max(0, index)]?.time_ms;
      draw();
    };
    return [h('div.charts', CHARTS.map(one => chart(one, periods, at, choose))), h('div.foot', dim(
      `One point for each ${all[0].period_ms > 6e4 ? '15 minutes' : 'minute'}, in ${zone()}. `,
      first && periods[0] !== all[0] && `There is no data before ${clock(first.time_ms)}. `,
      periods.some(period => !period.covered_ms) && 'Shaded: no data, for example while the broker was down. ',
      periods.some(period => isPartial(period, periods)) && 'Lightly shaded: data for only a part of the time.'))];
  }), tabs(Object.keys(RANGES), `Last ${last}`, name => refine({ last: RANGES[name] })));
}
