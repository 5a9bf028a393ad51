// Package mirror copies another cluster, the source, into this one. The leaders of partitions copy the records
// (package fetcher). This package is the rest: the connection to the source, the rounds in which the controller's
// leader copies topics, settings, ACLs, group offsets and the ledgers of queues, and the operations on
// mirrors. See docs/design/mirror.md.
package mirror

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/mirror/fetcher"
	"github.com/balsa-broker/balsa/service/queue"
)

// leadershipPoll is how often a broker with mirrors checks whether it has become the controller's leader.
const leadershipPoll = 250 * time.Millisecond

// Options configure a Service.
type Options struct {
	Node   *cluster.Node
	Groups *group.Coordinator
	Queues *queue.Service
	Logger *slog.Logger // defaults to slog.Default()
	// Dial opens the connections to sources. If it is nil, they use the operating system's network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Quiet is how long the source's partitions must not grow before they are promoted. The default is five seconds.
	Quiet time.Duration
}

// Service runs the mirrors on one broker. All methods may be called concurrently.
type Service struct {
	o       Options
	node    *cluster.Node
	log     *slog.Logger
	fetcher *fetcher.Fetcher

	cancel context.CancelFunc
	tasks  sync.WaitGroup
	// closing counts the first steps of reversals that are in progress in this cluster, the former source.
	closing atomic.Int32
	// switching is held while a reversal has closed the source, but is not in this cluster's metadata yet.
	switching iolock.Mutex
	rescuing  sync.Mutex // held during a rescue, because two would both move the same messages

	mu      sync.Mutex         // guards workers
	workers map[string]*worker // by mirror; empty unless this broker is the controller's leader
}

// New starts the service of a broker. The caller must call Close before it closes the node.
func New(o Options) *Service {
	o.Logger, o.Quiet = cmp.Or(o.Logger, slog.Default()), cmp.Or(o.Quiet, 5*time.Second)
	if o.Dial == nil {
		o.Dial = (&net.Dialer{}).DialContext
	}
	s := &Service{o: o, node: o.Node, log: o.Logger, workers: map[string]*worker{}}
	s.fetcher = fetcher.New(fetcher.Options{Node: o.Node, Memory: &o.Node.Memory().Copies, Logger: o.Logger})
	s.serveCalls()
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.tasks.Go(func() { s.run(ctx) })
	return s
}

// Close stops copying, and waits for the rounds in progress to end.
func (s *Service) Close() {
	s.cancel()
	s.tasks.Wait()
	s.fetcher.Close()
}

// Fetcher returns the fetcher of the partitions that this broker leads.
func (s *Service) Fetcher() *fetcher.Fetcher { return s.fetcher }

// run follows the metadata. A broker without mirrors wakes only when the metadata changes.
func (s *Service) run(ctx context.Context) {
	links := linkTable{topics: map[meta.TopicID]*meta.Topic{}}
	for {
		changed := s.node.Changed()
		img := s.node.Image()
		if links.follow(img) {
			s.fetcher.Update(s.fetcherMirrors(img, links.topics))
		}
		s.superviseWorkers(ctx, img)
		var poll <-chan time.Time
		if len(links.mirrors) > 0 {
			poll = time.After(leadershipPoll)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-poll:
		}
	}
}

// superviseWorkers runs a worker for each mirror while this broker is the controller's leader.
func (s *Service) superviseWorkers(ctx context.Context, img *meta.Image) {
	leads := s.node.Controller() == s.node.Self()
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, w := range s.workers {
		if !leads || w.mirror(img) == nil {
			w.cancel()
			delete(s.workers, name)
		}
	}
	for _, name := range img.MirrorNames() {
		if leads && s.workers[name] == nil {
			s.workers[name] = s.startWorker(ctx, img.Mirror(name))
		}
	}
}

// worker returns the worker of a mirror, or nil.
func (s *Service) worker(name string) *worker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.workers[name]
}

// linkTable tracks the mirrors and the linked topics, so that a change of the metadata need not visit all topics.
type linkTable struct {
	seen    *meta.Image
	mirrors []*meta.Mirror
	topics  map[meta.TopicID]*meta.Topic
}

// follow updates the table, and reports whether it has changed.
func (l *linkTable) follow(img *meta.Image) (changed bool) {
	if img == l.seen {
		return false
	}
	for _, c := range img.TopicChanges(l.seen) {
		switch {
		case c.New != nil && c.New.Mirror != nil:
			l.topics[c.ID()], changed = c.New, true
		case l.topics[c.ID()] != nil:
			delete(l.topics, c.ID())
			changed = true
		}
	}
	var mirrors []*meta.Mirror
	for _, name := range img.MirrorNames() {
		mirrors = append(mirrors, img.Mirror(name))
	}
	changed = changed || !slices.Equal(mirrors, l.mirrors)
	l.seen, l.mirrors = img, mirrors
	return changed
}

// sortedKeys returns the keys of a map in order.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

const (
	// peerTimeout bounds a call that every broker answers from memory.
	peerTimeout = 3 * time.Second
	// electionWait is how long an operation waits for the cluster to have a controller.
	electionWait = 5 * time.Second
)

// method declares a call between the services of two brokers. The error of its handler arrives as a *meta.Error.
func method[Args, Result any](name string) calls.Method[Args, Result] {
	return calls.Method[Args, Result]{Kind: wire.KindMirror, Name: name}
}

func (s *Service) serveCalls() {
	calls.Serve(s.node,
		methodProgress.Handler(s.localProgress),
		methodCommit.Handler(s.commitLocal),
		methodCopied.Handler(s.localCopied),
		methodReaders.Handler(s.localReaders),
		methodLedgers.Handler(s.localLedgers),
		methodFollow.Handler(s.followLocal),
		methodStranded.Handler(s.localStranded),
		methodFile.Handler(s.checkLocalFile),
		methodList.Handler(s.list),
		methodStatus.Handler(s.status),
		methodCreate.Handler(s.Create),
		methodChange.Handler(s.change),
		methodReverse.Handler(s.reverseHere),
	)
}

// peers sends calls like the node does, and adds the broker's ID to the errors that operators see.
type peers struct{ *cluster.Node }

func (p peers) Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	response, err := p.Node.Call(ctx, node, k, payload)
	if err != nil {
		return nil, fmt.Errorf("broker %d does not answer: %w", node, err)
	}
	return response, nil
}
