// Sleeps, messages, children, parallel branches and cancellation, against a real broker.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestStepsWait(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)

	t.Run("a_short_sleep_stays_in_the_worker", func(t *testing.T) {
		began := time.Now()
		task := startRun(t, c, func(ctx context.Context, job *Job) (int, error) {
			return job.Attempt(), Sleep(ctx, job, "nap", 50*time.Millisecond)
		})
		same(t, got(task.Result(ctx))(t), 1)
		same(t, time.Since(began) >= 50*time.Millisecond, true)
	})

	t.Run("a_reminder_loop_waits_on_one_topic", func(t *testing.T) {
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			for i, timeout := range []time.Duration{-1, 1200 * time.Millisecond, day} {
				answer, ok, err := Receive[string](ctx, job, fmt.Sprint("wait-", i), &ReceiveOptions{Topic: "approval", Timeout: timeout})
				if ok || err != nil {
					return answer, err
				}
				_, _ = ran.step(ctx, job, fmt.Sprint("remind-", i))
			}
			return "", nil
		}, WithIdempotencyKey("order-17"))
		waitForEntry(t, task, "wait-2:scheduled")
		same(t, got(c.Send(ctx, Recipient{Type: task.name, IdempotencyKey: "order-17"}, "approval", "yes", nil))(t), task.ID)
		same(t, got(task.Result(ctx))(t), "yes")
		same(t, ran.String(), "remind-0 remind-1")
		failsWith(t, task.Send(ctx, "approval", "late", nil), ErrWrongState, ErrNotSubmitted)
	})

	t.Run("early_messages_are_kept_in_order_and_a_bad_one_is_consumed", func(t *testing.T) {
		kind := typeOf[none, []string](t)
		task := got(kind.Submit(ctx, c, none{}))(t)
		for i, message := range []any{"first", "repeated", 7, "last"} {
			succeeds(t, task.Send(ctx, "in", message, &SendOptions{Key: fmt.Sprint(max(i, 1))}))
		}
		serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ none) (list []string, _ error) {
			for i := 0; i < 4; i++ {
				message, _, err := Receive[string](ctx, job, fmt.Sprint(i), &ReceiveOptions{Topic: "in"})
				if errors.Is(err, ErrInvalidInput) {
					message = "bad"
				}
				list = append(list, message)
			}
			return list, nil
		})
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "in", Raw(`"extra"`), nil))
		same(t, got(task.Result(ctx))(t), []string{"first", "bad", "last", "extra"})
	})

	t.Run("a_redrive_goes_past_a_message_that_cannot_be_decoded", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			first, err := awaitMessage(ctx, job, "text")
			if err != nil {
				return "", err
			}
			second, err := awaitMessage(ctx, job, "go")
			return first + second, err
		})
		for _, bad := range []any{Raw("{"), 7} {
			succeeds(t, task.Send(ctx, "text", bad, nil))
			waitForState(t, task, StateDead)
			redrive(t, task)
			waitForState(t, task, StateScheduled)
		}
		succeeds(t, task.Send(ctx, "text", "a", nil))
		waitForEntry(t, task, "go:scheduled")
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "b", nil))
		same(t, got(task.Result(ctx))(t), "ab")
	})

	t.Run("bad_messages_are_refused", func(t *testing.T) {
		for text, to := range map[string]Recipient{"either an ID": {Type: "t"}, "or a Type": {ID: 1, Type: "t"}, "NOT_FOUND": {ID: 1 << 40}} {
			_, err := c.Send(ctx, to, "go", 1, nil)
			failsWith(t, err, text, ErrNotSubmitted)
		}
		_, err := c.Send(ctx, Recipient{ID: 1}, "", 1, nil)
		failsWith(t, err, ErrInvalidInput, "topic")
	})

	t.Run("a_sleeping_branch_holds_up_no_other_and_a_suspension_fails_none", func(t *testing.T) {
		var ran effects
		running, release := make(chan struct{}), make(chan struct{})
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			return none{}, inParallel(ctx,
				func(ctx context.Context) error { return Sleep(ctx, job, "rest", day) },
				func(ctx context.Context) error {
					_, _ = awaitMessage(ctx, job, "go")
					_ = Sleep(ctx, job, "nap", time.Millisecond)
					_, err := ran.step(ctx, job, "beside")
					return err
				},
				func(ctx context.Context) error {
					_, _ = Step(ctx, job, "slow", func(ctx context.Context) (none, error) {
						close(running)
						<-release
						return none{}, ctx.Err()
					})
					_, err := ran.step(ctx, job, "after")
					return err
				})
		})
		receive(t, running)
		succeeds(t, task.Send(ctx, "go", "", nil))
		waitForEntry(t, task, "beside:done")
		close(release)
		waitForEntry(t, task, "after:done")
		waitForState(t, task, StateScheduled)
		same(t, ran.String(), "beside after")
		same(t, strings.Contains(fmt.Sprint(storedSteps(t, c, task.ID)), "failed"), false)
	})

	t.Run("a_branch_that_misses_the_suspension_runs_at_once", func(t *testing.T) {
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			late := func(ctx context.Context) error {
				if job.Attempt() == 1 {
					<-ctx.Done()
				}
				_, err := ran.step(ctx, job, "late")
				return err
			}
			if job.Attempt() > 1 {
				return none{}, late(ctx)
			}
			return none{}, inParallel(ctx, late, func(ctx context.Context) error { return Sleep(ctx, job, "rest", day) })
		})
		waitForEntry(t, task, "late:done")
	})

	t.Run("a_slow_branch_still_gets_its_message", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			return none{}, inParallel(ctx,
				func(ctx context.Context) error {
					for job.Attempt() == 1 && len(storedSteps(t, c, job.ID())) == 0 {
						time.Sleep(quietTick)
					}
					return Sleep(ctx, job, "rest", day)
				},
				func(ctx context.Context) error {
					if job.Attempt() > 1 {
						time.Sleep(6 * quietTicks * quietTick)
					}
					_, err := awaitMessage(ctx, job, "go")
					return err
				})
		})
		waitForEntry(t, task, "go:scheduled")
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "", nil))
		waitForEntry(t, task, "go:done")
	})

	t.Run("an_interrupted_step_stores_no_failure", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			value, err := Step(ctx, job, "a", func(ctx context.Context) (string, error) {
				if job.Attempt() == 1 {
					cancel()
				}
				return "again", ctx.Err()
			}, StepMaxAttempts(1))
			return value, RetryAfter(err, time.Millisecond)
		})
		same(t, got(task.Result(ctx))(t), "again")
		same(t, storedSteps(t, c, task.ID), []string{"a:done"})
	})

	t.Run("more_topics_than_a_suspension_can_list", func(t *testing.T) {
		topic := func(i int) string { return fmt.Sprint(i, strings.Repeat("t", 190)) }
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			var branches []func(context.Context) error
			for i := 0; i < 8; i++ {
				name := topic(i)
				branches = append(branches, func(ctx context.Context) error {
					_, err := awaitMessage(ctx, job, name)
					return err
				})
			}
			return none{}, inParallel(ctx, branches...)
		})
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, topic(7), "", nil))
		waitForEntry(t, task, topic(7)+":done")
	})

	t.Run("wake_ups_do_not_count_against_the_limit_of_the_worker", func(t *testing.T) {
		kind := typeOf[none, none](t)
		succeeds(t, c.Request(ctx, "queue create", map[string]any{"Name": kind.name, "Settings": map[string]int{"MaxAttempts": 2}}, nil))
		var failures atomic.Int32
		limited := kind.With(WithMaxAttempts(3))
		serveWith(t, c, limited, HandlerOptions{Backoff: noPause}, func(ctx context.Context, job *Job, _ none) (none, error) {
			if _, err := awaitMessage(ctx, job, "go"); err != nil {
				return none{}, err
			}
			return none{}, fmt.Errorf("failure %d", failures.Add(1))
		})
		task := got(kind.Submit(ctx, c, none{}))(t)
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "", nil))
		failsWith(t, errorOf(t, task), "dead letter: failure 2")
	})
}

