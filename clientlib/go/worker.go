// The worker: a set of handlers that start and stop together.

package hillock

import (
	"context"
	"errors"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// Middleware runs around each attempt, call and batch. Use it for tracing, metrics or logging. It must call next at most once, and
// should return its error. Job.Trace has the submitter's trace. For a batch, Job.Batch lists the tasks.
//
// A panic in the handler reaches the middleware as an error. A task that suspends has the error ErrSuspended, which is no failure.
type Middleware func(ctx context.Context, job *Job, next func(context.Context) error) error

// WorkerOptions holds the settings of a Worker. The zero value is ready to use.
type WorkerOptions struct {
	// GracePeriod is how long Run lets running handlers finish before it cancels their contexts. Default: 20 s.
	//
	// The rest of the stop, including Client.Close, takes up to 7 s more. Keep the sum a few seconds below the time after which your
	// platform kills the process, or running tasks lose an attempt. That is 30 s for a Kubernetes pod, and 10 s for `docker stop`.
	GracePeriod time.Duration

	// Middleware wraps all handlers. The first one is the outermost.
	Middleware []Middleware
}

const idleStop = 3500 * time.Millisecond

// Worker serves tasks and calls. Add handlers with TaskType.Handle or TaskType.HandleBatch, and then call Run.
// A worker runs once: to serve again after it has stopped, create a new one.
//
// If the environment variable HILLOCK_HEALTH_LISTEN is HOST:PORT or :PORT, the process answers the HTTP probes /healthz and /readyz
// there, from the start of its first worker until the last one has stopped.
type Worker struct {
	c       *Client
	options WorkerOptions
	// How long Stop waits for cancelled handlers to return, and for the broker to acknowledge the last outcomes.
	stopTimeout time.Duration
	// How long Stop then waits for the broker to take back the tasks of handlers that have not returned.
	handBackTimeout time.Duration
	// How long all slots of a handler wait for other tasks before it lends one.
	stallAfter time.Duration
	// How long a handler may go on after its time limit before it loses its slot.
	hungAfter time.Duration

	// Client.mu guards the rest.
	values        context.Context // its values reach the handlers
	handlers      []*handler
	registrations []*registration
	leaving       bool
	draining      bool  // it is leaving because of a drain, and has not been told to stop
	withdrawing   bool  // a SERVE that ends its credit has been sent
	withdrawn     bool  // that SERVE has been answered
	cancelled     bool  // the grace period is over
	err           error // why it cannot serve
	abandoned     error // why it could not stop cleanly
	leases, calls int   // tasks whose outcome is not acknowledged yet, and calls that are not answered yet
	goroutines    int
	arrivals      uint64        // tasks and calls so far
	idleUntil     time.Time     // if it was idle when it began to leave: the end of its wait for the broker
	left          chan struct{} // closed when it stops taking tasks
	unwatch       func()        // removes it from the health probes
}

// NewWorker returns a worker that serves through the client's session.
func NewWorker(c *Client, options WorkerOptions) *Worker {
	options.GracePeriod, options.Middleware = orDefault(options.GracePeriod, 20*time.Second), slices.Clone(options.Middleware)
	return &Worker{c: c, options: options, stopTimeout: 5 * time.Second, handBackTimeout: time.Second, stallAfter: 10 * time.Second,
		hungAfter: 5 * time.Second, left: make(chan struct{}), unwatch: func() {}}
}

// Run serves until ctx ends, and then stops as Stop does with a context that ends after WorkerOptions.GracePeriod. It also returns
// when an operator has drained or stopped the worker, once its running handlers have finished.
//
// While the broker is unreachable, Run keeps waiting. It returns an error if the worker cannot serve, for example because its
// credentials are revoked, or if it could not stop cleanly. The handlers' contexts have the values of ctx.
func (w *Worker) Run(ctx context.Context) error {
	if err := w.start(ctx); err != nil {
		return err
	}
	return w.runStarted(ctx)
}

func (w *Worker) runStarted(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-w.left:
	}
	w.c.mu.Lock()
	w.leave(nil)
	for w.goroutines > 0 && ctx.Err() == nil && w.err == nil && !w.cancelled {
		w.c.nextChange(ctx)
	}
	w.c.mu.Unlock()
	grace, cancel := context.WithTimeout(context.Background(), w.options.GracePeriod)
	defer cancel()
	return w.Stop(grace)
}

