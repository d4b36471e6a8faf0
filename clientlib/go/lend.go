// Handlers that wait for other tasks and calls, and when they lend their slot so that the wait cannot deadlock.
//
//  1. A wait that can lead back to its own handler, through the handlers of this client, lends at once.
//  2. A cycle through another process cannot be seen. So if all slots have waited for tasks for a long time, one of them is lent.
//     The delay grows with each lent slot, so that a slow dependency does not make the worker take its whole queue.

package hillock

import (
	"container/list"
	"context"
	"time"
)

// lending is a handler's state for waits. Client.mu guards it.
type lending struct {
	waits     map[*openWait]struct{}
	awaited   map[string]bool // the types of this client's handlers that it has ever waited for
	answered  int             // waits that have ended before their context
	lentSlots int
	resuming  list.List // of the jobs that wait to get a slot back; empty while a slot is free
	watching  bool      // a timer will look for a stall
}

type openWait struct {
	job     *Job
	awaited string
	forTask bool // a call needs no timer, because it ends at its deadline
}

// lendSlot records that the handler of ctx, if there is one, begins to wait for a task or call of a type. The function that it returns
// ends the wait, and takes a slot back if one was lent. Both are called without Client.mu.
func lendSlot(ctx context.Context, awaited string, forTask bool) (resume func()) {
	job := JobFrom(ctx)
	if job.detached() || job.ended.Load() {
		return func() {}
	}
	h, c := job.from.handler, job.client()
	c.mu.Lock()
	defer c.mu.Unlock()
	job = orDefault(job.more().batch, job) // the slot belongs to the whole batch
	wait, s := &openWait{job, awaited, forTask}, job.rare
	s.waits++
	h.leaveLine(job)
	h.beginWait(wait)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if delete(h.waits, wait); ctx.Err() == nil {
			h.answered++
		}
		if s.waits--; s.waits == 0 && s.lent && !s.hung {
			h.awaitSlot(job)
		}
	}
}

func (h *handler) beginWait(wait *openWait) {
	l := h.w.c.leases
	if h.waits == nil {
		h.waits, h.awaited = map[*openWait]struct{}{}, map[string]bool{}
	}
	h.waits[wait] = struct{}{}
	if !h.awaited[wait.awaited] && l.serving(wait.awaited) != nil {
		h.awaited[wait.awaited] = true
		for _, r := range l.registrations { // this may close a cycle whose other handlers are already waiting
			for other := range r.handler.waits {
				r.handler.lendInCycle(other)
			}
		}
	}
	if h.lendInCycle(wait); wait.forTask {
		h.watchForStall()
	}
}

func (h *handler) lendInCycle(wait *openWait) {
	if wait.awaited == wait.job.Type() || h.reachedFrom(wait.awaited, map[*handler]bool{}) {
		h.lend(wait.job)
	}
}

// reachedFrom reports whether h is the handler of a type, or one that this handler has waited for, at any depth.
func (h *handler) reachedFrom(name string, seen map[*handler]bool) bool {
	r := h.w.c.leases.serving(name)
	if r == nil || seen[r.handler] {
		return false
	}
	seen[r.handler] = true
	for next := range r.handler.awaited {
		if h.reachedFrom(next, seen) {
			return true
		}
	}
	return r.handler == h
}

func (h *handler) watchForStall() {
	if h.watching {
		return
	}
	h.watching = true
	c, answered := h.w.c, h.answered
	c.after(h.w.stallAfter+h.w.stallAfter/4*time.Duration(h.lentSlots), func() {
		var last *openWait
		holders := map[*Job]bool{}
		for wait := range h.waits {
			if wait.forTask && wait.job.canLend() {
				holders[wait.job], last = true, wait
			}
		}
		if last != nil && h.answered == answered && len(holders) >= h.concurrency && c.connected && !h.w.leaving {
			c.warn("hillock: all slots of a handler are waiting for other tasks, so it takes one task more than its Concurrency",
				"type", h.name, "awaited", last.awaited)
			h.lend(last.job)
		}
		if h.watching = false; len(h.waits) > 0 {
			h.watchForStall()
		}
	})
}

func (j *Job) canLend() bool { return !j.rare.lent && j.stopped.Load() == nil }

func (h *handler) lend(job *Job) {
	if job.canLend() {
		h.moveSlot(job, 1)
		h.handOver()
		h.dispatch()
	}
}

// awaitSlot releases Client.mu until the job has a slot again. The wait is bounded, because the job in the slot may need a lock that
// this one holds.
func (h *handler) awaitSlot(job *Job) {
	s, turn := job.rare, make(chan struct{})
	s.inLine, s.turn = h.resuming.PushBack(job), turn
	if h.handOver(); s.turn != turn {
		return
	}
	limited, cancel := context.WithTimeout(job.Context(), 30*time.Second)
	defer cancel()
	if h.w.c.park(limited, turn); s.turn == turn {
		h.takeBack(job)
	}
}

// handOver gives the free slots to the jobs that have lent theirs, ahead of new jobs.
func (h *handler) handOver() {
	for h.resuming.Len() > 0 && h.busy < h.concurrency {
		h.takeBack(h.resuming.Front().Value.(*Job))
	}
}

func (h *handler) leaveLine(job *Job) {
	if s := job.rare; s.inLine != nil {
		h.resuming.Remove(s.inLine)
		close(s.turn)
		s.inLine, s.turn = nil, nil
	}
}

func (h *handler) takeBack(job *Job) {
	h.leaveLine(job)
	h.moveSlot(job, -1)
}

// moveSlot lends a slot (1) or takes it back (-1), with the credit that belongs to it.
func (h *handler) moveSlot(job *Job, slots int) {
	job.rare.lent = slots > 0
	h.busy -= slots
	h.lentSlots += slots
	r := job.from.registration
	r.lent += slots * h.size
	r.lentMost = max(r.lentMost, r.lent)
	if job.IsCall() { // the broker limits calls by the declared capacity
		h.w.c.leases.declare()
	}
	h.w.c.wake()
}
