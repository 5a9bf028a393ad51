// Package queue gives AMQP clients queues and exchanges on the replicated log. A queue is a topic with a ledger: the topic stores each
// message once, and the ledger says which messages are ready, held by a consumer, or settled. docs/design/queues.md explains the parts.
//
// A Service is this broker's part of all queues: the gateway to which clients are connected, and the engine of the queues that this
// broker leads.
package queue

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// Options of a Service.
type Options struct {
	Logger *slog.Logger // default: none
}

// Service is this broker's part of all queues. Its methods may be called concurrently.
type Service struct {
	log      *slog.Logger
	node     *cluster.Node // set by Start, before serving
	serving  atomic.Bool
	lastTime atomic.Int64 // what clock returned last
	self     int32
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	wg       waits

	process uint64 // names this process, for the queues that go with it
	owners  owners // of exclusive queues

	policiesApplied atomic.Pointer[meta.Image] // see applyPolicies

	// These are the constants of the same names. Tests change them while the service runs.
	closedLimit atomic.Int64 // a time.Duration
	bufferLimit atomic.Int64

	buffered atomic.Int64 // bytes of the messages that wait for this broker's clients
	copied   atomic.Int64 // bytes of the messages that were read ahead

	run     atomic.Uint64 // of this process: later ones have higher numbers
	numbers atomic.Uint64 // of sessions, in this run
	pulse   pulse
	ids     producerIDs

	deadLetters letterCounts
	halves      halfCounts
	forwarded   atomic.Int64       // messages that queues have passed on
	relocated   atomic.Int64       // delayed messages that were copied to the end of their logs
	filtered    atomic.Int64       // messages that the filters of queues have dropped
	declaring   singleflight.Group // see ensure
	blocked     blocked
	begun       begunBatches
	lookups     lookups

	mu       sync.Mutex // guards the maps
	leads    map[meta.PartitionKey]*lead
	watches  map[int32]*watch
	contacts map[int32]contact
	sessions map[meta.PartitionKey]*session // of this broker's consumers
	links    map[int32]*link

	mailboxes sync.Map // *Mailbox by name
	replies   sync.Map // *replies by broker

	volumes volumes

	turn   atomic.Uint64 // counts messages without a key, which the partitions take in turn
	pipeMu sync.RWMutex
	pipes  map[meta.PartitionKey]*pipe

	watched atomic.Pointer[[]*watch] // the values of watches

	freshMu sync.RWMutex
	fresh   map[int32]fresh    // by broker
	stale   map[*session]int32 // sessions that wait for an answer of their leader
}

// contact is the last sign of another broker's gateway.
type contact struct {
	at  time.Time
	run uint64
}

var (
	errStopping = errors.New("queue: the broker stops")
	errDeleted  = errors.New("queue: the queue was deleted")
	errNoLeader = errors.New("queue: no leader is known")
)

