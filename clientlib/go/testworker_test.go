// The worker for unit tests of handlers with steps.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func startTestRun[Out any](t *testing.T, fn func(context.Context, *Job) (Out, error)) (*TestWorker, TestTask[Out]) {
	w, kind := NewTestWorker(), typeOf[none, Out](t)
	kind.HandleTest(w, func(ctx context.Context, job *Job, _ none) (Out, error) { return fn(ctx, job) })
	return w, got(kind.SubmitTest(w, none{}))(t)
}

func TestTestWorker(t *testing.T) {
	ctx := testContext(t)

	t.Run("skips_sleeps_and_backoff_and_replays", func(t *testing.T) {
		deliveries := 0
		w, task := startTestRun(t, func(ctx context.Context, job *Job) (int, error) {
			deliveries++
			for _, d := range []time.Duration{time.Millisecond, 30 * day} {
				if err := Sleep(ctx, job, d.String(), d); err != nil {
					return 0, err
				}
			}
			return Step(ctx, job, "broken", func(context.Context) (int, error) { return 0, errors.New("down") })
		})
		_, err := task.Result(ctx)
		same(t, err, error(&StepError{Step: "broken", Code: ErrInternal, Message: "down", Attempts: 5}))
		same(t, w.Elapsed(), time.Millisecond+30*day+15*time.Second)
		same(t, deliveries, 7)
		same(t, task.Steps(), []string{"1ms", "720h0m0s", "broken"})
		failsWith(t, task.Send("late", 1), ErrWrongState)
	})

	t.Run("messages_arrive_before_or_during_a_wait", func(t *testing.T) {
		w, task := startTestRun(t, func(ctx context.Context, job *Job) (text string, _ error) {
			for i := 0; i < 3; i++ {
				message, ok, _ := Receive[int](ctx, job, fmt.Sprint(i), &ReceiveOptions{Topic: "in", Timeout: day})
				text += fmt.Sprint(message, ok, ";")
			}
			message, err := awaitMessage(ctx, job, "end")
			return text + message, err
		})
		succeeds(t, task.Send("in", 1))
		succeeds(t, w.Advance(ctx, day+time.Hour))
		succeeds(t, task.Send("in", 2))
		_, err := task.Result(ctx)
		failsWith(t, err, ErrWrongState, `forever for "end"`)
		succeeds(t, task.Send("end", "."))
		same(t, got(task.Result(ctx))(t), "1 true;0 false;2 true;.")
		same(t, w.Elapsed(), day+time.Hour)
	})

	t.Run("runs_children", func(t *testing.T) {
		slow, failing := Define[int, int]("slow"), Define[none, string]("failing")
		w, task := startTestRun(t, func(ctx context.Context, job *Job) ([]int, error) {
			a, _ := slow.SubmitChild(ctx, job, "a", 2)
			b, _ := failing.SubmitChild(ctx, job, "b", none{}, WithDelay(day))
			first, _ := WaitAny(ctx, job, "first", []AnyChild{a, b})
			if _, err := b.Result(); first != 1 || !errors.Is(err, ErrPermanent) {
				return nil, fmt.Errorf("child %d was first: %w", first, err)
			}
			return WaitAll(ctx, job, "all", []Child[int]{a, a})
		})
		slow.HandleTest(w, func(ctx context.Context, job *Job, days int) (int, error) {
			return days, Sleep(ctx, job, "work", time.Duration(days)*day)
		})
		failing.HandleTest(w, func(context.Context, *Job, none) (string, error) { return "", Permanent(errors.New("no")) })
		same(t, got(task.Result(ctx))(t), []int{2, 2})
		_, err := Define[int, int]("unknown").SubmitTest(w, 1)
		failsWith(t, err, "HandleTest")
	})

	t.Run("cancels", func(t *testing.T) {
		var ran effects
		w, task := startTestRun(t, func(ctx context.Context, job *Job) (none, error) {
			err := Sleep(ctx, job, "rest", day)
			_, _ = ran.step(ctx, job, "refund")
			return none{}, err
		})
		succeeds(t, w.Advance(ctx, time.Hour))
		same(t, ran.String(), "")
		succeeds(t, task.Cancel())
		_, err := task.Result(ctx)
		failsWith(t, err, ErrCancelled)
		same(t, ran.String(), "refund")
	})

	t.Run("has_the_limit_of_the_broker", func(t *testing.T) {
		_, task := startTestRun(t, func(ctx context.Context, job *Job) (_ none, err error) {
			for i := 0; err == nil; i++ {
				err = Sleep(ctx, job, fmt.Sprint(i), 0)
			}
			return none{}, err
		})
		_, err := task.Result(ctx)
		failsWith(t, err, ErrTooBig, `step "10000"`)
	})
}

type declinedError struct{}

func (*declinedError) Error() string { return "no funds" }

func TestAStepErrorNamesTheTypeOfItsCauseInEveryReplay(t *testing.T) {
	const declined = "*hillock.declinedError"
	long := strings.Repeat("x", 3000)
	for cause, class := range map[error]string{
		&declinedError{}: declined,
		Permanent(fmt.Errorf("%s: %w", long, &declinedError{})): declined,
		errors.Join(errors.New("first"), &declinedError{}):      declined,
		Permanent(errors.New("only a text")):                    "",
	} {
		var seen []string
		w, pay := NewTestWorker(), typeOf[none, none](t)
		pay.HandleTest(w, func(ctx context.Context, job *Job, _ none) (none, error) {
			_, err := Step(ctx, job, "charge", func(context.Context) (int, error) { return 0, cause }, StepMaxAttempts(1))
			if failed := (*StepError)(nil); errors.As(err, &failed) {
				seen = append(seen, failed.ExceptionClass)
				same(t, strings.Contains(failed.Message, long), strings.Contains(cause.Error(), long))
			}
			return none{}, Sleep(ctx, job, "rest", day)
		})

		got(got(pay.SubmitTest(w, none{}))(t).Result(testContext(t)))(t)
		same(t, seen, []string{class, class})
	}
}
