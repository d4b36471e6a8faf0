// The Go peer of slow_draws.py. With STYLE=single, a goroutine submits each line.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"hillock.invalid/hillock"
)

func must[T any](value T, err error) T {
	if errors.Is(err, hillock.ErrTimeout) && !errors.Is(err, context.DeadlineExceeded) {
		panic("a timeout must match context.DeadlineExceeded")
	}
	if err != nil {
		panic(err)
	}
	return value
}

func submit(ctx context.Context, c *hillock.Client, kind *hillock.TaskType[string, any], lines []string) []hillock.Task[any] {
	if os.Getenv("STYLE") != "single" {
		return must(kind.SubmitMany(ctx, c, lines))
	}
	tasks := make([]hillock.Task[any], len(lines))
	var all sync.WaitGroup
	for i := range lines {
		all.Add(1)
		go func(i int) {
			defer all.Done()
			tasks[i] = must(kind.Submit(ctx, c, lines[i]))
		}(i)
	}
	all.Wait()
	return tasks
}

func work(ctx context.Context, c *hillock.Client, name string, lines []string) {
	w := hillock.NewWorker(c, hillock.WorkerOptions{})
	hillock.Define[struct{}, string](name).Handle(w, func(ctx context.Context, job *hillock.Job, _ struct{}) (string, error) {
		_, err := hillock.Step(ctx, job, "value", func(context.Context) (string, error) { return lines[0], nil })
		return lines[len(lines)-1], err
	}, hillock.HandlerOptions{})
	must(0, w.RunUntilEmpty(ctx))
}

func echo(ctx context.Context, c *hillock.Client, name string) {
	w := hillock.NewWorker(c, hillock.WorkerOptions{})
	hillock.Define[any, any](name).Handle(w, func(_ context.Context, _ *hillock.Job, payload any) (any, error) {
		return payload, nil
	}, hillock.HandlerOptions{})
	must(0, w.RunUntilEmpty(ctx))
}

// serve takes raw bytes, because JSON of this size would use up the timeout on a busy machine.
func serve(ctx context.Context, c *hillock.Client, name string, line string) {
	w := hillock.NewWorker(c, hillock.WorkerOptions{})
	hillock.Define[hillock.Raw, hillock.Raw](name).Handle(w, func(context.Context, *hillock.Job, hillock.Raw) (hillock.Raw, error) {
		return hillock.Raw(line), nil
	}, hillock.HandlerOptions{})
	must(0, w.Run(ctx))
}

func main() {
	mode, name, timeout := os.Args[1], os.Args[2], must(time.ParseDuration(os.Args[4]+"ms"))
	lines := strings.Split(string(must(os.ReadFile(os.Args[3]))), "\n")
	ctx, kind := context.Background(), hillock.Define[string, any](name)
	c := must(hillock.Connect(ctx, hillock.Config{Timeout: timeout}))
	defer c.Close()

	switch mode {
	case "work":
		work(ctx, c, name, lines)
	case "echo":
		echo(ctx, c, name)
	case "serve":
		serve(ctx, c, name, lines[0])
	case "call":
		fmt.Println(string(must(hillock.Define[hillock.Raw, hillock.Raw](name).Call(ctx, c, hillock.Raw(lines[0]), nil))))
	case "deadline":
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		submit(limited, c, kind, lines)
	default:
		for _, task := range submit(ctx, c, kind, lines) {
			fmt.Println(task.ID)
		}
	}
}
