// Job: one attempt of a task, or one call, as its handler sees it.

package hillock

import (
	"container/list"
	"context"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	textMax         = 4096 // bytes of an error text, a progress text or a log line
	timeLimitMargin = time.Second
)

// The causes with which the context of a job ends.
var (
	errJobCancelled = newError(ErrCancelled, "the task or call was cancelled")
	errStopping     = newError(ErrClosed, "the worker is stopping")
	errJobEnded     = newError(ErrWrongState, "the handler has returned")
)

// delivery is what the jobs of one DELIVER or INVOKE share.
type delivery struct {
	leases       *leases
	registration *registration // it has spent the credit
	handler      *handler      // nil, like registration, for a task that goes straight back to its queue
	head         *wire.TaskHead
	members      []*Job // set in the copy that belongs to a batch
	queue        string
	principal    string
	flowKey      string // if not empty, it replaces that of the head
	once         bool   // at most once
	last         bool   // the broker ends the tasks at their next Fail
	startFirst   bool
	awaitStart   bool
	startBy      time.Time // when the tasks expire, or zero
	call         bool
	takesNotices bool     // its call has a default deadline, which the broker extends for an upload
	stream       bool     // a call that can be answered in parts
	test         *TestJob // set by NewTestJob
}

// Job is one attempt of a task, or one call. Its methods are safe for concurrent use, and have no effect once the attempt has ended.
type Job struct {
	from  *delivery
	ref   wire.TaskRef // for a call, Task is the broker's number for it
	input []byte

	arrival uint64 // its position among the tasks that this client has received

	// These are set before the handler runs, and only under a limit on attempts that the worker enforces.
	lastOfWorker  bool // a failure reaches that limit
	outlastsQueue bool // a failure below that limit is reported as Release, so that the queue's limit does not end the task

	stopped atomic.Pointer[Error]
	real    atomic.Pointer[realContext]
	steps   atomic.Pointer[steps] // nil until its first durable step
	uploads atomic.Bool           // it waits for its output or an item to be stored
	ended   atomic.Bool           // its handler has returned

	// These belong to the goroutine that runs the handler.
	fetched    *fetchedInput // see prepare.go
	output     []byte
	failure    *failure
	outputKind wire.PayloadKind

	// Client.mu guards the rest.
	waiting      bool   // for a slot
	preparing    bool   // it has a slot, but waits for the broker: see prepare.go
	started      bool   // its Start has been queued
	settled      bool   // it has its outcome or has lost its lease, so nothing more is reported
	storedYields uint32 // by earlier attempts; it never changes, and stands here to fill a word
	prev, next   *Job   // in the backlog
	sameBucket   *Job   // in the leaseTable
	outcome      *report
	rare         *rareState
}

// rareState is allocated on first use, so that quick tasks do not pay for it.
type rareState struct {
	group          *batchGroup // while it waits for a batch
	arrived        time.Time
	batch          *Job
	stoppedMembers int // of a batch

	unanswered   bool // it waits for the broker to answer its Start
	hadNoJournal bool // StepKey has asked the broker

	limit    *time.Timer
	limitAt  time.Time
	extended bool
	progress *report // the newest one that has not been sent
	retrying bool    // a timer will repeat its refused reports
	stalled  bool    // the broker has refused its outcome for now

	yieldMu    sync.Mutex
	yields     uint32
	yield      *report // not acknowledged yet
	yieldErr   *Error
	callCredit int64 // bytes that a streamed answer has used beyond those that the broker has added
	pausing    bool
	steps      int
	news       chan struct{}

	hung bool // it has outlasted its attempt, and has lost its slot for good

	overdue bool // it is hung, and counts in handler.overdue
	waits   int  // open waits for other tasks, during which it lends its slot
	lent    bool
	inLine  *list.Element // in lending.resuming
	turn    chan struct{} // closed when it leaves that list
}

func (j *Job) more() *rareState {
	if j.rare == nil {
		j.rare = &rareState{}
	}
	return j.rare
}

// client returns nil for a job of a unit test.
func (j *Job) client() *Client {
	if j.from.leases == nil {
		return nil
	}
	return j.from.leases.c
}

