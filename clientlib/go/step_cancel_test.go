// Cancellation and the stop of a worker with parallel branches, above all in a group whose first error cancels their shared context.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// gatedStep is a Step that runs until the gate opens, and fails if its context has ended by then.
func (e *effects) gatedStep(ctx context.Context, job *Job, name string, running chan<- *Job, gate <-chan struct{}) error {
	_, err := Step(ctx, job, name, func(ctx context.Context) (none, error) {
		running <- job
		<-gate
		if ctx.Err() == nil {
			e.add(name)
		}
		return none{}, ctx.Err()
	})
	return err
}

func (e *effects) branch(job *Job, name string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := e.step(ctx, job, name)
		return err
	}
}

func waitingBranch(job *Job, name string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := awaitMessage(ctx, job, name)
		return err
	}
}

func failingStep(ctx context.Context, job *Job, name string) error {
	_, err := Step(ctx, job, name, func(context.Context) (none, error) { return none{}, Permanent(errors.New("no stock")) })
	return err
}

func waitForSteps(t *testing.T, job *Job, what string, condition func(*steps) bool) {
	t.Helper()
	s := job.steps.Load()
	eventually(t, what, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return condition(s)
	})
}

func TestStepsInAGroupAreCancelled(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)

	for _, marks := range []bool{false, true} {
		marks := marks
		compensation := func(ctx context.Context, job *Job) context.Context {
			if marks {
				return job.Compensation(ctx)
			}
			return ctx
		}

		t.Run(fmt.Sprint("a_running_step_finishes_before_the_refund_marked_", marks), func(t *testing.T) {
			var ran effects
			running, gate := make(chan *Job, 1), make(chan struct{})
			task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
				undo, release := compensation(ctx, job), job.Hold()
				err := inParallel(ctx, waitingBranch(job, "approval"), func(ctx context.Context) error {
					release()
					return errors.Join(ran.gatedStep(ctx, job, "charge", running, gate), ran.branch(job, "ship")(ctx))
				})
				_, _ = ran.step(undo, job, "refund")
				return none{}, err
			})

			job := receive(t, running)
			succeeds(t, task.Cancel(ctx, ""))
			waitForSteps(t, job, "the error of the wait is held", func(s *steps) bool { return len(s.held) == 1 })
			close(gate)

			waitForState(t, task, StateCancelled)
			same(t, ran.String(), "charge refund")
		})

		t.Run(fmt.Sprint("the_refund_after_a_failure_goes_on_or_is_reported_marked_", marks), func(t *testing.T) {
			var ran effects
			running, gate := make(chan *Job, 1), make(chan struct{})
			task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
				undo := compensation(ctx, job)
				err := inParallel(ctx, waitingBranch(job, "approval"), func(ctx context.Context) error { return failingStep(ctx, job, "ship") })
				_ = ran.gatedStep(undo, job, "release", running, gate)
				_, _ = ran.step(undo, job, "refund")
				return none{}, err
			})

			receive(t, running)
			succeeds(t, task.Cancel(ctx, ""))
			close(gate)

			if marks {
				failsWith(t, errorOf(t, task), "dead letter", "no stock")
				same(t, ran.String(), "release refund")
			} else {
				failsWith(t, errorOf(t, task), "dead letter", `step "refund"`, "a retry runs all remaining steps")
				same(t, ran.String(), "release")
			}
		})
	}

	t.Run("a_branch_that_is_late_for_a_finished_step_is_cancelled_too", func(t *testing.T) {
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			if job.Attempt() == 1 {
				_, _ = ran.step(ctx, job, "pack")
				return none{}, waitingBranch(job, "approval")(ctx)
			}

			return none{}, inParallel(ctx, waitingBranch(job, "approval"), func(context.Context) error {
				time.Sleep(50 * time.Millisecond)
				_, _ = ran.step(ctx, job, "pack")
				return ran.branch(job, "ship")(ctx)
			})
		})

		waitForState(t, task, StateScheduled)
		succeeds(t, task.Cancel(ctx, ""))

		failsWith(t, errorOf(t, task), ErrCancelled)
		same(t, ran.String(), "pack")
	})

	t.Run("a_branch_compensates_although_the_group_has_ended_its_context", func(t *testing.T) {
		var ran effects
		type key struct{}
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			return none{}, inParallel(context.WithValue(ctx, key{}, "refund"),
				func(ctx context.Context) error { return failingStep(ctx, job, "ship") },
				func(ctx context.Context) error {
					undo := job.Compensation(ctx)
					<-ctx.Done()
					return ran.branch(job, undo.Value(key{}).(string))(undo)
				})
		})

		failsWith(t, errorOf(t, task), "no stock")
		same(t, ran.String(), "refund")
	})

	t.Run("a_branch_with_a_hold_gets_the_cancellation_too", func(t *testing.T) {
		var ran effects
		jobs, gate := make(chan *Job, 1), make(chan struct{})
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			release, slow := job.Hold(), make(chan error)
			go func() {
				<-gate
				release()
				slow <- ran.branch(job, "ship")(ctx)
			}()
			jobs <- job
			return none{}, errors.Join(waitingBranch(job, "approval")(ctx), <-slow)
		})

		job := receive(t, jobs)
		waitForEntry(t, task, "approval:scheduled")
		succeeds(t, task.Cancel(ctx, ""))
		waitForEntry(t, task, "approval:cancelled")
		waitForSteps(t, job, "the error is held", func(s *steps) bool { return len(s.held) == 1 && s.patience() == patienceMax })
		close(gate)

		waitForState(t, task, StateCancelled)
		same(t, ran.String(), "")
	})
}

