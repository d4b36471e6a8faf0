// Tasks that receive messages for a long time: closing the inbox, and continuing in a new round with an empty journal.

package hillock

import (
	"context"
	"errors"

	"hillock.invalid/hillock/internal/wire"
)

const (
	continueName     = "continue"
	refusedRoundName = "continue_as_new" // of the Sleep whose Cancelled outcome stands for a refused Continue
)

// CloseInbox is a step that closes the task's inbox if no message is unread, and reports whether it has. Call it before the handler
// returns, and go on receiving if the answer is false. Then no message is confirmed that the task does not read.
//
// After that, Send fails, and WithMessage starts a new task. CloseInbox does not wait, and a cancellation does not end it.
// See Step for the name and the other errors.
func CloseInbox(ctx context.Context, job *Job, name string) (bool, error) {
	_, outcome, err := job.step(ctx, wire.StepKindClose, name, (*steps).closeInbox)
	return err == nil && outcome.State == wire.TaskStateDone, err
}

func (s *steps) closeInbox(state *stepState) error {
	if !s.journal.hasSteps2() {
		return s.abort(state.name, needsSteps2("CloseInbox"))
	}
	if err := s.readOn(state.name); err != nil {
		return err
	}

	for s.unreadCount() == 0 {
		known := s.arrivals
		if refused, err := s.storeUnless(ErrWrongState, state, stepEntry(wire.TaskStateDone, known)); !refused {
			return err
		}
		if err := s.readOn(state.name); err != nil {
			return err
		}
		if s.arrivals == known {
			return s.abort(state.name, badReply("it refuses to close an empty inbox"))
		}
	}
	return s.store(state, stepEntry(wire.TaskStateExpired, 0))
}

// Carried returns the value that the previous round of the task has passed to ContinueAsNew. In the first round, it returns first.
func Carried[T any](job *Job, first T) (value T, err error) {
	s, err := job.openSteps(continueName)
	if err != nil {
		return value, err
	}

	s.mu.Lock()
	if err = s.refusal(); err == nil {
		err = s.load(continueName)
	}
	continued := s.continued
	s.mu.Unlock()

	switch {
	case err != nil:
		return value, err
	case continued == nil:
		return first, nil
	}
	return decodeStep[T](s, continueName, "the value of the previous round", continued)
}

// ContinueAsNew ends this round of the task. The handler runs again with an empty journal, and gets the value from Carried. The task keeps
// its id, its input and its unread messages. Steps that are running finish first. Children keep running, but cannot be awaited any more.
//
// It always returns an error, which the handler should return. That is ErrSuspended, or one that matches ErrCancelled if the task has been
// cancelled. It cannot follow a Job.Yield, or a CloseInbox that has closed the inbox.
func ContinueAsNew(ctx context.Context, job *Job, value any) error {
	s, err := job.openSteps(continueName)
	if err != nil {
		return err
	}
	carried, encodeErr := encodeValue(value)

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.enter(continueName); err != nil {
		return err
	}
	defer s.leave()

	followsFailure := s.gotFailure
	if err := s.prepareCall(ctx, continueName); err != nil {
		return err
	}
	if encodeErr != nil {
		return s.misuse(continueName, "%s", asError(encodeErr, ErrInvalidInput).Message)
	}

	refusal, err := s.claimRefusedRound()
	if err == nil && refusal.outcome == nil {
		err = s.continueOrRefuse(ctx, refusal, carried)
	}
	if err != nil {
		return err
	}
	return s.cancelled(ctx, refusal, followsFailure)
}

// claimRefusedRound is claim for the step that stands for a refused Continue. A delivery may call it more than once.
func (s *steps) claimRefusedRound() (*stepState, error) {
	state := s.states[refusedRoundName]
	switch {
	case state == nil:
		state = &stepState{name: refusedRoundName, kind: wire.StepKindSleep}
		s.states[refusedRoundName] = state
	case s.hasCalledContinue:
	case state.kind != wire.StepKindSleep || orZero(state.outcome).State != wire.TaskStateCancelled:
		return nil, s.misuse(refusedRoundName, "ContinueAsNew needs this name; give the step another name")
	}

	s.hasCalledContinue, state.used = true, true
	s.reach(state)
	return state, s.refusal()
}

// continueOrRefuse returns nil only if refusal has got its outcome.
func (s *steps) continueOrRefuse(ctx context.Context, refusal *stepState, carried payload) error {
	if !s.journal.hasSteps2() {
		return s.abort(continueName, needsSteps2("ContinueAsNew"))
	}
	if s.journal.hasYielded() {
		return s.misuse(continueName, "ContinueAsNew cannot follow a Yield, because the items of the next round would be skipped as repeats")
	}

	if s.isDryRun {
		return s.endDryRun(continueName)
	}

	if err := s.endRound(ctx, carried); err != nil {
		return err
	}
	if err := s.pause(ctx, refusal); err != nil || refusal.outcome != nil { // another branch may have stored it
		return err
	}
	return s.store(refusal, stepEntry(wire.TaskStateCancelled, 0))
}

// endRound returns nil only if the task is being cancelled.
func (s *steps) endRound(ctx context.Context, carried payload) error {
	call := &stepState{name: continueName, kind: wire.StepKindContinue, isNew: true}
	if err := s.awaitMarkers(ctx, call); err != nil {
		return err
	}
	for {
		if err := s.pause(ctx, call); err != nil || s.cancelling {
			return err
		}
		if !s.isBlocked(call) {
			break
		}
		if err := s.awaitUnreachedOnce(ctx, call); err != nil {
			return err
		}
	}

	s.noteStart(call)
	s.continuing = true
	s.wakeAll()
	defer func() {
		s.continuing = false
		s.wakeAll()
	}()

	if s.active > 1 {
		if err := s.holdBack(ctx, continueName, turnOfContinue, s.position+1); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return s.interrupted(ctx, call)
	}
	if err := s.readOn(continueName); err != nil {
		return err
	}

	// No read may follow the Continue, because the cursor does not fit the new journal.
	s.unlocked(s.reading.Lock)
	defer s.reading.Unlock()
	if s.refusal() != nil || s.cancelling {
		return s.refused
	}
	return s.storeContinue(carried)
}

func (s *steps) storeContinue(carried payload) error {
	entry := stepEntry(wire.TaskStateDone, s.generation)
	entry.Kind, entry.Name, entry.Payload, entry.Value = wire.StepKindContinue, continueName, carried.kind, carried.data
	cursor, unread := s.cursor, s.unreadMessages()

	var arrivals uint64
	var err error
	s.unlocked(func() { arrivals, err = s.journal.replace(entry, cursor, unread) })
	switch {
	case errors.Is(err, ErrWrongState) && s.refusal() == nil:
		return s.misuse(continueName, "the task cannot continue: %s", asError(err, ErrWrongState).Message)
	case err != nil:
		return s.abort(continueName, err)
	}

	if s.refusal() == nil {
		s.suspendWithoutDelay(arrivals)
	}
	return s.refused
}
