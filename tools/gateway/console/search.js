// Payloads in lists of tasks: the start of each, what a search has found in it, and what the search has left out.
import { h } from './dom.js';
import { dim, empty } from './parts.js';
import { contentOf } from './payload.js';
import { count, number, size, sum, textOf } from './words.js';

const LEFT_OUT = { blobs: 'stored as a blob or reference', unreadable: 'that the broker could not read',
  not_kept: 'erased or no longer kept (see the queue’s setting “History payload”)' };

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

  const shown = t.celery_args === undefined ? 'payload' : 'celery_args', content = contentOf(t, shown);
  if (!ArrayBuffer.isView(content)) return dim(`${content.blob ? 'blob' : 'reference'}, ${size(content.size)}`);

  const start = readable(content), match = wanted && t.payload_match !== undefined && readable(contentOf(t, 'payload_match'));
  if (!match) return h('code.clamp', start, t[`${shown}_truncated`] && '…');
  return h('code', !start.startsWith(match) && '…', marked(match, wanted));
}

// Of the pages of a search, or '' if they have left out nothing.
export function notSearched(tallies) {
  const left = Object.entries(LEFT_OUT).flatMap(([name, why]) => {
    const tasks = sum(tallies, tally => tally[name]);
    return tasks ? `${number(tasks)} ${why}` : [];
  }).join('; ');
  return left && `Not searched: ${left}. `;
}

// Of one page of a search.
export function coverage({ search, next }, cursor) {
  const left = notSearched([search]);
  return h(`p.note.${next || left ? 'warn' : cursor ? 'busy' : 'good'}`, { role: 'status' },
    h('strong', `Searched ${count(search.searched, 'payload')}${cursor ? `, starting at task ${cursor}` : ''}. `), left,
    next ? `Task ${next} and those beyond it are not searched yet: choose Search further. `
      + 'One page covers up to 10,000 tasks, 32 MiB or 3 s.'
      : 'That was the end of the list.');
}

// For a last page without rows. It says nothing of earlier pages, or of payloads that were left out.
export const noMatch = ({ searched }, cursor) => cursor ? empty('No more matches', 'Earlier pages are not counted here.')
  : empty(searched ? `No match in the ${count(searched, 'payload')} that ${searched > 1 ? 'were' : 'was'} searched`
    : 'No payload was searched');
