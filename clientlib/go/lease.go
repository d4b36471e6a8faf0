// The worker's side of the protocol: registrations, credit, leases, reports and answers (sections 7 and 12).
//
//  1. After a WELCOME, the SERVE that lists the held leases precedes all reports. Only one SERVE is unanswered at a time.
//  2. An outcome or a yielded item is kept, and sent again after each reconnect, until the broker has acknowledged it.
//  3. Only a worker that is leaving waits for acknowledgements. Until then, the first copy of each Complete has the flag LateAck.

package hillock

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	heldMax  = 32768          // leases that one SERVE can list
	typesMax = 4096           // bytes of Entry.Types
	pingType = "hillock.Ping" // a call that every client answers with its payload
)

type report struct {
	wire.ReportItem
	data  []byte
	cause *wire.ItemCause // of a failure, if it is known
}

func withDelay(verb wire.ReportVerb, d time.Duration) report {
	r := report{ReportItem: wire.ReportItem{Verb: verb, DelayMs: uint32(min(toMilliseconds(d), math.MaxUint32))}}
	if r.DelayMs > 0 {
		r.Flags = wire.ReportFlagDelay
	}
	return r
}

type leases struct {
	c             *Client
	workers       []*Worker
	registrations []*registration
	tasks         leaseTable      // from DELIVER until the outcome is acknowledged or the lease is lost
	calls         map[uint64]*Job // from INVOKE until the last answer
	arrivals      uint64          // tasks received so far

	changed  bool            // a SERVE is due
	declared []*registration // those in the unanswered SERVE; nil if there is none
	claiming bool            // the broker has not yet accepted the list of held leases
	forgot   bool            // leases were dropped that the broker may still know
	pingDue  bool            // a PING must follow the queued reports, to end the delay of their acknowledgements

	reports     []wire.ReportItem
	reportData  [][]byte
	causes      map[wire.TaskRef]wire.ItemCause // of the failures among the reports
	reportBytes int
	releases    []release // see release.go
	progressed  []*Job
	answers     []wire.AnswerItem
	answerData  [][]byte
	foreign     string // the last type for which a shared queue had no handler here

	uploading atomic.Int32 // jobs whose output or item is being stored
}

func newLeases(c *Client) *leases {
	l := &leases{c: c, calls: map[uint64]*Job{}}
	c.on[wire.FrameKindDeliver] = l.onDeliver
	c.on[wire.FrameKindInvoke] = l.onInvoke
	c.on[wire.FrameKindReported] = l.onReported
	c.on[wire.FrameKindSignals] = l.onSignals
	c.on[wire.FrameKindCallCancel] = l.onCallCancel
	c.on[wire.FrameKindCallCredit] = l.onCallCredit
	c.onRefused[wire.FrameKindServe] = l.onRefusedServe
	c.onRefused[wire.FrameKindReport] = func(_ uint32, m *wire.Error) {
		c.conn.end(refusal(m.Code, m.Text, 1000)) // the next connection repeats all reports
	}
	return l
}

func (l *leases) add(w *Worker) {
	for _, r := range w.registrations {
		r.entry.ID = l.c.nextNumber()
	}
	l.workers, l.registrations = append(l.workers, w), append(l.registrations, w.registrations...)
	l.declare()
}

func (l *leases) remove(w *Worker) {
	l.workers = slices.DeleteFunc(l.workers, func(other *Worker) bool { return other == w })
	l.c.wake() // releases may have waited for it
}

// stopWorkers stops all workers without a grace period, and at the same time, so that their waits do not add up.
// It is called without c.mu.
func (l *leases) stopWorkers() (err error) {
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	l.c.mu.Lock()
	stopped := make(chan error, len(l.workers))
	for _, w := range l.workers {
		w.leave(nil)
		go func(w *Worker) {
			l.c.mu.Lock()
			defer l.c.mu.Unlock()
			stopped <- w.stop(expired)
		}(w)
	}
	l.c.mu.Unlock()

	for i := 0; i < cap(stopped); i++ {
		err = errors.Join(err, <-stopped)
	}
	return err
}

