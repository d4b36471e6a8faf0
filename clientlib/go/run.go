// Running the jobs of one handler: its slots, its goroutines, and when a Start is reported.
//
//  1. A goroutine runs one job after another, and exits when none is ready. It starts the next goroutine only if more jobs are ready,
//     so a backlog of quick jobs needs no goroutine for each.
//  2. The Start of a task is written before its handler runs, so that a crash counts as an attempt. The exception is an ordinary task
//     of a handler that has been quick: its Start is sent only if it runs for a few milliseconds. The broker says which tasks are not
//     ordinary.

package hillock

import (
	"context"
	"sync"
	"time"
)

const (
	quickJob       = time.Millisecond
	quickScore     = 16 // a quick job adds 1 to its handler's score, and a slow one halves it
	scoreMax       = 4 * quickScore
	lateStartAfter = 5 * time.Millisecond
)

// backlog holds the jobs that wait for a slot.
type backlog interface {
	push(*Job)
	remove(*Job)
	ready() bool
	// pop returns the next job or batch. It needs ready.
	pop() *Job
}

// jobList is linked through Job.prev and Job.next.
type jobList struct{ first, last *Job }

func (l *jobList) push(job *Job) {
	if job.prev = l.last; l.last == nil {
		l.first = job
	} else {
		l.last.next = job
	}
	l.last = job
}

// insertByPriority puts the job behind all that have at least its priority.
func (l *jobList) insertByPriority(job *Job) {
	var next *Job
	for other := l.last; other != nil && other.from.head.Priority < job.from.head.Priority; other = other.prev {
		next = other
	}
	if next == nil {
		l.push(job)
		return
	}

	job.prev, job.next, next.prev = next.prev, next, job
	if job.prev == nil {
		l.first = job
	} else {
		job.prev.next = job
	}
}

func (l *jobList) remove(job *Job) {
	if job.prev == nil {
		l.first = job.next
	} else {
		job.prev.next = job.next
	}
	if job.next == nil {
		l.last = job.prev
	} else {
		job.next.prev = job.prev
	}
	job.prev, job.next, job.waiting = nil, nil, false
}

// fifo puts calls before tasks, because their callers are waiting.
type fifo struct {
	calls, tasks jobList
	byPriority   bool // a task passes those with a lower priority
}

func (f *fifo) listOf(job *Job) *jobList {
	if job.IsCall() {
		return &f.calls
	}
	return &f.tasks
}

func (f *fifo) push(job *Job) {
	if f.byPriority && !job.IsCall() {
		f.tasks.insertByPriority(job)
	} else {
		f.listOf(job).push(job)
	}
}

func (f *fifo) remove(job *Job) { f.listOf(job).remove(job) }

func (f *fifo) ready() bool { return f.calls.first != nil || f.tasks.first != nil }

func (f *fifo) pop() *Job {
	job := orDefault(f.calls.first, f.tasks.first)
	f.remove(job)
	return job
}

// slot is the job that one goroutine is running.
type slot struct{ job *Job }

type handler struct {
	w       *Worker
	name    string
	byQueue bool
	call    func(context.Context, *Job) error // decodes, runs the application's function, and sets Job.output

	takesBlob    bool // its input type is Blob
	autoPrefetch bool // see prefetch.go
	version      uint32
	longWaits    longWaits

	concurrency, size, window int // size is that of a batch, or 1
	maxAttempts               int // for tasks without their own; 0 leaves it to the broker
	timeLimit                 time.Duration
	backoff                   func(failures int) time.Duration
	warnOnce                  sync.Once

	// Client.mu guards the rest.
	backlog   backlog
	batches   *batcher // the backlog of a batch handler, or nil
	held      int      // jobs that wait or run
	busy      int      // slots in use
	hung      int      // goroutines that have lost theirs: see hang.go
	overdue   int      // those of them that are past their time limit
	running   map[*slot]struct{}
	spawning  bool // a new goroutine has not taken its first job yet
	score     int
	lateStart bool // a timer will report the Starts that were left out
	lending
}

func (h *handler) enqueue(job *Job) {
	job.waiting = true
	h.held++
	h.backlog.push(job)
}

// dequeue removes a job that will not run.
func (h *handler) dequeue(job *Job) {
	h.backlog.remove(job)
	h.vacate(job)
}

// vacate returns the job's credit, and drops its bytes, which the other jobs of its frame would keep alive.
func (h *handler) vacate(job *Job) {
	job.input, job.fetched, job.output = nil, nil, nil
	if h.held--; !job.IsCall() {
		job.from.registration.held--
		h.w.c.wake()
	}
}

func (h *handler) canStart() bool {
	return h.busy < h.concurrency && h.w.c.leases.confirmed() && h.backlog.ready()
}

func (h *handler) dispatch() {
	if !h.spawning && h.canStart() {
		h.spawning = true
		h.w.goroutines++
		go h.work()
	}
}

var clockOrigin = time.Now()

