// Steps that wait, and when their task suspends.
//
//  1. The task suspends only while every active step is parked. Whatever may end a wait unparks all of them first, so the suspension
//     never counts an arrival that a step has not looked at.
//  2. While steps wait in the worker, one goroutine reads the journal for all of them.

package hillock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	shortWait    = time.Second // a wait with less time left stays in the worker
	pollInterval = 500 * time.Millisecond
	linesMax     = 1024 // bytes that tell the broker what a task waits for

	// Parallel branches get this many ticks to begin their next step. A stall of the whole process counts as only one.
	quietTicks = 5
	quietTick  = 2 * time.Millisecond
)

// errSuspended is the cause with which the context of a suspended job ends.
var errSuspended = &Error{Code: ErrAgain, Message: ErrSuspended.Error(), cause: ErrSuspended}

type stepWait struct {
	state    *stepState
	topics   []string    // of the messages that end the wait
	first    wire.Step   // the Scheduled entry to store if there is none yet
	arrived  func() bool // reports whether the journal has what the step waits for; nil if only its deadline ends the wait
	children func() int  // returns how many more children must end; nil unless it waits for children
}

func oneChild() int { return 1 }

// waits is the part of steps that belongs to this file.
type waits struct {
	parked     map[*stepWait]context.Context
	news       chan struct{} // closed by wakeAll
	idle       wakeup        // tells supervise that every active step may be parked
	moves      int           // counts the steps that have parked or returned
	waiting    int           // calls of wait, pause and holdBack that have not returned
	supervised bool
	suspended  wire.StepSuspend
	lines      string
}

func newWaits() waits {
	return waits{parked: map[*stepWait]context.Context{}, news: make(chan struct{}), idle: newWakeup()}
}

// wakeAll makes the parked steps check their conditions, and also those that wait for unreached steps.
func (s *steps) wakeAll() {
	s.wakeBlocked()
	if len(s.parked) > 0 {
		clear(s.parked)
		close(s.news)
		s.news = make(chan struct{})
	}
}

// resting returns the number of active calls that are parked or held back.
func (s *steps) resting() int { return len(s.parked) + len(s.held) }

func (s *steps) moved() {
	if s.moves++; s.resting() == s.active {
		s.idle.fire()
	}
}

// rest follows a step that has become parked or held.
func (s *steps) rest(name string) {
	if s.moved(); !s.supervised {
		s.supervised = true
		go s.supervise(name)
	}
}

// wait returns nil when the step's condition holds, its deadline has passed, or it has got the outcome Cancelled.
func (s *steps) wait(ctx context.Context, w *stepWait) error {
	state := w.state
	s.waiting++
	defer func() { s.waiting-- }()
	for due, checked := false, false; ; {
		if err := s.admit(ctx, state); err != nil || state.outcome != nil {
			return err
		}

		if state.scheduled == 0 {
			due = w.first.Ref == 0
		} else if !state.deadline.IsZero() && !s.now().Before(state.deadline) {
			due = true
		}
		var err error
		switch {
		case w.arrived != nil && w.arrived(), due && (checked || w.arrived == nil):
			return nil
		case ctx.Err() != nil:
			return s.interrupted(ctx, state)
		case due: // a message wins over a timeout
			checked, err = true, s.readOn(state.name)
		case state.scheduled == 0:
			err = s.store(state, w.first)
		default:
			due = s.park(ctx, w)
		}
		if err != nil {
			return err
		}
	}
}

// park releases s.mu until something has changed, and reports whether the deadline has come.
func (s *steps) park(ctx context.Context, w *stepWait) (due bool) {
	var deadline <-chan time.Time
	if !w.state.deadline.IsZero() {
		left := w.state.deadline.Sub(s.now())
		if s.client == nil { // the clock of a TestWorker moves only at a suspension, so that should come first
			left = max(left, shortWait)
		}
		timer := time.NewTimer(left)
		defer timer.Stop()
		deadline = timer.C
	}
	s.parked[w] = ctx
	defer delete(s.parked, w)
	s.rest(w.state.name)

	news, stopping := s.news, s.stopping
	if s.handingOver {
		stopping = nil
	}
	s.unlocked(func() {
		select {
		case <-deadline:
			due = true
		case <-news:
		case <-stopping:
		case <-ctx.Done():
		case <-s.job.Context().Done():
		}
	})
	return due
}