// each visits the tasks and calls of one worker, or of all if w is nil.
func (l *leases) each(w *Worker, visit func(*Job)) {
	filtered := func(job *Job) {
		if h := job.from.handler; w == nil || (h != nil && h.w == w) {
			visit(job)
		}
	}
	for _, job := range l.tasks.all() {
		filtered(job)
	}
	for _, job := range l.calls {
		filtered(job)
	}
}

// confirmed is false while the leases of the waiting tasks may have ended without the client's knowledge.
func (l *leases) confirmed() bool { return l.c.connected && !l.claiming }

func (l *leases) declare() {
	l.changed = true
	l.c.wake()
}

func (l *leases) up(moved bool) {
	// If there are too many leases to list, those that have not started are given up first. The broker takes them back.
	for _, waitingOnly := range []bool{true, false} {
		l.each(nil, func(job *Job) {
			if moved || (l.tasks.count > heldMax && (job.waiting || !waitingOnly)) {
				l.forgot = l.forgot || !moved
				l.lose(job, newError(ErrStaleLease, "the lease was lost during a reconnect"))
			}
		})
	}
	for _, r := range l.registrations {
		r.received = 0
	}
	l.claiming = l.changed || len(l.registrations) > 0 || l.tasks.count > 0
	l.changed = l.claiming
	for _, job := range l.tasks.all() {
		if job.started && job.outcome == nil {
			l.queue(job, report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbStart}})
			if s := job.rare; s != nil && s.extended && time.Until(s.limitAt) > 0 {
				l.queue(job, withDelay(wire.ReportVerbExtend, time.Until(s.limitAt)))
			}
		}
		l.repeat(job)
	}
}

// repeat queues the job's unacknowledged reports.
func (l *leases) repeat(job *Job) {
	if job.rare != nil && job.rare.yield != nil {
		l.queue(job, *job.rare.yield)
	}
	if job.outcome != nil {
		l.queue(job, *job.outcome)
	}
}

func (l *leases) down(err *Error) {
	l.changed, l.forgot = l.changed || l.declared != nil, l.forgot || l.c.over != nil
	l.declared, l.reports, l.reportData, l.reportBytes, l.answers, l.answerData = nil, nil, nil, 0, nil, nil
	l.releases = nil
	l.each(nil, func(job *Job) {
		if l.c.over != nil || job.IsCall() {
			l.lose(job, err)
		} else if job.rare != nil && job.rare.unanswered {
			l.giveBack(job)
		}
	})
	for _, w := range l.workers {
		if l.c.over != nil && !w.leaving {
			w.leave(err)
		}
	}
}

func isFailure(item wire.ReportItem) bool {
	return item.Verb == wire.ReportVerbFail || item.Verb == wire.ReportVerbReject
}

// causesOf returns the causes that go with these items of one frame.
func (l *leases) causesOf(items []wire.ReportItem) (causes []wire.ItemCause) {
	const most = 1024 // a frame has a limited number of tables
	for i := 0; l.causes != nil && i < len(items) && len(causes) < most; i++ {
		if cause, ok := l.causes[items[i].Ref]; ok && isFailure(items[i]) {
			cause.Item = uint32(i)
			causes = append(causes, cause)
		}
	}
	return causes
}

