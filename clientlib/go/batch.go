// Collecting the jobs of a batch handler into batches.
//
//  1. The jobs of a batch have the same type, queue and flow key. Calls and tasks do not mix.
//  2. A task that is delivered again runs alone, unless this worker knows that its last delivery ended for a reason of its own.

package hillock

import (
	"container/list"
	"time"
)

const acquittedMax = 65536

type batchKey struct {
	name, queue, flowKey string
	alone                uint64 // the task's id if it must not share a batch
}

// batchGroup is the waiting jobs that may share a batch. It stays open until a slot is free, so batches grow while the handler is busy.
type batchGroup struct {
	key         batchKey
	jobs        jobList
	count       int
	bytes       uint64
	inAll, full *list.Element
}

type batcher struct {
	h         *handler
	wait      time.Duration
	maxBytes  uint64
	groups    map[batchKey]*batchGroup
	all, full list.List // of groups, in the order of their turns
	timing    bool
	acquitted map[uint64]uint32 // by task: the delivery that need not run alone
}

func newBatcher(h *handler, wait time.Duration, maxBytes uint64) *batcher {
	return &batcher{h: h, wait: wait, maxBytes: maxBytes, groups: map[batchKey]*batchGroup{}, acquitted: map[uint64]uint32{}}
}

func inputSize(job *Job) uint64 { return job.deliveredInput().size() }

func (b *batcher) push(job *Job) {
	key := batchKey{name: job.Type(), queue: job.Queue(), flowKey: job.FlowKey()}
	if job.ref.Attempt > 1 && b.acquitted[job.ID()] != job.ref.Attempt {
		key.alone = job.ID()
	}
	delete(b.acquitted, job.ID())
	g := b.groups[key]
	if g == nil {
		g = &batchGroup{key: key}
		g.inAll, b.groups[key] = b.all.PushBack(g), g
	}
	job.more().group, job.rare.arrived = g, time.Now()
	g.jobs.push(job)
	g.count, g.bytes = g.count+1, g.bytes+inputSize(job)
	b.update(g)
}

func (b *batcher) remove(job *Job) {
	g := job.rare.group
	g.jobs.remove(job)
	g.count, g.bytes = g.count-1, g.bytes-inputSize(job)
	b.update(g)
}

// update corrects the lists after a group has changed.
func (b *batcher) update(g *batchGroup) {
	isFull := g.count > 0 && (g.key.alone != 0 || g.count >= b.h.size || (b.maxBytes > 0 && g.bytes >= b.maxBytes))
	if isFull && g.full == nil {
		g.full = b.full.PushBack(g)
	} else if !isFull && g.full != nil {
		b.full.Remove(g.full)
		g.full = nil
	}
	if g.count == 0 {
		b.all.Remove(g.inAll)
		delete(b.groups, g.key)
	}
}

// due returns the group that runs next. If none can run yet, it sets a timer for the oldest.
func (b *batcher) due() *batchGroup {
	if b.all.Len() == 0 {
		return nil
	}
	oldest := b.all.Front().Value.(*batchGroup)
	left := b.wait - time.Since(oldest.jobs.first.rare.arrived)
	switch {
	case left <= 0:
		return oldest
	case b.full.Len() > 0:
		return b.full.Front().Value.(*batchGroup)
	case b.h.held >= b.h.window+oldest.jobs.first.from.registration.lent: // no more tasks can arrive
		return oldest
	case !b.timing:
		b.timing = true
		b.h.w.c.after(left, func() {
			b.timing = false
			b.h.dispatch()
		})
	}
	return nil
}

func (b *batcher) ready() bool { return b.due() != nil }

func (b *batcher) pop() *Job {
	g := b.due()
	from := *g.jobs.first.from
	batch := &Job{from: &from, ref: g.jobs.first.ref, rare: &rareState{}}
	var bytes uint64
	for g.count > 0 && len(batch.from.members) < b.h.size {
		job := g.jobs.first
		if bytes += inputSize(job); b.maxBytes > 0 && bytes > b.maxBytes && len(batch.from.members) > 0 {
			break
		}
		b.remove(job)
		job.rare.batch, batch.from.members = batch, append(batch.from.members, job)
	}
	b.all.MoveToBack(g.inAll) // these do nothing if the group has left the list
	if g.full != nil {
		b.full.MoveToBack(g.full)
	}
	return batch
}

// acquit lets a task share a batch at its next delivery.
func (b *batcher) acquit(job *Job) {
	if len(b.acquitted) >= acquittedMax {
		clear(b.acquitted)
	}
	b.acquitted[job.ID()] = job.ref.Attempt + 1
}

// spreadFailure passes the failure of a whole batch on to its tasks. It is called without Client.mu.
func (b *batcher) spreadFailure(batch *Job) {
	splits := len(batch.from.members) > 1 && !batch.failure.putBack && !batch.IsCall()
	if splits && batch.stopped.Load() == nil {
		b.h.w.c.log.Warn("hillock: a batch has failed, so each of its tasks will run alone",
			"type", batch.Type(), "tasks", len(batch.from.members), "error", batch.failure.message)
	}
	for _, job := range batch.from.members {
		if job.failure == nil {
			own := *batch.failure
			if splits && !job.from.once {
				own = failure{putBack: true}
			}
			own.suspect, job.failure = !batch.failure.putBack, &own
		}
	}
}
