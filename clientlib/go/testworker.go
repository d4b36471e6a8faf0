// A worker for unit tests, which runs handlers with steps without a broker. It shares the replay code with the real worker.

package hillock

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const never = time.Duration(math.MaxInt64)

// TestWorker runs handlers with steps in a unit test. It keeps their journals in memory, and has a clock of its own, so sleeps, timeouts
// and the pauses between the attempts of a step take no time. Each wait suspends the handler and replays it from the top, which shows
// whether it is deterministic.
//
// Tasks run only during Advance and TestTask.Result, one at a time. A task ends with the first error that its handler returns, except
// for Snooze and RateLimited.
type TestWorker struct {
	mu       sync.Mutex
	handlers map[string]func(context.Context, *Job) error
	versions map[string]uint32 // of the handlers
	tasks    []*testTask
	elapsed  time.Duration
	late     lateTasks
}

// NewTestWorker returns a TestWorker without handlers. Add them with TaskType.HandleTest.
func NewTestWorker() *TestWorker {
	return &TestWorker{handlers: map[string]func(context.Context, *Job) error{}, versions: map[string]uint32{}}
}

// testTask is guarded by TestWorker.mu.
type testTask struct {
	worker     *TestWorker
	id         uint64
	parent     *testTask
	head       wire.TaskHead
	input      []byte
	deliveries int
	wakeAt     time.Duration
	suspended  bool
	waitsFor   string
	warnings   []string
	yielded    atomic.Bool // it needs no lock

	entries   []wire.Step // a Scheduled one has its deadline by the worker's clock
	arrivals  uint64
	closed    bool // its inbox
	cancelled bool
	cutOff    bool // an earlier delivery may have ended in the middle of a step

	cutOffForMarkers bool

	begun       bool // a delivery has read its journal
	isOrderly   bool // the running delivery has stored every attempt that it has started
	codeVersion uint32
	handBacks   int
	passStep    string
	startNote   string

	successor *testTask // it has taken the unique key, and starts when this task has ended
	isHeld    bool      // it is the successor of a task that has not ended

	end *wire.Step // what its parent gets; nil until it has ended
	err error
}

// TestTask is a task of a TestWorker.
type TestTask[Out any] struct {
	ID   uint64
	task *testTask
}

// HandleTest makes a TestWorker run fn for the tasks of this type, including children. fn is the real handler or a fake.
func (t *TaskType[In, Out]) HandleTest(w *TestWorker, fn func(ctx context.Context, job *Job, input In) (Out, error)) {
	t.HandleTestVersion(w, 0, fn)
}

