// Package admin is the HTTP server of a broker: health checks, metrics, status and profiles. Most routes only read. The
// others recover a partition that lost its replicas, rebuild a replica, close a connection, or drain or decommission a
// broker. These require a header that a web page cannot make a browser send. Package api has the JSON types, and
// package management adds RabbitMQ's API below /api.
package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/storemaint"
	"github.com/balsa-broker/balsa/service/usage"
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

// Options configure a Server. A route whose option is nil is not served. Results of type any are encoded as JSON. The
// functions may be called concurrently.
type Options struct {
	// Ready returns the reason why the broker cannot serve clients now, or nil. It must not block. If Ready is nil,
	// /readyz always succeeds.
	Ready func() error
	// InSync provides api.InSyncProbe. It is like Ready, but also fails while the broker's replicas lag.
	InSync func(context.Context) error
	// Safety provides /v1/safety.
	Safety func(context.Context) *api.Safety
	// Registry provides /metrics.
	Registry prometheus.Gatherer
	// Status provides /v1/cluster.
	Status func(StatusQuery) any
	// Config provides /v1/config. The result must not contain secrets.
	Config func() any
	// Recovery provides /v1/recovery. It plans the recovery of a partition that cannot elect a leader, and executes the
	// plan if accept is true. The argument node is the broker whose log is used, or -1 to choose the best log. If
	// partition is -1, it covers all partitions of the topic that need recovery, and if topic is empty, it covers all
	// topics. In both cases the result is a list.
	Recovery func(ctx context.Context, topic string, partition, node int32, accept bool) (any, error)
	// Rebuild provides /v1/rebuild. It checks whether a broker's replica can be rebuilt from the other replicas, and
	// starts the rebuild if the argument `do` is true.
	Rebuild func(ctx context.Context, topic string, partition, node int32, do bool) (any, error)
	// Broker provides /v1/brokers. It applies an action to a broker and returns that broker's state.
	Broker func(ctx context.Context, node int32, do api.BrokerAction) (any, error)
	// Backups returns the provider of /v1/backups and /v1/restore, or nil while the broker is starting.
	Backups func() Backups
	// Remote provides /v1/remote. It returns nil while the broker is starting.
	Remote func() *storemaint.Service
	// Revocations provides api.RevocationsPath. It returns nil while the broker is starting.
	Revocations func() *Revocations
	// Gateway provides api.RolesPath. It returns nil while the broker is starting.
	Gateway func() *gateway.Gateway
	// Kafka provides the node and the groups for /metrics/kafka. ok is false while the broker is starting.
	Kafka func() (n KafkaNode, groups Committed, ok bool)
	// Metadata, Raft and Log provide /v1/metadata, /v1/raft and /v1/log. Log writes the last lines of the broker's log.
	Metadata, Raft func() any
	Log            io.WriterTo
	// Checklist provides /v1/checklist. It receives the time of the last request for /metrics, which may be zero.
	Checklist func(ctx context.Context, scraped time.Time) []api.Check
	// Traffic provides /v1/traffic.
	Traffic func() any
	// ZeroMQ provides /v1/zeromq. It returns nil while the broker starts.
	ZeroMQ func() []api.Endpoint
	// CurveKeys provides the routes below /v1/zeromq. It returns nil while the broker starts.
	CurveKeys func() CurveKeys
	// Credentials provides /v1/ca, /v1/join-tokens and /v1/broker-credentials.
	Credentials BrokerCredentials
	// Holdups provides /v1/holdups, and its series in /metrics.
	Holdups *holdup.Board
	// Drops provides /v1/drops.
	Drops *drops.Counter
	// Usage provides /v1/usage. It returns nil while the broker is starting.
	Usage func() *usage.Service
	// Clients provides /v1/clients.
	Clients Clients
	// Doors provides /v1/closure, and the open doors in /v1/access.
	Doors Doors
	// RocketMQ provides /v1/rocketmq/groups, and the series of these groups in /metrics/kafka.
	RocketMQ RocketMQ
	// Mirrors provides /v1/mirrors. It returns nil while the broker is starting.
	Mirrors func() Mirrors
	// MirrorChecks provides /v1/mirror-check and /v1/mirror-verifications. It needs Mirrors.
	MirrorChecks MirrorChecks
	// History provides /v1/pulse. Counters returns the broker's current counters, which that route also needs.
	History  *History
	Counters func(topic string) Counters // may omit idle queues, except the one with this topic
	// Memory adds the memory budget to /v1/pulse.
	Memory func() *api.Memory
	// Console serves the web console and passes all other requests to the handler that it is given. It runs before the
	// port's authentication, because the console has its own login. Server.Handler does not include the console.
	Console func(others http.Handler) http.Handler
	// Management returns the handler of package management, or nil while the broker is starting.
	Management func() http.Handler
	// Schemas returns the handler of the schema registry, or nil while the broker is starting.
	Schemas func() http.Handler
	// Guard checks permissions and provides /v1/access. It is required.
	Guard *auth.Guard
	// Pprof serves Go's profiles under /debug/pprof/.
	Pprof bool
	// Security applies only to the HTTP port. Callers of Server.Handler must put the client's identity into the request
	// context themselves.
	Security Security
	// Listener accepts, limits and encrypts the connections of Serve. If it is nil, Serve creates a listener with the
	// default limits.
	Listener *listener.Server
	Version  string
	Logger   *slog.Logger // defaults to slog.Default()
}