// ID returns the task's id, or 0 for a call.
func (j *Job) ID() uint64 {
	if j.from.call {
		return 0
	}
	return j.ref.Task
}

// IsCall reports whether the job is a call instead of a task.
func (j *Job) IsCall() bool { return j.from.call }

// Attempt returns the number of this delivery, from 1. Deliveries that ended with Snooze or a suspension count too.
// It is 0 for a call. To find out whether a retry can follow, use LastAttempt.
func (j *Job) Attempt() int { return int(j.ref.Attempt) }

// LastAttempt reports whether the task ends without a retry if this attempt fails. It is true for an at-most-once task and for a call.
// A broker of version 0.4.0 or older does not report the limit of a task or queue, so LastAttempt can be false at that limit.
//
// In a batch handler, ask the Job of each item. The job that stands for the whole batch tells you whether an error of the whole batch
// ends its tasks. It does not if they would run again one at a time.
func (j *Job) LastAttempt() bool {
	if members := j.from.members; members != nil {
		runsAgain := func(task *Job) bool { return !task.from.once && !task.IsCall() }
		return !slices.ContainsFunc(members, runsAgain) || (len(members) == 1 && members[0].LastAttempt())
	}

	hasOneAttempt := j.IsCall() || j.from.once || (j.from.handler != nil && j.from.handler.attemptLimit(j) == 1)
	queueLimitApplies := !j.outlastsQueue || j.steps.Load() != nil // see historyOf
	return hasOneAttempt || j.lastOfWorker || (j.from.last && queueLimitApplies)
}

// Type returns the name of the task's type.
func (j *Job) Type() string { return j.from.head.Type }

// Queue returns the name of the task's queue, or "" for a call.
func (j *Job) Queue() string { return j.from.queue }

// FlowKey returns the task's flow key, or "".
func (j *Job) FlowKey() string { return orDefault(j.from.flowKey, j.from.head.FlowKey) }

// Principal returns the name with which the submitter has logged in, or "". The broker sets it, so you can trust it.
func (j *Job) Principal() string { return j.from.principal }

// Header returns the value of a header, or "".
func (j *Job) Header(name string) string {
	for _, header := range j.from.head.Headers {
		if header.Name == name {
			return header.Value
		}
	}
	return ""
}

// Headers returns a copy of all headers.
func (j *Job) Headers() map[string]string {
	headers := map[string]string{}
	for _, header := range j.from.head.Headers {
		headers[header.Name] = header.Value
	}
	return headers
}

// Trace returns the W3C traceparent and tracestate of the submitter. They are empty if it had none, and for a batch.
func (j *Job) Trace() (traceparent, tracestate string) {
	if j.from.members != nil {
		return "", ""
	}
	return j.from.head.Trace, j.Header(traceStateHeader)
}

// Batch returns the tasks of the batch that this job stands for, or nil. Middleware and JobFrom give you such a job in a batch
// handler. Its Progress, Log and Extend apply to all these tasks.
func (j *Job) Batch() []*Job { return append([]*Job(nil), j.from.members...) }

// Context returns a context that ends when this job is stopped. In a batch handler, it ends when this single task is stopped.
func (j *Job) Context() context.Context { return (*jobContext)(j) }

// each calls do for the job, or for each task of a batch.
func (j *Job) each(do func(*Job)) {
	if j.from.members == nil {
		do(j)
	}
	for _, member := range j.from.members {
		do(member)
	}
}

// tell runs do, with Client.mu held, for each task that can still be reported on.
func (j *Job) tell(do func(l *leases, task *Job)) {
	if j.detached() {
		return
	}
	l := j.from.leases
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	j.each(func(task *Job) {
		if !task.settled && !task.IsCall() {
			l.announce(task)
			do(l, task)
		}
	})
}

