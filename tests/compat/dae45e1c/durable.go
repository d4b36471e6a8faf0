// A program for the durable steps of the Go library of release 0.4.0, and their test kit: durable PREFIX, with HILLOCK_URL. Prints the
// number of its checks.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"sync"
	"time"

	"hillock.invalid/hillock"
)

const day = 24 * time.Hour

type order struct {
	Name string
	Rest time.Duration
}

var (
	fulfil   = hillock.Define[order, string](os.Args[1] + ".fulfil")
	ship     = hillock.Define[int, int](os.Args[1] + ".ship")
	retries  = hillock.Define[int, string](os.Args[1] + ".retries")
	parallel = hillock.Define[int, string](os.Args[1] + ".parallel")

	checks   int
	runsLock sync.Mutex
	runs     = map[string][]string{}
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

// count notes that the function of a step has run, and returns how many have for this order.
func count(order, name string) int {
	runsLock.Lock()
	defer runsLock.Unlock()
	runs[order] = append(runs[order], name)
	return len(runs[order])
}

func runsOf(order string) []string {
	runsLock.Lock()
	defer runsLock.Unlock()
	return append([]string(nil), runs[order]...)
}

func counted(ctx context.Context, job *hillock.Job, order, name string) (string, error) {
	return hillock.Step(ctx, job, name, func(context.Context) (string, error) {
		count(order, name)
		return name + " " + order, nil
	})
}

// deliver waits for a message with the list of parcels, and ships them.
func deliver(ctx context.Context, job *hillock.Job, in order) ([]int, error) {
	if err := hillock.Sleep(ctx, job, "rest", in.Rest); err != nil {
		return nil, err
	}
	parcels, approved, err := hillock.Receive[[]int](ctx, job, "approval", &hillock.ReceiveOptions{Timeout: 3 * day})
	if err != nil {
		return nil, err
	}
	if !approved {
		return nil, hillock.Permanent(errors.New("not approved"))
	}

	children := make([]hillock.Child[int], len(parcels))
	for i, parcel := range parcels {
		if children[i], err = ship.SubmitChild(ctx, job, fmt.Sprint("ship-", parcel), parcel); err != nil {
			return nil, err
		}
	}
	return hillock.WaitAll(ctx, job, "shipped", children)
}

func fulfilOrder(ctx context.Context, job *hillock.Job, in order) (string, error) {
	receipt, err := counted(ctx, job, in.Name, "charge")
	if err != nil {
		return "", err
	}

	shipped, err := deliver(ctx, job, in)
	if err != nil && !errors.Is(err, hillock.ErrSuspended) {
		if _, err := counted(ctx, job, in.Name, "refund"); err != nil {
			return "", err
		}
	}
	return fmt.Sprint(receipt, " ", shipped), err
}

func shipParcel(_ context.Context, _ *hillock.Job, parcel int) (int, error) {
	if parcel < 0 {
		return 0, hillock.Permanent(errors.New("no such parcel"))
	}
	return parcel * 10, nil
}

func retrySteps(ctx context.Context, job *hillock.Job, _ int) (string, error) {
	quickly := hillock.StepBackoff(func(int) time.Duration { return time.Millisecond })
	value, err := hillock.Step(ctx, job, "flaky", func(context.Context) (int, error) {
		if count("retries", "flaky") < 3 {
			return 0, errors.New("try again")
		}
		return 3, nil
	}, quickly)
	if err != nil {
		return "", err
	}

	var failure *hillock.StepError
	_, err = hillock.Step(ctx, job, "broken", func(context.Context) (int, error) {
		return count("retries", "broken"), errors.New("for good")
	}, quickly, hillock.StepMaxAttempts(2))
	if !errors.As(err, &failure) {
		return "", err
	}

	_, received, err := hillock.Receive[int](ctx, job, "never", &hillock.ReceiveOptions{Timeout: 10 * time.Millisecond})
	return fmt.Sprint(value, " ", failure.Step, " ", failure.Attempts, job.StepKey("flaky") != job.StepKey("broken"), received), err
}

func firstChild(ctx context.Context, job *hillock.Job) (int, error) {
	slow, err := ship.SubmitChild(ctx, job, "slow", 1, hillock.WithDelay(day))
	if err != nil {
		return 0, err
	}
	quick, err := ship.SubmitChild(ctx, job, "quick", 2)
	if err != nil {
		return 0, err
	}

	children := []hillock.Child[int]{slow, quick}
	first, err := hillock.WaitAny(ctx, job, "first", children)
	if err != nil {
		return 0, err
	}
	return children[first].Result()
}

func parallelSteps(ctx context.Context, job *hillock.Job, _ int) (string, error) {
	var answer int
	received, release := make(chan error), job.Hold()
	go func() {
		var err error
		release()
		answer, _, err = hillock.Receive[int](ctx, job, "one", &hillock.ReceiveOptions{Topic: "answer"})
		received <- err
	}()

	first, err := firstChild(ctx, job)
	err = errors.Join(err, <-received)
	return fmt.Sprint(first, answer), err
}

func waitUntilSuspended(ctx context.Context, task hillock.Task[string], order string) {
	for len(runsOf(order)) == 0 || checked(task.State(ctx)) != hillock.StateScheduled {
		check(ctx.Err())
		time.Sleep(20 * time.Millisecond)
	}
}

func withABroker(ctx context.Context, client *hillock.Client) {
	approved := checked(fulfil.Submit(ctx, client, order{"approved", 1100 * time.Millisecond}, hillock.WithIdempotencyKey("approved"),
		hillock.WithKeyWindow(day)))
	waitUntilSuspended(ctx, approved, "approved")
	byKey := hillock.Recipient{Type: fulfil.Name(), IdempotencyKey: "approved"}
	expect("true", checked(client.Send(ctx, byKey, "approval", []int{1, 2}, &hillock.SendOptions{Key: "once"})) == approved.ID)
	expect("charge approved [10 20] [charge]", checked(approved.Result(ctx)), runsOf("approved"))
	expect("true", errors.Is(approved.Send(ctx, "approval", []int{3}, nil), hillock.ErrWrongState))

	failing := checked(fulfil.Submit(ctx, client, order{Name: "failing"}))
	check(failing.Send(ctx, "approval", []int{1, -1}, nil))
	_, err := failing.Result(ctx)
	expect("true dead [charge refund]", err != nil, checked(failing.State(ctx)), runsOf("failing"))

	cancelled := checked(fulfil.Submit(ctx, client, order{Name: "cancelled"}))
	waitUntilSuspended(ctx, cancelled, "cancelled")
	check(cancelled.Cancel(ctx, "not needed"))
	_, err = cancelled.Result(ctx)
	expect("true cancelled [charge refund]", errors.Is(err, hillock.ErrCancelled), checked(cancelled.State(ctx)), runsOf("cancelled"))

	expect("3 broken 2 true false", checked(checked(retries.Submit(ctx, client, 0)).Result(ctx)))
	expect("[flaky flaky flaky broken broken]", runsOf("retries"))

	gathering := checked(parallel.Submit(ctx, client, 0))
	check(gathering.Send(ctx, "answer", 42, nil))
	expect("20 42", checked(gathering.Result(ctx)))
}

func withTheTestKit(ctx context.Context) {
	worker := hillock.NewTestWorker()
	fulfil.HandleTest(worker, fulfilOrder)
	ship.HandleTest(worker, shipParcel)

	approved := checked(fulfil.SubmitTest(worker, order{"mocked", day}))
	check(approved.Send("approval", []int{5}))
	expect("charge mocked [50] [charge] true", checked(approved.Result(ctx)), runsOf("mocked"), worker.Elapsed() == day)

	ignored := checked(fulfil.SubmitTest(worker, order{Name: "ignored"}))
	_, err := ignored.Result(ctx)
	expect("true [charge rest approval refund]", errors.Is(err, hillock.ErrPermanent), ignored.Steps())

	cancelled := checked(fulfil.SubmitTest(worker, order{"stopped", day}))
	check(worker.Advance(ctx, time.Second))
	check(cancelled.Cancel())
	_, err = cancelled.Result(ctx)
	expect("true [charge refund]", errors.Is(err, hillock.ErrCancelled), runsOf("stopped"))

	job := hillock.NewTestJob(hillock.TestJob{Attempt: 2, FlowKey: "acme", Headers: map[string]string{"mood": "glad"}})
	expect("2 acme glad", job.Attempt(), job.FlowKey(), job.Header("mood"))
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 280*time.Second)
	defer cancel()
	client := checked(hillock.Connect(ctx, hillock.Config{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}))
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	fulfil.Handle(worker, fulfilOrder, hillock.HandlerOptions{})
	ship.Handle(worker, shipParcel, hillock.HandlerOptions{})
	retries.Handle(worker, retrySteps, hillock.HandlerOptions{})
	parallel.Handle(worker, parallelSteps, hillock.HandlerOptions{})
	check(worker.Start(ctx))
	defer worker.Stop(ctx)

	withABroker(ctx, client)
	withTheTestKit(ctx)
	fmt.Println(checks)
}
