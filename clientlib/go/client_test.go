// Tests of connections: configuration, credentials, TLS, bad frames, and closing.

package hillock

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	mathrand "math/rand"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"hillock.invalid/hillock/hillocktest"
	"hillock.invalid/hillock/internal/wire"
)

func TestInvalidConfigurationsNameTheirCause(t *testing.T) {
	for message, config := range map[string]Config{
		`invalid URL "localhost:1"`:    {URL: "localhost:1"},
		`invalid URL "...@host"`:       {URL: "tcp://user:secret@host"},
		`invalid URL "tcp://h:70000"`:  {URL: "tcp://h:70000"},
		`invalid URL "unix://missing"`: {URL: "unix:///a, unix://missing"},
		"find://":                      {URL: "find://name"},
		"cannot read the token":        {URL: "unix:///a", TokenFile: filepath.Join(t.TempDir(), "missing")},
		"not both":                     {URL: "unix:///a", Token: "a", TokenFile: "b"},
		"negative":                     {URL: "unix:///a", Timeout: -1},
	} {
		_, err := NewClient(config)
		failsWith(t, err, message)
	}
	same(t, got(parseEndpoint("tls://[::1]/"))(t).String(), "tls://[::1]:4334")
	_, err := Connect(context.Background(), Config{URL: "unix://" + filepath.Join(t.TempDir(), "s"), Timeout: time.Millisecond, Logger: quiet})
	failsWith(t, err, ErrTimeout, context.DeadlineExceeded)
}

func TestCredentials(t *testing.T) {
	ctx, broker, first := withBroker(t)
	var reply struct{ Specs []struct{ Secret string } }
	admin := map[string]any{"Name": "ops", "Spec": map[string]bool{"Admin": true, "WithToken": true}}
	succeeds(t, first.Request(ctx, "principal add", admin, &reply))
	first.Close()
	token, file := reply.Specs[0].Secret, filepath.Join(t.TempDir(), "token")
	_, err := Connect(ctx, Config{URL: broker.URL(), Token: "wrong", Logger: quiet})
	failsWith(t, err, ErrPermission, broker.URL())

	// A client whose token is refused fails its operations, and recovers when the file is replaced.
	succeeds(t, os.WriteFile(file, []byte("wrong"), 0o600))
	t.Setenv("HILLOCK_URL", broker.URL())
	t.Setenv("HILLOCK_TOKEN_FILE", file)
	c := got(NewClient(Config{Logger: quiet, Identity: "only"}))(t)
	defer c.Close()
	kind := typeOf[int, string](t)
	_, err = kind.Submit(ctx, c, 0)
	failsWith(t, err, ErrPermission, ErrNotSubmitted)
	utf16 := "\xff\xfe" + strings.Join(strings.Split("token: "+token+"\r\n", ""), "\x00") + "\x00"
	succeeds(t, os.WriteFile(file+".new", []byte(utf16), 0o600))
	succeeds(t, os.Rename(file+".new", file))
	eventually(t, "the client is connected", c.Connected)
	w := serveWith(t, c, kind, HandlerOptions{}, func(_ context.Context, job *Job, _ int) (string, error) { return job.Principal(), nil })
	same(t, got(got(kind.Submit(ctx, c, 0))(t).Result(ctx))(t), "ops")

	connectWith(t, Config{Token: token, Identity: "only", Force: true})
	receive(t, w.Done())
	failsWith(t, w.Stop(ctx), ErrDisplaced)
}

