// Package hillocktest starts a real Hillock broker for a test.
//
//	func TestResize(t *testing.T) {
//		broker := hillocktest.Start(t)
//		// Connect to broker.URL(). The broker and its data are removed when the test ends.
//	}
//
// The program hillockd is taken from [WithBinary], else from the environment variable HILLOCKD, else from PATH. It runs on Linux only.
//
// To test a handler with durable steps without a broker, and to skip its sleeps, use [hillock.invalid/hillock.TestWorker].
package hillocktest

import (
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// waitLimit limits the wait for a broker to start or stop. It is long because test machines are often overloaded.
const waitLimit = time.Minute

// Broker is a hillockd process that listens on loopback and keeps its data in a temporary directory. URL, Dir and Log may be called from
// any goroutine. Call the other methods from one goroutine at a time.
type Broker struct {
	t       testing.TB // nil for a broker from New
	binary  string
	args    []string
	scheme  string
	url     string
	dir     string
	process *os.Process // nil while the broker is not running
	exited  chan error
}

// Option changes how a broker is started.
type Option func(*Broker)

// WithBinary sets the path of hillockd.
func WithBinary(path string) Option { return func(b *Broker) { b.binary = path } }

// WithArgs adds command-line options of hillockd, such as "--queue-retention", "1h".
func WithArgs(args ...string) Option { return func(b *Broker) { b.args = append(b.args, args...) } }

// WithTLS makes the broker listen on a tls:// URL, with the certificate and key in these PEM files.
func WithTLS(certFile, keyFile string) Option {
	return func(b *Broker) {
		b.scheme = "tls"
		b.args = append(b.args, "--tls-cert", certFile, "--tls-key", keyFile)
	}
}

// Start starts a broker and returns once it accepts connections. It ends the test if the broker cannot start. The broker is closed when
// the test ends, and its log is printed if the test has failed.
func Start(t testing.TB, options ...Option) *Broker {
	t.Helper()
	b, err := New(options...)
	if err != nil {
		t.Fatal(err)
	}
	b.t = t
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of hillockd:\n%s", b.Log())
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// New is [Start] for code that has no testing.TB, such as TestMain. You must call [Broker.Close].
func New(options ...Option) (*Broker, error) {
	b := &Broker{binary: os.Getenv("HILLOCKD"), scheme: "tcp"}
	for _, option := range options {
		option(b)
	}
	if b.binary == "" {
		b.binary = "hillockd"
	}
	var err error
	if b.binary, err = exec.LookPath(b.binary); err != nil {
		return nil, fmt.Errorf("hillocktest: %w; put hillockd on PATH, or set HILLOCKD to its path", err)
	}
	if b.dir, err = os.MkdirTemp("", "hillocktest-"); err != nil {
		return nil, fmt.Errorf("hillocktest: %w", err)
	}
	// The port lies below the range that Linux assigns by itself, so that no other socket is given it during a restart.
	for tries := 0; tries < 20; tries++ {
		b.url = fmt.Sprintf("%s://127.0.0.1:%d", b.scheme, 12000+rand.Intn(20000))
		if err = b.start(); err == nil {
			return b, nil
		}
		if !strings.Contains(err.Error(), "in use") {
			break
		}
	}
	return nil, errors.Join(err, b.Close())
}

// URL returns the broker's address. It stays the same across restarts.
func (b *Broker) URL() string { return b.url }

// Dir returns the temporary directory. The broker's data is in the subdirectory "data", and you may add files of your own beside it.
func (b *Broker) Dir() string { return b.dir }

// Log returns everything that the broker has logged, including its earlier runs.
func (b *Broker) Log() string {
	text, err := os.ReadFile(b.logPath())
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Kill ends the broker with SIGKILL, as a crash would. Its data stays.
func (b *Broker) Kill() { _ = b.end(os.Kill) }

// Stop shuts the broker down with SIGTERM and waits for it. Its data stays. If the broker does not exit cleanly, Stop ends the test, or
// panics for a broker from [New].
func (b *Broker) Stop() { b.must(b.end(syscall.SIGTERM)) }

// Restart kills the broker if it is running, and starts it again with the same data and URL. It fails in the same way as [Broker.Stop].
func (b *Broker) Restart() {
	b.Kill()
	b.must(b.start())
}

// Close kills the broker and removes its directory. You can call it more than once.
func (b *Broker) Close() error {
	b.Kill()
	return os.RemoveAll(b.dir)
}

func (b *Broker) logPath() string { return filepath.Join(b.dir, "hillockd.log") }

func (b *Broker) must(err error) {
	if err != nil && b.t != nil {
		b.t.Fatal(err)
	} else if err != nil {
		panic(err)
	}
}

// start runs the process and waits until it is ready.
func (b *Broker) start() error {
	log, err := os.OpenFile(b.logPath(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("hillocktest: %w", err)
	}
	defer log.Close()
	earlier := len(b.Log())
	cmd := exec.Command(b.binary, append([]string{"--data", filepath.Join(b.dir, "data"), "--listen", b.url}, b.args...)...)
	// Settings of a broker that is installed on this machine must not apply. Small log files make the start quick.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "HILLOCKD_") })
	cmd.Env = append(cmd.Env, "HILLOCKD_SEGMENT_SIZE=16MiB")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, dieWithParent()
	started, exited := make(chan error), make(chan error, 1)
	go func() {
		runtime.LockOSThread() // The signal of dieWithParent is sent when the starting thread ends.
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			exited <- cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("hillocktest: %w", err)
	}
	b.process, b.exited = cmd.Process, exited
	for deadline := time.Now().Add(waitLimit); time.Now().Before(deadline); {
		select {
		case err := <-exited:
			b.process = nil
			return fmt.Errorf("hillocktest: hillockd did not start (%v):\n%s", err, b.Log()[earlier:])
		case <-time.After(5 * time.Millisecond):
		}
		if strings.Contains(b.Log()[earlier:], "ready: listening on") {
			return nil
		}
	}
	b.Kill()
	return fmt.Errorf("hillocktest: hillockd was not ready after %v:\n%s", waitLimit, b.Log()[earlier:])
}

// end sends a signal and waits for the process to exit.
func (b *Broker) end(signal os.Signal) error {
	process := b.process
	if process == nil {
		return nil
	}
	b.process = nil
	_ = process.Signal(signal) // It fails only if the process has already exited, which the exit status shows.
	timer := time.AfterFunc(waitLimit, func() { _ = process.Kill() })
	defer timer.Stop()
	if err := <-b.exited; err != nil {
		return fmt.Errorf("hillocktest: hillockd did not stop cleanly: %w", err)
	}
	return nil
}
