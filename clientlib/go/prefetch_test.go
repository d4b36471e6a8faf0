// The automatic prefetch: it grows for quick tasks only, and no task waits behind a slow handler.

package hillock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"hillock.invalid/hillock/internal/wire"
)

func TestAutoPrefetch(t *testing.T) {
	ctx, _, c := withBroker(t)

	t.Run("a_task_behind_a_slow_one_goes_to_another_worker_without_a_failure", func(t *testing.T) {
		kind, slowRuns, gate := typeOf[int, int](t), make(chan struct{}), make(chan struct{})
		const last = 1000
		var lastRan atomic.Bool
		defer close(gate)
		serveWith(t, c, kind, HandlerOptions{Concurrency: 1, Prefetch: AutoPrefetch}, func(_ context.Context, _ *Job, n int) (int, error) {
			if n == last {
				lastRan.Store(true) // a task that was given back can be overtaken
			} else if n < 0 {
				slowRuns <- struct{}{}
				<-gate
			}
			return -1, nil
		})

		// On a busy machine, the quick tasks may be too slow at first.
		var behind Task[int]
		eventually(t, "a task was prefetched behind the slow one", func() bool {
			behind = got(kind.SubmitMany(ctx, c, append(append(sequence(150), -1), last)))(t)[151]
			receive(t, slowRuns)
			prefetched := !lastRan.Load() && got(c.showTask(ctx, behind.ID))(t).Acquired > 0
			if !prefetched {
				gate <- struct{}{}
				got(behind.Result(ctx))(t)
				lastRan.Store(false)
			}
			return prefetched
		})

		serveWith(t, c, kind, HandlerOptions{}, identity[int])
		same(t, got(behind.Result(ctx))(t), last)
		same(t, got(c.showTask(ctx, behind.ID))(t).Failed, 0)
	})

	t.Run("it_does_not_grow_for_tasks_with_one_attempt", func(t *testing.T) {
		kind := typeOf[int, int](t)
		serveWith(t, c, kind, HandlerOptions{Concurrency: 1, Prefetch: AutoPrefetch}, func(_ context.Context, job *Job, _ int) (int, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return job.from.registration.auto.extra, nil
		})
		same(t, got(Results(ctx, got(kind.SubmitMany(ctx, c, sequence(100), WithMaxAttempts(1)))(t)))(t), make([]int, 100))
	})

	t.Run("it_does_not_grow_for_large_payloads", func(t *testing.T) {
		kind, inputs := typeOf[Raw, int](t), make([]Raw, 100)
		for i := range inputs {
			inputs[i] = make(Raw, frameBytes+1)
		}
		tasks := got(kind.SubmitMany(ctx, c, inputs))(t)

		options := HandlerOptions{Concurrency: 1, Prefetch: AutoPrefetch}
		serveWith(t, c, kind, options, func(_ context.Context, job *Job, _ Raw) (int, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return job.from.registration.auto.extra, nil
		})
		same(t, got(Results(ctx, tasks))(t), make([]int, 100))
	})

	t.Run("it_holds_no_at_most_once_task", func(t *testing.T) {
		kind := typeOf[int, [2]int](t)
		sizeAndHeld := func(_ context.Context, job *Job, _ int) ([2]int, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return [2]int{job.from.registration.auto.extra, job.from.registration.held}, nil
		}
		serveWith(t, c, kind, HandlerOptions{Concurrency: 1, Prefetch: AutoPrefetch}, sizeAndHeld)

		// On a busy machine, the prefetch may have ended before they arrive.
		eventually(t, "at-most-once tasks have met a prefetch", func() bool {
			got(kind.SubmitMany(ctx, c, sequence(300)))(t)
			seen := got(Results(ctx, got(kind.SubmitMany(ctx, c, sequence(5), WithAtMostOnce()))(t)))(t)
			for _, one := range seen {
				same(t, one[1], 1)
			}
			return seen[0][0] > 1
		})
	})

	t.Run("a_batch_handler_is_refused", func(t *testing.T) {
		w, options := NewWorker(c, WorkerOptions{}), BatchOptions{Size: 2, HandlerOptions: HandlerOptions{Prefetch: AutoPrefetch}}
		typeOf[int, int](t).HandleBatch(w, func(context.Context, []BatchItem[int, int]) error { return nil }, options)
		same(t, errors.Is(w.Start(ctx), ErrInvalidInput), true)
	})
}

func TestAutoPrefetchGivesBackALateTaskWithTheOthersInOrder(t *testing.T) {
	url, accepted := peer(t)
	c, _ := peerClient(t, url)
	p, w, gate := welcome(t, accepted, 1), NewWorker(c, WorkerOptions{}), make(chan Raw)
	defer p.Close()
	defer close(gate)
	slow := func(context.Context, *Job, Raw) (Raw, error) { return <-gate, nil }
	Define[Raw, Raw]("a").Handle(w, slow, HandlerOptions{Concurrency: 1, Prefetch: AutoPrefetch})
	succeeds(t, w.start(testContext(t)))

	deliver := wire.Deliver{Entry: nextOfKind[*wire.Serve](t, p).Entries[0].ID, Head: wire.Marshal(&wire.TaskHead{Type: "a"})}
	deliver.Items = []wire.DeliverItem{{Task: 1, Attempt: 1}, {Task: 2, Attempt: 1}, {Task: 3, Attempt: 1}}
	got(p.Write(frame(wire.FrameKindDeliver, &deliver)))(t)

	var released []uint64
	for len(released) < 3 {
		f := got(p.frames.Next())(t)
		switch m := f.Message.(type) {
		case *wire.Serve:
			deliver.Items = []wire.DeliverItem{{Task: 4, Attempt: 1}} // it was on its way
			got(p.Write(wire.AppendFrame(frame(wire.FrameKindDeliver, &deliver), wire.FrameKindReply, f.Correlation, &wire.Reply{})))(t)
		case *wire.Report:
			for _, item := range m.Items {
				if item.Verb == wire.ReportVerbRelease {
					released = append(released, item.Ref.Task)
				}
			}
		}
	}
	same(t, released, []uint64{4, 3, 2}) // each goes to the front of the queue
}

func TestAutoPrefetchStartsByPriority(t *testing.T) {
	backlog := &fifo{byPriority: true}
	for arrival, priority := range []uint8{4, 4, 9, 1, 9, 4, 31} {
		backlog.push(&Job{from: &delivery{head: &wire.TaskHead{Priority: priority}}, arrival: uint64(arrival)})
	}

	var order []uint64
	for backlog.ready() {
		order = append(order, backlog.pop().arrival)
	}
	same(t, order, []uint64{6, 2, 4, 0, 1, 5, 3})
}

func TestAutoPrefetchEndsOnAnOlderBroker(t *testing.T) {
	auto := autoPrefetch{extra: 8, grows: true}
	auto.resize(true)
	same(t, auto.extra, 64)

	auto.grows = true
	auto.resize(false)
	same(t, auto.extra, 0)
}
