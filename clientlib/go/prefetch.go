// The automatic prefetch. It grows while a quick handler uses up its credit, and is given back as soon as its tasks are held up.
//
// A crash loses every at-most-once task that the worker holds. So such a task ends the prefetch, and starts only when the broker has
// taken back the surplus behind it.

package hillock

import (
	"cmp"
	"math"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// AutoPrefetch is a value for HandlerOptions.Prefetch. The prefetch then starts at 0, and grows to at most 512 while the handler takes
// less than 1 ms for each task. If a slow task holds up the prefetched tasks, they return to their queue in about 0.2 s. That is no
// failure, but Job.Attempt counts deliveries and goes up by one. Prefetched tasks start by priority, and then in the order of arrival.
//
// It grows only on first deliveries of inline tasks that have no time limit and can be retried. A batch handler cannot use it.
// An at-most-once task turns it off for 10 s, and the tasks that were prefetched behind that task go back before it starts.
const AutoPrefetch = math.MinInt32

const (
	autoPrefetchMax   = 512
	autoPrefetchCheck = 100 * time.Millisecond
	autoPrefetchPause = 10 * time.Second // without growth, after an at-most-once task
)

// autoPrefetch is the state of one registration.
type autoPrefetch struct {
	extra    int  // the present size
	finished int  // tasks that have run since the last check
	checking bool // the next check has a timer

	ending      bool // from the end of the prefetch until the broker has withdrawn its credit
	withdrawing bool // the unanswered SERVE does that
	endsForOnce bool // an at-most-once task has ended it

	pausedUntil time.Time
}

// adaptPrefetch follows each delivery for a handler with AutoPrefetch. last is the delivery's last task.
func (l *leases) adaptPrefetch(r *registration, last *Job) {
	if last.from.once {
		r.auto.pausedUntil = time.Now().Add(autoPrefetchPause)
	}
	if r.auto.ending {
		return
	}
	if last.from.once && (r.auto.extra > 0 || r.hasSurplus()) {
		r.auto.endsForOnce = true
		l.endPrefetch(r)
		return
	}

	h, from := r.handler, last.from
	isPlain := from.handler == h && h.isOrdinary(last) && !from.last && from.head.Payload == wire.PayloadKindInline
	if isPlain && h.score == scoreMax && r.granted == 0 && r.auto.extra < autoPrefetchMax && time.Now().After(r.auto.pausedUntil) {
		r.auto.extra = min(max(2*r.auto.extra, 1), autoPrefetchMax)
		l.c.wake()
	}

	if !r.auto.checking && (r.auto.extra > 0 || r.hasSurplus()) {
		l.schedulePrefetchCheck(r)
	}
}

// hasSurplus reports whether the registration holds more tasks than it would without a prefetch.
func (r *registration) hasSurplus() bool { return r.held > r.handler.window+r.lent }

// awaitsPrefetchEnd reports whether the task is an at-most-once task that must not start yet.
func (j *Job) awaitsPrefetchEnd() bool {
	r := j.from.registration
	return j.from.once && r.handler.autoPrefetch && (r.auto.ending || r.stalled > 0)
}

func (l *leases) waitingAt(r *registration) (waiting []*Job) {
	for _, job := range l.tasks.all() {
		if job.waiting && job.from.registration == r {
			waiting = append(waiting, job)
		}
	}
	return waiting
}

func (l *leases) schedulePrefetchCheck(r *registration) {
	r.auto.checking, r.auto.finished = true, 0
	l.c.after(autoPrefetchCheck, func() { l.checkPrefetch(r) })
}

// checkPrefetch ends the prefetch, unless the waiting tasks can be expected to start before the next check.
func (l *leases) checkPrefetch(r *registration) {
	r.auto.checking = false
	if r.handler.w.leaving {
		return
	}

	waiting := l.waitingAt(r)
	if r.auto.finished > len(waiting) && r.handler.score >= quickScore {
		if r.auto.extra > 0 || len(waiting) > 0 {
			l.schedulePrefetchCheck(r)
		}
		return
	}

	l.endPrefetch(r)
}

func (l *leases) endPrefetch(r *registration) {
	r.auto.extra, r.auto.ending = 0, true
	l.declare() // only a SERVE takes credit back
}

// returnPrefetched follows the answer to that SERVE. Until then more tasks can arrive, and they keep their order only if all go back
// together.
func (l *leases) returnPrefetched(r *registration) {
	endsForOnce := r.auto.endsForOnce
	r.auto.ending, r.auto.withdrawing, r.auto.endsForOnce = false, false, false
	if !r.hasSurplus() {
		return
	}

	returning := l.waitingAt(r)
	if endsForOnce {
		returning = r.surplusBehindOnce(returning)
	}
	for _, job := range returning {
		l.giveBack(job)
		l.stall(job, job.from.once) // until the broker has logged this release, later tasks would overtake it
	}

	if endsForOnce && r.hasSurplus() && !r.auto.checking {
		l.schedulePrefetchCheck(r)
	}
}

// surplusBehindOnce leaves out the tasks up to the first at-most-once task, which would lose its place if it went back with others.
func (r *registration) surplusBehindOnce(waiting []*Job) []*Job {
	slices.SortFunc(waiting, func(a, b *Job) int {
		return orDefault(cmp.Compare(b.from.head.Priority, a.from.head.Priority), cmp.Compare(a.arrival, b.arrival))
	})

	firstOnce := slices.IndexFunc(waiting, func(job *Job) bool { return job.from.once })
	surplus := r.held - r.handler.window - r.lent
	return waiting[max(firstOnce+1, len(waiting)-surplus):]
}
