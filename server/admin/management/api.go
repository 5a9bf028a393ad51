// Package management implements the part of RabbitMQ's HTTP management API that common tools and the tests of client
// libraries use: /api/overview, /api/queues and so on.
//
// A broker knows only its own connections and the state of the queues that it leads, so the handlers collect these from
// all brokers (peers.go).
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
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

const (
	maxBody     = 16 << 20         // bytes in a request; definitions can be large
	maxRequests = 16               // concurrent requests
	timeout     = 60 * time.Second // per request; a change waits for all live brokers
)

// Options configure the API. Listeners and Logger are optional.
type Options struct {
	Node    *cluster.Node
	Gateway *gateway.Gateway
	Queues  Queues
	Links   Links
	// Connections lists the AMQP connections of this broker. Close closes one of them, and reports whether it existed.
	Connections func() []Connection
	Close       func(name, reason string) bool
	// Listeners lists the ports of this broker that are not in the metadata: the AMQP-only ports and the HTTP port.
	Listeners func() []Listener
	// Subjects lists the schema registry's subjects that belong to some topics.
	Subjects func(ctx context.Context, topics []string) ([]string, error)
	// TeamSubjects lists the subjects in the registry of a virtual host. If it is nil, there are none.
	TeamSubjects func(ctx context.Context, vhost string) ([]string, error)
	// Groups reaches the groups of virtual hosts. If it is nil, they have none.
	Groups Groups
	// Peer returns a client for the HTTP API of another broker.
	Peer    func(node int32) api.Client
	Version string
	Logger  *slog.Logger // nil discards the log
}

// Queues is what the API asks the queue engine directly. Messages and changes pass through the gateway.
type Queues interface {
	Reports() []queue.Report
	UsedReports() []queue.Report
	TopicReports(*meta.Topic) []queue.Report
	StreamLength(context.Context, *meta.Topic) int64

	VHosts() []string
	Policies(vhost string) []queue.Policy
}

// handlers holds the state that the handlers of all routes share.
type handlers struct {
	Options
	Guard *auth.Guard
	slots chan struct{}
	// changingACLs serializes changes of users and ACLs on this broker. A handler holds it from the time it reads their
	// current state until it has stored its change.
	changingACLs iolock.Mutex
}

// object is a JSON object with RabbitMQ's field names.
type object = map[string]any

// API is the handler for /api/, LocalQueues and LocalConnections. It is safe for concurrent use.
type API struct {
	http.Handler
	handlers *handlers
}

// New returns the API of a broker whose queue service has started.
func New(o Options) (*API, error) {
	if o.Gateway == nil {
		return nil, errors.New("management: Options.Gateway is missing")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Listeners == nil {
		o.Listeners = func() []Listener { return nil }
	}
	a := &handlers{Options: o, Guard: o.Gateway.Guard(), slots: make(chan struct{}, maxRequests)}
	mux := http.NewServeMux()
	a.routes(func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, a.handler(confined(pattern, a.authorized(pattern, f))))
	})
	mux.Handle("/", a.handler(func(r *http.Request) (any, error) {
		return nil, &httpError{http.StatusNotFound, "Balsa does not have " + r.Method + " " + r.URL.Path}
	}))
	// A page on another site can make a browser send requests here. Reject cross-origin requests that change something.
	return &API{http.NewCrossOriginProtection().Handler(a.limited(keepEscapes(mux))), a}, nil
}

// limited bounds the number of concurrent requests below /api/. Requests between brokers are exempt, because two
// brokers could otherwise wait for each other.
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

// keepEscapes prepares a path for http.ServeMux, which treats a final %2F as a trailing slash and would find no virtual
// host in /api/queues/%2F. The mux receives the path escaped twice, and pathValue removes the second escaping. A
// trailing slash is ignored, as in RabbitMQ.
func keepEscapes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		escaped := strings.TrimSuffix(r.URL.EscapedPath(), "/")
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = escaped, strings.ReplaceAll(escaped, "%", "%25")
		next.ServeHTTP(w, r)
	})
}

