// Parallel branches that are outside of steps when their task is about to suspend. Go cannot list the goroutines of a handler, so:
//
//  1. A suspension has all open waits of the journal, whether this delivery has reached them or not.
//  2. It is reported when the handler returns. If a branch has turned out to be late by then, the task is delivered again.
//     For a branch that is later still, the worker wakes the task as an operator would.
//  3. That delivery waits longer before it suspends. So does one that has not reached a step that could go on.

package hillock

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	patienceMin  = 250 * time.Millisecond // it doubles with each delivery
	patienceMax  = 8 * time.Second
	recheckMax   = 24 * time.Hour
	lateTasksMax = 10_000
)

// branches is the part of steps that belongs to this file.
type branches struct {
	late        *lateTasks
	unreached   map[*stepState]bool // they are open since an earlier delivery
	holds       int
	wasLate     bool          // a branch was late in the previous delivery
	lateBefore  time.Duration // by this much
	lateNow     time.Duration
	suspendedAt time.Time
	reported    bool            // the suspension cannot be changed any more
	wakes       bool            // wake has been started
	told        map[string]bool // the goroutines that have got ErrSuspended
}

// lateTasks remembers by how much a branch of a task has missed the suspension. Losing an entry costs a replay.
type lateTasks struct {
	mu sync.Mutex
	by map[uint64]time.Duration
}

func (l *lateTasks) put(task uint64, by time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.by == nil || len(l.by) >= lateTasksMax {
		l.by = map[uint64]time.Duration{}
	}
	l.by[task] = max(l.by[task], by)
}

func (l *lateTasks) take(task uint64) (by time.Duration, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	by, found = l.by[task]
	delete(l.by, task)
	return by, found
}

