// A task's traceback, in which the frames of Hillock's own libraries are folded.
import { h, here, refine } from './dom.js';
import { card, tabs } from './parts.js';
import { count } from './words.js';

// [the first line of such a frame, its other lines]. A frame counts by the worker's mark, or by the place that a package manager gives
// to the package named hillock. A folder of that name elsewhere may be the application's.
const PYTHON_REST = /^( {4}| {2}\[(repeated|Previous line repeated) )/;
const OWN_FRAMES = [
  [/^ {2}File ".*", line \d+, in \S+ \[hillock\]$/, PYTHON_REST],
  [/^ {2}File ".*[/\\](site|dist)-packages[/\\]hillock[/\\].*", line \d+/, PYTHON_REST],
  [/^ {4}at .*[/\\]node_modules[/\\]hillock[/\\].*:\d+:\d+\)?$/],
  [/^(created by )?hillock\.invalid\/hillock[./]/, /^\t/],
];

// Runs of lines: {lines, frames}, where frames is 0 for lines that stay in view.
function runs(lines) {
  const all = [];
  let rule;
  for (const line of lines) {
    const continues = rule?.[1]?.test(line);
    if (!continues) rule = OWN_FRAMES.find(([first]) => first.test(line));
    if (!all.length || Boolean(rule) !== all.at(-1).frames > 0) all.push({ lines: [], frames: 0 });
    all.at(-1).lines.push(line);
    if (rule && !continues) all.at(-1).frames++;
  }
  return all;
}

const runView = ({ lines, frames }) => frames
  ? h('details', h('summary.dim', `${count(frames, 'frame')} of Hillock`), lines.join('\n')) : h('div', `${lines.join('\n')}\n`);

export function traceback(t) {
  if (!t.traceback) return false;

  const parts = runs(t.traceback), view = here().query.frames === 'all' ? 'All frames' : 'Folded';
  return card(`Traceback of ${t.exception}`,
    h('div.content.traceback', { tabindex: 0, role: 'group', 'aria-label': 'Traceback' },
      view === 'Folded' ? parts.map(runView) : t.traceback.join('\n')),
    parts.some(run => run.frames) && tabs(['Folded', 'All frames'], view, name => refine({ frames: name !== 'Folded' && 'all' })));
}
