// Waiting for the results and updates of tasks (section 8 of the protocol).

package hillock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const updateBytesMax = 4 << 20 // what one Watch buffers

// waiter is one wait for one task.
type waiter struct {
	task   uint64
	group  *completion // nil once the wait has ended
	stream *updateStream
	frame  uint32 // the correlation of the last AWAIT for it
	result payload
	err    *Error
}

// updateStream buffers the updates of one Watch. When the buffer is full it pauses, and later asks again from the next yield.
type updateStream struct {
	items     []wire.UpdateItem
	data      [][]byte
	size      int
	paused    bool
	nextYield uint32
	gapAsked  bool // it has asked for nextYield after seeing a later yield
	endAsked  bool // the same, after seeing the result
	ready     chan struct{}
}

func (s *updateStream) signal() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

type results struct {
	c        *Client
	waiters  map[uint64][]*waiter
	due      []uint64 // tasks that need an AWAIT, or a FORGET if they have no waiter left
	retrying bool
}

func newResults(c *Client) *results {
	r := &results{c: c, waiters: map[uint64][]*waiter{}}
	c.on[wire.FrameKindResults] = r.onResults
	c.on[wire.FrameKindUpdates] = r.onUpdates
	c.onRefused[wire.FrameKindAwait] = r.onRefused
	return r
}

// await returns when each waiter has a result or an error. It is called without c.mu.
func (r *results) await(ctx context.Context, list []waiter) {
	c, group := r.c, &completion{open: len(list)}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range list {
		r.add(&list[i], group)
	}
	group.wait(ctx, c)
	for i := range list {
		r.abandon(ctx, &list[i])
	}
}

