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
	featureSeries          = 1 << 34
	features               = wire.FeatureLaterValues | wire.FeatureKeeps | wire.FeatureServed | wire.FeatureCallCredit | wire.FeatureRepairs |
		wire.FeatureFlow | wire.FeatureStartFirst | wire.FeatureMoves | wire.FeatureSteps | wire.FeatureKeys | featureRepeatedWelcome |
		featureFailureDetails | wire.FeatureReasons | wire.FeatureSteps2 | wire.FeatureSteps3 | wire.FeatureSteps4 |
		wire.FeatureRenew | wire.FeatureFacts | wire.FeatureScratch | wire.FeatureIsolation | featureReceipts

	credentialsGrace = 10 * time.Second // how long a refused token or certificate file has to be replaced before operations fail
	keptTimeout      = 5 * time.Second  // for the last write before the new HELLO, on a connection that its follower has kept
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
	series      uint32 // of the open attempts
	knowsSeries bool   // the last WELCOME came from a cluster that recognizes late attempts
	tokens      tokens
	certificate string
	refusals    int // refused logins since the last session

	todo     []endpoint // the rest of this round
	round    int        // since the last session
	warned   bool       // that the rounds keep failing
	trial    bool       // the next attempt follows a redirect that the client could do without
	attempts attempts
}

// outcome says how one connection has ended.
type outcome struct {
	err      *Error
	welcomed bool
	refused  bool // the credentials or settings are not accepted, so an immediate retry is pointless
	redirect bool // a follower has named the leader
	canRelay bool // that follower could also relay the connection
}

func newDialer(c *Client) (*dialer, error) {
	d := &dialer{c: c, tls: newTLSSource(c.config.TLS), series: rand.Uint32()}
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
	d.todo, d.attempts = slices.Clone(d.given), attempts{advances: make(chan *attempt), answers: make(chan *attempt)}
	defer d.attempts.closeAll(nil)

	for d.c.closing.Err() == nil {
		wait := d.attempts.untilNext()
		if wait <= 0 {
			d.startNext()
			continue
		}

		timer := time.NewTimer(wait)
		select {
		case <-d.c.closing.Done():
		case <-timer.C:
		case at := <-d.attempts.advances:
			d.advanced(at)
		case at := <-d.attempts.answers:
			if !d.answered(at) {
				return
			}
		}
		timer.Stop()
	}
}

func (d *dialer) startNext() {
	if len(d.todo) == 0 {
		d.nextRound(endpoint{}, outcome{})
	}
	at := &attempt{to: d.todo[0], trial: d.trial}
	d.todo, d.trial = d.todo[1:], false
	d.start(at)
}

// start runs an attempt in a goroutine of its own, which shares nothing with the dialer until it has an answer.
func (d *dialer) start(at *attempt) {
	if len(d.attempts.open) == 0 {
		d.series++
	}
	d.tokens.refresh(&d.c.config)
	d.certificate = d.tls.certificateStamp()
	at.tokens, at.certificate, at.hello = d.tokens, d.certificate, d.hello(at.to)
	if at.to.scheme == "tls" && at.socket == nil {
		at.tls, at.err = d.tls.config(at.to)
	}

	isSingle := len(d.given) == 1 && !slices.ContainsFunc(d.learned, func(e endpoint) bool { return e != d.given[0] })
	d.attempts.start(d.c, at, pace{
		single:      isSingle,
		knowsSeries: d.knowsSeries,
		fallback:    d.indirect() && !slices.Contains(d.given, at.to),
	})
}

func (d *dialer) advanced(at *attempt) {
	at.advance()
	mayBeFrozenFallback := at.fallback && at.stage < securedStage // which must not cost the balancer a turn
	if d.trial || mayBeFrozenFallback {
		return
	}

	for _, to := range d.attempts.closeBehind(at) {
		if to != at.to { // the other addresses still have their turn
			d.todo = append([]endpoint{to}, slices.DeleteFunc(d.todo, func(e endpoint) bool { return e == to })...)
		}
	}
}