// Start begins to serve in the background, and returns once the broker has accepted the handlers. The handlers' contexts have the
// values of ctx, but the worker continues after ctx has ended. Call Stop to stop it.
func (w *Worker) Start(ctx context.Context) error {
	if err := w.start(ctx); err != nil {
		return err
	}
	c := w.c
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.waitUntil(ctx, "the broker to accept the worker", func() bool { return w.leaving || w.accepted() }); err != nil {
		w.leave(err)
	}
	if w.err != nil {
		w.unwatch() // a caller need not call Stop after a failed Start
	}
	return w.err
}

func (w *Worker) accepted() bool {
	return !slices.ContainsFunc(w.registrations, func(r *registration) bool { return !r.accepted })
}

func (w *Worker) start(ctx context.Context) error {
	unwatch, err := probes.watch(w)
	if err != nil {
		return err
	}
	if err = w.join(ctx, unwatch); err != nil {
		unwatch()
	}
	return err
}

// join adds the worker to its client's session.
func (w *Worker) join(ctx context.Context, unwatch func()) error {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	switch {
	case w.err != nil:
		return w.err
	case w.values != nil || w.leaving:
		return newError(ErrWrongState, "the worker has already been started or stopped")
	case len(w.handlers) == 0:
		return newError(ErrInvalidInput, "the worker has no handlers; add one with TaskType.Handle")
	case w.c.over != nil:
		return w.c.over
	}
	w.values, w.unwatch = context.WithoutCancel(ctx), unwatch
	w.c.leases.add(w)
	return nil
}

// Done returns a channel that is closed when the worker takes no more tasks: it is stopping, an operator has drained it, or it has
// failed. Stop then returns the reason for a failure.
func (w *Worker) Done() <-chan struct{} { return w.left }

// Stop stops taking tasks, returns prefetched tasks to their queue, and waits for the running handlers and for its calls to finish.
//
// When ctx ends, it cancels their contexts. A task whose handler then returns an error goes back to its queue without losing an
// attempt. After 5 more seconds, Stop returns the remaining tasks to their queue too, which takes up to a second, and returns an error.
//
// If ctx has no deadline, the broker gets the client's Timeout and those 5 seconds to acknowledge the outcomes, counted from the end
// of the last handler. If it does not, Stop returns ErrTimeout, and those tasks may run again. A worker that runs no handler when
// the stop begins waits at most 3.5 seconds for the broker, unless an outcome is still crossing a slow link.
//
// A handler cannot wait for its own worker. With a handler's context, Stop only begins the stop, and returns ErrWrongState.
func (w *Worker) Stop(ctx context.Context) error {
	job := JobFrom(ctx)
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	w.leave(nil)
	if !job.detached() && job.from.handler.w == w && job.stopped.Load() != errJobEnded {
		return newError(ErrWrongState, "the worker is stopping, but its own handler cannot wait for that")
	}
	if w.abandoned != nil {
		return errors.Join(w.err, w.abandoned)
	}
	if err := w.stop(ctx); err != nil {
		return errors.Join(w.err, err)
	}
	return w.err
}

// stop waits for a worker that is leaving, and cancels its handlers when ctx ends.
func (w *Worker) stop(ctx context.Context) error {
	c := w.c
	w.draining = false
	defer w.unwatch()

	if !w.waitForIdle(ctx) {
		w.cancelled = true
		c.notify()
		c.leases.each(w, func(job *Job) { job.stop(errStopping) })
		last, cancel := context.WithTimeout(context.Background(), w.stopTimeout)
		defer cancel()
		if !w.waitForIdle(last) {
			return w.abandon()
		}
	}
	c.leases.remove(w)
	return nil
}

func (w *Worker) waitForIdle(ctx context.Context) bool {
	for w.goroutines > 0 && ctx.Err() == nil {
		w.c.nextChange(ctx)
	}
	ctx, cancel := w.c.withTimeout(ctx) // the rest depends on the broker
	defer cancel()
	for !w.idle() && ctx.Err() == nil {
		if w.idleUntil.IsZero() {
			w.c.nextChange(ctx)
			continue
		}

		left := w.idleStopLeft()
		if left <= 0 {
			break
		}
		timer := w.c.after(left, w.c.notify)
		w.c.nextChange(ctx)
		timer.Stop()
	}
	return w.idle()
}

