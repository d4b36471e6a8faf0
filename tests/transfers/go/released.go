// Version 0.5.0 has neither strict mode nor markers. For it, workers.py builds this file instead of current.go.

package main

import (
	"context"

	"hillock.invalid/hillock"
)

func strict(*hillock.Job) {}

func patched(context.Context, *hillock.Job, string) (bool, error) { return false, nil }
