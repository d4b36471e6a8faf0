// Handing a task back whose journal newer code has extended behind a version marker (rule 11 of "How a library replays" in the protocol).

package hillock

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	handBackDelay    = 500 * time.Millisecond // it doubles with each hand-back in a row, and so does the patience before it
	handBackDelayMax = time.Hour

	uncountedDelayMax = 16 * time.Second // at a broker before version 0.7.0, where ordinary deliveries count as hand-backs
	pauseFactor       = 4
)

// longWaits keeps the tasks that wait for newer code from filling the slots of a handler. After a long wait in vain, it has none for
// pauseFactor times as long.
type longWaits struct {
	mu        sync.Mutex
	pauseEnds time.Time
}

func (w *longWaits) areAllowed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !time.Now().Before(w.pauseEnds)
}

func (w *longWaits) pauseAfter(waited time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if end := time.Now().Add(pauseFactor * waited); end.After(w.pauseEnds) {
		w.pauseEnds = end
	}
}

// newerCode is the part of steps that belongs to this file.
type newerCode struct {
	unasked      stepSet // the version markers that are true, until the handler asks for them
	firstUnasked int     // the position of the first of them, or math.MaxInt
	reachedBegan int     // the latest position at which a reached step of an earlier delivery began, or 0
	workBegan    int     // the same for all Runs and Children that a replay must reach
	reachedEnded int     // the latest position of the outcome of a reached step that is no marker, or 0
	isHandedBack bool

	groupFirst, groupLast int // the first and last position at which those steps began that were reached since no step was active, or 0
	markerInGroup         int // the position of the first unasked marker, if it lay between those two

	hasOverlap  bool      // two steps have been active at once
	fitsMarkers bool      // the unasked markers may be those of this code, so they hold up no step
	heldSince   time.Time // when the first step began to wait for a marker
	mayWaitLong bool      // decided at that time
}

// listMarkers follows listUnreached.
func (s *steps) listMarkers() {
	s.unasked = stepSet{}
	for name, state := range s.states {
		if isMarker(name) && string(orZero(state.outcome).Value) == "true" {
			s.unasked[name] = state.began
		}
	}
	s.firstUnasked = orDefault(s.unasked[s.unasked.first()], math.MaxInt)

	for name, began := range s.missing.all {
		if s.isWork(name) {
			s.workBegan = max(s.workBegan, began)
		}
	}
}

// isWork is for an unreached step. Of those that a repair has removed, a replay must reach only Runs and Children.
func (s *steps) isWork(name string) bool {
	return s.states[name] == nil || s.states[name].hasAttempts()
}

// reachMarker notes that the handler has asked for this name.
func (s *steps) reachMarker(name string) {
	if _, found := s.unasked[name]; found {
		delete(s.unasked, name)
		s.firstUnasked = orDefault(s.unasked[s.unasked.first()], math.MaxInt)
	}
}

// joinGroup notes where a reached step of an earlier delivery began.
func (s *steps) joinGroup(began int) {
	s.groupFirst, s.groupLast = min(orDefault(s.groupFirst, began), began), max(s.groupLast, began)
	if s.groupFirst < s.firstUnasked && s.firstUnasked < s.groupLast {
		s.markerInGroup = s.firstUnasked
	}
}

// newerThan returns the position after which a Run or Child can only be one of newer code.
func (s *steps) newerThan() int { return max(s.firstUnasked, s.reachedBegan) }

// isOfNewerCode needs no search. A reached step raises newerThan to its own position, so the last Run or Child beyond that is unreached.
func (s *steps) isOfNewerCode() bool {
	return s.workBegan > s.newerThan() && !s.fitsMarkers && !s.mayPass()
}

// mayBeReordered reports whether the marker may be in a branch of this code, behind a lock that a held step keeps.
func (s *steps) mayBeReordered() bool {
	first, marker := s.missing.all[s.missing.all.first()], s.firstUnasked
	wasOpenBeside := (s.reachedBegan < marker && marker < s.reachedEnded) || s.reachedEnded >= s.workBegan
	isInBranch := wasOpenBeside || marker == s.markerInGroup
	return isInBranch || first < marker || (s.hasOverlap && first < s.reachedBegan)
}

// awaitMarkers returns nil when a step without an entry may start or be cancelled.
func (s *steps) awaitMarkers(ctx context.Context, state *stepState) error {
	for s.isOfNewerCode() {
		if ctx.Err() != nil {
			return s.interrupted(ctx, state)
		}
		state.doomed = s.mustCancel(state) // decided now, because other branches get their cancellations meanwhile
		if s.heldSince.IsZero() {
			s.heldSince, s.mayWaitLong = time.Now(), s.client == nil || s.job.from.handler.longWaits.areAllowed()
		}

		call := &heldCall{turn: turnOfHandBack, position: math.MaxInt}
		if err := s.hold(ctx, state.name, call); err != nil {
			return err
		}
		if !call.isDue || !s.isOfNewerCode() {
			continue
		}
		if s.fitsMarkers = s.mayBeReordered() && !s.workerIsStopping(); !s.fitsMarkers {
			s.handBack()
			return s.refused
		}
	}
	return nil
}

func (s *steps) handBackGrowth() time.Duration { return 1 << min(s.delivery.handBacks, 20) }

// patienceForMarker returns how long the branches get to ask for the marker.
func (s *steps) patienceForMarker() time.Duration {
	switch {
	case s.workerIsStopping():
		return 0
	case s.holds > 0 && s.waitsLong():
		return s.patienceLimit(holdBeforeStop)
	case s.holds > 0:
		return s.patienceLimit(patienceMax)
	case s.waitsLong():
		return s.patienceLimit(min(patienceMin*s.handBackGrowth(), holdBeforeStop))
	}
	return s.patienceLimit(patienceMin)
}

func (s *steps) waitsLong() bool {
	return s.mayWaitLong && (s.holds > 0 || s.delivery.handBacks > 0) && !s.mayBeReordered()
}

// handBack suspends the task. Its lines of no kind make the broker keep a cut-off.
func (s *steps) handBack() {
	work := stepSet{}
	for name, began := range s.missing.all {
		if s.isWork(name) {
			work[name] = began
		}
	}

	if s.client != nil && s.waitsLong() {
		s.job.from.handler.longWaits.pauseAfter(min(time.Since(s.heldSince), s.patienceForMarker()))
	}

	delayMax := handBackDelayMax
	if !s.journal.hasSteps4() {
		delayMax = uncountedDelayMax
	}
	delay := toMilliseconds(min(handBackDelay*s.handBackGrowth(), delayMax))
	if s.client == nil && patienceMin*s.handBackGrowth() >= patienceMax { // a TestWorker would skip the delays for ever
		delay = wire.NoDeadline
	}

	s.handingOver, s.suspended = true, wire.StepSuspend{DelayMs: delay, Arrivals: uint32(s.arrivals)}
	s.lines = fmt.Sprintf("%d%s\n%[1]d%[3]s\n", wire.StepKindNone, work.firstAfter(s.newerThan()), s.unasked.first())
	s.isHandedBack = true
	s.endDelivery()
}
