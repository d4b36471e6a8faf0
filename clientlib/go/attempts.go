// The attempts to connect that are open at the same time, and when the next one starts (section 3.7 of the protocol).

package hillock

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand"
	"net"
	"slices"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	openAttemptsMax = 5
	quickAttempts   = 5 // that a single node may leave unanswered before the waits grow

	stagger      = time.Second // a wait lasts all of this, or at least half if the cluster knows series
	staggerMax   = 5 * time.Second
	trialStagger = 250 * time.Millisecond // for a leader whose follower could relay instead
	keptStagger  = 2 * time.Second        // for which a follower holds the HELLO on a connection that it has kept
	aloneStagger = time.Minute            // longer than any attempt lasts

	holdFactor   = 3
	holdMax      = 3 * time.Second
	securedStage = 2 // of an attempt that has finished its TLS handshake

	connectTimeout = 5 * time.Second // for TCP and TLS
	answerTimeout  = 8 * time.Second
	helloPing      = 500 * time.Millisecond
)

// attempt is one connection up to the broker's first frame.
type attempt struct {
	to          endpoint
	trial       bool // it follows a redirect that the client could do without
	fallback    bool // as in pace
	tokens      tokens
	certificate string
	tls         *tls.Config
	hello       []byte
	cancel      context.CancelFunc

	// See advance.
	begun, holdsUntil time.Time
	stage             int

	// Its goroutine owns these until it has sent the attempt to the dialer.
	socket   net.Conn // set beforehand if a follower has kept it
	conn     *connection
	answer   wire.Frame
	err      error
	timedOut bool
}

// pace has the facts that decide how soon the next attempt follows a silent one.
type pace struct {
	single      bool // the client knows no other node. This one may be starting, or busy with the handshakes of a whole fleet
	knowsSeries bool // the cluster recognizes overlapping attempts. Any other broker may take each for a login of its own
	fallback    bool // its address is behind a balancer and may be unreachable, so it costs the balancer no turn
}

// attempts belongs to the dialer's goroutine.
type attempts struct {
	open     []*attempt // oldest first
	newest   *attempt   // nil once it has failed
	silent   int        // attempts in a row that had no answer when the next one began
	due      time.Time  // of the next attempt
	advances chan *attempt
	answers  chan *attempt
}

// untilNext returns the time until the next attempt, which a finished TLS handshake can hold back.
func (s *attempts) untilNext() time.Duration {
	wait := time.Until(s.due)
	for _, at := range s.open {
		wait = max(wait, time.Until(at.holdsUntil))
	}
	return wait
}

// leastNeeded finds the oldest attempt that is not the oldest of its kind. A slow link needs that one, at the balancer and behind it.
func (s *attempts) leastNeeded() int {
	if s.open[0].fallback == s.open[1].fallback {
		return 1
	}
	return 2
}

func (s *attempts) start(c *Client, at *attempt, how pace) {
	if s.newest != nil {
		s.silent++
	}
	if len(s.open) == openAttemptsMax {
		s.closeAt(s.leastNeeded())
	}
	at.fallback, at.begun = how.fallback, time.Now()
	s.open, s.newest = append(s.open, at), at

	wait := stagger
	if how.single && s.silent >= quickAttempts {
		wait = min(stagger<<min(s.silent-quickAttempts+1, 10), staggerMax)
	}
	if how.knowsSeries {
		wait -= time.Duration(rand.Int63n(int64(wait / 2)))
	}
	switch {
	case at.trial:
		wait = trialStagger
	case how.single && !how.knowsSeries:
		wait = aloneStagger
	case how.fallback && s.silent > 0:
		wait = 0
	case at.socket != nil:
		wait += keptStagger
	}
	s.due = time.Now().Add(wait)

	var ctx context.Context
	ctx, at.cancel = context.WithCancel(c.closing)
	advances, answers := s.advances, s.answers
	c.spawn(func() {
		at.run(ctx, c.closing, func() {
			select {
			case advances <- at:
			case <-ctx.Done():
			}
		})
		select {
		case answers <- at:
		case <-ctx.Done():
			at.closeSocket()
		}
	})
}

