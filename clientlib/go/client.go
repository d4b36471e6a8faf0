// The client: one session with a broker, its life cycle, and the waits and requests that all its parts share.
//
// Client.mu guards all state of the session. Code that holds it never blocks and never calls the application, not even its logger.

package hillock

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// part is one function of the session, such as submitting or serving. Its methods are called with Client.mu held.
type part interface {
	// up follows each WELCOME. moved means that the broker has a different store, in which the old task ids mean nothing.
	up(moved bool)
	// down follows the end of a connection. If Client.over is set, all operations must end with err.
	down(err *Error)
	// flush precedes each write. It sends what the part has collected since the last one.
	flush()
}

// Client is a session with a broker or a cluster. It reconnects until you close it, and is safe for concurrent use.
// One client is enough for a whole program: concurrent operations share frames and disk writes.
type Client struct {
	config  Config
	log     *slog.Logger
	session [16]byte // a secret

	closing    context.Context
	endClosing context.CancelFunc
	closeOnce  sync.Once
	spawnMu    sync.Mutex // orders spawn before the wait in Close
	goroutines sync.WaitGroup
	warnings   chan func()

	inlineMax     atomic.Int64 // the largest payload that is sent without a blob; 0 before the first WELCOME
	taskInlineMax atomic.Int64 // the same for the input of a task
	drained       atomic.Bool  // by an operator
	lateTasks     lateTasks

	mu        sync.Mutex
	parts     []part
	on        map[wire.FrameKind]func(wire.Frame) error
	onRefused map[wire.FrameKind]func(correlation uint32, m *wire.Error)
	requests  map[uint32]func(*wire.Reply, *Error)
	number    uint32
	welcome   wire.Welcome
	connected bool
	move      wire.MoveStage // of the broker's last MOVE on this connection
	over      *Error         // why all operations fail: the client is closed or displaced, or its credentials are refused
	trouble   string         // why there is no connection
	changed   chan struct{}  // closed by notify; nil while nothing waits
	transit   transit
	outbox

	producer *producer
	results  *results
	leases   *leases

	calls      *calls
	directory  *directory
	publisher  *publisher
	subscriber *subscriber
	blobs      *blobs
}

// Connect returns a client once the broker has accepted its session. It keeps trying until ctx ends, or for Config.Timeout if ctx
// has no deadline. The context has no effect on the client afterwards.
func Connect(ctx context.Context, config Config) (*Client, error) {
	c, err := NewClient(config)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	c.mu.Lock()
	failure := c.ready(ctx)
	c.mu.Unlock()
	if failure != nil {
		c.Close()
		return nil, failure
	}
	return c, nil
}

// NewClient returns a client at once, and connects in the background. Use it if your program must start while the broker is down.
// It fails only if the configuration is invalid.
func NewClient(config Config) (*Client, error) {
	config, err := config.withDefaults()
	if err != nil {
		return nil, err
	}
	c := newClient(config)
	dialer, err := newDialer(c)
	if err != nil {
		return nil, err
	}
	var random [24]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, newError(ErrInternal, "cannot create a session id: %w", err)
	}
	c.session, c.producer.number = [16]byte(random[:16]), binary.LittleEndian.Uint64(random[16:])|1
	c.spawn(dialer.run)
	c.spawn(c.writeWarnings)
	return c, nil
}

