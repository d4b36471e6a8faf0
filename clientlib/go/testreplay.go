// Checking a handler against a journal that `hillock task journal` has saved. No step runs, and nothing is stored.

package hillock

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// ReplayTest checks that the handler from HandleTest can continue a task whose journal `hillock task journal ID > FILE` has saved. The
// handler runs as far as the journal goes, and no step does its work. Use it to try new code on open tasks before you deploy it.
//
// It fails if the handler misses a stored step, or cannot use one. What the handler returns does not matter otherwise.
func (t *TaskType[In, Out]) ReplayTest(ctx context.Context, w *TestWorker, journal []byte) error {
	task, err := readSavedJournal(journal, t.name)
	if err != nil {
		return err
	}

	task.worker = w
	w.mu.Lock()
	call := w.handlers[t.name]
	w.mu.Unlock()
	if call == nil {
		return newError(ErrNotDelivered, "the TestWorker has no handler for %s; add one with HandleTest", t.name)
	}

	job := NewTestJob(TestJob{ID: task.id, Queue: task.queue(), Yield: task.noteYield})
	job.from.head, job.input = &task.head, task.input
	defer job.stop(errJobEnded)
	defer context.AfterFunc(ctx, func() { job.stop(errStopping) })()

	// An input that no longer fits would otherwise pass for an error of the handler.
	if _, err := inputDecoder[In]()(ctx, job); err != nil {
		return err
	}

	s := newSteps(job, nil, &testJournal{task, job}, func() time.Time { return clockOrigin }, new(lateTasks))
	s.isDryRun = true
	job.steps.Store(s)
	return s.checkAllReached(call(job.Context(), job))
}

// readSavedJournal reads a file that starts with records of no kind: one for the task, and one for each of its headers.
func readSavedJournal(journal []byte, taskType string) (*testTask, error) {
	records, err := wire.UnmarshalSteps(slices.Clone(journal))
	if err != nil || len(records) == 0 || records[0].Kind != wire.StepKindNone {
		return nil, newError(ErrInvalidInput, "this is no complete journal; save one with hillock task journal ID > FILE")
	}
	if records[0].Name != taskType {
		return nil, newError(ErrInvalidInput, "the journal belongs to a task of the type %s, and not %s", records[0].Name, taskType)
	}

	task := &testTask{id: records[0].Ref, head: wire.TaskHead{Type: taskType}, input: records[0].Value, begun: true,
		codeVersion: records[0].DurationMs}
	for i := 1; i < len(records); i++ {
		switch record := &records[i]; {
		case record.Kind == wire.StepKindNone:
			task.head.Headers = append(task.head.Headers, wire.Header{Name: record.Name, Value: string(record.Value)})
		case isArrival(record):
			task.arrive(*record)
		default:
			task.entries = append(task.entries, *record)
		}
	}
	return task, nil
}

// endDryRun follows a branch that has come to the end of the journal. It fails once the others have had the time to reach their steps.
func (s *steps) endDryRun(name string) error {
	for {
		call := &heldCall{turn: turnOfStop, position: math.MaxInt}
		if err := s.hold(s.job.Context(), name, call); err != nil {
			return err
		}
		if call.isDue {
			s.suspendWithoutDelay(s.arrivals)
		}
	}
}

// checkAllReached gets the error of a handler that has returned. It is called without s.mu.
func (s *steps) checkAllReached(returned error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal() == nil {
		_ = s.load("") // the handler may have called no step; an error refuses all steps
	}
	if s.refused != nil && s.refused != ErrSuspended {
		return s.refused
	}

	const missed = "step %q: the journal has it, but the function does not reach it"
	switch first := s.missing.all.first(); {
	case first == "":
		return nil
	case returned == nil || errors.Is(returned, ErrSuspended):
		return newError(ErrPermanent, missed, first)
	default:
		return newError(ErrPermanent, missed+"; it has returned: %w", first, returned)
	}
}