// Hold keeps the task in the worker until you call release, even if all its steps wait. Call it before you start a goroutine that does slow
// work outside of steps, and release it before that goroutine's next step. Without it, such a branch costs a replay.
//
// After a cancellation, it keeps errors from the other goroutines for up to 8 s. In a replay, it gives the goroutine up to 5 minutes to
// reach its stored steps before the task is stopped for missing them. It does not keep the task in a worker that is stopping.
func (j *Job) Hold() (release func()) {
	s, err := j.openSteps("")
	if err != nil { // this job is never suspended
		return func() {}
	}
	add := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.holds += n
		s.moved()
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// unreachedWaits returns the waits of earlier deliveries that can still end. The journal does not say which children they need.
func (s *steps) unreachedWaits() (waits []*stepWait) {
	for state := range s.unreached {
		w := &stepWait{state: state, topics: state.topics}
		if state.mayWaitForChildren() {
			w.children = oneChild
		}
		if len(w.topics) > 0 || w.children != nil || state.deadline.IsZero() || state.deadline.After(s.now()) {
			waits = append(waits, w)
		}
	}
	return waits
}

// mayGoOn reports whether an open step might do more than wait, if the handler reached it now.
func (s *steps) mayGoOn(state *stepState) bool {
	_, hasMessage := s.oldestMessage(state.topics)
	return hasMessage || s.mayBeCancelled(state) || (state.mayWaitForChildren() && len(s.children) > 0) ||
		(!state.deadline.IsZero() && !state.deadline.After(s.now()))
}

func (s *steps) isOverdue() bool {
	for state := range s.unreached {
		if s.mayGoOn(state) {
			return true
		}
	}
	return false
}

// growth doubles with each delivery.
func (s *steps) growth() time.Duration { return 1 << min(s.job.Attempt()-1, 20) }

// patience returns how long all steps must have been at rest before endRest.
func (s *steps) patience() time.Duration {
	switch {
	case s.nextTurn() == turnOfHandBack:
		return s.patienceForMarker()
	case s.nextTurn().awaitsUnreached():
		return s.patienceForUnreached()
	case len(s.held) > 0 && s.cancelling:
		return s.errorPatience()
	case len(s.held) > 0 || s.handingOver || (!s.wasLate && !s.isOverdue()):
		return 0
	}
	return s.patienceLimit(s.latePatience())
}

func (s *steps) latePatience() time.Duration {
	return min(patienceMin*s.growth(), patienceMax) + 2*s.lateBefore
}

// patienceLimit shortens a wait to half of the attempt's time limit.
func (s *steps) patienceLimit(patience time.Duration) time.Duration {
	if s.client == nil {
		return patience
	}
	limit := orDefault(fromMilliseconds(s.job.from.head.ExecutionMs), s.job.from.handler.timeLimit)
	return min(patience, orDefault(limit/2, patience))
}

// recheckDelay returns the milliseconds until a task that may have more to do is delivered again.
func (s *steps) recheckDelay() uint64 {
	if s.client == nil && patienceMin*s.growth() >= patienceMax { // a TestWorker would skip the delays for ever
		return wire.NoDeadline
	}
	return toMilliseconds(min(s.growth()*time.Second/2, recheckMax))
}

// goroutineName returns a text that differs for each goroutine, such as "goroutine 7 ".
func goroutineName() string {
	var trace [40]byte
	name, _, _ := bytes.Cut(trace[:runtime.Stack(trace[:], false)], []byte("["))
	return string(name)
}

// noteSuspendedCaller reports whether the calling goroutine gets ErrSuspended for the first time.
func (s *steps) noteSuspendedCaller() bool {
	if s.refused != ErrSuspended {
		return false
	}
	if s.told == nil {
		s.told = map[string]bool{}
	}
	before := len(s.told)
	s.told[goroutineName()] = true
	return len(s.told) > before
}

// noteLateStep handles a step that begins after the suspension. It is not late if its goroutine has ignored ErrSuspended.
func (s *steps) noteLateStep(name string) {
	if state := s.states[name]; s.noteSuspendedCaller() && (!s.unreached[state] || s.mayGoOn(state)) {
		s.deliverAgain()
	}
}

// noteInterruptedBranch looks at the handler's error for a branch that the suspension has cut off on its way to a step.
func (s *steps) noteInterruptedBranch(err error) {
	if s.refused == ErrSuspended && errors.Is(err, context.Canceled) {
		s.deliverAgain()
	}
}

// deliverAgain shortens the suspension. If more patience has not helped, the branch may be a reaction to it, so the pauses grow.
func (s *steps) deliverAgain() {
	if s.handingOver { // it has no delay, and has not waited for any branch
		return
	}

	s.lateNow = max(s.lateNow, time.Since(s.suspendedAt))
	s.late.put(s.job.ID(), max(s.lateNow, s.lateBefore))
	delay := s.recheckDelay()
	switch {
	case s.stored > 0:
		delay = 0
	case !s.wasLate || s.lateNow > 2*s.lateBefore+patienceMin:
		delay = toMilliseconds(patienceMin)
	}
	if !s.reported {
		s.suspended.DelayMs = min(s.suspended.DelayMs, delay)
		s.prepareSuspension()
	} else if s.client != nil && !s.wakes && delay < s.suspended.DelayMs {
		s.wakes = true
		s.client.spawn(func() { s.wake(fromMilliseconds(delay)) })
	}
}

// giveUpOnHandler prepares the suspension of a handler that has not returned, perhaps because it waits for a slow branch.
// It is called without s.mu.
func (s *steps) giveUpOnHandler() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.reported {
		s.deliverAgain()
		s.reported = true
	}
}

// wake ends a suspension that has been reported. The lease is over, so that needs the permission "control". It is called without s.mu.
func (s *steps) wake(delay time.Duration) {
	c, job := s.client, s.job
	acknowledged := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return job.settled && job.outcome == nil
	}
	for ; delay > 0 || !acknowledged(); delay = 0 {
		if !sleep(c.closing, max(delay, quietTicks*quietTick)) {
			return
		}
	}
	err := persist(c.closing, func() error {
		_, err := c.request(c.closing, &wire.Request{Verb: wire.VerbTaskRetry, Tasks: []uint64{job.ID()}, State: wire.TaskStateScheduled})
		return err
	})
	if err != nil && !errors.Is(err, ErrWrongState) {
		c.log.Error("hillock: a goroutine reached a step after its task was suspended, and could not wake it; use Job.Hold",
			job.logAttributes("error", err)...)
	}
}
