// Connecting and reconnecting: the handshake, credentials, and the choice of a node in a cluster (sections 3, 15 and 17 of the protocol).

package hillock

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

const (
	featureRepeatedWelcome = 1 << 6
	featureFailureDetails  = 1 << 8
	features               = wire.FeatureLaterValues | wire.FeatureKeeps | wire.FeatureServed | wire.FeatureCallCredit | wire.FeatureRepairs |
		wire.FeatureFlow | wire.FeatureStartFirst | wire.FeatureMoves | wire.FeatureSteps | wire.FeatureKeys | featureRepeatedWelcome |
		featureFailureDetails | wire.FeatureReasons | wire.FeatureSteps2 | wire.FeatureSteps3 | wire.FeatureSteps4 |
		wire.FeatureRenew | wire.FeatureFacts | wire.FeatureScratch | wire.FeatureIsolation | featureReceipts

	credentialsGrace = 10 * time.Second // how long a refused token or certificate file has to be replaced before operations fail
	keptTimeout      = 5 * time.Second  // for the WELCOME of a new leader, on a connection that its follower has kept
)

// dialer belongs to one goroutine, which keeps the client connected.
type dialer struct {
	c   *Client
	tls *tlsSource

	given, learned []endpoint
	learnedStore   uint64 // the store that learned endpoints must lead to; 0 if unknown
	leader         endpoint
	relayed        bool // until the next WELCOME, ask followers to relay instead of redirecting

	hadSession  bool
	tokens      tokens
	certificate string
	refusals    int // refused logins since the last session
}

// attempt is the outcome of one connection.
type attempt struct {
	err      *Error
	welcomed bool
	refused  bool // the credentials or settings are not accepted, so an immediate retry is pointless
	redirect bool // a follower has named the leader
	canRelay bool // that follower could also relay the connection
}

func newDialer(c *Client) (*dialer, error) {
	d := &dialer{c: c, tls: newTLSSource(c.config.TLS)}
	for _, text := range strings.Split(c.config.URL, ",") {
		to, err := parseEndpoint(text)
		if err == nil && to.scheme == "tls" {
			_, err = d.tls.config(to)
		}
		if err != nil {
			return nil, err
		}
		d.given = append(d.given, to)
	}
	if i := slices.IndexFunc(d.given, func(e endpoint) bool { return e.scheme == "tcp" }); i >= 0 && d.shunsTCP() {
		return nil, newError(ErrInvalidInput, "Config.TLS is set, but %s would send the token in clear text; use a tls:// URL", d.given[i])
	} else if s := d.tls; i >= 0 && (s.given != nil || s.ca+s.cert+s.crl+s.serverName != "") {
		c.config.Logger.Warn("hillock: TLS settings are given, but the connection is not encrypted; use a tls:// URL", "url", d.given[i].String())
	}
	token, err := c.config.readToken()
	if err != nil {
		return nil, err
	}
	return d, checkToken(token)
}

func (d *dialer) shunsTCP() bool {
	return d.c.config.TLS != nil && d.c.config.Token+d.c.config.TokenFile != ""
}

func (d *dialer) run() {
	c, round, trial := d.c, 0, false
	for todo := slices.Clone(d.given); c.closing.Err() == nil; {
		to := todo[0]
		todo = todo[1:]
		dialTimeout, welcomeTimeout := d.timeouts(to, round, trial)
		a := d.connect(to, dialTimeout, welcomeTimeout)
		if trial && !a.welcomed {
			a = attempt{err: a.err} // the answer may come from a different broker
		}
		trial = false
		if !d.report(to, a, round) {
			return
		}
		switch {
		case a.welcomed:
			round, todo = 0, nil
		case a.canRelay && !d.relayed && d.leader != to:
			d.relayed, trial = true, !d.indirect()
			if trial {
				todo = append([]endpoint{d.leader, to}, todo...)
			}
		case a.redirect:
			moveToFront(todo, d.leader)
		}
		if len(todo) == 0 {
			todo = d.nextRound(to, a, round)
			longest := 5 * time.Second
			if len(d.learned) > 0 {
				longest = time.Second
			}
			longest = min(longest, 50*time.Millisecond<<min(round, 10))
			sleep(c.closing, min(a.err.RetryAfter, time.Minute)+time.Duration(rand.Int63n(int64(longest))))
			round++
		}
	}
}