// answered uses the connection of an attempt to its end, and plans the next attempt. It returns false if the client must stay down.
func (d *dialer) answered(at *attempt) bool {
	if !slices.Contains(d.attempts.open, at) { // it was closed just as it got its answer
		at.closeSocket()
		return true
	}

	a := d.converse(at)
	isNewest := d.attempts.remove(at)
	if at.conn != nil && at.conn.kept.Load() && at.socket.SetWriteDeadline(time.Time{}) == nil {
		d.greetAgain(at, a)
		return true
	}
	at.closeSocket()

	if at.trial && !a.welcomed {
		a = outcome{err: a.err} // the answer may come from a different broker
	}
	if a.refused { // the others show the same credentials, and each failed login counts against this address
		d.attempts.closeAll(nil)
		d.tokens, d.certificate, isNewest = at.tokens, at.certificate, true
	}
	if !d.report(at.to, a) {
		return false
	}

	if isRedirected := d.followRedirect(at.to, a); isRedirected || (isNewest && len(d.todo) > 0) {
		d.attempts.due = time.Now()
	} else if isNewest {
		d.attempts.due = time.Now().Add(min(a.err.RetryAfter, time.Minute) + d.pause())
		d.nextRound(at.to, a)
	}
	return true
}

// followRedirect returns true if the named leader is the next node.
func (d *dialer) followRedirect(from endpoint, a outcome) bool {
	if a.canRelay && !d.relayed && d.leader != from {
		if d.relayed, d.trial = true, !d.indirect(); d.trial {
			d.todo = append([]endpoint{d.leader, from}, d.todo...)
		}
		return d.trial
	}
	if !a.redirect || d.trial || !slices.Contains(d.todo, d.leader) {
		return false
	}
	moveToFront(d.todo, d.leader)
	return true
}

// pause returns the time between a failed round and the next one.
func (d *dialer) pause() time.Duration {
	longest := 5 * time.Second
	if len(d.learned) > 0 || len(d.attempts.open) > 0 { // silent nodes may cost further seconds of the broker's claim_wait
		longest = time.Second
	}
	return time.Duration(rand.Int63n(int64(min(longest, 50*time.Millisecond<<min(d.round, 10)))))
}

