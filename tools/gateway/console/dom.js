// Pages describe themselves with h(). Drawing changes only what differs, so focus, selection and typed text stay.
// Text gets into the document here alone, and as text.

const SVG_TAGS = ['svg', 'svg:a', 'g', 'path', 'line', 'rect', 'text', 'title'];

// No JSON of a user can pass for one.
class Part {}

// h('a.class', {attributes}, children...). `key` tells rows apart; other children are known by their place, empty ones counted.
export function h(name, ...rest) {
  const [tag, ...classes] = name.split('.');
  const props = rest[0]?.constructor === Object ? rest.shift() : {};
  return Object.assign(new Part(), { tag, props: classes.length ? { class: classes.join(' '), ...props } : props, children: rest });
}

function flatten(children, place = '', all = new Map()) {
  children.forEach((child, i) => {
    if (Array.isArray(child)) flatten(child, `${place}${i}.`, all);
    else if (child instanceof Part) all.set(`${place}${child.props.key ?? i} ${child.tag}`, child);
    else if (child || child === 0) all.set(place + i, String(child));
  });
  return all;
}

function create({ tag }) {
  if (SVG_TAGS.includes(tag)) return document.createElementNS('http://www.w3.org/2000/svg', tag.replace('svg:', ''));
  return tag ? document.createElement(tag) : document.createTextNode('');
}

function update(node, wanted) {
  if (!wanted.tag) {
    if (node.textContent !== wanted) node.textContent = wanted;
    return;
  }
  patch(node, wanted.children);
  for (const name of Object.keys({ ...node.props, ...wanted.props })) {
    const value = wanted.props[name];
    if (value === node.props?.[name] || name === 'key') continue;
    if (name.startsWith('on') || name === 'value') {
      if (node[name] !== value || wanted.tag === 'option') node[name] = value ?? '';
    } else if (value === false || value === undefined) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  node.props = wanted.props;
}

function patch(parent, children) {
  const wanted = flatten(children), nodes = parent.nodes ?? (parent.nodes = new Map());
  for (const [key, node] of nodes) if (!wanted.has(key) && nodes.delete(key)) node.remove();
  let next = parent.firstChild;
  for (const [key, child] of wanted) {
    if (!nodes.has(key)) nodes.set(key, create(child));
    const node = nodes.get(key);
    update(node, child);
    // A node that is moved loses focus and selection: the others move around it.
    if (node === next || (node.parentNode && node.contains(inUse))) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

let view, due, inUse;

export function draw(root = view) {
  view = root;
  due = false;
  inUse = getSelection().isCollapsed ? document.activeElement : getSelection().anchorNode;
  patch(document.getElementById('app'), [view()]);
}

export function redraw() {
  if (!due) requestAnimationFrame(() => due && draw());
  due = true;
}

// The place is in the URL: #/PAGE/NAME?FILTERS.
export function here() {
  const [, page, name, query] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)/.exec(location.hash);
  return { page, name: new URLSearchParams(`name=${name}`).get('name'), query: Object.fromEntries(new URLSearchParams(query)) };
}

// url(['queues', name], {options}); options that are empty are left out.
export function url(parts, options = {}) {
  const pairs = Object.entries(options).filter(([, value]) => value || value === 0)
    .flatMap(([name, values]) => [values].flat().map(value => [name, value].map(encodeURIComponent).join('=')));
  return [parts].flat().map(encodeURIComponent).join('/') + (pairs.length ? `?${pairs.join('&')}` : '');
}

export function hereWith(changes) {
  const { page, name, query } = here();
  return `#/${url(name ? [page, name] : page, { ...query, ...changes })}`;
}

export function refine(changes) {
  history.replaceState(null, '', hereWith({ cursor: '', page: '', ...changes }));
  draw();
}
