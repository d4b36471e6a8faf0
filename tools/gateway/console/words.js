// Numbers, times and commands as people read them.
import { vnet } from './api.js';

export const number = n => n === undefined ? '–' : String(n < 10 ? +n.toFixed(1) : Math.round(n)).replace(/\B(?=(\d{3})+$)/g, ',');
// Where a worker runs, such as 'pod-7, pid 1'. Empty if that is not known.
export const processOf = ({ host, pid }) => [host, pid && `pid ${pid}`].filter(Boolean).join(', ');

export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`;
export const sum = (rows, of) => rows.reduce((total, row) => total + of(row), 0);
export const holds = (text, words = '') => words.toLowerCase().split(' ').every(word => text.toLowerCase().includes(word));

const TIMES = [[864e5, 'd'], [36e5, 'h'], [6e4, 'min'], [1e3, 's'], [1, 'ms']];
const SIZES = [[1e12, 'TB'], [1e9, 'GB'], [1e6, 'MB'], [1e3, 'kB'], [1, 'B']];

function scaled(n, units) {
  const [unit, name] = units.find(([least]) => Math.abs(n) >= least) ?? units.at(-1);
  return `${number(n / unit)}\u00a0${name}`;
}

export const span = ms => scaled(ms, TIMES);
export const size = bytes => scaled(bytes, SIZES);

// Exactly, as an option takes it.
export function duration(ms) {
  const [unit, name] = TIMES.find(([one]) => ms % one === 0);
  return ms ? ms / unit + name.replace('min', 'm') : '0';
}

export function rateText(tasks, periodMs) {
  return `${tasks}/${{ 1e3: 's', 6e4: 'min', 36e5: 'h', 864e5: 'd' }[periodMs] ?? duration(periodMs)}`;
}

export function ago(ms) {
  const past = Math.round((Date.now() - ms) / 1000) * 1000;
  return past === 0 ? 'now' : past > 0 ? `${span(past)} ago` : `in ${span(-past)}`;
}

export const date = ms => new Date(ms - new Date(ms).getTimezoneOffset() * 6e4).toISOString().replace('T', ' ').slice(0, -5);

// The zone in which date() writes that time, such as 'Europe/Berlin (UTC+01:00)'.
export function zone(ms) {
  const format = new Intl.DateTimeFormat('en', { timeZoneName: 'longOffset' }), name = format.resolvedOptions().timeZone;
  const offset = format.formatToParts(ms).at(-1).value.replace('GMT', 'UTC');
  return name === 'UTC' ? name : `${name} (${offset})`;
}

export const bytesOf = text => new TextEncoder().encode(text);

// undefined: they are no text.
export function textOf(bytes) {
  if (bytes.includes(0)) return undefined;
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

export const printf = bytes => `printf '${[...bytes].map(byte => `\\${byte.toString(8).padStart(3, '0')}`).join('')}'`;

// One word for any POSIX shell. What a terminal would obey or hide is spelled out.
export function quote(word) {
  if (/^[\w.,:/@+-]+$/.test(word)) return word;
  return `'${word.replaceAll("'", "'\\''").replace(/(?!\n)[\p{Cc}\p{Cf}]/gu, odd => `'"$(${printf(bytesOf(odd))})"'`)}'`;
}

export function commandLine(verb, name, options) {
  const words = Object.entries({ vnet, ...options }).filter(([, value]) => value || value === 0)
    .map(([option, value]) => value === true ? `--${option}` : `--${option}=${quote(String(value))}`);
  return ['hillock', verb, ...name?.startsWith('-') ? [...words, '--', quote(name)] : [name ? quote(name) : [], words]].flat().join(' ');
}
