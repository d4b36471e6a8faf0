// Durable steps: child tasks, and the waits for them.

package hillock

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"hillock.invalid/hillock/internal/wire"
)

// Child is a task that a step has submitted, and whose result has the type Out. It is valid until the handler returns.
type Child[Out any] struct {
	ID    uint64
	steps *steps
	name  string // of the step
}

// AnyChild is a Child with any type of result. Use a slice of it to pass children of different types to WaitAny or Race.
type AnyChild interface {
	child() (id uint64, of *steps)
}

func (c Child[Out]) child() (uint64, *steps) { return c.ID, c.steps }

// SubmitChild is a step that submits a task as a child of the job, exactly once. Wait for it with WaitAll, WaitAny or Race.
//
// The child's idempotency key is Job.StepKey, so it cannot have another one, another parent, WithUnique, WithDebounce, WithLatest or
// WithMessage. If the broker refuses the child for good, the parent becomes a dead letter. See Step for the name and the other errors.
func (t *TaskType[In, Out]) SubmitChild(ctx context.Context, job *Job, name string, input In, options ...Option) (Child[Out], error) {
	s, outcome, err := job.step(ctx, wire.StepKindChild, name, func(s *steps, state *stepState) (err error) {
		if err = s.start(state); err != nil {
			return err
		}
		if err = s.admitAttempt(ctx, state); err != nil || state.outcome != nil {
			return err
		}

		var id uint64
		compensates := (state.compensation || state.spared) && s.journal.hasSteps2()
		s.unstoredAttempts++
		s.unlocked(func() { id, err = t.submitChild(ctx, s, name, input, options, compensates) })
		s.noteAttemptEnded(state)
		if err == nil {
			if err = s.store(state, stepEntry(wire.TaskStateDone, id)); err == nil {
				s.unstoredAttempts--
			}
			return err
		}
		if refused := s.refusal(); refused != nil {
			return refused
		}
		e := asError(err, ErrInternal)
		return s.refuse(&Error{Code: e.Code, Message: fmt.Sprintf("step %q: cannot submit %s: %s", name, t.name, e.Message), origin: fromCodec})
	})
	if err != nil {
		return Child[Out]{}, err
	}
	return Child[Out]{ID: outcome.Ref, steps: s, name: name}, nil
}

// submitChild is called without s.mu.
func (t *TaskType[In, Out]) submitChild(ctx context.Context, s *steps, name string, input In, options []Option, compensates bool) (
	uint64, error) {
	job := s.job
	o, err := t.optionsFor(input, options)
	if err != nil {
		return 0, err
	}
	if o.head.Topic != "" {
		return 0, newError(ErrInvalidInput, "a child cannot have WithMessage; send the message in a Step")
	}
	if o.head.Key != "" || o.head.Dedup != wire.DedupNone || orDefault(o.head.Parent, job.ID()) != job.ID() {
		return 0, newError(ErrInvalidInput, "a child cannot have WithIdempotencyKey, WithUnique, WithDebounce, WithLatest or another parent")
	}
	if parent, ok := s.journal.(*testJournal); ok {
		o.head.Compensation = compensates
		return t.submitTest(parent.worker, parent.testTask, input, o)
	}
	// A child that exists must get its entry, so only the end of the job interrupts the submission.
	ctx, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(ctx), jobKey{}, job))
	defer cancel()
	defer context.AfterFunc(job.Context(), cancel)()
	withCompensation := func(o *taskOptions) { o.head.Compensation = compensates }
	options = append(slices.Clip(options), WithParent(job.ID()), WithIdempotencyKey(job.StepKey(name)), withCompensation)
	var task Task[Out]
	err = persist(ctx, func() (err error) {
		task, err = t.Submit(ctx, s.client, input, options...)
		return err
	})
	return task.ID, err
}

// Result returns the output of a child that WaitAll has waited for, or that WaitAny or Race has returned. It never waits itself.
//
// If the child has not succeeded, the error is an *Error whose TaskID and State are set. If the handler returns that error, its task
// becomes a dead letter without a retry.
func (c Child[Out]) Result() (output Out, err error) {
	var end *childEnd
	s := c.steps
	if s != nil {
		s.mu.Lock()
		end = orZero(s.children[c.ID]).returned
		s.mu.Unlock()
	}
	if end == nil {
		return output, misfit("step %q: the child has no result yet; call WaitAll or WaitAny first", c.name)
	}

	if output, err = c.resultOf(end); err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.gotFailure = true // returnChild has held it back
	}
	return output, err
}

func (c Child[Out]) resultOf(end *childEnd) (output Out, err error) {
	if end.succeeded() {
		return decodeStep[Out](c.steps, c.name, "the child's result", end.Step)
	}
	e := &Error{Code: Code(end.Code), TaskID: c.ID, State: StateDone}
	if end.State == wire.TaskStateDone {
		e.Message = fmt.Sprintf("task %d is done, but its result does not fit the journal of its parent", c.ID)
	} else {
		e = resultError(wire.ResultItem{Task: c.ID, State: end.State, Code: orDefault(end.Code, wire.ErrorCodeInternal)}, end.Value, false)
	}
	e.Message, e.origin = fmt.Sprintf("step %q: %s", c.name, e.Message), fromJournal
	return output, e.blame("child_failed", strconv.FormatUint(c.ID, 10))
}

