// Keeps Config.Timeout from ending a slow transfer. See ADR 111.
//
//  1. The connection moves when a receipt of the broker arrives, or when a frame of the broker arrives slowly. A write shows nothing,
//     because its bytes may only have reached a buffer.
//  2. If the connection has moved when a timeout runs out, the client sends a marker, which is a PING. Until that returns, the timeout
//     counts from the last movement. The broker then has all that was sent before the marker.
//  3. The next time, a second marker waits for an answer that is on its way. Its return ends the wait, whatever else is moving.
//  4. When the operation itself advances, for example by one task of a batch, the timeout counts from the last movement and has its
//     markers again. Without movement a confirm extends nothing.

package hillock

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	featureReceipts    = 1 << 29
	featurePatient     = 1 << 35
	patientTimeout     = 8 * time.Second // from this timeout on, one receipt a second is enough
	receiptCorrelation = 1
	markerCorrelation  = math.MaxUint32
	receiptEcho        = math.MaxUint64 // of a PONG that reports a slow download
	answerInTransit    = 2              // as More of an answer's item: it is a notice, and no answer
	slowArrival        = 250 * time.Millisecond
	markersHereMax     = 2
	markersMax         = 6           // so a link that always breaks before the end of a transfer does not keep the operation for ever
	markerPollMax      = time.Second // between two looks whether a marker has returned
)

// transit is what the client knows of the bytes that are on their way. Client.mu guards it.
type transit struct {
	c                      *Client
	movedAt                time.Time
	balance                time.Duration // the time spent inside frames, less the time between them
	wanted, sent, returned int           // numbers of markers; one is under way at a time
	connection             int           // changes when one begins or ends
}

func (x *transit) moved() { x.movedAt = time.Now() }

// read notes that a read has waited so long for its bytes. Frames that cross a fast link never gather enough time to count as movement.
func (x *transit) read(continuesFrame bool, waited time.Duration) {
	if continuesFrame {
		x.balance += waited
	} else {
		x.balance = max(x.balance-waited, 0)
	}
	if x.balance >= slowArrival {
		x.movedAt, x.balance = time.Now(), 0
		if len(x.c.out) < writeBytes { // the download may be a call, whose deadline the broker enforces
			x.c.send(wire.FrameKindPong, 0, &wire.Ping{Echo: receiptEcho})
		}
	}
}

// mark returns the number of a marker that follows all that has been sent.
func (x *transit) mark() int {
	x.wanted = x.sent + 1
	x.sendWanted()
	return x.wanted
}

func (x *transit) sendWanted() {
	if x.returned == x.sent && x.sent < x.wanted {
		x.sent = x.wanted
		if x.c.send(wire.FrameKindPing, markerCorrelation, &wire.Ping{}); !x.c.connected {
			x.returned = x.sent
		}
	}
}

func (x *transit) markerReturned() {
	x.returned = x.sent
	x.sendWanted()
}

func (x *transit) connectionChanged() {
	x.connection++
	x.returned, x.sent = x.wanted, x.wanted
}

// transitTimer is the context of an operation that Config.Timeout limits. It reports no deadline, because its end can move.
type transitTimer struct {
	context.Context
	c       *Client
	cancel  context.CancelCauseFunc
	expired atomic.Bool

	// Client.mu guards these.
	since                time.Time        // the timeout counts from here
	advancedAt           func() time.Time // optional: when the operation has last advanced
	marker               int              // that it waits for
	connection           int
	markers, markersHere int // that it has asked for: in all, and in that connection
	hasUploaded          bool
	slack                time.Duration // that it waits after its end, for the broker's word
}

type transitTimerKey struct{}

// withTimeout limits ctx by Config.Timeout, unless it has a deadline or that limit already.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok || c.timerOf(ctx) != nil {
		return ctx, func() {}
	}

	t := &transitTimer{c: c, since: time.Now()}
	t.Context, t.cancel = context.WithCancelCause(ctx)
	first := c.after(c.config.Timeout, t.check)
	return t, func() {
		first.Stop()
		t.cancel(nil)
	}
}

// withOutageLimit ends ctx once the broker has been unreachable for Config.Timeout, unless ctx has a limit already.
func (c *Client) withOutageLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok || c.timerOf(ctx) != nil {
		return ctx, func() {}
	}

	limited, cancel := c.withTimeout(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timerOf(limited).advancedAt = func() time.Time {
		if c.connected {
			return time.Now()
		}
		if c.probe == nil { // it has never been connected
			return time.Time{}
		}
		return c.probe.heardAt
	}
	return limited, cancel
}

// timerOf returns nil if Config.Timeout does not limit ctx.
func (c *Client) timerOf(ctx context.Context) *transitTimer {
	if t, _ := ctx.Value(transitTimerKey{}).(*transitTimer); t != nil && t.c == c {
		return t
	}
	return nil
}

func (t *transitTimer) Value(key any) any {
	if key == (transitTimerKey{}) {
		return t
	}
	return t.Context.Value(key)
}

func (t *transitTimer) Err() error {
	err := t.Context.Err()
	if err != nil && t.expired.Load() {
		return context.DeadlineExceeded
	}
	return err
}

// restart makes the timeout count from that time, unless it counts from a later one. t may be nil.
func (t *transitTimer) restart(at time.Time) {
	if t != nil && !at.Before(t.since) {
		t.since, t.marker, t.markers, t.markersHere = at, 0, 0, 0
	}
}

// end is the time at which the timeout is over, unless something moves.
func (t *transitTimer) end() time.Time {
	if t.advancedAt != nil {
		t.restart(t.advancedAt())
	}
	return t.since.Add(t.c.config.Timeout)
}

func (t *transitTimer) remaining() time.Duration { return time.Until(t.end()) + t.slack }

func (t *transitTimer) mayMark() bool {
	if x := &t.c.transit; t.connection != x.connection {
		t.connection, t.markersHere = x.connection, 0
	}
	return t.markersHere < markersHereMax && t.markers < markersMax
}

// left returns the time until it has to be asked again, which is not positive if the timeout is over.
func (t *transitTimer) left() time.Duration {
	x, timeout := &t.c.transit, t.c.config.Timeout
	if isDue := t.remaining() <= 0; isDue && t.marker == 0 && x.movedAt.After(t.since) && t.mayMark() {
		t.markers++
		t.markersHere++
		t.marker = x.mark()
	}
	if t.marker == 0 {
		return t.remaining()
	}

	hasReturned := x.returned >= t.marker
	if hasReturned && !t.mayMark() {
		return 0
	}
	if x.movedAt.After(t.since) {
		t.since = x.movedAt
	}
	if hasReturned {
		t.marker = 0
		return t.remaining()
	}
	return min(t.remaining(), timeout/8, markerPollMax)
}

func (t *transitTimer) check() {
	if t.Context.Err() != nil {
		return
	}
	if left := t.left(); left > 0 {
		t.c.after(left, t.check)
		return
	}
	t.expire()
}

// expire ends the operation with a timeout. t may be nil.
func (t *transitTimer) expire() {
	if t != nil && t.Context.Err() == nil {
		t.expired.Store(true)
		t.cancel(context.DeadlineExceeded)
	}
}

// endOf returns the deadline of ctx, or the time at which Config.Timeout ends it unless something moves. The caller holds c.mu.
func (c *Client) endOf(ctx context.Context) (time.Time, bool) {
	if t := c.timerOf(ctx); t != nil {
		return t.end(), true
	}
	return ctx.Deadline()
}