// advance notes that an attempt with TLS has its TCP connection, or has finished its handshake.
func (at *attempt) advance() {
	if at.stage++; at.stage == securedStage { // a TCP connection shows less, because a frozen node accepts that too
		at.holdsUntil = time.Now().Add(min(holdFactor*time.Since(at.begun), holdMax))
	}
}

// closeBehind closes the later attempts with TLS that have not got as far as this one, and returns their endpoints, the newest first.
// A node answers, so the link may only be slow. Further handshakes would slow it down for all clients that share it.
func (s *attempts) closeBehind(at *attempt) (closed []endpoint) {
	place := slices.Index(s.open, at)
	if place < 0 {
		return nil
	}

	for i := len(s.open) - 1; i > place; i-- {
		if later := s.open[i]; later.tls != nil && !later.trial && later.stage < at.stage {
			closed = append(closed, later.to)
			s.closeAt(i)
		}
	}
	if s.newest != nil {
		s.newest = s.open[len(s.open)-1]
	}
	return closed
}

func (s *attempts) closeAt(i int) {
	s.open[i].cancel()
	s.open = slices.Delete(s.open, i, i+1)
}

// remove takes out an attempt whose connection has ended. It returns true if no later one was started.
func (s *attempts) remove(at *attempt) bool {
	at.cancel()
	s.open = slices.DeleteFunc(s.open, func(other *attempt) bool { return other == at })
	if !at.timedOut {
		s.silent = 0
	}
	if at != s.newest {
		return false
	}
	s.newest = nil
	return true
}

// closeAll spares the winner, which may be nil. It sends no GOODBYE, because that would end the session.
func (s *attempts) closeAll(winner *attempt) {
	for _, at := range s.open {
		if at != winner {
			at.cancel()
		}
	}
	s.open, s.newest, s.silent = nil, winner, 0
}

func (at *attempt) closeSocket() {
	if at.conn != nil {
		at.conn.end(nil)
	}
	if at.socket != nil {
		at.socket.Close()
	}
}

// run gives up when ctx ends. A connection that is welcomed lasts until session ends.
func (at *attempt) run(ctx, session context.Context, advanced func()) {
	isKept := at.socket != nil
	if at.err == nil && !isKept {
		at.socket, at.err = at.dial(ctx, advanced)
	}
	if at.err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	at.conn = newConnection(session, at.socket)
	stop := context.AfterFunc(ctx, func() { at.socket.Close() })

	answered, written := make(chan struct{}), make(chan error, 1)
	go func() { written <- at.greet(answered, !isKept) }()
	frame, err := at.conn.frames.Next()
	close(answered)
	writeErr := <-written

	if at.timedOut = !stop(); at.timedOut {
		at.err = newError(ErrNetwork, "no answer within %s", answerTimeout)
	} else if at.answer = frame; err != nil {
		at.err = errors.Join(err, writeErr)
	}
}

func (at *attempt) dial(ctx context.Context, advanced func()) (socket net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if at.tls != nil {
		socket, err = at.dialTLS(ctx, advanced)
	} else {
		socket, err = new(net.Dialer).DialContext(ctx, at.to.scheme, at.to.address)
	}

	var failure net.Error
	at.timedOut = errors.As(err, &failure) && failure.Timeout()
	return socket, err
}

func (at *attempt) dialTLS(ctx context.Context, advanced func()) (net.Conn, error) {
	plain, err := new(net.Dialer).DialContext(ctx, "tcp", at.to.address)
	if err != nil {
		return nil, err
	}
	advanced()

	socket := tls.Client(plain, at.tls)
	if err := socket.HandshakeContext(ctx); err != nil {
		plain.Close()
		return nil, err
	}
	advanced()
	return socket, nil
}

// greet sends the HELLO, and PINGs until the answer. On a slow link the broker has the session long before its WELCOME arrives, and must
// not give it to the next attempt. A follower that has kept the socket expects no PINGs.
func (at *attempt) greet(answered <-chan struct{}, pings bool) error {
	if _, err := at.socket.Write(at.hello); err != nil || !pings {
		return err
	}

	ticker := time.NewTicker(helloPing)
	defer ticker.Stop()
	for {
		select {
		case <-answered:
			return nil
		case <-ticker.C:
		}
		if _, err := at.socket.Write(wire.AppendFrame(nil, wire.FrameKindPing, 0, &wire.Ping{})); err != nil {
			return nil // the reader has the reason
		}
	}
}
