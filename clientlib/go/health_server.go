// The HTTP server for the health probes, which all workers of a process share. It does without net/http, to keep programs small.

package hillock

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	healthVariable  = "HILLOCK_HEALTH_LISTEN"
	probeBytesMax   = 8192
	probeClientsMax = 32
	probeTimeout    = 5 * time.Second
)

// healthServer listens while it has checks. Its mutex is never held while Client.mu is taken.
type healthServer struct {
	mu       sync.Mutex
	listener net.Listener
	checks   []*healthCheck
	clients  []net.Conn // the oldest first
}

var probes healthServer

// watch adds a worker to the probes, if they are turned on, until the returned function is called. It is called without Client.mu.
func (s *healthServer) watch(w *Worker) (unwatch func(), err error) {
	address := os.Getenv(healthVariable)
	if address == "" {
		return func() {}, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil {
		if s.listener, err = listenForProbes(address); err != nil {
			return nil, err
		}
		go s.accept(s.listener)
	}

	check := &healthCheck{w: w, last: health{unready: notConnected}}
	s.checks = append(s.checks, check)
	return sync.OnceFunc(func() { s.remove(check) }), nil
}

func (s *healthServer) remove(check *healthCheck) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checks = slices.DeleteFunc(s.checks, func(other *healthCheck) bool { return other == check })
	if len(s.checks) > 0 {
		return
	}

	s.listener.Close()
	for _, client := range s.clients {
		client.Close()
	}
	s.listener, s.clients = nil, nil
}

func listenForProbes(address string) (net.Listener, error) {
	_, port, splitErr := net.SplitHostPort(address)
	number, portErr := strconv.ParseUint(port, 10, 16)
	if splitErr != nil || portErr != nil || number == 0 {
		return nil, newError(ErrInvalidInput, "%s must be HOST:PORT, [IPV6]:PORT or :PORT, not %q", healthVariable, address)
	}

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, newError(ErrInvalidInput, "%s: %w", healthVariable, err)
	}
	return listener, nil
}

func (s *healthServer) accept(listener net.Listener) {
	for {
		client, err := listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // the process may be out of file descriptors for a moment
			time.Sleep(100 * time.Millisecond)
		default:
			s.admit(client)
			go s.answer(client)
		}
	}
}

// admit drops the oldest client if there are too many. A real probe takes milliseconds, so that one is not a probe.
func (s *healthServer) admit(client net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients = append(s.clients, client)
	if len(s.clients) > probeClientsMax {
		s.clients[0].Close()
		s.clients = s.clients[1:]
	}
}

func (s *healthServer) dismiss(client net.Conn) {
	client.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients = slices.DeleteFunc(s.clients, func(other net.Conn) bool { return other == client })
}

func (s *healthServer) answer(client net.Conn) {
	defer s.dismiss(client)
	if client.SetDeadline(time.Now().Add(probeTimeout)) != nil {
		return
	}

	method, path := readProbe(client)
	status, text := s.respond(path)
	body := text + "\n"
	response := fmt.Sprintf("HTTP/1.1 %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n", status, len(body))
	if method != "HEAD" {
		response += body
	}
	_, _ = io.WriteString(client, response)
}

// readProbe also reads the headers, because closing a socket with unread bytes resets the connection.
func readProbe(client io.Reader) (method, path string) {
	lines := bufio.NewScanner(io.LimitReader(client, probeBytesMax))
	lines.Scan()
	method, target, _ := strings.Cut(lines.Text(), " ")
	target, _, _ = strings.Cut(target, " ")
	path, _, _ = strings.Cut(target, "?")

	for lines.Text() != "" && lines.Scan() {
	}
	return method, path
}

func (s *healthServer) respond(path string) (status, text string) {
	if path != "/healthz" && path != "/readyz" {
		return "404 Not Found", "not found"
	}

	all := s.health()
	reason, well := all.broken, "ok"
	if path == "/readyz" {
		reason, well = orDefault(all.broken, all.unready), "ready"
	}
	if reason != "" {
		return "503 Service Unavailable", reason
	}
	return "200 OK", well
}

// health has the first reason of each kind that any worker gives.
func (s *healthServer) health() (all health) {
	s.mu.Lock()
	checks := slices.Clone(s.checks)
	s.mu.Unlock()
	if len(checks) == 0 { // the last worker has stopped during this probe
		return health{unready: stopping}
	}

	for _, check := range checks {
		one := check.run()
		all = health{orDefault(all.broken, one.broken), orDefault(all.unready, one.unready)}
	}
	return all
}
