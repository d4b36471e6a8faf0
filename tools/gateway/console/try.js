// Submit, publish and call by hand. The fields of the schema and the text of the payload show the same thing.
import { live, request } from './api.js';
import { draw, h, refine } from './dom.js';
import { flatBytes, flatSchema } from './flat.js';
import { badge, card, copyable, field, filter, form, head, loaded, row, tabs } from './parts.js';
import { contentOf, hex, isBranch, parse, sendLine, viewer } from './payload.js';
import { may } from './rights.js';
import { activity } from './task.js';
import { taskLink } from './tasks.js';
import { bytesOf, commandLine, count, textOf } from './words.js';

// Beyond these, an object is one field.
const DEPTH_MAX = 3, INNER_MAX = 16;
const FLAG = { choices: ['', 'yes'], placeholder: 'no' };
const TASK_OPTIONS = {
  // begin generated: task options (tools/generate.py)
  'queue': ['Queue', { placeholder: 'that of the type' }],
  'priority': ['Priority, 0 to 31', { placeholder: '4' }],
  'key': ['Idempotency key'],
  'key-window': ['Key window', { placeholder: 'as in 1h' }],
  'flow-key': ['Flow key', { placeholder: 'such as a customer id' }],
  'cost': ['Cost, for rate limits', { placeholder: '1' }],
  'unique': ['Unique key', { hint: 'Not submitted while a task with this key is unfinished.' }],
  'debounce': ['Debounce key', { hint: 'Replaces a task with this key that has not started, and starts the delay again.' }],
  'debounce-max': ['Longest debounce', { placeholder: 'as in 5m' }],
  'latest': ['Latest-wins key', { hint: 'Replaces a waiting task with this key, and runs after a running one.' }],
  'cancel-running': ['Latest wins: cancel the running task', FLAG],
  'delay': ['Delay', { placeholder: 'as in 30s' }],
  'require': ['Workers must meet', { placeholder: 'a predicate' }],
  'header': ['Header', { placeholder: 'order=17' }],
  // end generated
};
// [button, {option: [label, attributes]}]
const VERBS = new Map(Object.entries({
  submit: ['Submit the task', TASK_OPTIONS],
  publish: ['Publish the event', { key: ['Key'], retain: ['Keep for later subscribers', FLAG] }],
  call: ['Call the service',
    { params: ['Workers must meet', { placeholder: 'a predicate' }], deadline: ['Deadline', { placeholder: '10s' }] }],
}));

// Follows references, and takes "X or null" for X.
function resolved(root, schema, hops = 8) {
  const { $ref, anyOf, allOf, ...rest } = schema ?? {}, branches = (anyOf ?? allOf)?.filter(one => one.type !== 'null');
  const inner = $ref ? $ref.split('/').slice(1).reduce((at, name) => at?.[name], root) : branches?.length === 1 && branches[0];
  return inner && hops ? { ...resolved(root, inner, hops - 1), ...rest } : rest;
}

function withMember(object, [name, ...path], value) {
  const changed = { ...isBranch(object) && object, [name]: path.length ? withMember(object?.[name], path, value) : value };
  return Object.values(changed).some(one => one !== undefined) ? changed : undefined;
}

function schemaFields(root, schema, object, state, above = []) {
  return Object.entries(schema.properties ?? {}).map(([name, member]) => {
    const s = resolved(root, member), path = [...above, name], value = object?.[name], label = path.join('.');
    const inner = Object.keys(s.properties ?? {}).length;
    if (inner && inner <= INNER_MAX && path.length < DEPTH_MAX) return schemaFields(root, s, value, state, path);
    const type = [s.type].flat().find(one => one !== 'null'), choices = s.enum ?? (type === 'boolean' && [true, false]);
    const shown = one => typeof one === 'string' ? one : JSON.stringify(one) ?? '';
    const oninput = ({ target: { value: text, selectedIndex } }) => {
      const given = choices ? choices[selectedIndex - 1] : type === 'string' || parse(text) === undefined ? text || undefined : parse(text);
      state.text = JSON.stringify(withMember(parse(state.text), path, given) ?? {}, null, 2);
      state.typed = { label, text, gives: state.text };
      draw();
    };
    return field([label, schema.required?.includes(name) && ' (required)'], `payload.${label}`, {
      value: state.typed?.label === label && state.typed.gives === state.text ? state.typed.text : shown(value), oninput,
      hint: shown(s.description),
      choices: choices && ['', ...choices.map(shown)],
      placeholder: choices ? 'not given' : shown(s.default ?? { array: '[…] as JSON', object: '{…} as JSON' }[type] ?? type ?? 'JSON'),
    });
  });
}

const isFlat = type => type?.language === 'flatbuffers';

function schemaForm(type, state) {
  if (!type?.schema && !isFlat(type)) return null;
  const root = isFlat(type) ? flatSchema(type) : JSON.parse(type.schema);
  const top = type.root.startsWith('#') ? { $ref: type.root } : (root.$defs ?? root.definitions)?.[type.root];
  return h('div.fields', schemaFields(root, resolved(root, top), parse(state.text), state));
}

