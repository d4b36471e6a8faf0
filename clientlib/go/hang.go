// Handlers that do not return after their time limit. Go cannot end a goroutine, so the worker replaces the slot and leaves it running.

package hillock

// hungMax is the number of such goroutines, beyond a handler's Concurrency, at which the worker gives up.
const hungMax = 100

// watchForHang is called with Client.mu when a job has exceeded its time limit.
func (h *handler) watchForHang(job *Job) {
	c := h.w.c
	c.after(h.w.hungAfter, func() {
		if job.ended.Load() {
			return
		}
		job.more()
		if h.leaveLine(job); !job.rare.lent {
			h.moveSlot(job, 1)
		}
		job.rare.hung = true
		h.hung++
		c.warn("hillock: a handler has not returned after its time limit, so its slot is replaced", job.logAttributes("hung", h.hung)...)
		if h.hung > h.concurrency+hungMax {
			h.w.leave(newError(ErrTimeout, "%d handlers of %s have not returned after their time limit", h.hung, h.name))
		}
		h.handOver()
		h.dispatch()
	})
}
