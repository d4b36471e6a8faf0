// Tests of submitting tasks and of reading their results.

package hillock

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

func storedHead(t *testing.T, c *Client, id uint64) (head wire.TaskHead) {
	t.Helper()
	succeeds(t, wire.Unmarshal(got(c.showTask(testContext(t), id))(t).Head, &head))
	return head
}

type customerInput struct{ Customer string }

func (c customerInput) TaskOptions() []Option {
	return []Option{WithFlowKey(c.Customer), WithPriority(7)}
}

type keyedInput struct{ Key string }

func (k keyedInput) TaskOptions() []Option { return []Option{WithIdempotencyKey(k.Key)} }

func TestAnOlderBrokerGetsEachKeyInAHeadAndNoKeyWindow(t *testing.T) {
	keys := make(chan string, 2)
	c := scriptedPeer(t, func(f wire.Frame) []byte {
		m, isSubmit := f.Message.(*wire.Submit)
		var head wire.TaskHead
		if !isSubmit || wire.Unmarshal(m.Head, &head) != nil {
			return nil
		}
		keys <- head.Key + string(m.Keys)
		run := wire.ConfirmRun{FirstSeq: m.FirstSeq, FirstTask: m.FirstSeq, Count: uint32(len(m.Sizes))}
		return wire.AppendFrame(nil, wire.FrameKindConfirms, 0, &wire.Confirms{Runs: []wire.ConfirmRun{run}})
	})
	kind := typeOf[keyedInput, int](t)
	got(kind.SubmitMany(testContext(t), c, []keyedInput{{"a"}, {"b"}}))(t)
	same(t, receive(t, keys)+" "+receive(t, keys), "a b")
	_, err := kind.Submit(testContext(t), c, keyedInput{"c"}, WithKeyWindow(time.Hour))
	failsWith(t, err, ErrUnsupported, ErrNotSubmitted, "version 0.4.0")
}

func TestAnOlderBrokerGetsOneFrameForEachFlowKey(t *testing.T) {
	a, _ := newHead("t", &taskOptions{head: wire.TaskHead{FlowKey: "a"}}, inheritance{})
	b, _ := newHead("t", &taskOptions{head: wire.TaskHead{FlowKey: "b"}}, inheritance{})
	none, _ := newHead("t", &taskOptions{}, inheritance{})
	same(t, a.sharesFrame(b, true), true)
	same(t, a.sharesFrame(b, false), false)
	same(t, a.sharesFrame(none, true), false)
}

func TestTasksOfOneFrameHaveTheirOwnFlowKeys(t *testing.T) {
	ctx, _, c := withBroker(t)
	kind, seen := typeOf[customerInput, int](t), make(chan bool, 4)
	got(kind.SubmitMany(ctx, c, []customerInput{{"a"}, {"é"}, {"é"}, {"c"}}))(t)
	serveWith(t, c, kind, HandlerOptions{Prefetch: 10}, func(_ context.Context, job *Job, input customerInput) (int, error) {
		seen <- job.FlowKey() == input.Customer
		return 0, nil
	})
	for i := 0; i < 4; i++ {
		same(t, receive(t, seen), true)
	}
}

