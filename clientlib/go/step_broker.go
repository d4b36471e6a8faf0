// The requests of durable steps, and a worker's access to the journal in the broker (section 18 of the protocol).

package hillock

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	stepValueMax = 512 << 10   // a larger value or message must be a blob
	noteTimeout  = time.Second // for a request that is not worth a failure
)

// persist repeats an operation that is safe to repeat, until it succeeds, fails for good, or ctx ends.
func persist(ctx context.Context, operation func() error) error {
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := operation()
		if err == nil {
			return nil
		}
		e := asError(err, ErrInternal)
		again := e.Code.temporary() || e.Code == ErrNetwork || e.Code == ErrTimeout || (e.outcome == ErrOutcomeUnknown && e.Code != ErrClosed)
		if !again || !sleep(ctx, max(pause, e.RetryAfter)) {
			return err
		}
	}
}

// askSteps sends a request of section 18 once. It waits until the broker has accepted the list of this client's leases.
func (c *Client) askSteps(ctx context.Context, m *wire.Request) (*wire.Reply, error) {
	c.mu.Lock()
	err := c.waitUntil(ctx, "a connection", func() bool { return c.connected && (m.Attempt == 0 || !c.leases.claiming) })
	if err == nil && c.welcome.Features&wire.FeatureSteps == 0 {
		err = newError(ErrUnsupported, "this broker is too old for steps and messages; upgrade it to version 0.4.0 or later")
	}
	c.mu.Unlock()
	if err != nil {
		return nil, err.withOutcome(false)
	}
	return c.request(ctx, m)
}

// askWithValue uploads a value that is too large for a journal entry, and passes its payload to ask. It uploads the value again if the
// broker has lost the blob meanwhile.
func (c *Client) askWithValue(ctx context.Context, value payload, ask func(payload) (*wire.Reply, error)) (reply *wire.Reply, err error) {
	if value.kind != wire.PayloadKindInline || int64(len(value.data)) <= min(c.inlineMax.Load(), stepValueMax) {
		return ask(value)
	}
	for tries := 0; tries < 2 && (tries == 0 || errors.Is(err, ErrNotFound)); tries++ {
		var blob Blob
		if blob, err = c.storeBlob(ctx, value.data); err != nil {
			return nil, asError(err, ErrInternal).withOutcome(false)
		}
		reply, err = ask(blob.payload())
	}
	return reply, err
}

// brokerJournal is the journal of a task that this client has leased.
type brokerJournal struct {
	job      *Job
	warnOnce sync.Once
}

// ask sends a request under the job's lease.
func (b *brokerJournal) ask(m wire.Request) (*wire.Reply, error) {
	job, c := b.job, b.job.client()
	reply, err := c.askSteps(job.Context(), job.underLease(m))
	switch {
	case err == nil && reply.Text != "":
		b.warnOnce.Do(func() {
			c.log.Warn("hillock: a journal is near its limit", job.logAttributes("warning", reply.Text)...)
		})
	case errors.Is(err, ErrStaleLease):
		job.tell(func(l *leases, task *Job) { l.lose(task, newError(ErrStaleLease, "the task's lease has ended")) })
	case errors.Is(err, ErrCancelled) && job.Context().Err() == nil:
		b.stop(errJobCancelled)
	}
	return reply, err
}

func (b *brokerJournal) read(cursor uint64) (page journalPage, err error) {
	var reply *wire.Reply
	err = persist(b.job.Context(), func() (err error) {
		reply, err = b.ask(wire.Request{Verb: wire.VerbTaskJournal, Cursor: cursor})
		return err
	})
	if err != nil {
		return page, err
	}
	if len(reply.Specs) > 0 {
		if page.entries, err = wire.UnmarshalSteps(reply.Specs[0].Bytes); err != nil {
			return page, badReply(err)
		}
	}
	page.more, page.arrivals, page.cutOff = reply.Next != 0, reply.Count, reply.CutOff
	page.delivery = deliveryFacts{cutOffForMarkers: reply.CutOffForMarkers, codeVersion: reply.CodeVersion,
		handBacks: int(reply.HandBacks), passStep: reply.PassStep}
	if !b.hasSteps4() {
		page.delivery.cutOffForMarkers = reply.CutOff
		page.delivery.handBacks = b.job.Attempt() - 1 // that broker does not count them
	}
	return page, nil
}

func (b *brokerJournal) record(entry wire.Step) (arrivals uint64, err error) {
	return b.write(wire.Request{}, entry)
}

func (b *brokerJournal) replace(entry wire.Step, cursor uint64, unread []uint64) (arrivals uint64, err error) {
	m := wire.Request{Cursor: cursor}
	for _, number := range unread {
		m.Payload = binary.LittleEndian.AppendUint32(m.Payload, uint32(number))
	}
	return b.write(m, entry)
}