func (l *leases) flush() {
	c := l.c
	// Answers go first, because a SERVE that withdraws a registration ends its open calls.
	sendInFrames(l.answers, l.answerData, func(items []wire.AnswerItem, data [][]byte) {
		c.send(wire.FrameKindAnswer, 0, &wire.Answer{Items: items}, data...)
	})
	if l.changed && l.declared == nil {
		l.sendServe()
	}
	for _, job := range l.progressed {
		if !job.settled {
			l.queue(job, *job.rare.progress)
		}
		job.rare.progress = nil
	}
	sendInFrames(l.reports, l.reportData, func(items []wire.ReportItem, data [][]byte) {
		c.send(wire.FrameKindReport, 0, &wire.Report{Items: items, Causes: l.causesOf(items)}, data...)
	})
	l.causes = nil
	l.sendReleases()
	if l.pingDue {
		l.pingDue = false
		c.send(wire.FrameKindPing, 0, &wire.Ping{})
	}
	clear(l.reportData)
	l.reports, l.reportData, l.reportBytes, l.progressed, l.answers, l.answerData = l.reports[:0], l.reportData[:0], 0, nil, nil, nil
	var credit []wire.CreditItem
	for _, r := range l.registrations {
		if more := r.room() - r.granted; more > 0 && r.accepted {
			r.granted += more
			credit = append(credit, wire.CreditItem{Entry: r.entry.ID, Credit: uint32(more)})
		}
	}
	if credit != nil {
		c.send(wire.FrameKindCredit, 0, &wire.Credit{Items: credit})
	}
}

// sendInFrames splits items, and the bytes that belong to each, into frames of a moderate size.
func sendInFrames[T any](items []T, data [][]byte, send func([]T, [][]byte)) {
	for len(items) > 0 {
		n, size := 1, len(data[0])
		for ; n < min(len(items), frameItems) && size+len(data[n]) <= frameBytes; n++ {
			size += len(data[n])
		}
		send(items[:n], data[:n])
		items, data = items[n:], data[n:]
	}
}

func (l *leases) sendServe() {
	c := l.c
	if c.welcome.Features&wire.FeatureServed == 0 {
		for _, w := range l.workers {
			w.leave(tooOld("workers of this library"))
		}
		l.changed, l.claiming, l.registrations = false, false, nil
		return
	}
	l.refuseVersions()

	// A worker that is leaving stays registered while it has or may get calls, which would otherwise end with its registration.
	l.registrations = slices.DeleteFunc(l.registrations, func(r *registration) bool {
		return r.handler.w.leaving && r.handler.w.calls == 0 && (r.left || !r.accepted || r.entry.ByQueue)
	})
	l.shareQueues()
	l.changed, l.declared = false, append([]*registration{}, l.registrations...)
	for _, w := range l.workers {
		w.withdrawing = w.leaving
	}
	m := wire.Serve{Entries: []wire.Entry{}}
	for _, r := range l.registrations {
		r.auto.resize(c.hasIsolation())
		r.entry.AutomaticPrefetch = uint32(r.auto.extra)
		r.granted, r.entry.Leaving = r.room(), r.handler.w.leaving
		r.entry.Credit, r.entry.Next, r.entry.Capacity = uint32(r.granted), r.received+1, uint32(min(r.handler.window+r.lent, creditMax))
		r.entry.Types, r.entry.Stuck, r.entry.AwaitsStart = l.typesOf(r), r.handler.hung > 0, true
		r.auto.withdrawing = r.auto.ending
		m.Entries = append(m.Entries, r.entry)
	}
	if l.claiming {
		m.Held, m.Complete = l.list(), !l.forgot
	}
	number := c.nextNumber()
	c.requests[number] = func(reply *wire.Reply, _ *Error) {
		if reply != nil {
			for _, r := range l.declared {
				r.accepted = true
			}
			l.answered(true)
		}
	}
	c.send(wire.FrameKindServe, number, &m)
}

// shareQueues gives each version a registration in each shared queue, because a submitter can choose any queue.
func (l *leases) shareQueues() {
	type versionInQueue struct {
		queue   string
		version uint32
	}
	open := slices.DeleteFunc(slices.Clone(l.registrations), func(r *registration) bool { return r.handler.w.leaving })
	shared := slices.DeleteFunc(slices.Clone(open), func(r *registration) bool { return !r.routes })
	served := map[versionInQueue]bool{}
	for _, r := range shared {
		served[versionInQueue{r.entry.Service, r.handler.version}] = true
	}

	for _, r := range shared {
		for _, own := range open {
			key := versionInQueue{r.entry.Service, own.handler.version}
			if own.entry.ByQueue || own.entry.Service == key.queue || served[key] {
				continue
			}
			served[key] = true

			added := &registration{handler: own.handler, entry: own.entry, routes: true}
			added.entry.ID, added.entry.Service, added.entry.ByQueue = l.c.nextNumber(), key.queue, true
			l.registrations = append(l.registrations, added)
		}
	}
}

