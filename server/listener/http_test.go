package listener

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// runHTTP serves /healthz as a probe. Other paths read their body, and count in entered.
func runHTTP(t *testing.T, s *Server, encrypted bool, entered *atomic.Int32) (address string) {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		entered.Add(1)
		if r.URL.Path == "/wait" {
			<-r.Context().Done()
		}
		if _, err := io.Copy(io.Discard, r.Body); err != nil || (r.TLS != nil) != encrypted {
			w.WriteHeader(http.StatusBadRequest)
		}
	})}
	server.SetKeepAlivesEnabled(false)
	var conns sync.WaitGroup // net/http keeps a connection with an unread body for a while, even after Close
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			conns.Add(1)
		case http.StateClosed:
			conns.Done()
		}
	}
	socket, done := must(net.Listen("tcp", "127.0.0.1:0")), make(chan struct{})
	go func() {
		defer close(done)
		isProbe := func(r *http.Request) bool { return r.URL.Path == "/healthz" }
		_ = s.RunHTTP(socket, HTTP{Server: server, Probe: isProbe})
	}()
	t.Cleanup(func() { _ = server.Close(); <-done; conns.Wait() })
	return socket.Addr().String()
}

// get returns the status line of the response.
func get(t *testing.T, nc net.Conn, path string) string {
	t.Helper()
	_, status, _ := strings.Cut(ask(t, nc, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r"), " ")
	return status
}

func TestWaitingHTTPConnectionsBlockNobody(t *testing.T) {
	for name, sent := range map[string]string{
		"idle":          "",
		"half a header": "GET / HTTP/1.1\r\nHo",
		"half a body":   "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nsome",
	} {
		t.Run(name, func(t *testing.T) {
			address := runHTTP(t, newServer(nil, 0), false, new(atomic.Int32))
			for range maxHTTPConnections + 10 {
				_, _ = io.WriteString(dial(t, address), sent)
			}
			for _, path := range []string{"/healthz", "/metrics"} {
				if got := get(t, dial(t, address), path); got != "200 OK" {
					t.Errorf("%s: %q", path, got)
				}
			}
		})
	}
}

func TestHealthCheckPassesBusyHandlers(t *testing.T) {
	var entered atomic.Int32
	address := runHTTP(t, newServer(nil, 0), false, &entered)
	for range maxHTTPConnections + 10 {
		_, _ = io.WriteString(dial(t, address), "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n")
	}
	testkit.Until(t, "all slots are taken", func() bool { return entered.Load() >= maxHTTPRequests })
	if got := get(t, dial(t, address), "/healthz"); got != "200 OK" {
		t.Errorf("got %q", got)
	}
}

func TestHTTPS(t *testing.T) {
	keystore, trust := withCertificate(t)
	s := newServer(map[string]string{"ssl.keystore.location": keystore, "balsa.http.security": "tls"}, 0)
	address := runHTTP(t, s, true, new(atomic.Int32))
	for range maxHTTPConnections + 10 {
		dial(t, address)
	}
	if got := get(t, tls.Client(dial(t, address), trust), "/healthz"); got != "200 OK" {
		t.Errorf("behind idle connections: %q", got)
	}
	if got := get(t, dial(t, address), "/healthz"); got != "400 Bad Request" {
		t.Errorf("without TLS: %q", got)
	}

	// The link of an alert works in a browser.
	browser := dial(t, address)
	long := strings.Repeat("x", 900)
	_, _ = io.WriteString(browser, "GET /docs/alerts HTTP/1.1\r\nHost: b1:9644\r\nAccept: "+long+"\r\n\r\n")
	const want = "307 Temporary Redirect\r\nLocation: https://b1:9644/docs/alerts\r\n"
	if got, _ := io.ReadAll(browser); !strings.Contains(string(got), want) {
		t.Errorf("the manual without TLS: got %q, want %q", got, want)
	}
}

func TestConnectionLimitsApplyToHTTPExceptProbes(t *testing.T) {
	for name, s := range map[string]*Server{
		"max.connections":          newServer(map[string]string{"max.connections": "1"}, 0),
		"max.connections.per.ip":   newServer(map[string]string{"max.connections.per.ip": "1"}, 0),
		"connection_creation_rate": newServer(nil, 0.1),
	} {
		t.Run(name, func(t *testing.T) {
			if ask(t, dial(t, open(t, s, "PLAINTEXT", echo("kafka", "")))) == "" { // it does not count for HTTP
				t.Fatal("the first client was refused")
			}
			var entered atomic.Int32
			address := runHTTP(t, s, false, &entered)
			_, _ = io.WriteString(dial(t, address), "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n")
			testkit.Until(t, "the first request is served", func() bool { return entered.Load() == 1 })
			for path, want := range map[string]string{"/api": "429 Too Many Requests", "/healthz": "200 OK"} {
				if got := get(t, dial(t, address), path); got != want {
					t.Errorf("%s: got %q, want %q", path, got, want)
				}
			}
		})
	}
}

func TestHTTPBodiesShareTheBudget(t *testing.T) {
	s := newServer(map[string]string{"balsa.partial.input.max.bytes": "2097152", "socket.request.max.bytes": "2097152"}, 0)
	limit := s.o.Config().PartialInputMaxBytes() // raised to fit an AMQP message
	address := runHTTP(t, s, false, new(atomic.Int32))
	post := func(length, sent int) string {
		return fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", length, strings.Repeat("x", sent))
	}
	for range 6 {
		nc := dial(t, address)
		go func() { _, _ = io.WriteString(nc, post(8*mib, 4*mib)) }()
	}
	testkit.Until(t, "a stalled upload is evicted", func() bool { return s.budget.evictions.Load() > 0 })
	if got := ask(t, dial(t, address), post(mib/4+1, mib/4)); got != "HTTP/1.1 200 OK" {
		t.Errorf("a complete upload: %q", got)
	}
	if used := s.PartialInputBytes(); used > 2*limit {
		t.Errorf("%d bytes are in use", used)
	}
}
