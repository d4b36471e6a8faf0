// The Go worker of ../retries.py.
package main

import (
	"context"
	"log"
	"os"
	"strconv"

	"hillock.invalid/hillock"
)

func plain(context.Context, *hillock.Job, hillock.Raw) (hillock.Raw, error) { return nil, nil }

func waits(ctx context.Context, job *hillock.Job, _ hillock.Raw) (hillock.Raw, error) {
	_, _, err := hillock.Receive[int](ctx, job, "go", nil)
	return nil, err
}

func main() {
	concurrency, err := strconv.Atoi(os.Getenv("CONCURRENCY"))
	if err != nil {
		log.Fatal(err)
	}
	client, err := hillock.NewClient(hillock.Config{})
	if err != nil {
		log.Fatal(err)
	}

	worker, options := hillock.NewWorker(client, hillock.WorkerOptions{}), hillock.HandlerOptions{Concurrency: concurrency}
	hillock.Define[hillock.Raw, hillock.Raw]("bench.plain").Handle(worker, plain, options)
	hillock.Define[hillock.Raw, hillock.Raw]("bench.waits").Handle(worker, waits, options)
	log.Fatal(worker.Run(context.Background()))
}
