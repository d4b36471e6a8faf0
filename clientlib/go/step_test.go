// Durable steps against a real broker.

package hillock

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

const day = 24 * time.Hour

type none = struct{}

// effects lists the functions of steps that have run.
type effects struct {
	mu    sync.Mutex
	names []string
}

// step is a Step whose value is its name.
func (e *effects) step(ctx context.Context, job *Job, name string) (string, error) {
	return Step(ctx, job, name, func(context.Context) (string, error) {
		e.add(name)
		return name, nil
	})
}

func (e *effects) add(name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.names = append(e.names, name)
}

func (e *effects) String() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return strings.Join(e.names, " ")
}

// inParallel works like errgroup.WithContext: the first error cancels the context of the other branches.
func inParallel(ctx context.Context, branches ...func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error)
	for _, branch := range branches {
		go func(branch func(context.Context) error) { results <- branch(ctx) }(branch)
	}
	var first error
	for range branches {
		if err := <-results; err != nil && first == nil {
			first = err
			cancel()
		}
	}
	return first
}

// startRun serves fn under the name of the test, and submits one task.
func startRun[Out any](t *testing.T, c *Client, fn func(context.Context, *Job) (Out, error), options ...Option) Task[Out] {
	t.Helper()
	kind := typeOf[none, Out](t)
	serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ none) (Out, error) { return fn(ctx, job) })
	return got(kind.Submit(testContext(t), c, none{}, options...))(t)
}

// storedSteps returns the entries of a journal as "NAME:STATE".
func storedSteps(t *testing.T, c *Client, id uint64) (list []string) {
	t.Helper()
	reply := got(c.request(testContext(t), &wire.Request{Verb: wire.VerbTaskJournal, Tasks: []uint64{id}}))(t)
	for _, page := range reply.Specs {
		for _, entry := range got(wire.UnmarshalSteps(page.Bytes))(t) {
			if entry.Kind < wire.StepKindMessage {
				list = append(list, entry.Name+":"+string(stateOf(entry.State)))
			}
		}
	}
	return list
}

func waitForEntry[Out any](t *testing.T, task Task[Out], entry string) {
	t.Helper()
	eventually(t, "the journal has "+entry, func() bool {
		return strings.Contains(strings.Join(storedSteps(t, task.client, task.ID), " "), entry)
	})
}

func redrive[Out any](t *testing.T, task Task[Out]) {
	t.Helper()
	succeeds(t, task.client.Request(testContext(t), "task retry", map[string]any{"Tasks": []uint64{task.ID}}, nil))
}

func errorOf[Out any](t *testing.T, task Task[Out]) error {
	_, err := task.Result(testContext(t))
	return err
}

// diesAtOnce requires that the task becomes a dead letter in its first delivery.
func diesAtOnce[Out any](t *testing.T, task Task[Out], targets ...any) {
	t.Helper()
	failsWith(t, errorOf(t, task), append(targets, "dead letter")...)
	same(t, got(task.client.showTask(testContext(t), task.ID))(t).Acquired, 1)
}

func awaitMessage(ctx context.Context, job *Job, name string) (string, error) {
	message, _, err := Receive[string](ctx, job, name, nil)
	return message, err
}

func noPause(int) time.Duration { return 0 }

type logBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *logBuffer) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.String()
}

func connectWithLog(t *testing.T, url string) (*Client, *logBuffer) {
	log := &logBuffer{}
	return connectWith(t, Config{URL: url, Logger: slog.New(slog.NewTextHandler(log, nil))}), log
}