// Progress tells clients that watch the task which fraction of it is done, from 0 to 1. It also counts as a heartbeat.
// You can call it in a tight loop, because only the newest value is sent.
func (j *Job) Progress(fraction float64, text string) {
	var millionths uint32
	if fraction > 0 {
		millionths = uint32(math.Round(min(fraction, 1) * 1e6))
	}
	j.tell(func(l *leases, task *Job) {
		if task.more().progress == nil {
			l.progressed = append(l.progressed, task)
		}
		item := wire.ReportItem{Verb: wire.ReportVerbProgress, AppCode: millionths}
		task.rare.progress = &report{ReportItem: item, data: []byte(clip(text, textMax))}
		l.c.wake()
	})
}

// Log sends a line of up to 4 KiB to clients that watch the task. It drops the line if the connection is down or far behind.
func (j *Job) Log(level slog.Level, text string) {
	line := report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbLog}, data: []byte(clip(text, textMax))}
	for int(line.Class) < len(logLevels)-1 && level >= logLevels[line.Class+1] {
		line.Class++
	}
	j.tell(func(l *leases, task *Job) {
		if l.reportBytes < 4*writeBytes {
			l.queue(task, line)
		}
	})
}

// Extend moves the end of the attempt's time limit to d from now. It also renews the lease in a queue with `--renew task`.
func (j *Job) Extend(d time.Duration) {
	j.tell(func(l *leases, task *Job) {
		if task.rare != nil && task.rare.limit != nil && d > 0 {
			task.rare.extended = true
			l.limitTime(task, d)
		}
		l.queue(task, withDelay(wire.ReportVerbExtend, d))
	})
}

// Yield sends one item of a result stream, encoded like an output. Task.Watch receives the items of a task, and TaskType.Stream those
// of a call. For a task, Yield returns once the item is stored durably. For a call, it waits while the caller is far behind.
//
// A retry skips as many items as earlier attempts have stored, so yield the same items in the same order each time.
// An operator can pause a task at its next Yield.
func (j *Job) Yield(ctx context.Context, item any) error {
	if j.from.members != nil || (j.IsCall() && !j.from.stream) {
		return misfit("%s yields items, which needs a single task or a streamed call", j.Type())
	}
	p, err := encodeValue(item)
	if err != nil {
		return misfit("%s: invalid item: %s", j.Type(), asError(err, ErrInvalidInput).Message)
	}
	if j.detached() {
		return j.from.test.yield(item)
	}
	l, c := j.from.leases, j.client()
	c.mu.Lock()
	s := j.more()
	c.mu.Unlock()
	s.yieldMu.Lock()
	defer s.yieldMu.Unlock()
	if s.yields >= j.storedYields {
		if p, err = j.pack(p); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	const initialCallCredit = 512 << 10
	if err := j.await(ctx, func() bool { return s.yield == nil && s.callCredit < initialCallCredit }); err != nil {
		return err
	}
	if s.yieldErr != nil { // a later item would leave a gap
		return s.yieldErr
	}
	switch s.yields++; {
	case j.IsCall():
		s.callCredit += int64(len(p.data)) + 32
		l.answer(wire.AnswerItem{Call: j.ref.Task, More: 1, Payload: p.kind}, p.data)
		return nil
	case s.yields <= j.storedYields:
		return nil
	}
	l.announce(j)
	yield := wire.ReportItem{Verb: wire.ReportVerbYield, AppCode: s.yields - 1, Flags: uint8(p.kind) << 1}
	s.yield = &report{ReportItem: yield, data: p.data}
	l.queue(j, *s.yield)
	if err := j.await(ctx, func() bool { return s.yield == nil }); err != nil {
		return err
	}
	if s.yieldErr != nil {
		return s.yieldErr
	}
	if steps := s.steps; s.pausing {
		l.queue(j, report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbPaused}})
		if err := j.await(ctx, func() bool { return s.steps != steps }); err != nil {
			return err
		}
		l.queue(j, report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbResumed}})
	}
	return nil
}

// await releases Client.mu until the condition holds, or ctx or the job has ended. Only Yield uses it.
func (j *Job) await(ctx context.Context, condition func() bool) error {
	for {
		switch cause := j.stopped.Load(); {
		case cause != nil:
			return newError(cause.Code, "%s: %w", cause.Message, context.Canceled)
		case ctx.Err() != nil:
			return j.client().interrupted(ctx, "the item to be accepted")
		case condition():
			return nil
		case j.rare.news == nil:
			j.rare.news = make(chan struct{}, 1)
		}
		j.client().park(ctx, j.rare.news)
	}
}