// Bytes, a file, or an Error that says what is missing.
function payloadOf({ mode, text = '', digits = '', file }, type) {
  if (mode === 'File') return file ?? new Error('Choose a file.');
  if (mode === 'Hex') {
    return /^\s*([\da-f]{2}\s*)*$/i.test(digits) ? Uint8Array.from(digits.match(/\S\S/g) ?? [], pair => parseInt(pair, 16))
      : new Error('Hex takes two digits for each byte, as in 0a ff.');
  }
  if (type === undefined) return new Error('The schema of this type is not here yet.');
  try {
    return isFlat(type) ? flatBytes(type, parse(text || '{}')) : bytesOf(text);
  } catch (error) {
    return error;
  }
}

function editor(state, type) {
  const mode = state.mode ?? 'Text', key = mode === 'Hex' ? 'digits' : 'text', set = changes => Object.assign(state, changes) && draw();
  return [
    mode === 'Text' && schemaForm(type, state),
    mode === 'File' ? field('Payload', 'file', { type: 'file', onchange: event => set({ file: event.target.files[0] }) })
      : field('Payload', 'payload', { rows: 6, value: state[key], oninput: event => set({ [key]: event.target.value }),
        hint: mode === 'Text' && isFlat(type) && 'Write JSON. It is sent as FlatBuffers.' }),
    row('Payload as', tabs(['Text', 'Hex', 'File'], mode, chosen => chosen === mode || set({ mode: chosen, file: undefined }))),
  ];
}

function takeOver(id, state) {
  const { body, error } = state.like === id ? {} : live(['tasks', id]);
  if (body || error) {
    const bytes = body && contentOf(body, 'payload'), whole = body && bytes.length === body.size, text = whole ? textOf(bytes) : '';
    Object.assign(state, { like: id, whole },
      text === undefined ? { mode: 'Hex', digits: hex(bytes) } : { mode: whole ? 'Text' : 'File', text });
  }
  return state.like === id && h(state.whole ? 'p.note.busy' : 'p.note.warn', state.whole
    ? `Type, queue, priority, flow key and payload are copied from task ${id}. Its other options and headers are not.`
    : `The payload of task ${id} is too large for this form, or no longer kept. Enter it again.`);
}

function outcome(sent) {
  if (sent.bytes) return viewer('Answer', sent.bytes, sent);
  if (!sent.id) return card('Published', h('p', `It went to ${count(sent.receivers, 'subscription')}.`));
  const one = may('see') && live(['tasks', sent.id]);
  return [card('Submitted', h('p', 'Task ', taskLink(sent.id), sent.duplicate ? ' has this key already. ' : ' is safe on disk. ',
    one.body && badge(one.body.state))), one && loaded(one, t => activity(t, sent))];
}

export function tryIt({ query, state }) {
  const offered = [...VERBS.keys()].filter(one => may(one));
  const verb = offered.includes(query.verb) ? query.verb : offered[0], [send, takes] = VERBS.get(verb),
    note = query.like && takeOver(query.like, state);
  const options = Object.fromEntries(Object.keys(takes).map(name => [name, takes[name][1] === FLAG ? Boolean(query[name]) : query[name]]));
  const listed = (...what) => may('see') && live(...what).body || [], types = listed('types').flatMap(one => [one.name, ...one.aliases]);
  const known = new Set([...types, ...listed('directory', { limit: 1000 }).map(entry => entry.service)]);
  const type = query.type ?? '', spec = types.includes(type) ? live(['types', type]).body : null, payload = payloadOf(state, spec);
  state.end = () => state.sent?.end?.();
  const run = async () => {
    if (payload instanceof Error) throw payload;
    state.sent = state.end();
    const answer = await request('POST', [verb, type], options, new Blob([payload]));
    state.sent = verb === 'call' ? { bytes: new Uint8Array(await answer.arrayBuffer()) } : await answer.json();
  };
  return [
    head('Try it', 'Submit a task, publish an event, or call a service. These are real requests to the broker.'), note,
    h('div.halves', card('', form(state, run, [
      tabs(offered, verb, chosen => refine({ verb: chosen })),
      filter(verb === 'call' ? 'Service' : 'Type', 'type', { required: true, list: 'types' }),
      h('datalist', { id: 'types' }, [...known].map(value => h('option', { value }))),
      editor(state, spec),
      h('details', { open: state.open = state.open || Object.values(options).some(Boolean) }, h('summary', 'Options'),
        h('div.fields', Object.entries(takes).map(([name, [label, props]]) => filter(label, name, { key: name, ...props })))),
    ], h('button.primary', state.busy ? 'Sending…' : send))), h('div.stack',
      card('The same in a terminal', payload instanceof Error ? h('p.dim', payload.message)
        : copyable(payload instanceof File ? commandLine(verb, type || 'TYPE', { ...options, file: payload.name })
          : sendLine(verb, type || 'TYPE', options, payload))),
      h('div.stack', { 'aria-live': 'polite' }, state.sent && outcome(state.sent)))),
  ];
}
