// Rounds, the inbox, and sending a message with the start of a task.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// readInbox receives numbers until it can close its inbox.
func readInbox(ctx context.Context, job *Job, _ none) (numbers []int, _ error) {
	for i := 0; ; i++ {
		number, ok, err := Receive[int](ctx, job, fmt.Sprint("number-", i), &ReceiveOptions{Topic: "number", Timeout: -1})
		if ok {
			numbers = append(numbers, number)
		} else if err != nil {
			return nil, err
		} else if closed, err := CloseInbox(ctx, job, fmt.Sprint("close-", i)); closed || err != nil {
			return numbers, err
		}
	}
}

func TestStepsInRounds(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t, "--blob-threshold", "1KiB")

	t.Run("a_key_knows_its_round_before_any_step_and_the_value_can_be_large", func(t *testing.T) {
		padding := strings.Repeat("x", 2000)
		task := startRun(t, c, func(ctx context.Context, job *Job) ([]string, error) {
			key := job.StepKey("charge")
			keys, err := Carried(job, []string{padding})
			if keys = append(keys, key); err != nil || len(keys) == 4 {
				return keys, err
			}
			return nil, ContinueAsNew(ctx, job, keys)
		}, WithMaxAttempts(1))

		id := fmt.Sprintf("%016x-%d", c.welcome.Store, task.ID)
		same(t, got(task.Result(ctx))(t), []string{padding, id + "-charge", id + ".1-charge", id + ".2-charge"})
	})

	t.Run("a_round_cannot_end_after_a_yield", func(t *testing.T) {
		handler := func(ctx context.Context, job *Job) (none, error) {
			isLast, err := Carried(job, false)
			if err = errors.Join(err, job.Yield(ctx, isLast)); isLast || err != nil {
				return none{}, err
			}
			return none{}, ContinueAsNew(ctx, job, true)
		}

		_, task := startTestRun(t, handler)
		_, err := task.Result(ctx)
		failsWith(t, err, "cannot follow a Yield")
		diesAtOnce(t, startRun(t, c, handler), "cannot follow a Yield")
	})

	t.Run("a_key_does_not_begin_the_steps", func(t *testing.T) {
		task := startRun(t, c, func(_ context.Context, job *Job) (bool, error) {
			if job.StepKey("charge"); job.Attempt() == 1 {
				return false, Snooze(time.Millisecond)
			}
			return job.askForJournal()
		})
		same(t, got(task.Result(ctx))(t), false)
	})

	t.Run("a_running_step_finishes_before_the_next_round_and_no_other_starts", func(t *testing.T) {
		var ran effects
		running, started, gate := make(chan *Job, 1), make(chan struct{}), make(chan struct{})
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			if last, err := Carried(job, false); last || err != nil {
				return ran.String(), err
			}
			return "", inParallel(ctx, func(ctx context.Context) error {
				return errors.Join(ran.gatedStep(ctx, job, "slow", running, gate), ran.branch(job, "next")(ctx))
			}, func(ctx context.Context) error {
				<-started
				return ContinueAsNew(ctx, job, true)
			})
		})

		job := receive(t, running)
		close(started)
		waitForSteps(t, job, "the round is ending", func(s *steps) bool { return s.continuing })
		close(gate)
		same(t, got(task.Result(ctx))(t), "slow")
	})

	t.Run("a_closed_inbox_cannot_continue", func(t *testing.T) {
		handler := func(ctx context.Context, job *Job) (none, error) {
			_, _ = CloseInbox(ctx, job, "close")
			return none{}, ContinueAsNew(ctx, job, 1)
		}
		diesAtOnce(t, startRun(t, c, handler), "cannot continue", "inbox")

		_, task := startTestRun(t, handler)
		_, err := task.Result(ctx)
		failsWith(t, err, "cannot continue", "inbox")
	})

	t.Run("every_confirmed_message_is_read_once", func(t *testing.T) {
		const count = 100
		kind := typeOf[none, []int](t)
		serveWith(t, c, kind, HandlerOptions{}, readInbox)

		var tasks []Task[[]int]
		for i := 0; i < count; i++ {
			tasks = append(tasks, got(kind.Submit(ctx, c, none{}, WithUnique("key"), WithMessage("number", i)))(t))
		}
		var read []int
		for _, task := range slices.Compact(tasks) {
			read = append(read, got(task.Result(ctx))(t)...)
		}
		same(t, read, sequence(count))
	})

	t.Run("a_message_is_refused_where_it_cannot_work", func(t *testing.T) {
		kind, unique, message := typeOf[none, none](t), WithUnique("key"), WithMessage("go", 1)
		for text, options := range map[string][]Option{
			"needs WithUnique":  {WithLatest("key"), message},
			"and then use Send": {unique, WithMessage("go", strings.Repeat("x", headMax))},
			"a topic must have": {unique, WithMessage("", 1)},
			"cannot encode":     {unique, WithMessage("go", make(chan int))},
		} {
			_, err := kind.Submit(ctx, c, none{}, options...)
			failsWith(t, err, text, ErrNotSubmitted)
		}

		failsWith(t, kind.Schedule(ctx, c, "daily", Schedule{Every: day}, none{}, unique, message), "cannot have WithMessage")
		_, err := kind.SubmitVia(ctx, Pgx(&fakeTx{}), none{}, unique, message)
		failsWith(t, err, "does not support WithMessage")
		diesAtOnce(t, startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
			_, err := kind.SubmitChild(ctx, job, "child", none{}, message)
			return none{}, err
		}), "cannot have WithMessage")
	})
}