// greetAgain sends a new HELLO on a socket that a follower has kept through a change of leader.
func (d *dialer) greetAgain(at *attempt, a outcome) {
	c := d.c
	c.log.Debug("hillock: the leader is changing", "url", at.to.String())
	c.mu.Lock()
	c.conn, c.trouble = nil, at.to.String()+": "+a.err.Message
	c.down(newError(ErrNetwork, "%s", c.trouble))
	c.mu.Unlock()

	d.relayed = true
	d.start(&attempt{to: at.to, socket: at.socket})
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
func (d *dialer) report(to endpoint, a outcome) bool {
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
	isLasting := d.round == 3 || (d.round > 3 && !d.warned) // silent rounds fail later
	d.warned = d.warned || isLasting
	if !over && (a.welcomed || isLasting) {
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

// nextRound lists the endpoints to try: the leader first, and the one that was just lost last.
func (d *dialer) nextRound(last endpoint, a outcome) {
	list, round := slices.Clone(d.given), d.round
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
	d.todo = list
	d.round++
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

// converse takes the answer of an attempt. After a WELCOME it uses the socket to its end, or to a GOODBYE that keeps it open.
func (d *dialer) converse(at *attempt) outcome {
	c, conn, to := d.c, at.conn, at.to
	if conn != nil {
		defer conn.end(nil)
	}
	welcome, a := d.readAnswer(at)
	if welcome == nil {
		return a
	}

	d.attempts.closeAll(at)
	d.tokens, d.certificate = at.tokens, at.certificate // a later attempt may have read newer ones
	d.hadSession, d.relayed, d.refusals = true, false, 0
	d.knowsSeries = welcome.Features&featureSeries != 0
	d.todo, d.round, d.trial, d.warned = nil, 0, false, false
	c.log.Debug("hillock: connected", "url", to.String())
	c.mu.Lock()
	if over := c.over; over != nil {
		c.mu.Unlock()
		return outcome{err: over}
	}
	c.up(conn, welcome)
	c.mu.Unlock()
	renewed := make(chan tokens, 1)
	go func(current tokens) { renewed <- c.renewCredentials(conn.ctx, welcome, current) }(d.tokens)
	heartbeat := time.Duration(welcome.HeartbeatMs) * time.Millisecond
	why := c.serve(conn, heartbeat, func(nodes string, leaderFirst bool) { d.learn(to, nodes, leaderFirst) })
	d.tokens = <-renewed
	return outcome{err: why, welcomed: true}
}

func (d *dialer) failedHandshake(to endpoint, err error) outcome {
	var untrusted *tls.CertificateVerificationError
	var alert *net.OpError
	if errors.As(err, &untrusted) {
		return outcome{err: newError(ErrPermission, "%w", err), refused: !d.hadSession && slices.Contains(d.given, to)}
	}
	if errors.As(err, &alert) && alert.Op == "remote error" && strings.Contains(err.Error(), "certificate") {
		return outcome{err: newError(ErrPermission, "%w", err), refused: true}
	}
	return outcome{err: connectionError(err)}
}

// hello returns the frame that starts an attempt.
func (d *dialer) hello(to endpoint) []byte {
	config := &d.c.config
	hello := wire.Hello{
		Versions: []uint16{1}, Features: features, Session: d.c.session[:], Resume: d.hadSession, Token: d.tokens.renewed,
		Principal: config.Principal, Client: config.Name, Vnet: config.Namespace, Identity: config.Identity, Force: config.Force,
		Release: "hillock for Go " + Version, Series: d.series,
	}
	if host, err := os.Hostname(); err == nil {
		hello.Host, hello.Pid = host, uint32(os.Getpid())
	}
	if config.Timeout >= patientTimeout {
		hello.Features |= featurePatient
	}
	if d.c.drained.Load() {
		hello.Features |= wire.FeatureDrained
	}
	if !d.relayed && to.scheme != "unix" {
		hello.URL = to.String()
	}
	return wire.AppendFrame(nil, wire.FrameKindHello, 0, &hello)
}

// readAnswer returns the WELCOME, or else why there is none.
func (d *dialer) readAnswer(at *attempt) (*wire.Welcome, outcome) {
	config, to, f := &d.c.config, at.to, at.answer
	if at.err != nil {
		return nil, d.failedHandshake(to, at.err)
	}
	given := slices.Contains(d.given, to)
	switch m := f.Message.(type) {
	case *wire.Welcome:
		if m.Version != 1 || m.HeartbeatMs == 0 || m.PayloadMax == 0 || m.WindowMax == 0 {
			return nil, outcome{err: newError(ErrMalformed, "invalid WELCOME from the broker: its version or its limits are missing")}
		}
		if !given && d.learnedStore != 0 && d.learnedStore != m.Store {
			return nil, outcome{err: newError(ErrNetwork, "the cluster advertises this address, but a different broker answers there")}
		}
		if err := checkPrincipal(config.Principal, m.Principal); err != nil {
			return nil, outcome{err: err, refused: true}
		}
		d.learn(to, m.Nodes, false)
		d.learnedStore = m.Store
		return m, outcome{}
	case *wire.Error:
		if d.learn(to, m.Nodes, true); given && m.Nodes != "" {
			d.learnedStore = m.Store
		}
		refused := refusal(m.Code, m.Text, m.RetryAfterMs).because(m.Reason, m.Subject)
		a := outcome{err: refused, redirect: m.Nodes != "" && d.leader != endpoint{}}
		a.canRelay = a.redirect && m.Store != 0
		if a.err.Code == ErrResourceExhausted && m.Item == 1 {
			a.err.Code, a.err.Message = ErrPermission, "the token is not accepted; "+m.Text
		}
		a.refused = slices.Contains([]Code{ErrPermission, ErrVersion, ErrInvalidInput, ErrTooBig}, a.err.Code)
		return nil, a
	case *wire.Goodbye:
		d.learn(to, m.Nodes, true)
		return nil, outcome{err: refusal(m.Code, m.Text, m.RetryAfterMs)}
	}
	return nil, outcome{err: newError(ErrMalformed, "the broker has sent %s instead of WELCOME", f.Kind)}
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