// SubmitTest creates a task in a TestWorker. Of the options, only the delay, the headers, the queue and the flow key have an effect.
// So have WithMessage and the WithUnique beside it. As on a broker, Job.LastAttempt is true for a task with WithMaxAttempts(1) or
// WithAtMostOnce.
func (t *TaskType[In, Out]) SubmitTest(w *TestWorker, input In, options ...Option) (TestTask[Out], error) {
	o, err := t.optionsFor(input, options)
	if err != nil {
		return TestTask[Out]{}, err
	}
	id, err := t.submitTest(w, nil, input, o)
	if err != nil {
		return TestTask[Out]{}, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return TestTask[Out]{ID: id, task: w.tasks[id-1]}, nil
}

func (t *TaskType[In, Out]) submitTest(w *TestWorker, parent *testTask, input In, o *taskOptions) (uint64, error) {
	p, err := encodeArguments(input)
	if err != nil {
		return 0, err
	}
	if o.head.Topic != "" {
		if _, err := newHead(t.name, o, inheritance{}); err != nil {
			return 0, err
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.handlers[t.name] == nil {
		return 0, newError(ErrNotDelivered, "the TestWorker has no handler for %s; add one with HandleTest", t.name)
	}
	task := &testTask{worker: w, id: uint64(len(w.tasks) + 1), parent: parent, head: o.head, input: p.data, wakeAt: w.after(o.head.DelayMs)}
	if task.head.Type, task.head.Payload = t.name, p.kind; parent != nil && o.inherit&InheritFlowKey != 0 {
		task.head.FlowKey = orDefault(task.head.FlowKey, parent.head.FlowKey)
	}
	if task.head.Topic != "" {
		return w.sendWithStart(task).id, nil
	}
	w.tasks = append(w.tasks, task)
	return task.id, nil
}

// sendWithStart returns the task that has got the message in the head of the new task.
func (w *TestWorker) sendWithStart(task *testTask) *testTask {
	head := task.head
	var owner *testTask
	for _, other := range w.tasks {
		sameKey := other.head.Dedup == wire.DedupUnique && other.head.DedupKey == head.DedupKey
		if sameKey && other.end == nil && other.head.Type == head.Type && other.queue() == task.queue() {
			owner = other
		}
	}

	if owner == nil || owner.closed || owner.cancelled {
		if owner != nil {
			owner.successor, task.isHeld, task.wakeAt = task, true, never
		}
		owner, w.tasks = task, append(w.tasks, task)
	}
	owner.arrive(wire.Step{StepEntry: wire.StepEntry{Kind: wire.StepKindMessage}, Name: head.Topic, Value: head.Message})
	return owner
}

func (t *testTask) queue() string { return orDefault(t.head.Queue, t.head.Type) }

func (t *testTask) noteYield(any) error {
	t.yielded.Store(true)
	return nil
}

// Elapsed returns the time that has passed on the worker's clock.
func (w *TestWorker) Elapsed() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.elapsed
}

// Advance moves the worker's clock forward by d, and runs the tasks that are due until then. It fails only if ctx ends.
func (w *TestWorker) Advance(ctx context.Context, d time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	until := w.after(toMilliseconds(d))
	for ctx.Err() == nil && w.runNext(ctx, until) {
	}
	if ctx.Err() == nil {
		w.elapsed = until
	}
	return ctx.Err()
}

// Result runs tasks and moves the clock until this task has ended. It returns the output of the handler, or its error as it is.
// If the task waits for something that can no longer happen, such as a message without a timeout, the error matches ErrWrongState.
func (t TestTask[Out]) Result(ctx context.Context) (output Out, err error) {
	task, w := t.task, t.task.worker
	w.mu.Lock()
	defer w.mu.Unlock()
	for task.end == nil {
		if ctx.Err() != nil {
			return output, ctx.Err()
		}
		if !w.runNext(ctx, never-1) {
			if w.needsNewerCode(task) {
				return output, newError(ErrWrongState, "task %d would wait forever for version %d of its handler", t.ID, task.codeVersion)
			}
			return output, newError(ErrWrongState, "task %d would wait forever for %q", t.ID, task.waitsFor)
		}
	}
	if task.err != nil {
		return output, task.err
	}
	return decoderOf[Out](unmarshalValue)(ctx, nil, payload{task.end.Payload, task.end.Value})
}

// Send gives the task a message, which it keeps until a step takes it. After CloseInbox, the error matches ErrWrongState.
func (t TestTask[Out]) Send(topic string, value any) error {
	p, err := encodeMessage(topic, value)
	if err != nil {
		return err
	}
	return t.task.notify(wire.Step{StepEntry: wire.StepEntry{Kind: wire.StepKindMessage, Payload: p.kind}, Name: topic, Value: p.data})
}

// Cancel cancels the task. Its handler learns that at its next step. A task that waits for an earlier run (see WithMessage) ends at once.
func (t TestTask[Out]) Cancel() error {
	return t.task.notify(wire.Step{StepEntry: wire.StepEntry{Kind: wire.StepKindCancel}})
}

// Steps returns the names of the steps that have ended in the task's current round, in that order.
func (t TestTask[Out]) Steps() (names []string) {
	t.task.worker.mu.Lock()
	defer t.task.worker.mu.Unlock()
	for i := range t.task.entries {
		entry := &t.task.entries[i]
		if isStep := !isArrival(entry) && entry.Kind != wire.StepKindContinue; isStep && entry.State != wire.TaskStateScheduled {
			names = append(names, entry.Name)
		}
	}
	return names
}

// Warnings returns what a worker would have logged about finished steps that a replay has not reached.
func (t TestTask[Out]) Warnings() []string {
	t.task.worker.mu.Lock()
	defer t.task.worker.mu.Unlock()
	return slices.Clone(t.task.warnings)
}

// notify is arrive for callers without TestWorker.mu.
func (t *testTask) notify(entry wire.Step) error {
	t.worker.mu.Lock()
	defer t.worker.mu.Unlock()
	if t.end != nil {
		return newError(ErrWrongState, "task %d has already finished", t.id)
	}
	if t.closed && entry.Kind == wire.StepKindMessage {
		return newError(ErrWrongState, "task %d has closed its inbox", t.id)
	}
	t.arrive(entry)

	t.cancelled = t.cancelled || entry.Kind == wire.StepKindCancel
	if t.cancelled && t.isHeld { // it ends without a delivery, and the earlier run has the key again
		end := wire.StepEntry{Kind: wire.StepKindChildEnd, Ref: t.id, State: wire.TaskStateCancelled, Code: wire.ErrorCodeCancelled}
		t.end, t.err = &wire.Step{StepEntry: end}, errJobCancelled
	}
	return nil
}

// arrive wakes the task for every arrival. If it waits for something else, that costs only a replay.
func (t *testTask) arrive(entry wire.Step) {
	if t.entries, t.arrivals = append(t.entries, entry), t.arrivals+1; t.suspended {
		t.wakeAt = t.worker.elapsed
	}
}

// after returns the time on the worker's clock after a delay.
func (w *TestWorker) after(ms uint64) time.Duration {
	if d := fromMilliseconds(ms); ms != wire.NoDeadline && d < never-w.elapsed {
		return w.elapsed + d
	}
	return never
}

func (w *TestWorker) needsNewerCode(t *testTask) bool { return t.codeVersion > w.versions[t.head.Type] }

// runNext delivers the task that is due first, unless that is later than until. It releases w.mu while the handler runs.
func (w *TestWorker) runNext(ctx context.Context, until time.Duration) bool {
	var task *testTask
	for _, t := range w.tasks {
		if t.wakeAt <= until && t.wakeAt != never && !w.needsNewerCode(t) && (task == nil || t.wakeAt < task.wakeAt) {
			task = t
		}
	}
	if task == nil {
		return false
	}
	w.elapsed, task.wakeAt, task.suspended = max(w.elapsed, task.wakeAt), never, false
	task.deliveries, task.isOrderly = task.deliveries+1, false
	isLast := task.head.MaxAttempts == 1 || task.head.Redelivery == wire.RedeliveryNever // no attempt of it has failed
	job := NewTestJob(TestJob{ID: task.id, Attempt: task.deliveries, LastAttempt: isLast, Queue: task.queue(), Yield: task.noteYield})
	job.from.head, job.input = &task.head, slices.Clone(task.input)
	now := clockOrigin.Add(w.elapsed)
	s := newSteps(job, nil, &testJournal{task, job}, func() time.Time { return now }, &w.late)
	job.steps.Store(s)
	call := w.handlers[task.head.Type]
	f, err := func() (*failure, error) {
		w.mu.Unlock()
		defer w.mu.Lock()
		defer job.stop(errJobEnded)
		defer context.AfterFunc(ctx, func() { job.stop(errStopping) })()
		err := s.end(call(job.Context(), job))
		return classify(err), err
	}()
	s.mu.Lock() // a goroutine of the handler may be left
	defer s.mu.Unlock()
	w.conclude(task, s, f, err)
	return true
}

// conclude applies the outcome of a delivery. It needs s.mu too, which is never held while w.mu is taken.
func (w *TestWorker) conclude(task *testTask, s *steps, f *failure, err error) {
	end := wire.Step{StepEntry: wire.StepEntry{Kind: wire.StepKindChildEnd, Ref: task.id, State: wire.TaskStateDone}}
	stopped := s.job.stopped.Load()
	if s.isHandedBack {
		task.handBacks++
	} else if s.loaded {
		task.cutOff, task.handBacks = stopped != errSuspended, 0
		task.cutOffForMarkers = task.cutOff && (task.cutOffForMarkers || !task.isOrderly)
	}
	switch {
	case f == nil:
		end.Payload, end.Value = s.job.outputKind, s.job.output
	case stopped == errSuspended:
		task.suspended, task.wakeAt = true, w.after(s.suspended.DelayMs)
		if task.waitsFor, _, _ = strings.Cut(s.lines[min(len(s.lines), 1):], "\n"); uint64(s.suspended.Arrivals) != task.arrivals {
			task.wakeAt = w.elapsed
		}
		return
	case stopped == errStopping || f.putBack:
		task.wakeAt = w.after(toMilliseconds(f.delay))
		return
	case stopped == errJobCancelled:
		end.State, end.Code = wire.TaskStateCancelled, wire.ErrorCodeCancelled
	default:
		f.normalize()
		if end.State, end.Code, end.Value = wire.TaskStateDead, wire.ErrorCode(f.code), f.text(); f.code == ErrInvalidInput && !f.reject {
			end.State = wire.TaskStateFailed
		}
	}
	if task.end, task.err = &end, err; task.parent != nil {
		task.parent.arrive(end)
	}
	if next := task.successor; next != nil && next.end == nil {
		next.wakeAt, next.isHeld, task.successor = w.after(next.head.DelayMs), false, nil
	}
}
