// The Go peer of flip_stages.py.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"hillock.invalid/hillock"
)

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return value
}

func main() {
	mode, file := os.Args[1], os.Args[3]
	ctx, kind := context.Background(), hillock.Define[string, string](os.Args[2])
	c := must(hillock.Connect(ctx, hillock.Config{AlwaysUpload: os.Args[4] == "always"}))

	w := hillock.NewWorker(c, hillock.WorkerOptions{})
	kind.Handle(w, func(_ context.Context, _ *hillock.Job, text string) (string, error) {
		seen := must(os.OpenFile(file+".seen", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600))
		must(fmt.Fprintf(seen, "\"%s\"\n", text))
		return "RESULT\"" + strings.ToUpper(text) + "\"", seen.Close()
	}, hillock.HandlerOptions{})
	if mode == "work" {
		must(0, w.Run(ctx))
		return
	}

	go func() { must(0, w.Run(ctx)) }()
	task := must(kind.Submit(ctx, c, strings.Trim(string(must(os.ReadFile(file))), "\"")))
	fmt.Print(must(task.Result(ctx)))
}
