// Which steps a cancellation ends, and when the handler gets their errors (rule 4 of "How a library replays" in the protocol).
//
//  1. Unless the handler marks its compensation, the errors that it has got show whether it is compensating.
//  2. So errors are held back while the task is being cancelled, until every branch has come to its next step. Otherwise the error of one
//     branch would let the others go on.

package hillock

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// Without a mark, a loop that catches failures looks like a compensation. These limits make sure that it stops.
const (
	compensationSteps = 5  // a failure is forgotten after so many steps in a row have succeeded before a Cancel
	sparedMax         = 20 // failures delay a Cancel by so many steps, plus one for each step that may need undoing
	undoableMax       = 30 // more of those do not count, so that a long loop stops too
)

// cancellation is the part of steps that belongs to this file.
type cancellation struct {
	marked bool // the handler has called Job.Compensation

	failed       bool // the handler has got a failure, which is not forgotten yet
	gotCancelled bool // the handler has got a cancellation
	firstCancel  int  // with gotCancelled: the position of the first Cancelled entry

	// With failed: the pattern of the step that returned the first failure. Later ones may belong to a compensation, which can loop too.
	failedPattern string

	successesSinceFailure int
	sparedSteps           int // those that have ended after both a failure and the Cancel in force
	successes             int // of all other steps
	undoable              int // those successes that precede the latest failure

	failedIn       string // the goroutine that has got the first failure, or ""
	parallel       bool   // steps have overlapped, or one has followed that failure in another goroutine
	cancelCameLate bool   // that failure was not held back, because the Cancel was read after it

	held     map[*heldCall]struct{}
	expected []*stepState // see missesFinishedStep; nil until it is first called
}

// turn is the order in which held calls go on.
type turn uint8

const (
	turnOfOwedAttempts turn = iota
	turnOfFailures
	turnOfCancellations
	turnOfContinue
)

// heldCall waits until all other steps are at rest.
type heldCall struct {
	turn     turn
	position int // of the entry that has caused its error
	released wakeup
}

// Compensation returns a context for the steps that undo the task's work, such as a refund. Call it at the top of the handler.
//
// From this call on, a cancellation of the task ends every step that has another context, and never one that has this context or one
// derived from it. `hillock task cancel --tree` leaves out the children that you submit with it.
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

type compensationKey struct{}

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

// isOpenEnded reports whether a step of this kind can wait for any length of time with no work going on.
func isOpenEnded(kind wire.StepKind) bool {
	return kind == wire.StepKindSleep || kind == wire.StepKindReceive || kind == wire.StepKindRace
}

var numberOrUUID = regexp.MustCompile(`[0-9a-fA-F-]{32,}|[0-9]+`)

// patternOf returns a name without its numbers and UUIDs. It is the same in each round of a loop.
func patternOf(name string) string { return numberOrUUID.ReplaceAllLiteralString(name, "0") }

// repeatsFailedStep reports whether a step is the next round of a loop that has caught the failure.
func (s *steps) repeatsFailedStep(name string) bool {
	return s.failed && patternOf(name) == s.failedPattern
}

// noteOutcome is called before the handler gets an outcome other than Cancelled.
func (s *steps) noteOutcome(state *stepState) {
	isDone := state.outcome.State == wire.TaskStateDone
	underThisCancel := state.afterCancel && state.ended > s.redrivenAt
	if s.failed && underThisCancel {
		s.sparedSteps++
	} else if isDone {
		s.successes++
	}

	if isDone && !state.afterCancel {
		s.successesSinceFailure++
	}
	if s.hasMovedOn(state) {
		s.failed = false
	}
}

// hasMovedOn reports whether the outcome of this step shows that the handler does not compensate for its failure.
func (s *steps) hasMovedOn(state *stepState) bool {
	if isOpenEnded(state.kind) {
		return s.active == 1
	}
	isLoop := s.successesSinceFailure >= compensationSteps || s.repeatsFailedStep(state.name)
	return state.outcome.State == wire.TaskStateDone && !s.parallel && isLoop
}