func TestStepsWithChildren(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t, "--blob-threshold", "1KiB")
	var started atomic.Int32
	// A child returns as many bytes as its input says. It fails for -1, and waits for a message for 0.
	child := Define[int, string]("child")
	serveWith(t, c, child, HandlerOptions{}, func(ctx context.Context, job *Job, n int) (string, error) {
		if job.Attempt() == 1 {
			started.Add(1)
		}
		if n == 0 {
			return awaitMessage(ctx, job, "go")
		} else if n < 0 {
			return "", InvalidInput(errors.New("negative"))
		}
		return strings.Repeat("x", n), nil
	})
	ids := make(chan uint64, 100)
	submit := func(ctx context.Context, job *Job, inputs ...int) (children []Child[string]) {
		for i, n := range inputs {
			handle, _ := child.SubmitChild(ctx, job, fmt.Sprint("child-", i), n)
			if children = append(children, handle); n == 0 && job.Attempt() == 1 {
				ids <- handle.ID
			}
		}
		return children
	}

	t.Run("all_in_the_given_order", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) ([]string, error) {
			return WaitAll(ctx, job, "all", submit(ctx, job, 0, 2000, 2))
		})
		waiting := child.Task(c, receive(t, ids))
		waitForState(t, task, StateScheduled)
		same(t, got(c.showTask(ctx, waiting.ID))(t).Parent, task.ID)
		succeeds(t, waiting.Send(ctx, "go", "last", nil))
		same(t, slices.Equal(got(task.Result(ctx))(t), []string{"last", strings.Repeat("x", 2000), "xx"}), true)
		same(t, started.Load(), 3)
	})

	t.Run("the_first_stays_the_first", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			children := submit(ctx, job, 0, 3)
			first, err := WaitAny(ctx, job, "first", children)
			if _, early := children[0].Result(); err != nil || early == nil {
				return "", err
			}
			if _, err := WaitAll(ctx, job, "all", children); err != nil {
				return "", err
			}
			return children[first].Result()
		})
		waitForEntry(t, task, "all:scheduled")
		waitForState(t, task, StateScheduled)
		succeeds(t, child.Task(c, receive(t, ids)).Send(ctx, "go", "second", nil))
		same(t, got(task.Result(ctx))(t), "xxx")
	})

	t.Run("a_failed_child_fails_its_parent_without_a_retry", func(t *testing.T) {
		seen := make(chan string, 2)
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			outputs, err := WaitAll(ctx, job, "all", submit(ctx, job, 1, -1))
			if e := (*Error)(nil); errors.As(err, &e) {
				seen <- fmt.Sprint(outputs, " ", e.Code, " ", e.State)
			}
			return none{}, err
		})
		failsWith(t, errorOf(t, task), ErrDependency, "dead letter", `step "child-1"`, "negative")
		same(t, receive(t, seen), "[x ] INVALID_INPUT failed")
		same(t, len(seen), 0)
	})

	t.Run("a_redrive_takes_the_result_of_a_repaired_child_unless_the_parent_has_acted", func(t *testing.T) {
		fragile, submitted := Define[none, int]("fragile"), make(chan uint64, 100)
		serveWith(t, c, fragile, HandlerOptions{}, func(_ context.Context, job *Job, _ none) (int, error) {
			if job.Attempt() == 1 {
				return 0, Permanent(errors.New("broken"))
			}
			return 7, nil
		})
		parent := typeOf[bool, []int](t)
		serveWith(t, c, parent, HandlerOptions{}, func(ctx context.Context, job *Job, compensates bool) ([]int, error) {
			one, _ := fragile.SubmitChild(ctx, job, "child", none{})
			if job.Attempt() == 1 {
				submitted <- one.ID
			}
			outputs, err := WaitAll(ctx, job, "all", []Child[int]{one})
			if err != nil && compensates {
				_, _ = new(effects).step(ctx, job, "refund")
			}
			return outputs, err
		})
		for _, compensates := range []bool{false, true} {
			task := got(parent.Submit(ctx, c, compensates))(t)
			waitForState(t, task, StateDead)
			repaired := fragile.Task(c, receive(t, submitted))
			retry := map[string]any{"Tasks": []uint64{repaired.ID}}
			if compensates { // the child would now succeed behind its refund
				failsWith(t, c.Request(ctx, "task retry", retry, nil), ErrWrongState)
				retry["Force"] = true
			}
			succeeds(t, c.Request(ctx, "task retry", retry, nil))
			waitForState(t, repaired, StateDone)
			if redrive(t, task); compensates {
				failsWith(t, errorOf(t, task), "broken")
			} else {
				same(t, got(task.Result(ctx))(t), []int{7})
			}
		}
	})

	t.Run("a_child_without_its_entry_is_not_submitted_again", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (bool, error) {
			earlier, _ := child.Submit(ctx, c, 1, WithParent(job.ID()), WithIdempotencyKey(job.StepKey("child-0")))
			return earlier.ID != 0 && submit(ctx, job, 1)[0].ID == earlier.ID, nil
		})
		same(t, got(task.Result(ctx))(t), true)
	})
}

