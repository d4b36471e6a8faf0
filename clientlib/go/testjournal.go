// The journal of a task in a TestWorker, which answers as the broker does.

package hillock

import (
	"slices"

	"hillock.invalid/hillock/internal/wire"
)

const stepEntriesMax = 10000 // the broker's limit

// testJournal is the journal of a testTask during one delivery.
type testJournal struct {
	*testTask
	job *Job
}

func (j *testJournal) read(cursor uint64) (journalPage, error) {
	j.worker.mu.Lock()
	defer j.worker.mu.Unlock()
	entries, now := slices.Clone(j.entries[cursor:]), toMilliseconds(j.worker.elapsed)
	for i := range entries {
		e := &entries[i]
		if e.Value = slices.Clone(e.Value); e.State == wire.TaskStateScheduled && e.Ref != wire.NoDeadline {
			e.Ref -= min(e.Ref, now)
		}
	}

	if j.startNote != "" {
		entries = append(entries, wire.Step{Name: j.startNote})
	}

	if !j.begun {
		j.begun, j.codeVersion = true, j.worker.versions[j.head.Type]
	}
	delivery := deliveryFacts{cutOffForMarkers: j.cutOffForMarkers, codeVersion: j.codeVersion, handBacks: j.handBacks, passStep: j.passStep}
	j.passStep = ""
	return journalPage{entries: entries, arrivals: j.arrivals, cutOff: j.cutOff && !j.job.LastAttempt(), delivery: delivery}, nil
}

func (j *testJournal) record(entry wire.Step) (uint64, error) {
	j.worker.mu.Lock()
	defer j.worker.mu.Unlock()
	if cause := j.job.stopped.Load(); cause != nil {
		return 0, cause
	}
	if entry.Kind == wire.StepKindNone {
		j.startNote = entry.Name
		return j.arrivals, nil
	}
	if uint64(len(j.entries))-j.arrivals >= stepEntriesMax {
		return 0, newError(ErrTooBig, "a journal can have at most %d entries", stepEntriesMax)
	}

	if entry.Kind == wire.StepKindClose && entry.State == wire.TaskStateDone {
		if j.arrivals > entry.Ref {
			return 0, newError(ErrWrongState, "the journal has new arrivals")
		}
		j.closed = true
	}
	if entry.Value = slices.Clone(entry.Value); entry.State == wire.TaskStateScheduled && entry.Ref != wire.NoDeadline {
		entry.Ref += toMilliseconds(j.worker.elapsed)
	}

	isWork := entry.Kind == wire.StepKindRun || entry.Kind == wire.StepKindChild
	if endsWait := !isWork && entry.State != wire.TaskStateScheduled; !endsWait && !isMarker(entry.Name) {
		j.startNote = ""
	}
	j.entries = append(j.entries, entry)
	return j.arrivals, nil
}

func (j *testJournal) replace(entry wire.Step, cursor uint64, unread []uint64) (uint64, error) {
	j.worker.mu.Lock()
	defer j.worker.mu.Unlock()
	if cause := j.job.stopped.Load(); cause != nil {
		return 0, cause
	}
	if j.closed {
		return 0, newError(ErrWrongState, "its inbox is closed")
	}

	entry.Ref, entry.Value = entry.Ref+1, slices.Clone(entry.Value)
	entries := []wire.Step{entry}
	for _, number := range unread {
		entries = append(entries, j.entries[number])
	}
	j.entries, j.startNote = append(entries, j.entries[cursor:]...), ""
	j.arrivals, j.codeVersion = uint64(len(j.entries)-1), j.worker.versions[j.head.Type]
	return j.arrivals, nil
}

func (j *testJournal) showRunning(string) {}

func (j *testJournal) hasSteps2() bool { return true }

func (j *testJournal) storesMarks() bool { return true }

func (j *testJournal) hasSteps4() bool { return true }

func (j *testJournal) endsOrderly() {
	j.worker.mu.Lock()
	defer j.worker.mu.Unlock()
	j.isOrderly = true
}

func (j *testJournal) warnOfUnreached(finished, starting string) {
	j.worker.mu.Lock()
	defer j.worker.mu.Unlock()
	j.warnings = append(j.warnings, unreachedWarning(finished, starting))
}

func (j *testJournal) hasYielded() bool { return j.yielded.Load() }

func (j *testJournal) stop(cause *Error) { j.job.stop(cause) }
