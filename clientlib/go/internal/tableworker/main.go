// The Go columns of the worker table. tests/workers/README.md has the contract.
//
// Usage: tableworker single|batch QUEUE
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

func work(ctx context.Context, job *hillock.Job, input hillock.Raw) (hillock.Raw, error) {
	mode, folder, _ := strings.Cut(string(input), " ")
	journal, err := os.OpenFile(filepath.Join(folder, "journal"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, err
	}
	defer journal.Close()
	attempt := strconv.Itoa(job.Attempt())
	fmt.Fprintln(journal, "start", attempt, os.Getpid())
	for {
		if _, err := os.Stat(filepath.Join(folder, "finish."+attempt)); err == nil {
			fmt.Fprintln(journal, "finish", attempt)
			return hillock.Raw(attempt), nil
		}
		time.Sleep(100 * time.Millisecond)
		if mode == "check" && ctx.Err() != nil {
			fmt.Fprintln(journal, "stop", attempt)
			return nil, ctx.Err()
		}
		if mode == "progress" {
			job.Progress(0.5, "")
		}
	}
}

func workBatch(ctx context.Context, batch []hillock.BatchItem[hillock.Raw, hillock.Raw]) error {
	var jobs sync.WaitGroup
	for i := range batch {
		item := &batch[i]
		jobs.Add(1)
		go func() {
			defer jobs.Done()
			item.Output, item.Err = work(ctx, item.Job, item.Input)
		}()
	}
	jobs.Wait()
	return nil
}

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM) // never stopped, so a late SIGTERM cannot end the process
	queue := os.Args[len(os.Args)-1]
	client, err := hillock.NewClient(hillock.Config{Name: queue})
	if err != nil {
		log.Fatal(err)
	}
	worker := hillock.NewWorker(client, hillock.WorkerOptions{GracePeriod: time.Hour})
	task := hillock.Define[hillock.Raw, hillock.Raw](queue)
	if os.Args[1] == "batch" {
		oneAtATime := hillock.HandlerOptions{Concurrency: 1}
		task.HandleBatch(worker, workBatch, hillock.BatchOptions{Size: 2, Wait: time.Second, HandlerOptions: oneAtATime})
	} else {
		task.Handle(worker, work, hillock.HandlerOptions{Concurrency: 2})
	}
	err = worker.Run(ctx)
	client.Close()
	if err != nil {
		log.Fatal(err)
	}
}
