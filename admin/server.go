// Package admin is the HTTP server of a broker: health, metrics, status and profiles. Most routes only read. The others recover a partition that
// lost its replicas, rebuild a replica, and drain or decommission a broker. They need a header that a web page cannot make a browser send.
// Package management adds RabbitMQ's API below /api.
package admin

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/balsa-broker/balsa/admin/management"
	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/listener"
)

// Limits of the server. A client that exceeds one gets an error or is disconnected.
const (
	maxHeaderBytes    = 16 << 10
	maxScrapes        = 4
	maxStatusRequests = 4
	readTimeout       = 10 * time.Second
	writeTimeout      = 90 * time.Second // a CPU profile takes 30 s by default
	idleTimeout       = 2 * time.Minute
	scrapeTimeout     = 30 * time.Second
)

// Options of a Server. The zero value serves /healthz, a /readyz that says yes, and nothing else.
type Options struct {
	// Ready says why the broker cannot serve clients now; nil: it can. It must return at once.
	Ready func() error
	// Registry is what /metrics shows; nil: no /metrics.
	Registry prometheus.Gatherer
	// Status is encoded as JSON by /v1/cluster; nil: no /v1/cluster. It may be called concurrently.
	Status func() any
	// Summary is Status without the local replicas, for /v1/cluster?local=false; nil: Status.
	Summary func() any
	// Config is encoded as JSON by /v1/config; nil: no /v1/config. It must not hold secrets.
	Config func() any
	// Recovery plans from which replica's log a partition goes on that can elect no leader. With accept it carries the plan out. Node -1 means
	// the best log. Partition -1 means all partitions of the topic that need it, and with topic "" those of all topics; the result is a list
	// then. The result is encoded as JSON. nil: no /v1/recovery.
	Recovery func(ctx context.Context, topic string, partition, node int32, accept bool) (any, error)
	// Rebuild says whether a broker's replica can be filled anew from the others. With do it begins that. The result is encoded as JSON.
	// nil: no /v1/rebuild.
	Rebuild func(ctx context.Context, topic string, partition, node int32, do bool) (any, error)
	// Broker carries out an action on a broker, and returns how far the broker is. The result is encoded as JSON. nil: no /v1/brokers.
	Broker func(ctx context.Context, node int32, do api.BrokerAction) (any, error)
	// Kafka returns the node and the groups for /metrics/kafka, which has metrics under the names of kafka_exporter. ok false: the broker is
	// starting. nil: no /metrics/kafka.
	Kafka func() (n KafkaNode, groups Committed, ok bool)
	// Metadata and Raft are encoded as JSON by /v1/metadata and /v1/raft. Log writes the last lines of the broker's log to /v1/log. They may be
	// called concurrently. nil: no such path.
	Metadata, Raft func() any
	Log            io.WriterTo
	// Traffic is encoded as JSON by /v1/traffic; nil: no such path.
	Traffic func() any
	// Clients answers /v1/clients; nil: no such path.
	Clients Clients
	// History answers /v1/pulse, with Counters for the present. nil: no such path.
	History  *History
	Counters func() Counters
	// Console stands before all other paths of the port, and before its login: it has a login of its own. Handler does not have it. nil: no console.
	Console func(others http.Handler) http.Handler
	// Management returns the handler of /api/ and of /v1/queues and /v1/connections (package management), or nil while the broker is starting.
	// Nil: no such paths.
	Management func() http.Handler
	// Guard says what clients may do, and answers /v1/access. Nil: they may do everything, and there is no such path.
	Guard *auth.Guard
	// Pprof serves Go's profiles under /debug/pprof/.
	Pprof bool
	// Security is that of the port. Handler does not know it: who brings requests by another way has said in their context who sends them.
	Security Security
	// Listener accepts, limits and encrypts the connections of Serve. Nil: one with the default limits.
	Listener *listener.Server
	Version  string
	Logger   *slog.Logger // nil: slog.Default()
}

// Server is the HTTP server. Serve may be called once.
type Server struct {
	o       Options
	handler http.Handler
	http    *http.Server
	// patterns are those of the paths.
	patterns []string
	dumping  chan struct{} // capacity 1: held while the stacks of all goroutines are written
}

// New makes a server that does not listen yet.
func New(o Options) *Server {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	s := &Server{o: o, dumping: make(chan struct{}, 1)}
	s.handler = s.routes()
	port := o.Security.identify(s.handler, o.Logger)
	if o.Console != nil {
		port = o.Console(port)
	}
	s.http = &http.Server{
		Handler:           port,
		ReadHeaderTimeout: readTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
	}
	s.http.SetKeepAlivesEnabled(false) // the listener applies its limits to a connection's only request
	return s
}

// Handler serves every path, for tests and for those who bring their own listener.
func (s *Server) Handler() http.Handler { return s.handler }

// Patterns lists the paths, as http.ServeMux has them.
func (s *Server) Patterns() []string { return s.patterns }

// Shutdown lets requests under way finish until ctx ends, then cuts them off.
func (s *Server) Shutdown(ctx context.Context) error {
	if err := s.http.Shutdown(ctx); err != nil {
		return s.http.Close()
	}
	return nil
}

