// The settings of a client, and their defaults from the environment.

package hillock

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Version is the release of this library.
const Version = "0.7.0"

// Config holds the settings of a Client. The zero value takes them from the environment.
type Config struct {
	// URL is tcp://HOST[:PORT], tls://HOST[:PORT] or unix:///PATH. For a cluster, separate several URLs with commas.
	// Default: HILLOCK_URL, or else tcp://127.0.0.1:4333.
	URL string

	// Token is the secret to log in with. The client renews an access token before it expires.
	// Default: the content of TokenFile, or else HILLOCK_TOKEN.
	Token string

	// TokenFile holds the token. A new token in the file renews the open session, so you can rotate it without a restart.
	// Default: HILLOCK_TOKEN_FILE.
	TokenFile string

	// Principal is the principal to log in as, if a JWT matches several. Default: HILLOCK_PRINCIPAL, or else the best match.
	Principal string

	// Namespace is the namespace to work in. Default: HILLOCK_VNET, or else the principal's default namespace.
	Namespace string

	// Name is the client's name in `hillock worker ls`. Default: the name of the program.
	Name string

	// Identity is a name that only one session can have at a time. Default: none.
	Identity string

	// Force takes the Identity from the session that has it.
	Force bool

	// TLS configures tls:// connections. Default: built from HILLOCK_TLS_CA, HILLOCK_TLS_CERT, HILLOCK_TLS_KEY, HILLOCK_TLS_CRL and
	// HILLOCK_TLS_SERVER_NAME. Their files are read again for each connection. If you set TLS and have a token, a tcp:// URL is refused.
	TLS *tls.Config

	// Timeout limits an operation whose context has no deadline. It does not limit the wait for a task's result, and does
	// not end a transfer that makes progress. Default: 30 s.
	Timeout time.Duration

	// MaxPending is the number of unconfirmed tasks at which further submissions wait. They also wait while the unconfirmed payloads
	// exceed 64 MiB. Default: 65,536.
	MaxPending int

	// AlwaysUpload uploads large payloads without hashing them first. That saves CPU time if they never repeat, but sends content that
	// the broker already has.
	AlwaysUpload bool

	// Logger gets connection problems and the failures of handlers. Default: slog.Default().
	Logger *slog.Logger

	// InjectTrace returns the W3C traceparent and tracestate of the span in ctx, which tasks and calls then carry to their worker.
	// If it is nil or returns "", a task that you submit from a handler continues the trace of the running task.
	InjectTrace func(ctx context.Context) (traceparent, tracestate string)
}

func orDefault[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}

func (c Config) withDefaults() (Config, error) {
	if c.Timeout < 0 || c.MaxPending < 0 {
		return c, newError(ErrInvalidInput, "Config.Timeout and Config.MaxPending cannot be negative")
	}
	if c.Token != "" && c.TokenFile != "" {
		return c, newError(ErrInvalidInput, "set either Config.Token or Config.TokenFile, not both")
	}
	if c.Token == "" {
		c.TokenFile = orDefault(c.TokenFile, os.Getenv("HILLOCK_TOKEN_FILE"))
		c.Token = os.Getenv("HILLOCK_TOKEN")
	}
	c.URL = orDefault(c.URL, orDefault(os.Getenv("HILLOCK_URL"), "tcp://127.0.0.1:4333"))
	c.Principal = orDefault(c.Principal, os.Getenv("HILLOCK_PRINCIPAL"))
	c.Namespace = orDefault(c.Namespace, os.Getenv("HILLOCK_VNET"))
	c.Name = orDefault(c.Name, filepath.Base(os.Args[0]))
	c.Timeout = orDefault(c.Timeout, 30*time.Second)
	c.MaxPending = orDefault(c.MaxPending, 65536)
	c.Logger = orDefault(c.Logger, slog.Default())
	return c, nil
}

const (
	tokenMax     = 15 << 10
	tokenFileMax = 64 << 10
)

var (
	tokenPattern = regexp.MustCompile(`hl[ka]1_[0-9a-f_]*`)
	jwtPattern   = regexp.MustCompile(`^eyJ[\w.~-]*\.`)
)

// checkToken refuses a token that no broker would accept.
func checkToken(token string) error {
	if len(token) > tokenMax {
		return newError(ErrInvalidInput, "the token is longer than %d bytes", tokenMax)
	}
	return nil
}

// readToken accepts the bare secret, or the whole output of the command that created it, in UTF-8 or UTF-16.
func (c *Config) readToken() (string, error) {
	text := c.Token
	if c.TokenFile != "" {
		file, err := os.Open(c.TokenFile)
		if err != nil {
			return "", newError(ErrInvalidInput, "cannot read the token: %w", err)
		}
		defer file.Close()
		data, err := io.ReadAll(io.LimitReader(file, tokenFileMax))
		if err != nil {
			return "", newError(ErrInvalidInput, "cannot read the token: %w", err)
		}
		text = strings.NewReplacer("\x00", "", "\ufeff", "").Replace(strings.ToValidUTF8(string(data), ""))
	}

	text = strings.TrimSpace(text)
	if jwtPattern.MatchString(text) { // it can contain the prefix of the broker's own tokens by chance
		return text, nil
	}
	return orDefault(tokenPattern.FindString(text), text), nil
}

// endpoint is a parsed broker URL. Its String is the form in which the nodes of a cluster name each other.
type endpoint struct{ scheme, address string }

func (e endpoint) String() string { return e.scheme + "://" + e.address }

func parseEndpoint(text string) (endpoint, error) {
	text = strings.TrimSpace(text)
	if path, ok := strings.CutPrefix(text, "unix://"); ok && (strings.HasPrefix(path, "/") || filepath.IsAbs(path)) {
		return endpoint{"unix", path}, nil
	}
	if u, err := url.Parse(text); err == nil && u.Hostname() != "" && u.User == nil && u.RawQuery == "" && len(u.Path) <= 1 {
		defaultPort := map[string]string{"tcp": "4333", "tls": "4334"}[u.Scheme]
		port := orDefault(u.Port(), defaultPort)
		if _, err := strconv.ParseUint(port, 10, 16); err == nil && defaultPort != "" {
			return endpoint{u.Scheme, net.JoinHostPort(u.Hostname(), port)}, nil
		}
	}
	if strings.HasPrefix(text, "find://") {
		return endpoint{}, newError(ErrUnsupported, "the Go library cannot search for a broker with find://; use the broker's address")
	}
	if at := strings.LastIndexByte(text, '@'); at >= 0 {
		text = "..." + text[at:] // a password can precede the @
	}
	return endpoint{}, newError(ErrInvalidInput, "invalid URL %q: expected tcp://HOST[:PORT], tls://HOST[:PORT] or unix:///PATH", text)
}
