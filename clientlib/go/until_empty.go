// Deciding when a worker has nothing left to do. docs/adr/0102-until-empty.md has the rule, which all libraries share.

package hillock

import (
	"context"
	"errors"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	// Time is counted in ticks, so that a suspended process does not pass for a quiet broker.
	emptyTick = 250 * time.Millisecond
	quietMin  = time.Second
	// Far longer than the broker holds tasks back after a failover.
	quietMax = 30 * time.Second
)

// RunUntilEmpty is like Run, but also returns once the worker's queues are empty. It does not wait for delayed tasks, for retries, or
// for tasks that other workers run. So add handlers that feed each other to the same worker.
//
// It returns ErrTimeout if the broker is unreachable for the client's Timeout while no handler runs.
func (w *Worker) RunUntilEmpty(ctx context.Context) error {
	if err := w.start(ctx); err != nil {
		return err
	}

	watching, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	go w.leaveWhenEmpty(watching)
	return w.runStarted(ctx)
}

// activity stays the same for as long as a worker is idle on one connection.
type activity struct {
	idle     bool
	conn     *connection
	arrivals uint64
}

func (w *Worker) serving() bool { return w.c.leases.confirmed() && w.accepted() }

func (w *Worker) activity() activity {
	return activity{w.serving() && w.leases == 0 && w.calls == 0, w.c.conn, w.arrivals}
}

func (w *Worker) leaveWhenEmpty(ctx context.Context) {
	c := w.c
	c.mu.Lock()
	defer c.mu.Unlock()

	var last activity
	var quiet, unreachable time.Duration
	var refusal error
	for !w.leaving {
		tick, cancel := context.WithTimeout(ctx, emptyTick)
		c.park(tick, w.left)
		cancel()

		unreachable += emptyTick
		if w.serving() || w.goroutines > 0 {
			unreachable = 0
		}
		if unreachable > c.config.Timeout && !w.leaving {
			w.leave(newError(ErrTimeout, "cannot tell whether the queues are empty: %s", w.whyNotServing()))
		}

		if now := w.activity(); w.leaving || !now.idle || now != last {
			last, quiet, refusal = now, 0, nil
			continue
		}

		// After a refusal, the broker is asked again only at the end, because it may log each one.
		quiet += emptyTick
		waitedEnough := quiet >= quietMax
		if quiet%quietMin != 0 || (refusal != nil && !waitedEnough) {
			continue
		}

		var startable uint64
		startable, refusal = w.countStartable(ctx)
		switch {
		case w.leaving || w.activity() != last:
		case errors.Is(refusal, ErrTimeout):
			w.leave(newError(ErrTimeout, "cannot tell whether the queues are empty: %w", refusal))
		case refusal == nil && startable == 0:
			w.leave(nil)
		case waitedEnough && refusal != nil:
			c.warn("the worker stops, because it has got no task, and the broker does not count the waiting ones", "for", quiet, "error", refusal)
			w.leave(nil)
		case waitedEnough:
			c.warn("the worker stops, because it has got no task; those that still wait are held by a limit, or are for other workers", "for", quiet)
			w.leave(nil)
		}
	}
}

func (w *Worker) whyNotServing() string {
	if w.c.connected {
		return "the broker has not accepted the worker"
	}
	return w.c.trouble
}

// countStartable returns the number of tasks and calls that could start in the worker's queues. It releases Client.mu meanwhile.
func (w *Worker) countStartable(ctx context.Context) (startable uint64, err error) {
	type question struct{ queue, params string }
	questions := map[question]bool{}
	for _, r := range w.registrations {
		questions[question{r.entry.Service, r.entry.Params}] = true
	}

	w.c.mu.Unlock()
	defer w.c.mu.Lock()
	for q := range questions {
		reply, err := w.c.ask(ctx, wire.Request{Verb: wire.VerbQueueDemand, Name: q.queue, HasPayload: true, Payload: []byte(q.params)})
		if err != nil {
			return 0, err
		}
		startable += reply.Count - reply.Asked
	}
	return startable, nil
}
