// Handing a task over between steps: no further attempt starts, and the task suspends with no delay (rule 6 in the protocol).
//
// A step that may not start waits for the suspension, instead of returning ErrSuspended at once. That error would make an errgroup cancel
// the steps that are still running.

package hillock

import (
	"context"

	"hillock.invalid/hillock/internal/wire"
)

// handOver is the part of steps that belongs to this file.
type handOver struct {
	stopping    <-chan struct{} // closed when the worker stops; nil if the task stays with it even then
	handingOver bool
}

func newHandOver(job *Job) handOver {
	if job.detached() || job.from.once {
		return handOver{}
	}
	return handOver{stopping: job.from.handler.w.left}
}

func (s *steps) workerIsStopping() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}

// mustPause reports whether a step that has no outcome must wait for the end of the delivery.
func (s *steps) mustPause(state *stepState) bool {
	if !s.handingOver && s.workerIsStopping() {
		s.handingOver = true
		s.wakeAll()
	}

	roundIsEnding := s.continuing && !s.cancelling
	isInstant := state.kind == wire.StepKindClose || state.kind == wire.StepKindContinue

	// The next worker may have older code, which must find this step.
	completesMarker := state.followsMarker && state.began == 0 && s.journal.hasSteps4()
	return roundIsEnding || (s.handingOver && !isInstant && !state.owed && !state.keepsCutOff && !completesMarker)
}

// pause releases s.mu for as long as mustPause holds.
func (s *steps) pause(ctx context.Context, state *stepState) error {
	s.waiting++
	defer func() { s.waiting-- }()
	for s.refusal() == nil && s.mustPause(state) {
		if ctx.Err() != nil {
			return s.interrupted(ctx, state)
		}
		s.park(ctx, &stepWait{state: &stepState{name: state.name}}) // the step's own deadline would end the wait again and again
	}
	return s.refused
}

// suspendWithoutDelay names no waits, because the task needs nothing to wake it.
func (s *steps) suspendWithoutDelay(arrivals uint64) {
	s.handingOver, s.suspended, s.lines = true, wire.StepSuspend{Arrivals: uint32(arrivals)}, ""
	s.endDelivery()
}