// WaitAll is a step that waits like Sleep until all the children have ended, and returns their outputs in the same order.
// A child that is retried before then counts with its latest outcome.
//
// If children have failed, the error is that of Child.Result for the first of them in the slice, and the outputs of the others are valid.
// See Step for the name and the other errors.
func WaitAll[Out any](ctx context.Context, job *Job, name string, children []Child[Out]) ([]Out, error) {
	outputs := make([]Out, len(children))
	ids, own := childIDs(job, children)
	s, outcome, err := job.waitForChildren(ctx, name, ids, own, true)
	if err != nil {
		return outputs, err
	}
	ends, err := s.returnChildren(name, outcome, ids)
	if err != nil {
		return outputs, err
	}

	var first error
	for i, child := range children {
		child.steps = s // only a step without an outcome refuses a foreign child
		if outputs[i], err = child.resultOf(ends[i]); first == nil {
			first = err
		}
	}
	if first != nil {
		return outputs, s.failure(ctx, name, first)
	}
	return outputs, nil
}

// WaitAny is a step that waits like Sleep until one of the children has ended, and returns the index of the one that ended first.
// Child.Result has its output or its error. The others keep running. See Step for the name and the errors.
func WaitAny[C AnyChild](ctx context.Context, job *Job, name string, children []C) (int, error) {
	ids, own := childIDs(job, children)
	s, outcome, err := job.waitForChildren(ctx, name, ids, own, false)
	if err != nil {
		return 0, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	first, end := slices.Index(ids, outcome.Ref), s.countedEnd(outcome, outcome.Ref)
	if first < 0 || end == nil {
		return 0, s.otherChildren(name)
	}
	return first, s.returnChild(ctx, name, end)
}

// childIDs also reports whether SubmitChild has returned all the children to this job.
func childIDs[C AnyChild](job *Job, children []C) (ids []uint64, own bool) {
	ids, own = make([]uint64, len(children)), true
	for i, child := range children {
		var of *steps
		if AnyChild(child) != nil {
			ids[i], of = child.child()
		}
		own = own && of != nil && of.job == job
	}
	return ids, own
}

func (j *Job) waitForChildren(ctx context.Context, name string, ids []uint64, own, all bool) (*steps, *wire.Step, error) {
	return j.step(ctx, wire.StepKindWait, name, func(s *steps, state *stepState) error {
		if !own || (!all && len(ids) == 0) {
			return s.misuse(name, "it needs children that SubmitChild has returned to this handler")
		}

		ids := slices.Clone(ids)
		slices.Sort(ids)
		ids = slices.Compact(ids)
		if s.journal.hasSteps2() {
			if refused, err := s.waitForEnds(ctx, state, ids, all, s.currentEnd); !refused {
				return err
			}
		}
		_, err := s.waitForEnds(ctx, state, ids, all, s.firstEnd)
		return err
	})
}

// waitForEnds reports whether the broker has refused the outcome, because it cannot yet store that a later end of a child counts.
func (s *steps) waitForEnds(ctx context.Context, state *stepState, ids []uint64, all bool, endOf func(id uint64) *childEnd) (
	refused bool, err error) {
	missing := func() (open int) {
		for _, id := range ids {
			if endOf(id) == nil {
				open++
			} else if !all {
				return 0
			}
		}
		if !all {
			return 1
		}
		return open
	}
	w := &stepWait{state: state, first: stepEntry(wire.TaskStateScheduled, wire.NoDeadline), children: missing,
		arrived: func() bool { return missing() == 0 }}
	if err := s.wait(ctx, w); err != nil || state.outcome != nil {
		return false, err
	}

	entry, deciding := stepEntry(wire.TaskStateDone, 0), ids
	if !slices.ContainsFunc(ids, func(id uint64) bool { return endOf(id) == nil || !endOf(id).succeeded() }) {
		entry.Attempt = uint16(wire.StepWaitAllSucceeded)
	}
	if !all {
		entry.Ref = earliestEnd(ids, endOf).Ref
		deciding = []uint64{entry.Ref}
	}
	if !slices.ContainsFunc(deciding, func(id uint64) bool { return endOf(id) != s.firstEnd(id) }) {
		return false, s.store(state, entry)
	}
	entry.Value = binary.LittleEndian.AppendUint32(nil, uint32(s.arrivals))
	return s.storeUnless(ErrUnsupported, state, entry)
}

// countedEnd returns the end of a child that the outcome of a Wait counts, or nil.
func (s *steps) countedEnd(outcome *wire.Step, id uint64) *childEnd {
	if len(outcome.Value) < 4 {
		return s.firstEnd(id)
	}
	return s.latestEndAmong(id, uint64(binary.LittleEndian.Uint32(outcome.Value)))
}

// returnChildren returns the ends that a Wait counts, and keeps them for Child.Result. It is called without s.mu.
func (s *steps) returnChildren(name string, outcome *wire.Step, ids []uint64) ([]*childEnd, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ends := make([]*childEnd, len(ids))
	for i, id := range ids {
		if ends[i] = s.countedEnd(outcome, id); ends[i] == nil {
			return nil, s.otherChildren(name)
		}
		s.children[id].returned = ends[i]
	}
	return ends, nil
}

// returnChild keeps the end of a child that has won for Child.Result. That method cannot wait, so a failure is held back here.
func (s *steps) returnChild(ctx context.Context, name string, end *childEnd) error {
	s.children[end.Ref].returned = end
	if end.succeeded() {
		return nil
	}
	return s.holdBackFailure(ctx, name)
}

func (s *steps) otherChildren(name string) error {
	return s.misuse(name, "it has waited for other children before; %s", guardAdvice)
}