// idleStopLeft is how long an idle worker still waits for the broker. An outcome that is on its way over a slow link extends that.
func (w *Worker) idleStopLeft() time.Duration {
	left := time.Until(w.idleUntil)
	if w.leases > 0 {
		left = max(left, time.Until(w.c.transit.movedAt.Add(idleStop)))
	}
	return left
}

// idle also waits for the reply to the SERVE that withdraws the handlers, so that no task arrives after Stop has returned.
func (w *Worker) idle() bool {
	l := w.c.leases
	return w.leases == 0 && w.calls == 0 && w.goroutines == 0 && !(w.c.connected && (l.changed || l.declared != nil))
}

func (w *Worker) abandon() error {
	l := w.c.leases
	err := newError(ErrTimeout, "the worker has stopped with %d handlers still running and %d outcomes not acknowledged by the broker",
		w.goroutines, w.leases)
	l.each(w, func(job *Job) { l.settle(job, job.interruption()) })
	l.remove(w)
	if w.goroutines > 0 {
		w.waitForHandBack()
	}
	w.abandoned = err
	return err
}

// waitForHandBack lets the last reports reach the broker. A program that exits on the error of Stop would otherwise lose them, and
// each of their tasks would lose an attempt.
func (w *Worker) waitForHandBack() {
	ctx, cancel := context.WithTimeout(context.Background(), w.handBackTimeout)
	defer cancel()

	w.c.awaitWrite(ctx) // the answers to calls are not acknowledged
	for w.leases > 0 && w.c.connected && ctx.Err() == nil {
		w.c.nextChange(ctx)
	}
}

// leave makes the worker take no more tasks. err is the reason if that is a failure.
func (w *Worker) leave(err *Error) {
	if err != nil && w.err == nil {
		w.err = err
	}
	if !w.leaving {
		w.leaving = true
		close(w.left)
		l := w.c.leases
		l.pingDue = l.pingDue || w.leases > 0
		l.declare()
		l.each(w, func(job *Job) {
			if job.unstarted() && !job.IsCall() {
				l.stopJob(job, errStopping)
			}
		})
		if w.goroutines == 0 && w.calls == 0 {
			w.idleUntil = time.Now().Add(idleStop)
		}
	}
	w.c.notify()
}

// progressed tells Stop that the worker may have become idle.
func (w *Worker) progressed() {
	if w.leaving {
		w.c.notify()
	}
}

func (w *Worker) add(h *handler, err error, registrations ...*registration) {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	if w.values != nil {
		panic("hillock: a handler for " + h.name + " was added after the worker had started")
	}
	if err == nil && slices.ContainsFunc(w.handlers, func(other *handler) bool { return other.name == h.name && other.byQueue == h.byQueue }) {
		err = errors.New("the worker already has one")
	}
	if err != nil && w.err == nil {
		w.err = newError(ErrInvalidInput, "invalid handler for %s: %w", h.name, err)
	}
	w.handlers, w.registrations = append(w.handlers, h), append(w.registrations, registrations...)
}

// registration is one entry of SERVE, with its credit.
type registration struct {
	entry    wire.Entry
	handler  *handler
	routes   bool // it serves the default queue of its handler's type, and passes each task to the handler of the task's type
	accepted bool
	left     bool   // the broker has answered a SERVE in which it is leaving, so no more calls arrive
	received uint64 // tasks in this connection
	granted  int    // credit that the broker has, or has used for tasks that are still in transit
	held     int    // tasks that wait or run here
	calls    int    // calls that wait or run here
	lentMost int    // the highest value that lent has had
	lent     int    // extra credit for handlers that have lent their slot
	stalled  int    // outcomes that the broker cannot store now; no credit is granted while there are any
	auto     autoPrefetch

	lastHead []byte // of the last DELIVER, which the next one usually repeats
	head     *wire.TaskHead
}

// tolerance is a number of tasks or calls that a broker which respects credit and capacity never exceeds.
func (r *registration) tolerance() int {
	most := r.handler.window + r.lentMost
	if r.handler.autoPrefetch {
		most += autoPrefetchMax
	}
	return 2*most + 64
}

// room is the number of further tasks that the registration can take.
func (r *registration) room() int {
	if r.handler.w.leaving || r.stalled > 0 {
		return 0
	}
	return max(min(r.handler.window+r.lent+r.auto.extra, creditMax)-r.held, 0)
}
