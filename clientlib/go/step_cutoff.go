// Steps that an earlier delivery may have left in the middle of an attempt (rule 4 of "How a library replays" in the protocol).
//
// Such a step may have had its effect, which the handler can undo only if it learns of it. So the step gets one attempt in spite of a
// Cancel. It also gets it in a worker that is stopping, because the broker forgets the cut when the task suspends.

package hillock

import "context"

// cutOff is the part of steps that belongs to this file.
type cutOff struct {
	mayBeCutOff  bool // the broker has said so, and no attempt of this delivery has ended
	hadCancelled bool // earlier deliveries have left a Cancelled outcome

	hasEndedAttempt bool
}

// awaitOwedAttempt decides whether a step that has just been called is owed an attempt.
func (s *steps) awaitOwedAttempt(ctx context.Context, state *stepState) error {
	if !state.hasAttempts() || state.deadline.After(s.now()) {
		return nil
	}

	state.keepsCutOff = s.delivery.cutOffForMarkers && !s.hasEndedAttempt
	if !s.mayBeCutOff {
		return nil
	}

	followsCancellation := state.began == 0 && (s.hadCancelled || s.gotCancelled)
	if state.owed = !followsCancellation; !state.owed {
		return nil
	}
	if err := s.readIfStale(state.name); err != nil || !s.cancelling {
		return err
	}

	// A quick attempt could end before another goroutine has called its step.
	return s.holdBack(ctx, state.name, turnOfOwedAttempts, s.position+1)
}

func (s *steps) noteAttemptEnded(state *stepState) {
	s.mayBeCutOff, state.owed = false, false
	s.hasEndedAttempt, state.keepsCutOff = true, false
}