// writeCertificate writes a self-signed certificate for 127.0.0.1, its key, and two revocation lists: "empty" and "revoked".
func writeCertificate(t *testing.T) (folder string, roots *x509.CertPool) {
	folder, roots = t.TempDir(), x509.NewCertPool()
	write := func(name, kind string, der []byte) {
		succeeds(t, os.WriteFile(filepath.Join(folder, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	key, from, until := got(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t), time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(7), Subject: pkix.Name{CommonName: "test"}, NotBefore: from, NotAfter: until, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	certificate := got(x509.ParseCertificate(got(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(t)))(t)
	roots.AddCert(certificate)
	write("cert", "CERTIFICATE", certificate.Raw)
	write("key", "PRIVATE KEY", got(x509.MarshalPKCS8PrivateKey(key))(t))
	revoked := []x509.RevocationListEntry{{SerialNumber: big.NewInt(7), RevocationTime: from}}
	for name, entries := range map[string][]x509.RevocationListEntry{"empty": nil, "revoked": revoked} {
		list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: from, NextUpdate: until, RevokedCertificateEntries: entries}
		write(name, "X509 CRL", got(x509.CreateRevocationList(rand.Reader, list, certificate, key))(t))
	}
	return folder, roots
}

func TestTLSAndUnixSockets(t *testing.T) {
	folder, roots := writeCertificate(t)
	cert, key, socket := filepath.Join(folder, "cert"), filepath.Join(folder, "key"), "unix://"+filepath.Join(folder, "s")
	args := hillocktest.WithArgs("--tls-ca", cert, "--tls-verify", "required", "--listen", socket)
	broker := hillocktest.Start(t, hillocktest.WithTLS(cert, key), args)
	ctx, kind := testContext(t), typeOf[int, int](t)
	refused := func(config *tls.Config, targets ...any) {
		t.Helper()
		_, err := Connect(ctx, Config{URL: broker.URL(), TLS: config, Logger: quiet})
		failsWith(t, err, targets...)
	}
	refused(&tls.Config{RootCAs: x509.NewCertPool()}, ErrPermission, "unknown authority")
	refused(&tls.Config{RootCAs: roots}, ErrPermission, "certificate required")
	for name, value := range map[string]string{"CA": cert, "CERT": cert, "KEY": key, "CRL": filepath.Join(folder, "empty")} {
		t.Setenv("HILLOCK_TLS_"+name, value)
	}
	serveWith(t, connect(t, socket), kind, HandlerOptions{}, identity[int])
	same(t, got(got(kind.Submit(ctx, connect(t, broker.URL()), 5))(t).Result(ctx))(t), 5)
	t.Setenv("HILLOCK_TLS_CRL", filepath.Join(folder, "revoked"))
	refused(nil, ErrPermission, "revoked")
	t.Setenv("HILLOCK_TLS_SERVER_NAME", "other.invalid")
	refused(nil, ErrPermission, "other.invalid")
	t.Setenv("HILLOCK_TLS_CA", key)
	refused(nil, ErrInvalidInput, "HILLOCK_TLS_CA")
}

// peer returns the URL of a fake broker, which passes each connection and its HELLO to the test.
func peer(t *testing.T) (url string, accepted <-chan peerConnection) {
	listener, connections := got(net.Listen("tcp", "127.0.0.1:0"))(t), make(chan peerConnection, 1000)
	var accepting sync.WaitGroup
	accepting.Add(1)
	go func() {
		defer accepting.Done()
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			frames := wire.NewReader(conn)
			if f, err := frames.Next(); err == nil {
				connections <- peerConnection{conn, frames, f.Message.(*wire.Hello)}
			}
		}
	}()
	t.Cleanup(func() {
		listener.Close()
		accepting.Wait()
	})
	return "tcp://" + listener.Addr().String(), connections
}

type peerConnection struct {
	net.Conn
	frames *wire.Reader
	hello  *wire.Hello
}

func frame(kind wire.FrameKind, m wire.Table, payloads ...[]byte) []byte {
	return wire.AppendFrame(nil, kind, 0, m, payloads...)
}

// welcome answers connections until one is still open and shows, with a PONG, that the client uses it.
func welcome(t *testing.T, accepted <-chan peerConnection, store uint64) peerConnection {
	for {
		p := receive(t, accepted)
		m := wire.Welcome{Version: 1, Features: features, HeartbeatMs: 60000, PayloadMax: 1 << 20, WindowMax: 100, Store: store}
		_, _ = p.Write(append(frame(wire.FrameKindWelcome, &m), frame(wire.FrameKindPing, &wire.Ping{})...))
		for f, err := p.frames.Next(); err == nil; f, err = p.frames.Next() {
			if f.Kind == wire.FrameKindServe {
				_, _ = p.Write(wire.AppendFrame(nil, wire.FrameKindReply, f.Correlation, &wire.Reply{}))
			} else if f.Kind == wire.FrameKindPong {
				return p
			}
		}
	}
}

// logLines gets one value for each line that a client logs.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default:
	}
	return len(line), nil
}

func (l logLines) expect(t *testing.T, text string) {
	t.Helper()
	for !strings.Contains(receive(t, l), text) {
	}
}

func peerClient(t *testing.T, url string) (*Client, logLines) {
	lines := make(logLines, 1000)
	c := got(NewClient(Config{URL: url, Logger: slog.New(slog.NewTextHandler(lines, nil)), Timeout: time.Minute}))(t)
	t.Cleanup(func() { c.Close() })
	return c, lines
}

func TestBadFramesCauseAnErrorAndAReconnect(t *testing.T) {
	url, accepted := peer(t)
	c, log := peerClient(t, url)
	corrupt := frame(wire.FrameKindResults, &wire.Results{Items: []wire.ResultItem{{Task: 1, Size: 8}}}, []byte("12345678"))
	corrupt[len(corrupt)-1]++
	p := welcome(t, accepted, 1)
	for message, data := range map[string][]byte{
		"over the limit":       []byte("HTTP/1.1 400 Bad Request\r\n\r\n"),
		"invalid frame header": {7, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"invalid frame from":   {8, 0, 0, 0, 34, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 255, 255, 255, 127, 0, 0, 0, 0},
		"checksum":             corrupt,
		"bytes of payload":     frame(wire.FrameKindResults, &wire.Results{Items: []wire.ResultItem{{Task: 1, Size: 1 << 31}}}),
		"invalid INVOKE":       frame(wire.FrameKindInvoke, &wire.Invoke{Head: []byte{1, 2, 3}, Items: []wire.InvokeItem{{Call: 1}}}),
	} {
		got(p.Write(data))(t)
		log.expect(t, message)
		p = welcome(t, accepted, 1)
		same(t, p.hello.Resume, true)
	}
	waiting := make(chan error)
	go func() {
		_, err := typeOf[int, int](t).Task(c, 1).Result(testContext(t))
		waiting <- err
	}()
	eventually(t, "the client waits", locked(c, func() bool { return len(c.results.waiters) == 1 }))
	p.Close()
	got(receive(t, accepted).Write(frame(wire.FrameKindWelcome, &wire.Welcome{Version: 1})))(t) // a heartbeat of 0 must not reach a ticker
	p = welcome(t, accepted, 2)
	failsWith(t, receive(t, waiting), ErrNotFound, "data was replaced")
	p.Close()
}

// The frames are valid, but make no sense in this session. Small numbers make them hit the client's tasks and registrations.
func TestSenselessFramesDoNoHarm(t *testing.T) {
	url, accepted := peer(t)
	c, _ := peerClient(t, url)
	ctx, random := testContext(t), mathrand.New(mathrand.NewSource(1))
	w := NewWorker(c, WorkerOptions{})
	w.hungAfter = time.Millisecond
	Define[Raw, Raw]("a", WithQueue("q")).Handle(w, func(ctx context.Context, job *Job, _ Raw) (Raw, error) {
		job.Progress(1, "")
		return nil, job.Yield(ctx, 1)
	}, HandlerOptions{Concurrency: 2})
	Define[Raw, Raw]("b").HandleBatch(w, func(context.Context, []BatchItem[Raw, Raw]) error { return RateLimited(1) }, BatchOptions{Size: 2})
	succeeds(t, w.start(ctx))
	p := welcome(t, accepted, 1)
	pong := make(chan struct{}, 1)
	go func() {
		for f, err := p.frames.Next(); err == nil; f, err = p.frames.Next() {
			if f.Kind == wire.FrameKindPong {
				pong <- struct{}{}
			} else if f.Kind == wire.FrameKindServe {
				_, _ = p.Write(wire.AppendFrame(nil, wire.FrameKindReply, f.Correlation, &wire.Reply{}))
			}
		}
	}()
	n := func(limit int) uint32 { return uint32(random.Intn(limit)) }
	codes := []wire.ErrorCode{0, 0, wire.ErrorCodeAgain, wire.ErrorCodeStaleLease, wire.ErrorCodeNotFound, 999}
	for i := 0; i < 3000; i++ {
		ref, code, name := wire.TaskRef{Task: uint64(n(6)), Attempt: n(3)}, codes[n(len(codes))], "abc"[n(3):][:1]
		head := wire.Marshal(&wire.TaskHead{Type: name, Payload: wire.PayloadKind(n(8) / 7)})
		frames := [][]byte{
			frame(wire.FrameKindDeliver, &wire.Deliver{Entry: n(5), Head: head,
				Items: []wire.DeliverItem{{Task: ref.Task, Attempt: ref.Attempt}, {Task: ref.Task, Attempt: 1}}, Yields: []uint32{n(2)}}),
			frame(wire.FrameKindInvoke, &wire.Invoke{Entry: n(5), Stream: n(2) == 0, Head: wire.Marshal(&wire.EventHead{Type: name}),
				Items: []wire.InvokeItem{{Call: ref.Task}}}),
			frame(wire.FrameKindReported, &wire.Reported{Items: []wire.ReportedItem{{Ref: ref, Code: code, Verb: wire.ReportVerb(n(12))}}}),
			frame(wire.FrameKindSignals, &wire.Signals{Items: []wire.SignalItem{{Ref: ref, Signal: []wire.Signal{1, 2, 3, 6, 7, 8, 99}[n(7)]}}}),
			frame(wire.FrameKindCallCancel, &wire.CallCancel{Calls: []uint64{ref.Task}}),
			frame(wire.FrameKindConfirms, &wire.Confirms{Runs: []wire.ConfirmRun{{FirstSeq: -uint64(n(2)), Count: -n(3), Code: code}}}),
			frame(wire.FrameKindResults, &wire.Results{Items: []wire.ResultItem{{Task: ref.Task, Code: code}}, Kinds: []byte{}}),
			frame(wire.FrameKindError, &wire.Error{Code: code, Kind: uint16(wire.FrameKindSubmit) + uint16(n(3))}),
		}
		got(p.Write(frames[n(len(frames))]))(t)
		if i%10 == 9 {
			got(Define[Raw, Raw]("a", WithOrderKey("k")).SubmitAsync(ctx, c, nil))(t)
			got(p.Write(frame(wire.FrameKindPing, &wire.Ping{})))(t)
			receive(t, pong)
		}
	}
	got(p.Write(frame(wire.FrameKindGoodbye, &wire.Goodbye{Code: wire.ErrorCodeDisplaced})))(t)
	receive(t, w.Done())
	failsWith(t, w.Stop(ctx), ErrDisplaced)
	for _, h := range w.handlers {
		same(t, []int{h.held, h.busy, len(h.running)}, []int{0, 0, 0})
	}
}

func nextOfKind[M wire.Table](t *testing.T, p peerConnection) M {
	t.Helper()
	succeeds(t, p.SetReadDeadline(time.Now().Add(time.Minute)))
	for {
		f := got(p.frames.Next())(t)
		if f.Kind == wire.FrameKindServe {
			got(p.Write(wire.AppendFrame(nil, wire.FrameKindReply, f.Correlation, &wire.Reply{})))(t)
		}
		if m, ok := f.Message.(M); ok {
			return m
		}
	}
}

func TestRefusedReportsAndExcessTasks(t *testing.T) {
	url, accepted := peer(t)
	c, log := peerClient(t, url)
	ctx, p, w := testContext(t), welcome(t, accepted, 1), NewWorker(c, WorkerOptions{})
	Define[Raw, Raw]("a").Handle(w, identity[Raw], HandlerOptions{Concurrency: 1})
	succeeds(t, w.start(ctx))
	ref, deliver := wire.TaskRef{Task: 1, Attempt: 1}, wire.Deliver{Head: wire.Marshal(&wire.TaskHead{Type: "a"})}
	deliver.Entry, deliver.Items = nextOfKind[*wire.Serve](t, p).Entries[0].ID, []wire.DeliverItem{{Task: 1, Attempt: 1}}
	got(p.Write(frame(wire.FrameKindDeliver, &deliver)))(t)
	for _, step := range []struct {
		verb   wire.ReportVerb
		answer wire.ErrorCode
	}{
		{wire.ReportVerbStart, 0},
		{wire.ReportVerbComplete, wire.ErrorCodeDiskFull},
		{wire.ReportVerbComplete, wire.ErrorCodeTooBig},
		{wire.ReportVerbFail, 0},
	} {
		items := nextOfKind[*wire.Report](t, p).Items
		same(t, []any{len(items), items[0].Verb}, []any{1, step.verb})
		got(p.Write(frame(wire.FrameKindReported, &wire.Reported{Items: []wire.ReportedItem{{Ref: ref, Verb: step.verb, Code: step.answer}}})))(t)
	}
	deliver.Items = make([]wire.DeliverItem, 1000)
	got(p.Write(frame(wire.FrameKindDeliver, &deliver)))(t)
	log.expect(t, "granted credit")
	succeeds(t, w.Stop(ctx))
}

func TestAcknowledgementsMayBeLateUntilTheWorkerStops(t *testing.T) {
	url, accepted := peer(t)
	c, _ := peerClient(t, url)
	ctx, p, w, proceed := testContext(t), welcome(t, accepted, 1), NewWorker(c, WorkerOptions{}), make(chan Raw, 1)
	Define[Raw, Raw]("a").Handle(w, func(context.Context, *Job, Raw) (Raw, error) { return <-proceed, nil }, HandlerOptions{Concurrency: 1})
	succeeds(t, w.start(ctx))
	deliver := wire.Deliver{Entry: nextOfKind[*wire.Serve](t, p).Entries[0].ID, Head: wire.Marshal(&wire.TaskHead{Type: "a"})}
	start := func(task uint64) {
		deliver.Items = []wire.DeliverItem{{Task: task, Attempt: 1}}
		got(p.Write(frame(wire.FrameKindDeliver, &deliver)))(t)
		same(t, nextOfKind[*wire.Report](t, p).Items[0].Verb, wire.ReportVerbStart)
	}
	var acks wire.Reported
	complete := func() (flags uint8) {
		proceed <- nil
		item := nextOfKind[*wire.Report](t, p).Items[0]
		acks.Items = append(acks.Items, wire.ReportedItem{Ref: item.Ref, Verb: wire.ReportVerbComplete})
		return item.Flags
	}
	start(1)
	same(t, complete(), wire.ReportFlagLateAck)
	start(2)
	stopped := make(chan error, 1)
	go func() { stopped <- w.Stop(ctx) }()
	nextOfKind[*wire.Serve](t, p)
	got(p.Write(frame(wire.FrameKindPing, &wire.Ping{})))(t) // its PONG would precede a PING that is only a heartbeat
	same(t, got(p.frames.Next())(t).Kind, wire.FrameKindPing)
	same(t, len(nextOfKind[*wire.Serve](t, p).Entries), 0) // it has left, and now withdraws
	same(t, complete(), 0)
	got(p.Write(frame(wire.FrameKindReported, &acks)))(t)
	succeeds(t, receive(t, stopped))
}

func TestAStopWithoutADeadlineGivesUpOnAnAcknowledgement(t *testing.T) {
	for _, drained := range []bool{false, true} {
		url, accepted := peer(t)
		c, _ := peerClient(t, url)
		p, w, stopped := welcome(t, accepted, 1), NewWorker(c, WorkerOptions{GracePeriod: time.Millisecond}), make(chan error, 1)
		w.stopTimeout = time.Millisecond
		Define[Raw, Raw]("a").Handle(w, func(context.Context, *Job, Raw) (Raw, error) { return nil, nil }, HandlerOptions{Concurrency: 1})
		if drained {
			go func() { stopped <- w.Run(context.Background()) }()
		} else {
			succeeds(t, w.start(testContext(t)))
		}
		deliver := wire.Deliver{Entry: nextOfKind[*wire.Serve](t, p).Entries[0].ID, Head: wire.Marshal(&wire.TaskHead{Type: "a"})}
		deliver.Items = []wire.DeliverItem{{Task: 1, Attempt: 1}}
		got(p.Write(frame(wire.FrameKindDeliver, &deliver)))(t)
		nextOfKind[*wire.Report](t, p)
		if drained {
			got(p.Write(frame(wire.FrameKindSignals, &wire.Signals{Items: []wire.SignalItem{{Signal: wire.SignalDrain}}})))(t)
		} else {
			c.mu.Lock()
			c.config.Timeout = time.Millisecond
			c.mu.Unlock()
			go func() { stopped <- w.Stop(context.Background()) }()
		}
		same(t, errors.Is(receive(t, stopped), ErrTimeout), true)
		_ = p.Close()
	}
}

func TestARedirectLeadsToTheLeader(t *testing.T) {
	follower, atFollower := peer(t)
	leader, atLeader := peer(t)
	peerClient(t, follower)
	p := receive(t, atFollower)
	same(t, p.hello.URL, follower)
	redirect := frame(wire.FrameKindError, &wire.Error{Code: wire.ErrorCodeUnavailable, Fatal: true, Nodes: leader + "," + follower})
	for connected := false; !connected; {
		_, _ = p.Write(redirect)
		select {
		case p = <-atFollower: // the client has given up on an earlier connection
		case p = <-atLeader:
			connected = true
		case <-testContext(t).Done():
			t.Fatal("the client has not followed the redirect")
		}
	}
	same(t, p.hello.URL, leader)

	d := &dialer{}
	d.learn(endpoint{"tls", "a:1"}, "tcp://b:1,unix:///c,tls://d:1", true)
	same(t, d.learned, []endpoint{{"tls", "d:1"}})
}

func TestNoGoroutineIsLeftAfterClose(t *testing.T) {
	broker := hillocktest.Start(t)
	others := func() (stacks []string) {
		buffer := make([]byte, 1<<20)
		for _, stack := range strings.Split(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")[1:] {
			if !strings.Contains(stack, "hillocktest.") && !strings.Contains(stack, "testing.") {
				stacks = append(stacks, stack)
			}
		}
		return stacks
	}
	ctx, c, kind, events := testContext(t), connect(t, broker.URL()), typeOf[int, int](t, WithAttemptTimeout(time.Hour)), make(chan error, 4)
	unconnected, _ := peerClient(t, "unix://"+filepath.Join(t.TempDir(), "s"))
	w := NewWorker(c, WorkerOptions{})
	w.stopTimeout = time.Minute
	kind.Handle(w, untilStopped(events), HandlerOptions{})
	go func() { events <- w.Run(ctx) }()
	task := got(kind.Submit(ctx, c, 0))(t)
	receive(t, events)
	waiting := make(chan error)
	go func() {
		_, err := task.Watch(ctx, func(Update) error { return nil })
		waiting <- err
	}()
	succeeds(t, c.Close())
	succeeds(t, unconnected.Close())
	failsWith(t, receive(t, events), ErrClosed)
	succeeds(t, receive(t, events))
	failsWith(t, receive(t, waiting), ErrClosed)
	defer func() {
		if t.Failed() {
			t.Log(strings.Join(others(), "\n\n"))
		}
	}()
	eventually(t, "all goroutines have exited", func() bool { return len(others()) == 0 })
	again := kind.Task(connect(t, broker.URL()), task.ID)
	same(t, []any{got(again.State(ctx))(t), failedAttempts(t, again)}, []any{StateReady, 0})
}