// supervise acts whenever all steps have come to rest, and until then looks for arrivals. It is called without s.mu.
func (s *steps) supervise(name string) {
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for quiet, moves := 0, s.moves; s.waiting > 0 && s.refused == nil; {
		if moves != s.moves {
			quiet, moves = 0, s.moves
		}
		polling := false
		switch atRest := s.isAtRest(); {
		case atRest && quiet >= quietTicks && time.Duration(quiet)*quietTick >= s.patience():
			s.endRest()
		case atRest:
			ticks := 1 + quiet/16 // a long patience needs no precision
			s.unlocked(func() { time.Sleep(time.Duration(ticks) * quietTick) })
			quiet += ticks
			select {
			case <-poll.C:
				polling = true
			default:
			}
		default:
			s.unlocked(func() {
				select {
				case <-poll.C:
					polling = true
				case <-s.idle:
				}
			})
		}
		_ = s.read(name, func() bool { return polling && s.waiting > 0 && s.refused == nil }) // an error refuses all steps
	}
	s.supervised = false
}

// isAtRest reports whether endRest is due, if nothing moves for a while.
func (s *steps) isAtRest() bool {
	wouldWait := len(s.held) == 0 && !s.handingOver
	if s.resting() < s.active || s.resting() == 0 || (wouldWait && s.holds > 0) {
		return false
	}

	soon := s.now()
	if wouldWait && s.client != nil { // a TestWorker skips short waits too
		soon = soon.Add(shortWait)
	}
	for w, ctx := range s.parked {
		if ctx.Err() != nil || (!w.state.deadline.IsZero() && w.state.deadline.Before(soon)) {
			return false
		}
	}
	return true
}

func (s *steps) endRest() {
	switch {
	case len(s.held) > 0:
		s.releaseNextTurn()
	case s.handingOver:
		s.suspendWithoutDelay(s.arrivals)
	default:
		s.suspend()
	}
}

func (s *steps) suspend() {
	s.suspended = wire.StepSuspend{DelayMs: wire.NoDeadline, Arrivals: uint32(s.arrivals)}
	var topics, others []string
	waits := s.unreachedWaits()
	for w := range s.parked {
		waits = append(waits, w)
	}
	if s.isOverdue() {
		s.suspended.DelayMs = s.recheckDelay()
	}
	for _, w := range waits {
		if deadline := w.state.deadline; !deadline.IsZero() && (w.state.used || deadline.After(s.now())) {
			s.suspended.DelayMs = min(s.suspended.DelayMs, toMilliseconds(deadline.Sub(s.now())))
		}
		if w.children != nil {
			missing := uint32(w.children())
			s.suspended.Children = min(orDefault(s.suspended.Children, missing), missing)
		}
		for _, topic := range w.topics {
			topics = append(topics, fmt.Sprintf("%d%s\n", wire.StepKindReceive, topic))
		}
		if w.state.kind != wire.StepKindReceive {
			others = append(others, fmt.Sprintf("%d%s\n", w.state.kind, w.state.name))
		}
	}
	slices.Sort(topics)
	slices.Sort(others)
	if s.lines = strings.Join(slices.Compact(topics), ""); len(s.lines) > linesMax {
		s.lines = fmt.Sprintf("%d\n", wire.StepKindReceive) // every topic
	}
	for _, line := range others { // these only inform operators
		if len(s.lines)+len(line) <= linesMax {
			s.lines += line
		}
	}
	s.endDelivery()
	time.Sleep(quietTick) // a group of goroutines returns its first error, which should be that of a branch that has been interrupted
}

func (s *steps) endDelivery() {
	s.prepareSuspension()
	s.refuse(ErrSuspended)
	s.journal.stop(errSuspended)
	s.suspendedAt = time.Now()
}

func (s *steps) prepareSuspension() {
	item := wire.ReportItem{Verb: wire.ReportVerbRelease, Flags: wire.ReportFlagSuspend}
	s.suspension.Store(&report{ReportItem: item, data: wire.MarshalSuspend(s.suspended, s.lines)})
}
