// Package server assembles a broker from the cluster node, the coordinators, the queue services, and the Kafka, AMQP,
// RocketMQ, ZeroMQ and HTTP servers.
package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/logtail"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote/s3"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/grpc"
	"github.com/balsa-broker/balsa/server/zeromq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/backup"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/lock"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/link"
	"github.com/balsa-broker/balsa/service/mirror"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/share"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
	"github.com/balsa-broker/balsa/service/schema"
	"github.com/balsa-broker/balsa/service/schema/validate"
	"github.com/balsa-broker/balsa/service/storemaint"
	"github.com/balsa-broker/balsa/service/usage"
)

const (
	// stopTimeout limits a graceful stop, which transfers partition leadership, finishes requests and closes the logs.
	stopTimeout = 30 * time.Second
	// ExitLimit is how long a process should wait for Stop. The margin is for closing the logs after stopTimeout.
	ExitLimit = stopTimeout + 2*time.Second
	// drainTimeout is the part of stopTimeout for finishing requests.
	drainTimeout = 3 * time.Second
	// readyPoll is how often a starting broker checks whether it is ready.
	readyPoll = 10 * time.Millisecond
)

// Options of a Server.
type Options struct {
	// Config is the static configuration from the file, environment and flags. If it is nil, the defaults apply.
	Config *config.Broker
	// Logger and Tail come from NewLogger. If they are nil, nothing is logged.
	Logger *slog.Logger
	Tail   *logtail.Tail
	// Pprof serves Go's profiles over HTTP.
	Pprof bool
	// Version and Commit identify the build.
	Version, Commit string
	// Memory comes from PrepareProcess. If it is nil, the broker assumes that memory is ample.
	Memory *ProcessMemory
	// DNSCache is how long resolvers may keep the old address of a restarted broker. It is 0 if addresses never change.
	DNSCache time.Duration
	// Account is created at each start, before the broker is ready.
	Account Account
	// DropSecurity opens a closed cluster if Config requires no login. Without it, such a broker refuses to serve.
	DropSecurity bool
	// Dev marks a broker of balsa dev, so that the status can advise its commands. DevDir is their --data-dir, if they
	// need one.
	Dev    bool
	DevDir string
}

// Server is a started broker. All methods may be called concurrently.
type Server struct {
	o                Options
	env              Environment
	addresses        Addresses
	memory           *memory.Budget
	memoryUses       atomic.Pointer[[]api.MemoryUse] // nil unless stored state has filled the memory
	drops            *drops.Counter
	registry         *prometheus.Registry
	node             atomic.Pointer[cluster.Node] // nil until the node has started
	groups           *group.Coordinator
	txn              *txn.Coordinator
	locks            *lock.Coordinator
	queues           *queue.Service
	shares           *share.Service
	pop              *pop.Service
	mirrors          atomic.Pointer[mirror.Service]     // nil until the node has started
	links            atomic.Pointer[link.Service]       // nil until the node has started
	bucket           *s3.Store                          // nil unless the object store is a bucket
	storeMaintenance atomic.Pointer[storemaint.Service] // nil until the node has started
	backups          atomic.Pointer[backup.Service]     // nil until the node has started
	schemas          atomic.Pointer[schema.Service]     // nil until the node has started
	zeroMQ           atomic.Pointer[zeromq.Server]      // nil until clients are served
	usage            atomic.Pointer[usage.Service]      // nil until the node has started
	guard            *auth.Guard
	keeper           *trust.Keeper
	gateway          *gateway.Gateway          // set while the node starts
	rocketMQServices *gateway.RocketMQServices // set with gateway
	listener         *listener.Server
	management       atomic.Pointer[management.API] // nil until the queues have started
	http             *admin.Server
	history          admin.History
	httpAt           string
	kafkaAt          string
	began            time.Time
	record           *securityRecord
	startup          *provisioner // set before kafkaStarted is closed

	ctx          context.Context // ends when the broker stops
	cancel       context.CancelFunc
	kafkaStarted chan struct{} // closed when clients are served
	stopping     atomic.Bool
	wasInSync    atomic.Bool           // the last result of inSync
	failed       chan error            // receives the error if the broker fails
	failure      atomic.Pointer[error] // the first such error

	mu    sync.Mutex // guards the fields below
	kafka *kafka.Server
	amqp  *amqpconn.Server
	ports []*listener.Port
	// kafkaPorts are the ports of the Kafka listeners, until they are served.
	kafkaPorts []kafkaPort
	// amqpSockets are the sockets of the AMQP-only ports.
	amqpSockets []namedSocket
	rocketMQ    *rocketmq.Server
	nameServers []string // the addresses of the RocketMQ listeners

	grpc          *grpc.Server
	grpcAddresses []string
}