func TestStepsRunAndReplay(t *testing.T) {
	t.Parallel()
	ctx, broker, c := withBroker(t, "--blob-threshold", "1KiB")

	t.Run("changed_code_keeps_the_steps_that_it_still_has", func(t *testing.T) {
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			names := []string{"a", "removed", "b"}
			if job.Attempt() > 1 {
				names = []string{"b", "added", "a"}
			}
			for _, name := range names {
				if value, err := ran.step(ctx, job, name); value != name {
					return value, err
				}
			}
			return awaitMessage(ctx, job, "go")
		})
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "yes", nil))
		same(t, got(task.Result(ctx))(t), "yes")
		same(t, ran.String(), "a removed b added")
	})

	t.Run("values_are_decoded_the_first_time_and_can_be_large", func(t *testing.T) {
		large := strings.Repeat("x", 2000)
		task := startRun(t, c, func(ctx context.Context, job *Job) (bool, error) {
			number, _ := Step(ctx, job, "number", func(context.Context) (any, error) { return 1, nil })
			text, _ := Step(ctx, job, "large", func(context.Context) (string, error) { return large, nil })
			if number != 1.0 || text != large {
				return false, nil
			}
			message, err := awaitMessage(ctx, job, "go")
			return message == large+"y", err
		})
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", large+"y", nil))
		same(t, got(task.Result(ctx))(t), true)
	})

	t.Run("attempts_are_counted_across_deliveries_and_the_failure_is_replayed", func(t *testing.T) {
		var calls atomic.Int32
		failures := make(chan StepError, 2)
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			_, err := Step(ctx, job, "flaky", func(context.Context) (int, error) {
				switch calls.Add(1) {
				case 1:
					return 0, Snooze(time.Millisecond)
				case 2:
					panic("oops")
				case 3:
					return 0, RetryAfter(errors.New("busy"), 1300*time.Millisecond)
				}
				return 0, errors.New("broken")
			}, StepMaxAttempts(3), StepBackoff(noPause))
			if failed := (*StepError)(nil); errors.As(err, &failed) {
				failures <- *failed
			}
			return awaitMessage(ctx, job, "go")
		}, WithMaxAttempts(1))
		want := StepError{Step: "flaky", Code: ErrInternal, Message: "broken", Attempts: 3}
		same(t, receive(t, failures), want)
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "", nil))
		same(t, receive(t, failures), want)
		succeeds(t, errorOf(t, task))
		same(t, calls.Load(), 4)
	})

	for _, compensates := range []bool{false, true} {
		compensates := compensates
		t.Run(fmt.Sprint("a_redrive_repeats_a_failed_step_unless_compensated_", compensates), func(t *testing.T) {
			var ran effects
			var repaired atomic.Bool
			task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
				_, _ = ran.step(ctx, job, "charge")
				_, err := Step(ctx, job, "ship", func(context.Context) (none, error) {
					if repaired.Load() {
						return none{}, nil
					}
					return none{}, errors.New("no stock")
				}, StepMaxAttempts(1))
				if err != nil && compensates {
					_, _ = ran.step(ctx, job, "refund")
				}
				return "shipped", err
			})
			diesAtOnce(t, task, `step "ship" failed in attempt 1: no stock`)
			repaired.Store(true)
			if redrive(t, task); compensates {
				failsWith(t, errorOf(t, task), "no stock")
				same(t, ran.String(), "charge refund")
			} else {
				same(t, got(task.Result(ctx))(t), "shipped")
				same(t, ran.String(), "charge")
			}
		})
	}

	t.Run("a_redrive_repeats_a_failed_step_despite_a_parallel_one", func(t *testing.T) {
		var repaired atomic.Bool
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			started, failed, mailed := make(chan struct{}), make(chan struct{}), make(chan struct{})
			go func() {
				defer close(mailed)
				_, _ = Step(ctx, job, "mail", func(context.Context) (none, error) {
					close(started)
					<-failed
					return none{}, nil
				})
			}()
			_, err := Step(ctx, job, "ship", func(context.Context) (none, error) {
				if repaired.Load() {
					return none{}, nil
				}
				<-started
				return none{}, errors.New("no stock")
			}, StepMaxAttempts(1))
			close(failed)
			<-mailed
			return "shipped", err
		})
		diesAtOnce(t, task, "no stock")
		same(t, storedSteps(t, c, task.ID)[2:], []string{"ship:failed", "mail:done"})
		repaired.Store(true)
		redrive(t, task)
		same(t, got(task.Result(ctx))(t), "shipped")
	})

	t.Run("a_caught_suspension_changes_nothing_and_is_no_failure", func(t *testing.T) {
		var ran effects
		c, log := connectWithLog(t, broker.URL())
		kind, seen := typeOf[none, string](t), make(chan error, 3)
		w := NewWorker(c, WorkerOptions{Middleware: []Middleware{func(ctx context.Context, _ *Job, next func(context.Context) error) error {
			seen <- next(ctx)
			return nil
		}}})
		kind.Handle(w, func(ctx context.Context, job *Job, _ none) (string, error) {
			message, err := awaitMessage(ctx, job, "go")
			if err != nil {
				<-ctx.Done()
				_, _ = ran.step(context.Background(), job, "refund")
				return "wrong", nil
			}
			return message, nil
		}, HandlerOptions{})
		startWorker(t, w)
		task := got(kind.Submit(ctx, c, none{}, WithMaxAttempts(1)))(t)
		same(t, receive(t, seen), ErrSuspended)
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "right", nil))
		same(t, got(task.Result(ctx))(t), "right")
		same(t, ran.String()+log.text(), "")
	})

	t.Run("a_handler_that_never_returns_is_suspended_anyway", func(t *testing.T) {
		kind, release, w := typeOf[none, none](t), make(chan struct{}), NewWorker(c, WorkerOptions{})
		defer close(release)
		w.hungAfter = time.Millisecond
		kind.Handle(w, func(ctx context.Context, job *Job, _ none) (none, error) {
			_ = Sleep(ctx, job, "rest", day)
			<-release
			return none{}, nil
		}, HandlerOptions{})
		startWorker(t, w)
		waitForState(t, got(kind.Submit(ctx, c, none{}))(t), StateScheduled)
	})

	t.Run("a_handler_that_returns_ends_its_other_steps", func(t *testing.T) {
		left := make(chan error, 2)
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			running := make(chan struct{})
			go func() {
				_, err := Step(ctx, job, "slow", func(ctx context.Context) (none, error) {
					close(running)
					<-ctx.Done()
					return none{}, nil
				})
				left <- err
			}()
			<-running
			go func() { left <- Sleep(context.Background(), job, "rest", day) }()
			return none{}, Sleep(ctx, job, "short", 20*time.Millisecond)
		})
		succeeds(t, errorOf(t, task))
		failsWith(t, receive(t, left), ErrWrongState)
		failsWith(t, receive(t, left), ErrWrongState)
	})

	t.Run("a_stale_lease_ends_the_run", func(t *testing.T) {
		var ran effects
		ended := make(chan error, 1)
		startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			_ = Sleep(ctx, job, "first", 0)
			job.tell(func(l *leases, _ *Job) { // the broker takes the task back, and the worker does not learn it
				release := wire.ReportItem{Ref: job.ref, Verb: wire.ReportVerbRelease, Flags: wire.ReportFlagDelay, DelayMs: 3600_000}
				l.c.send(wire.FrameKindReport, 0, &wire.Report{Items: []wire.ReportItem{release}})
			})
			_ = Sleep(ctx, job, "second", 0)
			_, err := ran.step(ctx, job, "third")
			ended <- errors.Join(err, ctx.Err())
			return none{}, nil
		})
		failsWith(t, receive(t, ended), ErrStaleLease, context.Canceled)
		same(t, ran.String(), "")
	})

	t.Run("a_journal_warns_and_then_fails_the_task", func(t *testing.T) {
		c, log := connectWithLog(t, broker.URL())
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			_ = Sleep(ctx, job, "first", 0)
			filler := wire.MarshalStep(wire.Step{StepEntry: wire.StepEntry{Kind: wire.StepKindRun, State: wire.TaskStateDone}, Name: "filler",
				Value: make([]byte, 50)})
			for i := 0; i < 2 && job.Attempt() == 1; i++ {
				_, _ = job.steps.Load().journal.(*brokerJournal).ask(wire.Request{Verb: wire.VerbTaskRecord, Spec: bytes.Repeat(filler, 4997)})
			}
			for i := 0; Sleep(ctx, job, fmt.Sprint("fill-", i), 0) == nil; i++ {
			}
			return none{}, nil
		})
		diesAtOnce(t, task, `step "fill-5"`, "TOO_BIG")
		same(t, strings.Count(log.text(), "near its limit"), 1)
		redrive(t, task) // the replay reads two pages
		failsWith(t, errorOf(t, task), `step "fill-5"`, "TOO_BIG")
	})
}