func TestStepsAreCancelled(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)

	t.Run("during_waits_and_then_compensate", func(t *testing.T) {
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			var second error
			_ = inParallel(ctx, func(context.Context) error {
				_, second = awaitMessage(ctx, job, "go")
				return nil
			}, func(context.Context) error { return Sleep(ctx, job, "rest", day) })
			if errors.Is(second, ErrCancelled) {
				_, _ = awaitMessage(ctx, job, "confirm")
				_, _ = ran.step(ctx, job, "refund")
			}
			return none{}, second
		})
		waitForEntry(t, task, "go:scheduled")
		waitForEntry(t, task, "rest:scheduled")
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Cancel(ctx, ""))
		waitForEntry(t, task, "confirm:scheduled")
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "confirm", "", nil))
		waitForState(t, task, StateCancelled)
		waitForEntry(t, task, "rest:cancelled")

		redrive(t, task) // the compensation cannot be undone, so the replay ends in the same way
		waitForState(t, task, StateCancelled)
		same(t, ran.String(), "refund")
	})

	t.Run("during_a_step_which_finishes", func(t *testing.T) {
		var ran effects
		running, cancelled := make(chan struct{}), make(chan struct{})
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			_, _ = Step(ctx, job, "charge", func(ctx context.Context) (none, error) {
				close(running)
				<-cancelled
				return none{}, ctx.Err()
			})
			_, err := ran.step(ctx, job, "ship")
			_, _ = ran.step(ctx, job, "refund")
			return "", fmt.Errorf("wrapped: %w", err)
		})
		receive(t, running)
		succeeds(t, task.Cancel(ctx, ""))
		close(cancelled)
		waitForState(t, task, StateCancelled)
		same(t, storedSteps(t, c, task.ID), []string{"charge:done", "ship:cancelled", "refund:scheduled", "refund:done"})
	})

	t.Run("and_a_redrive_goes_on", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) { return awaitMessage(ctx, job, "go") })
		waitForState(t, task, StateScheduled)
		succeeds(t, task.Cancel(ctx, ""))
		waitForState(t, task, StateCancelled)
		redrive(t, task)
		succeeds(t, task.Send(ctx, "go", "yes", nil))
		same(t, got(task.Result(ctx))(t), "yes")
	})

	t.Run("before_the_first_step", func(t *testing.T) {
		var ran effects
		running := make(chan struct{})
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			close(running)
			<-ctx.Done()
			_, _ = ran.step(context.Background(), job, "a")
			return none{}, nil
		})
		receive(t, running)
		succeeds(t, task.Cancel(ctx, ""))
		waitForState(t, task, StateCancelled)
		same(t, ran.String(), "")
	})
}