// sleep returns false if ctx has ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// report tells the client that a connection has ended, and waits after a refused login. It returns false if the client must stay down.
func (d *dialer) report(to endpoint, a attempt, round int) bool {
	c := d.c
	err := *a.err
	err.Message = to.String() + ": " + err.Message
	c.mu.Lock()
	c.conn, c.trouble = nil, err.Message
	if err.Code == ErrDisplaced && c.over == nil {
		c.over = &err
	}
	if c.connected || c.over != nil {
		c.down(newError(ErrNetwork, "%s", err.Message))
	}
	over := c.over != nil
	c.mu.Unlock()
	if !over && (a.welcomed || round == 3) {
		c.log.Warn("hillock: reconnecting", "error", &err)
	}
	if over || !a.refused {
		return !over
	}
	if d.hadSession && (c.config.TokenFile != "" || d.certificate != "") {
		c.log.Warn("hillock: waiting for the token or certificate file to be replaced", "error", &err, "wait", credentialsGrace)
		if d.credentialsChange(credentialsGrace) {
			return true
		}
	}
	// Operations fail during the pause. It is long because the broker counts each failed login against this address.
	d.setOver(nil, &err)
	pause := min(10*time.Second<<(2*min(d.refusals, 3)), 320*time.Second)
	d.refusals++
	d.credentialsChange(pause - time.Duration(rand.Int63n(int64(pause/2))))
	return d.setOver(&err, nil)
}

// setOver changes c.over unless Close has done so.
func (d *dialer) setOver(from, to *Error) bool {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	if d.c.over != from {
		return false
	}
	if d.c.over = to; to != nil {
		d.c.down(to)
	}
	return true
}

// credentialsChange waits for the token or certificate file to be replaced. A missing or empty file does not count.
func (d *dialer) credentialsChange(within time.Duration) bool {
	for until := time.Now().Add(within); ; {
		token, _ := d.c.config.readToken()
		if orDefault(token, d.tokens.given) != d.tokens.given || orDefault(d.tls.certificateStamp(), d.certificate) != d.certificate {
			return true
		}
		if time.Now().After(until) || !sleep(d.c.closing, 200*time.Millisecond) {
			return false
		}
	}
}

// indirect reports whether the cluster names none of the given endpoints. They are then likely to be a load balancer, and the
// cluster's own addresses may be unreachable from here.
func (d *dialer) indirect() bool {
	return len(d.learned) > 0 && !slices.ContainsFunc(d.given, func(e endpoint) bool { return slices.Contains(d.learned, e) })
}

func moveToFront(list []endpoint, e endpoint) {
	if i := slices.Index(list, e); i > 0 {
		copy(list[1:], list[:i])
		list[0] = e
	}
}

// nextRound returns the endpoints to try: the leader first, and the one that was just lost last.
func (d *dialer) nextRound(last endpoint, a attempt, round int) []endpoint {
	list := slices.Clone(d.given)
	direct := !d.indirect() || (a.redirect && !a.canRelay)
	for i, e := range d.learned {
		if !slices.Contains(list, e) && (direct || (round > 0 && i == (round-1)%len(d.learned))) {
			list = append(list, e)
		}
	}
	if i := slices.Index(list, last); a.welcomed && i >= 0 {
		list = append(slices.Delete(list, i, i+1), last)
	}
	if direct {
		moveToFront(list, d.leader)
	}
	return list
}

