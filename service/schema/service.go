// Package schema is the schema registry of a broker. It serves Confluent's REST API from a compacted topic, and tells
// the protocol servers which schemas are registered. docs/design/schemas.md describes its packages.
package schema

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/frame"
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

// Service is the registry on one broker. Until its first use it has no goroutine and no topic. It is safe for
// concurrent use.
type Service struct {
	o        Options
	follower *topiclog.Follower
	writer   *topiclog.Writer
	limiter  *registry.Limiter
	twins    registry.Twins // used only within Writer.Change

	slots      map[rest.Kind]chan struct{} // semaphores for maxRequests
	converting chan struct{}               // a semaphore for the known IDs that must be parsed
}

// New returns a Service that works until ctx ends.
func New(ctx context.Context, o Options) *Service {
	follower := topiclog.NewFollower(ctx, o.Node, o.Logger)
	s := &Service{
		o: o, follower: follower, writer: topiclog.NewWriter(follower), limiter: registry.NewLimiter(),
		slots: map[rest.Kind]chan struct{}{}, converting: make(chan struct{}, maxConversions),
	}
	for kind, limit := range maxRequests {
		s.slots[kind] = make(chan struct{}, limit)
	}
	calls.Serve(o.Node, changeCall.Handler(s.serveChange))
	return s
}

func (s *Service) catchUp(ctx context.Context) (*topiclog.View, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return s.follower.CatchUp(ctx)
}

// Known reports whether this broker already knows that a schema is registered for a use. It does not block.
func (s *Service) Known(ref frame.Ref, use frame.Use) bool {
	view := s.follower.Recent()
	return view != nil && registry.Known(view.State, ref, use)
}

// CheckUse returns nil if a schema is registered for a use, and frame.ErrNotRegistered if it certainly is not. After
// any other error, the caller may try again.
func (s *Service) CheckUse(ctx context.Context, ref frame.Ref, use frame.Use) error {
	if s.Known(ref, use) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	view, err := s.follower.CatchUp(ctx)
	if err != nil {
		return fmt.Errorf("the schema registry is unavailable: %w", err)
	}
	session := &registry.Session{State: view.State}
	return session.Run(ctx, s.limiter, func() error { return session.CheckUse(ref, use) })
}

// Collectors returns the metrics of the registry. A scrape does not load the topic.
func (s *Service) Collectors() []prometheus.Collector {
	gauge := func(name, help string, of func(*store.State) int64) prometheus.Collector {
		opts := prometheus.GaugeOpts{Name: "balsa_schema_" + name, Help: help}
		return prometheus.NewGaugeFunc(opts, func() float64 {
			if view := s.follower.Recent(); view != nil {
				return float64(of(view.State))
			}
			return 0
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
func (s *Service) Bytes() int64 {
	if s == nil {
		return 0
	}
	return s.follower.Bytes()
}
