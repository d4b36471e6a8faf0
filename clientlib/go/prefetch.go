// The automatic prefetch. It grows while a quick handler uses up its credit, and is given back as soon as its tasks are held up.
//
// It changes only with a SERVE, which tells the broker its size. The broker then keeps at-most-once tasks out of it.

package hillock

import (
	"math"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// AutoPrefetch is a value for HandlerOptions.Prefetch. The prefetch then starts at 0, and grows to at most 512 while the handler takes
// less than 1 ms for each task. If a slow task holds up the prefetched tasks, they return to their queue in about 0.2 s. That is no
// failure, but Job.Attempt counts deliveries and goes up by one. Prefetched tasks start by priority, and then in the order of arrival.
//
// It grows only on inline tasks of at most 256 KiB that have no time limit and can be retried, and only with a broker of version 0.6.0 or
// later. It never holds an at-most-once task. A batch handler cannot use it.
const AutoPrefetch = math.MinInt32

const (
	autoPrefetchMax    = 512
	autoPrefetchGrowth = 8 // the factor of each step. A step costs a SERVE, which is long in a worker with many handlers
	autoPrefetchCheck  = 100 * time.Millisecond
)

// autoPrefetch is the state of one registration.
type autoPrefetch struct {
	extra    int  // the present size
	grows    bool // with the next SERVE
	finished int  // tasks that have run since the last check
	checking bool // the next check has a timer

	ending      bool // from the end of the prefetch until the broker has withdrawn its credit
	withdrawing bool // the unanswered SERVE does that
}

// resize comes right before a SERVE, which after a reconnect may go to an older broker.
func (a *autoPrefetch) resize(brokerKnowsIt bool) {
	if !brokerKnowsIt {
		a.extra = 0
	} else if a.grows {
		a.extra = min(max(autoPrefetchGrowth*a.extra, 1), autoPrefetchMax)
	}
	a.grows = false
}

// adaptPrefetch follows each delivery for a handler with AutoPrefetch. last is the delivery's last task.
func (l *leases) adaptPrefetch(r *registration, last *Job) {
	if r.auto.ending {
		return
	}

	h, from := r.handler, last.from
	isSmall := from.head.Payload == wire.PayloadKindInline && len(last.input) <= frameBytes
	isPlain := from.handler == h && h.isOrdinary(last) && !from.last && isSmall
	if isPlain && h.score == scoreMax && r.granted == 0 && r.auto.extra < autoPrefetchMax && l.c.hasIsolation() {
		r.auto.grows = true
		l.declare()
	}

	if !r.auto.checking && (r.auto.extra > 0 || r.auto.grows || r.hasSurplus()) {
		l.schedulePrefetchCheck(r)
	}
}

// hasSurplus reports whether the registration holds more tasks than it would without a prefetch.
func (r *registration) hasSurplus() bool { return r.held > r.handler.window+r.lent }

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
	r.auto.extra, r.auto.grows, r.auto.ending = 0, false, true
	l.declare() // only a SERVE takes credit back
}

// returnPrefetched follows the answer to that SERVE. Until then more tasks can arrive, and they keep their order only if all go back
// together.
func (l *leases) returnPrefetched(r *registration) {
	r.auto.ending, r.auto.withdrawing = false, false
	if !r.hasSurplus() {
		return
	}

	for _, job := range l.waitingAt(r) {
		l.giveBack(job)
	}
}