func TestMisusedStepsFailWithoutARetry(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)
	var ran effects
	nested := func(inner func(outer, own context.Context, job *Job)) func(context.Context, *Job) {
		return func(ctx context.Context, job *Job) {
			_, _ = Step(ctx, job, "outer", func(own context.Context) (none, error) {
				inner(ctx, own, job)
				return none{}, nil
			})
		}
	}
	child := Define[none, none]("child")
	for name, test := range map[string]struct {
		text string
		use  func(context.Context, *Job)
	}{
		"twice": {`step "a": the name is used twice`, func(ctx context.Context, job *Job) {
			_ = errors.Join(Sleep(ctx, job, "a", 0), Sleep(ctx, job, "a", 0))
		}},
		"long_name":  {"1 to 200 bytes", func(ctx context.Context, job *Job) { _ = Sleep(ctx, job, strings.Repeat("a", 201), 0) }},
		"line_break": {"control character", func(ctx context.Context, job *Job) { _ = Sleep(ctx, job, "a\n", 0) }},
		"topic": {"its topic", func(ctx context.Context, job *Job) {
			_, _, _ = Receive[int](ctx, job, "a", &ReceiveOptions{Topic: "\n"})
		}},
		"no_function": {"needs a function", func(ctx context.Context, job *Job) { _, _ = Step[int](ctx, job, "a", nil) }},
		"nested":      {"inside", nested(func(outer, _ context.Context, job *Job) { _ = Sleep(outer, job, "inner", day) })},
		"nested_goroutine": {"inside", nested(func(_, own context.Context, job *Job) {
			_ = inParallel(own, func(ctx context.Context) error { return Sleep(ctx, job, "inner", day) })
		})},
		"unique_child": {`step "a": cannot submit child: a child cannot have`, func(ctx context.Context, job *Job) {
			_, _ = child.SubmitChild(ctx, job, "a", none{}, WithUnique("k"))
		}},
		"foreign_child": {"needs children", func(ctx context.Context, job *Job) { _, _ = WaitAll(ctx, job, "a", []Child[int]{{ID: 1}}) }},
		"no_children":   {"needs children", func(ctx context.Context, job *Job) { _, _ = WaitAny(ctx, job, "a", []AnyChild{}) }},
	} {
		test := test
		t.Run(name, func(t *testing.T) {
			diesAtOnce(t, startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
				test.use(ctx, job)
				_, _ = ran.step(ctx, job, "later")
				return none{}, nil
			}), test.text)
			same(t, ran.String(), "")
		})
	}

	t.Run("changed_kind", func(t *testing.T) {
		failsWith(t, errorOf(t, startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			if job.Attempt() == 1 {
				return "", errors.Join(Sleep(ctx, job, "a", 0), Snooze(0))
			}
			return ran.step(ctx, job, "a")
		})), "dead letter", `step "a": it is stored with the kind sleep`)
	})

	t.Run("value_that_cannot_be_encoded", func(t *testing.T) {
		diesAtOnce(t, startRun(t, c, func(ctx context.Context, job *Job) (any, error) {
			return Step(ctx, job, "a", func(context.Context) (any, error) { return make(chan int), nil })
		}), `step "a" failed in attempt 1: cannot encode`)
	})

	t.Run("call_batch_and_test_job", func(t *testing.T) {
		single, batched, w := Define[none, none]("single"), Define[none, none]("batched"), NewWorker(c, WorkerOptions{})
		single.Handle(w, func(ctx context.Context, job *Job, _ none) (none, error) { return none{}, Sleep(ctx, job, "a", 0) }, HandlerOptions{})
		batched.HandleBatch(w, func(ctx context.Context, batch []BatchItem[none, none]) error {
			batch[0].Err = Sleep(ctx, batch[0].Job, "a", 0)
			return nil
		}, BatchOptions{Size: 1})
		startWorker(t, w)
		_, err := single.Call(ctx, c, none{}, nil)
		failsWith(t, err, "cannot run in a call")
		diesAtOnce(t, got(batched.Submit(ctx, c, none{}))(t), "or a batch handler")
		failsWith(t, Sleep(ctx, NewTestJob(TestJob{}), "a", 0), "TestWorker")
		failsWith(t, Sleep(ctx, nil, "a", 0), "the job is nil")
	})
}