// watch passes the task's updates to emit, and returns its result. It is called without c.mu.
func (r *results) watch(ctx context.Context, task uint64, emit func(wire.UpdateItem, []byte) error) (payload, error) {
	c, s := r.c, &updateStream{ready: make(chan struct{}, 1)}
	w := &waiter{task: task, stream: s}
	emitAll := func(items []wire.UpdateItem, data [][]byte) (err error) {
		c.mu.Unlock()
		defer c.mu.Lock()
		for i := 0; i < len(items) && err == nil; i++ {
			err = emit(items[i], data[i])
		}
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r.add(w, &completion{open: 1})
	defer r.abandon(ctx, w)
	for w.group != nil || len(s.items) > 0 {
		if ctx.Err() != nil {
			return payload{}, c.interrupted(ctx, fmt.Sprint("task ", task))
		}
		if len(s.items) == 0 {
			c.park(ctx, s.ready)
			continue
		}
		items, data := s.items, s.data
		if s.items, s.data, s.size = nil, nil, 0; s.paused {
			s.paused = false
			r.ask(task)
		}
		if err := emitAll(items, data); err != nil {
			return payload{}, err
		}
	}
	if w.err != nil {
		return payload{}, w.err
	}
	return w.result, nil
}

func (r *results) add(w *waiter, group *completion) {
	if w.group = group; r.c.over != nil {
		w.finish(r.c.over)
		return
	}
	r.waiters[w.task] = append(r.waiters[w.task], w)
	r.ask(w.task)
}

func (w *waiter) finish(err *Error) {
	w.group.finishOne()
	if w.group, w.err = nil, err; w.stream != nil {
		w.stream.signal()
	}
}

// abandon ends a wait that is still open.
func (r *results) abandon(ctx context.Context, w *waiter) {
	if w.group == nil {
		return
	}
	w.finish(r.c.interrupted(ctx, fmt.Sprint("task ", w.task)))
	if r.sweep(w.task) {
		r.ask(w.task)
	}
}

// sweep removes the finished waiters of a task, and reports whether none is left.
func (r *results) sweep(task uint64) bool {
	left := slices.DeleteFunc(r.waiters[task], func(w *waiter) bool { return w.group == nil })
	if len(left) == 0 {
		delete(r.waiters, task)
	} else {
		r.waiters[task] = left
	}
	return len(left) == 0
}

func (r *results) ask(task uint64) {
	if r.c.connected {
		r.due = append(r.due, task)
		r.c.wake()
	}
}

func (r *results) up(moved bool) {
	if moved {
		r.failAll(newError(ErrNotFound, "the broker's data was replaced, so this id no longer identifies the same task"))
	}
	for task := range r.waiters {
		r.ask(task)
	}
}

func (r *results) down(err *Error) {
	if r.due = nil; r.c.over != nil {
		r.failAll(err)
	}
}

func (r *results) failAll(err *Error) {
	for _, waiters := range r.waiters {
		for _, w := range waiters {
			w.finish(err)
		}
	}
	clear(r.waiters)
}

func (r *results) flush() {
	slices.Sort(r.due)
	for due := slices.Compact(r.due); len(due) > 0; due = due[min(len(due), frameItems):] {
		r.sendAwaits(due[:min(len(due), frameItems)])
	}
	r.due = nil
}

func (r *results) sendAwaits(tasks []uint64) {
	frame := r.c.nextNumber()
	var forget wire.Forget
	plain, watched := wire.Await{}, wire.Await{WantUpdates: true}
	for _, task := range tasks {
		wanted, from := false, []uint32(nil)
		for _, w := range r.waiters[task] {
			if w.frame = frame; w.stream == nil {
				wanted = true
			} else if !w.stream.paused {
				from = append(from, w.stream.nextYield)
			}
		}
		switch {
		case len(from) > 0:
			watched.Tasks, watched.FromYield = append(watched.Tasks, task), append(watched.FromYield, slices.Min(from))
		case wanted:
			plain.Tasks = append(plain.Tasks, task)
		default:
			forget.Tasks = append(forget.Tasks, task)
		}
	}
	if len(forget.Tasks) > 0 {
		r.c.send(wire.FrameKindForget, 0, &forget)
	}
	for _, m := range []*wire.Await{&plain, &watched} {
		if len(m.Tasks) > 0 {
			r.c.send(wire.FrameKindAwait, frame, m)
		}
	}
}

func (r *results) onRefused(frame uint32, m *wire.Error) {
	err := refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
	if !err.Code.temporary() {
		for task, waiters := range r.waiters {
			for _, w := range waiters {
				if w.frame == frame {
					w.finish(err)
				}
			}
			r.sweep(task)
		}
	} else if !r.retrying {
		r.retrying = true
		r.c.after(time.Second, func() {
			r.retrying = false
			r.up(false)
		})
	}
}

func (r *results) onUpdates(f wire.Frame) error {
	for _, item := range f.Message.(*wire.Updates).Items {
		data, isYield := cutPayload(&f.Payload, item.Size), item.Kind == wire.UpdateKindYield
		for _, w := range r.waiters[item.Task] {
			switch s := w.stream; {
			case s == nil || s.paused:
			case isYield && item.Number != s.nextYield:
				if item.Number > s.nextYield && !s.gapAsked {
					s.gapAsked = true
					r.ask(item.Task)
				}
			default:
				if isYield {
					s.nextYield, s.gapAsked, s.endAsked = s.nextYield+1, false, false
				}
				s.items, s.data = append(s.items, item), append(s.data, slices.Clone(data))
				if s.size += len(data) + 64; s.size > updateBytesMax {
					s.paused = true
					r.ask(item.Task)
				}
				s.signal()
			}
		}
	}
	return nil
}

func (r *results) onResults(f wire.Frame) error {
	m := f.Message.(*wire.Results)
	for i, item := range m.Items {
		result, gone := payload{data: cutPayload(&f.Payload, item.Size)}, i < len(m.Gone) && m.Gone[i] != 0
		if i < len(m.Kinds) {
			result.kind = wire.PayloadKind(m.Kinds[i])
		}
		for n, w := range r.waiters[item.Task] {
			s := w.stream
			incomplete := s != nil && s.nextYield < item.Yields
			if incomplete && (s.paused || !s.endAsked) {
				if !s.paused {
					s.endAsked = true
					r.ask(item.Task)
				}
				continue
			}
			if w.result = result; n > 0 {
				w.result.data = slices.Clone(result.data) // each caller may change its Raw output
			}
			w.finish(resultError(item, result.data, gone || incomplete).becauseOfItem(m.Causes, i))
		}
		r.sweep(item.Task)
	}
	return nil
}

func unknownTask(code Code, id uint64) *Error {
	if code == ErrPermission {
		return newError(code, `task %d exists, but you need the permission "see" for its state and result`, id)
	}
	return newError(code, "task %d not found: it never existed, is no longer kept, or was lost in a restore", id)
}

var endings = map[State]string{
	StateDead: "is a dead letter", StateCancelled: "was cancelled", StateExpired: "expired", StateLost: "was lost",
}

// resultError returns nil if the task has a result.
func resultError(item wire.ResultItem, text []byte, gone bool) *Error {
	switch {
	case item.Code == wire.ErrorCodeOk && gone:
		return newError(ErrNotFound, "task %d is done, but its result is no longer stored: it was erased, or needed a longer retention",
			item.Task)
	case item.Code == wire.ErrorCodeOk:
		return nil
	case item.State == wire.TaskStateUnknown && len(text) > 0:
		return newError(Code(item.Code), "cannot wait for task %d: %s", item.Task, text)
	case item.State == wire.TaskStateUnknown:
		return unknownTask(Code(item.Code), item.Task)
	}
	err := remoteError(Code(item.Code), text, item.AppCode)
	if err.TaskID, err.State = item.Task, stateOf(item.State); item.State > wire.TaskStateDead {
		err.State = StateFailed
	}
	err.Message = strings.TrimSuffix(fmt.Sprintf("task %d %s: %s", item.Task, orDefault(endings[err.State], "failed"), err.Message), ": ")
	return err
}
