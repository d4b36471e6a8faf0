// Runs the Go interpreter of the shared cases as a worker, until SIGTERM.
// run.py builds it in a module named "example", with a copy of clientlib/go/internal/interpreter.
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"example/interpreter"
	"hillock.invalid/hillock"
)

// world keeps the effects in a file, which the runner and other workers share.
type world struct {
	client *hillock.Client
	path   string
}

func (w world) Record(task uint64, effect string) error {
	file, err := os.OpenFile(w.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, task, effect)
	return errors.Join(err, file.Close())
}

func (w world) Effects(task uint64) (effects []string, err error) {
	text, err := os.ReadFile(w.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	prefix := fmt.Sprint(task, " ")
	for _, line := range strings.Split(string(text), "\n") {
		if effect, isOwn := strings.CutPrefix(line, prefix); isOwn {
			effects = append(effects, effect)
		}
	}
	return effects, nil
}

func (w world) Cancel(ctx context.Context, task uint64) error {
	return interpreter.Run.Task(w.client, task).Cancel(ctx, "the program has cancelled itself")
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := hillock.NewClient(hillock.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	handler := interpreter.Handler(world{client, os.Getenv("SPEC_EFFECTS")})
	interpreter.Run.Handle(worker, handler, hillock.HandlerOptions{Concurrency: 64})
	if err := worker.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
