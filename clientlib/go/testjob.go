// Jobs for unit tests, which call a handler without a broker.

package hillock

import "hillock.invalid/hillock/internal/wire"

// TestJob describes the Job that NewTestJob makes. The zero value is the first attempt of a task.
type TestJob struct {
	// ID is the task's id. Default: 1.
	ID uint64

	// Attempt is the number of the delivery. Default: 1.
	Attempt int

	// LastAttempt is what Job.LastAttempt returns.
	LastAttempt bool

	// Type, Queue, FlowKey and Principal are what the Job's methods of these names return.
	Type, Queue, FlowKey, Principal string

	// Headers are the task's headers.
	Headers map[string]string

	// Yield gets each item that the handler yields, and its error is that of Job.Yield. Default: the items are dropped.
	Yield func(item any) error
}

// NewTestJob returns a Job to pass to a handler in a unit test. Its Progress, Log and Extend do nothing, and its Context never ends.
func NewTestJob(t TestJob) *Job {
	head := &wire.TaskHead{Type: t.Type, FlowKey: t.FlowKey}
	for name, value := range t.Headers {
		head.Headers = append(head.Headers, wire.Header{Name: name, Value: value})
	}
	return &Job{
		from: &delivery{head: head, queue: t.Queue, principal: t.Principal, last: t.LastAttempt, test: &t},
		ref:  wire.TaskRef{Task: orDefault(t.ID, 1), Attempt: uint32(orDefault(t.Attempt, 1))},
	}
}

func (t *TestJob) yield(item any) error {
	if t.Yield == nil {
		return nil
	}
	return t.Yield(item)
}

// detached reports whether the job belongs to no worker. That includes the nil that JobFrom returns outside a handler.
func (j *Job) detached() bool { return j == nil || j.from == nil || j.from.leases == nil }