// typesOf returns the types that a shared queue's registration takes. The first one for a queue also takes those of the handlers that
// have another queue, because a submitter can choose any queue.
func (l *leases) typesOf(r *registration) string {
	if !r.routes {
		return ""
	}
	sameQueue := func(other *registration) bool { return other.routes && other.entry.Service == r.entry.Service }
	types := r.handler.name
	sameVersion := func(other *registration) bool { return other.handler.version == r.handler.version }
	if l.find(func(x *registration) bool { return sameQueue(x) && sameVersion(x) }) == r {
		for _, own := range l.registrations {
			if !own.entry.ByQueue && sameVersion(own) &&
				l.find(func(x *registration) bool { return x.handler == own.handler && sameQueue(x) }) == nil {
				types += "\n" + own.entry.Service
			}
		}
	}
	if len(types) > typesMax {
		return ""
	}
	return types
}

func (l *leases) list() []wire.TaskRef {
	held := make([]wire.TaskRef, 0, l.tasks.count)
	for _, job := range l.tasks.all() {
		held = append(held, job.ref)
	}
	return held
}

// completeList returns nil unless it can list every lease whose task may have begun.
func (l *leases) completeList() []wire.TaskRef {
	if l.forgot || l.tasks.count > heldMax {
		return nil
	}
	held := []wire.TaskRef{}
	for _, job := range l.tasks.all() {
		if job.outcome == nil || job.outcome.Verb != wire.ReportVerbRelease { // the broker may never read that report
			held = append(held, job.ref)
		}
	}
	return held
}

// answered follows the answer to a SERVE. claimed means that its list of held leases has taken effect.
func (l *leases) answered(claimed bool) {
	for _, r := range l.declared {
		if r.entry.Leaving && !r.left {
			r.left, l.changed = true, true
		}
		if r.auto.withdrawing {
			l.returnPrefetched(r)
		}
	}
	for _, w := range l.workers {
		w.withdrawn = w.withdrawing
	}
	l.forgot = l.forgot && !(l.claiming && claimed) // the broker has taken back what the list left out
	l.declared, l.claiming = nil, l.claiming && !claimed
	l.dispatchAll()
	l.c.wake()
	l.c.notify()
}

func (l *leases) dispatchAll() {
	for _, r := range l.registrations {
		r.handler.dispatch()
	}
}

func (l *leases) onRefusedServe(correlation uint32, m *wire.Error) {
	c, err, declared := l.c, refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject), l.declared
	if c.requests[correlation] != nil {
		delete(c.requests, correlation)
		l.answered(err.Code == ErrBlocked)
	}
	culprits := slices.DeleteFunc(slices.Clone(declared), func(r *registration) bool { return r.accepted })
	if err.Code == ErrBlocked || (err.Code.temporary() && len(culprits) == 0) || len(declared) == 0 {
		c.warn("hillock: the broker does not accept the worker now; trying again in 3 s", "error", err)
		for _, r := range l.registrations {
			r.accepted = false
		}
		c.after(3*time.Second, l.declare)
		return
	}
	if m.Item >= 1 && int64(m.Item) <= int64(len(declared)) {
		culprits = declared[m.Item-1 : m.Item]
	} else if len(culprits) == 0 {
		culprits = declared
	}
	for _, r := range culprits {
		r.handler.w.leave(newError(err.Code, "cannot serve %s: %s", r.entry.Service, err.Message).because(err.Reason, err.Subject))
	}
	l.registrations = slices.DeleteFunc(l.registrations, func(r *registration) bool { return slices.Contains(culprits, r) })
	l.declare()
}

// find returns the first registration that matches, unless its worker is leaving.
func (l *leases) find(matches func(*registration) bool) *registration {
	for _, r := range l.registrations {
		if matches(r) && !r.handler.w.leaving {
			return r
		}
	}
	return nil
}

