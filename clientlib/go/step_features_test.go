// Races, timeouts and the display of running steps, and what becomes of newer features with a broker of version 0.4.0.

package hillock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

func TestStepsRaceTimeOutAndAreShown(t *testing.T) {
	t.Parallel()
	ctx, broker, c := withBroker(t, "--blob-threshold", "1KiB")

	t.Run("a_race_wakes_for_any_of_many_topics", func(t *testing.T) {
		var topics []string
		for i := 0; i < 8; i++ {
			topics = append(topics, fmt.Sprint(i, strings.Repeat("t", 200)))
		}
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			winner, err := Race[string](ctx, job, "first", RaceOptions{Topics: topics})
			return winner.Topic + winner.Message, err
		})

		waitForState(t, task, StateScheduled)
		succeeds(t, task.Send(ctx, topics[7], "!", nil))
		same(t, got(task.Result(ctx))(t), topics[7]+"!")
	})

	for name, options := range map[string]RaceOptions{
		"nothing": {}, "a_foreign_child": {Children: []AnyChild{nil}}, "a_bad_topic": {Topics: []string{"a", "\n"}},
	} {
		options := options
		t.Run("a_race_refuses_"+name, func(t *testing.T) {
			diesAtOnce(t, startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
				_, err := Race[int](ctx, job, "first", options)
				return none{}, err
			}), `step "first"`, "topic")
		})
	}

	t.Run("a_long_error_is_the_same_in_a_replay", func(t *testing.T) {
		text := strings.Repeat("x", 2000)
		task := startRun(t, c, func(ctx context.Context, job *Job) (string, error) {
			_, err := Step(ctx, job, "broken", func(context.Context) (none, error) { return none{}, Permanent(errors.New(text)) })
			if failed := (*StepError)(nil); job.Attempt() > 1 && errors.As(err, &failed) {
				return failed.Message, nil
			}
			return "", Snooze(time.Millisecond)
		})
		same(t, got(task.Result(ctx))(t), text)
	})

	t.Run("each_attempt_has_its_timeout_and_a_late_value_is_kept", func(t *testing.T) {
		_, task := startTestRun(t, func(ctx context.Context, job *Job) (string, error) {
			late, _ := Step(ctx, job, "late", func(ctx context.Context) (string, error) {
				<-ctx.Done()
				return "kept", nil
			}, StepTimeout(-time.Second))
			_, err := Step(ctx, job, "hung", func(ctx context.Context) (none, error) {
				<-ctx.Done()
				return none{}, Permanent(ctx.Err())
			}, StepTimeout(time.Millisecond), StepMaxAttempts(2))
			return "", fmt.Errorf("%s: %w", late, err)
		})

		_, err := task.Result(ctx)
		failsWith(t, err, ErrTimeout, `kept: step "hung" failed in attempt 2`, "timeout of 1ms")
	})

	t.Run("a_slow_step_is_shown_again_after_an_entry_and_a_reconnect", func(t *testing.T) {
		proxy, running, gate, beside := hillocktest.NewProxy(t, broker.URL()), make(chan *Job, 1), make(chan struct{}), make(chan struct{})
		defer close(gate)
		var ran effects
		task := startRun(t, connect(t, proxy.URL()), func(ctx context.Context, job *Job) (none, error) {
			return none{}, inParallel(ctx, func(ctx context.Context) error { return ran.gatedStep(ctx, job, "slow", running, gate) },
				func(ctx context.Context) error {
					<-beside
					return ran.branch(job, "quick")(ctx)
				})
		})
		isShown := func() bool { return strings.TrimSpace(got(c.showTask(ctx, task.ID))(t).RunningSteps) == "slow" }

		job := receive(t, running)
		eventually(t, "the step is shown", isShown)
		close(beside)
		waitForEntry(t, task, "quick:done")
		eventually(t, "the step is shown after the entry", isShown)

		var before *connection
		waitForSteps(t, job, "it has a report", func(s *steps) bool {
			before = s.lastRunning.conn
			return before != nil
		})
		proxy.Cut()
		waitForSteps(t, job, "it reports again", func(s *steps) bool { return s.lastRunning.conn != before })
		eventually(t, "the step is shown after the reconnect", isShown)
	})
}

