// Package link runs shovels and federation. A link consumes from one AMQP endpoint and publishes to another, and
// acknowledges a message only after the destination has confirmed it. It reaches this cluster as an ordinary AMQP
// client with its owner's identity, so it has no rules of its own. See docs/design/links.md.
//
//	plan.go                   metadata ─► the links that should exist, and the broker of each
//	service.go, claim.go      start and stop this broker's links, so that none runs twice
//	run*.go, window.go        source ─► window ─► sink, and back: confirm ─► window ─► acknowledgement
//	amqp091_*.go, amqp10.go   the sources and sinks
//	changes.go                a user's request ─► changes of the metadata
//	move_*.go, *_move.go      a move, which has one link for each queue of a RabbitMQ
package link

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/auth"
)

// planPause is how many times longer than its last pass the supervisor pauses. A pass may visit all queues.
const planPause = 10

// Options connect a Service to its broker. All fields are required.
type Options struct {
	Node   *cluster.Node
	Queues Queues
	Logger *slog.Logger
	// Dial connects to another broker's AMQP port.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// DialLocal connects to this broker's AMQP server as a client that has already authenticated.
	DialLocal func(auth.Identity) (net.Conn, error)
}

// Queues is what links ask the queue engine directly. They reach messages only through AMQP.
type Queues interface {
	MaxMessageBytes() int
	HasDemand(context.Context, *meta.Topic) (bool, error)
	HasConsumers(context.Context, *meta.Topic) (bool, error)
	Unsettled(context.Context, *meta.Topic) (int64, error)
}

// Service runs the links that are assigned to one broker. All methods may be called concurrently.
type Service struct {
	o       Options
	node    *cluster.Node
	planner planner
	tasks   sync.WaitGroup

	// alive ends all work at once. wanted ends first, and lets the links finish their messages.
	alive, wanted context.Context
	abort, stop   context.CancelFunc

	mu       sync.Mutex          // guards the fields below
	runs     map[api.LinkID]*run // the latest run of each link, until it has ended
	stopping map[*run]bool       // the runs that were told to stop, and have not ended
	holding  map[api.LinkID]bool // the links that may publish here, or are about to; see claim.go
	started  bool
	followed uint64 // the version of the metadata that runs reflects
}

// New returns a service that answers other brokers, but runs no link before Start.
func New(o Options) *Service {
	s := &Service{
		o: o, node: o.Node,
		runs: map[api.LinkID]*run{}, stopping: map[*run]bool{}, holding: map[api.LinkID]bool{},
	}
	s.alive, s.abort = context.WithCancel(context.Background())
	s.wanted, s.stop = context.WithCancel(s.alive)
	calls.Serve(s.node,
		methodHolds.Handler(s.holds), methodSettled.Handler(s.settled), methodStatus.Handler(s.localStatus))
	return s
}

// Start begins to run links. The broker must serve AMQP clients.
func (s *Service) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wanted.Err() == nil {
		s.started = true
		s.tasks.Go(s.supervise)
	}
}

// Close lets the links finish the messages that they hold, until ctx ends. It then waits for all goroutines.
func (s *Service) Close(ctx context.Context) {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()

	defer context.AfterFunc(ctx, s.abort)()
	s.tasks.Wait()
	s.abort()
}

// supervise follows the metadata.
func (s *Service) supervise() {
	for {
		began := time.Now()
		changed := s.node.Changed()
		isolated, leaseChanged := s.node.Lease.Isolated()
		img := s.node.Image()
		plan := s.planner.plan(img)
		s.follow(img, plan, isolated)

		// A broker without links has no reason to wake at each renewal of its lease.
		if len(plan) == 0 {
			leaseChanged = nil
		}
		if retry.Sleep(s.wanted, planPause*time.Since(began)) != nil {
			return
		}
		select {
		case <-changed:
		case <-leaseChanged:
		case <-s.wanted.Done():
			return
		}
	}
}

// follow starts and stops runs. An isolated broker has none, because it would withhold messages from its successor.
func (s *Service) follow(img *meta.Image, plan plan, isolated bool) {
	brokers := candidates(img)
	own := map[api.LinkID]*spec{}
	for id, link := range plan {
		if !isolated && brokerOf(id, brokers) == s.node.Self() {
			own[id] = link
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.followed = img.Version
	for id, r := range s.runs {
		if link := own[id]; !s.stopping[r] && (link == nil || link.version != r.spec.version) {
			s.stopping[r] = true
			r.successor = plan[id]
			r.unsubscribes.Store(r.spec.subscriptionEndsWith(plan[id]))
			r.stop()
		}
	}
	for id, link := range own {
		if previous := s.runs[id]; previous == nil || s.stopping[previous] {
			s.startLocked(link, previous)
		}
	}
}

// startLocked starts a run once the previous one, which may be nil, has ended.
func (s *Service) startLocked(link *spec, previous *run) {
	r := newRun(s, link)
	s.runs[link.id] = r
	s.tasks.Go(func() {
		if previous != nil {
			<-previous.ended
		}
		r.serve()

		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.holding, link.id)
		delete(s.stopping, r)
		if s.runs[link.id] == r {
			delete(s.runs, link.id)
		}
		close(r.ended)
	})
}