// serving returns the registration for a type, or nil.
func (l *leases) serving(name string) *registration {
	return l.find(func(r *registration) bool { return !r.entry.ByQueue && r.entry.Service == name })
}

// splitKeys returns the keys of a list that has one for each of count tasks, or nil for an empty list.
func splitKeys(list []byte, count int) ([]string, error) {
	if len(list) == 0 {
		return nil, nil
	}
	keys, rest := make([]string, 0, count), string(list)
	for len(keys) < count && rest != "" && rest[0] > 0 && int(rest[0]) < len(rest) {
		end := 1 + int(rest[0])
		keys, rest = append(keys, rest[1:end]), rest[end:]
	}
	if len(keys) < count || rest != "" {
		return nil, errors.New("a delivery does not have one flow key for each task")
	}
	return keys, nil
}

func (l *leases) onDeliver(f wire.Frame) error {
	m := f.Message.(*wire.Deliver)
	from := &delivery{leases: l, queue: m.Queue, principal: m.Principal, once: m.Once, startFirst: m.StartFirst, awaitStart: m.AwaitStart}
	from.last = m.LastAttempt
	if !l.c.hasIsolation() && slices.ContainsFunc(m.Items, func(item wire.DeliverItem) bool { return item.Attempt > 1 }) {
		from.startFirst = true // it may have lost a worker
	}
	if m.ExpiresMs > 0 {
		from.startBy = time.Now().Add(fromMilliseconds(uint64(m.ExpiresMs)))
	}
	var giveBackAfter time.Duration
	if r := l.find(func(r *registration) bool { return r.entry.ID == m.Entry }); r != nil {
		if r.head == nil || !bytes.Equal(r.lastHead, m.Head) {
			encoded, head := bytes.Clone(m.Head), new(wire.TaskHead)
			if err := wire.Unmarshal(encoded, head); err != nil {
				return err
			}
			r.lastHead, r.head = encoded, head
		}
		r.received += uint64(len(m.Items))
		r.granted = max(r.granted-len(m.Items), 0)
		target := r
		if r.routes {
			target = l.serving(r.head.Type)
		}
		if target != nil {
			from.registration, from.handler, from.head = r, target.handler, r.head
			from.once = from.once || r.head.Redelivery == wire.RedeliveryNever
		} else if giveBackAfter = time.Second; l.foreign != r.head.Type {
			l.foreign = r.head.Type
			l.c.warn("hillock: returning tasks of a type that this worker does not serve", "queue", m.Queue, "type", r.head.Type)
		}
	}
	if r := from.registration; l.tasks.count > 1<<20 || (r != nil && r.held+len(m.Items) > r.tolerance()) {
		return errors.New("it has more tasks than this worker has granted credit for")
	}
	flowKeys, err := splitKeys(m.FlowKeys, len(m.Items))
	if err != nil {
		return err
	}
	jobs, keyed := make([]Job, len(m.Items)), make([]delivery, len(flowKeys))
	for i, item := range m.Items {
		job := &jobs[i]
		job.from, job.input = from, cutPayload(&f.Payload, item.Size)
		if flowKeys != nil {
			keyed[i] = *from
			keyed[i].flowKey, job.from = flowKeys[i], &keyed[i]
		}
		if job.ref = (wire.TaskRef{Task: item.Task, Attempt: item.Attempt, Epoch: m.Epoch}); !l.tasks.add(job) {
			continue
		}
		l.arrivals++
		job.arrival = l.arrivals
		if i < len(m.Yields) {
			job.storedYields = m.Yields[i]
		}
		if from.handler == nil {
			l.settle(job, withDelay(wire.ReportVerbRelease, giveBackAfter))
			continue
		}
		from.handler.w.leases++
		from.handler.w.arrivals++
		from.registration.held++
		from.handler.enqueue(job)
	}
	if r := from.registration; r != nil && r.handler.autoPrefetch && len(jobs) > 0 {
		l.adaptPrefetch(r, &jobs[len(jobs)-1])
	}
	if from.handler != nil {
		from.handler.dispatch()
	}
	return nil
}

