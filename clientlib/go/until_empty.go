// Deciding when a worker has nothing left to do. docs/adr/0102-until-empty.md has the rule, which all libraries share.

package hillock

import (
	"context"
	"slices"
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
// for tasks that other workers run. So add handlers that feed each other to the same worker. It logs a warning if it leaves ready tasks.
//
// It returns ErrTimeout if the broker is unreachable for the client's Timeout while no handler runs, ErrPermission without the
// permission monitor on a queue, and ErrWrongState if tasks remain and none arrives for 30 s.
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
			last, quiet = now, 0
			continue
		}

		quiet += emptyTick
		if quiet%quietMin != 0 {
			continue
		}

		startable, leftovers, err := w.countStartable(ctx)
		switch {
		case w.leaving || w.activity() != last:
		case err != nil:
			failure := asError(err, ErrInternal)
			unknown := newError(failure.Code, "cannot tell whether the queues are empty: %s", failure.Message)
			w.leave(unknown.because(failure.Reason, failure.Subject))
		case startable == 0:
			w.warnOf(leftovers)
			if !w.leaving {
				w.leave(nil)
			}
		case quiet >= quietMax:
			w.leave(newError(ErrWrongState, "tasks remain, but the worker has got none for %v: "+
				"a rate limit or a pause holds them, or they are of types that this worker does not serve", quiet))
		}
	}
}

func (w *Worker) whyNotServing() string {
	if w.c.connected {
		return "the broker has not accepted the worker"
	}
	return w.c.trouble
}

// warnOf waits for the logger, because the program may exit as soon as the worker has left. It releases Client.mu meanwhile.
func (w *Worker) warnOf(leftovers []string) {
	w.c.mu.Unlock()
	defer w.c.mu.Lock()
	for _, text := range leftovers {
		w.c.log.Warn("hillock: " + text)
	}
}

// countStartable returns the number of tasks and calls that could start in the worker's queues, and the broker's accounts of ready tasks
// that cannot. It releases Client.mu meanwhile.
func (w *Worker) countStartable(ctx context.Context) (startable uint64, leftovers []string, err error) {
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
			return 0, nil, err
		}
		startable += reply.Count - reply.Asked
		if reply.Text != "" && !slices.Contains(leftovers, reply.Text) {
			leftovers = append(leftovers, reply.Text)
		}
	}
	return startable, leftovers, nil
}
