// Replays that do not reach a stored step: what the shared cases cannot say about contexts, timing and saved journals.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestChangedCodeOnABroker(t *testing.T) {
	t.Parallel()
	ctx, broker, c := withBroker(t)
	command := func(t *testing.T, words ...string) []byte {
		return got(exec.CommandContext(ctx, "hillock", append([]string{"--server", broker.URL()}, words...)...).Output())(t)
	}

	t.Run("a_refund_is_in_the_journal_before_its_first_attempt", func(t *testing.T) {
		running, gate := make(chan *Job, 1), make(chan struct{})
		defer close(gate)
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			return none{}, new(effects).gatedStep(job.Compensation(ctx), job, "refund", running, gate)
		})

		receive(t, running)
		same(t, storedSteps(t, c, task.ID), []string{"refund:scheduled"})
	})

	t.Run("a_step_that_has_timed_out_and_was_refunded_does_not_run_in_the_replay", func(t *testing.T) {
		t.Parallel()
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			undo := job.Compensation(ctx)
			limited, cancel := context.WithTimeout(ctx, time.Duration(job.Attempt()-1)*time.Hour)
			defer cancel()
			if _, err := ran.step(limited, job, "ship"); err == nil {
				return none{}, nil
			}

			_, _ = ran.step(undo, job, "refund")
			return none{}, waitingBranch(job, "receipt")(undo)
		}, WithAttemptTimeout(4*time.Second))

		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "receipt", "", nil))

		var stop *Error
		same(t, errors.As(errorOf(t, task), &stop), true)
		same(t, []any{stop.State, stop.Reason, stop.Subject, ran.String()}, []any{StateDead, "compensation_unreached", "refund", "refund"})
	})

	t.Run("strict_mode_waits_for_a_branch_that_is_slow_to_reach_its_finished_step", func(t *testing.T) {
		t.Parallel()
		var ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			job.StrictSteps()
			if job.Attempt() == 1 {
				_, _ = ran.step(ctx, job, "pack")
				return none{}, waitingBranch(job, "go")(ctx)
			}

			return none{}, inParallel(ctx, func(ctx context.Context) error {
				time.Sleep(600 * time.Millisecond)
				return ran.branch(job, "pack")(ctx)
			}, func(ctx context.Context) error {
				return errors.Join(waitingBranch(job, "go")(ctx), ran.branch(job, "ship")(ctx))
			})
		})

		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "go", "", nil))
		succeeds(t, errorOf(t, task))
		same(t, ran.String(), "pack ship")
	})

	t.Run("operators_see_the_warning_about_a_renamed_step", func(t *testing.T) {
		t.Parallel()
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			_, _ = new(effects).step(ctx, job, fmt.Sprint("charge-", min(job.Attempt(), 2)))
			return none{}, errors.Join(waitingBranch(job, "first")(ctx), waitingBranch(job, "never")(ctx))
		})

		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, "first", "", nil))
		waitForEntry(t, task, "never:scheduled")
		shown := strings.ReplaceAll(string(command(t, "task", "show", fmt.Sprint(task.ID), "-o", "json")), " ", "")
		same(t, strings.Contains(shown, `"unreached_step":"charge-1"`), true)
	})

	t.Run("a_saved_journal_shows_whether_new_code_fits", func(t *testing.T) {
		t.Parallel()
		var before, ran effects
		task := startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			_, _ = before.step(ctx, job, "charge")
			return none{}, waitingBranch(job, "go")(ctx)
		}, WithHeader("shop", "north"))
		waitForState(t, task, StateScheduled)
		journal := command(t, "task", "journal", fmt.Sprint(task.ID))

		kind := typeOf[none, none](t)
		replay := func(journal []byte, fn func(context.Context, *Job) error) error {
			w := NewTestWorker()
			kind.HandleTest(w, func(ctx context.Context, job *Job, _ none) (none, error) { return none{}, fn(ctx, job) })
			return kind.ReplayTest(ctx, w, journal)
		}

		succeeds(t, replay(journal, func(ctx context.Context, job *Job) error {
			same(t, []any{job.ID(), job.Header("shop")}, []any{task.ID, "north"})
			_, _ = ran.step(ctx, job, "charge")
			if got(Patched(ctx, job, "check"))(t) {
				_, _ = ran.step(ctx, job, "check")
			}
			return waitingBranch(job, "go")(ctx)
		}))

		for text, fn := range map[string]func(context.Context, *Job) error{
			`step "charge": the journal has it`: func(ctx context.Context, job *Job) error {
				return errors.Join(ran.branch(job, "charge-card")(ctx), ran.branch(job, "charge")(ctx))
			},
			"it has returned: a bug": func(context.Context, *Job) error { return errors.New("a bug") },
			"now has the kind sleep": func(ctx context.Context, job *Job) error { return Sleep(ctx, job, "charge", 0) },
			"cannot decode its value": func(ctx context.Context, job *Job) error {
				_, _ = Step(ctx, job, "charge", func(context.Context) ([]bool, error) { return nil, nil })
				return waitingBranch(job, "go")(ctx)
			},
		} {
			failsWith(t, replay(journal, fn), text)
		}

		reachesNothing := func(context.Context, *Job) error { return nil }
		same(t, errors.Is(replay(journal, reachesNothing), ErrPermanent), true)

		failsWith(t, Define[none, none]("other").ReplayTest(ctx, NewTestWorker(), journal), "and not other")
		failsWith(t, replay(journal[:len(journal)-1], nil), "no complete journal")
		failsWith(t, replay(nil, nil), "no complete journal")
		same(t, ran.String(), "")
	})
}

