// Whether a worker is alive and ready, for the health probes.

package hillock

import (
	"sync"
	"time"
)

const (
	notConnected = "not connected to the broker"
	stopping     = "stopping"

	healthWait   = 200 * time.Millisecond // for Client.mu; Kubernetes gives a probe 1 s by default
	blockedAfter = time.Minute
)

// health is why a worker needs a restart, and why it takes no work now. An empty text means that all is well.
type health struct{ broken, unready string }

// health needs Client.mu.
func (w *Worker) health() (state health) {
	for _, h := range w.handlers {
		if h.overdue > 0 {
			state.broken = "a handler has not returned after its attempt ended"
		}
	}

	switch {
	case w.draining:
		state.unready = "draining"
	case w.leaving:
		state.unready = stopping
	case !w.c.leases.confirmed() || !w.accepted():
		state.unready = notConnected
	}
	return state
}

// healthCheck reads the health of one worker. Heartbeats need nothing but Client.mu, so they have stopped if the check cannot get it.
type healthCheck struct {
	w *Worker

	mu      sync.Mutex
	last    health
	reading chan struct{} // closed when the goroutine that waits for Client.mu has finished; nil if there is none
	since   time.Time     // when that goroutine began
}

// run returns the last known health if Client.mu is not free soon.
func (k *healthCheck) run() health {
	k.mu.Lock()
	if k.reading == nil {
		k.reading, k.since = make(chan struct{}), time.Now()
		go k.read()
	}
	reading := k.reading
	k.mu.Unlock()

	select {
	case <-reading:
	case <-time.After(healthWait):
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if k.reading != nil && time.Since(k.since) >= blockedAfter {
		return health{broken: "the code that sends heartbeats has not run for 60 s"}
	}
	return k.last
}

func (k *healthCheck) read() {
	k.w.c.mu.Lock()
	state := k.w.health()
	k.w.c.mu.Unlock()

	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.reading)
	k.last, k.reading = state, nil
}