func TestSubmitting(t *testing.T) {
	ctx, broker, c := withBroker(t, "--producer-window", "500")

	t.Run("options_reach_the_broker", func(t *testing.T) {
		kind := typeOf[int, int](t, WithPriority(9), WithHeader("a", "1"))
		first := got(kind.Submit(ctx, c, 0))(t)
		task := got(kind.With(WithHeader("a", "2")).Submit(ctx, c, 1, WithQueue("q"), WithPriority(0), WithIdempotencyKey("k"), WithOrderKey("o"),
			WithFlowKey("f"), WithCost(3), WithRequire("gpu == true"), WithDelay(time.Hour+1), WithExpiry(2*time.Hour), WithHeartbeat(time.Minute),
			WithAttemptTimeout(3*time.Hour), WithTotalTimeout(4*time.Hour), WithRetention(0), WithMaxAttempts(2), WithAtMostOnce(), WithHot("h"),
			WithAfter(first.ID), WithAfterFailure(), WithGroup("g"), WithSticky("s"), WithTrace("t"), WithFingerprint(5)))(t)
		same(t, storedHead(t, c, task.ID), wire.TaskHead{
			Type: kind.Name(), Queue: "q", Key: "k", OrderKey: "o", FlowKey: "f", Cost: 3, Requirements: "gpu == true", DelayMs: 3600001,
			ExpiresMs: 7200000, HeartbeatMs: 60000, ExecutionMs: 10800000, CloseMs: 14400000, MaxAttempts: 2, Redelivery: wire.RedeliveryNever,
			Hot: "h", After: []uint64{first.ID}, OnFailure: wire.OnFailureRun, Group: "g", Sticky: "s", Trace: "t", Fingerprint: 5,
			Headers: []wire.Header{{Name: "a", Value: "2"}},
		})
		same(t, storedHead(t, c, first.ID).Priority, 9)
		same(t, got(kind.With(WithStartAt(time.Now().Add(time.Hour))).Submit(ctx, c, 2))(t).ID > task.ID, true)
		same(t, got(kind.Task(c, task.ID+1).State(ctx))(t), StateScheduled)
	})

	t.Run("inputs_choose_options", func(t *testing.T) {
		tasks := got(typeOf[customerInput, int](t).SubmitMany(ctx, c, []customerInput{{"a"}, {"b"}}, WithPriority(8)))(t)
		head := storedHead(t, c, tasks[1].ID)
		same(t, []any{head.FlowKey, head.Priority}, []any{"b", uint8(8)})
	})

	t.Run("tasks_of_one_frame_have_their_own_keys", func(t *testing.T) {
		kind := typeOf[keyedInput, int](t)
		tasks := got(kind.SubmitMany(ctx, c, []keyedInput{{"a"}, {"bb"}, {"a"}}, WithKeyWindow(time.Hour)))(t)
		head := storedHead(t, c, tasks[1].ID)
		same(t, []any{head.Key, head.KeyWindowMs, tasks[2].ID}, []any{"bb", uint64(3600000), tasks[0].ID})
		_, err := kind.Submit(ctx, c, keyedInput{}, WithKeyWindow(time.Hour))
		failsWith(t, err, ErrInvalidInput, "requires an idempotency key")
	})

	t.Run("bad_input_is_not_submitted", func(t *testing.T) {
		kind := typeOf[int, int](t)
		for message, option := range map[string]Option{
			"WithPriority: expected 0 to 31": WithPriority(32), "WithDelay": WithDelay(-1), "WithMaxAttempts": WithMaxAttempts(1 << 16),
			"over the limit": WithHeader("a", strings.Repeat("x", 2<<20)), "NOT_DELIVERED": WithFailFast(), "INVALID_INPUT": WithRequire("a =="),
			"NOT_FOUND": WithAfter(1 << 60),
		} {
			_, err := kind.Submit(ctx, c, 0, option)
			failsWith(t, err, ErrNotSubmitted, message)
		}
		_, err := kind.SubmitMany(ctx, c, []int{1, 2}, WithUnique("k"))
		failsWith(t, err, ErrNotSubmitted, "cannot share")
		task, err := kind.Submit(ended(), c, 0)
		failsWith(t, err, ErrNotSubmitted, context.Canceled)
		_, err = task.Result(ctx)
		failsWith(t, err, ErrNotFound)
		_, err = kind.Task(c, 1<<60).Result(ctx)
		failsWith(t, err, ErrNotFound, "never existed")
		got(Define[int, int]("a b").SubmitAsync(ctx, c, 0))(t)
		failsWith(t, c.Flush(ctx), ErrInvalidInput, ErrNotSubmitted)
		succeeds(t, c.Flush(ctx))
	})

	t.Run("keys_and_groups", func(t *testing.T) {
		kind := typeOf[int, int](t)
		submit := func(input int, options ...Option) Task[int] { return got(kind.Submit(ctx, c, input, options...))(t) }
		same(t, submit(1, WithIdempotencyKey("k")).ID, submit(1, WithIdempotencyKey("k")).ID)
		same(t, submit(2, WithUnique("u")).ID, submit(3, WithUnique("u")).ID)
		tasks := []Task[int]{submit(4, WithLatest("l")), submit(5, WithLatestCancel("l")), submit(6, WithDebounce("d", time.Hour, 0))}
		submit(7, WithDebounce("d", time.Millisecond, time.Hour))
		callback := submit(8, WithAfterGroup("group", 2))
		serveWith(t, c, kind, HandlerOptions{}, identity[int])
		same(t, got(Results(ctx, tasks))(t), []int{5, 5, 7})
		same(t, got(callback.State(ctx))(t), StateScheduled)
		got(kind.SubmitMany(ctx, c, []int{1, 2}, WithGroup("group")))(t)
		same(t, got(callback.Result(ctx))(t), 8)
	})

	t.Run("more_tasks_than_the_windows", func(t *testing.T) {
		kind, inputs := typeOf[int, int](t), sequence(3000)
		narrow := connectWith(t, Config{URL: broker.URL(), MaxPending: 700})
		serveWith(t, c, kind, HandlerOptions{Prefetch: 200}, identity[int])
		same(t, got(Results(ctx, got(kind.SubmitMany(ctx, narrow, inputs))(t)))(t), inputs)
		same(t, locked(narrow, func() bool { return len(narrow.results.waiters)+len(narrow.producer.open) == 0 })(), true)
	})

	t.Run("a_full_queue_keeps_the_order", func(t *testing.T) {
		kind, seen := typeOf[int, int](t, WithOrderKey("k")), make(chan int, 12)
		succeeds(t, c.SetQueue(ctx, kind.Name(), QueueSettings{LengthMax: Ptr(6)}))
		var pending []*Pending[int]
		for i := 0; i < 10; i++ {
			pending = append(pending, got(kind.SubmitAsync(ctx, c, i, WithPriority(i/2)))(t))
		}
		eventually(t, "the queue is full", locked(c, func() bool { return pending[6].list[0].err != nil }))
		_, err := pending[8].Wait(ended())
		failsWith(t, err, ErrNotSubmitted, context.Canceled)
		got(typeOf[int, int](t, WithQueue("other")).Submit(ctx, c, 0))(t) // it does not wait behind the full queue
		serveWith(t, c, kind, HandlerOptions{}, func(_ context.Context, _ *Job, n int) (int, error) {
			seen <- n
			return n, nil
		})
		for _, n := range []int{0, 1, 2, 3, 4, 5, 6, 7, 9} {
			same(t, receive(t, seen), n)
		}
	})

	t.Run("large_payloads_become_blobs", func(t *testing.T) {
		kind, large := typeOf[Raw, Raw](t), Raw(bytes.Repeat([]byte("x"), 1<<20+1))
		succeeds(t, c.SetQueue(ctx, kind.Name(), QueueSettings{InlineMax: Ptr(100)}))
		serveWith(t, c, kind, HandlerOptions{}, identity[Raw])
		inputs := []Raw{large[:10], large[:200], large}
		tasks := got(kind.SubmitMany(ctx, c, inputs))(t)
		same(t, got(Results(ctx, tasks))(t), inputs)
		same(t, got(Define[Raw, Blob](kind.Name()).Task(c, tasks[2].ID).Result(ctx))(t).Size, 1<<20+1)
	})

	t.Run("the_caller_can_reuse_raw_bytes", func(t *testing.T) {
		kind, buffer := typeOf[Raw, Raw](t), make(Raw, 2<<20)
		serveWith(t, c, kind, HandlerOptions{}, identity[Raw])
		for round := 0; round < 2; round++ { // the second round gets the buffers of the first
			var pending []*Pending[Raw]
			sizes := []int{0, 1, 100, 7, smallPayload, smallPayload + 1, len(buffer), 100}
			for i, size := range sizes {
				copy(buffer, bytes.Repeat([]byte{byte(i + round)}, size))
				pending = append(pending, got(kind.SubmitAsync(ctx, c, buffer[:size]))(t))
				clear(buffer[:size])
			}
			for i, size := range sizes {
				output := got(got(pending[i].Wait(ctx))(t).Result(ctx))(t)
				same(t, []int{len(output), bytes.Count(output, []byte{byte(i + round)})}, []int{size, size})
			}
		}
	})

	t.Run("ending_a_wait_leaves_the_task", func(t *testing.T) {
		task := got(typeOf[int, int](t).Submit(ctx, c, 1))(t)
		_, err := task.Result(ended())
		failsWith(t, err, context.Canceled)
		same(t, got(task.State(ctx))(t), StateReady)
		succeeds(t, task.Cancel(ctx, "no longer needed"))
		var e *Error
		if _, err = task.Result(ctx); !errors.As(err, &e) || e.TaskID != task.ID || e.State != StateCancelled {
			t.Fatalf("got %#v", err)
		}
		failsWith(t, err, ErrCancelled, "was cancelled: no longer needed")
	})

	t.Run("updates", func(t *testing.T) {
		kind, seen := typeOf[int, string](t), map[UpdateKind]Update{}
		watched := make(chan struct{})
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ int) (string, error) {
			for { // progress and log lines reach only a client that is already watching
				job.Progress(0.25, "a quarter")
				job.Log(slog.LevelWarn, "careful")
				select {
				case <-watched:
					return "done", nil
				case <-time.After(5 * time.Millisecond):
				}
			}
		})
		var once sync.Once
		output := got(got(kind.Submit(ctx, c, 0))(t).Watch(ctx, func(u Update) error {
			if seen[u.Kind] = u; seen[UpdateLog].Text != "" && seen[UpdateProgress].Text != "" {
				once.Do(func() { close(watched) })
			}
			return nil
		}))(t)
		same(t, output, "done")
		same(t, seen[UpdateProgress], Update{Kind: UpdateProgress, Progress: 0.25, Text: "a quarter"})
		same(t, seen[UpdateLog], Update{Kind: UpdateLog, Level: slog.LevelWarn, Text: "careful"})
	})

	t.Run("a_slow_reader_gets_each_yield_once", func(t *testing.T) {
		kind, items := typeOf[int, int](t), 0
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, n int) (int, error) {
			for i := 0; i < n; i++ {
				if err := job.Yield(ctx, Raw(bytes.Repeat([]byte{byte(i)}, 200<<10))); err != nil {
					return 0, err
				}
				if i == 3 && job.Attempt() == 1 {
					return 0, RetryAfter(errors.New("once more"), time.Millisecond)
				}
			}
			return n, nil
		})
		task := got(kind.Submit(ctx, c, 50))(t)
		same(t, got(task.Watch(ctx, func(u Update) error {
			if u.Kind != UpdateYield {
				return nil
			}
			if items == 0 {
				waitForState(t, task, StateDone)
			}
			same(t, locked(c, func() bool {
				waiters := c.results.waiters[task.ID]
				return waiters == nil || waiters[0].stream.size < updateBytesMax+300<<10
			})(), true)
			var item Raw
			succeeds(t, u.Decode(&item))
			same(t, []int{u.Number, int(item[0])}, []int{items, items})
			items++
			return nil
		}))(t), 50)
		same(t, items, 50)
		stop := errors.New("enough")
		_, err := task.Watch(ctx, func(Update) error { return stop })
		same(t, err, stop)
	})
}