// Start starts a broker and returns before it is ready. HTTP starts first, so that the startup can be monitored. The
// cluster node follows, and the client listeners open once the node is ready. Until then, connections are refused and
// clients try another broker. If the listeners opened earlier, the broker's outdated metadata would tell clients that
// their topics do not exist.
//
// All ports are tested first, so that a port in use is reported immediately. An error that the user can fix in the
// configuration is a *SettingError.
func Start(ctx context.Context, o Options) (*Server, error) { return StartIn(ctx, o, Environment{}) }

// StartIn is like Start, but runs the broker in the given environment. It is for tests, and is not public API.
func StartIn(ctx context.Context, o Options, env Environment) (_ *Server, err error) {
	if o.Config == nil {
		o.Config = config.Default()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Tail == nil {
		o.Tail = &logtail.Tail{}
	}
	s := &Server{
		o: o, env: env, began: time.Now(), registry: prometheus.NewRegistry(),
		failed: make(chan error, 1), kafkaStarted: make(chan struct{}),
		memory: memory.NewBudget(o.Memory.brokerHeap()), drops: drops.New(o.Logger),
	}
	if s.addresses, err = AddressesOf(o.Config); err != nil {
		return nil, err
	}
	objects, err := readStartupObjects(o.Config)
	if err != nil {
		return nil, err
	}
	if err := checkDataDir(o.Config.DataDir()); err != nil {
		return nil, err
	}
	if s.record, err = readSecurityRecord(o, env.fileSystem()); err != nil {
		return nil, err
	}
	s.o.Config = o.Config.In(s.record.Closure())
	if err := restrictDataDir(o.Config); err != nil {
		o.Logger.Warn("other accounts of this machine may read the data directory", "err", err)
	}
	if err := s.openKeeper(ctx); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.guard = auth.New(auth.Options{
		Config: s.config, Image: s.image, AwaitLease: s.awaitLease, Logger: o.Logger,
		Issued: s.keeper.KeyPairForClients,
	})
	if open := s.guard.OpenAddresses(); len(open) > 0 {
		o.Logger.Warn("anybody who reaches these addresses can read, write and delete without a login; "+
			"balsa cluster close requires one", "addresses", open)
	}
	s.listener = listener.New(listener.Options{
		Config: s.config, Image: s.image, Guard: s.guard, Memory: s.memory,
		Logger: loglevel.For(o.Logger, loglevel.Broker),
	})
	defer func() {
		if err != nil {
			_ = s.Stop()
		}
	}()
	go func() { // an unresponsive name server must not delay the start
		if o.DNSCache > 0 {
			return // The name may not be published yet, and the resolver would cache that for all clients.
		}
		for _, warning := range LoopbackNames(s.ctx, o.Config, net.DefaultResolver.LookupNetIP) {
			o.Logger.Warn("other brokers will not reach this one", "err", warning)
		}
	}()
	if err := s.guard.LoadCertificates(); err != nil {
		return nil, certificateError(err)
	}
	go s.guard.FollowCertificates(s.ctx)
	s.guard.FollowKeys(s.ctx)
	advertised, err := s.tryKafka()
	if err != nil {
		return nil, err
	}
	if err := s.tryAMQP(); err != nil {
		return nil, err
	}
	if err := s.tryRocketMQ(); err != nil {
		return nil, err
	}
	s.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	s.registry.MustRegister(processMetrics(&s.o, s.acceptsClients)...)
	s.registry.MustRegister(s.guard.Collectors()...)
	s.registry.MustRegister(s.listener.Collectors()...)
	s.registry.MustRegister(memoryMetrics(s.memory)...)
	if err := s.startHTTP(); err != nil {
		return nil, err
	}
	s.logStart()
	if err := s.startNode(ctx, advertised); err != nil {
		return nil, err
	}
	go s.logReadiness(s.node.Load())
	if o.Memory != nil {
		go s.resizeBudget(s.node.Load())
	}
	go s.watchState(s.node.Load())
	go func() {
		if err := s.serveClients(objects); err != nil {
			s.fail(err)
		}
	}()
	return s, nil
}

// startNode starts the cluster node and the state machines that run on it.
func (s *Server) startNode(ctx context.Context, advertised []meta.Listener) error {
	b, env := s.o.Config, &s.env
	store, err := s.openRemote()
	if err != nil {
		return err
	}
	s.txn = txn.New(txn.Options{Config: s.config, Now: env.Now, Logger: s.o.Logger, Registerer: s.registry})
	s.queues = queue.New(queue.Options{Logger: s.o.Logger, Memory: s.memory, Drops: s.drops})
	s.pop = pop.New()
	s.shares = share.New(share.Options{Logger: s.o.Logger, Queues: s.queues, Guest: s.pop.Guest})
	s.groups = group.New(group.Options{
		Config: s.config, Now: env.Now, Logger: s.o.Logger, Registerer: s.registry,
		Transactions: s.txn, Shares: s.shares,
	})
	s.locks = lock.New(lock.Options{Config: s.config, Logger: s.o.Logger})
	tenants := []coordinator.Tenant{s.groups, s.txn.Tenant(), s.locks.Tenant()}
	internal := coordinator.Machines(tenants...)
	files, _ := raiseFileLimit() // 0 if the limit is not known
	node, err := cluster.Start(ctx, cluster.Options{
		MaxOpenFiles: files, Memory: s.memory,
		NodeID: b.NodeID(), DataDir: b.DataDir(),
		ClusterListen: b.ClusterListen(), ClusterAdvertise: s.addresses.Cluster,
		GossipListen: b.GossipListen(), GossipAdvertise: s.addresses.Gossip, DNSCache: s.o.DNSCache,
		Join: b.Join(), BootstrapExpect: b.BootstrapExpect(), Rack: b.Rack(), Version: s.o.Version, Listeners: advertised,
		Features:  kafka.Features(),
		ServerTLS: func() *tls.Config { return s.guard.ServerTLS(config.ClusterName) },
		ClientTLS: func() *tls.Config { return s.guard.ClientTLS(config.ClusterName) },
		Config:    b, Logger: loglevel.For(s.o.Logger, loglevel.Cluster), Registerer: s.registry, OnFailure: s.fail,
		DismissClients: s.dismissClients, SecurityEpoch: s.record.Epoch, OnClosure: s.closureChanged, Keeper: s.keeper,
		Opens: s.o.DropSecurity && !b.HasOwnLogin(),
		OnExpired: func(t *meta.Topic, offsets int64) {
			s.drops.Add(gateway.OwnerOf(t), drops.Retention, offsets)
		},
		Machine: func(t *meta.Topic, p int32) partition.StateMachine {
			if t.HasLedger() {
				return s.queues.Machine(t, p)
			}
			return internal(t, p)
		},
		Shares: s.shares.Machine,
		Remote: store,

		Listen: env.Listen, Dial: env.Dial, GossipTransport: env.GossipTransport, FS: env.FS, Now: env.Now,
		Timing: env.Timing, BootID: env.BootID, ReserveBytes: env.ReserveBytes, JournalFrom: env.JournalFrom,
		JournalGrows:    env.JournalGrows,
		ControllerStore: env.ControllerStore, VoteStore: env.VoteStore,
	})
	if err != nil {
		return explainStart(err, b)
	}
	s.node.Store(node)
	go s.guard.Follow(s.ctx, node.Changed)
	for _, t := range tenants {
		t.Attach(node.WithAdmin())
	}
	s.txn.Start(node.WithAdmin())
	s.locks.Start(node)
	s.startSchemas(node)
	s.queues.Schemas = validate.New(s.schemas.Load(), s.registry)
	s.queues.Start(node)
	s.shares.Start(node, s.groups)
	s.registry.MustRegister(s.shares.Collector())
	s.registry.MustRegister(s.queues.Collector())
	s.startRemote(node)
	s.startUsage(node)
	if err := s.openGateway(node); err != nil {
		return err
	}
	s.openLinks(node)
	if err := s.serveManagement(node); err != nil {
		return err
	}
	s.startMirrors(node)
	s.registry.MustRegister(admin.Collector(node, admin.MinISR(node.Config)), canStopMetric(node))
	return nil
}

// config returns the current configuration, which includes dynamic settings once the node has started.
func (s *Server) config() *config.Broker {
	if n := s.node.Load(); n != nil {
		return n.Config()
	}
	return s.o.Config
}

// image returns the newest metadata that this broker knows, or an empty image before its node has started.
func (s *Server) image() *meta.Image {
	if n := s.node.Load(); n != nil {
		return n.Image()
	}
	return noMetadata
}

// awaitLease waits until the broker's metadata is current. During startup it returns immediately, so that HTTP can show
// the progress.
func (s *Server) awaitLease(ctx context.Context) error {
	select {
	case <-s.kafkaStarted:
		return s.node.Load().Lease.AwaitLease(ctx)
	default:
		return nil
	}
}

var noMetadata = meta.NewImage()

// serveClients opens the client listeners as soon as the node can serve. It does not wait until all replicas are open,
// because the replicas that are already open may be leaders.
func (s *Server) serveClients(objects startupObjects) (err error) {
	node := s.node.Load()
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	for node.Serves() != nil {
		select {
		case <-s.ctx.Done():
			return nil
		case <-tick.C:
		}
	}
	if err := s.settleClosure(node); err != nil {
		return err
	}
	go s.followClosure(node)
	if err := s.createFirstUsers(s.ctx, node); err != nil {
		return err
	}
	s.startup = &provisioner{
		objects: objects, node: node, queues: s.queues, api: s.management.Load(), log: s.o.Logger,
		account: s.o.Account, done: make(chan struct{}),
	}
	s.startup.start(s.ctx, s.fail)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil
	}
	defer s.releaseKafkaPorts()
	if err := s.listenKafka(); err != nil {
		return err
	}
	if err := s.serveAMQP(node); err != nil {
		return err
	}
	s.kafka, err = kafka.New(kafka.Options{
		Node: node.WithAdmin(), Listener: s.listener, Config: node.Config, Logger: s.o.Logger, Registry: s.registry,
		Gateway: s.gateway, Groups: s.groups, Txn: s.txn,
		Operator: s.http.Handler(), OtherMembers: s.rocketMQMembers, Now: s.env.Now,
		JustTransferred: func(topic meta.TopicID, id int32) bool {
			p, ok := node.Partition(topic, id)
			return ok && p.JustTransferred()
		},
	})
	if err != nil {
		return err
	}
	if u := s.usage.Load(); u != nil {
		s.kafka.Traffic().ObserveIn(u.CountStored)
	}
	if err := s.serveRocketMQ(node); err != nil {
		return err
	}
	s.serveZeroMQ()
	node.OnForwarded(s.kafka.ServeBroker) // An answer shows the status check that all client ports are open.
	for _, p := range s.kafkaPorts {
		s.ports = append(s.ports, s.listener.Listen(p.socket, p.name, s.kafka.Protocol(), s.amqp.Protocol()))
	}
	s.kafkaPorts = nil
	s.serveLocal()
	close(s.kafkaStarted)
	s.links.Load().Start()
	go s.keepHistory(node)
	go s.watchPublishedPorts(node)
	return nil
}