func newClient(config Config) *Client {
	c := &Client{
		config:    config,
		log:       config.Logger,
		warnings:  make(chan func(), 256),
		on:        map[wire.FrameKind]func(wire.Frame) error{},
		onRefused: map[wire.FrameKind]func(uint32, *wire.Error){},
		requests:  map[uint32]func(*wire.Reply, *Error){},
		trouble:   "the broker has not answered",
		outbox:    outbox{wakeup: make(chan struct{}, 1)},
	}
	c.transit.c = c
	c.closing, c.endClosing = context.WithCancel(context.Background())
	c.on[wire.FrameKindReply] = func(f wire.Frame) error {
		m := f.Message.(*wire.Reply)
		if m.Code != wire.ErrorCodeOk {
			c.answer(f.Correlation, nil, refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject))
		} else {
			c.answer(f.Correlation, m, nil)
		}
		return nil
	}
	c.onRefused[wire.FrameKindRequest] = func(correlation uint32, m *wire.Error) {
		c.answer(correlation, nil, refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject))
	}
	c.producer, c.results, c.leases = newProducer(c), newResults(c), newLeases(c)
	c.parts = append(c.parts, c.leases, c.producer, c.results)
	c.calls, c.directory, c.blobs = newCalls(c), newDirectory(c), newBlobs(c)
	c.subscriber, c.publisher = newSubscriber(c), newPublisher(c)
	// After a reconnect, subscriptions are renewed before events are sent again.
	c.parts = append(c.parts, c.calls, c.directory, c.blobs, c.subscriber, c.publisher)
	return c
}

// Connected reports whether the client has a session at this moment. Use it for the readiness probe of a producer.
func (c *Client) Connected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connected
}

// Close ends the session, and returns when the client's goroutines have exited. Operations in progress fail with ErrClosed.
//
// It stops the client's workers without a grace period, so call Worker.Stop first to let running tasks finish. It does not wait for
// the confirms of SubmitAsync: call Flush for that. Close returns an error only if a worker could not stop cleanly.
// Do not call it from a handler, because it waits for the handlers to return.
func (c *Client) Close() (err error) {
	c.closeOnce.Do(func() {
		err = c.leases.stopWorkers()
		c.mu.Lock()
		c.sayGoodbye()
		c.mu.Unlock()
		c.spawnMu.Lock()
		c.endClosing()
		c.spawnMu.Unlock()
		c.goroutines.Wait()
	})
	return err
}

// spawn starts a goroutine that Close waits for. It must return soon after c.closing has ended.
func (c *Client) spawn(run func()) {
	c.spawnMu.Lock()
	defer c.spawnMu.Unlock()
	if c.closing.Err() != nil {
		go run()
		return
	}
	c.goroutines.Add(1)
	go func() {
		defer c.goroutines.Done()
		run()
	}()
}

// after calls run with c.mu held, once the delay has passed.
func (c *Client) after(delay time.Duration, run func()) *time.Timer {
	return time.AfterFunc(delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		run()
	})
}

// warn logs without blocking, for code that holds c.mu. It drops the line if the logger is far behind.
func (c *Client) warn(message string, args ...any) {
	select {
	case c.warnings <- func() { c.log.Warn(message, args...) }:
	default:
	}
}

func (c *Client) writeWarnings() {
	for c.closing.Err() == nil || len(c.warnings) > 0 {
		select {
		case write := <-c.warnings:
			write()
		case <-c.closing.Done():
		}
	}
}

func (c *Client) hasFlow() bool { return c.welcome.Features&wire.FeatureFlow != 0 }
func (c *Client) hasKeys() bool { return c.welcome.Features&wire.FeatureKeys != 0 }

func (c *Client) hasSteps2() bool { return c.welcome.Features&wire.FeatureSteps2 != 0 }

// hasIsolation is false if the broker is too old to say which tasks have lost a worker, and to keep at-most-once tasks out of a prefetch.
func (c *Client) hasIsolation() bool { return c.welcome.Features&wire.FeatureIsolation != 0 }

func (c *Client) nextNumber() uint32 {
	c.number = max(c.number+1, 1)
	return c.number
}

// interrupted returns the error of a wait whose context has ended.
func (c *Client) interrupted(ctx context.Context, what string) *Error {
	err := newError(ErrCancelled, "cancelled while waiting for %s", what)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = newError(ErrTimeout, "timed out waiting for %s", what)
	}
	if !c.connected {
		err.Message += ": " + c.trouble
	}
	err.cause = ctx.Err()
	return err
}