// NameDefaultExchange replaces the empty name of the default exchange in the path of a request. Call it before any
// http.ServeMux, which would redirect to the path without that segment.
func NameDefaultExchange(r *http.Request) *http.Request {
	if !strings.HasPrefix(r.URL.Path, "/api/") || !strings.Contains(r.URL.EscapedPath(), "//") {
		return r
	}
	// The segments are exchanges/VHOST/NAME/... or bindings/VHOST/e/SOURCE/e/DESTINATION/...
	segments := strings.Split(strings.TrimPrefix(r.URL.EscapedPath(), "/api/"), "/")
	for i, segment := range segments[:len(segments)-1] {
		inBinding := segments[0] == "bindings" && (i == 3 || i == 5) && segments[i-1] == "e"
		if segment == "" && (inBinding || (segments[0] == "exchanges" && i == 2)) {
			segments[i] = defaultExchange
		}
	}
	r = r.Clone(r.Context())
	r.URL.RawPath = "/api/" + strings.Join(segments, "/")
	r.URL.Path, _ = url.PathUnescape(r.URL.RawPath) // EscapedPath is always valid.
	return r
}

// pathValue returns an unescaped path parameter.
func pathValue(r *http.Request, name string) string {
	s, err := url.PathUnescape(r.PathValue(name))
	if err != nil {
		return r.PathValue(name)
	}
	return s
}

// status is a response without a body.
type status int

const (
	created status = http.StatusCreated
	noBody  status = http.StatusNoContent
)

// createdAt is a 201 response with this Location header.
type createdAt string

// putStatus returns the status of a successful PUT.
func putStatus(isNew bool) status {
	if isNew {
		return created
	}
	return noBody
}

// httpError is an error with its HTTP status.
type httpError struct {
	status int
	reason string
}

func (f *httpError) Error() string { return f.reason }

var errNotFound = &httpError{http.StatusNotFound, "Not Found"}

func badRequest(reason string) error { return &httpError{http.StatusBadRequest, reason} }

// handler writes the result of f, which is a status or a value to encode as JSON.
func (a *handlers) handler(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		r, session := a.openSession(r.WithContext(ctx))
		defer session.Close()
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		result, err := f(r)
		if stream, ok := result.(streamed); ok {
			result = stream.result
		}
		if list, ok := result.([]object); ok && err == nil {
			result, err = paginate(ctx, list, r.URL.Query())
		} else if list, ok := result.(pageable); ok && err == nil {
			result, err = list.paginate(ctx, r.URL.Query())
		}
		if err != nil {
			a.writeError(w, r, err)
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
		a.writeJSON(w, http.StatusOK, result)
	})
}

// writeError writes an error in RabbitMQ's format.
func (a *handlers) writeError(w http.ResponseWriter, r *http.Request, err error) {
	code, reason := http.StatusInternalServerError, err.Error()
	left, partly := errors.AsType[*importError](err)
	if partly {
		code = http.StatusBadRequest
	} else if f, ok := errors.AsType[*httpError](err); ok {
		code = f.status
	} else if _, ok := errors.AsType[*meta.Error](err); ok {
		code = http.StatusBadRequest
	} else if _, ok := errors.AsType[*wire.Error](err); ok { // the request has a value that is invalid in AMQP
		code = http.StatusBadRequest
	} else if q, ok := errors.AsType[*refusal.Error](err); ok {
		code, reason = describeRefusal(w, q, reason)
	}
	reason = homeOf(r.Context()).Text(reason)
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
	a.writeJSON(w, code, answer)
}

func (a *handlers) writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)

	// Any other error means that the client has disconnected.
	err := streamJSON(w, v)
	_, badValue := errors.AsType[*json.UnsupportedValueError](err)
	if _, badMarshaler := errors.AsType[*json.MarshalerError](err); badMarshaler || badValue {
		a.Logger.Error("Cannot encode a response of the management API", "err", err)
	}
}

// decodeBody decodes the JSON body of a request into the argument `into`. An empty body is not an error and changes
// nothing.
func decodeBody(r *http.Request, into any) error {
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
		return &httpError{http.StatusRequestEntityTooLarge, fmt.Sprintf("the request is larger than the limit of %d bytes", tooLarge.Limit)}
	}
	return badRequest("not_json: " + err.Error())
}