// mustCancel reports whether a step that has no outcome and no running attempt ends as Cancelled. It decides that once for each step.
func (s *steps) mustCancel(state *stepState) bool {
	switch {
	case !s.cancelling || state.spared || state.kind == wire.StepKindClose:
		return false
	case s.marked:
		state.spared = state.compensation
	default:
		mayCompensate := s.failed && s.sparedSteps < sparedMax+min(s.undoable, undoableMax)
		followsFailure := mayCompensate && !isOpenEnded(state.kind) && !s.repeatsFailedStep(state.name)
		followsCancellation := s.gotCancelled && !state.wasScheduledBefore(s.firstCancel)
		state.spared = followsFailure || followsCancellation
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

// noteParallelCall looks for signs of a second branch when a step is called. Naming a goroutine is slow, so it needs a failure first.
func (s *steps) noteParallelCall() {
	s.parallel = s.parallel || s.active > 1 || (s.failedIn != "" && s.failedIn != goroutineName())
}

// needsReplay reports whether it is unknown which branches are compensating. A replay finds that out, because it holds the failure back.
func (s *steps) needsReplay() bool { return s.cancelCameLate && s.parallel }

// cancelled returns the error for a Cancelled outcome at this position.
func (s *steps) cancelled(ctx context.Context, name string, position int) error {
	if s.cancelling {
		if err := s.holdBack(ctx, name, turnOfCancellations, position); err != nil {
			return err
		}
	}

	s.gotCancelled = true
	for _, candidate := range []int{position, s.cancelledAt} {
		if candidate > 0 {
			s.firstCancel = min(orDefault(s.firstCancel, candidate), candidate)
		}
	}
	return &Error{Code: ErrCancelled, Message: fmt.Sprintf("the task was cancelled at step %q", name), origin: fromJournal}
}

// failure returns the error of a finished step once the handler may get it. It is called without s.mu.
func (s *steps) failure(ctx context.Context, name string, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if refused := s.holdBackFailure(ctx, name); refused != nil {
		return refused
	}
	s.noteFailure(name)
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

func (s *steps) noteFailure(name string) {
	s.successesSinceFailure, s.undoable = 0, s.successes
	if !s.failed {
		s.failed, s.failedPattern = true, patternOf(name)
	}
	if s.failedIn == "" {
		s.failedIn = goroutineName()
	}
}

// holdBack releases s.mu until it is the caller's turn, or ctx has ended. It fails only if all steps are refused.
func (s *steps) holdBack(ctx context.Context, name string, turn turn, position int) error {
	if err := s.refusal(); err != nil {
		return err
	}
	if s.held == nil {
		s.held = map[*heldCall]struct{}{}
	}

	call := &heldCall{turn, position, newWakeup()}
	s.held[call] = struct{}{}
	s.waiting++
	s.rest(name)
	s.unlocked(func() {
		select {
		case <-call.released:
		case <-ctx.Done():
		case <-s.job.Context().Done():
		}
	})
	s.waiting--
	delete(s.held, call)
	return s.refusal()
}

// releaseNextTurn lets the held calls go on whose turn comes first.
func (s *steps) releaseNextTurn() {
	for first := s.firstHeld(); s.cancelling && s.missesFinishedStep(first); {
		s.expected = s.expected[1:] // the handler may no longer have that step, so later errors do not wait for it again
	}

	next := turnOfContinue
	for call := range s.held {
		next = min(next, call.turn)
	}
	for call := range s.held {
		if call.turn == next {
			call.released.fire()
			delete(s.held, call)
		}
	}
	s.moves++
}

// errorPatience returns how long all steps must have been at rest before held errors are returned.
func (s *steps) errorPatience() time.Duration {
	switch {
	case s.holds > 0:
		return s.patienceLimit(patienceMax)
	case s.wasLate || s.missesBranch():
		return s.patienceLimit(min(s.latePatience(), patienceMax))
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
