// Package console is the broker's web console: HTML pages below /console, and the same data as JSON below /v1/console.
//
// The console acts as a client. It sends Kafka and HTTP API requests with the identity of its visitor, so the broker
// checks the same permissions as for any other client. A view (views.go) reads, and an action (actions.go) changes
// something.
package console

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/docs"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/service/gateway"
)

const (
	pageRoot = "/console/"
	jsonRoot = "/v1/console/"
	// maxVisits limits how many views and actions run concurrently. Further requests wait.
	maxVisits = 8
	viewTime  = 20 * time.Second
)

// Options configure a Console. All fields are required. The functions may be called concurrently.
type Options struct {
	Security admin.Security // the security settings of the HTTP port, including the guard
	Config   func() *config.Broker
	// Node and Kafka return nil while the broker is starting. Kafka keeps returning nil until the broker has found a
	// controller for the first time.
	Node  func() *cluster.Node
	Kafka func() *kafka.Server
	// Space translates the names of a virtual host. It is called only after Kafka has returned a server.
	Space func(vhost string) gateway.Space
	// API is the HTTP API of this broker. It reads the client's identity from the request context.
	API      http.Handler
	Stopping context.Context // ends when the broker stops
	Version  string
	Logger   *slog.Logger
}

// Console serves the pages. All methods may be called concurrently.
type Console struct {
	o        Options
	key      []byte // the HMAC key for CSRF tokens
	sessions sessions
	notices  notices
	tickets  tickets
	redrives redrives
	moves    moves
	schemas  schemaGate
	visits   chan struct{} // a semaphore for running views and actions
	streams  chan struct{} // a semaphore for open event streams
	signOns  chan struct{} // a semaphore for requests to the identity provider
	reads    *memory.Pool  // the pages that read messages
}

// New makes a console. It starts no goroutine.
func New(o Options) *Console {
	return &Console{
		o: o, key: []byte(rand.Text()), schemas: newSchemaGate(), reads: memory.NewPool(readBytes),
		visits: make(chan struct{}, maxVisits), streams: make(chan struct{}, maxStreams),
		signOns: make(chan struct{}, maxSignOns),
	}
}

// Before returns a handler that serves the console's routes and passes all other requests to the given handler.
func (c *Console) Before(others http.Handler) http.Handler {
	own := c.routes()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isOwn(r) {
			others.ServeHTTP(w, r)
			return
		}
		h := w.Header()
		h.Set("Content-Security-Policy",
			"default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		own.ServeHTTP(w, r)
	})
}

// isOwn reports whether a request is for the console. Requests for "/" and for the manual also go to the console if the
// client accepts HTML.
func isOwn(r *http.Request) bool {
	path := r.URL.Path
	if strings.HasPrefix(path+"/", pageRoot) || strings.HasPrefix(path, jsonRoot) {
		return true
	}
	file := strings.HasSuffix(path, ".md") || strings.HasSuffix(path, ".svg")
	manual := strings.HasPrefix(path+"/", "/docs/") && !file
	return (path == "/" || manual) && r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html")
}

func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	for _, path := range []string{"/{$}", "/console", pageRoot + "{$}"} {
		mux.Handle("GET "+path, http.HandlerFunc(c.serveHome))
	}
	mux.HandleFunc("GET "+pageRoot+"static/{file}", serveStatic)
	mux.HandleFunc("GET "+pageRoot+"login", c.loginPage)
	mux.HandleFunc("POST "+pageRoot+"login", c.login)
	mux.Handle("GET "+signOnPath, c.signOnStep(c.beginSignOn))
	mux.Handle("GET "+callbackPath, c.signOnStep(c.endSignOn))
	mux.Handle("POST "+pageRoot+"logout", c.handle(c.logout))
	mux.Handle("GET /docs", c.handle(c.manual))
	mux.Handle("GET /docs/{page...}", c.handle(c.manual))
	mux.Handle("GET "+jsonRoot+"value", c.handle(c.download))
	mux.Handle("GET "+jsonRoot+"openapi.json", c.handle(serveOpenAPI))
	for _, w := range views() {
		mux.Handle("GET "+pageRoot+w.name, c.handle(w.servePage))
		mux.Handle("GET "+jsonRoot+w.name, c.handle(w.serveJSON))
		if w.maxPause > 0 {
			mux.Handle("GET "+pageRoot+"live/"+w.name, c.handle(w.serveEvents))
		}
	}
	for _, a := range actions() {
		mux.Handle("GET "+pageRoot+"do/"+a.name, c.handle(a.serveForm))
		mux.Handle("POST "+pageRoot+"do/"+a.name, c.handle(a.servePost))
		mux.Handle("POST "+jsonRoot+"do/"+a.name, c.handle(a.serveJSON))
	}
	mux.Handle("/", c.handle(func(_ http.ResponseWriter, v *visit) error {
		return operations.Missing("the console does not have %s %s", v.r.Method, v.r.URL.Path)
	}))
	return http.NewCrossOriginProtection().Handler(mux)
}

// serveHome redirects to the visitor's first page. The overview sends an unknown visitor on to the login.
func (c *Console) serveHome(w http.ResponseWriter, r *http.Request) {
	v, home := &visit{c: c, r: r}, link("overview")
	if v.identify() == nil {
		home = v.home()
	}
	redirect(w, r, home, http.StatusFound)
}

func serveOpenAPI(w http.ResponseWriter, _ *visit) error {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(docs.OpenAPI) // fails only if the client has disconnected
	return nil
}