func (s *Server) routes() http.Handler {
	mux := &routes{mux: http.NewServeMux(), guard: s.o.Guard}
	mux.HandleFunc("GET /{$}", s.index)
	mux.HandleFunc("GET /healthz", s.healthz)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.HandleFunc("GET "+manualRoot, s.manual)
	mux.HandleFunc("GET "+manualRoot+"/{page...}", s.manual)
	if s.o.Registry != nil {
		mux.Handle("GET /metrics", promhttp.HandlerFor(s.o.Registry, promhttp.HandlerOpts{
			MaxRequestsInFlight: maxScrapes,
			Timeout:             scrapeTimeout,
			ErrorHandling:       promhttp.ContinueOnError,
			ErrorLog:            slog.NewLogLogger(s.o.Logger.Handler(), slog.LevelWarn),
		}))
	}
	if s.o.Kafka != nil {
		mux.Handle("GET /metrics/kafka", newKafkaMetrics(s.o.Kafka))
	}
	if s.o.Status != nil {
		mux.Handle("GET /v1/cluster", s.cluster())
	}
	if s.o.Config != nil {
		mux.Handle("GET /v1/config", s.json(s.o.Config))
	}
	if s.o.Traffic != nil {
		mux.Handle("GET /v1/traffic", s.json(s.o.Traffic))
	}
	if s.o.History != nil {
		mux.HandleFunc("GET /v1/pulse", s.pulse)
		mux.HandleFunc("GET /v1/pulse/lag", s.lagCurves)
	}
	if s.o.Clients != nil {
		mux.HandleFunc("GET /v1/clients", s.listClients)
		mux.HandleFunc("DELETE /v1/clients/{name}", s.closeClient)
	}
	if s.o.Metadata != nil {
		mux.Handle("GET /v1/metadata", s.json(s.o.Metadata))
	}
	if s.o.Guard != nil {
		mux.HandleFunc("GET /v1/access", s.access)
	}
	if s.o.Raft != nil {
		mux.Handle("GET /v1/raft", s.json(s.o.Raft))
	}
	if s.o.Log != nil {
		mux.HandleFunc("GET /v1/log", s.log)
	}
	mux.HandleFunc("GET /v1/goroutines", s.goroutines)
	if s.o.Recovery != nil {
		for _, path := range []string{"", "/{topic}", "/{topic}/{partition}"} {
			mux.HandleFunc("GET /v1/recovery"+path, s.recovery)
			mux.HandleFunc("POST /v1/recovery"+path, s.recovery)
		}
	}
	if s.o.Rebuild != nil {
		mux.HandleFunc("GET /v1/rebuild/{topic}/{partition}/{node}", s.rebuild)
		mux.HandleFunc("POST /v1/rebuild/{topic}/{partition}/{node}", s.rebuild)
	}
	if s.o.Broker != nil {
		for action, route := range api.BrokerRoutes {
			mux.HandleFunc(route.Method+" /v1/brokers/{node}"+route.Suffix, s.broker(api.BrokerAction(action)))
		}
	}
	if s.o.Management != nil {
		for _, path := range []string{"/api/", management.LocalQueues, management.LocalQueues + "/", management.LocalConnections, management.LocalConnections + "/"} {
			mux.HandleFunc(path, s.management)
		}
	}
	if s.o.Pprof {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	s.patterns = mux.patterns
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		mux.mux.ServeHTTP(w, r)
	})
}

func (s *Server) management(w http.ResponseWriter, r *http.Request) {
	h := s.o.Management()
	if h == nil {
		text(w, http.StatusServiceUnavailable, "the broker is starting\n")
		return
	}
	h.ServeHTTP(w, r)
}

func (s *Server) index(w http.ResponseWriter, _ *http.Request) {
	text(w, http.StatusOK, "balsa "+s.o.Version+"\n\n/healthz  the process is alive\n/readyz   it serves clients, or why not\n"+
		"/metrics  for Prometheus\n/metrics/kafka  a series per partition and group, as kafka_exporter has them\n/v1/cluster  brokers, controller, partitions as this broker sees them\n/v1/config  settings in force\n"+
		manualRoot+"  the manual\n/console  the console, for browsers\n")
}

// healthz is for supervisors that restart a dead process. It answers as long as the process runs, whatever the cluster does.
func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) { text(w, http.StatusOK, "ok\n") }

// readyz is for load balancers.
func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	if s.o.Ready != nil {
		if err := s.o.Ready(); err != nil {
			text(w, http.StatusServiceUnavailable, "not ready: "+err.Error()+"\n")
			return
		}
	}
	text(w, http.StatusOK, "ready\n")
}

func text(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(body)) // the client is gone: nobody to tell
}

// cluster answers with the status; ?local=false leaves out what only concerns the replicas of this broker.
func (s *Server) cluster() http.Handler {
	whole := s.json(s.o.Status)
	if s.o.Summary == nil {
		return whole
	}
	summary := s.json(s.o.Summary)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("local") == "false" {
			summary.ServeHTTP(w, r)
			return
		}
		whole.ServeHTTP(w, r)
	})
}

// json answers with the result of get, and serves maxStatusRequests requests at a time.
func (s *Server) json(get func() any) http.Handler {
	slots := make(chan struct{}, maxStatusRequests)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		default:
			text(w, http.StatusTooManyRequests, "too many status requests at once\n")
			return
		}
		body, err := json.MarshalIndent(get(), "", "  ")
		if err != nil {
			s.o.Logger.Error("encoding a status", "error", err)
			text(w, http.StatusInternalServerError, "cannot encode the status\n")
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(append(body, '\n'))
	})
}