func (l *leases) onInvoke(f wire.Frame) error {
	m := f.Message.(*wire.Invoke)
	var h wire.EventHead
	if err := wire.Unmarshal(m.Head, &h); err != nil {
		return err
	}
	var r *registration
	if i := slices.IndexFunc(l.registrations, func(r *registration) bool { return r.entry.ID == m.Entry && !r.left }); i >= 0 {
		r = l.registrations[i]
	}
	if r != nil && h.Type != pingType && r.calls+len(m.Items) > r.tolerance() {
		return errors.New("it has more calls than this worker has capacity for")
	}
	from := &delivery{leases: l, registration: r, principal: m.Principal, call: true, stream: m.Stream, takesNotices: m.DefaultDeadline}
	from.head = &wire.TaskHead{Type: h.Type, Trace: h.Trace, Headers: h.Headers, Payload: h.Payload}
	for _, item := range m.Items {
		switch input := cutPayload(&f.Payload, item.Size); {
		case (h.Type == pingType || r == nil) && l.reportBytes > 16*writeBytes: // the broker is not reading, so the call times out
		case h.Type == pingType:
			l.answer(wire.AnswerItem{Call: item.Call}, input)
		case r == nil:
			l.answer(wire.AnswerItem{Call: item.Call, Code: wire.ErrorCodeNotDelivered}, []byte(errStopping.Message))
		case l.calls[item.Call] == nil:
			from.handler = r.handler
			job := &Job{from: from, ref: wire.TaskRef{Task: item.Call}, input: input}
			l.calls[item.Call] = job
			r.calls++
			r.handler.w.calls++
			r.handler.w.arrivals++
			r.handler.w.idleUntil = time.Time{}
			r.handler.enqueue(job)
		}
	}
	if r != nil {
		r.handler.dispatch()
	}
	return nil
}

func (l *leases) queue(job *Job, r report) {
	if !l.c.connected {
		return
	}

	r.Ref, r.Size = job.ref, uint32(len(r.data))
	if makesReady(r.ReportItem) {
		l.releases = append(l.releases, release{r.ReportItem, job})
	} else {
		l.reports, l.reportData = append(l.reports, r.ReportItem), append(l.reportData, r.data)
	}

	if r.cause != nil {
		if l.causes == nil {
			l.causes = map[wire.TaskRef]wire.ItemCause{}
		}
		l.causes[job.ref] = *r.cause
	}
	l.reportBytes += len(r.data) + 32
	l.c.wake()
}

func (l *leases) answer(item wire.AnswerItem, data []byte) {
	item.Size = uint32(len(data))
	l.answers, l.answerData = append(l.answers, item), append(l.answerData, data)
	l.reportBytes += len(data) + 32
	l.c.wake()
}

// announce reports the Start of a task, once. From then on its time limit runs, and a crash counts as a failed attempt.
func (l *leases) announce(job *Job) {
	if job.started || job.settled || job.IsCall() {
		return
	}
	job.started = true
	start := report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbStart}}
	if job.from.awaitStart {
		start.Flags, job.more().unanswered = wire.ReportFlagAwait, true
	}
	l.queue(job, start)
	if !job.from.awaitStart {
		l.startLimit(job)
	}
}

func (l *leases) startLimit(job *Job) {
	if limit := orDefault(fromMilliseconds(job.from.head.ExecutionMs), job.from.handler.timeLimit); limit > 0 {
		l.limitTime(job, limit)
	}
}

// giveBack releases a task that has a slot, but whose handler must not be called.
func (l *leases) giveBack(job *Job) {
	job.stop(errStopping)
	l.settle(job, job.interruption())
}