// park releases c.mu until the channel is readable or ctx has ended.
func (c *Client) park(ctx context.Context, ready <-chan struct{}) {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-ready:
	case <-ctx.Done():
	}
}

// notify makes all callers of waitUntil check their condition.
func (c *Client) notify() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// nextChange releases c.mu until the next notify or the end of ctx.
func (c *Client) nextChange(ctx context.Context) {
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	c.park(ctx, c.changed)
}

// waitUntil releases c.mu until the condition holds, ctx has ended, or the client is over.
func (c *Client) waitUntil(ctx context.Context, what string, condition func() bool) *Error {
	for !condition() {
		if c.over != nil {
			return c.over
		}
		if ctx.Err() != nil {
			return c.interrupted(ctx, what)
		}
		c.nextChange(ctx)
	}
	return nil
}

func (c *Client) ready(ctx context.Context) *Error {
	return c.waitUntil(ctx, "a connection", func() bool { return c.connected })
}

// writable is like ready, and also waits for room in the send buffer. An operation that times out leaves its frame there, so the buffer
// would grow without limit while the broker does not read. After a MOVE, it waits for the next connection. After a time without
// use, it waits for the probe.
func (c *Client) writable(ctx context.Context) *Error {
	return c.writableUnless(ctx, func() bool { return c.move >= wire.MoveStageEverything })
}

func (c *Client) writableUnless(ctx context.Context, held func() bool) *Error {
	for {
		err := c.waitUntil(ctx, "a connection", func() bool { return c.connected && !held() && c.probe.expect() })
		if err != nil || len(c.out) < 4*writeBytes {
			return err
		}
		if c.awaitWrite(ctx); ctx.Err() != nil {
			return c.interrupted(ctx, "the broker to read earlier messages")
		}
	}
}

// firstWelcome waits until the broker's limits and features are known. It is called without c.mu.
func (c *Client) firstWelcome(ctx context.Context) *Error {
	if c.inlineMax.Load() != 0 {
		return nil
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ready(ctx)
}

// request sends a REQUEST once, and returns its REPLY. It is called without c.mu.
func (c *Client) request(ctx context.Context, m *wire.Request) (*wire.Reply, error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if ctx.Err() != nil {
		return nil, c.interrupted(ctx, "the reply").withOutcome(false)
	}
	if err := c.writable(ctx); err != nil {
		return nil, err.withOutcome(false)
	}
	return c.exchange(ctx, m)
}

// exchange sends a REQUEST at once, and releases c.mu until its REPLY arrives.
func (c *Client) exchange(ctx context.Context, m *wire.Request) (*wire.Reply, error) {
	var reply *wire.Reply
	var failure *Error
	number, done := c.nextNumber(), make(chan struct{})
	c.requests[number] = func(m *wire.Reply, err *Error) {
		reply, failure = m, err
		close(done)
	}
	c.send(wire.FrameKindRequest, number, m)
	c.park(ctx, done)
	delete(c.requests, number)
	switch {
	case reply != nil:
		return reply, nil
	case failure != nil:
		return nil, failure
	}
	return nil, c.interrupted(ctx, "the reply").withOutcome(true)
}

func (c *Client) answer(correlation uint32, reply *wire.Reply, err *Error) {
	if done := c.requests[correlation]; done != nil {
		delete(c.requests, correlation)
		done(reply, err)
	}
}

// completion lets goroutines wait for a number of items. It needs a channel only if a goroutine has to block.
type completion struct {
	open int
	done chan struct{}
}

func (w *completion) finishOne() {
	if w.open--; w.open == 0 && w.done != nil {
		close(w.done)
	}
}

// wait releases c.mu until all items are finished or ctx has ended.
func (w *completion) wait(ctx context.Context, c *Client) {
	if w.open > 0 {
		if w.done == nil {
			w.done = make(chan struct{})
		}
		c.park(ctx, w.done)
	}
}