// New returns a Service whose Machine is ready. Start makes it serve.
func New(o Options) *Service {
	s := &Service{
		log: o.Logger, leads: map[meta.PartitionKey]*lead{}, watches: map[int32]*watch{}, contacts: map[int32]contact{},
		sessions: map[meta.PartitionKey]*session{}, pipes: map[meta.PartitionKey]*pipe{}, links: map[int32]*link{},
		fresh: map[int32]fresh{}, stale: map[*session]int32{},
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.watched.Store(new([]*watch))
	s.run.Store(uint64(time.Now().UnixMilli()))
	s.closedLimit.Store(int64(closedLimit))
	s.bufferLimit.Store(bufferLimit)
	s.lookups.init()
	s.process = uint64(time.Now().UnixNano())
	return s
}

// Machine is the ledger of a partition of a queue that is being opened.
func (s *Service) Machine(t *meta.Topic, p int32) partition.StateMachine { return newMachine(s, t, p) }

// Start makes the service serve clients and other brokers.
func (s *Service) Start(n *cluster.Node) {
	s.node, s.self = n, n.Self()
	s.serving.Store(true)
	s.pulse.beat()
	n.OnCall(clusterwire.KindAppend, s.serveAppend)
	n.OnCall(clusterwire.KindLedger, s.serveLedger)
	n.OnCall(clusterwire.KindDeliver, s.serveDeliver)
	n.OnCall(clusterwire.KindStream, s.serveStream)
	n.OnCall(clusterwire.KindReply, s.serveReply)
	n.OnCall(clusterwire.KindLookup, s.serveLookup)
	n.OnChange(s.applyPolicies)
	s.wg.Go(s.beat)
	s.wg.Go(s.look)
	s.wg.Go(s.followTopics)
	s.wg.Go(s.lookForOrphans)
}

// Close ends the service. Messages whose confirmation is outstanding are not confirmed any more.
func (s *Service) Close() {
	s.cancel()
	s.wg.Wait()
}

// waits is a WaitGroup that takes no more after Wait was called.
type waits struct {
	mu   sync.Mutex
	wg   sync.WaitGroup
	over bool
}

func (w *waits) Go(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.over {
		w.wg.Go(f)
	}
}

func (w *waits) Wait() {
	w.mu.Lock()
	w.over = true
	w.mu.Unlock()
	w.wg.Wait()
}

// sleep returns an error if the service ends first.
func (s *Service) sleep(d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-s.ctx.Done():
		return errStopping
	}
}

// backoff is the pause before another attempt: 2 ms at first, 200 ms at most.
type backoff struct{ last time.Duration }

func (b *backoff) next() time.Duration {
	b.last = min(max(2*b.last, 2*time.Millisecond), 200*time.Millisecond)
	return b.last
}

// askLeader asks the leader of a partition. errDeleted says that the topic does not exist any more.
func (s *Service) askLeader(key meta.PartitionKey, k clusterwire.Kind, payload []byte, timeout time.Duration) ([]byte, error) {
	l, ok := s.node.Leader(key.Topic, key.Partition)
	if !ok {
		if t := s.node.Image().TopicsByID[key.Topic]; t == nil || s.ownerStopped(t) {
			return nil, errDeleted
		}
		return nil, errNoLeader
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	answer, err := s.node.Call(ctx, l.Node, k, payload)
	if err != nil && s.node.Image().TopicsByID[key.Topic] == nil {
		return nil, errDeleted
	}
	return answer, err
}

// status asks the leader how a partition of a queue stands.
func (s *Service) status(ctx context.Context, key meta.PartitionKey) (status, error) {
	return s.do(ctx, key, opStatus)
}

// do has the leader of a partition do something, after all that this broker's clients have published and settled so far.
func (s *Service) do(ctx context.Context, key meta.PartitionKey, op ...byte) (status, error) {
	s.published(ctx, key)
	if err := s.settled(ctx, key); err != nil {
		return status{}, err
	}
	answer, err := s.ask(ctx, key, clusterwire.KindLedger, append(appendKey(nil, key), op...))
	if err != nil {
		return status{}, err
	}
	return readStatus(answer)
}

// ask asks the leader of a partition, and tries again while there is none.
func (s *Service) ask(ctx context.Context, key meta.PartitionKey, k clusterwire.Kind, payload []byte) ([]byte, error) {
	var pause backoff
	for {
		answer, err := s.askLeader(key, k, payload, appendTimeout)
		if err == nil || errors.Is(err, errDeleted) {
			return answer, err
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err := s.sleep(pause.next()); err != nil {
			return nil, err
		}
	}
}

// explain is what a client is told.
func (s *Service) explain(err error, queue string) error {
	if _, ok := errors.AsType[*refusal.Error](err); ok {
		return err
	}
	switch {
	case errors.Is(err, errDeleted):
		return refusal.Errorf(refusal.NotFound, "no queue '%s'", queue)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errStopping), errors.Is(err, errSessionEnded):
		return refusal.Errorf(refusal.Unavailable, "queue '%s' has no leader at the moment", queue)
	}
	return refusal.Errorf(refusal.Unavailable, "queue '%s': %v", queue, err)
}
