// The step that waits for the first of several messages and children.

package hillock

import (
	"context"
	"slices"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// RaceOptions says what a Race waits for. It needs at least one topic or child.
type RaceOptions struct {
	// Topics are those of the messages that can win.
	Topics []string

	// Children win by ending, whether they succeed or not.
	Children []AnyChild

	// Timeout limits the wait, counted from the first call. If it is negative, Race does not wait. Default: no limit.
	Timeout time.Duration
}

// Winner is the outcome of a Race. Exactly one of Topic, Child and TimedOut is set.
type Winner[T any] struct {
	Topic    string
	Message  T        // set with Topic
	Child    AnyChild // an element of RaceOptions.Children, whose Result you can now call
	TimedOut bool
}

// Race is a step that waits like Sleep for the earliest of several messages and children, and stores the winner. It takes only a message
// that wins, and the other children keep running. If the topics have different types, use json.RawMessage for T.
//
// A message that does not fit T is consumed, and the error matches ErrInvalidInput. See Step for the name and the other errors.
func Race[T any](ctx context.Context, job *Job, name string, options RaceOptions) (Winner[T], error) {
	ids, own := childIDs(job, options.Children)
	s, outcome, err := job.step(ctx, wire.StepKindRace, name, func(s *steps, state *stepState) error {
		if !own || len(options.Topics)+len(ids) == 0 {
			return s.misuse(name, "it needs topics, or children that SubmitChild has returned to this handler")
		}
		return s.race(ctx, state, options.Topics, ids, options.Timeout)
	})
	switch {
	case err != nil:
		return Winner[T]{}, err
	case outcome.State != wire.TaskStateDone:
		return Winner[T]{TimedOut: true}, nil
	case takesMessage(outcome):
		message, err := takenMessage[T](s, name, outcome)
		if err != nil {
			return Winner[T]{}, s.failure(ctx, name, err)
		}
		return Winner[T]{Topic: string(outcome.Value), Message: message}, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for i, id := range ids {
		ends := orZero(s.children[id]).ends
		if at := slices.IndexFunc(ends, func(end *childEnd) bool { return end.number == outcome.Ref }); at >= 0 {
			if err := s.returnChild(ctx, name, ends[at].counted()); err != nil {
				return Winner[T]{}, err
			}
			return Winner[T]{Child: options.Children[i]}, nil
		}
	}
	return Winner[T]{}, s.otherChildren(name)
}

func (s *steps) race(ctx context.Context, state *stepState, topics []string, ids []uint64, timeout time.Duration) error {
	if err := s.checkTopics(state.name, topics); err != nil {
		return err
	}
	if !s.journal.hasSteps2() {
		return s.abort(state.name, needsSteps2("Race"))
	}

	winner := func() wire.Step {
		number, hasMessage := s.oldestMessage(topics)
		if end := earliestEnd(ids, s.currentEnd); end != nil && (!hasMessage || end.number < number) {
			return stepEntry(wire.TaskStateDone, end.number)
		}
		if !hasMessage {
			return stepEntry(wire.TaskStateExpired, 0)
		}
		entry := stepEntry(wire.TaskStateDone, number)
		entry.Value = []byte(s.messages[number].Name)
		return entry
	}

	w := &stepWait{state: state, topics: topics, first: scheduledWithTimeout(timeout)}
	w.arrived = func() bool { return winner().State == wire.TaskStateDone }
	if len(topics) > 0 {
		w.first.Value = []byte(strings.Join(topics, "\n") + "\n")
	}
	if len(ids) > 0 {
		w.children = oneChild
	}
	if err := s.wait(ctx, w); err != nil || state.outcome != nil {
		return err
	}
	return s.store(state, winner())
}