// intrudingJournal lets something happen just before the first entry is stored.
type intrudingJournal struct {
	journal
	intrude func()
}

func (j intrudingJournal) record(entry wire.Step) (uint64, error) {
	j.intrude()
	return j.journal.record(entry)
}

func TestStepsInRoundsOfATestWorker(t *testing.T) {
	ctx := testContext(t)

	t.Run("the_journal_stays_short", func(t *testing.T) {
		_, task := startTestRun(t, func(ctx context.Context, job *Job) (int, error) {
			round, _ := Carried(job, 1)
			if _, err := new(effects).step(ctx, job, "work"); err != nil || round == 500 {
				return round, err
			}
			return 0, ContinueAsNew(ctx, job, round+1)
		})

		same(t, got(task.Result(ctx))(t), 500)
		same(t, []any{task.Steps(), len(task.task.entries)}, []any{[]string{"work"}, 2})
	})

	t.Run("a_step_can_have_the_name_of_a_refused_round_unless_the_task_continues", func(t *testing.T) {
		_, task := startTestRun(t, func(ctx context.Context, job *Job) (string, error) {
			return new(effects).step(ctx, job, "continue_as_new")
		})
		same(t, got(task.Result(ctx))(t), "continue_as_new")

		_, task = startTestRun(t, func(ctx context.Context, job *Job) (string, error) {
			return "", errors.Join(Sleep(ctx, job, "continue_as_new", 0), ContinueAsNew(ctx, job, 1))
		})
		_, err := task.Result(ctx)
		failsWith(t, err, "needs this name")
	})

	t.Run("a_message_that_overtakes_the_close_keeps_the_inbox_open", func(t *testing.T) {
		var task TestTask[bool]
		_, task = startTestRun(t, func(ctx context.Context, job *Job) (bool, error) {
			s := job.steps.Load()
			s.journal = intrudingJournal{s.journal, sync.OnceFunc(func() { _ = task.Send("late", 1) })}
			return CloseInbox(ctx, job, "close")
		})
		same(t, got(task.Result(ctx))(t), false)
	})

	t.Run("a_message_joins_the_open_task_or_starts_the_next", func(t *testing.T) {
		w, kind := NewTestWorker(), typeOf[none, []int](t)
		kind.HandleTest(w, func(ctx context.Context, job *Job, _ none) ([]int, error) {
			numbers, err := readInbox(ctx, job, none{})
			return numbers, errors.Join(err, Sleep(ctx, job, "rest", day))
		})
		send := func(n int) TestTask[[]int] {
			return got(kind.SubmitTest(w, none{}, WithUnique("key"), WithMessage("number", n)))(t)
		}

		first := send(1)
		same(t, send(2).ID, first.ID)
		succeeds(t, w.Advance(ctx, time.Hour))
		second := send(3)
		same(t, send(4).ID, second.ID)

		same(t, got(second.Result(ctx))(t), []int{3, 4})
		same(t, w.Elapsed(), 2*day)
		same(t, got(first.Result(ctx))(t), []int{1, 2})
	})

	t.Run("a_message_for_a_cancelled_run_starts_the_next_one", func(t *testing.T) {
		w, kind := NewTestWorker(), typeOf[none, int](t)
		kind.HandleTest(w, func(ctx context.Context, job *Job, _ none) (int, error) {
			undo := job.Compensation(ctx)
			paid, _, err := Receive[int](ctx, job, "paid", nil)
			if err != nil {
				return 0, Sleep(undo, job, "refund", day)
			}
			return paid, nil
		})
		send := func(topic string, n int) TestTask[int] {
			return got(kind.SubmitTest(w, none{}, WithUnique("key"), WithMessage(topic, n)))(t)
		}

		first := send("placed", 1)
		succeeds(t, w.Advance(ctx, 0))
		succeeds(t, first.Cancel())
		second := send("paid", 2)
		same(t, second.ID == first.ID, false)

		succeeds(t, second.Cancel())
		_, err := second.Result(ctx)
		same(t, []any{errors.Is(err, ErrCancelled), w.Elapsed()}, []any{true, time.Duration(0)})
		same(t, got(send("paid", 3).Result(ctx))(t), 3)
		same(t, w.Elapsed(), day)
	})
}