// Server is the HTTP server. Serve may be called once.
type Server struct {
	o       Options
	handler http.Handler
	http    *http.Server
	// registryHTTP serves the port of ServeRegistry.
	registryHTTP *http.Server
	// patterns lists the registered routes.
	patterns []string
	dumping  chan struct{} // a semaphore of one, held while goroutine stacks are written
	// scraped is the time of the last request for /metrics, or nil.
	scraped atomic.Pointer[time.Time]
}

// New returns a server that does not listen yet.
func New(o Options) *Server {
	if o.Guard == nil {
		panic("admin: Options.Guard is missing") // A default would allow every request.
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	s := &Server{o: o, dumping: make(chan struct{}, 1)}
	s.handler = s.routes()
	port := o.Security.authenticate(s.handler, o.Logger)
	s.registryHTTP = newHTTPServer(belowRegistry(o.Security.requireEncryption(port)), o.Logger)
	if o.Console != nil {
		port = o.Console(port)
	}
	s.http = newHTTPServer(o.Security.requireEncryption(port), o.Logger)
	return s
}

func newHTTPServer(h http.Handler, log *slog.Logger) *http.Server {
	s := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: readTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	s.SetKeepAlivesEnabled(false) // the listener's limits assume one request per connection
	return s
}

// Handler returns the routes without the port's authentication. It serves requests that arrive through the Kafka port
// or from the console.
func (s *Server) Handler() http.Handler { return s.handler }

// Patterns lists the routes as http.ServeMux patterns.
func (s *Server) Patterns() []string { return s.patterns }

// Shutdown waits for requests in progress until ctx ends, and then closes their connections.
func (s *Server) Shutdown(ctx context.Context) error {
	var errs []error
	for _, server := range []*http.Server{s.registryHTTP, s.http} {
		if server.Shutdown(ctx) != nil {
			errs = append(errs, server.Close())
		}
	}
	return errors.Join(errs...)
}

func (s *Server) routes() http.Handler {
	mux := &authorizingMux{mux: http.NewServeMux(), guard: s.o.Guard}
	mux.HandleFunc("GET /{$}", s.index)
	mux.HandleFunc("GET /healthz", s.healthz)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.HandleFunc("GET "+manualRoot, s.manual)
	mux.HandleFunc("GET "+manualRoot+"/{page...}", s.manual)
	if s.o.InSync != nil {
		mux.HandleFunc("GET "+api.InSyncProbe, s.inSync)
	}
	if s.o.Safety != nil {
		mux.HandleFunc("GET /v1/safety", s.safety)
	}
	if s.o.Registry != nil {
		mux.Handle("GET /metrics", s.metrics())
	}
	if s.o.Kafka != nil {
		mux.Handle("GET /metrics/kafka", newKafkaMetrics(s.o.Kafka, s.o.RocketMQ))
	}
	if s.o.Status != nil {
		mux.Handle("GET /v1/cluster", s.json(s.cluster))
	}
	for path, get := range map[string]func() any{
		"config": s.o.Config, "traffic": s.o.Traffic, "metadata": s.o.Metadata, "raft": s.o.Raft,
	} {
		if get != nil {
			mux.Handle("GET /v1/"+path, s.json(func(url.Values) (any, error) { return get(), nil }))
		}
	}
	if s.o.History != nil {
		mux.HandleFunc("GET /v1/pulse", s.pulse)
		mux.HandleFunc("GET /v1/pulse/lag", s.lagCurves)
	}
	if s.o.Clients != nil {
		mux.HandleFunc("GET /v1/clients", s.listClients)
		mux.HandleFunc("DELETE /v1/clients/{name}", s.closeClient)
	}
	if s.o.Doors != nil {
		mux.HandleFunc("GET /v1/closure", s.closure)
		mux.HandleFunc("POST /v1/closure", s.changeClosure)
	}
	if s.o.Checklist != nil {
		mux.HandleFunc("GET /v1/checklist", s.checklist)
	}
	if s.o.Credentials != nil {
		s.credentialRoutes(mux)
	}
	if s.o.Holdups != nil {
		mux.HandleFunc("GET /v1/holdups", s.listHoldups)
	}
	if s.o.Drops != nil {
		mux.HandleFunc("GET /v1/drops", s.listDrops)
	}
	if s.o.Usage != nil {
		mux.HandleFunc("GET "+api.UsagePath, limiter("usage reports")(s.reportUsage))
		mux.HandleFunc("GET "+api.LimitCheckPath, s.checkLimit)
	}
	if s.o.ZeroMQ != nil {
		mux.HandleFunc("GET /v1/zeromq", s.listEndpoints)
	}
	if s.o.RocketMQ != nil {
		mux.HandleFunc("GET /v1/rocketmq/groups", s.rocketMQGroups)
	}
	if s.o.Mirrors != nil {
		s.mirrorRoutes(mux)
	}
	if s.o.MirrorChecks != nil {
		s.mirrorCheckRoutes(mux)
	}
	mux.HandleWithTeams("GET /v1/access", s.access, s.explainInTeam)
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
	s.remoteRoutes(mux)
	s.curveKeyRoutes(mux)
	s.revocationRoutes(mux)
	s.roleRoutes(mux)
	if s.o.Rebuild != nil {
		mux.HandleFunc("GET /v1/rebuild/{topic}/{partition}/{node}", s.rebuild)
		mux.HandleFunc("POST /v1/rebuild/{topic}/{partition}/{node}", s.rebuild)
	}
	if s.o.Broker != nil {
		for action, route := range api.BrokerRoutes {
			mux.HandleFunc(route.Method+" /v1/brokers/{node}"+route.Suffix, s.broker(api.BrokerAction(action)))
		}
	}
	if s.o.Backups != nil {
		s.backupRoutes(mux)
	}
	if s.o.Management != nil {
		for _, path := range []string{"/api/", management.LocalQueues, management.LocalQueues + "/", management.LocalConnections, management.LocalConnections + "/"} {
			mux.HandleFunc(path, s.management)
		}
	}
	if s.o.Pprof {
		for _, name := range []string{"", "cmdline", "profile", "symbol", "trace"} {
			mux.HandleFunc("GET "+profilesRoot+name, serveProfile)
		}
	}
	s.patterns = mux.patterns
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		if s.o.Schemas != nil && isRegistry(r) {
			s.registry(w, r)
			return
		}
		if changesCredentials(r) {
			defer s.o.Guard.Postpone(auth.IdentityOfRequest(r))()
		}
		mux.mux.ServeHTTP(w, management.NameDefaultExchange(r))
	})
}

