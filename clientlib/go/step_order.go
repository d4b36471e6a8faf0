// Returning stored outcomes in the order in which they were stored, so that a lock admits the goroutines as it did then. Otherwise one
// could wait inside the lock for a compensation that needs it (rule 11 of "How a library replays" in the protocol).
//
// A step that awaits its turn is not at rest, so nothing is judged or suspended meanwhile.

package hillock

import (
	"context"
	"math"
	"slices"
	"time"
)

const gapPatience = time.Second // in which a goroutine can come to the step whose outcome is next

// firstOrder is the part of steps that belongs to this file.
type firstOrder struct {
	isOrdered     bool
	queue         []*stepState // the steps whose outcomes have not been returned
	queued        map[*stepState]bool
	turns         map[*stepState]awaitedTurn // those of them that were called
	lastGoroutine string                     // it has got the latest outcome
	isTicking     bool
	hasSkipped    bool
	orderedSince  time.Time
}

type awaitedTurn struct {
	goroutine string
	released  wakeup
}

// loadOrder follows listUnreached.
func (s *steps) loadOrder() {
	mayBeLast := s.job.LastAttempt() || s.job.from.last || orZero(s.job.from.head).SenderRetries // a second replay would not get cut_off
	s.isOrdered = s.wasCutOff || mayBeLast || s.isDryRun
	if !s.isOrdered || len(s.missing.compensations) == 0 {
		return
	}

	s.queued, s.turns, s.orderedSince = map[*stepState]bool{}, map[*stepState]awaitedTurn{}, time.Now()
	for name := range s.missing.finished {
		if state := s.states[name]; state != nil && state.outcome != nil {
			s.queue, s.queued[state] = append(s.queue, state), true
		}
	}
	slices.SortFunc(s.queue, func(a, b *stepState) int { return a.ended - b.ended })
}

// deservesSecondReplay reports whether a lock that has admitted the goroutines in another order may keep one from its compensation.
func (s *steps) deservesSecondReplay() bool { return len(s.missing.compensations) > 0 && !s.isOrdered }

// putBack ends the delivery like a hand-over, but without a suspension. So the next delivery has cut_off, and is ordered.
func (s *steps) putBack() error {
	s.isPutBack = true
	s.suspendWithoutDelay(s.arrivals)
	return s.refused
}

// awaitTurn releases s.mu until the handler may get the step's outcome, or ctx has ended.
func (s *steps) awaitTurn(ctx context.Context, state *stepState) error {
	if !s.queued[state] || len(s.missing.compensations) == 0 {
		return nil
	}

	turn := awaitedTurn{goroutineName(), newWakeup()}
	s.turns[state] = turn
	if state == s.queue[0] && turn.goroutine == s.lastGoroutine {
		s.passFirst()
		return nil
	}

	if !s.isTicking {
		s.isTicking = true
		go s.keepTicking()
	}
	s.unlocked(func() {
		select {
		case <-turn.released:
		case <-ctx.Done():
		}
	})
	return s.refusal()
}

func (s *steps) passFirst() {
	state := s.queue[0]
	if turn, found := s.turns[state]; found {
		s.lastGoroutine = turn.goroutine
		turn.released.fire()
	}

	s.queue = s.queue[1:]
	delete(s.queued, state)
	delete(s.turns, state)
}

func (s *steps) isFirstCalled() bool {
	_, found := s.turns[s.queue[0]]
	return found
}

func (s *steps) isOrderInForce() bool {
	hasTime := time.Since(s.orderedSince) < s.patienceLimit(math.MaxInt64)
	return len(s.turns) > 0 && len(s.missing.compensations) > 0 && s.refusal() == nil && hasTime
}

// patienceForGap is for a step that has not been called. If the code has changed, many may be missing, so only one is awaited.
func (s *steps) patienceForGap() time.Duration {
	switch {
	case s.hasSkipped:
		return 0
	case s.holds > 0:
		return patienceMax
	}
	return gapPatience
}

// keepTicking gives another goroutine its outcome only after some ticks in which none was returned. It is called without s.mu.
func (s *steps) keepTicking() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for quiet, before := 0, len(s.queue); s.isOrderInForce(); quiet++ {
		switch {
		case len(s.queue) != before:
			quiet, before = 0, len(s.queue)
		case quiet < quietTicks:
		case s.isFirstCalled():
			s.passFirst()
		case time.Duration(quiet)*quietTick >= s.patienceForGap():
			for s.hasSkipped = true; !s.isFirstCalled(); {
				s.passFirst()
			}
		}
		s.unlocked(func() { time.Sleep(quietTick) })
	}

	for len(s.turns) > 0 {
		s.passFirst()
	}
	s.isTicking = false
}
