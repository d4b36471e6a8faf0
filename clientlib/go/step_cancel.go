// Which steps a cancellation ends, and when the handler gets their errors (rule 4 of "How a library replays" in the protocol).
//
//  1. Unless the handler marks its compensation, the steps that follow the first cancelled one run as usual.
//  2. So errors are held back while the task is being cancelled, until every branch has come to its next step. Otherwise the error of one
//     branch would let the others go on.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// cancellation is the part of steps that belongs to this file.
type cancellation struct {
	marked bool // the handler has called Job.Compensation

	gotFailure   bool // the handler has got the error of a step, of a child or of a message
	gotCancelled bool // the handler has got a cancellation
	firstCancel  int  // with gotCancelled: the position of the first Cancelled entry

	// The first step that was cancelled after a failure. Without a mark, nothing tells whether it was a compensation.
	inDoubt *stepState

	held     map[*heldCall]struct{}
	expected []*stepState // see missesFinishedStep; nil until it is first called
}

// turn is the order in which held calls go on. Failures and markers precede cancellations, so that the steps behind them are cancelled
// too. A task is warned about or stopped late, because each of the earlier turns can lead a branch to the step that is missed.
type turn uint8

const (
	turnOfOwedAttempts turn = iota
	turnOfFailures
	turnOfMarkers
	turnOfCancellations
	turnOfOpenWaits
	turnOfHandBack
	turnOfWarning
	turnOfStop
	turnOfContinue
)

func (t turn) awaitsUnreached() bool {
	return t == turnOfMarkers || t == turnOfOpenWaits || t == turnOfHandBack || t == turnOfWarning || t == turnOfStop
}

// heldCall waits until all other steps are at rest.
type heldCall struct {
	turn     turn
	position int // of the entry that has caused its error
	released wakeup
	isDue    bool // it was released because its turn has come

	stopping <-chan struct{} // ends the wait too; it can be nil
}

