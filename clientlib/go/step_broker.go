// The requests of durable steps, and a worker's access to the journal in the broker (section 18 of the protocol).

package hillock

import (
	"context"
	"errors"
	"sync"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const stepValueMax = 512 << 10 // a larger value or message must be a blob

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
	m.Tasks, m.Attempt, m.Epoch = []uint64{job.ref.Task}, job.ref.Attempt, job.ref.Epoch
	reply, err := c.askSteps(job.Context(), &m)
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

func (b *brokerJournal) read(cursor uint64) (entries []wire.Step, more bool, arrivals uint64, err error) {
	var reply *wire.Reply
	err = persist(b.job.Context(), func() (err error) {
		reply, err = b.ask(wire.Request{Verb: wire.VerbTaskJournal, Cursor: cursor})
		return err
	})
	if err != nil {
		return nil, false, 0, err
	}
	if len(reply.Specs) > 0 {
		if entries, err = wire.UnmarshalSteps(reply.Specs[0].Bytes); err != nil {
			return nil, false, 0, badReply(err)
		}
	}
	return entries, reply.Next != 0, reply.Count, nil
}

func (b *brokerJournal) record(entry wire.Step) (arrivals uint64, err error) {
	ctx, value := b.job.Context(), payload{entry.Payload, entry.Value}
	err = persist(ctx, func() error {
		reply, err := b.job.client().askWithValue(ctx, value, func(p payload) (*wire.Reply, error) {
			entry.Payload, entry.Value = p.kind, p.data
			return b.ask(wire.Request{Verb: wire.VerbTaskRecord, Spec: wire.MarshalStep(entry)})
		})
		if err == nil {
			arrivals = reply.Count
		}
		return err
	})
	return arrivals, err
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
	question := wire.Request{Verb: wire.VerbTaskRecord, AsksForSteps: true, Tasks: []uint64{j.ref.Task}}
	question.Attempt, question.Epoch = j.ref.Attempt, j.ref.Epoch
	reply, err := j.client().askSteps(j.Context(), &question)
	if err == nil {
		return reply.Count > 0
	}

	// A broker of version 0.4.0 takes the question for an empty write, and refuses that as invalid if there is a journal.
	return errors.Is(err, ErrInvalidInput)
}
