// The worker of long_deploys.py.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

type input struct {
	Seconds float64 `json:"seconds"`
}

func handle(_ context.Context, _ *hillock.Job, in input) (struct{}, error) {
	if err := os.WriteFile(os.Getenv("STARTS"), []byte("started\n"), 0o600); err != nil {
		return struct{}{}, err
	}
	if in.Seconds < 0 {
		return struct{}{}, errors.New("it fails")
	}
	time.Sleep(time.Duration(in.Seconds * float64(time.Second)))
	return struct{}{}, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	timeout, _ := time.ParseDuration(os.Getenv("TIMEOUT") + "s")
	client, err := hillock.NewClient(hillock.Config{Timeout: timeout})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	for _, name := range []string{".first", ".second"} {
		kind := hillock.Define[input, struct{}](os.Getenv("APP")+name, hillock.WithQueue(os.Getenv("QUEUE")))
		kind.Handle(worker, handle, hillock.HandlerOptions{Concurrency: 1, Params: map[string]any{"size": 1}})
	}

	run := worker.Run
	if slices.Contains(os.Args, "--until-empty") {
		run = worker.RunUntilEmpty
	}
	if err := run(ctx); errors.Is(err, hillock.ErrWrongState) {
		log.Print(err)
		os.Exit(3)
	} else if err != nil {
		log.Fatal(err)
	}
}
