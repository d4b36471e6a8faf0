// The Go worker for the suspended tasks in this release's stores: orders GENERATION. See orders.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"hillock.invalid/hillock"
)

type order struct {
	Name    string `json:"order"`
	RestMs  int64  `json:"rest_ms"`
	RetryMs int64  `json:"retry_ms"`
	Rounds  bool   `json:"rounds"`
	Races   bool   `json:"races"`
}

type parcel struct {
	Order   string `json:"order"`
	Verdict string `json:"verdict"`
}

var (
	generation = os.Args[1]

	fulfil = hillock.Define[order, string]("go.fulfil")
	ship   = hillock.Define[parcel, string]("go.ship")
)

func record(job *hillock.Job, order, name string) string {
	line := fmt.Sprintf("%s %s %s %s", generation, order, name, job.StepKey(name))
	fmt.Println(line)
	return line
}

func run(ctx context.Context, job *hillock.Job, order, name string) (string, error) {
	return hillock.Step(ctx, job, name, func(context.Context) (string, error) { return record(job, order, name), nil })
}

func shipOrder(ctx context.Context, job *hillock.Job, in parcel) (string, error) {
	if in.Verdict == "sorry" {
		return run(ctx, job, in.Order, "apologize")
	}

	label, err := run(ctx, job, in.Order, "label")
	if err != nil || in.Verdict != "slow" {
		return label, err
	}

	pickup, _, err := hillock.Receive[string](ctx, job, "pickup", nil)
	if pickup == "lost" {
		return "", hillock.Permanent(errors.New("the parcel is lost"))
	}
	return label, err
}

func pack(ctx context.Context, job *hillock.Job, in order, verdict string) (string, error) {
	backoff := hillock.StepBackoff(func(int) time.Duration { return time.Duration(in.RetryMs) * time.Millisecond })
	return hillock.Step(ctx, job, "pack", func(context.Context) (string, error) {
		if verdict == "busy" && generation == "released" {
			return "", errors.New("the warehouse is busy")
		}
		if verdict == "halt" {
			return "", hillock.Permanent(errors.New("the warehouse is closed"))
		}
		line := record(job, in.Name, "pack")
		if verdict == "damaged" {
			return "", hillock.Permanent(errors.New("the goods are damaged"))
		}
		return line, nil
	}, backoff)
}

func approval(ctx context.Context, job *hillock.Job, in order) (string, error) {
	if in.Races {
		winner, err := hillock.Race[string](ctx, job, "approval", hillock.RaceOptions{Topics: []string{"veto", "approval"}})
		return winner.Message, err
	}
	verdict, _, err := hillock.Receive[string](ctx, job, "approval", nil)
	return verdict, err
}

func shipped(ctx context.Context, job *hillock.Job, in order, child hillock.Child[string]) (string, error) {
	var err error
	if in.Races {
		options := hillock.RaceOptions{Topics: []string{"veto"}, Children: []hillock.AnyChild{child}}
		_, err = hillock.Race[string](ctx, job, "shipped", options)
	} else {
		_, err = hillock.WaitAll(ctx, job, "shipped", []hillock.Child[string]{child})
	}
	if err != nil {
		return "", err
	}
	return child.Result()
}

// deliver has the steps whose failure or cancellation is compensated. It sets the verdict once that is known.
func deliver(ctx context.Context, job *hillock.Job, in order, verdict *string) (string, error) {
	if err := hillock.Sleep(ctx, job, "rest", time.Duration(in.RestMs)*time.Millisecond); err != nil {
		return "", err
	}
	message, err := approval(ctx, job, in)
	if err != nil {
		return "", err
	}
	if *verdict = strings.TrimSpace(message); *verdict == "no" {
		return "", hillock.Permanent(errors.New("not approved"))
	}

	if in.Races {
		closed, err := hillock.CloseInbox(ctx, job, "close")
		if err != nil {
			return "", err
		}
		if !closed {
			return "", hillock.Permanent(errors.New("a message is unread"))
		}
	}

	box, err := pack(ctx, job, in, *verdict)
	if err != nil {
		return "", err
	}
	child, err := ship.SubmitChild(ctx, job, "ship", parcel{in.Name, *verdict})
	if err != nil {
		return "", err
	}
	label, err := shipped(ctx, job, in, child)
	return box + ";" + label, err
}

func compensate(undo context.Context, job *hillock.Job, in order, cause error) error {
	if _, err := run(undo, job, in.Name, "refund"); err != nil {
		return err
	}
	letter, err := ship.SubmitChild(undo, job, "letter", parcel{in.Name, "sorry"})
	if err != nil {
		return err
	}
	if _, _, err := hillock.Receive[string](undo, job, "refunded", nil); err != nil {
		return err
	}
	if _, err := hillock.WaitAll(undo, job, "apologized", []hillock.Child[string]{letter}); err != nil {
		return err
	}
	return cause
}

func passMarker(ctx context.Context, job *hillock.Job) error {
	isPatched, err := hillock.Patched(ctx, job, "card")
	if err != nil {
		return err
	}
	stored, err := hillock.Step(ctx, job, "marker", func(context.Context) (bool, error) { return isPatched, nil })
	if err == nil && stored != isPatched {
		return hillock.Permanent(errors.New("the marker has changed"))
	}
	return err
}

func fulfilOrder(ctx context.Context, job *hillock.Job, in order) (string, error) {
	undo := job.Compensation(ctx)
	opening, err := hillock.Carried(job, "")
	if err != nil {
		return "", err
	}
	if in.Rounds && opening == "" {
		if opening, err = run(ctx, job, in.Name, "open"); err != nil {
			return "", err
		}
		return "", hillock.ContinueAsNew(ctx, job, opening+";")
	}

	if err := passMarker(ctx, job); err != nil {
		return "", err
	}
	receipt, err := run(ctx, job, in.Name, "charge")
	if err != nil {
		return "", err
	}

	var verdict string
	delivered, err := deliver(ctx, job, in, &verdict)
	if errors.Is(err, hillock.ErrSuspended) || verdict == "halt" {
		return "", err
	}
	if err != nil { // this includes a cancellation
		return "", compensate(undo, job, in, err)
	}

	notice, err := run(ctx, job, in.Name, "notify")
	return opening + strings.Join([]string{receipt, delivered, notice, job.StepKey("charge")}, ";"), err
}

func main() {
	ctx := context.Background()
	client, err := hillock.Connect(ctx, hillock.Config{})
	if err != nil {
		log.Fatal(err)
	}

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	ship.Handle(worker, shipOrder, hillock.HandlerOptions{})
	fulfil.Handle(worker, fulfilOrder, hillock.HandlerOptions{Concurrency: 4})
	log.Fatal(worker.Run(ctx))
}
