// Package schema is the schema registry of a broker. It serves Confluent's REST API from a compacted topic, and tells
// the protocol servers which schemas are registered. docs/design/schemas.md describes its packages.
package schema

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/rest"
	"github.com/balsa-broker/balsa/service/schema/store"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

const (
	// catchUpTimeout is long enough for an election. After it, a client is told to try again.
	catchUpTimeout = 5 * time.Second
	requestTimeout = 20 * time.Second
	knownIDTimeout = 500 * time.Millisecond
	maxConversions = 8
)

// maxRequests limits the concurrent requests of each kind. Together they leave handlers of the HTTP port to others while
// the topic has no leader. Known IDs count as rest.Static.
var maxRequests = map[rest.Kind]int{
	rest.Static: 16, rest.ByID: 16, rest.Read: 16, rest.Change: 16, rest.Removal: 4, rest.Cluster: 4, rest.Bulk: 2,
}

// Options of a Service. All are required.
type Options struct {
	Node  *cluster.Node
	Guard *auth.Guard
	// FindCoordinator returns the broker that coordinates a group.
	FindCoordinator func(ctx context.Context, group string) (int32, error)
	// Version and Commit identify the build.
	Version, Commit string
	Logger          *slog.Logger
	// Acquire waits for a semaphore on behalf of an HTTP request. See listener.Acquire.
	Acquire func(ctx context.Context, semaphore chan<- struct{}) error
}

// Service has the registries of one broker: that of the cluster, and one for each team. Until its first use, a registry
// has no goroutine and no topic. It is safe for concurrent use.
type Service struct {
	o       Options
	ctx     context.Context
	limiter *registry.Limiter

	slots      map[rest.Kind]chan struct{} // semaphores for maxRequests
	converting chan struct{}               // a semaphore for the known IDs that must be parsed

	root     *instance  // of the default virtual host
	teams    sync.Map   // the other instances, by virtual host
	changing sync.Mutex // held while teams changes
}

// instance is the registry of one virtual host.
type instance struct {
	*Service
	vhost    string
	follower *topiclog.Follower
	writer   *topiclog.Writer
	twins    registry.Twins // used only within Writer.Change
	stop     context.CancelFunc
}

// New returns a Service that works until ctx ends.
func New(ctx context.Context, o Options) *Service {
	s := &Service{
		o: o, ctx: ctx, limiter: registry.NewLimiter(),
		slots: map[rest.Kind]chan struct{}{}, converting: make(chan struct{}, maxConversions),
	}
	for kind, limit := range maxRequests {
		s.slots[kind] = make(chan struct{}, limit)
	}
	s.root = s.newInstance(meta.DefaultVHost, 0)
	topiclog.Serve(o.Node)
	calls.Serve(o.Node, changeCall.Handler(s.serveForwarded))
	return s
}

func (s *Service) newInstance(vhost string, idleTime time.Duration) *instance {
	ctx, stop := context.WithCancel(s.ctx)
	follower := topiclog.NewFollower(ctx, topiclog.FollowerOptions{
		Node: s.o.Node, Logger: s.o.Logger, VHost: vhost, IdleTime: idleTime,
	})
	return &instance{Service: s, vhost: vhost, follower: follower, writer: topiclog.NewWriter(follower), stop: stop}
}

func (s *instance) catchUp(ctx context.Context) (*topiclog.View, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return s.follower.CatchUp(ctx)
}

// Collectors returns the metrics of all registries together. A scrape loads no topic.
func (s *Service) Collectors() []prometheus.Collector {
	gauge := func(name, help string, of func(*store.State) int64) prometheus.Collector {
		opts := prometheus.GaugeOpts{Name: "balsa_schema_" + name, Help: help}
		return prometheus.NewGaugeFunc(opts, func() float64 {
			var sum int64
			for in := range s.instances {
				if view := in.follower.Peek(); view != nil {
					sum += of(view.State)
				}
			}
			return float64(sum)
		})
	}
	return []prometheus.Collector{
		gauge("versions", "Schema versions in this broker's memory. It is 0 until the broker first uses the registry.",
			func(state *store.State) int64 { return int64(state.Len()) }),
		gauge("bytes", "Size of the schema registry in this broker's memory. From 256 MiB, no schema can be added.",
			func(state *store.State) int64 { return state.Bytes }),
		gauge("unreadable_records", "Records of the schema registry's topic that this broker has skipped.",
			func(state *store.State) int64 { return state.Unreadable }),
	}
}

// Bytes returns the approximate memory of the schemas on this broker. The receiver may be nil.
func (s *Service) Bytes() (sum int64) {
	if s == nil {
		return 0
	}
	for in := range s.instances {
		sum += in.follower.Bytes()
	}
	return sum
}
