// The payment service of the ledger of transfers, with the Go library: worker RELEASE BANK_PORT. See ../worker.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

type order struct {
	Name     string   `json:"order"`
	Strict   bool     `json:"strict,omitempty"`
	Marked   bool     `json:"marked,omitempty"`
	ByChild  bool     `json:"by_child,omitempty"`
	Parallel bool     `json:"parallel,omitempty"`
	Hurry    string   `json:"hurry,omitempty"`
	Accounts []string `json:"accounts,omitempty"`
}

const deadline = 500 * time.Millisecond

var (
	release, bankPort = os.Args[1], os.Args[2]

	payoutType   = hillock.Define[order, bool]("go.payout")
	transferType = hillock.Define[order, bool]("go.transfer")
	payrollType  = hillock.Define[order, int]("go.payroll")

	attempts = hillock.StepMaxAttempts(2)
	backoff  = hillock.StepBackoff(func(int) time.Duration { return 1100 * time.Millisecond })
)

func bank(ctx context.Context, operation, order string, keys ...string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", "127.0.0.1:"+bankPort)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	if _, err := fmt.Fprintln(conn, operation, order, strings.Join(keys, " ")); err != nil {
		return err
	}
	answer, err := io.ReadAll(conn)
	switch string(answer) {
	case "ok\n":
		return nil
	case "declined\n":
		return hillock.Permanent(fmt.Errorf("the bank has declined the %s", operation))
	}
	return errors.Join(fmt.Errorf("the bank has not confirmed the %s", operation), ctx.Err(), err)
}

// ask runs the step `name`, which gives the bank the keys of the steps `keysOf`.
func ask(ctx context.Context, job *hillock.Job, name, operation string, in order, keysOf []string, options ...hillock.StepOption) error {
	_, err := hillock.Step(ctx, job, name, func(ctx context.Context) (bool, error) {
		var keys []string
		for _, step := range keysOf {
			keys = append(keys, job.StepKey(step))
		}
		return true, bank(ctx, operation, in.Name, keys...)
	}, options...)
	return err
}

func request(ctx context.Context, job *hillock.Job, name, operation string, in order) error {
	if in.Hurry == name {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, deadline)
		defer cancel()
	}
	return ask(ctx, job, name, operation, in, []string{name}, hillock.StepTimeout(time.Second), attempts, backoff)
}

func isDeclined(err error, name string) bool {
	var failure *hillock.StepError
	return errors.As(err, &failure) && failure.Step == name && failure.Code == hillock.ErrPermanent
}

func nameOfDebit(ctx context.Context, job *hillock.Job) (name string, err error) {
	isRenamed := release == "renamed"
	if release == "patched" {
		isRenamed, err = patched(ctx, job, "withdraw")
	}
	if isRenamed {
		return "withdraw", err
	}
	return "debit", err
}

func payout(ctx context.Context, job *hillock.Job, in order) (bool, error) {
	undo := job.Compensation(ctx)
	err := request(ctx, job, "credit", "credit", in)
	if err != nil && !isDeclined(err, "credit") { // after ErrSuspended, the recall does not run
		err = errors.Join(ask(undo, job, "recall", "recall", in, []string{"credit"}), err)
	}
	return err == nil, err
}

// move has the steps whose failure or cancellation is compensated. It returns those that may have moved money.
func move(ctx, undo context.Context, job *hillock.Job, in order, debit string) (started []string, err error) {
	started = []string{debit}
	if err := request(ctx, job, debit, "debit", in); err != nil {
		return started, err
	}

	approval, _, err := hillock.Receive[string](ctx, job, "approval", nil)
	switch {
	case err != nil:
		return started, err
	case approval == "no":
		return started, hillock.Permanent(errors.New("not approved"))
	case approval == "express" && release == "faulty":
		return started, errors.New("a bug in this release")
	}

	if in.Strict || in.Hurry == "screen" {
		if err := request(ctx, job, "screen", "screen", in); err != nil {
			return started, err
		}
	}
	if !in.ByChild {
		return append(started, "credit"), request(ctx, job, "credit", "credit", in)
	}

	child, err := payoutType.SubmitChild(ctx, job, "payout", order{Name: in.Name})
	if err == nil {
		_, err = hillock.WaitAll(undo, job, "paid", []hillock.Child[bool]{child})
	}
	return started, err
}

func refund(undo context.Context, job *hillock.Job, in order, started []string, cause error) error {
	if err := ask(undo, job, "refund", "refund", in, started, attempts, backoff); err != nil {
		return err
	}
	if err := ask(undo, job, "apology", "apology", in, nil, attempts, backoff); err != nil {
		return err
	}
	return cause
}

func transfer(ctx context.Context, job *hillock.Job, in order) (ok bool, err error) {
	undo, debit := ctx, "debit"
	if in.Marked {
		undo = job.Compensation(ctx)
	}
	if in.Strict {
		strict(job)
		if debit, err = nameOfDebit(ctx, job); err != nil {
			return false, err
		}
	}

	started, err := move(ctx, undo, job, in, debit)
	switch {
	case err == nil:
		err = request(ctx, job, "book", "book", in)
	case !isDeclined(err, debit): // this includes a cancellation
		err = refund(undo, job, in, started, err)
	}
	return err == nil, err
}

func payroll(ctx context.Context, job *hillock.Job, in order) (refused int, err error) {
	for _, account := range in.Accounts {
		name := "pay-" + account
		err := ask(ctx, job, name, name, in, []string{name}, attempts, backoff)

		var failure *hillock.StepError
		if errors.As(err, &failure) {
			refused++
		} else if err != nil {
			return refused, err
		}
	}
	return refused, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := hillock.NewClient(hillock.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	options := hillock.HandlerOptions{Concurrency: 64}
	payoutType.Handle(worker, payout, options)
	transferType.Handle(worker, transfer, options)
	payrollType.Handle(worker, payroll, options)
	handleSplit(worker, options)
	if err := worker.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
