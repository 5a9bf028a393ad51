// Package bucket has a proxy that makes an S3 server fail or slow down, for tests and measurements with real brokers.
package bucket

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"time"
)

// Name is the name of the bucket behind a Proxy.
const Name = "balsa"

// Fault handles a request in place of the server. It may pass the request on to the server.
type Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// Proxy serves a bucket on loopback. It is safe for concurrent use.
type Proxy struct {
	front *httptest.Server
	fault atomic.Pointer[Fault]
}

// StartProxy starts a proxy in front of server, without a fault.
func StartProxy(server http.Handler) *Proxy {
	p := &Proxy{}
	p.Set(nil)
	p.front = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := *p.fault.Load(); fault != nil {
			fault(w, r, server)
		} else {
			server.ServeHTTP(w, r)
		}
	}))
	return p
}

// Setting returns the broker setting for this bucket.
func (p *Proxy) Setting() string {
	return "balsa.remote.url=s3://" + Name + "/test?region=us-east-1&endpoint=" + p.front.URL
}

// AnyKey is the environment of a broker whose server does not check signatures.
var AnyKey = []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test-secret", "AWS_SESSION_TOKEN="}

// Set applies a fault to all later requests. With nil, the requests reach the server.
func (p *Proxy) Set(fault Fault) { p.fault.Store(&fault) }

// Close closes all connections and stops the proxy.
func (p *Proxy) Close() {
	p.front.CloseClientConnections()
	p.front.Close()
}

// Down closes the connection without a response.
func Down(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }

// Stalled never responds.
func Stalled(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	_, _ = io.Copy(io.Discard, r.Body) // Only then does the server notice that the client has left.
	<-r.Context().Done()
	panic(http.ErrAbortHandler)
}

// Full refuses uploads, and serves all other requests.
func Full(w http.ResponseWriter, r *http.Request, server http.Handler) {
	if r.Method == http.MethodPut {
		refuse(w, r, http.StatusInsufficientStorage, "InsufficientStorage")
	} else {
		server.ServeHTTP(w, r)
	}
}

// Refusing responds as if the access key had been deleted.
func Refusing(w http.ResponseWriter, r *http.Request, _ http.Handler) {
	refuse(w, r, http.StatusForbidden, "InvalidAccessKeyId")
}

// Distant delays every response.
func Distant(latency time.Duration) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		time.Sleep(latency)
		server.ServeHTTP(w, r)
	}
}

// Discarding confirms the uploads of tiered records without storing them. It costs this machine about as little as a
// server on another machine would.
func Discarding(w http.ResponseWriter, r *http.Request, server http.Handler) {
	if r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/topics/") {
		server.ServeHTTP(w, r)
		return
	}
	buffer := make([]byte, 1<<20)
	_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, buffer)
	w.Header().Set("ETag", `"discarded"`)
}

func refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, http.StatusText(status))
}