var crashing = Define[string, string]("crashing")

// crashingRun appends the key of each step that runs to a file. In the process of the crashing worker, its second step kills the process.
func crashingRun(ctx context.Context, job *Job, path string) (string, error) {
	for _, name := range []string{"a", "b"} {
		if _, err := Step(ctx, job, name, func(context.Context) (none, error) {
			earlier, _ := os.ReadFile(path)
			err := os.WriteFile(path, append(earlier, job.StepKey(name)+"\n"...), 0o600)
			if self, _ := os.FindProcess(os.Getpid()); name == "b" && os.Getenv("CRASHING_WORKER_URL") != "" {
				_ = self.Kill()
				select {}
			}
			return none{}, err
		}); err != nil {
			return "", err
		}
	}
	return "finished", nil
}

func TestStepsSurviveTheCrashOfAWorker(t *testing.T) {
	if url := os.Getenv("CRASHING_WORKER_URL"); url != "" {
		serveWith(t, connect(t, url), crashing, HandlerOptions{}, crashingRun)
		<-testContext(t).Done()
		return
	}
	t.Parallel()
	ctx, broker, c := withBroker(t, "--session-grace", "10ms")
	path := filepath.Join(t.TempDir(), "keys")
	task := got(crashing.Submit(ctx, c, path))(t)
	worker := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	worker.Env = append(os.Environ(), "CRASHING_WORKER_URL="+broker.URL())
	failsWith(t, worker.Run(), "killed")
	serveWith(t, c, crashing, HandlerOptions{}, crashingRun)
	same(t, got(task.Result(ctx))(t), "finished")
	key := fmt.Sprintf("%016x-%d-", c.welcome.Store, task.ID)
	same(t, strings.Fields(string(got(os.ReadFile(path))(t))), []string{key + "a", key + "b", key + "b"})
}

