// Package management answers the part of RabbitMQ's HTTP API that clients' tests and common tools use: /api/overview, /api/queues and so on.
//
// A broker knows only its own clients, and the messages only of the queues that it leads. So the API asks every broker for these (ask.go).
package management

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/listener"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue"
)

const (
	maxBody     = 16 << 20         // of a request: definitions can be large
	maxRequests = 16               // are answered at a time
	timeout     = 60 * time.Second // of a request: a change waits for all living brokers
)

// Options of the API. All fields but Listeners, Guard and Logger are needed.
type Options struct {
	Node   *cluster.Node
	Queues *queue.Service
	// Connections lists the AMQP clients of this broker. Close asks one of them to go; it returns false if there is no such client.
	Connections func() []Connection
	Close       func(name, reason string) bool
	// Listeners lists the ports of this broker that the metadata does not have: those for AMQP alone, and for HTTP.
	Listeners func() []Listener
	// Peer returns a client for the HTTP API of another broker.
	Peer    func(node int32) api.Client
	Version string
	Guard   *auth.Guard  // says what clients may do. Nil: everything
	Logger  *slog.Logger // nil: nothing is logged
}

// handlers has the handlers of all paths.
type handlers struct {
	Options
	slots chan struct{}
	// changingACLs is held from reading users and ACLs to storing a change that was derived from them.
	changingACLs sync.Mutex
}

// object describes a thing under RabbitMQ's names.
type object = map[string]any

// New returns the handler of the paths below /api/ and Local. It may be used concurrently.
func New(o Options) http.Handler {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Guard == nil {
		o.Guard = auth.Open()
	}
	if o.Listeners == nil {
		o.Listeners = func() []Listener { return nil }
	}
	a := &handlers{Options: o, slots: make(chan struct{}, maxRequests)}
	mux := http.NewServeMux()
	a.routes(func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, a.handler(a.lawful(pattern, f)))
	})
	mux.Handle("/", a.handler(func(r *http.Request) (any, error) {
		return nil, &failure{http.StatusNotFound, "Balsa does not have " + r.Method + " " + r.URL.Path}
	}))
	// Browsers send requests of foreign pages here, too. This refuses those that change something.
	return http.NewCrossOriginProtection().Handler(a.limited(literally(mux)))
}

// limited lets few requests run at a time. What other brokers ask is always answered: otherwise two of them could wait for each other.
func (a *handlers) limited(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/") {
			if listener.Acquire(r.Context(), a.slots) != nil {
				return
			}
			defer func() { <-a.slots }()
		}
		next.ServeHTTP(w, r)
	})
}

// literally prepares a path for http.ServeMux, which takes %2F for the end of a path: the virtual host in /api/queues/%2F would be none. So
// the mux gets the path with its escapes escaped, and part undoes them. A slash at the end means nothing, as in RabbitMQ.
func literally(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		escaped := strings.TrimSuffix(r.URL.EscapedPath(), "/")
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = escaped, strings.ReplaceAll(escaped, "%", "%25")
		next.ServeHTTP(w, r)
	})
}

// part returns a part of the path.
func part(r *http.Request, name string) string {
	s, err := url.PathUnescape(r.PathValue(name))
	if err != nil {
		return r.PathValue(name)
	}
	return s
}

// status is an answer without a body.
type status int

const (
	created status = http.StatusCreated
	noBody  status = http.StatusNoContent
)

// createdAt is the answer 201 with this Location header.
type createdAt string

// put is the answer to a PUT.
func put(isNew bool) status {
	if isNew {
		return created
	}
	return noBody
}

// failure is an error with its HTTP status.
type failure struct {
	status int
	reason string
}

func (f *failure) Error() string { return f.reason }

var errNotFound = &failure{http.StatusNotFound, "Not Found"}

func badRequest(reason string) error { return &failure{http.StatusBadRequest, reason} }

// handler answers with what f returns: a status, or something that becomes JSON.
func (a *handlers) handler(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		r = r.WithContext(ctx)
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		result, err := f(r)
		if list, ok := result.([]object); ok && err == nil {
			result, err = page(ctx, list, r.URL.Query())
		}
		if err != nil {
			a.refuse(w, r, err)
			return
		}
		if location, ok := result.(createdAt); ok {
			w.Header().Set("Location", string(location))
			result = created
		}
		if s, ok := result.(status); ok {
			w.WriteHeader(int(s))
			return
		}
		a.write(w, http.StatusOK, result)
	})
}

// refuse answers with an error in RabbitMQ's form.
func (a *handlers) refuse(w http.ResponseWriter, r *http.Request, err error) {
	code, reason := http.StatusInternalServerError, err.Error()
	left, partly := errors.AsType[*notTaken](err)
	if partly {
		code = http.StatusBadRequest
	} else if f, ok := errors.AsType[*failure](err); ok {
		code = f.status
	} else if _, ok := errors.AsType[*meta.Error](err); ok {
		code = http.StatusBadRequest
	} else if q, ok := errors.AsType[*wire.Error](err); ok {
		switch q.Code {
		case wire.NotFound:
			code = http.StatusNotFound
		case wire.InternalError:
			code = http.StatusServiceUnavailable
		default:
			code = http.StatusBadRequest
		}
	}
	names := map[int]string{http.StatusNotFound: "Object Not Found", http.StatusBadRequest: "bad_request"}
	answer := object{"error": names[code], "reason": reason}
	if names[code] == "" {
		answer["error"] = http.StatusText(code)
	}
	if code == http.StatusServiceUnavailable && strings.HasPrefix(r.URL.Path, "/api/health") {
		answer["status"] = "failed"
	}
	if partly {
		answer["not_taken"] = left.what
	}
	if code >= http.StatusInternalServerError {
		a.Logger.Warn("A request to the management API failed", "method", r.Method, "path", r.URL.Path, "err", err)
	}
	a.write(w, code, answer)
}

func (a *handlers) write(w http.ResponseWriter, code int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		a.Logger.Error("An answer of the management API has no JSON", "err", err)
		code, body = http.StatusInternalServerError, []byte(`{"error":"Internal Server Error"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(body) // the client is gone: nobody to tell
}

// read decodes a request's body. An empty one changes nothing.
func read(r *http.Request, into any) error {
	d := json.NewDecoder(r.Body)
	d.UseNumber()
	err := d.Decode(into)
	if err == nil || errors.Is(err, io.EOF) {
		return nil
	}
	if _, ok := errors.AsType[*wire.Error](err); ok {
		return err
	}
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &failure{http.StatusRequestEntityTooLarge, fmt.Sprintf("the request is larger than the limit of %d bytes", tooLarge.Limit)}
	}
	return badRequest("not_json: " + err.Error())
}