// Compensation returns a context for the steps that undo the task's work, such as a refund. Call it at the top of the handler.
//
// From this call on, a cancellation of the task ends every step that has another context, and never one that has this context or one
// derived from it. `hillock task cancel --tree` leaves out the children that you submit with it.
//
// Once such a Step or child has started, a replay must reach it before it goes forward. Otherwise the task becomes a dead letter.
//
// The context has the values of ctx, but ends only with the job. So the first error of an errgroup does not end it.
func (j *Job) Compensation(ctx context.Context) context.Context {
	s, err := j.openSteps("")
	if err != nil { // each step of this job returns that error
		return ctx
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.marked = true
	return &compensationContext{j.Context(), context.WithValue(context.WithoutCancel(ctx), compensationKey{}, s)}
}

// Uncancellable returns a context for steps that must finish and are no refund, such as the release of a lock.
//
// A cancellation of the task does not end a step that has this context or one derived from it. In every other way such a step is ordinary,
// and this call does not count as one of Compensation. A step that has both is a compensation. It needs a broker of version 0.7.0.
//
// The context has the values of ctx, but ends only with the job.
func (j *Job) Uncancellable(ctx context.Context) context.Context {
	s, err := j.openSteps("")
	if err != nil { // each step of this job returns that error
		return ctx
	}
	return &compensationContext{j.Context(), context.WithValue(context.WithoutCancel(ctx), uncancellableKey{}, s)}
}

type (
	compensationKey  struct{}
	uncancellableKey struct{}
)

type compensationContext struct {
	context.Context // of the job
	values          context.Context
}

// Value falls back to the job's context, where context.Cause finds the reason for its end.
func (c *compensationContext) Value(key any) any {
	if value := c.values.Value(key); value != nil {
		return value
	}
	return c.Context.Value(key)
}

// mustCancel reports whether a step that has no outcome and no running attempt ends as Cancelled. It decides that once for each step.
func (s *steps) mustCancel(state *stepState) bool {
	switch {
	case !s.cancelling || state.spared || state.uncancellable || state.kind == wire.StepKindClose:
		return false
	case state.doomed:
	case s.marked:
		state.spared = state.compensation
	default:
		state.spared = s.gotCancelled && !state.wasScheduledBefore(s.firstCancel)
	}
	return !state.spared && !state.owed
}

func (state *stepState) wasScheduledBefore(position int) bool {
	return state.scheduled > 0 && state.scheduled < position
}

// mayBeCancelled is an estimate of mustCancel for a step that this delivery has not reached.
func (s *steps) mayBeCancelled(state *stepState) bool {
	return s.cancelling && (s.cancelledAt == 0 || state.wasScheduledBefore(s.cancelledAt))
}

// cancelled returns the error for a Cancelled outcome.
func (s *steps) cancelled(ctx context.Context, state *stepState, followsFailure bool) error {
	name, position := state.name, state.ended
	if s.cancelling {
		if err := s.holdBack(ctx, name, turnOfCancellations, position); err != nil {
			return err
		}
	}

	if followsFailure && !s.marked {
		s.inDoubt = orDefault(s.inDoubt, state)
	}

	s.gotCancelled = true
	for _, candidate := range []int{position, s.cancelledAt} {
		if candidate > 0 {
			s.firstCancel = min(orDefault(s.firstCancel, candidate), candidate)
		}
	}
	return &Error{Code: ErrCancelled, Message: fmt.Sprintf("the task was cancelled at step %q", name), origin: fromJournal}
}

// doubt returns the error that asks an operator to look at the step in doubt, if the handler has only passed on a stored error.
func (s *steps) doubt(err error) *Error {
	if s.inDoubt == nil || !isFromJournal(err) {
		return nil
	}

	remedy := "a retry from this step runs it and all later steps"
	if slices.Contains(s.redrivable, s.inDoubt) {
		remedy = "a retry runs all remaining steps"
	}
	return stopAt(s.inDoubt.name, "cancelled_after_failure", "the task was cancelled here after the function had caught a failure, "+
		"so this step may be a compensation that has not run; %s", remedy)
}

// isFromJournal reports whether err is a cancellation or a failure that every replay would return again, or wraps one.
func isFromJournal(err error) bool {
	return errors.Is(err, ErrCancelled) || causeOf(err).Reason != ""
}

// failure returns the error of a finished step once the handler may get it. It is called without s.mu.
func (s *steps) failure(ctx context.Context, name string, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if refused := s.holdBackFailure(ctx, name); refused != nil {
		return refused
	}
	s.gotFailure = true
	return err
}

// holdBackFailure follows a step that has returned.
func (s *steps) holdBackFailure(ctx context.Context, name string) error {
	if !s.cancelling {
		return nil
	}
	s.active++
	defer s.leave()
	return s.holdBack(ctx, name, turnOfFailures, s.states[name].ended)
}

// holdBack releases s.mu until it is the caller's turn, or ctx has ended. It fails only if all steps are refused.
func (s *steps) holdBack(ctx context.Context, name string, turn turn, position int) error {
	return s.hold(ctx, name, &heldCall{turn: turn, position: position})
}

func (s *steps) hold(ctx context.Context, name string, call *heldCall) error {
	if err := s.refusal(); err != nil {
		return err
	}
	if s.held == nil {
		s.held = map[*heldCall]struct{}{}
	}

	call.released = newWakeup()
	s.held[call] = struct{}{}
	s.waiting++
	s.rest(name)
	s.unlocked(func() {
		select {
		case <-call.released:
		case <-call.stopping:
		case <-ctx.Done():
		case <-s.job.Context().Done():
		}
	})
	s.waiting--
	delete(s.held, call)
	return s.refusal()
}

func (s *steps) nextTurn() turn {
	next := turnOfContinue
	for call := range s.held {
		next = min(next, call.turn)
	}
	return next
}

// releaseNextTurn lets the held calls go on whose turn comes first.
func (s *steps) releaseNextTurn() {
	next := s.nextTurn()
	for first := s.firstHeld(); s.cancelling && !next.awaitsUnreached() && s.missesFinishedStep(first); {
		s.expected = s.expected[1:] // the handler may no longer have that step, so later errors do not wait for it again
	}

	for call := range s.held {
		if call.turn == next {
			call.isDue = true
			call.released.fire()
			delete(s.held, call)
		}
	}
	s.moves++
}

// errorPatience returns how long all steps must have been at rest before held errors are returned.
func (s *steps) errorPatience() time.Duration {
	// These turns come once in a delivery, and decide which steps run. A busy machine can delay a goroutine for longer than the quiet ticks.
	// With a mark, a late step is cancelled all the same, unless it was cut off.
	next, isOrderIrrelevant := s.nextTurn(), s.marked && !s.wasCutOff
	isDecisive := next == turnOfOwedAttempts || (next == turnOfCancellations && !s.gotCancelled && !isOrderIrrelevant)

	switch {
	case s.holds > 0:
		return s.patienceLimit(patienceMax)
	case s.wasLate || s.missesBranch():
		return s.patienceLimit(min(s.latePatience(), patienceMax))
	case isDecisive:
		return s.patienceLimit(patienceMin)
	}
	return 0
}

// firstHeld returns the position of the earliest entry that has caused a held error.
func (s *steps) firstHeld() int {
	first := math.MaxInt
	for call := range s.held {
		first = min(first, call.position)
	}
	return first
}

// missesBranch reports whether this delivery has not reached a step that began before the held errors. Such a step cannot compensate for
// them, so its branch is late.
func (s *steps) missesBranch() bool {
	first := s.firstHeld()
	for state := range s.unreached {
		if state.wasScheduledBefore(first) {
			return true
		}
	}
	return s.missesFinishedStep(first)
}

// missesFinishedStep keeps the finished steps in the order in which they began, so that many errors cost only one pass over the journal.
func (s *steps) missesFinishedStep(before int) bool {
	if s.expected == nil {
		s.expected = []*stepState{}
		for _, state := range s.states {
			if state.outcome != nil && !state.used {
				s.expected = append(s.expected, state)
			}
		}
		slices.SortFunc(s.expected, func(a, b *stepState) int { return a.began - b.began })
	}

	for len(s.expected) > 0 && s.expected[0].used {
		s.expected = s.expected[1:]
	}
	return len(s.expected) > 0 && s.expected[0].began < before
}