func (h *handler) work() {
	c, s, executing := h.w.c, &slot{}, false
	exit := func() {
		delete(h.running, s)
		h.w.goroutines--
		h.w.progressed()
		c.mu.Unlock()
	}
	defer func() {
		if executing { // the handler has called runtime.Goexit
			s.job.failure = &failure{code: ErrInternal, message: "the handler's goroutine has exited"}
			h.conclude(s.job)
			c.mu.Lock()
			h.finish(s.job)
			h.dispatch()
			exit()
		}
	}()
	c.mu.Lock()
	h.spawning, h.running[s] = false, struct{}{}
	for h.canStart() {
		job := h.backlog.pop()
		h.busy++
		h.dispatch()
		if h.needsPreparation(job) {
			h.prepare(job)
		}
		s.job = job // only now, because the timer in begin reports the Start of each job in a slot
		h.begin(job)
		c.mu.Unlock()
		start := time.Since(clockOrigin)
		executing = true
		h.execute(job)
		executing = false
		took := time.Since(clockOrigin) - start
		h.conclude(job)
		c.mu.Lock()
		if s.job, h.score = nil, min(h.score+1, scoreMax); took > quickJob {
			h.score = min(h.score, quickScore) / 2
		}
		h.finish(job)
	}
	exit()
}

// isOrdinary reports whether the job is a single task that has no time limit, can be retried, and has lost no worker.
func (h *handler) isOrdinary(job *Job) bool {
	head := job.from.head
	mayBeLast := head.MaxAttempts == 1 || (h.maxAttempts > 0 && int64(job.ref.Attempt) >= int64(h.maxAttempts))
	return !job.from.startFirst && !mayBeLast && job.from.members == nil && !job.from.once && head.ExecutionMs == 0 && h.timeLimit == 0
}

// begin reports the Start of a job, or leaves that for later. It may release Client.mu.
func (h *handler) begin(job *Job) {
	c := h.w.c
	switch {
	case job.IsCall():
	case !h.isOrdinary(job) || h.score < quickScore:
		job.each(func(task *Job) {
			if by := task.from.startBy; !by.IsZero() && !time.Now().Before(by) {
				c.leases.giveBack(task) // it has expired while it waited
			}
			c.leases.announce(task)
		})
		c.awaitWrite(c.closing)
		job.each(func(task *Job) {
			if task.rare != nil && task.rare.unanswered && task.await(c.closing, func() bool { return !task.rare.unanswered }) != nil {
				c.leases.giveBack(task)
			}
		})

		// The wait may have given back a part of a stopped batch. The rest must not follow in a later report, which would put it ahead.
		if job.from.members != nil && job.stopped.Load() != nil {
			job.each(c.leases.giveBack)
		}
	case !h.lateStart:
		h.lateStart = true
		c.after(lateStartAfter, func() {
			h.lateStart = false
			for s := range h.running {
				if s.job != nil {
					s.job.each(c.leases.announce)
				}
			}
		})
	}
}

// execute runs the handler, and sets Job.output or Job.failure. It is called without Client.mu.
func (h *handler) execute(job *Job) {
	defer func() {
		if value := recover(); value != nil {
			job.failure = classify(panicError(value))
		}
	}()
	if cause := job.stopped.Load(); cause != nil {
		job.failure = classify(cause)
	} else if job.failure == nil {
		err := h.invoke(job.Context(), job, h.w.options.Middleware)
		if s := job.steps.Load(); s != nil {
			err = s.end(err)
		}
		job.failure = classify(err)
	}
}

func (h *handler) invoke(ctx context.Context, job *Job, middleware []Middleware) (err error) {
	if len(middleware) > 0 {
		return middleware[0](ctx, job, func(ctx context.Context) error { return h.invoke(ctx, job, middleware[1:]) })
	}
	defer func() {
		if value := recover(); value != nil {
			err = panicError(value)
		}
		if s := job.steps.Load(); s != nil {
			err = s.verdict(err)
		}
	}()
	return h.call(ctx, job)
}

// conclude decides what happens to each task that has failed. It is called without Client.mu.
func (h *handler) conclude(job *Job) {
	if job.from.members != nil && job.failure != nil {
		h.batches.spreadFailure(job)
	}
	job.each(func(task *Job) {
		if task.failure != nil {
			h.decide(task)
		}
	})
}

// finish reports the outcomes, and frees the slot.
func (h *handler) finish(job *Job) {
	c := h.w.c
	if job.rare != nil && job.rare.hung {
		if job.rare.overdue {
			h.overdue--
		}
		if h.hung--; h.hung == 0 {
			c.leases.declare()
		}
	}
	job.each(func(task *Job) {
		task.ended.Store(true)
		c.leases.settle(task, task.finalReport())
		if f := task.failure; f != nil && h.batches != nil && !f.suspect {
			h.batches.acquit(task)
		}
		task.stop(errJobEnded)
		if h.autoPrefetch && !task.IsCall() {
			task.from.registration.auto.finished++
		}
		h.vacate(task)
	})
	if job.failure != nil || job.from.members != nil {
		job.ended.Store(true)
		c.leases.pauseKey(job)
	}
	if job.rare != nil && job.rare.lent {
		h.takeBack(job)
	}
	h.busy--
	h.handOver()
}