// poke makes await check its condition.
func (j *Job) poke() {
	if j.rare != nil {
		select {
		case j.rare.news <- struct{}{}:
		default:
		}
	}
}

// pack uploads a large output or item. For a task, it keeps trying while the blob store is full or failing.
func (j *Job) pack(p payload) (payload, error) {
	if j.detached() {
		return p, nil
	}
	if int64(len(p.data)) > j.client().inlineMax.Load() {
		j.uploads.Store(true)
		defer j.uploads.Store(false)
		j.client().leases.uploading.Add(1)
		defer j.client().leases.uploading.Add(-1)
		j.tellInTransit()
	}
	for {
		packed, err := j.client().pack(j.Context(), p)
		if err == nil || j.IsCall() || !asError(err, ErrInternal).Code.temporary() || !sleep(j.Context(), time.Second) {
			return packed, err
		}
	}
}

// tellInTransit keeps the broker from ending a call at a default deadline while its answer is uploaded.
func (j *Job) tellInTransit() {
	c := j.client()
	c.mu.Lock()
	defer c.mu.Unlock()
	if j.from.takesNotices && !j.settled {
		c.leases.answer(wire.AnswerItem{Call: j.ref.Task, More: answerInTransit}, nil)
	}
}

// clip returns at most size bytes of valid UTF-8. It escapes NUL, which would end the text for a C program.
func clip(text string, size int) string {
	text = strings.ReplaceAll(strings.ToValidUTF8(text[:min(len(text), size+4)], "\uFFFD"), "\x00", `\x00`)
	return strings.ToValidUTF8(text[:min(len(text), size)], "")
}

// jobContext is the context of a handler. It creates a real context only when the handler needs one, which quick handlers do not.
type jobContext Job

type realContext struct {
	context.Context
	cancel context.CancelCauseFunc
}

type jobKey struct{}

// JobFrom returns the job whose handler got ctx or a parent of ctx. Outside a handler it returns nil.
func JobFrom(ctx context.Context) *Job {
	job, _ := ctx.Value(jobKey{}).(*Job)
	return job
}

func (j *jobContext) context() context.Context {
	if j.real.Load() == nil {
		values := context.Background()
		if j.from.handler != nil {
			values = j.from.handler.w.values
		}
		ctx, cancel := context.WithCancelCause(values)
		j.real.CompareAndSwap(nil, &realContext{ctx, cancel})
	}
	ctx := j.real.Load()
	if cause := j.stopped.Load(); cause != nil {
		ctx.cancel(cause)
	}
	return ctx.Context
}

// Deadline returns none, because Job.Extend can move the time limit.
func (j *jobContext) Deadline() (time.Time, bool) { return time.Time{}, false }

func (j *jobContext) Done() <-chan struct{} { return j.context().Done() }

func (j *jobContext) Err() error {
	if j.stopped.Load() == nil {
		return nil
	}
	return j.context().Err()
}

func (j *jobContext) Value(key any) any {
	if key == (jobKey{}) {
		return (*Job)(j)
	}
	return j.context().Value(key)
}

// String keeps fmt from printing the fields, which other goroutines change.
func (j *jobContext) String() string { return "hillock.Job(" + j.from.head.Type + ")" }

// stop ends the job's context, and that of its batch if no other task of the batch is still wanted. It needs Client.mu.
func (j *Job) stop(cause *Error) {
	if !j.stopped.CompareAndSwap(nil, cause) {
		return
	}
	if ctx := j.real.Load(); ctx != nil {
		ctx.cancel(cause)
	}
	j.poke()
	if cause.Code == ErrTimeout && !j.waiting && (j.rare == nil || j.rare.batch == nil) && j.from.handler != nil {
		j.from.handler.watchForHang(j)
	}
	if j.rare != nil && j.rare.batch != nil {
		batch := j.rare.batch
		if batch.rare.stoppedMembers++; batch.rare.stoppedMembers == len(batch.from.members) {
			batch.stop(cause)
		}
	}
}
