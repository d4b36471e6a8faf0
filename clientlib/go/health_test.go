// Tests of the health probes.

package hillock

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"hillock.invalid/hillock/internal/wire"
)

// probeAddress is where the workers of a test answer probes.
type probeAddress string

func turnOnProbes(t *testing.T) probeAddress {
	free := got(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer free.Close()
	t.Setenv(healthVariable, free.Addr().String())
	return probeAddress(free.Addr().String())
}

// send returns the whole response, or "" if nothing listens.
func (a probeAddress) send(request string) string {
	conn, err := net.Dial("tcp", string(a))
	if err != nil {
		return ""
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, request)
	response, _ := io.ReadAll(conn)
	return string(response)
}

// get returns the status and the body, as in "200 ok".
func (a probeAddress) get(path string) string {
	head, body, found := strings.Cut(a.send("GET "+path+" HTTP/1.1\r\nHost: pod\r\n\r\n"), "\r\n\r\n")
	if !found {
		return "no answer"
	}
	return strings.Fields(head)[1] + " " + strings.TrimSpace(body)
}

func (a probeAddress) becomes(t *testing.T, liveness, readiness string) {
	t.Helper()
	eventually(t, liveness+" and "+readiness, func() bool { return a.get("/healthz") == liveness && a.get("/readyz") == readiness })
}

func TestProbesFollowTheLifeOfAWorker(t *testing.T) {
	address := turnOnProbes(t)
	url, accepted := peer(t)
	c, _ := peerClient(t, url)
	same(t, address.get("/healthz"), "no answer")

	w, gate := NewWorker(c, WorkerOptions{GracePeriod: time.Hour}), make(chan Raw)
	Define[Raw, Raw]("a").Handle(w, func(context.Context, *Job, Raw) (Raw, error) { return <-gate, nil }, HandlerOptions{})
	ctx, terminate := context.WithCancel(testContext(t))
	defer terminate()
	ran := make(chan error)
	go func() { ran <- w.Run(ctx) }()
	address.becomes(t, "200 ok", "503 not connected to the broker")

	p := receive(t, accepted)
	accept := &wire.Welcome{Version: 1, Features: features, HeartbeatMs: 60000, PayloadMax: 1 << 20, WindowMax: 100, Store: 1}
	got(p.Write(frame(wire.FrameKindWelcome, accept)))(t)
	serve := got(p.frames.Next())(t)
	same(t, address.get("/readyz"), "503 not connected to the broker")
	got(p.Write(wire.AppendFrame(nil, wire.FrameKindReply, serve.Correlation, &wire.Reply{})))(t)
	address.becomes(t, "200 ok", "200 ready")

	s := scriptedWorker{w, p, serve.Message.(*wire.Serve).Entries[0].ID}
	got(s.Write(s.delivery(1)))(t)
	started := nextOfKind[*wire.Report](t, s.peerConnection).Items[0]
	got(s.Write(frame(wire.FrameKindSignals, &wire.Signals{Items: []wire.SignalItem{{Signal: wire.SignalDrain}}})))(t)
	address.becomes(t, "200 ok", "503 draining")
	terminate()
	address.becomes(t, "200 ok", "503 stopping")

	close(gate)
	nextOfKind[*wire.Report](t, s.peerConnection)
	done := wire.ReportedItem{Ref: started.Ref, Verb: wire.ReportVerbComplete}
	got(s.Write(frame(wire.FrameKindReported, &wire.Reported{Items: []wire.ReportedItem{done}})))(t)
	eventually(t, "it has read that", locked(c, func() bool { return w.leases == 0 }))
	s.Close()
	succeeds(t, receive(t, ran))
	same(t, address.get("/healthz"), "no answer")
}

func TestProbes(t *testing.T) {
	ctx, broker, c := withBroker(t)
	address := turnOnProbes(t)
	first := serveWith(t, c, typeOf[int, int](t), HandlerOptions{}, identity[int])

	t.Run("http", func(t *testing.T) {
		const head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 6\r\nConnection: close\r\n\r\n"
		same(t, address.send("HEAD /readyz HTTP/1.1\r\n\r\n"), head)
		same(t, address.send("GET /readyz?verbose=1 HTTP/1.0\n\n"), head+"ready\n")
		same(t, address.get("/"), "404 not found")
	})

	t.Run("bad_clients_do_no_harm", func(t *testing.T) {
		for i := 0; i < 2*probeClientsMax; i++ {
			defer got(net.Dial("tcp", string(address)))(t).Close()
		}
		address.send("\x00\xff\r\n\r\n")
		address.send("GET /" + strings.Repeat("x", 1<<20))
		same(t, address.get("/healthz"), "200 ok")
	})

	t.Run("one_hung_handler_fails_both", func(t *testing.T) {
		kind, w, gate := typeOf[int, int](t), NewWorker(c, WorkerOptions{}), make(chan int)
		w.hungAfter = time.Millisecond
		kind.Handle(w, func(context.Context, *Job, int) (int, error) { return <-gate, nil }, HandlerOptions{})
		startWorker(t, w)
		got(kind.Submit(ctx, c, 0, WithAttemptTimeout(50*time.Millisecond), WithMaxAttempts(1)))(t)
		const hung = "503 a handler has not returned after its attempt ended"
		address.becomes(t, hung, hung)

		close(gate)
		address.becomes(t, "200 ok", "200 ready")
		succeeds(t, w.Stop(ctx))
		address.becomes(t, "200 ok", "200 ready")
	})

	t.Run("a_worker_that_fails_to_start_does_not_count", func(t *testing.T) {
		silent, _ := peer(t)
		unconnected, _ := peerClient(t, silent)
		w := NewWorker(unconnected, WorkerOptions{})
		typeOf[int, int](t).Handle(w, identity[int], HandlerOptions{})
		failsWith(t, w.Start(ended()), ErrCancelled)
		failsWith(t, first.Start(ctx), ErrWrongState)
		address.becomes(t, "200 ok", "200 ready")
	})

	t.Run("an_outage_fails_only_readiness", func(t *testing.T) {
		broker.Kill()
		address.becomes(t, "200 ok", "503 not connected to the broker")
		broker.Restart()
		address.becomes(t, "200 ok", "200 ready")
	})

	t.Run("blocked_heartbeats_fail_after_a_minute", func(t *testing.T) {
		c.mu.Lock()
		defer c.mu.Unlock()
		same(t, address.get("/healthz"), "200 ok")

		probes.mu.Lock()
		check := probes.checks[0]
		probes.mu.Unlock()
		check.mu.Lock()
		check.since = check.since.Add(-blockedAfter)
		check.mu.Unlock()
		same(t, address.get("/healthz"), "503 the code that sends heartbeats has not run for 60 s")
	})

	succeeds(t, c.Close())
	same(t, address.get("/healthz"), "no answer")

	t.Run("a_bad_address_fails_the_start", func(t *testing.T) {
		c, taken := connect(t, broker.URL()), got(net.Listen("tcp", "127.0.0.1:0"))(t)
		defer taken.Close()
		for value, cause := range map[string]string{
			"8080": "HOST:PORT", ":0": "HOST:PORT", ":http": "HOST:PORT", ":70000": "HOST:PORT", "::1:80": "HOST:PORT",
			taken.Addr().String(): "in use",
		} {
			t.Setenv(healthVariable, value)
			w := NewWorker(c, WorkerOptions{})
			typeOf[int, int](t).Handle(w, identity[int], HandlerOptions{})
			failsWith(t, w.Run(ctx), ErrInvalidInput, healthVariable, cause)
		}
	})
}
