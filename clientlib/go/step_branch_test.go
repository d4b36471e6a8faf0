// Parallel branches that spend time outside of steps, against a real broker.

package hillock

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

func TestStepsInSlowBranches(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)
	const slow = 200 * time.Millisecond // much longer than a suspension takes

	for name, pause := range map[string]func(context.Context) error{
		"a_branch_that_is_late_for_its_step_gets_more_time": func(context.Context) error {
			time.Sleep(slow)
			return nil
		},
		"so_does_one_that_the_suspension_interrupts": func(ctx context.Context) error {
			sleep(ctx, slow)
			return ctx.Err()
		},
	} {
		pause := pause
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
				return none{}, inParallel(ctx,
					func(ctx context.Context) error { return Sleep(ctx, job, "rest", day) },
					func(ctx context.Context) (err error) {
						if err = pause(ctx); err == nil {
							_, err = awaitMessage(ctx, job, "go")
						}
						return err
					})
			})
			waitForEntry(t, task, "go:scheduled")
			waitForState(t, task, StateScheduled)
			succeeds(t, task.Send(ctx, "go", "", nil))
			waitForEntry(t, task, "go:done")
		})
	}

	for name, hungAfter := range map[string]time.Duration{"has_returned": day, "is_taken_for_hung": time.Millisecond} {
		hungAfter := hungAfter
		t.Run("a_branch_is_not_lost_if_the_handler_"+name, func(t *testing.T) {
			t.Parallel()
			kind, w := typeOf[none, none](t), NewWorker(c, WorkerOptions{})
			w.hungAfter = hungAfter
			kind.Handle(w, func(ctx context.Context, job *Job, _ none) (none, error) {
				done := make(chan struct{})
				go func() {
					defer close(done)
					time.Sleep(slow)
					_, _ = new(effects).step(ctx, job, "slow")
				}()
				err := Sleep(ctx, job, "rest", day)
				if hungAfter < day {
					<-done
				}
				return none{}, err
			}, HandlerOptions{})
			startWorker(t, w)
			waitForEntry(t, got(kind.Submit(ctx, c, none{}))(t), "slow:done")
		})
	}

	t.Run("a_hold_spares_the_replay", func(t *testing.T) {
		t.Parallel()
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			release := job.Hold()
			go func() {
				defer release()
				time.Sleep(slow)
				_, _ = ran.step(ctx, job, "slow")
			}()
			return none{}, Sleep(ctx, job, "rest", day)
		})
		waitForState(t, task, StateScheduled)
		same(t, ran.String(), "slow")
	})

	t.Run("a_wait_that_a_replay_has_not_reached_still_wakes_the_task", func(t *testing.T) {
		t.Parallel()
		var skips atomic.Bool
		var skipped atomic.Int32
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			waitFor := func(name string) func(context.Context) error {
				return func(ctx context.Context) (err error) {
					if name == "b" && skips.Load() {
						skipped.Add(1)
					} else {
						_, err = awaitMessage(ctx, job, name)
					}
					return err
				}
			}
			return none{}, inParallel(ctx, waitFor("never"), waitFor("a"), waitFor("b"))
		})
		waitForEntry(t, task, "b:scheduled")
		waitForState(t, task, StateScheduled)
		skips.Store(true)
		succeeds(t, task.Send(ctx, "a", "", nil))
		waitForEntry(t, task, "a:done")
		waitForState(t, task, StateScheduled)
		before := skipped.Load()
		succeeds(t, task.Send(ctx, "b", "", nil))
		eventually(t, "a replay misses the message", func() bool { return skipped.Load() > before })
		skips.Store(false)
		waitForEntry(t, task, "b:done")
	})
}