func TestStepsWithABrokerThatLacksSteps2(t *testing.T) {
	t.Parallel()
	ctx, _, c := withBroker(t)
	c.mu.Lock()
	c.welcome.Features &^= wire.FeatureSteps2
	c.mu.Unlock()

	for name, use := range map[string]func(context.Context, *Job){
		"Race": func(ctx context.Context, job *Job) {
			_, _ = Race[int](ctx, job, "a", RaceOptions{Topics: []string{"a"}})
		},
		"CloseInbox":    func(ctx context.Context, job *Job) { _, _ = CloseInbox(ctx, job, "a") },
		"ContinueAsNew": func(ctx context.Context, job *Job) { _ = ContinueAsNew(ctx, job, 1) },
	} {
		name, use := name, use
		t.Run(name, func(t *testing.T) {
			diesAtOnce(t, startRun(t, c, func(ctx context.Context, job *Job) (none, error) {
				use(ctx, job)
				return none{}, nil
			}), "too old for "+name)
		})
	}

	t.Run("requests", func(t *testing.T) {
		_, err := typeOf[none, none](t).Submit(ctx, c, none{}, WithUnique("key"), WithMessage("go", 1))
		failsWith(t, err, ErrUnsupported, ErrNotSubmitted, "WithMessage")
		failsWith(t, c.Request(ctx, "task retry", map[string]any{"Tasks": []int{1}, "FromStep": "a"}, nil), ErrUnsupported, "from a step")
	})

	t.Run("a_child_has_no_flag", func(t *testing.T) {
		task := startRun(t, c, func(ctx context.Context, job *Job) (uint64, error) {
			child, err := Define[none, none]("refund").SubmitChild(job.Compensation(ctx), job, "refund", none{})
			return child.ID, err
		})
		same(t, storedHead(t, c, got(task.Result(ctx))(t)).Compensation, false)
	})
}

// upgradingJournal refuses a Wait with a value, as a cluster does during its upgrade.
type upgradingJournal struct {
	journal
	refusals *atomic.Int32
}

func (j upgradingJournal) record(entry wire.Step) (uint64, error) {
	if entry.Kind == wire.StepKindWait && len(entry.Value) > 0 {
		j.refusals.Add(1)
		return 0, newError(ErrUnsupported, "not every node has been upgraded")
	}
	return j.journal.record(entry)
}

func TestStepsCountTheFirstEndIfTheBrokerRefusesALaterOne(t *testing.T) {
	ctx, fragile := testContext(t), Define[none, int]("fragile")
	var refusals atomic.Int32
	w, task := startTestRun(t, func(ctx context.Context, job *Job) ([]int, error) {
		child, _ := fragile.SubmitChild(ctx, job, "child", none{})
		if _, err := awaitMessage(ctx, job, "go"); err != nil {
			return nil, err
		}
		s := job.steps.Load()
		s.mu.Lock()
		s.journal = upgradingJournal{s.journal, &refusals}
		s.mu.Unlock()
		return WaitAll(ctx, job, "all", []Child[int]{child})
	})
	fragile.HandleTest(w, func(context.Context, *Job, none) (int, error) { return 0, Permanent(errors.New("broken")) })

	succeeds(t, w.Advance(ctx, time.Hour))
	secondEnd := stepEntry(wire.TaskStateDone, task.ID+1)
	secondEnd.Kind, secondEnd.Value = wire.StepKindChildEnd, []byte("7")
	succeeds(t, errors.Join(task.task.notify(secondEnd), task.Send("go", "")))

	_, err := task.Result(ctx)
	failsWith(t, err, "broken")
	same(t, refusals.Load(), 1)
}

// The other libraries do the same, and a journal must mean the same to all of them.
func TestStepsTakeTheLatestEndOfAFailedChildAtEachRedrive(t *testing.T) {
	index := newJournalIndex()
	for i, state := range []wire.TaskState{wire.TaskStateDead, wire.TaskStateDone, wire.TaskStateDone} {
		end, redrive := arrival(wire.StepKindChildEnd, "", 7), arrival(wire.StepKindRedrive, "", 0)
		end.State = state
		index.addArrival(&end, uint64(2*i))
		index.addArrival(&redrive, uint64(2*i+1))
		same(t, index.firstEnd(7).number, uint64(2*i))
	}
}
