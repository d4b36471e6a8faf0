// One connection after its WELCOME: reading, writing and heartbeats.
//
// One goroutine reads and dispatches frames, and another writes. Everything that is queued during a write leaves in the next one, so
// batches grow with the load and nothing waits for a timer.

package hillock

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	frameItems = 1024      // the most tasks, reports or ids in one frame
	frameBytes = 256 << 10 // payloads share a frame up to this size
	writeBytes = 1 << 20   // at this size of the send buffer, frames that can wait or be dropped are not added
)

// goodbyeTimeout is how long Close waits for the broker to read the last frames.
const goodbyeTimeout = time.Second

// outbox holds the frames of the next write. Client.mu guards it.
type outbox struct {
	out      []byte
	wakeup   chan struct{}
	woken    bool
	flushing bool
	written  chan struct{} // closed after the next write; nil while nothing waits for it
	conn     *connection
	probe    *probe // of the current or last connection
}

// send queues a frame. Without a connection it does nothing, because each part repeats what matters after the next WELCOME.
func (c *Client) send(kind wire.FrameKind, correlation uint32, m wire.Table, payloads ...[]byte) {
	if c.connected {
		if expectsAnswer(kind) {
			c.probe.expect()
		}
		c.out = wire.AppendFrame(c.out, kind, correlation, m, payloads...)
		if !c.flushing {
			c.wake()
		}
	}
}

// wake makes the writer flush all parts.
func (c *Client) wake() {
	if !c.woken {
		c.woken = true
		select {
		case c.wakeup <- struct{}{}:
		default:
		}
	}
}

// awaitWrite releases c.mu until everything that is queued has been written, or the connection has ended.
func (c *Client) awaitWrite(ctx context.Context) {
	if c.connected {
		if c.written == nil {
			c.written = make(chan struct{})
		}
		c.wake()
		c.park(ctx, c.written)
	}
}

func (c *Client) flushParts() {
	c.flushing = true
	for _, p := range c.parts {
		p.flush()
	}
	c.flushing = false
}

// up starts to use a connection.
func (c *Client) up(conn *connection, m *wire.Welcome) {
	moved := c.inlineMax.Load() != 0 && c.welcome.Store != m.Store
	c.conn, c.welcome, c.connected, c.out, c.woken = conn, *m, true, nil, false
	c.move = wire.MoveStageNone
	c.transit.connectionChanged()
	c.probe = newProbe(c, time.Duration(m.HeartbeatMs)*time.Millisecond)
	inlineMax := min(orDefault(m.BlobAbove, m.PayloadMax), m.PayloadMax)
	c.taskInlineMax.Store(int64(orDefault(m.TaskBlobAbove, inlineMax))) // first, because firstWelcome looks at the other
	c.inlineMax.Store(int64(inlineMax))
	for _, p := range c.parts {
		p.up(moved)
	}
	c.wake()
	c.notify()
}

// down follows the end of a connection, and each change of c.over.
func (c *Client) down(err *Error) {
	if c.connected {
		c.probe.stop()
	}
	c.connected, err = false, orDefault(c.over, err)
	c.transit.connectionChanged()
	for number := range c.requests {
		c.answer(number, nil, err.withOutcome(true))
	}
	for _, p := range c.parts {
		p.down(err)
	}
	if c.written != nil {
		close(c.written)
		c.written = nil
	}
	c.notify()
}

// sayGoodbye ends the session. It gives the broker a second to read the last frames and close the connection.
func (c *Client) sayGoodbye() {
	conn := c.conn
	if c.connected {
		c.flushParts()
		c.send(wire.FrameKindGoodbye, 0, &wire.Goodbye{Held: c.leases.completeList()})
		c.wake()
	}
	c.over = newError(ErrClosed, "the client is closed")
	c.down(c.over)
	if conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), goodbyeTimeout)
		defer cancel()
		c.park(ctx, conn.ctx.Done())
	}
}

type connection struct {
	net.Conn
	ctx    context.Context // its cause is the reason why the connection has ended
	end    context.CancelCauseFunc
	frames *wire.Reader
	silent atomic.Int32 // ticks of half a heartbeat since the last bytes arrived; a suspended process counts none
	kept   atomic.Bool  // the broker's GOODBYE has asked for a new HELLO on the same socket

	owedPong *wire.Ping // for the last PING that found the send buffer full; it may be a marker. Client.mu guards it

	heard func(continuesFrame bool, waited time.Duration) // called when bytes have arrived; nil during the handshake
}

func newConnection(parent context.Context, socket net.Conn) *connection {
	conn := &connection{Conn: socket}
	conn.ctx, conn.end = context.WithCancelCause(parent)
	conn.frames = wire.NewReader(conn)
	return conn
}

func (conn *connection) Read(p []byte) (int, error) {
	since := time.Now()
	n, err := conn.Conn.Read(p)
	conn.silent.Store(0)
	if n > 0 && conn.heard != nil {
		conn.heard(conn.frames.InsideFrame(), time.Since(since))
	}
	return n, err
}