// timeouts returns the time to connect, and the time for the broker's first answer. The waits for silent nodes add up, so they are
// short while there are other nodes to try. A node without a leader answers after 2 s.
func (d *dialer) timeouts(to endpoint, round int, trial bool) (dial, welcome time.Duration) {
	several := len(d.given)+len(d.learned) > 1
	switch {
	case trial:
		return 300 * time.Millisecond, 700 * time.Millisecond
	case several && round == 0 && to != d.leader && !d.indirect():
		return time.Second, time.Second
	case several && round%4 != 3, d.indirect() && !slices.Contains(d.given, to):
		return time.Second, 3500 * time.Millisecond
	}
	return 5 * time.Second, 8 * time.Second
}

// learn takes the cluster's list of nodes. Credentials that were sent over TLS never follow it to a plain connection.
func (d *dialer) learn(from endpoint, nodes string, leaderFirst bool) {
	if nodes == "" {
		return
	}
	d.learned, d.leader = nil, endpoint{}
	for _, text := range strings.SplitN(nodes, ",", 32) {
		if e, err := parseEndpoint(text); err == nil && (e.scheme == "tls" || (e.scheme == "tcp" && from.scheme != "tls" && !d.shunsTCP())) {
			d.learned = append(d.learned, e)
		}
	}
	if leaderFirst && len(d.learned) > 0 {
		d.leader = d.learned[0]
	}
}

func (d *dialer) dial(to endpoint, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.c.closing, timeout)
	defer cancel()
	if to.scheme != "tls" {
		return new(net.Dialer).DialContext(ctx, to.scheme, to.address)
	}
	config, err := d.tls.config(to)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", to.address)
}

// connect makes one connection, and returns when it has ended.
func (d *dialer) connect(to endpoint, dialTimeout, welcomeTimeout time.Duration) attempt {
	c := d.c
	d.tokens.refresh(&c.config)
	d.certificate = d.tls.certificateStamp()
	socket, err := d.dial(to, dialTimeout)
	if err != nil {
		return d.failedHandshake(to, err)
	}
	defer socket.Close()
	for {
		conn := newConnection(c.closing, socket)
		a := d.converse(conn, to, welcomeTimeout)
		if conn.end(nil); !conn.kept.Load() || socket.SetWriteDeadline(time.Time{}) != nil {
			return a
		}
		c.log.Debug("hillock: the leader is changing", "url", to.String())
		c.mu.Lock()
		c.conn, c.trouble = nil, to.String()+": "+a.err.Message
		c.down(newError(ErrNetwork, "%s", c.trouble))
		c.mu.Unlock()
		d.relayed, welcomeTimeout = true, keptTimeout
		d.tokens.refresh(&c.config)
	}
}

// converse uses a socket from its HELLO to its end, or to a GOODBYE that keeps it open.
func (d *dialer) converse(conn *connection, to endpoint, welcomeTimeout time.Duration) attempt {
	c := d.c
	welcome, a := d.handshake(conn, to, welcomeTimeout)
	if welcome == nil {
		return a
	}
	d.hadSession, d.relayed, d.refusals = true, false, 0
	c.log.Debug("hillock: connected", "url", to.String())
	c.mu.Lock()
	if over := c.over; over != nil {
		c.mu.Unlock()
		return attempt{err: over}
	}
	c.up(conn, welcome)
	c.mu.Unlock()
	renewed := make(chan tokens, 1)
	go func(current tokens) { renewed <- c.renewCredentials(conn.ctx, welcome, current) }(d.tokens)
	heartbeat := time.Duration(welcome.HeartbeatMs) * time.Millisecond
	why := c.serve(conn, heartbeat, func(nodes string, leaderFirst bool) { d.learn(to, nodes, leaderFirst) })
	d.tokens = <-renewed
	return attempt{err: why, welcomed: true}
}

