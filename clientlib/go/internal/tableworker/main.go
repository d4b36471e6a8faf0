// The Go columns of the worker table. tests/workers/README.md has the contract.
//
// Usage: tableworker single|batch QUEUE
package main

import (
	"context"
	"crypto/tls"
	"errors"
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

var client *hillock.Client

func work(ctx context.Context, job *hillock.Job, input hillock.Raw) (hillock.Raw, error) {
	mode, folder, _ := strings.Cut(string(input), " ")
	journal, err := os.OpenFile(filepath.Join(folder, "journal"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, err
	}
	defer journal.Close()
	attempt := strconv.Itoa(job.Attempt())
	fmt.Fprintln(journal, "start", attempt, os.Getpid())
	if mode == "crash" && job.Attempt() == 1 {
		if self, err := os.FindProcess(os.Getpid()); err == nil {
			_ = self.Kill()
		}
	}
	for {
		if _, err := os.Stat(filepath.Join(folder, "finish."+attempt)); err == nil {
			fmt.Fprintln(journal, "finish", attempt)
			if mode == "fail" && !job.LastAttempt() {
				return nil, errors.New("this is not the last attempt")
			}
			if mode == "later" {
				time.AfterFunc(time.Second, func() { submitLater(context.WithoutCancel(ctx), job.Type()) })
			}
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

func submitLater(ctx context.Context, name string) {
	if _, err := hillock.Define[int, int](name+".later").Submit(ctx, client, 0); err != nil {
		log.Fatal(err)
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
	config := hillock.Config{Name: queue}
	if os.Getenv("TABLE_TLS_CA") != "" {
		config.TLS = &tls.Config{}
	}
	var err error
	if client, err = hillock.NewClient(config); err != nil {
		log.Fatal(err)
	}
	var options hillock.WorkerOptions
	if os.Getenv("TABLE_DEFAULT_GRACE") == "" {
		options.GracePeriod = time.Hour
	}
	worker := hillock.NewWorker(client, options)
	task := hillock.Define[hillock.Raw, hillock.Raw](queue, hillock.WithQueue(os.Getenv("TABLE_SHARED_QUEUE")))
	prefetch, _ := strconv.Atoi(os.Getenv("TABLE_PREFETCH"))
	if os.Args[1] == "batch" {
		oneAtATime := hillock.HandlerOptions{Concurrency: 1, Prefetch: prefetch}
		task.HandleBatch(worker, workBatch, hillock.BatchOptions{Size: 2, Wait: time.Second, HandlerOptions: oneAtATime})
	} else {
		task.Handle(worker, work, hillock.HandlerOptions{Concurrency: 2, Prefetch: prefetch})
	}
	err = worker.Run(ctx)
	client.Close()
	if err != nil {
		log.Fatal(err)
	}
}
