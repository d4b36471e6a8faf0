// Handlers that do not return after their time limit or the loss of their lease.
// Go cannot end a goroutine, so the worker replaces the slot and leaves it running.

package hillock

// hungMax is the number of such goroutines, beyond a handler's Concurrency, at which the worker gives up.
const hungMax = 100

// watchForHang is called with Client.mu when a job has exceeded its time limit, or is lost. A batch is watched once all its
// tasks are stopped.
func (h *handler) watchForHang(job *Job) {
	c := h.w.c
	if job.rare != nil && job.rare.batch != nil {
		if job = job.rare.batch; job.stopped.Load() == nil || job.waiting {
			return
		}
	}
	c.after(h.w.hungAfter, func() {
		if !h.isRunning(job) {
			return
		}
		if job.more(); job.rare.hung {
			return
		}
		if h.leaveLine(job); !job.rare.lent {
			h.moveSlot(job, 1)
		}
		job.rare.hung = true
		h.hung++
		if job.rare.overdue = job.isOverdue(); job.rare.overdue {
			h.overdue++
		}
		c.leases.declare()
		c.warn("hillock: a handler has not returned after its attempt ended, so its slot is replaced", job.logAttributes("hung", h.hung)...)
		if h.hung > h.concurrency+hungMax {
			h.w.leave(newError(ErrTimeout, "%d handlers of %s have not returned after their attempts ended", h.hung, h.name))
		}
		h.handOver()
		h.dispatch()
	})
}

// isRunning is also false for a job that was given back before it started.
func (h *handler) isRunning(job *Job) bool {
	for s := range h.running {
		if s.job == job {
			return true
		}
	}
	return false
}

// isOverdue reports whether the job was stopped by its time limit. An outage or a caller that gives up says nothing about the handler.
func (j *Job) isOverdue() bool {
	cause := j.stopped.Load()
	return cause != nil && cause.Code == ErrTimeout && !j.IsCall()
}