// write sends the entry in a TaskRecord that has the other fields of m.
func (b *brokerJournal) write(m wire.Request, entry wire.Step) (arrivals uint64, err error) {
	ctx, value := b.job.Context(), payload{entry.Payload, entry.Value}
	send := func(p payload) (*wire.Reply, error) {
		entry.Payload, entry.Value = p.kind, p.data
		m.Verb, m.Spec = wire.VerbTaskRecord, wire.MarshalStep(entry)
		return b.ask(m)
	}

	// A replay reads topics and error texts straight from their entries.
	canBeBlob := entry.State == wire.TaskStateDone && (entry.Kind == wire.StepKindRun || entry.Kind == wire.StepKindContinue)
	var reply *wire.Reply
	err = persist(ctx, func() (err error) {
		if canBeBlob {
			reply, err = b.job.client().askWithValue(ctx, value, send)
		} else {
			reply, err = send(value)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return reply.Count, nil
}

func (b *brokerJournal) showRunning(names string) {
	if job := b.job; b.hasSteps2() {
		m := job.underLease(wire.Request{Verb: wire.VerbTaskRecord, Running: names})
		_, _ = job.client().askSteps(job.Context(), m) // it is only for display
	}
}

func (b *brokerJournal) hasSteps2() bool {
	c := b.job.client()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hasSteps2()
}

func (b *brokerJournal) storesMarks() bool {
	c := b.job.client()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.welcome.Features&wire.FeatureSteps3 != 0
}

func (b *brokerJournal) warnOfUnreached(finished, starting string) {
	job, c := b.job, b.job.client()
	c.log.Warn(fmt.Sprintf("hillock: task %d (%s): %s", job.ID(), job.Type(), unreachedWarning(finished, starting)), job.logAttributes()...)

	if b.storesMarks() {
		b.note(wire.Request{Unreached: finished + "\n" + starting})
	}
}

func (b *brokerJournal) hasSteps4() bool {
	c := b.job.client()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hasSteps4()
}

func (b *brokerJournal) endsOrderly() {
	if b.hasSteps4() {
		b.note(wire.Request{Orderly: true})
	}
}

// note sends a TaskRecord without entries, and ignores errors. It also works after a suspension has ended the job's context.
func (b *brokerJournal) note(m wire.Request) {
	c := b.job.client()
	ctx, cancel := context.WithTimeout(c.closing, noteTimeout)
	defer cancel()

	m.Verb = wire.VerbTaskRecord
	_, _ = c.askSteps(ctx, b.job.underLease(m))
}

func (b *brokerJournal) hasYielded() bool {
	c := b.job.client()
	c.mu.Lock()
	defer c.mu.Unlock()
	return b.job.storedYields > 0 || b.job.more().yields > 0
}

// stop also reports the outcome if the handler does not return, as when it ignores ErrSuspended in a loop.
func (b *brokerJournal) stop(cause *Error) {
	b.job.tell(func(l *leases, job *Job) {
		job.stop(cause)
		if cause != errSuspended {
			return
		}
		if job.more().limit != nil {
			job.rare.limit.Stop()
		}
		job.rare.limit = time.AfterFunc(job.from.handler.w.hungAfter, func() {
			job.steps.Load().giveUpOnHandler()
			l.c.mu.Lock()
			defer l.c.mu.Unlock()
			if !job.settled {
				l.c.warn("hillock: a handler has not returned after ErrSuspended", job.logAttributes()...)
				l.settle(job, job.interruption())
				job.from.handler.watchForHang(job)
			}
		})
	})
}

// hasJournal reports whether the task has used steps, in this delivery or an earlier one.
func (j *Job) hasJournal() bool {
	if j.steps.Load() != nil || j.Attempt() == 1 {
		return j.steps.Load() != nil
	}
	found, _ := j.askForJournal()
	return found
}

// askForJournal asks the broker whether the task has begun its steps, without beginning them.
func (j *Job) askForJournal() (bool, error) {
	reply, err := j.client().askSteps(j.Context(), j.underLease(wire.Request{Verb: wire.VerbTaskRecord, AsksForSteps: true}))

	// A broker of version 0.4.0 takes the question for an empty write, and refuses that as invalid if there is a journal.
	switch {
	case err == nil:
		return reply.Count > 0, nil
	case errors.Is(err, ErrInvalidInput):
		return true, nil
	case errors.Is(err, ErrWrongState):
		return false, nil
	}
	return false, err
}

func (j *Job) underLease(m wire.Request) *wire.Request {
	m.Tasks, m.Attempt, m.Epoch = []uint64{j.ref.Task}, j.ref.Attempt, j.ref.Epoch
	m.CodeVersion = j.from.handler.version
	return &m
}
