// The function that meets the deploys. See split in ../worker.py.

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"hillock.invalid/hillock"
)

var (
	version, serial int
	patient         = []hillock.StepOption{hillock.StepMaxAttempts(10), backoff}
)

// handleSplit does nothing for a release without a version.
func handleSplit(worker *hillock.Worker, options hillock.HandlerOptions) {
	_, numbers, _ := strings.Cut(release, "-")
	if _, err := fmt.Sscanf(numbers, "%d-%d", &version, &serial); err == nil {
		stateVersion(&options)
		hillock.Define[order, bool]("go.split").Handle(worker, split, options)
	}
}

// payAll returns the errors of the payments. The last result is an error that must not lead to the refund.
func payAll(ctx context.Context, job *hillock.Job, in order, suffix string) ([]error, error) {
	finish := mustFinish(job, ctx)
	payments, unlocks := make([]error, len(in.Accounts)), make([]error, len(in.Accounts))
	var branches sync.WaitGroup
	pay := func(i int) {
		defer branches.Done()
		account := in.Accounts[(serial+i)%len(in.Accounts)]
		name := "pay-" + account + suffix
		payments[i] = ask(ctx, job, name, "pay-"+account, in, []string{name}, patient...)
		unlocks[i] = ask(finish, job, "unlock-"+account, "unlock-"+account, in, nil, patient...)
	}

	branches.Add(len(in.Accounts))
	for i := range in.Accounts {
		if in.Parallel {
			go pay(i)
		} else {
			pay(i)
		}
	}
	branches.Wait()
	return payments, errors.Join(unlocks...)
}

func split(ctx context.Context, job *hillock.Job, in order) (bool, error) {
	if in.Strict {
		strict(job)
	}
	undo := job.Compensation(ctx)
	runVersion, err := versionOfRun(ctx, job)
	if err != nil {
		return false, err
	}
	suffix := fmt.Sprint("-v", runVersion)
	in.Name += "@" + release

	moves := []string{"debit" + suffix}
	if err = ask(ctx, job, moves[0], "debit", in, moves, patient...); err == nil {
		_, _, err = hillock.Receive[string](ctx, job, "approval", nil)
	}
	outcomes := []error{err}
	if err == nil {
		if outcomes, err = payAll(ctx, job, in, suffix); err != nil {
			return false, err
		}
	}
	if errors.Join(outcomes...) == nil {
		return true, nil
	}

	for _, account := range in.Accounts {
		moves = append(moves, "pay-"+account+suffix)
	}
	if err := ask(undo, job, "refund", "refund", in, moves, patient...); err != nil {
		return false, err
	}
	for _, err := range outcomes {
		if failure := new(hillock.StepError); err != nil && !errors.As(err, &failure) {
			return false, err
		}
	}
	return false, nil
}