func TestEachSubmissionCreatesOneTaskAcrossCutsAndACrash(t *testing.T) {
	ctx, broker, direct := withBroker(t)
	proxy := hillocktest.NewProxy(t, broker.URL())
	c, kind := connect(t, proxy.URL()), typeOf[int, int](t)
	var tasks []Task[int]
	for round := 0; round < 4; round++ {
		var pending []*Pending[int]
		for i := 0; i < 200; i++ {
			if pending = append(pending, got(kind.SubmitAsync(ctx, c, len(tasks)+i))(t)); i == 100 {
				c.mu.Lock()
				c.awaitWrite(ctx)
				if round == 2 { // the lock keeps the client from reading its confirms
					broker.Restart()
				}
				proxy.Cut()
				c.mu.Unlock()
			}
		}
		for _, p := range pending {
			tasks = append(tasks, got(p.Wait(ctx))(t))
		}
	}
	eventually(t, "the queue has each task once", func() bool {
		info, _ := direct.Queue(ctx, kind.Name())
		return info.Ready == 800
	})
	results := make(chan []int)
	go func() {
		outputs, _ := Results(ctx, tasks)
		results <- outputs
	}()
	eventually(t, "the client waits", locked(c, func() bool { return len(c.results.waiters) == 800 && len(c.results.due) == 0 }))
	proxy.Cut()
	serveWith(t, direct, kind, HandlerOptions{Prefetch: 100}, identity[int])
	same(t, receive(t, results), sequence(800))
}

