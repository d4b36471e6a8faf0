// Tests of a worker's stop: how long it may take, and how its tasks go back to their queue.

package hillock

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// runOrder serves the tasks of a type one at a time, and returns the inputs of the first count in the order of their delivery.
func runOrder(t *testing.T, c *Client, kind *TaskType[int, int], count int) (order []int) {
	inputs := make(chan int, count)
	serveWith(t, c, kind, HandlerOptions{Concurrency: 1}, func(_ context.Context, _ *Job, n int) (int, error) {
		inputs <- n
		return n, nil
	})
	for len(order) < count {
		order = append(order, receive(t, inputs))
	}
	return order
}

func TestTasksThatAreGivenBackKeepTheirOrder(t *testing.T) {
	ctx, broker, c := withBroker(t, quickRetries...)
	const count = 200
	prefetching := HandlerOptions{Concurrency: 1, Prefetch: 149}
	holdsAll := func(w *Worker) func() bool { return locked(w.c, func() bool { return w.leases == 150 }) }

	t.Run("at_a_stop", func(t *testing.T) {
		kind, events := typeOf[int, int](t), make(chan error, 2)
		got(kind.SubmitMany(ctx, c, sequence(count)))(t)
		w := serveWith(t, c, kind, prefetching, untilStopped(events))
		receive(t, events)
		eventually(t, "it has prefetched", holdsAll(w))

		succeeds(t, w.Stop(ended()))
		same(t, runOrder(t, c, kind, count), sequence(count))
	})

	t.Run("at_most_once", func(t *testing.T) {
		kind, events := typeOf[int, int](t), make(chan error, 2)
		got(kind.SubmitMany(ctx, c, sequence(count), WithAtMostOnce()))(t)
		w := serveWith(t, c, kind, prefetching, untilStopped(events))
		receive(t, events)
		eventually(t, "it has prefetched", holdsAll(w))

		succeeds(t, w.Stop(ended()))
		prefetched := slices.DeleteFunc(runOrder(t, c, kind, count-1), func(n int) bool { return n >= 150 })
		same(t, prefetched, sequence(150)[1:]) // the first one has had its attempt
	})

	t.Run("at_a_stop_of_a_batch_handler", func(t *testing.T) {
		kind, w := typeOf[int, int](t), NewWorker(c, WorkerOptions{})
		tasks := got(kind.SubmitMany(ctx, c, sequence(count)))(t)
		kind.HandleBatch(w, func(ctx context.Context, _ []BatchItem[int, int]) error {
			<-ctx.Done()
			return ctx.Err()
		}, BatchOptions{Size: 10, Wait: time.Hour, HandlerOptions: HandlerOptions{Prefetch: 140}})
		startWorker(t, w)
		waitForState(t, tasks[9], StateStarted)
		eventually(t, "it has prefetched", holdsAll(w))

		succeeds(t, w.Stop(ended()))
		same(t, runOrder(t, c, kind, count), sequence(count))
	})

	t.Run("at_a_rate_limit", func(t *testing.T) {
		kind, own := typeOf[int, int](t), connect(t, broker.URL())
		tasks := got(kind.SubmitMany(ctx, c, sequence(count)))(t)
		w := serveWith(t, own, kind, prefetching, func(_ context.Context, job *Job, _ int) (int, error) {
			eventually(t, "it has prefetched", holdsAll(job.from.handler.w))
			return 0, RateLimited(time.Hour)
		})
		eventually(t, "all are back", func() bool {
			return got(c.showTask(ctx, tasks[0].ID))(t).Acquired > 0 && got(c.Queue(ctx, kind.Name()))(t).Leased == 0
		})

		succeeds(t, w.Stop(ctx))
		succeeds(t, c.ResumeQueue(ctx, kind.Name()))
		others := slices.DeleteFunc(runOrder(t, c, kind, count), func(n int) bool { return n == 0 })
		same(t, others, sequence(count)[1:])
	})
}

