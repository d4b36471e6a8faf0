// The Go worker and client of the ledger tests. peers.py has the contract.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"hillock.invalid/hillock"
)

var journal int

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func note(event, detail string) {
	const clockMonotonic = 1 // package time does not expose a reading that other processes can compare
	var now syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&now)), 0)
	_, err := syscall.Write(journal, fmt.Appendf(nil, "%d %s %s\n", now.Nano(), event, detail))
	check(err)
}

func run(_ context.Context, job *hillock.Job, payload hillock.Raw) (hillock.Raw, error) {
	ms, err := strconv.Atoi(strings.Fields(string(payload))[1])
	check(err)
	note("begun", string(payload))
	if ms < 0 && job.Attempt() <= -ms {
		check(syscall.Kill(os.Getpid(), syscall.SIGKILL))
		select {}
	}
	time.Sleep(time.Duration(ms) * time.Millisecond)
	note("ended", string(payload))
	return payload, nil
}

func repeat(kind string, request func(number int) (task uint64, err error)) {
	for number := 0; ; number++ {
		if task, err := request(number); err != nil {
			note("failed", fmt.Sprintf("%s %d: %v", kind, number, err))
		} else {
			note(kind, fmt.Sprintf("%d %d", number, task))
		}
	}
}

func traffic(ctx context.Context, client *hillock.Client, service *hillock.TaskType[hillock.Raw, hillock.Raw]) {
	events, err := hillock.Subscribe[hillock.Raw](ctx, client, "ledger.Event", nil)
	check(err)
	go repeat("submit", func(number int) (uint64, error) {
		task, err := service.Submit(ctx, client, fmt.Appendf(nil, "%d 5", number), []hillock.Option{hillock.WithAtMostOnce()}[:number%2]...)
		if err != nil {
			return 0, err
		}
		return task.ID, nil
	})
	go repeat("call", func(int) (uint64, error) {
		_, err := service.Call(ctx, client, hillock.Raw("call 30"), nil)
		return 0, err
	})
	go repeat("publish", func(number int) (uint64, error) {
		_, err := client.Publish(ctx, "ledger.Event", hillock.Raw(fmt.Sprintf("%s %d", service.Name(), number)), nil)
		return 0, err
	})
	go repeat("question", func(int) (uint64, error) { return 0, client.Request(ctx, "queue list", nil, &struct{}{}) })
	for {
		event, err := events.Next(ctx)
		check(err)
		note("event", string(event.Value))
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	identity := os.Getenv("LEDGER_IDENTITY")
	client, err := hillock.Connect(ctx, hillock.Config{Identity: identity, Force: identity != ""})
	check(err)
	journal, err = syscall.Open(os.Getenv("LEDGER_JOURNAL"), syscall.O_WRONLY|syscall.O_APPEND, 0)
	check(err)
	service := hillock.Define[hillock.Raw, hillock.Raw](os.Args[2])
	if os.Args[1] == "traffic" {
		traffic(ctx, client, service)
	}
	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	service.Handle(worker, run, hillock.HandlerOptions{Concurrency: 2, Prefetch: 200})
	check(worker.Run(ctx))
	check(client.Close())
}
