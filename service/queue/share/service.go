// Package share delivers records to Kafka share groups (KIP-932). The leader of a partition decides which consumer
// acquires which record, and logs the resulting state in the partition's own log, so every replica has each group's
// ledger. See docs/design/share.md.
//
// Package service/coordinator/group manages the group members, and package kafka implements the protocol.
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
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue"
)

// Errors in addition to those of package partition.
var (
	ErrNotLeader     = partition.ErrNotLeader
	ErrNotOpen       = errors.New("the share session has not opened the partition")
	ErrNotGranted    = errors.New("the share group does not read this partition: no member has subscribed to its topic")
	ErrNoCoordinator = errors.New("the coordinator of the share group does not answer")
	ErrNothingRecent = errors.New("the partition has no record as recent as share.auto.offset.reset asks for")
	ErrTooManyGroups = fmt.Errorf("the partition has %d share groups, which is the limit", maxGroups)
	ErrNotHeld       = errors.New("the consumer does not hold a record that it acknowledges: " +
		"its lock has expired, or the partition has another leader")
	ErrNoRenew = errors.New("the group does not renew locks (share.renew.acknowledge.enable)")
)

// Coordinator is the service's view of the group coordinator.
type Coordinator interface {
	// Find returns the broker that coordinates a group.
	Find(ctx context.Context, group string) (int32, error)
	// ShareGrant returns the grant of a group that this broker coordinates. It reflects all changes before the call.
	ShareGrant(ctx context.Context, group string, key meta.PartitionKey) (Grant, error)
}

// Options configure a Service.
type Options struct {
	Logger *slog.Logger // default: none
	// Queues provides the AMQP queues that groups may read.
	Queues *queue.Service
	// Store appends a batch to a partition of a dead-letter topic. The default is Queues.Store.
	Store func(context.Context, meta.PartitionKey, record.Batch) error
	// Guest, if set, returns the empty guest of a replica.
	Guest func(meta.PartitionKey) Guest
	// LetterWait limits how long the response to a rejection waits for the write to the dead-letter topic. The default
	// is one second.
	LetterWait time.Duration
	// MaintainEvery is the interval of the leader's maintenance. The default is ten seconds.
	MaintainEvery time.Duration
	// SnapshotEvery is the number of bytes of frames after which a compacted partition logs the complete state of its
	// ledgers. The default is 1 MiB.
	SnapshotEvery int
}

// Service is this broker's part of all share groups. It is safe for concurrent use.
type Service struct {
	log    *slog.Logger
	queues *queue.Service
	store  func(context.Context, meta.PartitionKey, record.Batch) error

	newGuest func(meta.PartitionKey) Guest

	node        *cluster.Node // set before s.started is closed
	coordinator Coordinator   // set before s.started is closed
	started     chan struct{}

	letterWait    time.Duration
	maintainEvery time.Duration
	snapshotEvery int

	ticks     atomic.Uint64
	checking  atomic.Bool // checkGrants is running
	leads     sync.Map    // a set of *leadership
	announced sync.Map    // memberKey to *Session; see Announce
	resolved  atomic.Pointer[resolved]
	counts    [counters]atomic.Int64

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	tasks  work.Group
}

// New returns a Service. Only its method Machine may be called before Start.
func New(o Options) *Service {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Store == nil && o.Queues != nil {
		o.Store = o.Queues.Store
	}
	s := &Service{log: o.Logger, queues: o.Queues, store: o.Store, started: make(chan struct{})}
	s.newGuest = o.Guest
	if o.Guest == nil {
		s.newGuest = func(meta.PartitionKey) Guest { return noGuest{} }
	}
	s.letterWait = cmp.Or(o.LetterWait, time.Second)
	s.maintainEvery = cmp.Or(o.MaintainEvery, 10*time.Second)
	s.snapshotEvery = cmp.Or(o.SnapshotEvery, 1<<20)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Machine returns the share group state machine for a replica that is being opened. It is cluster.Options.Shares.
func (s *Service) Machine(t *meta.Topic, p int32) partition.Shares {
	key := meta.PartitionKey{Topic: t.ID, Partition: p}
	return &machine{s: s, key: key, topic: t.Name, queue: t.HasLedger(), ledgers: ledgers{}, guest: s.newGuest(key)}
}

// Start makes the service serve sessions and other brokers.
func (s *Service) Start(n *cluster.Node, c Coordinator) {
	s.node, s.coordinator = n, c
	close(s.started)
	n.OnCall(wire.KindGrant, s.serveGrant)
	n.OnCall(wire.KindShares, s.serveOffsets)
	n.OnCall(wire.KindShareWant, s.serveSession((*Session).serveWant))
	n.OnCall(wire.KindShareWake, s.serveSession((*Session).serveWake))
	s.tasks.Go(s.maintain)
}

// Close stops the service. Close the node first, which ends all waits for commits.
func (s *Service) Close() {
	s.tasks.Close()
	s.cancel()
	s.tasks.Wait()
}

// tick returns a strictly increasing number, for ordering events.
func (s *Service) tick() uint64 { return s.ticks.Add(1) }

// lead returns the leader's state for a partition, or ErrNotLeader if this broker is not the leader.
func (s *Service) lead(key meta.PartitionKey) (*leadership, error) {
	if p, ok := s.node.Partition(key.Topic, key.Partition); ok {
		if m, ok := p.Shares().(*machine); ok {
			if l := m.leading(); l != nil {
				return l, nil
			}
		}
	}
	return nil, ErrNotLeader
}

// Enabled returns an error if the cluster's feature levels do not allow share groups.
func Enabled(img *meta.Image) error {
	if img.Feature(meta.FeatureShare) < 1 {
		return errors.New("share groups need share.version 1: `balsa feature upgrade` raises it when every broker " +
			"supports it")
	}
	return nil
}

// Readable returns an error if a share group may not read a topic. A group that reads an AMQP queue takes messages away
// from its other consumers, so the group's settings must list the queue's topic explicitly.
func Readable(img *meta.Image, group string, t *meta.Topic) error {
	set := img.GroupConfig(group)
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