func (s *Server) fail(err error) {
	if !s.stopping.Load() { // A stop interrupts the work of a starting broker.
		s.failure.CompareAndSwap(nil, &err)
	}
	select {
	case s.failed <- err:
	default:
	}
}

// Failed delivers the error if the broker fails. The caller must still call Stop.
func (s *Server) Failed() <-chan error { return s.failed }

// Done is closed when the broker begins to stop.
func (s *Server) Done() <-chan struct{} { return s.ctx.Done() }

// KafkaAddress returns the address of the first Kafka listener, which opens when the broker is ready.
func (s *Server) KafkaAddress() string { return s.kafkaAt }

// HTTPAddress is where the HTTP server listens; empty if there is none.
func (s *Server) HTTPAddress() string { return s.httpAt }

// GossipAddress returns the address at which other brokers can join this one.
func (s *Server) GossipAddress() string {
	_, gossip := s.node.Load().Addresses()
	return gossip
}

// Ready returns nil while the broker serves clients, and else the reason why it does not.
func (s *Server) Ready() error {
	if s.stopping.Load() {
		return errors.New("stopping")
	}
	n := s.node.Load()
	if n == nil {
		return errors.New("starting")
	}
	if err := n.Ready(); err != nil {
		if fault := n.Fault(); fault != nil {
			return fmt.Errorf("%w; %w", fault, err)
		}
		return err
	}
	select {
	case <-s.kafkaStarted:
		return s.startup.pending()
	default:
		return errors.New("starting to listen for clients")
	}
}

