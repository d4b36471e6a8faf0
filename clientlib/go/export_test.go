// What operators and earlier workers do to a task, for the shared cases in a TestWorker.

package hillock

import (
	"encoding/json"
	"strings"

	"hillock.invalid/hillock/internal/wire"
)

func arrival(kind wire.StepKind, name string, ref uint64) wire.Step {
	return wire.Step{StepEntry: wire.StepEntry{Kind: kind, Ref: ref}, Name: name}
}

func (t TestTask[Out]) journalIndex() journalIndex {
	index := newJournalIndex()
	for i := range t.task.entries {
		if entry := &t.task.entries[i]; isArrival(entry) {
			index.addArrival(entry, uint64(i))
		} else {
			index.addEarlier(entry, clockOrigin)
		}
	}
	return index
}

// AddEntry takes the names of a kind and a state.
func (t TestTask[Out]) AddEntry(kind, name, state string) {
	entry := wire.Step{Name: name, Value: []byte("null")}
	for !strings.EqualFold(entry.Kind.String(), kind) {
		entry.Kind++
	}
	for !strings.EqualFold(entry.State.String(), state) {
		entry.State++
	}

	switch {
	case entry.Kind == wire.StepKindReceive:
		entry.Ref, entry.Value = wire.NoDeadline, []byte(name)
	case entry.State == wire.TaskStateFailed:
		entry.Attempt, entry.Code = 1, wire.ErrorCodePermanent
	}
	t.task.entries, t.task.cutOff, t.task.cutOffForMarkers = append(t.task.entries, entry), true, true
}

// Pass is a plain Retry with the option pass.
func (t TestTask[Out]) Pass(step string) {
	t.task.passStep = step
	t.Retry("")
}

// Retry runs a finished task again, with a Reset if fromStep is not empty. It only wakes an open task.
func (t TestTask[Out]) Retry(fromStep string) {
	task := t.task
	if task.end == nil {
		task.wakeAt = task.worker.elapsed
		return
	}

	hasFinishedCancellation := task.end.State == wire.TaskStateCancelled || causeOf(task.err).Reason == "cancelled_after_failure"
	staysCancelled := task.cancelled && fromStep == "" && !hasFinishedCancellation
	if fromStep != "" {
		task.closed = false
		task.startNote = ""
		task.arrive(arrival(wire.StepKindReset, fromStep, t.journalIndex().generation+1))
	}
	task.arrive(arrival(wire.StepKindRedrive, "", 0))
	if staysCancelled {
		task.arrive(arrival(wire.StepKindCancel, "", 0))
		task.cutOff, task.cutOffForMarkers = false, false
	}
	task.end, task.err, task.cancelled, task.wakeAt = nil, nil, staysCancelled, task.worker.elapsed
	if task.parent != nil {
		task.parent.arrive(arrival(wire.StepKindChildRetry, "", task.id))
	}
}

// Force is a plain Retry with the option force.
func (t TestTask[Out]) Force() {
	t.task.cancelled, t.task.cutOffForMarkers = false, true
	t.Retry("")
	t.task.entries[len(t.task.entries)-1].Flags = wire.StepFlagForced
}

// CauseOf returns the reason and the subject that a worker would report for the error.
func CauseOf(err error) string {
	cause := causeOf(err)
	return cause.Reason + " " + cause.Subject
}

// Rerun is Retry with another input. If the task has succeeded, it adds a task with a new id instead, for which no step waits.
func (t TestTask[Out]) Rerun(input Raw, fromStep string) {
	if old, w := t.task, t.task.worker; old.end.State == wire.TaskStateDone {
		id := uint64(len(w.tasks) + 1)
		w.tasks = append(w.tasks, &testTask{worker: w, id: id, parent: old.parent, head: old.head, input: input, wakeAt: w.elapsed})
		return
	}

	t.task.input = input
	t.Retry(fromStep)
}

// Children returns all children, and the latest one for each input.
func (t TestTask[Out]) Children() (all []TestTask[Out], byInput map[string]TestTask[Out]) {
	byInput = map[string]TestTask[Out]{}
	for _, task := range t.task.worker.tasks {
		if child := (TestTask[Out]{task.id, task}); task.parent == t.task {
			var input string
			_ = json.Unmarshal(task.input, &input)
			all, byInput[input] = append(all, child), child
		}
	}
	return all, byInput
}

func (t TestTask[Out]) IsCompensation() bool { return t.task.head.Compensation }

// EndState returns "" for a task that has not ended.
func (t TestTask[Out]) EndState() State {
	if t.task.end == nil {
		return ""
	}
	return stateOf(t.task.end.State)
}

func (t TestTask[Out]) Unread() int {
	index := t.journalIndex()
	return index.unreadCount()
}
