// Durable steps: child tasks, and the waits for them.

package hillock

import (
	"context"
	"fmt"
	"slices"

	"hillock.invalid/hillock/internal/wire"
)

// Child is a task that a step has submitted, and whose result has the type Out. It is valid until the handler returns.
type Child[Out any] struct {
	ID    uint64
	steps *steps
	name  string // of the step
}

// AnyChild is a Child with any type of result. Use a slice of it to pass children of different types to WaitAny.
type AnyChild interface {
	child() (id uint64, of *steps)
}

func (c Child[Out]) child() (uint64, *steps) { return c.ID, c.steps }

// SubmitChild is a step that submits a task as a child of the job, exactly once. Wait for it with WaitAll or WaitAny.
//
// The child's idempotency key is Job.StepKey, so it cannot have another one, another parent, or WithUnique, WithDebounce or WithLatest.
// If the broker refuses the child for good, the parent becomes a dead letter. See Step for the name and the other errors.
func (t *TaskType[In, Out]) SubmitChild(ctx context.Context, job *Job, name string, input In, options ...Option) (Child[Out], error) {
	s, outcome, err := job.step(ctx, wire.StepKindChild, name, func(s *steps, state *stepState) (err error) {
		if err = s.start(state); err != nil {
			return err
		}
		var id uint64
		if s.unlocked(func() { id, err = t.submitChild(ctx, s, name, input, options) }); err == nil {
			return s.store(state, stepEntry(wire.TaskStateDone, id))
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
func (t *TaskType[In, Out]) submitChild(ctx context.Context, s *steps, name string, input In, options []Option) (uint64, error) {
	job := s.job
	o, err := t.optionsFor(input, options)
	if err != nil {
		return 0, err
	}
	if o.head.Key != "" || o.head.Dedup != wire.DedupNone || orDefault(o.head.Parent, job.ID()) != job.ID() {
		return 0, newError(ErrInvalidInput, "a child cannot have WithIdempotencyKey, WithUnique, WithDebounce, WithLatest or another parent")
	}
	if parent, ok := s.journal.(*testJournal); ok {
		return t.submitTest(parent.worker, parent.testTask, input, o)
	}
	// A child that exists must get its entry, so only the end of the job interrupts the submission.
	ctx, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(ctx), jobKey{}, job))
	defer cancel()
	defer context.AfterFunc(job.Context(), cancel)()
	options = append(slices.Clip(options), WithParent(job.ID()), WithIdempotencyKey(job.StepKey(name)))
	var task Task[Out]
	err = persist(ctx, func() (err error) {
		task, err = t.Submit(ctx, s.client, input, options...)
		return err
	})
	return task.ID, err
}

// Result returns the output of a child that WaitAll has waited for, or that WaitAny has returned. It never waits itself.
//
// If the child has not succeeded, the error is an *Error whose TaskID and State are set. If the handler returns that error, its task
// becomes a dead letter without a retry.
func (c Child[Out]) Result() (output Out, err error) {
	var end childEnd
	if s := c.steps; s != nil {
		s.mu.Lock()
		end = orZero(s.childEnds[c.ID])
		s.mu.Unlock()
	}
	switch {
	case !end.waited:
		return output, misfit("step %q: the child has no result yet; call WaitAll or WaitAny first", c.name)
	case end.State == wire.TaskStateDone && end.Code == wire.ErrorCodeOk:
		return decodeStep[Out](c.steps, c.name, "the child's result", end.Step)
	}
	e := &Error{Code: Code(end.Code), TaskID: c.ID, State: StateDone}
	if end.State == wire.TaskStateDone {
		e.Message = fmt.Sprintf("task %d is done, but its result does not fit the journal of its parent", c.ID)
	} else {
		e = resultError(wire.ResultItem{Task: c.ID, State: end.State, Code: orDefault(end.Code, wire.ErrorCodeInternal)}, end.Value, false)
	}
	e.Message, e.origin = fmt.Sprintf("step %q: %s", c.name, e.Message), fromJournal
	return output, e
}

// WaitAll is a step that waits like Sleep until all the children have ended, and returns their outputs in the same order.
//
// If children have failed, the error is that of Child.Result for the first of them in the slice, and the outputs of the others are valid.
// See Step for the name and the other errors.
func WaitAll[Out any](ctx context.Context, job *Job, name string, children []Child[Out]) ([]Out, error) {
	outputs := make([]Out, len(children))
	if _, err := waitForChildren(ctx, job, name, children, true); err != nil {
		return outputs, err
	}
	var first error
	for i, child := range children {
		var err error
		if outputs[i], err = child.Result(); first == nil {
			first = err
		}
	}
	return outputs, first
}

// WaitAny is a step that waits like Sleep until one of the children has ended, and returns the index of the one that ended first.
// Child.Result has its output or its error. The others keep running. See Step for the name and the errors.
func WaitAny[C AnyChild](ctx context.Context, job *Job, name string, children []C) (int, error) {
	return waitForChildren(ctx, job, name, children, false)
}

// waitForChildren returns the index of the child that ended first, unless it waits for all.
func waitForChildren[C AnyChild](ctx context.Context, job *Job, name string, children []C, all bool) (int, error) {
	ids, foreign := make([]uint64, len(children)), false
	for i, child := range children {
		var of *steps
		if AnyChild(child) != nil {
			ids[i], of = child.child()
		}
		foreign = foreign || of == nil || of.job != job
	}
	s, outcome, err := job.step(ctx, wire.StepKindWait, name, func(s *steps, state *stepState) error {
		if foreign || (!all && len(ids) == 0) {
			return s.misuse(name, "it needs children that SubmitChild has returned to this handler")
		}
		return s.waitForEnds(ctx, state, ids, all)
	})
	if err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	first := 0
	if !all {
		first, ids = slices.Index(ids, outcome.Ref), []uint64{outcome.Ref}
	}
	for _, id := range ids {
		if first < 0 || s.childEnds[id] == nil {
			return 0, s.misuse(name, "it has waited for other children before; give the new step another name")
		}
		s.childEnds[id].waited = true
	}
	return first, nil
}

func (s *steps) waitForEnds(ctx context.Context, state *stepState, ids []uint64, all bool) error {
	open := slices.Clone(ids)
	slices.Sort(open)
	open = slices.Compact(open)
	var first *childEnd
	missing := func() int {
		open = slices.DeleteFunc(open, func(id uint64) bool {
			end := s.childEnds[id]
			if end != nil && (first == nil || end.number < first.number) {
				first = end
			}
			return end != nil
		})
		switch {
		case all:
			return len(open)
		case first == nil:
			return 1
		}
		return 0
	}
	w := &stepWait{state: state, line: state.name, first: stepEntry(wire.TaskStateScheduled, wire.NoDeadline), children: missing,
		arrived: func() bool { return missing() == 0 }}
	if err := s.wait(ctx, w); err != nil || state.outcome != nil {
		return err
	}
	entry := stepEntry(wire.TaskStateDone, 0)
	if !all {
		entry.Ref = first.Ref
	}
	return s.store(state, entry)
}