// acceptsClients is the readiness check for load balancers. Unlike Ready, it also fails on a drained broker.
func (s *Server) acceptsClients() error {
	if err := s.Ready(); err != nil {
		return err
	}
	return s.notDrained()
}

// WaitReady waits until the broker serves clients. It returns an error if the context ends or the broker fails first.
func (s *Server) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	for s.Ready() != nil {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-s.failed:
			return err
		case <-tick.C:
		}
	}
	return nil
}

// Stop shuts the broker down gracefully within stopTimeout. It first transfers the leadership of its partitions while
// still serving clients. It then finishes the requests that have arrived, closes the logs and leaves the cluster.
// It cannot interrupt a file operation, so it does not return while the disk hangs.
func (s *Server) Stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	began, first := time.Now(), !s.stopping.Swap(true)
	if first && s.kafkaServer() != nil {
		if count := s.temporaryMessages(); count > 0 {
			s.o.Logger.Warn("the stop deletes the messages of queues that are not durable", "messages", count)
		}
	}
	err := s.stop(ctx)
	if first && s.node.Load() != nil {
		s.logEnd(began, err)
	}
	return err
}

// Kill ends the broker like a crash, as far as that is possible within a process: it transfers no leadership and waits
// for no request. It is for tests, and is not public API.
func (s *Server) Kill() {
	s.cancel()
	s.node.Load().Kill()
	if u := s.usage.Swap(nil); u != nil {
		u.Kill() // after the node, because a killed process acknowledges nothing once its counting has ended
	}
	_ = s.stop(s.ctx)
}