func TestStepsOfACancelledTaskInATestWorker(t *testing.T) {
	ctx := testContext(t)

	// The sibling is cancelled after the refund's first entry, and gets that error before the refund is called again.
	t.Run("a_marked_refund_that_is_being_retried_outlasts_the_cancellation_of_an_abandoned_wait", func(t *testing.T) {
		refunds := 0
		w, task := startTestRun(t, func(ctx context.Context, job *Job) (none, error) {
			undo, sibling := job.Compensation(ctx), make(chan struct{})
			err := inParallel(ctx, func(ctx context.Context) error {
				defer close(sibling)
				_ = waitingBranch(job, "approval")(ctx)
				return nil
			}, func(ctx context.Context) error {
				err := failingStep(ctx, job, "ship")
				if job.Attempt() > 1 {
					<-sibling
				}
				return err
			})
			_, refundErr := Step(undo, job, "refund", func(context.Context) (none, error) {
				if refunds++; refunds == 1 {
					return none{}, RetryAfter(errors.New("busy"), day)
				}
				return none{}, nil
			})
			return none{}, errors.Join(refundErr, err)
		})

		succeeds(t, w.Advance(ctx, 0))
		succeeds(t, task.Cancel())
		_, err := task.Result(ctx)
		failsWith(t, err, "no stock")
		same(t, refunds, 2)
	})

	for name, fail := range map[string]func(context.Context, *Job, Child[int]) error{
		"message": func(ctx context.Context, job *Job, _ Child[int]) error {
			_, _, err := Receive[int](ctx, job, "text", nil)
			return err
		},
		"message_of_a_race": func(ctx context.Context, job *Job, _ Child[int]) error {
			_, err := Race[int](ctx, job, "first", RaceOptions{Topics: []string{"text"}})
			return err
		},
		"child_that_has_won": func(ctx context.Context, job *Job, child Child[int]) (err error) {
			if _, err = Race[int](ctx, job, "first", RaceOptions{Children: []AnyChild{child}}); err == nil {
				_, err = child.Result()
			}
			return err
		},
	} {
		fail := fail
		t.Run("a_cancelled_refund_is_reported_after_the_error_of_a_"+name, func(t *testing.T) {
			var ran effects
			var task TestTask[none]
			broken := Define[none, int]("broken")
			w, task := startTestRun(t, func(ctx context.Context, job *Job) (none, error) {
				child, _ := broken.SubmitChild(ctx, job, "child", none{})
				err := fail(ctx, job, child)
				_, _ = Step(ctx, job, "release", func(context.Context) (none, error) { return none{}, task.Cancel() })
				_, _ = ran.step(ctx, job, "refund")
				return none{}, err
			})
			broken.HandleTest(w, func(context.Context, *Job, none) (int, error) { return 0, Permanent(errors.New("no")) })
			succeeds(t, task.Send("text", "no number"))

			_, err := task.Result(ctx)
			same(t, []string{CauseOf(err), ran.String()}, []string{"cancelled_after_failure refund", ""})
		})
	}

	t.Run("no_attempt_is_owed_to_a_step_that_follows_the_cancellation", func(t *testing.T) {
		var ran effects
		w, task := startTestRun(t, func(ctx context.Context, job *Job) (none, error) {
			job.Compensation(ctx)
			if _, _ = ran.step(ctx, job, "check"); job.Attempt() == 1 {
				return none{}, Snooze(time.Hour)
			}
			_, _ = awaitMessage(ctx, job, "approval")
			return none{}, ran.branch(job, "ship")(ctx)
		})

		succeeds(t, w.Advance(ctx, 0))
		succeeds(t, task.Cancel())
		_, err := task.Result(ctx)
		failsWith(t, err, ErrCancelled)
		same(t, ran.String(), "check")
	})

	for _, name := range []string{"marked", "unmarked", "after_a_failure"} {
		name := name
		t.Run("a_child_that_was_cut_off_is_no_compensation_"+name, func(t *testing.T) {
			kind := Define[none, none]("child")
			w, task := startTestRun(t, func(ctx context.Context, job *Job) (none, error) {
				if _, _ = Carried(job, 0); name == "marked" {
					job.Compensation(ctx)
				} else if name == "after_a_failure" {
					_ = failingStep(ctx, job, "ship")
				}
				if job.Attempt() == 1 {
					return none{}, Snooze(time.Hour)
				}
				_, err := kind.SubmitChild(ctx, job, "child", none{})
				return none{}, err
			})
			kind.HandleTest(w, func(context.Context, *Job, none) (none, error) { return none{}, nil })

			succeeds(t, w.Advance(ctx, 0))
			succeeds(t, task.Cancel())
			got(task.Result(ctx))(t)
			children, _ := task.Children()
			same(t, children[0].IsCompensation(), false)
		})
	}

	t.Run("only_a_handler_that_was_slow_between_steps_asks_for_a_cancellation", func(t *testing.T) {
		child := Define[none, none]("child")
		for _, submits := range []bool{false, true} {
			for _, pause := range []time.Duration{0, 2 * replyAgeMax} {
				var w *TestWorker
				var task TestTask[bool]
				w, task = startTestRun(t, func(ctx context.Context, job *Job) (bool, error) {
					_, err := new(effects).step(ctx, job, "first")
					if err = errors.Join(err, task.Cancel()); err != nil {
						return false, err
					}

					s := job.steps.Load()
					s.repliedAt = s.repliedAt.Add(-pause)
					if submits {
						_, err = child.SubmitChild(ctx, job, "second", none{})
					} else {
						_, err = new(effects).step(ctx, job, "second")
					}
					return errors.Is(err, ErrCancelled), nil
				})
				child.HandleTest(w, func(context.Context, *Job, none) (none, error) { return none{}, nil })
				same(t, got(task.Result(ctx))(t), pause > 0)
			}
		}
	})

	t.Run("a_refused_continue_is_stored_once", func(t *testing.T) {
		_, task := startTestRun(t, func(ctx context.Context, job *Job) (bool, error) {
			return errors.Is(ContinueAsNew(ctx, job, 1), ErrCancelled) && errors.Is(ContinueAsNew(ctx, job, 1), ErrCancelled), nil
		})

		succeeds(t, task.Cancel())
		same(t, got(task.Result(ctx))(t), true)
		same(t, task.Steps(), []string{"continue_as_new"})
	})

	t.Run("compensation_can_wait_after_a_refused_continue", func(t *testing.T) {
		w, task := startTestRun(t, func(ctx context.Context, job *Job) (string, error) {
			if err := ContinueAsNew(ctx, job, 1); !errors.Is(err, ErrCancelled) {
				return "", err
			}
			return awaitMessage(ctx, job, "answer")
		})

		succeeds(t, task.Cancel())
		succeeds(t, w.Advance(ctx, time.Hour))
		succeeds(t, task.Send("answer", "yes"))
		same(t, got(task.Result(ctx))(t), "yes")
	})
}