func (s *Server) management(w http.ResponseWriter, r *http.Request) {
	h := s.o.Management()
	if h == nil {
		writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
		return
	}
	h.ServeHTTP(w, r)
}

func (s *Server) index(w http.ResponseWriter, _ *http.Request) {
	writeText(w, http.StatusOK, "balsa "+s.o.Version+"\n\n/healthz  the process is alive\n/readyz   it serves clients, or why not\n"+
		api.InSyncProbe+"  it is ready, and its replicas have caught up\n"+
		"/metrics  for Prometheus\n/metrics/kafka  a series per partition and group, as kafka_exporter has them\n/v1/cluster  brokers, controller, partitions as this broker sees them\n/v1/config  settings in force\n"+
		api.RegistryPath+"  the schema registry\n"+manualRoot+"  the manual\n/console  the console, for browsers\n")
}

func writeText(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(body)) // fails only if the client has disconnected
}

// cluster returns the parts of the cluster's status that the query selects.
func (s *Server) cluster(query url.Values) (any, error) {
	offset, err := strconv.Atoi(cmp.Or(query.Get("offset"), "0"))
	if err != nil || offset < 0 {
		return nil, errors.New("offset is the number of local replicas to skip")
	}
	return s.o.Status(StatusQuery{
		NoPartitions: query.Get("partitions") == "false", NoLocal: query.Get("local") == "false",
		Topic: query.Get("topic"), Offset: offset,
	}), nil
}

// maxIndented is the size up to which a response is indented. People do not read larger ones, and indenting takes
// longer than encoding.
const maxIndented = 1 << 20

// limiter returns a wrapper for handlers that together serve at most maxStatusRequests requests at a time.
func limiter(what string) func(http.HandlerFunc) http.HandlerFunc {
	slots := make(chan struct{}, maxStatusRequests)
	return func(h http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				h(w, r)
			default:
				writeText(w, http.StatusTooManyRequests, "too many "+what+" at once\n")
			}
		}
	}
}

// json responds with the result of get, whose error describes an invalid query. It serves at most maxStatusRequests
// requests at a time.
func (s *Server) json(get func(url.Values) (any, error)) http.Handler {
	return limiter("status requests")(func(w http.ResponseWriter, r *http.Request) {
		value, err := get(r.URL.Query())
		if err != nil {
			writeText(w, http.StatusBadRequest, err.Error()+"\n")
			return
		}
		w.Header().Set("Content-Type", "application/json")
		body, whole, err := marshalOrSend(w, value)
		if err == nil && whole && len(body) <= maxIndented {
			var indented bytes.Buffer
			err = json.Indent(&indented, body, "", "  ")
			body = indented.Bytes()
		}
		if err != nil {
			s.o.Logger.Error("encoding a status", "error", err)
			writeText(w, http.StatusInternalServerError, "cannot encode the status\n")
			return
		}
		_, _ = w.Write(append(body, '\n'))
	})
}
