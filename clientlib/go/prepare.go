// What a task needs from the broker before its handler can run: its earlier attempts, and an input that is a blob.
//
// The task has a slot meanwhile, but its Start has not been reported. If the worker dies or stops now, the task loses no attempt.

package hillock

import (
	"context"

	"hillock.invalid/hillock/internal/wire"
)

// fetchedInput is the input of a task in the form that its handler takes, or the error of its transfer.
type fetchedInput struct {
	payload
	err error
}

func (j *Job) deliveredInput() payload { return payload{j.from.head.Payload, j.input} }

// takeInput drops the fetched bytes, so that they are not kept in memory beside the decoded value.
func (j *Job) takeInput() (payload, error) {
	fetched := j.fetched
	if fetched == nil {
		return j.deliveredInput(), nil
	}
	j.fetched = nil
	return fetched.payload, fetched.err
}

func isBlob[T any]() bool {
	_, ok := any(new(T)).(*Blob)
	return ok
}

func (h *handler) needsTransfer(task *Job) bool {
	arrivedAsBlob := task.from.head.Payload == wire.PayloadKindBlob
	return arrivedAsBlob != h.takesBlob
}

// transfer downloads a blob, or uploads an inline input for a handler that takes a Blob. It is called without Client.mu.
func (h *handler) transfer(ctx context.Context, input payload) *fetchedInput {
	if h.takesBlob {
		blob, err := h.w.c.storeBlob(ctx, input.data)
		return &fetchedInput{blob.payload(), err}
	}
	content, err := h.w.c.content(ctx, input)
	return &fetchedInput{payload{data: content}, err}
}

func (h *handler) needsPreparation(job *Job) (needs bool) {
	job.each(func(task *Job) { needs = needs || h.needsHistory(task) || h.needsTransfer(task) })
	return needs && !job.IsCall()
}

// prepare releases Client.mu until the job, or each task of a batch, can start or has been stopped.
func (h *handler) prepare(job *Job) {
	c := h.w.c
	job.each(func(task *Job) { task.preparing = true })

	c.mu.Unlock()
	job.each(func(task *Job) {
		if h.needsHistory(task) && task.stopped.Load() == nil {
			h.admit(task)
		}
		if h.needsTransfer(task) && task.stopped.Load() == nil && task.failure == nil {
			task.fetched = h.transfer(task.Context(), task.deliveredInput())
		}
	})
	c.mu.Lock()

	for !c.leases.confirmed() && job.stopped.Load() == nil {
		c.nextChange(job.Context())
	}
	job.each(func(task *Job) { task.preparing = false })
}

// unstarted reports whether the job can still be ended without its handler. It needs Client.mu.
func (j *Job) unstarted() bool { return j.waiting || j.preparing }
