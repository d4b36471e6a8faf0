// The benchmark's program for the Go library. README.md has the contract.
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

const (
	headBytes   = 40
	branchSleep = 1500 * time.Millisecond
)

var (
	journal int
	name    = os.Getenv("PROGRAM_NAME")
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func note(event string, first, second any) {
	now := time.Now()
	_, err := syscall.Write(journal, fmt.Appendf(nil, "%d.%09d %s %s %v %v\n", now.Unix(), now.Nanosecond(), name, event, first, second))
	check(err)
}

func number(word string) int {
	value, err := strconv.Atoi(word)
	check(err)
	return value
}

func filled(head string, size int) hillock.Raw {
	content := bytes.Repeat([]byte("x"), size)
	copy(content, head)
	return content
}

func wait(ctx context.Context, duration time.Duration) error {
	if duration == 0 {
		return nil
	}
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func runSteps(ctx context.Context, job *hillock.Job, task, kind string, duration time.Duration) error {
	run := func(step string, duration time.Duration) error {
		_, err := hillock.Step(ctx, job, step, func(ctx context.Context) (int, error) {
			note("began", task, step)
			return 1, wait(ctx, duration)
		})
		return err
	}

	job.Compensation(ctx)
	if err := run("open", 0); err != nil {
		return err
	}
	if kind == "nap" {
		return hillock.Sleep(ctx, job, "nap", duration)
	}

	branches := make(chan error)
	go func() { branches <- run("left", duration) }()
	go func() { branches <- run("right", 0) }()
	go func() { branches <- hillock.Sleep(ctx, job, "rest", branchSleep) }()
	if err := errors.Join(<-branches, <-branches, <-branches); err != nil {
		return err
	}
	return run("close", 0)
}

func handle(ctx context.Context, job *hillock.Job, payload hillock.Raw) (hillock.Raw, error) {
	head := string(payload[:headBytes])
	words := strings.Fields(head)
	task, kind, duration := words[0], words[1], time.Duration(number(words[2]))*time.Millisecond
	if len(payload) != number(words[3]) {
		return nil, hillock.Permanent(errors.New("the payload has another size"))
	}
	if kind == "retry" && job.Attempt() == 1 {
		note("began", task, "failure")
		return nil, errors.New("the first attempt fails")
	}

	var err error
	if kind == "steps" || kind == "nap" {
		err = runSteps(ctx, job, task, kind, duration)
	} else {
		note("began", task, kind)
		err = wait(ctx, duration)
	}
	if err != nil {
		return nil, err
	}
	note("done", task, kind)
	return filled(head, number(words[4])), nil
}

func submit(ctx context.Context, client *hillock.Client, words []string) (good, bad int) {
	first, count, size, resultSize := number(words[1]), number(words[2]), number(words[5]), number(words[6])
	payloads := make([]hillock.Raw, count)
	for i := range payloads {
		payloads[i] = filled(fmt.Sprintf("%d %s ", first+i, strings.Join(words[3:], " ")), size)
	}

	tasks, err := hillock.Define[hillock.Raw, hillock.Raw](words[0]).SubmitMany(ctx, client, payloads)
	if err != nil {
		log.Print(err)
	}
	for _, task := range tasks {
		succeeded := task.ID != 0
		if succeeded && resultSize > 0 {
			result, err := task.Result(ctx)
			succeeded = err == nil && len(result) == resultSize
		}
		if succeeded {
			good++
		}
	}
	return good, count - good
}

func list(ctx context.Context, client *hillock.Client, queue string) (rows, failures int) {
	err := client.Request(ctx, "queue list", nil, &struct{}{})
	for cursor := uint64(0); err == nil; {
		var page struct {
			Tasks []struct{ Task uint64 }
			Next  uint64
		}
		err = client.Request(ctx, "task list", map[string]any{"Name": queue, "Cursor": cursor}, &page)
		rows += len(page.Tasks)
		if cursor = page.Next; err == nil && cursor == 0 {
			return rows, 0
		}
	}
	log.Print(err)
	return 0, 1
}

func produce(ctx context.Context, client *hillock.Client) {
	note("ready", "", "")
	for orders := bufio.NewScanner(os.Stdin); orders.Scan(); {
		var good, bad int
		if words := strings.Fields(orders.Text()); words[0] == "list" {
			good, bad = list(ctx, client, words[1])
		} else {
			good, bad = submit(ctx, client, words[1:])
		}
		note("answer", good, bad)
	}
}

func work(ctx context.Context, client *hillock.Client, taskType string, options hillock.HandlerOptions) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	hillock.Define[hillock.Raw, hillock.Raw](taskType).Handle(worker, handle, options)
	check(worker.Run(ctx))
	check(client.Close())
}

func main() {
	ctx := context.Background()
	client, err := hillock.Connect(ctx, hillock.Config{})
	check(err)
	journal, err = syscall.Open("journal", syscall.O_WRONLY|syscall.O_APPEND, 0)
	check(err)

	if os.Args[1] == "work" {
		work(ctx, client, os.Args[2], hillock.HandlerOptions{Concurrency: number(os.Args[3]), Prefetch: number(os.Args[4])})
	} else {
		produce(ctx, client)
	}
}
