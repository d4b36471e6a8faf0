// Finds out quickly whether a connection has survived a time without use. See ADR 96.
//
// A NAT can forget a connection without a word to either side, and the broker closes that of a process that was suspended.
//
//  1. After a gap in which nothing was read, the connection is in doubt. Only the PONG to a new PING ends that, because other input may
//     have waited in the socket since before the loss.
//  2. What cannot be sent twice waits during the doubt.
//  3. An operation that has heard nothing by the end of a heartbeat interval sends that PING too.
//  4. If the PING gets no answer, the client reconnects, unless that would end anything that is in progress.

package hillock

import (
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// pongTimeout is the time for the PONG, and the margin of a heartbeat.
const pongTimeout = time.Second

// probe belongs to one connection. Client.mu guards it.
type probe struct {
	c         *Client
	heartbeat time.Duration
	heardAt   time.Time
	inDoubt   bool
	expecting bool      // an operation has begun, and nothing has shown since that the broker is there
	pingedAt  time.Time // zero if there is no PING
	echo      uint64    // that of a heartbeat is 0
	timer     *time.Timer
}

func newProbe(c *Client, heartbeat time.Duration) *probe {
	return &probe{c: c, heartbeat: heartbeat, heardAt: time.Now()}
}

// expectsAnswer reports whether a frame of this kind begins an operation that is sent again after a reconnect.
func expectsAnswer(kind wire.FrameKind) bool {
	switch kind {
	case wire.FrameKindSubmit, wire.FrameKindAwait, wire.FrameKindPublish, wire.FrameKindBlobPut, wire.FrameKindBlobGet:
		return true
	}
	return false
}

// expect notes that an operation begins. It returns false if the operation must wait, unless it can be sent twice.
func (p *probe) expect() bool {
	p.expecting = true
	p.inDoubt = p.inDoubt || time.Since(p.heardAt) > p.heartbeat+pongTimeout
	if p.inDoubt && p.pingedAt.IsZero() {
		p.ping()
	} else if p.timer == nil {
		p.startTimer()
	}
	return !p.inDoubt
}

func (p *probe) heard() {
	now := time.Now()
	p.inDoubt = p.inDoubt || now.Sub(p.heardAt) > p.heartbeat+pongTimeout
	p.heardAt = now
	if !p.inDoubt {
		p.settle()
	}
}

func (p *probe) pong(echo uint64) {
	if !p.pingedAt.IsZero() && echo == p.echo {
		p.inDoubt = false
		p.settle()
		p.c.notify()
	}
}

func (p *probe) settle() {
	p.expecting = false
	p.pingedAt = time.Time{}
}

func (p *probe) stop() {
	p.settle()
	if p.timer != nil {
		p.timer.Stop()
	}
}

func (p *probe) ping() {
	p.echo++
	p.pingedAt = time.Now()
	p.c.send(wire.FrameKindPing, 0, &wire.Ping{Echo: p.echo})
	p.startTimer()
}

func (p *probe) due() time.Time {
	inTransitUntil := p.c.transit.movedAt.Add(p.heartbeat) // the PING or its PONG waits behind a transfer
	switch {
	case !p.pingedAt.IsZero() && inTransitUntil.After(p.pingedAt) && inTransitUntil.After(p.heardAt):
		return inTransitUntil.Add(pongTimeout)
	case p.pingedAt.After(p.heardAt):
		return p.pingedAt.Add(pongTimeout)
	case !p.pingedAt.IsZero():
		return p.heardAt.Add(pongTimeout)
	case p.inDoubt:
		return p.heardAt
	}
	// The broker would not let the session resume on a new connection any sooner.
	return p.heardAt.Add(p.heartbeat)
}

// startTimer replaces the timer. One that is too early stays, so that a run of operations costs one timer in each heartbeat interval.
func (p *probe) startTimer() {
	if p.timer != nil {
		p.timer.Stop()
	}
	p.timer = p.c.after(time.Until(p.due()), p.check)
}

func (p *probe) check() {
	p.timer = nil
	if !p.expecting {
		return
	}

	overdue := time.Since(p.due())
	stoodStill := overdue > pongTimeout // a process that was suspended has not listened
	switch {
	case overdue < 0:
		p.startTimer()
	case p.pingedAt.IsZero():
		p.ping()
	case stoodStill || !p.c.reconnectLosesNothing():
		p.pingedAt = time.Now()
		p.startTimer()
	default:
		p.c.conn.end(newError(ErrNetwork, "the broker did not answer a ping within %s", pongTimeout))
	}
}

// reconnectLosesNothing is true if all that is in progress is sent again: tasks, events, blobs and waits for results.
func (c *Client) reconnectLosesNothing() bool {
	return len(c.leases.workers)+len(c.subscriber.open)+len(c.calls.open)+len(c.requests) == 0
}