// limitTime ends the attempt after d. If the broker knows the limit too, it gets a margin to act first.
func (l *leases) limitTime(job *Job, d time.Duration) {
	s := job.more()
	if s.limit != nil {
		s.limit.Stop()
	}
	limitAt := time.Now().Add(d)
	if s.limitAt = limitAt; job.from.head.ExecutionMs > 0 {
		d += timeLimitMargin
	}
	s.limit = l.c.after(d, func() {
		if !job.settled && s.limitAt.Equal(limitAt) {
			err := newError(ErrTimeout, "the attempt has exceeded its time limit")
			l.c.warn("hillock: task failed", job.logAttributes("error", err)...)
			job.stop(err)
			item := wire.ReportItem{Verb: wire.ReportVerbFail, Class: uint16(ErrTimeout)}
			l.settle(job, report{ReportItem: item, data: []byte(err.Message)})
		}
	})
}

// completed stands for the most common outcome, so that keeping it needs no allocation.
var completed = &report{ReportItem: wire.ReportItem{Verb: wire.ReportVerbComplete}}

// settle reports the job's outcome, unless it already has one. For a call, Class is the code of the answer.
func (l *leases) settle(job *Job, r report) {
	if job.settled {
		return
	}
	l.endAttempt(job)
	if job.IsCall() {
		kind := wire.PayloadKind(r.Flags >> 1 & 3)
		l.answer(wire.AnswerItem{Call: job.ref.Task, Code: wire.ErrorCode(r.Class), AppCode: r.AppCode, Payload: kind}, r.data)
		l.forget(job)
		return
	}
	if job.outcome = completed; r.ReportItem != completed.ReportItem || len(r.data) > 0 {
		kept := r
		job.outcome = &kept
	}
	if r.Verb == wire.ReportVerbComplete && !job.from.handler.w.leaving {
		r.Flags |= wire.ReportFlagLateAck
	}
	l.queue(job, r)
}

func (l *leases) endAttempt(job *Job) {
	if job.settled = true; job.waiting {
		job.from.handler.dequeue(job)
	}
	if job.rare != nil && job.rare.limit != nil {
		job.rare.limit.Stop()
	}
}

// stopJob ends a job that waits, and asks the handler of a running one to return.
func (l *leases) stopJob(job *Job, cause *Error) {
	if job.stop(cause); job.unstarted() {
		l.settle(job, job.interruption())
	}
}

// lose drops a job that can no longer be reported on.
func (l *leases) lose(job *Job, cause *Error) {
	job.stop(cause)
	if h := job.from.handler; h != nil && !job.waiting && !job.ended.Load() {
		h.watchForHang(job)
	}
	l.endAttempt(job)
	l.forget(job)
}

func (l *leases) forget(job *Job) {
	h := job.from.handler
	if job.IsCall() {
		delete(l.calls, job.ref.Task)
		job.from.registration.calls--
		if h.w.calls--; h.w.calls == 0 && h.w.leaving {
			l.declare()
		}
	} else if l.tasks.remove(job); h != nil {
		h.w.leases--
		l.stall(job, false)
	}
	if job.outcome = nil; h != nil {
		h.w.progressed()
	}
}

// stall withholds credit while the broker cannot store outcomes, so that they do not pile up here.
func (l *leases) stall(job *Job, stalled bool) {
	if r := job.from.registration; r != nil && stalled != (job.rare != nil && job.rare.stalled) {
		if job.more().stalled = stalled; stalled {
			r.stalled++
		} else if r.stalled--; r.stalled == 0 {
			l.c.wake()
		}
	}
}

