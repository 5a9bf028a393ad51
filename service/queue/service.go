package queue

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/inspect"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/queue/wake"
)

// maintainEvery is how often the Maintain methods of the engine's parts are called.
const maintainEvery = 500 * time.Millisecond

// Options configure a Service. The zero value of each field selects its default.
type Options struct {
	Logger *slog.Logger   // default: discard
	Memory *memory.Budget // default: unlimited
	Drops  *drops.Counter // default: a new one

	// ReopenAfter is how long a queue stays closed if its deletion is never finished. Default: 30 s.
	ReopenAfter time.Duration
	// SearchTime is how long a search or a redrive runs before it returns a cursor. Default: 10 s.
	SearchTime time.Duration
}

// Service is the queue engine of one broker. It wires the parts together, and their methods are its API. All of them
// may be called concurrently.
type Service struct {
	*host.Host
	*topology.Topology
	*producer.Producers
	*consumer.Consumers
	*leader.Leaders
	*inspect.Inspector

	RPC   *rpc.Client
	Waker *wake.Waker
}

// New returns a Service. Only Machine may be called before Start.
func New(o Options) *Service {
	s := &Service{Host: host.New(o.Logger, o.Memory)}
	s.Drops = cmp.Or(o.Drops, s.Drops)
	s.RPC = &rpc.Client{Host: s.Host, Flush: func(ctx context.Context, key meta.PartitionKey) error {
		s.AwaitPublishes(ctx, key)
		return s.FlushAcks(ctx, key)
	}}
	s.Waker = wake.New(s.Host)
	s.Topology = topology.New(s.RPC)
	s.Producers = producer.New(s.RPC, s.Topology)
	s.Leaders = leader.New(s.RPC, s.Producers, s.Topology, s.Waker, o.ReopenAfter)
	s.Consumers = consumer.New(s.RPC, s.Waker, s.Producers.AwaitPublishes, s.Leaders)
	s.Inspector = inspect.New(s.RPC, s.Producers, s.Consumers, s.Leaders, o.SearchTime)
	return s
}

// Start makes the service serve clients and other brokers.
func (s *Service) Start(n *cluster.Node) {
	s.Attach(n)
	s.Waker.Start()
	s.Leaders.Start()
	s.Consumers.Start()
	s.Inspector.Start()
	s.Topology.Start()
	s.Go(func() {
		for s.Sleep(maintainEvery) == nil {
			s.Consumers.Maintain()
			s.Producers.Maintain()
			s.Leaders.Maintain()
		}
	})
}

// Close stops the service and waits for its goroutines. Pending publishes are not confirmed.
func (s *Service) Close() {
	s.Stop()
	s.Wait()
}

// NewOffsetConsumer attaches a consumer to a partition that this broker leads. See consumer.Consumers.AttachAtLeader.
func (s *Service) NewOffsetConsumer(
	ctx context.Context, key meta.PartitionKey, tag string, wake func(),
) (*OffsetConsumer, error) {
	l := s.LeadershipOf(key)
	if l == nil {
		return nil, partition.ErrNotLeader
	}
	return s.AttachAtLeader(ctx, l, key, tag, wake)
}

// HasDemand reports whether a queue has no ready message, although a consumer could take one. Consumers with a negative
// priority do not count, because federation links have one.
func (s *Service) HasDemand(ctx context.Context, t *meta.Topic) (bool, error) {
	ready, idle := int64(0), false
	err := s.RPC.EachLedger(ctx, t, func(st rpc.Status) {
		ready += st.Ready
		idle = idle || st.Open
	}, rpc.OpDemand)
	return err == nil && ready == 0 && idle, err
}

// HasConsumers reports whether a queue has a consumer. It does not wake the queue.
func (s *Service) HasConsumers(ctx context.Context, t *meta.Topic) (bool, error) {
	st, err := s.RPC.Ledger(ctx, meta.PartitionKey{Topic: t.ID}, rpc.OpDemand)
	return st.Consumers > 0, err
}

// Unsettled counts the messages of a queue in all states.
func (s *Service) Unsettled(ctx context.Context, t *meta.Topic) (messages int64, err error) {
	err = s.RPC.EachLedger(ctx, t, func(st rpc.Status) { messages += st.Ready + st.Unacked }, rpc.OpDemand)
	return messages, err
}

// Aliases for the types in the Service's API, so that a front end need not know which subpackage defines them.
type (
	Error     = refusal.Error
	Confirmer = message.Confirmer
	Delivery  = rpc.Delivery

	Declare  = topology.Declare
	Declared = topology.Declared
	Info     = topology.Info
	Exchange = topology.Exchange
	Binding  = topology.Binding
	Policy   = topology.Policy

	Consume        = consumer.Consume
	Consumer       = consumer.Consumer
	Got            = consumer.Got
	Link           = consumer.Link
	Outcome        = consumer.Outcome
	Mailbox        = consumer.Mailbox
	OffsetConsumer = consumer.OffsetConsumer
	OffsetDelivery = consumer.OffsetDelivery

	Report    = leader.Report
	Peeked    = leader.Peeked
	PeekLimit = leader.PeekLimit
	Traffic   = leader.Traffic

	Search    = inspect.Search
	Selection = inspect.Selection
	// BodySearch is the part of a Selection that examines the body.
	BodySearch = inspect.BodySearch
	Found      = inspect.Found
	Searched   = inspect.Searched
	Redrive    = inspect.Redrive
)

// The outcomes of a delivery. See consumer.Outcome.
const (
	Acked       = consumer.Acked
	Released    = consumer.Released
	Modified    = consumer.Modified
	Rejected    = consumer.Rejected
	Nacked      = consumer.Nacked
	Interrupted = consumer.Interrupted
	Abandoned   = consumer.Abandoned
)

// ReplyTo is the pseudo-queue from which a client consumes direct replies.
const ReplyTo = message.ReplyTo

// MessageReserve is producer.MessageReserve.
const MessageReserve = producer.MessageReserve

// FanoutTargets is producer.FanoutTargets.
const FanoutTargets = producer.FanoutTargets

// ErrConsumerEnded is consumer.ErrConsumerEnded.
var ErrConsumerEnded = consumer.ErrConsumerEnded

// WithClient is consumer.WithClient.
func WithClient(ctx context.Context, c api.ConsumerInfo) context.Context {
	return consumer.WithClient(ctx, c)
}
