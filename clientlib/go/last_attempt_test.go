// Tests that Job.LastAttempt is true exactly if a failure ends the task.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

func drain[T any](from chan T) (values []T) {
	for len(from) > 0 {
		values = append(values, <-from)
	}
	return values
}

func TestLastAttempt(t *testing.T) {
	ctx, _, c := withBroker(t, quickRetries...) // the queue allows 3
	bad := errors.New("bad")
	noPause := HandlerOptions{Backoff: func(int) time.Duration { return 1 }}

	for name, test := range map[string]struct {
		ofSubmitter, ofWorker Option
		attempts              int
	}{
		"queue":              {nil, nil, 3},
		"task":               {WithMaxAttempts(2), WithMaxAttempts(5), 2},
		"worker_one":         {nil, WithMaxAttempts(1), 1},
		"worker_below_queue": {nil, WithMaxAttempts(2), 2},
		"worker_above_queue": {nil, WithMaxAttempts(5), 5},
	} {
		t.Run(name, func(t *testing.T) {
			seen := make(chan bool, 10)
			note := func(ctx context.Context, job *Job, next func(context.Context) error) error {
				seen <- job.LastAttempt()
				return next(ctx)
			}
			w := NewWorker(c, WorkerOptions{Middleware: []Middleware{note}})
			typeOf[int, int](t, test.ofWorker).Handle(w, func(_ context.Context, job *Job, _ int) (int, error) {
				if job.Attempt() == 1 {
					return 0, Snooze(0) // a delivery that uses no attempt
				}
				return 0, bad
			}, noPause)
			startWorker(t, w)

			failureOf(t, got(typeOf[int, int](t).Submit(ctx, c, 0, test.ofSubmitter))(t))
			expected := make([]bool, 1+test.attempts)
			expected[0], expected[test.attempts] = test.attempts == 1, true
			same(t, drain(seen), expected)
		})
	}

	isLast := func(_ context.Context, job *Job, _ int) (bool, error) { return job.LastAttempt(), nil }

	t.Run("at_most_once_and_calls", func(t *testing.T) {
		kind := typeOf[int, bool](t)
		serveWith(t, c, kind.With(WithMaxAttempts(5)), HandlerOptions{}, isLast)
		same(t, got(got(kind.Submit(ctx, c, 0, WithAtMostOnce()))(t).Result(ctx))(t), true)
		same(t, got(kind.Call(ctx, c, 0, nil))(t), true)
	})

	t.Run("batch", func(t *testing.T) {
		kind, w, seen := typeOf[int, int](t), NewWorker(c, WorkerOptions{}), make(chan string, 10)
		tasks := got(kind.SubmitMany(ctx, c, sequence(2), WithMaxAttempts(1)))(t)
		kind.HandleBatch(w, func(ctx context.Context, batch []BatchItem[int, int]) error {
			seen <- fmt.Sprint(len(batch), batch[0].Job.LastAttempt(), JobFrom(ctx).LastAttempt())
			return bad
		}, BatchOptions{Size: 2, Wait: time.Hour})
		startWorker(t, w)

		failureOf(t, tasks[0])
		failureOf(t, tasks[1])
		same(t, drain(seen), []string{"2 true false", "1 true true", "1 true true"})
	})

	t.Run("test_kit", func(t *testing.T) {
		same(t, []bool{NewTestJob(TestJob{}).LastAttempt(), NewTestJob(TestJob{LastAttempt: true}).LastAttempt()}, []bool{false, true})

		kind, w := typeOf[int, bool](t), NewTestWorker()
		kind.HandleTest(w, isLast)
		var answers []bool
		for _, option := range []Option{nil, WithMaxAttempts(2), WithMaxAttempts(1), WithAtMostOnce()} {
			answers = append(answers, got(got(kind.SubmitTest(w, 0, option))(t).Result(ctx))(t))
		}
		same(t, answers, []bool{false, false, true, true})
	})
}