func TestAStepIsStoredAfterARestartOfTheBroker(t *testing.T) {
	t.Parallel()
	ctx, broker, c := withBroker(t)
	var calls atomic.Int32
	running, down := make(chan struct{}, 2), make(chan struct{})
	task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
		_, _ = Step(ctx, job, "a", func(context.Context) (int32, error) {
			running <- struct{}{}
			<-down
			return calls.Add(1), nil
		})
		return awaitMessage(ctx, job, "go")
	}, WithAtMostOnce()) // so that its lease is on disk before the step runs
	receive(t, running)
	broker.Kill()
	close(down)
	sent := make(chan error)
	go func() { sent <- task.Send(ctx, "go", "yes", nil) }()
	broker.Restart()
	succeeds(t, receive(t, sent))
	same(t, got(task.Result(ctx))(t), "yes")
	same(t, calls.Load(), 1)
}

// The worker's own attempt limit must not count wake-ups, although it may not ask for the number of failures.
func TestStepsNeedOnlyThePermissionToServe(t *testing.T) {
	t.Parallel()
	ctx, broker := testContext(t), hillocktest.Start(t, hillocktest.WithArgs("--blob-threshold", "1KiB"))
	token := func(c *Client, name string, admin bool) string {
		var reply struct{ Specs []struct{ Secret string } }
		spec := map[string]any{"Admin": admin, "WithToken": true, "Vnets": []string{"lab"}}
		succeeds(t, c.Request(ctx, "principal add", map[string]any{"Name": name, "Spec": spec}, &reply))
		return reply.Specs[0].Secret
	}
	first := connect(t, broker.URL())
	ops := connectWith(t, Config{URL: broker.URL(), Token: token(first, "ops", true), Namespace: "lab"})
	first.Close()
	secret := token(ops, "worker", false)
	rule := map[string]any{"Deny": true, "Verbs": 0x7f &^ 2, "Target": "*", "Vnet": "lab"} // 2 is serve
	succeeds(t, ops.Request(ctx, "rule add", map[string]any{"Name": "worker", "Spec": rule}, nil))
	c := connectWith(t, Config{URL: broker.URL(), Token: secret, Namespace: "lab"})

	var failed, failedEarly atomic.Bool
	large := strings.Repeat("x", 2000)
	serveWith(t, c, Define[none, bool]("limited", WithMaxAttempts(2)), HandlerOptions{Backoff: noPause},
		func(ctx context.Context, job *Job, _ none) (bool, error) {
			if job.Attempt() > 2 && !failedEarly.Swap(true) {
				return false, errors.New("before this delivery has learned that the task has steps")
			}
			text, _ := Step(ctx, job, "large", func(context.Context) (string, error) { return large, nil })
			_, _ = awaitMessage(ctx, job, "a")
			if _, err := awaitMessage(ctx, job, "b"); err == nil && !failed.Swap(true) {
				return false, errors.New("once")
			}
			return text == large, nil
		})
	task := got(Define[none, bool]("limited").Submit(ctx, ops, none{}))(t)
	for _, topic := range []string{"a", "b"} {
		waitForEntry(t, task, topic+":scheduled")
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, topic, "", nil))
	}
	same(t, got(task.Result(ctx))(t) && failedEarly.Load(), true)
	_, err := c.showTask(ctx, task.ID)
	failsWith(t, err, ErrNotFound)
}

func TestStepsNeedABrokerThatHasThem(t *testing.T) {
	c := scriptedPeer(t, func(wire.Frame) []byte { return nil })
	_, err := c.Send(testContext(t), Recipient{ID: 1}, "go", 1, nil)
	failsWith(t, err, ErrUnsupported, ErrNotSubmitted, "too old for steps")
}

// BenchmarkSteps shows that the cost of a step does not grow with the journal.
func BenchmarkSteps(b *testing.B) {
	for _, count := range []int{10, 5000} {
		count := count
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			w, kind := NewTestWorker(), Define[none, none]("many")
			kind.HandleTest(w, func(ctx context.Context, job *Job, _ none) (_ none, err error) {
				for i := 0; i < count && err == nil; i++ {
					_, err = Step(ctx, job, fmt.Sprint(i), func(context.Context) (int, error) { return 1, nil })
				}
				return none{}, err
			})
			for i := 0; i < b.N; i++ {
				w.tasks = nil
				task, _ := kind.SubmitTest(w, none{})
				if _, err := task.Result(context.Background()); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*count), "ns/step")
		})
	}
}
