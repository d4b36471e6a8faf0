// A program written for the Go library of release 0.3.0: tasks PREFIX, with HILLOCK_URL. Prints the number of its checks.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"time"

	"hillock.invalid/hillock"
)

type pair struct {
	A int `json:"a"`
	B int `json:"b"`
}

var (
	prefix = os.Args[1]
	checks int

	add   = hillock.Define[pair, int](prefix+".add", hillock.WithMaxAttempts(3))
	greet = hillock.Define[string, string](prefix + ".greet")
	sizes = hillock.Define[int, int](prefix + ".sizes")
	idle  = hillock.Define[string, struct{}](prefix + ".idle")
)

func ok(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	ok(err)
	return value
}

func same[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %v, want %v", got, want)
	}
	checks++
}

func handle(worker *hillock.Worker) {
	add.Handle(worker, func(_ context.Context, _ *hillock.Job, in pair) (int, error) {
		return in.A + in.B, nil
	}, hillock.HandlerOptions{Concurrency: 4, Params: map[string]any{"size": 3}})

	greet.Handle(worker, func(_ context.Context, job *hillock.Job, name string) (string, error) {
		if name == "nobody" {
			return "", hillock.Permanent(errors.New("no such person"))
		}
		if job.Attempt() == 1 {
			return "", hillock.Snooze(time.Millisecond)
		}
		job.Progress(0.5, "half way")
		return name + " " + job.FlowKey() + " " + job.Header("mood"), nil
	}, hillock.HandlerOptions{})

	sizes.HandleBatch(worker, func(_ context.Context, items []hillock.BatchItem[int, int]) error {
		for i := range items {
			items[i].Output = len(items)
		}
		return nil
	}, hillock.BatchOptions{Size: 3, Wait: time.Minute})
}

func tasks(ctx context.Context, client *hillock.Client) {
	first := must(add.Submit(ctx, client, pair{2, 3}, hillock.WithIdempotencyKey(prefix), hillock.WithRetention(time.Hour)))
	same(must(first.Result(ctx)), 5)
	same(must(add.Submit(ctx, client, pair{2, 3}, hillock.WithIdempotencyKey(prefix))).ID, first.ID)
	same(must(add.Task(client, first.ID).Result(ctx)), 5)

	greeting := must(greet.Submit(ctx, client, "ada", hillock.WithFlowKey("acme"), hillock.WithHeader("mood", "glad")))
	same(must(greeting.Result(ctx)), "ada acme glad")
	_, err := must(greet.Submit(ctx, client, "nobody")).Result(ctx)
	same(errors.Is(err, hillock.ErrPermanent), true)

	same(must(hillock.Results(ctx, must(sizes.SubmitMany(ctx, client, []int{1, 2, 3})))), []int{3, 3, 3})
}

func callsEventsAndBlobs(ctx context.Context, client *hillock.Client) {
	same(must(add.Call(ctx, client, pair{1, 1}, &hillock.CallOptions{Require: "size > 2"})), 2)
	_, err := idle.Call(ctx, client, "hello", nil)
	same(errors.Is(err, hillock.ErrNotDelivered), true)

	events := must(hillock.Subscribe[pair](ctx, client, prefix+".room.*", nil))
	defer events.Close()
	must(client.Publish(ctx, prefix+".room.Heat", pair{21, 5}, &hillock.PublishOptions{Key: "kitchen"}))
	event := must(events.Next(ctx))
	same(event.Key, "kitchen")
	same(event.Value, pair{21, 5})

	content := strings.Repeat(prefix, 50000)
	reader := must(client.OpenBlob(ctx, must(client.PutBlob(ctx, strings.NewReader(content), "text/plain"))))
	defer reader.Close()
	same(string(must(io.ReadAll(reader))) == content, true)
}

func administration(ctx context.Context, client *hillock.Client) {
	ok(client.SetQueue(ctx, idle.Name(), hillock.QueueSettings{KeyConcurrency: hillock.Ptr(1), Rate: &hillock.Rate{Count: 100}}))
	ok(client.SetKeyLimit(ctx, idle.Name(), hillock.KeyLimit{Pattern: "big-*", Concurrency: hillock.Ptr(5)}))
	same(*must(client.KeyLimits(ctx, idle.Name()))[0].Concurrency, 5)

	waiting := must(idle.Submit(ctx, client, "a", hillock.WithUnique("u")))
	same(must(idle.Submit(ctx, client, "b", hillock.WithUnique("u"))).ID, waiting.ID)
	same(must(client.Demand(ctx, idle.Name())).Startable, 1)
	same(must(client.Why(ctx, waiting.ID))[0].Kind, "no_entry")

	ok(idle.Schedule(ctx, client, prefix+".nightly", hillock.Schedule{Cron: "0 3 29 2 *", Zone: "Europe/Berlin"}, "report"))
	same(must(client.ShowSchedule(ctx, prefix+".nightly")).Type, idle.Name())
	ok(client.RemoveSchedule(ctx, prefix+".nightly"))
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client := must(hillock.Connect(ctx, hillock.Config{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}))
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	handle(worker)
	ok(worker.Start(ctx))
	defer worker.Stop(ctx)

	tasks(ctx, client)
	callsEventsAndBlobs(ctx, client)
	administration(ctx, client)
	fmt.Println(checks)
}
