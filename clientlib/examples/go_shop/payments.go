// The task that charges an order, and its worker.

package main

import (
	"context"
	"errors"
	"time"

	"hillock.invalid/hillock"
)

// Order is the input of the task.
type Order struct {
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
}

// Charge returns the bank's receipt.
var Charge = hillock.Define[Order, string]("shop.charge", hillock.WithMaxAttempts(5), hillock.WithAttemptTimeout(time.Minute))

// ErrDeclined is the bank's final refusal. Any other error is worth a retry.
var ErrDeclined = errors.New("the card was declined")

// Bank charges a customer at most once for each reference.
type Bank func(ctx context.Context, reference uint64, order Order) (receipt string, err error)

// charge is the handler. The task's id is the same at each attempt, so a retry cannot charge twice.
func (bank Bank) charge(ctx context.Context, job *hillock.Job, order Order) (string, error) {
	job.Progress(0.5, "asking the bank")
	receipt, err := bank(ctx, job.ID(), order)
	if errors.Is(err, ErrDeclined) {
		return "", hillock.InvalidInput(err)
	}
	return receipt, err
}

func newWorker(client *hillock.Client, bank Bank) *hillock.Worker {
	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	Charge.Handle(worker, bank.charge, hillock.HandlerOptions{Backoff: hillock.ExponentialBackoff(100*time.Millisecond, time.Minute)})
	return worker
}
