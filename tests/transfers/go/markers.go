// Versions 0.5.0 and 0.6.0 can state neither fact. For them, workers.py builds this file instead of facts.go.

package main

import (
	"context"
	"fmt"

	"hillock.invalid/hillock"
)

var mustFinish = (*hillock.Job).Compensation

func stateVersion(*hillock.HandlerOptions) {}

func versionOfRun(ctx context.Context, job *hillock.Job) (int, error) {
	for known := version; known > 1; known-- {
		if isNew, err := patched(ctx, job, fmt.Sprint("v", known)); isNew || err != nil {
			return known, err
		}
	}
	return 1, nil
}
