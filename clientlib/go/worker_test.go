// Tests of workers against a real broker. tests/workers has the slow situations, such as restarts during a long job.

package hillock

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

// untilStopped returns a handler that reports its start, waits for its context to end, and reports the cause.
func untilStopped(events chan error) func(context.Context, *Job, int) (int, error) {
	return func(ctx context.Context, _ *Job, _ int) (int, error) {
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		events <- nil
		<-child.Done()
		events <- context.Cause(ctx)
		return 0, ctx.Err()
	}
}

func failureOf[Out any](t *testing.T, task Task[Out]) *Error {
	t.Helper()
	var e *Error
	if _, err := task.Result(testContext(t)); !errors.As(err, &e) || e.TaskID != task.ID {
		t.Fatalf("got %v, want the failure of task %d", err, task.ID)
	}
	return e
}

func failedAttempts[Out any](t *testing.T, task Task[Out]) int {
	t.Helper()
	return int(got(task.client.showTask(testContext(t), task.ID))(t).Failed)
}

var quickRetries = []string{"--queue-backoff-min", "1ms", "--queue-backoff-max", "1ms", "--queue-max-attempts", "3", "--cancel-grace", "1h"}

func TestFailures(t *testing.T) {
	ctx, _, c := withBroker(t, quickRetries...)
	bad := errors.New("bad")
	inner := typeOf[int, int](t)
	serveWith(t, c, inner, HandlerOptions{}, func(context.Context, *Job, int) (int, error) { return 0, InvalidInput(bad) })

	for name, test := range map[string]struct {
		run      func(ctx context.Context) error
		code     Code
		state    State
		attempts int32
		message  string
	}{
		"plain":         {func(context.Context) error { return bad }, ErrInternal, StateDead, 3, "is a dead letter: bad (INTERNAL)"},
		"permanent":     {func(context.Context) error { return fmt.Errorf("a: %w", Permanent(bad)) }, ErrPermanent, StateDead, 1, ": a: bad ("},
		"invalid":       {func(context.Context) error { return InvalidInput(bad) }, ErrInvalidInput, StateFailed, 1, "failed: bad"},
		"transient":     {func(context.Context) error { return RetryAfter(bad, 1) }, ErrTransient, StateDead, 3, "bad"},
		"own_code":      {func(context.Context) error { return &Error{Code: ErrSecurity, Message: "no"} }, ErrSecurity, StateDead, 1, ": no ("},
		"no_such_class": {func(context.Context) error { return &Error{Code: ErrExists, Message: "x"} }, ErrInternal, StateDead, 3, "x (EXISTS)"},
		"long_text":     {func(context.Context) error { return errors.New(strings.Repeat("é\xff\x00", 5000)) }, ErrInternal, StateDead, 3, "é"},
		"panic":         {func(context.Context) error { panic("boom") }, ErrInternal, StateDead, 3, "panic: boom"},
		"nil_error":     {func(context.Context) error { return (*Error)(nil) }, ErrInternal, StateDead, 3, "panic"},
		"goexit":        {func(context.Context) error { runtime.Goexit(); return nil }, ErrInternal, StateDead, 3, "exited"},
		"nested": {func(ctx context.Context) error {
			task, _ := inner.Submit(ctx, c, 0)
			_, err := task.Result(ctx)
			return err
		}, ErrDependency, StateDead, 1, "an inner call or task failed"},
	} {
		t.Run(name, func(t *testing.T) {
			var attempts atomic.Int32
			kind := typeOf[int, int](t)
			serveWith(t, c, kind, HandlerOptions{Concurrency: 1}, func(ctx context.Context, _ *Job, _ int) (int, error) {
				attempts.Add(1)
				return 0, test.run(ctx)
			})
			e := failureOf(t, got(kind.Submit(ctx, c, 0))(t))
			failsWith(t, e, test.code, test.message)
			same(t, []any{e.State, attempts.Load()}, []any{test.state, test.attempts})
			if name == "panic" && (e.ExceptionClass != "panic" || !strings.Contains(e.Traceback, "worker_test.go")) {
				t.Fatalf("got the class %q and the stack %q", e.ExceptionClass, e.Traceback)
			}
		})
	}

	t.Run("misfits_are_dead_letters", func(t *testing.T) {
		kind := typeOf[int, any](t)
		serveWith(t, c, kind, HandlerOptions{}, func(context.Context, *Job, int) (any, error) { return make(chan int), nil })
		for message, task := range map[string]Task[any]{
			"invalid input":  got(Define[string, any](kind.Name()).Submit(ctx, c, "x"))(t),
			"invalid output": got(kind.Submit(ctx, c, 1))(t),
			"workflow":       got(kind.Submit(ctx, c, 1, WithHeader("hillock-inputs", "1")))(t),
			`codec "pickle"`: got(kind.Submit(ctx, c, 1, WithHeader("codec", "pickle")))(t),
		} {
			e := failureOf(t, task)
			failsWith(t, e, ErrInvalidInput, message)
			same(t, e.State, StateDead)
		}
	})

	for _, limit := range []int{1, 2, 5} { // the queue allows 3
		t.Run(fmt.Sprint("attempts_of_the_type_", limit), func(t *testing.T) {
			kind, pauses := typeOf[int, int](t, WithMaxAttempts(limit)), make(chan int, 10)
			backoff := func(failures int) time.Duration {
				pauses <- failures
				return 1
			}
			serveWith(t, c, kind, HandlerOptions{Backoff: backoff}, func(_ context.Context, job *Job, _ int) (int, error) {
				if job.Attempt() == 1 {
					return 0, Snooze(0)
				}
				return 0, fmt.Errorf("delivery %d", job.Attempt())
			})
			failsWith(t, failureOf(t, got(typeOf[int, int](t).Submit(ctx, c, 0))(t)), fmt.Sprintf("delivery %d ", limit+1))
			for failures := 1; failures < limit; failures++ {
				same(t, receive(t, pauses), failures)
			}
		})
	}

	t.Run("time_limit_of_the_type", func(t *testing.T) {
		kind, events := typeOf[int, int](t, WithAttemptTimeout(time.Millisecond)), make(chan error, 10)
		serveWith(t, c, kind, HandlerOptions{}, untilStopped(events))
		failsWith(t, failureOf(t, got(typeOf[int, int](t).Submit(ctx, c, 0))(t)), ErrTimeout, "time limit")
	})

	t.Run("attempts_of_other_workers_count", func(t *testing.T) {
		kind := typeOf[int, int](t)
		first := serveWith(t, c, kind, HandlerOptions{}, func(_ context.Context, job *Job, _ int) (int, error) {
			<-job.from.handler.w.Done()
			return 0, bad
		})
		task := got(kind.Submit(ctx, c, 0))(t)
		waitForState(t, task, StateStarted)
		succeeds(t, first.Stop(ctx))
		serveWith(t, c, kind.With(WithAtMostOnce()), HandlerOptions{}, identity[int])
		failsWith(t, failureOf(t, task), "no attempts are left of 1; the last failure: bad")
	})

	t.Run("extend_shortens_the_limit_too", func(t *testing.T) {
		kind, events := typeOf[int, int](t, WithAttemptTimeout(time.Hour), WithMaxAttempts(1)), make(chan error, 2)
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, n int) (int, error) {
			job.Extend(time.Millisecond)
			return untilStopped(events)(ctx, job, n)
		})
		failsWith(t, failureOf(t, got(kind.Submit(ctx, c, 0))(t)), ErrTimeout)
		receive(t, events)
		failsWith(t, receive(t, events), ErrTimeout)
	})

	t.Run("rate_limited_pauses_the_key", func(t *testing.T) {
		kind, runs := typeOf[int, int](t), atomic.Int32{}
		paused := got(kind.SubmitMany(ctx, c, []int{1, 1, 1}, WithFlowKey("a")))(t)
		serveWith(t, c, kind, HandlerOptions{Concurrency: 1, Prefetch: 10}, func(_ context.Context, job *Job, _ int) (int, error) {
			if job.FlowKey() != "a" {
				return int(runs.Load()), nil
			}
			runs.Add(1)
			eventually(t, "all are prefetched", locked(c, func() bool { return job.from.handler.held >= 3 }))
			return 0, RateLimited(time.Hour)
		})
		eventually(t, "the first task has run", func() bool { return runs.Load() > 0 })
		for _, task := range paused {
			waitForState(t, task, StateReady)
		}
		same(t, got(got(kind.Submit(ctx, c, 0, WithFlowKey("b")))(t).Result(ctx))(t), 1)
		same(t, failedAttempts(t, paused[0]), 0)
	})
}

