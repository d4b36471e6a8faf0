// The stored steps that this delivery has not called yet. If a new step starts before they are reached, the handler has taken another way
// than in an earlier delivery. It would then ship an order that was refunded, or repeat a step that was renamed.

package hillock

import (
	"context"
	"fmt"
	"maps"
	"math"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	guardAdvice    = "restore the old code, or guard the change with hillock.Patched"
	holdBeforeStop = 5 * time.Minute // how long Job.Hold can keep a task from being stopped for its unreached steps
)

// stepSet has the position at which each of its steps began.
type stepSet map[string]int

func (set stepSet) hasAfter(position int) bool {
	for _, began := range set {
		if began > position {
			return true
		}
	}
	return false
}

// first returns the step that began first, or "".
func (set stepSet) first() string { return set.firstAfter(0) }

func (set stepSet) firstAfter(position int) (first string) {
	earliest := math.MaxInt
	for name, began := range set {
		if began > position && began < earliest {
			first, earliest = name, began
		}
	}
	return first
}

// changedCode is the part of steps that belongs to this file and to version markers.
type changedCode struct {
	missing   struct{ all, finished, compensations, dropped, notDone stepSet } // the unreached steps
	strict    bool
	hasWarned bool

	cancelledBegan int // the latest position at which a reached step with a Cancelled outcome began, or 0

	wasCutOff     bool // an earlier delivery may have ended in the middle of a step
	hasStoredStep bool // this one has added an entry other than a version marker

	isAfterTrueMarker bool // a version marker was true, and no Run or Child has been called since
	trueMarkers       int  // that the handler has asked for

	notedStep string // an earlier delivery has started it behind a marker, and has not stored its outcome

	dueWarning struct { // of the first step that has started without its warning
		starting string
		knownAt  int
	}
}

// StrictSteps turns strict mode on. Call it at the top of the handler. If a replay would start a new step although it has not reached a
// finished one, as after a rename, the task then becomes a dead letter. By default the worker logs a warning, and goes on.
func (j *Job) StrictSteps() {
	s, err := j.openSteps("")
	if err != nil { // each step of this job returns that error
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.strict = true
}

// listUnreached follows the first read of the journal.
func (s *steps) listUnreached() {
	m := &s.missing
	m.all, m.finished, m.compensations = stepSet{}, stepSet{}, stepSet{}
	m.dropped = maps.Clone(s.dropped)
	if s.notedStep != "" {
		m.all[s.notedStep] = s.position + 1
	}
	for name, state := range s.states {
		if state.excused || isMarker(name) {
			continue
		}

		m.all[name] = state.began
		if state.outcome != nil {
			m.finished[name] = state.began
		}
	}

	for name, began := range s.uncertain {
		m.all[name], m.finished[name] = began, began
	}
	for name, began := range s.compensations {
		m.all[name], m.compensations[name] = began, began
	}

	m.notDone = maps.Clone(m.all)
	maps.DeleteFunc(m.notDone, func(name string, _ int) bool {
		return orZero(orZero(s.states[name]).outcome).State == wire.TaskStateDone
	})
}

// reach notes the call of a step.
func (s *steps) reach(state *stepState) {
	name := state.name
	delete(s.missing.dropped, name) // no call waits for these
	state.cancelledBefore = s.cancelledBegan
	s.noteOutcome(state)

	wasNewer := s.isOfNewerCode()
	s.reachMarker(name)
	s.reachedBegan = max(s.reachedBegan, s.missing.all[name])
	delete(s.missing.notDone, name)
	if began, isStored := s.missing.all[name]; isStored {
		s.joinGroup(began)
	}

	wasLast := wasNewer && !s.isOfNewerCode()
	for _, set := range []stepSet{s.missing.all, s.missing.finished, s.missing.compensations} {
		if began, found := set[name]; found {
			delete(set, name)
			wasLast = wasLast || (len(s.held) > 0 && !set.hasAfter(began))
		}
	}

	if wasLast {
		// The pause lets this branch act on its outcome first, such as by ending the context of its group.
		time.AfterFunc(quietTicks*quietTick, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.wakeBlocked()
		})
	}
}

// noteOutcome is for a reached step. If it is cancelled, it has passed no check, so changed code may go on from it.
func (s *steps) noteOutcome(state *stepState) {
	if !isMarker(state.name) {
		s.reachedEnded = max(s.reachedEnded, state.ended)
	}
	if orZero(state.outcome).State == wire.TaskStateCancelled {
		s.cancelledBegan = max(s.cancelledBegan, state.began)
	}
}

// wakeBlocked makes the calls that wait for unreached steps look again.
func (s *steps) wakeBlocked() { s.wakeHeld(turn.awaitsUnreached) }

func (s *steps) wakeHeld(isWanted func(turn) bool) {
	for call := range s.held {
		if isWanted(call.turn) {
			call.released.fire()
			delete(s.held, call)
		}
	}
}

// passesCompensation leaves out the compensations that began before a Run with a failed attempt. Its delivery had gone on from them.
func (s *steps) passesCompensation(state *stepState) bool {
	return !state.compensation && s.missing.compensations.hasAfter(s.attempted[state.name])
}

// knownAt returns the position up to which a step is not new to the finished steps.
func (s *steps) knownAt(state *stepState) int {
	// A step that a repair has removed is not new to the steps before its outcome, which may have been open beside it.
	position, known := s.outcomes[state.name], s.outcomes[state.name]
	if !state.isNew {
		position, known = state.began, math.MaxInt
	}

	// Changed code may have come here through a cancelled step that began later.
	if state.hasAttempts() && state.cancelledBefore > position {
		return 0
	}
	return known
}