func (l *leases) onReported(f wire.Frame) error {
	m := f.Message.(*wire.Reported)
	var again []*Job
	for _, item := range m.Items {
		job, code := l.tasks.get(item.Ref), Code(item.Code)
		if job == nil {
			continue
		}
		isOutcome := job.outcome != nil && job.outcome.Verb == item.Verb
		isYield := item.Verb == wire.ReportVerbYield && job.rare != nil && job.rare.yield != nil && job.rare.yield.AppCode == item.Number
		switch {
		case code == ErrStaleLease || code == ErrLateResult:
			l.lose(job, newError(code, "the task's lease has ended"))
		case item.Verb == wire.ReportVerbStart && code == 0 && job.rare != nil && job.rare.unanswered && !job.settled:
			job.rare.unanswered = false
			l.startLimit(job)
			job.poke()
		case code.temporary() && (isOutcome || isYield):
			l.stall(job, job.outcome != nil)
			if s := job.more(); !s.retrying {
				s.retrying, again = true, append(again, job)
			}
		case isYield:
			if job.rare.yield = nil; code != 0 {
				job.rare.yieldErr = refusal(item.Code, m.Text, 0)
				if job.outcome != nil && job.outcome.Verb == wire.ReportVerbComplete { // it would wait for this item forever
					l.failRefused(job, code, m.Text)
				}
			}
			job.poke()
		case isOutcome && code != 0 && item.Verb == wire.ReportVerbComplete:
			l.failRefused(job, code, m.Text)
		case isOutcome:
			l.forget(job)
		}
	}
	if again != nil {
		l.c.after(max(fromMilliseconds(uint64(m.RetryAfterMs)), 100*time.Millisecond), func() {
			for _, job := range again {
				job.rare.retrying = false
				if l.tasks.get(job.ref) == job {
					l.repeat(job)
				}
			}
		})
	}
	return nil
}

// failRefused replaces a result that the broker does not accept with a failure.
func (l *leases) failRefused(job *Job, code Code, text string) {
	err := newError(code, "the broker has refused the result: %s", text)
	l.c.warn("hillock: task failed", job.logAttributes("error", err)...)
	failed := wire.ReportItem{Verb: wire.ReportVerbFail, Class: uint16(ErrInternal)}
	job.outcome = &report{ReportItem: failed, data: []byte(clip(err.Error(), textMax))}
	l.queue(job, *job.outcome)
}

func (l *leases) onSignals(f wire.Frame) error {
	for _, item := range f.Message.(*wire.Signals).Items {
		switch job := l.tasks.get(item.Ref); {
		case item.Signal == wire.SignalDrain || item.Signal == wire.SignalStop:
			l.c.drained.Store(true)
			for _, w := range l.workers {
				w.draining = item.Signal == wire.SignalDrain && (w.draining || !w.leaving)
				w.leave(nil)
			}
		case job == nil:
		case item.Signal == wire.SignalCancel && item.Code == wire.ErrorCodeExpired: // the broker wants it back if it has not started
			if job.unstarted() {
				l.stopJob(job, errStopping)
			}
		case item.Signal == wire.SignalCancel || item.Signal == wire.SignalInterrupt:
			l.stopJob(job, errJobCancelled)
		case item.Signal == wire.SignalLeaseLost:
			err := newError(orDefault(Code(item.Code), ErrStaleLease), "the broker has ended the task's lease")
			if job.started && !job.settled && job.stopped.Load() == nil {
				l.c.warn("hillock: task stopped", job.logAttributes("error", err)...)
			}
			l.lose(job, err)
		case item.Signal == wire.SignalPostponed && job.rare != nil && job.rare.limit != nil && !job.settled:
			// With a code, an upload waits, which may be another job's. The tasks of a batch wait for each other's results.
			if item.Code == 0 || job.uploads.Load() || job.rare.batch != nil || l.uploading.Load() == 0 {
				l.limitTime(job, time.Until(job.rare.limitAt)+fromMilliseconds(uint64(item.LeftMs)))
			}
		case item.Signal == wire.SignalPause:
			job.more().pausing = true
		case item.Signal == wire.SignalResume || item.Signal == wire.SignalStep:
			job.more().pausing = item.Signal == wire.SignalStep
			job.rare.steps++
			job.poke()
		}
	}
	return nil
}

func (l *leases) onCallCancel(f wire.Frame) error {
	for _, call := range f.Message.(*wire.CallCancel).Calls {
		if job := l.calls[call]; job != nil {
			l.lose(job, errJobCancelled)
		}
	}
	return nil
}

func (l *leases) onCallCredit(f wire.Frame) error {
	m := f.Message.(*wire.CallCredit)
	if job := l.calls[m.Call]; job != nil {
		job.more().callCredit -= int64(m.Bytes)
		job.poke()
	}
	return nil
}