func TestStepsAtTheStopOfAWorker(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)

	// stopDuring stops a worker while the step "slow" runs in it. The gate opens after whileStopping.
	stopDuring := func(t *testing.T, ran *effects, whileStopping func(*Job), options ...Option) (Task[none], func()) {
		kind, running, gate := typeOf[none, none](t), make(chan *Job, 2), make(chan struct{})
		var w atomic.Pointer[Worker]
		handler := func(ctx context.Context, job *Job, _ none) (none, error) {
			return none{}, inParallel(ctx, func(ctx context.Context) error {
				return errors.Join(ran.gatedStep(ctx, job, "slow", running, gate), ran.branch(job, "next")(ctx))
			}, func(ctx context.Context) error {
				<-w.Load().Done()
				return ran.branch(job, "next-beside")(ctx)
			})
		}
		w.Store(serveWith(t, c, kind, HandlerOptions{}, handler))
		task := got(kind.Submit(ctx, c, none{}, options...))(t)

		job, stopped := receive(t, running), make(chan error)
		go func() { stopped <- w.Load().Stop(ctx) }()
		whileStopping(job)
		close(gate)
		succeeds(t, receive(t, stopped))
		return task, func() { serveWith(t, c, kind, HandlerOptions{}, handler) }
	}

	t.Run("a_running_step_keeps_its_context_and_no_other_starts", func(t *testing.T) {
		var ran effects
		task, serveAgain := stopDuring(t, &ran, func(job *Job) {
			waitForSteps(t, job, "the other step pauses", func(s *steps) bool { return s.handingOver && len(s.parked) == 1 })
		}, WithMaxAttempts(1))
		same(t, ran.String(), "slow")

		serveAgain()
		succeeds(t, errorOf(t, task))
		same(t, []int{strings.Count(ran.String(), "slow"), strings.Count(ran.String(), "next")}, []int{1, 2})
	})

	t.Run("an_at_most_once_task_goes_on", func(t *testing.T) {
		var ran effects
		task, _ := stopDuring(t, &ran, func(*Job) {
			eventually(t, "the other step has run", func() bool { return ran.String() != "" })
		}, WithAtMostOnce())

		succeeds(t, errorOf(t, task))
		same(t, ran.String(), "next-beside slow next")
	})

	t.Run("a_step_that_may_have_been_cut_off_still_runs", func(t *testing.T) {
		var ran effects
		kind, retried := typeOf[none, none](t), make(chan struct{})
		w := serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ none) (none, error) {
			if _, _ = ran.step(ctx, job, "check"); job.Attempt() == 1 {
				return none{}, Snooze(time.Millisecond)
			}
			close(retried)
			<-job.from.handler.w.Done()
			return none{}, errors.Join(ran.branch(job, "charge")(ctx), ran.branch(job, "ship")(ctx))
		})
		got(kind.Submit(ctx, c, none{}))(t)

		receive(t, retried)
		succeeds(t, w.Stop(ctx))
		same(t, ran.String(), "check charge")
	})

	t.Run("a_wait_with_a_hold_is_handed_over", func(t *testing.T) {
		kind := typeOf[none, none](t)
		w := serveWith(t, c, kind, HandlerOptions{}, func(ctx context.Context, job *Job, _ none) (none, error) {
			defer job.Hold()()
			return none{}, Sleep(ctx, job, "rest", day)
		})
		task := got(kind.Submit(ctx, c, none{}))(t)
		waitForEntry(t, task, "rest:scheduled")

		succeeds(t, w.Stop(ctx))
		succeeds(t, ctx.Err())
		waitForState(t, task, StateReady)
	})
}

func TestAStoredValueThatDoesNotFitIsNotCompensated(t *testing.T) {
	t.Parallel()
	_, _, c := withBroker(t)

	var ran effects
	task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
		undo := job.Compensation(ctx)
		_, err := Step(ctx, job, "ship", func(context.Context) (fmt.Stringer, error) { return time.Second, nil })
		_, _ = ran.step(undo, job, "refund")
		return none{}, err
	})

	waitForState(t, task, StateDead)
	same(t, ran.String(), "")
}
