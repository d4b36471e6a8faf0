// The idempotency key of a step (rule 7 of "How a library replays" in the protocol).

package hillock

import (
	"errors"
	"fmt"
)

// StepKey returns a key that is the same in every attempt of the step, and differs for every other step and task. Pass it to other
// services as an idempotency key.
//
// Each round of ContinueAsNew has its own keys. So has a step that had succeeded before an operator reset the task to run it again.
func (j *Job) StepKey(name string) string {
	var store uint64
	if !j.detached() {
		c := j.client()
		c.mu.Lock()
		store = c.welcome.Store
		c.mu.Unlock()
	}

	if generation := j.keyGeneration(name); generation > 0 {
		return fmt.Sprintf("%016x-%d.%d-%s", store, j.ID(), generation, name)
	}
	return fmt.Sprintf("%016x-%d-%s", store, j.ID(), name)
}

// keyGeneration reads the journal only if there is one, because the first read changes how the task expires and is cancelled.
// If it cannot find out, it refuses all steps, so that none runs with a wrong key.
func (j *Job) keyGeneration(name string) uint64 {
	if s := j.steps.Load(); s != nil {
		s.mu.Lock()
		generation, loaded := s.keyGeneration(name), s.loaded
		s.mu.Unlock()
		if loaded {
			return generation
		}
	}

	mayHaveOne, askErr := j.mayHaveGeneration()
	if !mayHaveOne {
		return 0
	}
	s, err := j.openSteps(name)
	if err != nil {
		return 0
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if askErr != nil {
		_ = s.abort(name, askErr)
	} else if s.refusal() == nil {
		_ = s.load(name) // an error refuses all steps
	}
	return s.keyGeneration(name)
}

// mayHaveGeneration reports whether an earlier delivery has left a journal that can have a Continue or a Reset.
func (j *Job) mayHaveGeneration() (bool, error) {
	if j.Attempt() <= 1 || j.detached() {
		return j.Attempt() > 1, nil
	}

	c := j.client()
	c.mu.Lock()
	hasNone := !c.hasSteps2() || j.from.handler.batches != nil || j.more().hadNoJournal
	c.mu.Unlock()
	if hasNone {
		return false, nil
	}

	var found bool
	err := persist(j.Context(), func() (err error) {
		found, err = j.askForJournal()
		return err
	})
	if isOver := j.Context().Err() != nil || errors.Is(err, ErrStaleLease); err != nil && !isOver {
		return true, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	j.rare.hadNoJournal = !found
	return found, nil
}