// handOver transfers all leaderships while clients are still served. It returns false if none are, or if ctx has ended.
func (s *Server) handOver(ctx context.Context) bool {
	s.mu.Lock()
	kafka := s.kafka
	s.mu.Unlock()
	if kafka == nil || ctx.Err() != nil {
		return false
	}
	s.node.Load().HandOver(ctx)
	return true
}

// stop closes all parts of the broker. It stops waiting for clients and other brokers when ctx ends.
func (s *Server) stop(ctx context.Context) error {
	s.stopping.Store(true)
	s.cancel()
	s.mu.Lock()
	kafka, amqp, rocketMQ, grpc, ports := s.kafka, s.amqp, s.rocketMQ, s.grpc, s.ports
	s.releaseKafkaPorts()
	s.mu.Unlock()
	node := s.node.Load()
	var errs []error
	s.closeLinks(ctx)
	s.handOver(ctx)
	for _, p := range ports {
		p.Close()
	}
	if kafka != nil {
		closeClients(ctx, kafka, amqp, rocketMQ, grpc, s.zeroMQ.Load())
	}
	if s.rocketMQServices != nil {
		s.rocketMQServices.Reader.Close()
	}
	if m := s.mirrors.Load(); m != nil {
		m.Close()
	}
	s.closeRemote()
	if u := s.usage.Load(); u != nil {
		u.Close()
	}
	if s.txn != nil {
		s.txn.Close()
	}
	if node != nil {
		s.queues.Close()
		errs = append(errs, node.Close(ctx))
	}
	if s.shares != nil {
		s.pop.Close()
		s.shares.Close()
	}
	if s.http != nil {
		errs = append(errs, s.http.Shutdown(ctx))
	}
	return errors.Join(errs...)
}
