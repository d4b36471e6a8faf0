// The version of a handler's code, which the broker stores when a task begins its steps.

package hillock

import (
	"context"

	"hillock.invalid/hillock/internal/wire"
)

// RunVersion returns the HandlerOptions.Version of the worker that has started this round of the task, or 0 if that had none. It is no
// step.
//
// Workers with a lower version do not get the task. So raise the version when you change the steps, and keep the old steps for the runs of
// earlier versions.
func RunVersion(job *Job) (uint32, error) {
	const name = "version"
	s, err := job.openSteps(name)
	if err != nil {
		return 0, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err = s.refusal(); err == nil {
		err = s.load(name)
	}
	return s.delivery.codeVersion, err
}

// HandleTestVersion is HandleTest for a handler with a HandlerOptions.Version. Call it again to test a deploy or a rollback.
func (t *TaskType[In, Out]) HandleTestVersion(w *TestWorker, version uint32,
	fn func(ctx context.Context, job *Job, input In) (Out, error)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.handlers[t.name], w.versions[t.name] = singleCall(fn), version
}

// hasSteps4 needs c.mu.
func (c *Client) hasSteps4() bool { return c.welcome.Features&wire.FeatureSteps4 != 0 }

func needsSteps4(what string) *Error {
	return newError(ErrUnsupported, "this broker is too old for %s; upgrade it to version 0.7.0 or later", what)
}

// refuseVersions stops the workers that have a version, if the broker would give their runs to older workers.
func (l *leases) refuseVersions() {
	for _, r := range l.registrations {
		if r.handler.version > 0 && !l.c.hasSteps4() {
			r.handler.w.leave(needsSteps4("the Version of " + r.handler.name))
		}
	}
}
