// How split states its version and its uncancellable steps. See markers.go.

package main

import (
	"context"

	"hillock.invalid/hillock"
)

var mustFinish = (*hillock.Job).Uncancellable

func stateVersion(options *hillock.HandlerOptions) { options.Version = uint32(version) }

func versionOfRun(_ context.Context, job *hillock.Job) (int, error) {
	stored, err := hillock.RunVersion(job)
	return min(int(stored), version), err
}