// isBlocked reports whether a step must not start yet.
func (s *steps) isBlocked(state *stepState) bool {
	return (s.passesFinishedStep(state) && !s.mayWarnLater()) || s.passesCompensation(state)
}

func (s *steps) passesFinishedStep(state *stepState) bool {
	known := s.knownAt(state)
	return known < math.MaxInt && !s.hasWarned && s.missing.finished.hasAfter(known)
}

// mayWarnLater reports whether the handler has gone past all unreached steps, which have succeeded. A wait could only spare a warning.
func (s *steps) mayWarnLater() bool {
	return !s.strict && len(s.missing.notDone) == 0 && !s.missing.all.hasAfter(s.reachedBegan)
}

// noteStart is for a step that is not blocked.
func (s *steps) noteStart(state *stepState) {
	if s.dueWarning.starting == "" && state.outcome == nil && s.passesFinishedStep(state) {
		s.dueWarning.starting, s.dueWarning.knownAt = state.name, s.knownAt(state)
	}
}

// giveDueWarning follows the end of the handler.
func (s *steps) giveDueWarning() {
	if finished := s.missing.finished.firstAfter(s.dueWarning.knownAt); s.dueWarning.starting != "" && finished != "" && !s.hasWarned {
		s.hasWarned = true
		s.unlocked(func() { s.journal.warnOfUnreached(finished, s.dueWarning.starting) })
	}
}

// mayPass reports whether an operator has named one of the unreached steps. They then cause only a warning.
func (s *steps) mayPass() bool {
	_, isUnreached := s.missing.all[s.delivery.passStep]
	return isUnreached
}

// missesDecisiveStep reports whether a step is unreached that would stop the task if a new one started now.
func (s *steps) missesDecisiveStep() bool {
	return len(s.missing.compensations) > 0 || (s.strict && len(s.missing.finished) > 0)
}

// giveWay lets the other branches reach such steps before an open wait ends, whose branch might take a lock that they need.
func (s *steps) giveWay(ctx context.Context, state *stepState) error {
	for state.outcome == nil && s.missesDecisiveStep() && ctx.Err() == nil {
		call := &heldCall{turn: turnOfOpenWaits, position: math.MaxInt, stopping: s.stopping}
		if err := s.hold(ctx, state.name, call); err != nil {
			return err
		}
		if err := s.admit(ctx, state); err != nil || call.isDue {
			return err
		}
	}
	return nil
}

// awaitUnreached returns nil when a step may start, or has got the outcome Cancelled.
func (s *steps) awaitUnreached(ctx context.Context, state *stepState) error {
	for state.outcome == nil && s.isBlocked(state) {
		if err := s.awaitUnreachedOnce(ctx, state); err != nil {
			return err
		}
		if err := s.admit(ctx, state); err != nil {
			return err
		}
	}

	s.noteStart(state)
	return nil
}

// awaitUnreachedOnce gives the other branches the time to reach their stored steps. If they do not, it warns or stops the task.
func (s *steps) awaitUnreachedOnce(ctx context.Context, state *stepState) error {
	if ctx.Err() != nil {
		return s.interrupted(ctx, state)
	}

	call := &heldCall{turn: turnOfWarning, position: math.MaxInt}
	if (s.strict && !s.mayPass()) || s.passesCompensation(state) {
		call.turn = turnOfStop
	}
	if !state.owed && !state.keepsCutOff { // the broker would forget the cut-off at a hand-over
		call.stopping = s.stopping
	}
	if err := s.hold(ctx, state.name, call); err != nil || !call.isDue || !s.isBlocked(state) {
		return err
	}

	instead, finished := fmt.Sprintf("goes on to step %q", state.name), s.missing.finished.firstAfter(s.knownAt(state))
	switch {
	case s.passesCompensation(state):
		return s.refuse(missedCompensation(s.missing.compensations.firstAfter(s.attempted[state.name]), instead))
	case s.strict && !s.mayPass():
		return s.refuse(stopAt(finished, "step_unreached", "it has run, but the function now %s without reaching it; "+
			"restore the old code or guard the change with hillock.Patched, and then retry the task", instead))
	}

	s.hasWarned = true
	s.unlocked(func() { s.journal.warnOfUnreached(finished, state.name) })
	return nil
}

func missedCompensation(name, instead string) *Error {
	return stopAt(name, "compensation_unreached", "this compensation has started, but the function now %s "+
		"without reaching it; check its effect, and then retry the task from an earlier step or delete it", instead)
}

func unreachedWarning(finished, starting string) string {
	return fmt.Sprintf("step %q starts although the stored step %q was not reached; if it was renamed, its work is done twice. "+
		"Guard such a change with hillock.Patched", starting, finished)
}

// patienceForUnreached returns how long the branches get to reach their stored steps. A dead letter must not come from a slow machine.
func (s *steps) patienceForUnreached() time.Duration {
	stops := s.nextTurn() == turnOfStop
	switch {
	case len(s.missing.all) == 0:
		return 0
	case s.holds > 0 && stops:
		return s.patienceLimit(holdBeforeStop)
	case s.holds > 0, stops && s.client != nil:
		return s.patienceLimit(patienceMax)
	}
	return s.patienceLimit(patienceMin)
}
