// Giving tasks back to their queue in their old order.
//
//  1. The broker puts each released task at the front of its queue, so the task that arrived last is released first. The exception
//     is a task whose release it has to log. That is sorted in, but 0.4.0 appended it, so those go in the order of their arrival.
//  2. A worker that is leaving releases nothing until the broker has withdrawn its credit. Until then, later tasks can still arrive.

package hillock

import (
	"cmp"
	"slices"

	"hillock.invalid/hillock/internal/wire"
)

// release is a Release that has not been sent.
type release struct {
	wire.ReportItem
	job *Job
}

// position orders the releases of one flush by rule 1.
func (r release) position() int64 {
	from := r.job.from
	endsExpiry := r.job.started && !from.startBy.IsZero() && r.Flags&wire.ReportFlagAwait == 0
	if isLogged := from.once || endsExpiry; isLogged {
		return int64(r.job.arrival)
	}
	return -int64(r.job.arrival)
}

// makesReady is false for a Release that makes its task wait.
func makesReady(r wire.ReportItem) bool {
	return r.Verb == wire.ReportVerbRelease && r.Flags&(wire.ReportFlagDelay|wire.ReportFlagSuspend) == 0
}

// mayStillGetTasks reports whether the worker is leaving, but the broker may not know that yet.
func (w *Worker) mayStillGetTasks() bool { return w.leaving && !w.withdrawn }

// mustWait applies rule 2. A task that arrives after its worker began to leave has no handler.
func (l *leases) mustWait(r release) bool {
	h := r.job.from.handler
	isLeaving := h == nil || h.w.leaving
	return isLeaving && slices.ContainsFunc(l.workers, (*Worker).mayStillGetTasks)
}

// sendReleases follows the other reports of a flush, which may include the Start of the same tasks, or a pause that covers them.
func (l *leases) sendReleases() {
	if len(l.releases) == 0 {
		return
	}

	slices.SortFunc(l.releases, func(a, b release) int { return cmp.Compare(a.position(), b.position()) })
	var due []wire.ReportItem
	var waiting []release
	for _, r := range l.releases {
		if l.mustWait(r) {
			waiting = append(waiting, r)
		} else {
			due = append(due, r.ReportItem)
		}
	}
	l.releases = waiting

	sendInFrames(due, make([][]byte, len(due)), func(items []wire.ReportItem, _ [][]byte) {
		l.c.send(wire.FrameKindReport, 0, &wire.Report{Items: items})
	})
}