func TestAFailedSubmissionTellsWhetherItMayExist(t *testing.T) {
	ctx, kind, submits := testContext(t), Define[Raw, Raw]("a"), make(chan wire.Frame, 10)
	c := scriptedPeer(t, func(f wire.Frame) []byte {
		m, ok := f.Message.(*wire.Submit)
		if !ok {
			return nil
		}
		if submits <- f; string(f.Payload) == "unanswered" {
			return nil
		}
		if string(f.Payload) == "denied" {
			return wire.AppendFrame(nil, wire.FrameKindError, f.Correlation, &wire.Error{Code: wire.ErrorCodePermission, Kind: uint16(f.Kind)})
		}
		return wire.AppendFrame(nil, wire.FrameKindConfirms, 0, &wire.Confirms{RetryAfterMs: 3600000, Text: "the queue is full",
			Runs: []wire.ConfirmRun{{FirstSeq: m.FirstSeq, Count: uint32(len(m.Sizes)), Code: wire.ErrorCodeQueueFull}}})
	})
	pending := got(kind.SubmitAsync(ctx, c, Raw("unanswered")))(t)
	receive(t, submits)
	_, err := pending.Wait(ended())
	failsWith(t, err, ErrOutcomeUnknown, context.Canceled)

	_, err = kind.SubmitMany(ctx, c, []Raw{Raw("b"), Raw("c")})
	failsWith(t, err, ErrNotSubmitted, ErrQueueFull, "the queue is full; not submitted")
	frame := receive(t, submits)
	same(t, []any{string(frame.Payload), frame.Message.(*wire.Submit).ResolvedBelow}, []any{"bc", uint64(2)})

	_, err = kind.SubmitMany(ctx, c, []Raw{Raw("den"), Raw("ied")})
	failsWith(t, err, ErrNotSubmitted, ErrPermission)
	receive(t, submits)

	_, err = kind.Submit(ctx, c, nil, WithFlowKey("k")) // this peer has no features
	failsWith(t, err, ErrNotSubmitted, ErrUnsupported, "WithFlowKey")

	pending = got(kind.SubmitAsync(ctx, c, Raw("unanswered")))(t)
	receive(t, submits)
	succeeds(t, c.Close())
	_, err = pending.Wait(ctx)
	failsWith(t, err, ErrOutcomeUnknown, ErrClosed)
	_, err = kind.Submit(ctx, c, nil)
	failsWith(t, err, ErrNotSubmitted, ErrClosed)
}

// BenchmarkEmptyTasks shows what the producer and the worker together allocate for a task of 128 bytes.
func BenchmarkEmptyTasks(b *testing.B) {
	ctx, c := testContext(b), connect(b, hillocktest.Start(b).URL())
	kind, input, done, left := Define[Raw, Raw]("empty", WithRetention(0)), make(Raw, 128), make(chan struct{}), b.N
	w := NewWorker(c, WorkerOptions{})
	kind.Handle(w, func(context.Context, *Job, Raw) (Raw, error) {
		if left--; left == 0 {
			close(done)
		}
		return nil, nil
	}, HandlerOptions{Concurrency: 1, Prefetch: 8191})
	startWorker(b, w)
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i++ {
		if _, err := kind.SubmitAsync(ctx, c, input); err != nil {
			b.Fatal(err)
		}
	}
	<-done
}
