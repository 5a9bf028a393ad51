// Package share gives Kafka's share groups (KIP-932) their records. The leader of a partition decides which consumer gets which record,
// and logs how the records stand into the partition's own log. So every replica has each group's ledger. docs/design/share.md explains
// the parts.
//
// Package coordinator/group keeps the members of the groups, and package broker speaks the protocol.
package share

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue"
)

// Errors beside those of package partition.
var (
	ErrNotLeader     = partition.ErrNotLeader
	ErrNotOpen       = errors.New("the share session has not opened the partition")
	ErrNotGranted    = errors.New("the share group does not read this partition: no member has subscribed to its topic")
	ErrNoCoordinator = errors.New("the coordinator of the share group does not answer")
	ErrNothingRecent = errors.New("the partition has no record as recent as share.auto.offset.reset asks for")
	ErrTooManyGroups = fmt.Errorf("the partition has %d share groups, which is the limit", maxGroups)
	ErrNotHeld       = errors.New("the consumer does not hold a record that it acknowledges: its lock has run out, or the partition has another leader")
	ErrNoRenew       = errors.New("the group does not renew locks (share.renew.acknowledge.enable)")
)

// Coordinator is what the service needs of the group coordinator.
type Coordinator interface {
	// Find returns the broker that coordinates a group.
	Find(ctx context.Context, group string) (int32, error)
	// ShareGrant answers for a group that this broker coordinates. The answer is not older than the call.
	ShareGrant(ctx context.Context, group string, key meta.PartitionKey) (Grant, error)
}

// Options of a Service.
type Options struct {
	Logger *slog.Logger // default: none
	// Queues has the AMQP queues that groups may read, and stores dead letters.
	Queues *queue.Service
	// LetterWait bounds how long the response to a rejection waits for the dead letter. Default: one second.
	LetterWait time.Duration
}

// Service is this broker's part of all share groups. Its methods may be called concurrently.
type Service struct {
	log    *slog.Logger
	queues *queue.Service
	store  func(context.Context, meta.PartitionKey, record.Batch) error // that of queues, but in tests

	node        *cluster.Node // set before started is closed
	coordinator Coordinator   // likewise
	started     chan struct{}

	letterWait time.Duration
	tendEvery  time.Duration // the constant of that name, but in tests
	wholeEvery int           // the same

	ticks     atomic.Uint64
	leads     sync.Map // keys: *lead
	announced sync.Map // memberKey to *Session; see Announce
	resolved  atomic.Pointer[resolved]
	counts    [counters]atomic.Int64

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	spawnMu sync.RWMutex // Close takes it, so that no goroutine begins after
	wg      sync.WaitGroup
}

// New returns a Service whose Machine is ready. Start makes it serve.
func New(o Options) *Service {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Service{log: o.Logger, queues: o.Queues, store: o.Queues.Store, started: make(chan struct{}), tendEvery: tendEvery, wholeEvery: wholeEvery}
	s.letterWait = cmp.Or(o.LetterWait, time.Second)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Machine keeps the ledgers of a replica that is being opened. It is cluster.Options.Shares.
func (s *Service) Machine(t *meta.Topic, p int32) partition.Shares {
	return &machine{s: s, key: meta.PartitionKey{Topic: t.ID, Partition: p}, topic: t.Name, queue: t.HasLedger(), ledgers: ledgers{}}
}

// Start makes the service serve sessions and other brokers.
func (s *Service) Start(n *cluster.Node, c Coordinator) {
	s.node, s.coordinator = n, c
	close(s.started)
	n.OnCall(wire.KindGrant, s.serveGrant)
	n.OnCall(wire.KindShares, s.serveStandings)
	n.OnCall(wire.KindShareWant, s.serveSession((*Session).serveWant))
	n.OnCall(wire.KindShareWake, s.serveSession((*Session).serveWake))
}

// Close ends the service. Call it after the node has ended, which ends the waits for commits.
func (s *Service) Close() {
	s.spawnMu.Lock()
	s.cancel()
	s.spawnMu.Unlock()
	s.wg.Wait()
}

// spawn runs f in a goroutine, unless the service has ended.
func (s *Service) spawn(f func()) bool {
	s.spawnMu.RLock()
	defer s.spawnMu.RUnlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.wg.Go(f)
	return true
}

// tick returns a number above all that it has returned before. Ticks tell which of two events came first.
func (s *Service) tick() uint64 { return s.ticks.Add(1) }

// lead returns this broker's lead over a partition.
func (s *Service) lead(key meta.PartitionKey) (*lead, error) {
	if p, ok := s.node.Partition(key.Topic, key.Partition); ok {
		if m, ok := p.Shares().(*machine); ok {
			if l := m.leading(); l != nil {
				return l, nil
			}
		}
	}
	return nil, ErrNotLeader
}

// Enabled says why a cluster has no share groups, or returns nil.
func Enabled(img *meta.Image) error {
	if img.Feature(meta.FeatureShare) < 1 || img.Feature(meta.FeatureBalsa) < meta.ShareLevel {
		return fmt.Errorf("share groups need share.version 1 and balsa.version %d: `balsa feature upgrade` raises them when every broker has this version", meta.ShareLevel)
	}
	return nil
}

// Readable says why a share group cannot read a topic, or returns nil. A group takes messages away from the other consumers of an AMQP queue,
// so its settings have to name the queue's topic.
func Readable(img *meta.Image, group string, t *meta.Topic) error {
	set := img.GroupConfig[group]
	switch {
	case t.Internal:
		return fmt.Errorf("topic %s is internal: share groups cannot read it", t.Name)
	case !t.HasLedger():
		return nil
	case !slices.Contains(config.SplitList(set[config.GroupQueues]), t.Name):
		return fmt.Errorf("topic %s is an AMQP queue, from which the group would take messages away: its setting %s has to name the topic", t.Name, config.GroupQueues)
	case strings.TrimSpace(set[config.FilterSQL]+set[config.FilterTags]) != "":
		return fmt.Errorf("topic %s is an AMQP queue, whose consumers share all its messages: a group with a filter cannot read it", t.Name)
	}
	return nil
}