type spanKey struct{}

func TestServing(t *testing.T) {
	ctx, broker, c := withBroker(t, quickRetries...)

	t.Run("concurrency_and_prefetch", func(t *testing.T) {
		kind, gate := typeOf[int, int](t), make(chan struct{})
		var running atomic.Int32
		tasks := got(kind.SubmitMany(ctx, c, sequence(20)))(t)
		serveWith(t, c, kind, HandlerOptions{Concurrency: 3, Prefetch: 2}, func(_ context.Context, _ *Job, n int) (int, error) {
			defer running.Add(-1)
			if running.Add(1) > 3 {
				return 0, Permanent(errors.New("too many at once"))
			}
			<-gate
			return n, nil
		})
		eventually(t, "three run and two wait", func() bool { return running.Load() == 3 && got(c.Queue(ctx, kind.Name()))(t).Leased == 5 })
		close(gate)
		same(t, got(Results(ctx, tasks))(t), sequence(20))
	})

	t.Run("a_shared_queue_delivers_by_type", func(t *testing.T) {
		queue, gate := WithQueue("office"), make(chan struct{})
		slow, quick, elsewhere := Define[int, int]("office.Slow", queue), Define[int, int]("office.Quick", queue), typeOf[int, int](t)
		foreign := got(Define[int, int]("office.Foreign", queue).SubmitMany(ctx, c, sequence(50)))(t)
		got(slow.SubmitMany(ctx, c, sequence(50)))(t)
		w := NewWorker(c, WorkerOptions{})
		quick.Handle(w, identity[int], HandlerOptions{Concurrency: 1})
		slow.Handle(w, func(context.Context, *Job, int) (int, error) { <-gate; return 0, nil }, HandlerOptions{Concurrency: 1})
		elsewhere.Handle(w, identity[int], HandlerOptions{})
		startWorker(t, w)
		defer close(gate)
		same(t, got(Results(ctx, got(quick.SubmitMany(ctx, c, sequence(5)))(t)))(t), sequence(5))
		same(t, got(got(elsewhere.Submit(ctx, c, 7, queue))(t).Result(ctx))(t), 7)
		same(t, got(c.showTask(ctx, foreign[0].ID))(t).Acquired, 0)
	})

	t.Run("a_hung_handler_loses_its_slot", func(t *testing.T) {
		kind, gate := typeOf[int, int](t), make(chan struct{})
		w := NewWorker(c, WorkerOptions{})
		w.hungAfter = time.Millisecond
		kind.Handle(w, func(_ context.Context, _ *Job, n int) (int, error) {
			if n == 0 {
				<-gate
			}
			return n, nil
		}, HandlerOptions{Concurrency: 1})
		startWorker(t, w)
		failsWith(t, failureOf(t, got(kind.Submit(ctx, c, 0, WithAttemptTimeout(50*time.Millisecond), WithMaxAttempts(1)))(t)), ErrTimeout)
		same(t, got(got(kind.Submit(ctx, c, 1))(t).Result(ctx))(t), 1)
		close(gate)
		eventually(t, "its slot is gone", locked(c, func() bool { h := w.handlers[0]; return h.hung == 0 && h.busy == 0 && h.lentSlots == 0 }))
	})

	t.Run("a_flow_key_ends_with_its_handler", func(t *testing.T) {
		kind, contexts := typeOf[int, string](t), make(chan context.Context, 2)
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ int) (string, error) {
			contexts <- context.WithoutCancel(ctx)
			return job.FlowKey(), nil
		})
		same(t, got(got(kind.Submit(ctx, c, 0, WithFlowKey("acme")))(t).Result(ctx))(t), "acme")
		same(t, got(got(kind.Submit(receive(t, contexts), c, 0))(t).Result(ctx))(t), "")
	})

	t.Run("a_token_is_not_sent_in_clear_text_if_tls_is_set", func(t *testing.T) {
		_, err := Connect(ctx, Config{URL: "tcp://127.0.0.1:1", Token: "secret", TLS: &tls.Config{}})
		failsWith(t, err, ErrInvalidInput)
	})

	t.Run("a_handler_runs_without_a_worker", func(t *testing.T) {
		var items []any
		collect := func(item any) error { items = append(items, item); return nil }
		job := NewTestJob(TestJob{Attempt: 3, Headers: map[string]string{"a": "b"}, Yield: collect})
		job.Progress(0.5, "")
		JobFrom(ctx).Extend(time.Second)
		succeeds(t, job.Yield(job.Context(), job.Header("a")))
		same(t, []any{job.Attempt(), items, JobFrom(job.Context()) == job}, []any{3, []any{"b"}, true})
		got(typeOf[int, int](t).Submit(job.Context(), c, 0))(t)
	})

	t.Run("a_slow_task_of_a_quick_handler_is_started", func(t *testing.T) {
		kind, events := typeOf[int, int](t), make(chan error, 2)
		w := serveWith(t, c, kind, HandlerOptions{}, untilStopped(events))
		c.mu.Lock()
		w.handlers[0].score = quickScore
		c.mu.Unlock()
		task := got(kind.Submit(ctx, c, 0))(t)
		waitForState(t, task, StateStarted)
		receive(t, events)
		succeeds(t, task.Cancel(ctx, ""))
		failsWith(t, receive(t, events), ErrCancelled)
		same(t, failureOf(t, task).State, StateCancelled)
	})

	t.Run("stop_finishes_or_returns_tasks", func(t *testing.T) {
		kind, gate, events := typeOf[int, int](t), make(chan struct{}), make(chan error, 4)
		tasks := got(kind.SubmitMany(ctx, c, sequence(4)))(t)
		w := serveWith(t, c, kind, HandlerOptions{Concurrency: 2, Prefetch: 2}, func(ctx context.Context, job *Job, n int) (int, error) {
			if n == 0 {
				<-gate
				return 7, ctx.Err()
			}
			return untilStopped(events)(ctx, job, n)
		})
		receive(t, events)
		waitForState(t, tasks[3], StateLeased)
		succeeds(t, tasks[3].Cancel(ctx, "")) // it has not started, so it ends at once
		waitForState(t, tasks[3], StateCancelled)
		grace, endGrace := context.WithCancel(ctx)
		stopped := make(chan error)
		w.stopTimeout = time.Minute
		go func() { stopped <- w.Stop(grace) }()
		receive(t, w.Done())
		waitForState(t, tasks[2], StateReady)
		close(gate)
		same(t, got(tasks[0].Result(ctx))(t), 7)
		endGrace()
		succeeds(t, receive(t, stopped))
		failsWith(t, receive(t, events), ErrClosed)
		same(t, []any{got(tasks[1].State(ctx))(t), failedAttempts(t, tasks[1])}, []any{StateReady, 0})
		failsWith(t, w.Start(ctx), ErrWrongState)
	})

	t.Run("stop_abandons_a_handler_that_ignores_its_context", func(t *testing.T) {
		kind, gate := typeOf[int, int](t), make(chan int)
		defer close(gate)
		w := serveWith(t, c, kind, HandlerOptions{}, func(context.Context, *Job, int) (int, error) {
			gate <- 0
			return <-gate, nil
		})
		task := got(kind.Submit(ctx, c, 0))(t)
		receive(t, gate)
		w.stopTimeout = time.Millisecond
		failsWith(t, w.Stop(ended()), ErrTimeout, "1 handlers still running")
		failsWith(t, w.Stop(ctx), ErrTimeout)
		waitForState(t, task, StateReady)
	})

	t.Run("a_handler_can_stop_its_worker", func(t *testing.T) {
		kind := typeOf[int, bool](t)
		w := serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ int) (bool, error) {
			return errors.Is(job.from.handler.w.Stop(ctx), ErrWrongState), nil
		})
		same(t, got(got(kind.Submit(ctx, c, 0))(t).Result(ctx))(t), true)
		receive(t, w.Done())
	})

	t.Run("stop_answers_running_calls", func(t *testing.T) {
		kind, started, answer := typeOf[int, int](t), make(chan *Worker, 1), make(chan error)
		started <- serveWith(t, connect(t, broker.URL()), kind, HandlerOptions{}, func(_ context.Context, job *Job, _ int) (int, error) {
			w := <-started
			go func() { answer <- w.Stop(ctx) }()
			l := w.c.leases
			eventually(t, "the broker knows of the stop", locked(w.c, func() bool { return w.leaving && !l.changed && l.declared == nil }))
			return 7, nil
		})
		same(t, got(kind.Call(ctx, c, 0, nil))(t), 7)
		succeeds(t, receive(t, answer))
		_, err := kind.Call(ctx, c, 0, nil)
		failsWith(t, err, ErrNotDelivered)
	})

	t.Run("invalid_handlers_are_refused", func(t *testing.T) {
		kind := typeOf[int, int](t)
		failsWith(t, NewWorker(c, WorkerOptions{}).Run(ctx), "no handlers")
		for message, add := range map[string]func(w *Worker){
			"Concurrency":     func(w *Worker) { kind.Handle(w, identity[int], HandlerOptions{Concurrency: -1}) },
			`parameter "a b"`: func(w *Worker) { kind.Handle(w, identity[int], HandlerOptions{Params: map[string]any{"a b": 1}}) },
			"is nil":          func(w *Worker) { kind.Handle(w, nil, HandlerOptions{}) },
			"Size":            func(w *Worker) { kind.HandleBatch(w, nil, BatchOptions{}) },
			"WithPriority":    func(w *Worker) { kind.With(WithPriority(-1)).Handle(w, identity[int], HandlerOptions{}) },
			"already has one": func(w *Worker) { Define[int, int]("valid").Handle(w, identity[int], HandlerOptions{}) },
			"cannot serve":    func(w *Worker) { kind.Handle(w, identity[int], HandlerOptions{Params: map[string]any{"hillock.a": 1}}) },
		} {
			w := NewWorker(c, WorkerOptions{})
			Define[int, int]("valid").Handle(w, identity[int], HandlerOptions{})
			add(w)
			failsWith(t, w.Run(ctx), ErrInvalidInput, message)
		}
		params := map[string]any{"gpu": `A"1`, "vram": 80, "load": 0.5, "spot": true, "models": []string{"x", "y"}}
		serveWith(t, c, kind, HandlerOptions{Params: params}, identity[int])
		need := WithRequire(`gpu == "A\"1" && vram > 40 && load < 1 && spot == true && models contains "y"`)
		same(t, got(got(kind.Submit(ctx, c, 3, need, WithFailFast()))(t).Result(ctx))(t), 3)
	})

	t.Run("types_share_a_queue", func(t *testing.T) {
		w, types := NewWorker(c, WorkerOptions{}), []*TaskType[int, string]{}
		for _, name := range []string{"first", "second", "foreign"} {
			types = append(types, Define[int, string](name, WithQueue("shared")))
		}
		for _, kind := range types[:2] {
			name := kind.Name()
			kind.Handle(w, func(_ context.Context, job *Job, _ int) (string, error) { return name + " in " + job.Queue(), nil }, HandlerOptions{})
		}
		startWorker(t, w)
		foreign := got(types[2].Submit(ctx, c, 0))(t)
		tasks := append(got(types[1].SubmitMany(ctx, c, sequence(100)))(t), got(types[0].Submit(ctx, c, 0, WithQueue("")))(t))
		same(t, slices.Compact(got(Results(ctx, tasks))(t)), []string{"second in shared", "first in first"})
		succeeds(t, w.Stop(ctx))
		serveWith(t, c, Define[int, string]("shared"), HandlerOptions{ByQueue: true}, func(_ context.Context, job *Job, _ int) (string, error) {
			return job.Type(), nil
		})
		same(t, []any{got(foreign.Result(ctx))(t), failedAttempts(t, foreign)}, []any{"foreign", 0})
	})

	t.Run("children_inherit", func(t *testing.T) {
		kind, other := typeOf[int, []uint64](t), connect(t, broker.URL())
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ int) (ids []uint64, err error) {
			for _, option := range []Option{nil, WithInherit(InheritNothing), WithInherit(InheritPriority), WithParent(job.ID())} {
				child, err := Define[int, int]("child").Submit(ctx, other, 0, option)
				if ids = append(ids, child.ID); err != nil {
					return nil, Permanent(err)
				}
			}
			return ids, nil
		})
		parent := got(kind.Submit(ctx, c, 0, WithFlowKey("k"), WithPriority(9), WithTrace("trace"), WithHeader("tracestate", "s")))(t)
		var children []string
		for _, id := range got(parent.Result(ctx))(t) {
			h := storedHead(t, c, id)
			children = append(children, fmt.Sprintln(got(c.showTask(ctx, id))(t).Parent == parent.ID, h.Priority, h.FlowKey, h.Trace, h.Headers))
		}
		all := "true 4 k trace [{tracestate s}]\n"
		same(t, children, []string{all, "false 4   []\n", "false 9   []\n", all})
	})

	t.Run("a_task_can_wait_for_its_own_type", func(t *testing.T) {
		kind := typeOf[int, int](t)
		serveWith(t, c, kind, HandlerOptions{Concurrency: 1}, func(ctx context.Context, _ *Job, n int) (int, error) {
			if n < 2 {
				return n, nil
			}
			tasks, _ := kind.SubmitMany(ctx, c, []int{n - 1, n - 2})
			outputs, err := Results(ctx, tasks)
			return outputs[0] + outputs[1], err
		})
		same(t, got(got(kind.Submit(ctx, c, 6))(t).Result(ctx))(t), 8)
		same(t, got(kind.Call(ctx, c, 3, nil))(t), 2)
	})

	// A task of the first type waits for one of the second, which waits for one of the first, until the input is 0.
	pingPong := func(t *testing.T, stallAfter time.Duration, clients ...*Client) *TaskType[int, int] {
		kinds := []*TaskType[int, int]{typeOf[int, int](t), Define[int, int](typeOf[int, int](t).Name() + ".back")}
		for i, client := range clients {
			w, next := NewWorker(client, WorkerOptions{}), kinds[1-i]
			w.stallAfter = stallAfter
			kinds[i].Handle(w, func(ctx context.Context, job *Job, n int) (int, error) {
				if n == 0 {
					return 0, nil
				}
				var err error
				if job.IsCall() {
					n, err = next.Call(ctx, c, n-1, nil)
				} else if task, failed := next.Submit(ctx, c, n-1); failed != nil {
					err = failed
				} else {
					n, err = task.Result(ctx)
				}
				return n + 1, err
			}, HandlerOptions{Concurrency: 1})
			startWorker(t, w)
		}
		return kinds[0]
	}

	t.Run("types_of_one_client_can_wait_for_each_other", func(t *testing.T) {
		kind := pingPong(t, time.Hour, c, c)
		same(t, got(Results(ctx, got(kind.SubmitMany(ctx, c, sequence(12)))(t)))(t), sequence(12))
		same(t, got(kind.Call(ctx, c, 4, nil))(t), 4)
	})

	t.Run("types_of_two_clients_can_wait_for_each_other", func(t *testing.T) {
		kind := pingPong(t, time.Millisecond, c, connect(t, broker.URL()))
		same(t, got(Results(ctx, got(kind.SubmitMany(ctx, c, sequence(5)))(t)))(t), sequence(5))
	})

	t.Run("a_wait_without_a_cycle_keeps_its_slot", func(t *testing.T) {
		kind, w := typeOf[int, int](t), NewWorker(c, WorkerOptions{})
		inner := Define[int, int](kind.Name() + ".inner")
		w.stallAfter = time.Hour
		inner.Handle(w, func(context.Context, *Job, int) (lent int, _ error) {
			eventually(t, "the parent waits", locked(c, func() bool {
				lent = w.handlers[1].lentSlots
				return len(w.handlers[1].waits) == 1
			}))
			return lent, nil
		}, HandlerOptions{})
		kind.Handle(w, func(ctx context.Context, _ *Job, _ int) (int, error) {
			task, _ := inner.Submit(ctx, c, 0)
			return task.Result(ctx)
		}, HandlerOptions{Concurrency: 1})
		startWorker(t, w)
		same(t, got(got(kind.Submit(ctx, c, 0))(t).Result(ctx))(t), 0)
	})

	t.Run("a_batch_can_wait_with_the_context_of_an_item", func(t *testing.T) {
		kind, w := typeOf[int, int](t), NewWorker(c, WorkerOptions{})
		kind.HandleBatch(w, func(ctx context.Context, batch []BatchItem[int, int]) error {
			if item := &batch[0]; item.Input > 0 {
				task, _ := kind.Submit(ctx, c, item.Input-1)
				item.Output, item.Err = task.Result(item.Job.Context())
			}
			batch[0].Output++
			return nil
		}, BatchOptions{Size: 1})
		startWorker(t, w)
		same(t, got(got(kind.Submit(ctx, c, 2))(t).Result(ctx))(t), 3)
	})

	t.Run("tracing", func(t *testing.T) {
		traced := connectWith(t, Config{URL: broker.URL(), InjectTrace: func(ctx context.Context) (string, string) {
			span, _ := ctx.Value(spanKey{}).(string)
			return span, "state"
		}})
		kind, errs := typeOf[int, string](t, WithMaxAttempts(1)), make(chan error, 2)
		span := func(ctx context.Context, job *Job, next func(context.Context) error) error {
			parent, state := job.Trace()
			err := next(context.WithValue(ctx, spanKey{}, fmt.Sprint(ctx.Value(spanKey{}), " ", parent, " ", state)))
			errs <- err
			return err
		}
		w := NewWorker(traced, WorkerOptions{Middleware: []Middleware{span}})
		kind.Handle(w, func(ctx context.Context, job *Job, n int) (string, error) {
			return []string{ctx.Value(spanKey{}).(string)}[n], nil
		}, HandlerOptions{})
		succeeds(t, w.Start(context.WithValue(ctx, spanKey{}, "worker")))
		same(t, got(got(kind.Submit(context.WithValue(ctx, spanKey{}, "producer"), traced, 0))(t).Result(ctx))(t), "worker producer state")
		succeeds(t, receive(t, errs))
		got(kind.Submit(ctx, traced, 1))(t)
		failsWith(t, receive(t, errs), "panic: runtime error")
	})

	t.Run("an_operator_pauses_at_a_yield", func(t *testing.T) {
		kind, done := typeOf[int, int](t), atomic.Bool{}
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ int) (n int, err error) {
			for err == nil && !done.Load() {
				err = job.Yield(ctx, 0)
			}
			return 1, err
		})
		task := got(kind.Submit(ctx, c, 0))(t)
		waitForState(t, task, StateStarted)
		succeeds(t, c.Request(ctx, "task pause", map[string]any{"Tasks": []uint64{task.ID}}, nil))
		eventually(t, "it is paused", func() bool { return got(c.showTask(ctx, task.ID))(t).Phase == wire.PhasePaused })
		done.Store(true)
		succeeds(t, c.Request(ctx, "task resume", map[string]any{"Tasks": []uint64{task.ID}}, nil))
		same(t, got(task.Result(ctx))(t), 1)
	})
}

