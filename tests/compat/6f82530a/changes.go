// A program for what release 0.6.0 added to the Go library: strict mode, version markers, replays of a saved journal, the reasons of
// errors, queue settings, and a worker that ends with its queue. changes PREFIX, with HILLOCK_URL and FOLDER.
// Prints the number of its checks.
//
// It also leaves the row that outbox_upgrade.py expects of this library, in the PostgreSQL server DATABASE.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	_ "github.com/lib/pq"
	"hillock.invalid/hillock"
)

// The code that is deployed. The last two have a renamed step.
const (
	old = iota
	guarded
	unguarded
)

type outOfStock struct{}

func (outOfStock) Error() string { return "out of stock" }

var (
	fulfil   = hillock.Define[struct{}, string](os.Args[1] + ".fulfil")
	refund   = hillock.Define[int, int](os.Args[1] + ".refund")
	double   = hillock.Define[int, int](os.Args[1] + ".double")
	saved    = hillock.Define[struct{}, string]("changes.fulfil")
	unserved = hillock.Define[int, int]("frozen.go")

	checks        int
	code, charges atomic.Int32
	classIsKept   atomic.Bool
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func checked[T any](value T, err error) T {
	check(err)
	return value
}

// expect compares the values as Println prints them.
func expect(want string, got ...any) {
	if text := fmt.Sprintln(got...); text != want+"\n" {
		log.Panicf("got %q, want %q", text, want)
	}
	checks++
}

func causeOf(err error) string {
	var failure *hillock.Error
	if !errors.As(err, &failure) {
		log.Panicf("got %v, want an error of the library", err)
	}
	return failure.Reason + " " + failure.Subject
}

func fulfilOrder(ctx context.Context, job *hillock.Job, _ struct{}) (name string, err error) {
	job.StrictSteps()
	isRenamed := code.Load() == unguarded
	if code.Load() == guarded {
		if isRenamed, err = hillock.Patched(ctx, job, "card"); err != nil {
			return "", err
		}
	}

	if name = "charge"; isRenamed {
		name = "charge-card"
	}
	if _, err = hillock.Step(ctx, job, name, func(context.Context) (int32, error) { return charges.Add(1), nil }); err != nil {
		return "", err
	}
	_, _, err = hillock.Receive[bool](ctx, job, "approval", nil)
	return name, err
}

func refundOrder(ctx context.Context, job *hillock.Job, _ int) (int, error) {
	undo := job.Compensation(ctx)
	succeed := func(context.Context) (int, error) { return 1, nil }
	if _, err := hillock.Step(ctx, job, "charge", succeed); err != nil {
		return 0, err
	}

	_, err := hillock.Step(ctx, job, "ship", func(context.Context) (int, error) { return 0, hillock.Permanent(outOfStock{}) })
	var failure *hillock.StepError
	if errors.As(err, &failure) {
		classIsKept.Store(strings.HasSuffix(failure.ExceptionClass, ".outOfStock"))
		if _, err := hillock.Step(undo, job, "refund", succeed); err != nil {
			return 0, err
		}
	}
	return 0, err
}

func suspended(ctx context.Context, client *hillock.Client) hillock.Task[string] {
	task := checked(fulfil.Submit(ctx, client, struct{}{}))
	for checked(task.State(ctx)) != hillock.StateScheduled {
		time.Sleep(20 * time.Millisecond)
	}
	return task
}

func approved(ctx context.Context, task hillock.Task[string]) (string, error) {
	check(task.Send(ctx, "approval", true, nil))
	return task.Result(ctx)
}

func changedCode(ctx context.Context, client *hillock.Client) {
	first, second := suspended(ctx, client), suspended(ctx, client)
	check(first.Send(ctx, "other", true, nil))
	info := checked(client.ShowTask(ctx, first.ID))
	expect("true 1", *info.HasSteps, *info.UnreadCount)

	code.Store(guarded)
	expect("charge charge-card", checked(approved(ctx, first)), checked(approved(ctx, suspended(ctx, client))))

	code.Store(unguarded)
	_, err := approved(ctx, second)
	expect("step_unreached charge true 3", causeOf(err), checked(second.State(ctx)) == hillock.StateDead, charges.Swap(0))
}

func savedJournal(ctx context.Context) {
	journal := checked(os.ReadFile(os.Getenv("FOLDER") + "/order.journal"))
	worker := hillock.NewTestWorker()
	saved.HandleTest(worker, fulfilOrder)

	var fits []bool
	for _, deployed := range []int32{old, guarded, unguarded} {
		code.Store(deployed)
		fits = append(fits, saved.ReplayTest(ctx, worker, journal) == nil)
	}
	expect("[true true false] 0", fits, charges.Load())
}

func refundedOrder(ctx context.Context, client *hillock.Client) {
	task := checked(refund.Submit(ctx, client, 0))
	_, err := task.Result(ctx)
	expect("step_failed ship true", causeOf(err), classIsKept.Load())

	info := checked(client.ShowTask(ctx, task.ID))
	expect("step_failed ship done", causeOf(info.Err), info.Compensation)
}

func untilEmpty(ctx context.Context, client *hillock.Client) {
	queue := os.Args[1] + ".double"
	check(client.SetQueue(ctx, queue, hillock.QueueSettings{Scratch: hillock.Ptr(true), Selection: hillock.Ptr(hillock.SelectRecent)}))
	task := checked(double.Submit(ctx, client, 21))

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	double.Handle(worker, func(_ context.Context, _ *hillock.Job, number int) (int, error) {
		return 2 * number, nil
	}, hillock.HandlerOptions{})
	check(worker.RunUntilEmpty(ctx))
	expect("42", checked(task.Result(ctx)))

	settings := checked(client.Queue(ctx, queue)).Settings
	expect("true true", *settings.Scratch, *settings.Selection == hillock.SelectRecent)
}

func leaveARow(ctx context.Context) {
	db := checked(sql.Open("postgres", os.Getenv("DATABASE")))
	tx := checked(db.BeginTx(ctx, nil))
	row := checked(unserved.SubmitTx(ctx, tx, 17, hillock.WithPriority(9), hillock.WithFlowKey("acme"),
		hillock.WithHeader("customer", "17")))
	check(tx.Commit())

	var state string
	check(db.QueryRowContext(ctx, "SELECT state FROM hillock.status($1)", row.ID).Scan(&state))
	expect("waiting", state)
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 280*time.Second)
	defer cancel()
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	client := checked(hillock.Connect(ctx, hillock.Config{Logger: quiet, Timeout: 280 * time.Second}))
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	fulfil.Handle(worker, fulfilOrder, hillock.HandlerOptions{})
	refund.Handle(worker, refundOrder, hillock.HandlerOptions{})
	check(worker.Start(ctx))
	defer worker.Stop(ctx)

	changedCode(ctx, client)
	savedJournal(ctx)
	refundedOrder(ctx, client)
	untilEmpty(ctx, client)
	leaveARow(ctx)
	fmt.Println(checks)
}
