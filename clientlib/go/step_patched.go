// Version markers, which tell a run that has passed a change in the code from one that has not.

package hillock

import (
	"context"
	"math"
	"strconv"
	"strings"

	"hillock.invalid/hillock/internal/wire"
)

// A marker is stored as a Run with this prefix. Code may drop a marker, so it never counts as unreached.
const markerPrefix = "patched:"

// Each start note costs a sync, which would slow down a loop with a marker for each item.
const notedMarkersMax = 16

func isMarker(name string) bool { return strings.HasPrefix(name, markerPrefix) }

// Patched is a version marker for a change in a handler with steps. It is false in a run that the old code has taken past this point, and
// true otherwise. The answer is stored, so it is the same in every call and every replay of this round.
//
// The name of the change has 1 to 200 bytes. A cancellation does not end the call, but it can return ErrSuspended like a step.
func Patched(ctx context.Context, job *Job, change string) (bool, error) {
	name := markerPrefix + change
	s, err := job.openSteps(name)
	if err != nil {
		return false, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.enter(name); err != nil {
		return false, err
	}
	defer s.leave()

	if !validStepName(change, stepNameMax) {
		return false, s.misuse(clip(name, stepNameMax), "the name of a change must have 1 to %d bytes and no control character", stepNameMax)
	}
	if err := s.prepareCall(ctx, name); err != nil {
		return false, err
	}
	if s.reachMarker(name); !s.isOfNewerCode() {
		s.wakeHeld(func(t turn) bool { return t == turnOfHandBack })
	}
	if err := s.storeMarker(ctx, name); err != nil {
		return false, err
	}

	state := s.states[name]
	value := string(orZero(state.outcome).Value)
	if state.kind != wire.StepKindRun || (value != "true" && value != "false") {
		return false, s.misuse(name, "it is stored, but is no version marker; %s", guardAdvice)
	}

	if value == "true" && !state.asked {
		s.trueMarkers++
		s.isAfterTrueMarker = s.isAfterTrueMarker || s.trueMarkers <= notedMarkersMax
	}
	state.asked = true
	return value == "true", nil
}

// storeMarker returns once the marker is durable, whichever call has stored it.
func (s *steps) storeMarker(ctx context.Context, name string) error {
	state := &stepState{name: name, kind: wire.StepKindRun, used: true}
	isNew := false
	if s.states[name] == nil {
		var err error
		if isNew, err = s.isNewRun(ctx, state); err != nil {
			return err
		}
	}

	s.unlocked(s.marking.Lock)
	defer s.marking.Unlock()
	if err := s.refusal(); err != nil || s.states[name] != nil {
		return err
	}

	entry := stepEntry(wire.TaskStateDone, 0)
	entry.Attempt, entry.Value = 1, []byte(strconv.FormatBool(isNew))
	s.states[name] = state
	return s.store(state, entry)
}

// isNewRun reports whether no stored step lies behind this point. Those of other branches are reached by themselves, if they get the time.
func (s *steps) isNewRun(ctx context.Context, state *stepState) (bool, error) {
	// The old code may have been in the middle of the old step, which leaves no entry.
	if s.delivery.cutOffForMarkers && !s.hasStoredStep {
		state.owed = true // a hand-over would make the broker forget that
		return false, s.pause(ctx, state)
	}

	// The new path could repeat a dropped Run under another key. If the run was on that path, it is the old one that could.
	if len(s.missing.dropped) > 0 && !s.wasTrue[state.name] {
		return false, s.pause(ctx, state)
	}

	for len(s.missing.all) > 0 {
		if ctx.Err() != nil {
			return false, s.interrupted(ctx, state)
		}

		call := &heldCall{turn: turnOfMarkers, position: math.MaxInt}
		if err := s.hold(ctx, state.name, call); err != nil {
			return false, err
		}
		if call.isDue {
			break
		}
	}

	isNew := len(s.missing.all) == 0
	return isNew, s.pause(ctx, state)
}