func (d *dialer) failedHandshake(to endpoint, err error) attempt {
	var untrusted *tls.CertificateVerificationError
	var alert *net.OpError
	if errors.As(err, &untrusted) {
		return attempt{err: newError(ErrPermission, "%w", err), refused: !d.hadSession && slices.Contains(d.given, to)}
	}
	if errors.As(err, &alert) && alert.Op == "remote error" && strings.Contains(err.Error(), "certificate") {
		return attempt{err: newError(ErrPermission, "%w", err), refused: true}
	}
	return attempt{err: connectionError(err)}
}

// handshake returns the WELCOME, or else why there is none.
func (d *dialer) handshake(conn *connection, to endpoint, timeout time.Duration) (*wire.Welcome, attempt) {
	config := &d.c.config
	hello := wire.Hello{
		Versions: []uint16{1}, Features: features, Session: d.c.session[:], Resume: d.hadSession, Token: d.tokens.renewed,
		Principal: config.Principal, Client: config.Name, Vnet: config.Namespace, Identity: config.Identity, Force: config.Force,
		Release: "hillock for Go " + Version,
	}
	if host, err := os.Hostname(); err == nil {
		hello.Host, hello.Pid = host, uint32(os.Getpid())
	}
	if d.c.drained.Load() {
		hello.Features |= wire.FeatureDrained
	}
	if !d.relayed && to.scheme != "unix" {
		hello.URL = to.String()
	}
	ctx, cancel := context.WithTimeout(conn.ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	_, writeErr := conn.Write(wire.AppendFrame(nil, wire.FrameKindHello, 0, &hello))
	f, err := conn.frames.Next()
	if !stop() {
		return nil, attempt{err: newError(ErrNetwork, "no answer within %s", timeout)}
	}
	if err != nil {
		return nil, d.failedHandshake(to, errors.Join(err, writeErr))
	}
	given := slices.Contains(d.given, to)
	switch m := f.Message.(type) {
	case *wire.Welcome:
		if m.Version != 1 || m.HeartbeatMs == 0 || m.PayloadMax == 0 || m.WindowMax == 0 {
			return nil, attempt{err: newError(ErrMalformed, "invalid WELCOME from the broker: its version or its limits are missing")}
		}
		if !given && d.learnedStore != 0 && d.learnedStore != m.Store {
			return nil, attempt{err: newError(ErrNetwork, "the cluster advertises this address, but a different broker answers there")}
		}
		if err := checkPrincipal(config.Principal, m.Principal); err != nil {
			return nil, attempt{err: err, refused: true}
		}
		d.learn(to, m.Nodes, false)
		d.learnedStore = m.Store
		return m, attempt{}
	case *wire.Error:
		if d.learn(to, m.Nodes, true); given && m.Nodes != "" {
			d.learnedStore = m.Store
		}
		refused := refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
		a := attempt{err: refused, redirect: m.Nodes != "" && d.leader != endpoint{}}
		a.canRelay = a.redirect && m.Store != 0
		if a.err.Code == ErrResourceExhausted && m.Item == 1 {
			a.err.Code, a.err.Message = ErrPermission, "the token is not accepted; "+m.Text
		}
		a.refused = slices.Contains([]Code{ErrPermission, ErrVersion, ErrInvalidInput, ErrTooBig}, a.err.Code)
		return nil, a
	case *wire.Goodbye:
		d.learn(to, m.Nodes, true)
		return nil, attempt{err: refusal(m.Code, m.Text, m.RetryAfterMs)}
	}
	return nil, attempt{err: newError(ErrMalformed, "the broker has sent %s instead of WELCOME", f.Kind)}
}

// checkPrincipal compares the session's principal with the chosen one, because a broker up to 0.4.0 ignores the choice.
func checkPrincipal(chosen, actual string) *Error {
	switch {
	case chosen == "" || chosen == actual:
		return nil
	case actual == "":
		return newError(ErrPermission, "cannot log in as %q: the broker has given this session no principal", chosen)
	}
	return newError(ErrPermission, "cannot log in as %q: the broker has chosen %q, and choosing needs version 0.5.0 or later", chosen, actual)
}
