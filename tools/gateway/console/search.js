// Payloads in lists of tasks: the start of each, what a search has found in it, and what the search has left out.
import { h } from './dom.js';
import { dim } from './parts.js';
import { contentOf } from './payload.js';
import { count, number, size, textOf } from './words.js';

// Each byte of binary data stands for itself, so that a text in it can be read.
const readable = bytes => textOf(bytes) ?? String.fromCharCode(...bytes).replace(/[^ -~]/g, '·');
const lower = text => text.replace(/[A-Z]/g, letter => letter.toLowerCase());

function marked(text, wanted) {
  const at = lower(text).indexOf(lower(wanted)), end = at + wanted.length;
  return at < 0 ? text : [text.slice(0, at), h('mark', text.slice(at, end)), text.slice(end)];
}

function absence(t) {
  if (t.erased) return 'erased';
  if (t.type && !t.size) return 'empty';
  return t.archived || t.settled_ms && t.state !== 'dead' || t.state === 'done' ? 'not kept' : 'not available';
}

// `wanted`: the text of the search, if there is one.
export function preview(t, wanted) {
  if (t.payload === undefined) return dim(absence(t));

  const content = contentOf(t, 'payload');
  if (!ArrayBuffer.isView(content)) return dim(`${content.blob ? 'blob' : 'reference'}, ${size(content.size)}`);

  const start = readable(content), match = wanted && t.payload_match !== undefined && readable(contentOf(t, 'payload_match'));
  if (!match) return h('code.clamp', start, t.payload_truncated && '…');
  return h('code', !start.startsWith(match) && '…', marked(match, wanted));
}

// Of one page of a search.
export function coverage({ search, next }, cursor) {
  const { searched, blobs, not_kept: notKept, unreadable } = search;
  const left = [
    blobs > 0 && `${number(blobs)} stored as a blob or reference`,
    notKept > 0 && `${number(notKept)} erased or no longer kept (see the queue’s setting “History payload”)`,
    unreadable > 0 && `${number(unreadable)} that the broker could not read`,
  ].filter(Boolean);
  return h(`p.note.${next || left.length ? 'warn' : 'good'}`, { role: 'status' },
    h('strong', `Searched ${count(searched, 'payload')}${cursor ? `, starting at task ${cursor}` : ''}. `),
    left.length > 0 && `Not searched: ${left.join('; ')}. `,
    next ? `Task ${next} and those beyond it are not searched yet: choose Search further. `
      + 'One page covers up to 10,000 tasks, 32 MiB or 3 s.'
      : 'That was the end of the list.');
}
