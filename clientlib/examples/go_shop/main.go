// Shop accepts orders over HTTP and charges them in a task.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

func pretendBank(_ context.Context, reference uint64, _ Order) (string, error) {
	return fmt.Sprintf("receipt %d", reference), nil
}

func run(ctx context.Context) error {
	client, err := hillock.NewClient(hillock.Config{}) // unlike Connect, it lets the shop start while the broker is down
	if err != nil {
		return err
	}
	defer client.Close()
	server := &http.Server{Addr: "127.0.0.1:3000", Handler: placeOrder(client), ReadHeaderTimeout: 10 * time.Second}
	defer server.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() { fail(server.ListenAndServe()) }()
	if err := newWorker(client, pretendBank).Run(ctx); err != nil {
		return err
	}
	if cause := context.Cause(ctx); cause != ctx.Err() {
		return cause
	}
	return nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}