func TestAVersionMarkerIsStoredOnceForParallelCalls(t *testing.T) {
	_, task := startTestRun(t, func(ctx context.Context, job *Job) (none, error) {
		ask := func(ctx context.Context) error {
			isNew, err := Patched(ctx, job, "card")
			if err == nil && !isNew {
				err = errors.New("the run counts as old")
			}
			return err
		}
		return none{}, inParallel(ctx, ask, ask, ask)
	})

	got(task.Result(testContext(t)))(t)
	same(t, task.Steps(), []string{"patched:card"})
}

func TestAVersionMarkerRefusesABadNameAndACallInsideAStep(t *testing.T) {
	for text, fn := range map[string]func(context.Context, *Job) (bool, error){
		"the name of a change must": func(ctx context.Context, job *Job) (bool, error) { return Patched(ctx, job, "") },
		"inside the function of another step": func(ctx context.Context, job *Job) (bool, error) {
			return Step(ctx, job, "outer", func(ctx context.Context) (bool, error) { return Patched(ctx, job, "card") })
		},
	} {
		_, task := startTestRun(t, fn)
		_, err := task.Result(testContext(t))
		failsWith(t, err, text)
	}
}

func TestVersionsInATestWorker(t *testing.T) {
	ctx, w, kind := testContext(t), NewTestWorker(), typeOf[none, uint32](t)
	handler := func(ctx context.Context, job *Job, _ none) (uint32, error) {
		if err := Sleep(ctx, job, "rest", day); err != nil {
			return 0, err
		}
		return RunVersion(job)
	}
	kind.HandleTestVersion(w, 2, handler)
	task := got(kind.SubmitTest(w, none{}))(t)
	succeeds(t, w.Advance(ctx, 0))

	kind.HandleTestVersion(w, 1, handler)
	if _, err := task.Result(ctx); !errors.Is(err, ErrWrongState) {
		t.Fatalf("older code has got the run: %v", err)
	}

	kind.HandleTestVersion(w, 3, handler)
	if version := got(task.Result(ctx))(t); version != 2 {
		t.Fatalf("the run has version %d, want 2", version)
	}
}