// connectionError describes why reading or writing has failed.
func connectionError(err error) *Error {
	var protocol *wire.ProtocolError
	switch {
	case errors.As(err, &protocol):
		return newError(Code(protocol.Code), "invalid frame from the broker: %s", protocol.Text)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return newError(ErrNetwork, "the broker has closed the connection")
	}
	return asError(err, ErrNetwork)
}

// serve uses the connection until it ends, and returns the reason. learn gets each list of the cluster's nodes.
func (c *Client) serve(conn *connection, heartbeat time.Duration, learn func(nodes string, leaderFirst bool)) *Error {
	conn.heard = func(continuesFrame bool, waited time.Duration) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.probe.heard()
		c.transit.read(continuesFrame, waited)
	}

	var helpers sync.WaitGroup
	helpers.Add(2)
	go func() {
		defer helpers.Done()
		c.writeFrames(conn)
	}()
	go func() {
		defer helpers.Done()
		c.sendHeartbeats(conn, heartbeat)
	}()
	for conn.ctx.Err() == nil {
		f, err := conn.frames.Next()
		if err == nil {
			c.mu.Lock()
			if c.connected {
				err = c.dispatch(f, learn)
			}
			c.mu.Unlock()
		}
		if err != nil {
			conn.end(err)
		}
	}
	helpers.Wait()
	return connectionError(context.Cause(conn.ctx))
}

func (c *Client) dispatch(f wire.Frame, learn func(nodes string, leaderFirst bool)) error {
	switch m := f.Message.(type) {
	case *wire.Ping:
		if f.Kind == wire.FrameKindPing {
			c.onPing(f.Correlation, m)
		} else if f.Correlation == markerCorrelation {
			c.transit.markerReturned()
		} else {
			c.probe.pong(m.Echo)
		}
	case *wire.Move:
		c.move = m.Stage
		c.send(wire.FrameKindMove, 0, m)
	case *wire.Welcome:
		learn(m.Nodes, false)
	case *wire.Goodbye:
		c.producer.tookNothing = m.Refused
		learn(m.Nodes, true)
		if m.Stay && c.conn.SetWriteDeadline(time.Now().Add(keptTimeout)) == nil {
			c.conn.kept.Store(true)
		}
		return refusal(orDefault(m.Code, wire.ErrorCodeUnavailable), orDefault(m.Text, "the broker has ended the session"), m.RetryAfterMs)
	case *wire.Error:
		m.Code = orDefault(m.Code, wire.ErrorCodeMalformed)
		if m.Fatal {
			learn(m.Nodes, true)
			return refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
		}
		if refused := c.onRefused[wire.FrameKind(m.Kind)]; refused != nil {
			refused(f.Correlation, m)
		} else {
			c.warn("hillock: the broker has refused a frame", "error", refusal(m.Code, m.Text, 0))
		}
	default:
		if handle := c.on[f.Kind]; handle != nil {
			if err := handle(f); err != nil {
				return newError(ErrMalformed, "invalid %s frame from the broker: %v", f.Kind, err)
			}
		}
	}
	return nil
}

func (c *Client) onPing(correlation uint32, m *wire.Ping) {
	if correlation == receiptCorrelation {
		c.transit.moved()

		// The broker is hearing the upload, and a PONG would wake the writer several times a second.
		return
	}
	if len(c.out) < writeBytes {
		c.send(wire.FrameKindPong, correlation, m)
	} else if c.connected {
		c.conn.owedPong = &wire.Ping{Echo: m.Echo}
	}
}

func (c *Client) writeFrames(conn *connection) {
	var buffer []byte
	for {
		select {
		case <-c.wakeup:
		case <-conn.ctx.Done():
			return
		}
		c.mu.Lock()
		c.woken = false
		if c.connected {
			c.flushParts()
		}
		if conn.owedPong != nil {
			c.send(wire.FrameKindPong, 0, conn.owedPong)
			conn.owedPong = nil
		}
		written := c.written
		buffer, c.out, c.written = c.out, buffer[:0], nil
		c.mu.Unlock()
		var err error
		if len(buffer) > 0 {
			_, err = conn.Write(buffer)
		}
		if written != nil {
			close(written)
		}
		if err != nil {
			if conn.kept.Swap(false) { // a frame may be incomplete
				conn.Close()
			}
			return // the reader fails too, after it has read the broker's reason for closing
		}
		if cap(buffer) > 4*writeBytes {
			buffer = nil
		}
	}
}

// sendHeartbeats also closes the socket when the connection ends, which interrupts the reader and the writer.
func (c *Client) sendHeartbeats(conn *connection, heartbeat time.Duration) {
	defer func() {
		if !conn.kept.Load() {
			conn.Close()
		}
	}()
	ticker := time.NewTicker(heartbeat / 2)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-conn.ctx.Done():
			return
		}
		if conn.silent.Add(1) > 6 {
			conn.end(newError(ErrNetwork, "the broker was silent for three heartbeat intervals"))
		}
		c.mu.Lock()
		if len(c.out) < writeBytes {
			c.send(wire.FrameKindPing, 0, &wire.Ping{})
		}
		c.mu.Unlock()
	}
}
