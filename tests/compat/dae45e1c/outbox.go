// A program for the outbox adapter of the Go library of release 0.4.0: outbox PREFIX, with HILLOCK_URL. Prints the number of its checks.
// DATABASE is a PostgreSQL server. The outbox in its schema `relayed` has a relay, and the one in the default schema has none.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	_ "github.com/lib/pq"
	"hillock.invalid/hillock"
)

var (
	double   = hillock.Define[int, int](os.Args[1]+".double", hillock.WithOutboxSchema("relayed"))
	unserved = hillock.Define[int, int]("frozen.go")
	checks   int
)

func value[T any](result T, err error) T {
	holds(err == nil, err)
	return result
}

func holds(condition bool, otherwise any) {
	if !condition {
		log.Panic(otherwise)
	}
	checks++
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 280*time.Second)
	defer cancel()
	db := value(sql.Open("postgres", os.Getenv("DATABASE")))
	client := value(hillock.Connect(ctx, hillock.Config{}))
	defer client.Close()

	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	double.Handle(worker, func(_ context.Context, _ *hillock.Job, number int) (int, error) {
		return 2 * number, nil
	}, hillock.HandlerOptions{})
	holds(worker.Start(ctx) == nil, "the worker does not start")
	defer worker.Stop(ctx)

	tx := value(db.BeginTx(ctx, nil))
	var query hillock.QueryFunc = func(ctx context.Context, text string, args ...any) hillock.Row {
		return tx.QueryRowContext(ctx, text, args...)
	}
	first := value(double.SubmitTx(ctx, tx, 21, hillock.WithPriority(9)))
	second := value(double.SubmitVia(ctx, query, 4))
	waiting := value(unserved.SubmitTx(ctx, tx, 17, hillock.WithPriority(9), hillock.WithFlowKey("acme"),
		hillock.WithHeader("customer", "17")))
	holds(tx.Commit() == nil, "the commit has failed")

	holds(value(first.Result(ctx, client, db)) == 42, "the result of SubmitTx is wrong")
	holds(value(second.Result(ctx, client, db)) == 8, "the result of SubmitVia is wrong")
	rebuilt := double.OutboxTask(first.ID)
	holds(value(rebuilt.Task(ctx, client, db)).ID == value(first.Task(ctx, client, db)).ID, "the row has another task")

	var state string
	err := db.QueryRowContext(ctx, "SELECT state FROM hillock.status($1)", waiting.ID).Scan(&state)
	holds(err == nil && state == "waiting", "the row in the default schema does not wait")

	tx = value(db.BeginTx(ctx, nil))
	discarded := value(double.SubmitTx(ctx, tx, 1))
	holds(tx.Rollback() == nil, "the rollback has failed")
	_, err = discarded.Result(ctx, client, db)
	holds(errors.Is(err, hillock.ErrNotFound), err)
	fmt.Println(checks)
}
