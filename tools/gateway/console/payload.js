// Payloads and results: as a tree, as text, in hex, and as the command that sends them.
import { address } from './api.js';
import { h, here, redraw, refine } from './dom.js';
import { card, dim, empty, facts, tabs } from './parts.js';
import { bytesOf, commandLine, count, printf, size, textOf } from './words.js';

const SHOWN_BYTES = 65536, SHOWN_MEMBERS = 200;

// Numbers keep their digits where the browser can do that. undefined: it is no JSON.
export function parse(text) {
  try {
    return JSON.parse(text, (key, value, context) => typeof value === 'number' && context ? JSON.rawJSON(context.source) : value);
  } catch {
    return undefined;
  }
}

export const isBranch = value => value instanceof Object;
export const hex = bytes => [...bytes].map(byte => byte.toString(16).padStart(2, '0')).join(' ');

// Of a member of a document: its bytes, or the description of a blob or reference.
export function contentOf(owner, key) {
  const value = owner[key] ?? '';
  if (typeof value !== 'string') return value;
  return owner[`${key}_base64`] ? Uint8Array.from(atob(value), letter => letter.charCodeAt(0)) : bytesOf(value);
}

export function sendLine(verb, type, options, bytes) {
  const payload = textOf(bytes);
  if (payload !== undefined) return commandLine(verb, type, { ...options, payload });
  return `${printf(bytes)} | ${commandLine(verb, type, { ...options, file: '-' })}`;
}

// Branches are described only when they are open.
function tree(branch, open, path) {
  const members = Object.entries(branch);
  return h('ul', members.slice(0, SHOWN_MEMBERS).map(([name, value], i) => {
    if (!isBranch(value)) return h('li', dim(name, ': '), JSON.stringify(value));
    const place = [...path, i], shown = open[place] ?? (path.length < 2 && members.length < 20);
    const ontoggle = event => {
      open[place] = event.target.open;
      redraw();
    };
    return h('li', h('details', { open: shown, ontoggle },
      h('summary', dim(name, ': '), count(Object.keys(value).length, Array.isArray(value) ? 'item' : 'member')),
      shown && tree(value, open, place)));
  }), members.length > SHOWN_MEMBERS && h('li', dim(`and ${members.length - SHOWN_MEMBERS} more: see the text`)));
}

const dump = bytes => Array.from({ length: Math.ceil(bytes.length / 16) }, (_, i) => {
  const line = bytes.subarray(16 * i, 16 * i + 16);
  return `${(16 * i).toString(16).padStart(4, '0')}  ${hex(line).padEnd(48)} ${String.fromCharCode(...line).replace(/[^ -~]/g, '.')}`;
}).join('\n');

export const download = (...path) => h('a.button', { href: address(path), download: '' }, 'Download');

export function viewer(title, content, state, total = content.length, ...actions) {
  if (!ArrayBuffer.isView(content)) {
    return card(title, facts({ ...content, size: size(content.size) }), content.blob && download('blobs', content.blob, 'get'));
  }
  if (!content.length) return card(title, empty(total ? `Its ${size(total)} are no longer kept` : 'Empty'));
  const bytes = content.subarray(0, SHOWN_BYTES), text = textOf(content)?.slice(0, SHOWN_BYTES), value = parse(text);
  const views = [isBranch(value) && Object.keys(value).length && 'Tree', text !== undefined && 'Text', 'Hex'].filter(Boolean);
  const view = views.find(name => name === here().query[title]) ?? views[0];
  return card([title, ' ', dim(bytes.length < total && `the first ${size(bytes.length)} of `, size(total))],
    h(`div.content.${view.toLowerCase()}`, { tabindex: 0, role: 'group', 'aria-label': title },
      view === 'Tree' ? tree(value, state, [title]) : view === 'Text' ? text : dump(bytes)),
    actions, tabs(views, view, name => refine({ [title]: name })));
}
