// Package kafka serves Kafka's protocol. conn.go has the connections, apis.go the table of APIs, and each API has a
// file that starts with its versions and its deviations from Kafka. See docs/design/kafka.md.
package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/tally"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/gateway"
)

// Node is what the server needs of the cluster. Tests use simpler implementations than cluster.NodeWithAdmin.
type Node interface {
	Self() int32
	Image() *meta.Image
	Controller() int32
	Broker(id int32) health.Broker
	Outdated() bool
	Fault() error
	DiskFull(id int32) bool
	Disk(id int32) capacity.Disk
	Security(id int32) api.Security
	Voters() []int32
	Partition(t meta.TopicID, p int32) (*partition.Partition, bool)
	Unwritten(t meta.TopicID, p int32) bool
	LeadsUnwritten(t meta.TopicID, p, epoch int32) bool
	ConfirmUnwritten(ctx context.Context, keys []meta.PartitionKey) []error
	MayLoadUnwritten() bool
	Leader(t meta.TopicID, p int32) (locate.Leader, bool)
	InSync(t meta.TopicID, p int32) []int32
	Leadership(t *meta.Topic, p *meta.Partition) (leader locate.Leader, inSync []int32)
	// ClientLeader converts a leader to what a client may be told. While current is false, that is its predecessor.
	ClientLeader(t *meta.Topic, p *meta.Partition, l locate.Leader) (_ locate.Leader, current bool)

	ProducerIDs(ctx context.Context) (first int64, count int, err error)
	ElectPreferred(ctx context.Context, t *meta.Topic, p int32) error
	Forward(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	Quorum(ctx context.Context) admin.Quorum
}

var _ Node = cluster.NodeWithAdmin{}

// LocalListener is the name of the listener for the local socket. Its clients must use that socket for every address in the metadata.
const LocalListener = listener.Local

// Options of a Server. Node, Gateway and Listener are required.
type Options struct {
	Node Node
	// Gateway is the path to the records. Its guard also authenticates clients and authorizes their other requests.
	Gateway *gateway.Gateway
	// Listener has the limits on connections that all protocols share.
	Listener *listener.Server
	// Config returns the broker's current configuration. If it is nil, the defaults apply.
	Config func() *config.Broker
	Logger *slog.Logger
	// Txn is the transaction coordinator. If it is nil, its APIs return COORDINATOR_NOT_AVAILABLE.
	Txn *txn.Coordinator
	// Registry receives the metrics. It may be nil.
	Registry prometheus.Registerer
	Now      func() time.Time
	After    func(time.Duration) <-chan time.Time // the timer for throttled connections; default time.After
	// Groups is the group coordinator. If it is nil, no coordinator is available.
	Groups *group.Coordinator
	// OtherMembers counts, by group, the members that use another protocol. It may be nil.
	OtherMembers func(context.Context) map[string]int
	// JustTransferred reports whether this broker has just transferred the leadership of a partition. It may be nil.
	JustTransferred func(meta.TopicID, int32) bool
	// ShareTimeout overrides the timeouts of share requests for opening partitions (3 s) and committing (10 s).
	ShareTimeout time.Duration
	// Transactions verifies a transaction's first batch in each partition. The default is Txn. If both are nil,
	// transactional batches are rejected.
	Transactions Transactions
	// Operator serves HTTP requests that are tunneled through the Kafka port (operator.go). If it is nil, they get 404.
	Operator http.Handler
}

// Server serves Kafka clients. mu guards conns and closing.
type Server struct {
	node   Node
	config func() *config.Broker
	log    *slog.Logger
	levels *loglevel.Levels // nil if log levels are fixed
	now    func() time.Time
	began  time.Time
	m      *metrics

	traffic tally.Topics[meta.TopicID]
	clients clientList

	transactions Transactions
	operator     http.Handler
	gateway      *gateway.Gateway
	guard        *auth.Guard

	listener *listener.Server
	// The budgets for requests that are read but not yet answered. Produce has its own, so that a long wait for
	// replication does not block other requests.
	produceBudget, otherBudget *memory.Pool
	memory                     *memory.Budget
	sessions                   *sessionCache
	groups                     *group.Coordinator
	justTransferred            func(meta.TopicID, int32) bool
	otherMembers               func(context.Context) map[string]int
	shareTimeout               time.Duration
	shareSessions              shareSessions
	txn                        *txn.Coordinator
	ids                        *txn.IDs
	leaderless                 leaderless
	after                      func(time.Duration) <-chan time.Time

	ctx    context.Context // ends when Close gives up waiting
	cancel context.CancelFunc
	conns  listener.Conns[*conn]
	relays work.Group // the requests of other brokers' clients
}

// New returns a server. Listeners pass connections to it through Protocol.
func New(o Options) (*Server, error) {
	switch {
	case o.Node == nil:
		return nil, errors.New("kafka: Options.Node is missing")
	case o.Gateway == nil:
		return nil, errors.New("kafka: Options.Gateway is missing")
	case o.Listener == nil:
		return nil, errors.New("kafka: Options.Listener is missing")
	}

	if o.Config == nil {
		d := config.Default()
		o.Config = func() *config.Broker { return d }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Transactions == nil && o.Txn != nil {
		o.Transactions = o.Txn
	}
	if o.After == nil {
		o.After = time.After
	}
	if o.Groups == nil {
		o.Groups = group.New(group.Options{})
	}

	c := o.Config()
	s := &Server{
		node: o.Node, config: o.Config, listener: o.Listener, operator: o.Operator,
		gateway: o.Gateway, guard: o.Gateway.Guard(),
		log: loglevel.For(o.Logger, loglevel.Broker), levels: loglevel.Of(o.Logger), m: newMetrics(),
		now: o.Now, began: o.Now(), after: o.After,
		groups: o.Groups, otherMembers: o.OtherMembers, shareTimeout: o.ShareTimeout,
		justTransferred: o.JustTransferred,
		transactions:    o.Transactions, txn: o.Txn, ids: txn.NewIDs(o.Node.ProducerIDs),

		sessions:      newSessionCache(c.FetchSessionSlots()),
		memory:        o.Gateway.Memory(),
		produceBudget: &o.Gateway.Memory().Produce,
		otherBudget:   &o.Gateway.Memory().Requests,
	}
	s.produceBudget.SetCeiling(c.QueuedMaxBytes())
	s.otherBudget.SetCeiling(c.QueuedMaxBytes())
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if o.Registry != nil {
		if err := s.m.register(o.Registry, s); err != nil {
			return nil, fmt.Errorf("kafka: registering metrics: %w", err)
		}
	}
	return s, nil
}

// uptime returns the nanoseconds since the server started. Unlike the wall clock, it never jumps.
func (s *Server) uptime() int64 { return int64(s.now().Sub(s.began)) }

// Protocol returns the callbacks through which a listener passes Kafka connections to the server.
func (s *Server) Protocol() listener.Protocol {
	return listener.Protocol{
		Serve: s.serveConn, ChecksAdmission: true,
		Refused: func(throttle time.Duration) {
			s.m.refused.Inc()
			s.m.throttled(throttleConnection, throttle)
		},
		Failed: func(err error) {
			if !isDisconnect(err) {
				s.m.malformed.Inc()
			}
		},
	}
}

// serveConn serves one client, and closes its connection before it returns.
func (s *Server) serveConn(c *listener.Conn) {
	k := newConn(s, c)
	if !s.conns.Add(k) {
		k.kill()
		return
	}
	defer s.conns.Remove(k)
	k.serve()
}

// Close stops reading, finishes the requests already read until ctx ends, and then closes the connections. It returns
// after all of the server's goroutines have ended.
func (s *Server) Close(ctx context.Context) error {
	// Requests are cancelled only when ctx ends, or when none is left.
	defer s.cancel()
	defer context.AfterFunc(ctx, s.cancel)()

	s.relays.Close()
	err := s.conns.Close(ctx, (*conn).stopReading, (*conn).kill)
	s.relays.Wait()
	if err != nil {
		return fmt.Errorf("kafka: requests were cut off: %w", err)
	}
	return nil
}

// Connections is the number of open client connections.
func (s *Server) Connections() int {
	return s.conns.Len()
}
