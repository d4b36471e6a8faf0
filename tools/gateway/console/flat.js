// Types in FlatBuffers, from what `hillock type show` says of them: a JSON Schema for the form, and bytes from JSON.
import { isBranch } from './payload.js';
import { bytesOf } from './words.js';

const SCALARS = new Map(Object.entries({ bool: 'Uint8', utype: 'Uint8', byte: 'Int8', ubyte: 'Uint8', short: 'Int16', ushort: 'Uint16',
  int: 'Int32', uint: 'Uint32', long: 'BigInt64', ulong: 'BigUint64', float: 'Float32', double: 'Float64' }));

// By name: {members, size, align}. `place` of a member is the number of a field, the offset in a struct, or the value of an enum.
function definitions(text) {
  const all = new Map();
  for (const [, name, size, align] of text.matchAll(/^(?:table|struct|enum|union) ([\w.]+)(?:: (\d+) bytes, aligned to (\d+))?/gm)) {
    all.set(name, { members: [], size: +size, align: +align });
  }
  const member = /^\w+ ([\w.]+)\.(\w+) (?:#|at |= )(-?\d+)(?:: (.*?))?(?: = (\S+))?( required)?( deprecated)?(?: nested .*)?$/gm;
  for (const [, owner, name, place, type, usual, required, deprecated] of text.matchAll(member)) {
    if (!deprecated) all.get(owner).members.push({ name, place, type, usual, required });
  }
  return all;
}

export function flatSchema({ describes, root, comments }) {
  const all = definitions(describes);
  const of = (type = '', [base, named] = type.split(' ')) => {
    if (all.has(type)) return { $ref: `#/$defs/${type}` };
    if (SCALARS.has(base) && named) return { enum: all.get(named).members.map(one => one.name) };
    return { type: { bool: 'boolean', string: 'string', union: 'object' }[base] ?? (SCALARS.has(base) ? 'number' : 'array') };
  };
  return { ...of(root), $defs: Object.fromEntries([...all].map(([owner, { members }]) => [owner, {
    required: members.filter(one => one.required).map(one => one.name),
    properties: Object.fromEntries(members.map(({ name, type, usual }) =>
      [name, { ...of(type), default: usual, description: comments.find(one => one.of === `${owner}.${name}`)?.text }])),
  }])) };
}

function expect(holds, path, what) {
  if (!holds) throw new Error(`${path}: expected ${what}.`);
}

function scalar(base, value, path) {
  const kind = SCALARS.get(base), view = new DataView(new ArrayBuffer(/\d+/.exec(kind) / 8)), real = kind.startsWith('Float');
  const text = typeof value === 'boolean' ? String(+value) : typeof value === 'string' ? value : JSON.stringify(value);
  expect(real ? isFinite(text) : /^-?\d+$/.test(text), path, real ? 'a number' : `a value of ${base}`);
  const given = kind.startsWith('Big') ? BigInt(text) : +text;
  view[`set${kind}`](0, given, true);
  expect(real || view[`get${kind}`](0, true) === given, path, `a value in the range of ${base}`);
  return new Uint8Array(view.buffer);
}

// Written from front to back: what an offset points to comes behind it. Throws what does not fit.
export function flatBytes({ describes, root }, json) {
  const all = definitions(describes), out = [], write = (at, bytes) => bytes.forEach((byte, i) => { out[at + i] = byte; });
  const sizeOf = type => all.get(type)?.size || /\d+/.exec(SCALARS.get(type.split(' ')[0]) ?? 32) / 8;
  const alignOf = type => all.get(type)?.align || sizeOf(type);

  function room(size, align, head = 0) {
    out.length = Math.ceil((out.length + head) / align) * align + size;
    return out.length - size;
  }

  function given(type, object, path) {
    const { members } = all.get(type), has = one => Object.hasOwn(object, one.name) && object[one.name] !== null;
    expect(isBranch(object), path, 'a JSON object');
    for (const name of Object.keys(object)) expect(members.some(one => one.name === name), `${path}.${name}`, `a field of ${type}`);
    for (const one of members) expect(!one.required || has(one), `${path}.${one.name}`, 'a value');
    return members.filter(has);
  }

  function table(type, object, path) {
    const fields = given(type, object, path), size = 6 + 2 * Math.max(-1, ...fields.map(one => one.place));
    const index = room(size, 2), start = room(4, 4), places = fields.map(one => room(sizeOf(one.type), alignOf(one.type)));
    put(index, '[ushort:2]', [size, out.length - start], path);
    put(start, 'int', start - index);
    fields.forEach((one, i) => {
      put(index + 4 + 2 * one.place, 'ushort', places[i] - start);
      put(places[i], one.type, object[one.name], `${path}.${one.name}`, object[`${one.name}_type`]);
    });
    return start;
  }

  function put(at, type, value, path, tag) {
    const [base, named] = type.split(' '), [, element, fixed] = /^\[(.*?)(?::(\d+))?\]$/.exec(type) ?? [];
    const pointTo = target => put(at, 'uint', target - at), choice = name => all.get(named)?.members.find(one => one.name === name);
    if (SCALARS.has(base)) write(at, scalar(base, choice(value)?.place ?? value, path));
    else if (element) {
      expect(Array.isArray(value) && (!fixed || value.length === +fixed), path, fixed ? `a list of ${fixed}` : 'a list');
      const step = sizeOf(element), first = fixed ? at : room(value.length * step, Math.max(4, alignOf(element)), 4);
      if (!fixed) {
        pointTo(first - 4);
        put(first - 4, 'uint', value.length);
      }
      value.forEach((one, i) => put(first + i * step, element, one, `${path}[${i}]`, tag?.[i]));
    } else if (base === 'string') {
      expect(typeof value === 'string', path, 'a string');
      const bytes = bytesOf(value), start = room(bytes.length + 5, 4);
      write(start, [...scalar('uint', bytes.length), ...bytes]);
      pointTo(start);
    } else if (base === 'union') {
      const inner = choice(tag)?.type;
      expect(inner, `${path}_type`, `a member of ${named}`);
      const start = all.get(inner)?.size ? room(sizeOf(inner), alignOf(inner)) : at;
      pointTo(start);
      put(start, inner, value, path);
    } else if (all.get(type).size) {
      for (const one of given(type, value, path)) put(at + +one.place, one.type, value[one.name], `${path}.${one.name}`);
    } else pointTo(table(type, value, path));
  }

  write(room(8, 4) + 4, (/^identifier (\w+)/m.exec(describes)?.[1].match(/../g) ?? []).map(pair => parseInt(pair, 16)));
  put(0, root, json, '$');
  return Uint8Array.from(out);
}