// scriptedWorker is a worker with one slot, whose broker the test plays.
type scriptedWorker struct {
	*Worker
	peerConnection
	entry uint32
}

func startScripted(t *testing.T, fn func(context.Context, *Job, Raw) (Raw, error)) scriptedWorker {
	url, accepted := peer(t)
	c, _ := peerClient(t, url)
	p, w := welcome(t, accepted, 1), NewWorker(c, WorkerOptions{})
	w.stopTimeout = time.Millisecond
	t.Cleanup(func() { p.Close() })
	Define[Raw, Raw]("a").Handle(w, fn, HandlerOptions{Concurrency: 1, Prefetch: 10})
	succeeds(t, w.start(testContext(t)))
	return scriptedWorker{w, p, nextOfKind[*wire.Serve](t, p).Entries[0].ID}
}

func (s scriptedWorker) delivery(tasks ...uint64) []byte {
	m := wire.Deliver{Entry: s.entry, Head: wire.Marshal(&wire.TaskHead{Type: "a"})}
	for _, task := range tasks {
		m.Items = append(m.Items, wire.DeliverItem{Task: task, Attempt: 1})
	}
	return frame(wire.FrameKindDeliver, &m)
}

func TestTasksInTransitAtADrainKeepTheirOrder(t *testing.T) {
	s := startScripted(t, func(ctx context.Context, _ *Job, _ Raw) (Raw, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	got(s.Write(s.delivery(1, 2, 3)))(t)
	nextOfKind[*wire.Report](t, s.peerConnection)

	got(s.Write(frame(wire.FrameKindSignals, &wire.Signals{Items: []wire.SignalItem{{Signal: wire.SignalDrain}}})))(t)
	serve := got(s.frames.Next())(t)
	same(t, serve.Kind, wire.FrameKindServe)
	got(s.Write(append(s.delivery(4, 5), wire.AppendFrame(nil, wire.FrameKindReply, serve.Correlation, &wire.Reply{})...)))(t)

	var released []uint64
	for len(released) < 4 {
		for _, item := range nextOfKind[*wire.Report](t, s.peerConnection).Items {
			released = append(released, item.Ref.Task)
		}
	}
	same(t, released, []uint64{5, 4, 3, 2})
}

func TestABatchThatIsStoppedWhileItAwaitsItsStartKeepsItsOrder(t *testing.T) {
	for round := 0; round < 50; round++ { // parts that go back separately can still meet in one write
		same(t, stopHalfAnsweredBatch(t), []uint64{3, 2, 1})
	}
}

// stopHalfAnsweredBatch stops a batch whose first task has no answer to its Start yet, and returns the tasks in the order of their release.
func stopHalfAnsweredBatch(t *testing.T) (released []uint64) {
	url, accepted := peer(t)
	c, _ := peerClient(t, url)
	p, w := welcome(t, accepted, 1), NewWorker(c, WorkerOptions{})
	defer p.Close()
	Define[Raw, Raw]("a").HandleBatch(w, func(context.Context, []BatchItem[Raw, Raw]) error { return nil }, BatchOptions{Size: 3})
	succeeds(t, w.start(testContext(t)))

	deliver := wire.Deliver{Entry: nextOfKind[*wire.Serve](t, p).Entries[0].ID, Head: wire.Marshal(&wire.TaskHead{Type: "a"})}
	deliver.Items = []wire.DeliverItem{{Task: 1, Attempt: 1}, {Task: 2, Attempt: 1}, {Task: 3, Attempt: 1}}
	deliver.StartFirst, deliver.AwaitStart = true, true
	got(p.Write(frame(wire.FrameKindDeliver, &deliver)))(t)

	var answers wire.Reported
	for _, start := range nextOfKind[*wire.Report](t, p).Items[1:] {
		answers.Items = append(answers.Items, wire.ReportedItem{Ref: start.Ref, Verb: start.Verb})
	}
	got(p.Write(frame(wire.FrameKindReported, &answers)))(t)

	// The drain comes first, because no task goes back until the broker has withdrawn the credit.
	got(p.Write(frame(wire.FrameKindSignals, &wire.Signals{Items: []wire.SignalItem{{Signal: wire.SignalDrain}}})))(t)
	serve := got(p.frames.Next())(t)
	same(t, serve.Kind, wire.FrameKindServe)
	got(p.Write(wire.AppendFrame(nil, wire.FrameKindReply, serve.Correlation, &wire.Reply{})))(t)
	eventually(t, "the credit is withdrawn", locked(c, func() bool { return w.withdrawn }))

	stopped := make(chan error, 1)
	go func() { stopped <- w.Stop(ended()) }()

	var acknowledged wire.Reported
	for len(released) < 3 {
		for _, item := range nextOfKind[*wire.Report](t, p).Items {
			released = append(released, item.Ref.Task)
			acknowledged.Items = append(acknowledged.Items, wire.ReportedItem{Ref: item.Ref, Verb: item.Verb})
		}
	}
	got(p.Write(frame(wire.FrameKindReported, &acknowledged)))(t)
	succeeds(t, receive(t, stopped))
	return released
}

// A program usually exits as soon as Run has returned an error, without a Close that would send the last reports.
func TestAnAbandonedTaskIsBackBeforeStopReturns(t *testing.T) {
	ctx, _, c := withBroker(t)
	kind, gate := typeOf[int, int](t), make(chan int)
	defer close(gate)
	w := serveWith(t, c, kind, HandlerOptions{}, func(context.Context, *Job, int) (int, error) {
		gate <- 0
		return <-gate, nil
	})
	task := got(kind.Submit(ctx, c, 0, WithMaxAttempts(1)))(t)
	receive(t, gate)

	w.stopTimeout, w.handBackTimeout = time.Millisecond, time.Minute
	failsWith(t, w.Stop(ended()), ErrTimeout, "1 handlers still running")
	same(t, locked(c, func() bool { return w.leases == 0 })(), true)
	same(t, []any{got(task.State(ctx))(t), failedAttempts(t, task)}, []any{StateReady, 0})
}

func TestAStopEndsWithoutTheBrokerOrTheHandler(t *testing.T) {
	for _, cut := range []bool{false, true} {
		gate := make(chan Raw)
		s := startScripted(t, func(context.Context, *Job, Raw) (Raw, error) {
			gate <- nil
			return <-gate, nil
		})
		s.handBackTimeout = time.Millisecond
		got(s.Write(s.delivery(1, 2)))(t)
		receive(t, gate)
		if cut {
			s.Close()
		}

		stopped := make(chan error)
		go func() { stopped <- errors.Join(s.Stop(ended()), s.c.Close()) }()
		failsWith(t, receive(t, stopped), ErrTimeout, "1 handlers still running")
		close(gate)
	}
}

func TestCloseStopsItsWorkersTogether(t *testing.T) {
	ctx, _, c := withBroker(t)
	gate, events := make(chan int), make(chan error, 2)
	ignoring, obeying := Define[int, int]("ignoring"), Define[int, int]("obeying")
	serveWith(t, c, ignoring, HandlerOptions{}, func(context.Context, *Job, int) (int, error) {
		gate <- 0
		return <-gate, nil
	}).stopTimeout = time.Hour
	serveWith(t, c, obeying, HandlerOptions{}, untilStopped(events)).stopTimeout = time.Hour
	got(ignoring.Submit(ctx, c, 0))(t)
	got(obeying.Submit(ctx, c, 0))(t)
	receive(t, gate)
	defer close(gate)
	receive(t, events)

	go c.Close()
	failsWith(t, receive(t, events), ErrClosed)
}

func TestTheDefaultStopFitsIntoThatOfAPod(t *testing.T) {
	const pod, margin = 30 * time.Second, 3 * time.Second
	w := NewWorker(nil, WorkerOptions{})
	if longest := w.options.GracePeriod + w.stopTimeout + w.handBackTimeout + goodbyeTimeout; longest > pod-margin {
		t.Fatalf("a stop can take %v", longest)
	}
}