func TestBatches(t *testing.T) {
	ctx, _, c := withBroker(t, quickRetries...)
	// run returns the tasks, and the inputs of each batch. Its handler fails the input 1 singly, and the whole batch if it has a 2.
	run := func(t *testing.T, options BatchOptions, inputs ...[]int) (tasks []Task[int], batches [][]int) {
		kind, w := typeOf[int, int](t), NewWorker(c, WorkerOptions{})
		for key, list := range inputs {
			tasks = append(tasks, got(kind.SubmitMany(ctx, c, list, WithFlowKey(fmt.Sprint(key))))(t)...)
		}
		var mu sync.Mutex
		kind.HandleBatch(w, func(ctx context.Context, batch []BatchItem[int, int]) error {
			var seen []int
			for i, item := range batch {
				if seen, batch[i].Output = append(seen, item.Input), -item.Input; item.Input == 1 {
					batch[i].Err = InvalidInput(errors.New("one"))
				}
			}
			mu.Lock()
			defer mu.Unlock()
			if batches = append(batches, seen); slices.Contains(seen, 2) || len(JobFrom(ctx).Batch()) != len(batch) {
				panic("two")
			}
			return nil
		}, options)
		startWorker(t, w)
		_, _ = Results(ctx, tasks)
		succeeds(t, w.Stop(ctx))
		slices.SortFunc(batches, slices.Compare[[]int])
		return tasks, batches
	}

	t.Run("by_size_and_key", func(t *testing.T) {
		options := BatchOptions{Size: 3, Wait: time.Hour, HandlerOptions: HandlerOptions{Prefetch: 20}}
		tasks, batches := run(t, options, []int{1, 3, 4, 5, 6, 7}, []int{8, 9, 10})
		same(t, batches, [][]int{{1, 3, 4}, {5, 6, 7}, {8, 9, 10}})
		outputs, err := Results(ctx, tasks[:3])
		failsWith(t, err, ErrInvalidInput, "one")
		same(t, outputs, []int{0, -3, -4})
	})

	t.Run("by_time", func(t *testing.T) {
		_, batches := run(t, BatchOptions{Size: 10, Wait: time.Millisecond}, []int{3}, []int{4})
		same(t, batches, [][]int{{3}, {4}})
	})

	t.Run("by_bytes", func(t *testing.T) {
		_, batches := run(t, BatchOptions{Size: 10, Wait: time.Hour, MaxBytes: 2 * uint64(len(`{"$args":[3]}`))}, []int{3, 4, 5, 6})
		same(t, batches, [][]int{{3, 4}, {5, 6}})
	})

	t.Run("a_failed_batch_is_split", func(t *testing.T) {
		tasks, batches := run(t, BatchOptions{Size: 3, Wait: time.Hour}, []int{2, 3, 4})
		same(t, batches, [][]int{{2}, {2}, {2}, {2, 3, 4}, {3}, {4}})
		same(t, []int{failedAttempts(t, tasks[0]), failedAttempts(t, tasks[1])}, []int{3, 0})
	})

	t.Run("cancelling_all_tasks_stops_the_batch", func(t *testing.T) {
		kind, w, events := typeOf[int, int](t), NewWorker(c, WorkerOptions{}), make(chan error, 2)
		kind.HandleBatch(w, func(ctx context.Context, batch []BatchItem[int, int]) error {
			events <- nil
			<-batch[0].Job.Context().Done()
			events <- ctx.Err()
			<-ctx.Done()
			return ctx.Err()
		}, BatchOptions{Size: 2, Wait: time.Hour})
		startWorker(t, w)
		tasks := got(kind.SubmitMany(ctx, c, []int{1, 2}))(t)
		waitForState(t, tasks[1], StateStarted)
		succeeds(t, receive(t, events)) // the broker knows of the start before the handler runs
		succeeds(t, tasks[0].Cancel(ctx, ""))
		succeeds(t, receive(t, events))
		succeeds(t, tasks[1].Cancel(ctx, ""))
		same(t, []State{failureOf(t, tasks[0]).State, failureOf(t, tasks[1]).State}, []State{StateCancelled, StateCancelled})
	})
}

func TestAWorkerRunsEachTaskOnceAcrossCuts(t *testing.T) {
	ctx, broker, c := withBroker(t, "--session-grace", "10m")
	proxy, kind := hillocktest.NewProxy(t, broker.URL()), typeOf[int, int](t)
	var runs atomic.Int32
	options := HandlerOptions{Concurrency: 2, Prefetch: 50}
	serveWith(t, connect(t, proxy.URL()), kind, options, func(ctx context.Context, job *Job, n int) (int, error) {
		if runs.Add(1); n%100 == 0 {
			proxy.Cut()
			return n, job.Yield(ctx, n)
		}
		return n, nil
	})
	same(t, got(Results(ctx, got(kind.SubmitMany(ctx, c, sequence(500)))(t)))(t), sequence(500))
	same(t, runs.Load(), 500)
}
