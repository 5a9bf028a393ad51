// Package locate names the leader of any partition, and the epoch under which clients may know it. It computes the
// stand-ins of sleeping partitions (docs/design/sleep.md), but neither loads nor wakes a replica.
package locate

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/temporary"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// Options connects a Locator to its broker.
type Options struct {
	Self   int32
	Logger *slog.Logger
	Timing timing.Settings
	Tasks  *sync.WaitGroup // goroutines that the broker waits for when it stops

	Metadata   *metaclient.Client
	Controller *controller.Controller
	Peers      *peers.View
	Leaders    *leaders.Table
	Temporary  *temporary.Table
}

// Locator names the leader of any partition: an elected leader, the stand-in of a sleeping partition, or the broker
// of a temporary queue. It is safe for concurrent use.
type Locator struct {
	self      int32
	metadata  *metaclient.Client
	peers     *peers.View
	temporary *temporary.Table
	leaders   *leaders.Table
	appointer *appointer

	brokers  atomic.Pointer[Brokers] // never nil
	compared atomic.Bool
}

// New returns a Locator, which names no stand-ins before the first call of UpdateBrokers.
func New(o Options) *Locator {
	lc := &Locator{
		self: o.Self, metadata: o.Metadata, peers: o.Peers, temporary: o.Temporary, leaders: o.Leaders,
		appointer: &appointer{
			log: o.Logger, timing: o.Timing, tasks: o.Tasks, metadata: o.Metadata, ctl: o.Controller,
			leaders: o.Leaders, pending: make(chan struct{}, 1),
		},
	}
	lc.brokers.Store(&Brokers{})
	return lc
}

// Run proposes the appointments that ClientLeader requests, until ctx ends.
func (lc *Locator) Run(ctx context.Context) { lc.appointer.run(ctx) }

// Leader is the leader of a partition, as announced by that leader. The announcement with the highest epoch applies.
type Leader struct {
	Node  int32
	Epoch int32
}

// noLeader is the Leader of a partition that has none.
var noLeader = Leader{Node: -1, Epoch: -1}

// Leader returns the leader of a partition, or its stand-in if it sleeps. ok is false if none is known or its broker is
// down.
func (lc *Locator) Leader(t meta.TopicID, p int32) (Leader, bool) {
	entry, ok := lc.leaders.Get(meta.PartitionKey{Topic: t, Partition: p})
	if ok && entry.Asleep == nil {
		return lc.electedLeader(entry)
	}
	topic, mp, ok := lc.metadata.Image().Lookup(t, p)
	switch {
	case !ok:
		return noLeader, false
	case topic.InMemory():
		return lc.temporaryLeader(topic, p)
	}
	return lc.standInOf(topic, mp, entry)
}

func (lc *Locator) electedLeader(entry *leaders.Leadership) (Leader, bool) {
	if entry.Resigned || !lc.peers.Alive(entry.Node) {
		return noLeader, false
	}
	return Leader{Node: entry.Node, Epoch: entry.Epoch}, true
}

// temporaryLeader returns the leader of a partition of an in-memory queue. It is the broker that declared the queue.
// Only that broker itself can tell that the queue belongs to an earlier process.
func (lc *Locator) temporaryLeader(t *meta.Topic, p int32) (Leader, bool) {
	broker := t.Queue.Broker
	if p < 0 || int(p) >= len(t.Partitions) || !lc.peers.Alive(broker) {
		return noLeader, false
	}
	if broker == lc.self && !lc.temporary.Holds(t) {
		return noLeader, false
	}
	return Leader{Node: broker, Epoch: partition.MemoryEpoch}, true
}

// InSync returns the in-sync replicas as the leader last announced them. For a sleeping partition it omits those that
// have since failed or whose broker is down. Without a leader, no replica is known to be in sync. The caller must not
// change the slice.
func (lc *Locator) InSync(t meta.TopicID, p int32) []int32 {
	topic, mp, ok := lc.metadata.Image().Lookup(t, p)
	if !ok {
		return nil
	}
	_, inSync := lc.Leadership(topic, mp)
	return inSync
}

// Leadership returns the results of Leader and InSync. Without a leader, its node and epoch are -1. It is for callers
// that walk all partitions: it does not search the metadata, which is most of the cost of those two methods.
func (lc *Locator) Leadership(t *meta.Topic, p *meta.Partition) (leader Leader, inSync []int32) {
	entry, ok := lc.leaders.Get(meta.PartitionKey{Topic: t.ID, Partition: p.ID})
	switch {
	case ok && entry.Resigned:
		return noLeader, nil
	case ok && entry.Asleep == nil:
		if l, alive := lc.electedLeader(entry); alive {
			return l, entry.InSync
		}
		return noLeader, nil
	case t.InMemory():
		l, _ := lc.temporaryLeader(t, p.ID)
		return l, []int32{t.Queue.Broker}
	}
	if at, failed := lc.SleepPointOf(t, p, entry); at != nil {
		view := lc.Brokers()
		if standIn, ok := view.StandIn(p, at, failed); ok {
			return Leader{Node: standIn.Node, Epoch: int32(at.Term)}, view.inSync(p, at, failed, standIn)
		}
	}
	return noLeader, nil
}

// LeaderNode is Leader without the epoch.
func (lc *Locator) LeaderNode(t meta.TopicID, p int32) (int32, bool) {
	l, ok := lc.Leader(t, p)
	return l.Node, ok
}

// SleepPointOf returns the point at which a partition sleeps, and the voters that have failed since. The point is nil
// if the partition is awake. entry is the partition's entry in the leader table, or nil.
func (lc *Locator) SleepPointOf(
	t *meta.Topic, mp *meta.Partition, entry *leaders.Leadership,
) (*partition.SleepPoint, partition.VoterSet) {
	if entry != nil {
		return entry.Asleep, entry.Failed
	}
	if !MaySleep(t) || !lc.Compared() {
		return nil, 0
	}
	return partition.UnwrittenPoint(replica.InitialVoters(mp)), 0
}

// standInOf returns the leader of a sleeping partition. ok is false if the partition is awake or has no stand-in.
func (lc *Locator) standInOf(t *meta.Topic, mp *meta.Partition, entry *leaders.Leadership) (Leader, bool) {
	if at, failed := lc.SleepPointOf(t, mp, entry); at != nil {
		if r, ok := lc.Brokers().StandIn(mp, at, failed); ok {
			return Leader{Node: r.Node, Epoch: int32(at.Term)}, true
		}
	}
	return noLeader, false
}

// Asleep reports whether a partition sleeps and has a stand-in, as far as this broker knows.
func (lc *Locator) Asleep(id meta.TopicID, p int32) bool {
	t, mp, ok := lc.metadata.Image().Lookup(id, p)
	if ok {
		entry, _ := lc.leaders.Get(meta.PartitionKey{Topic: id, Partition: p})
		_, ok = lc.standInOf(t, mp, entry)
	}
	return ok
}

// EachLed calls f for each partition that a broker leads, in the order of topic names.
func (lc *Locator) EachLed(img *meta.Image, node int32, f func(*meta.Topic, *meta.Partition)) {
	for t := range img.Topics() {
		for i := range t.Partitions {
			if leader, _ := lc.Leadership(t, &t.Partitions[i]); leader.Node == node {
				f(t, &t.Partitions[i])
			}
		}
	}
}

// LedWithoutElection reports whether every broker that has a new topic in its metadata also knows the topic's leaders.
func (lc *Locator) LedWithoutElection(t *meta.Topic) bool {
	if t.InMemory() {
		return true
	}
	for p := range int32(len(t.Partitions)) {
		if !lc.Asleep(t.ID, p) {
			return false
		}
	}
	return true
}

// confirmGrace limits the wait for other brokers to learn a new topic's leaders. A live broker may be cut off from the
// controller.
const confirmGrace = 5 * time.Second

// AwaitLeaders waits until this broker knows the leader of every partition of the topics, and then up to confirmGrace
// until the other live brokers do. It returns an error for each topic that still lacks a leader when ctx ends.
func (lc *Locator) AwaitLeaders(ctx context.Context, topics []*meta.Topic) []error {
	if len(topics) == 0 {
		return nil
	}
	errs := make([]error, len(topics))
	waiting := topics
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}); ; {
		waiting = slices.DeleteFunc(slices.Clone(waiting), func(t *meta.Topic) bool {
			// A topic that is missing from the image has been deleted in the meantime.
			return lc.countKnownLeaders(t.ID, len(t.Partitions)) == len(t.Partitions) ||
				lc.metadata.Image().TopicByID(t.ID) == nil
		})
		if len(waiting) == 0 {
			break
		}
		if pause.Wait(ctx) != nil {
			for i, t := range topics {
				if slices.Contains(waiting, t) {
					errs[i] = fmt.Errorf(
						"cluster: topic %s was created, but only %d of its %d partitions have a leader: %w",
						t.Name, lc.countKnownLeaders(t.ID, len(t.Partitions)), len(t.Partitions), ctx.Err())
				}
			}
			return errs
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmGrace)
	defer cancel()
	var wg sync.WaitGroup
	brokers := lc.metadata.Image().Brokers // A decommissioned broker may seem alive, but serves no clients.
	for _, node := range lc.peers.Liveness().Peers() {
		if brokers[node] == nil || lc.peers.Broker(node).Sick() {
			continue
		}
		wg.Go(func() {
			rest := topics
			for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}); ; {
				if rest = lc.missingLeadersAt(ctx, node, rest); len(rest) == 0 || pause.Wait(ctx) != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return errs
}

// missingLeadersAt returns the topics for which another broker does not know all leaders. It returns nil if that broker
// is unreachable.
func (lc *Locator) missingLeadersAt(ctx context.Context, node int32, topics []*meta.Topic) []*meta.Topic {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	missing, err := queryLeaders(topics,
		func(question []byte) ([]byte, error) { return lc.peers.Call(ctx, node, wire.KindConfirm, question) })
	if err != nil || !lc.peers.Alive(node) {
		return nil
	}
	return missing
}

// queryLeaders asks a broker which of the topics have a partition whose leader it does not know.
//
//	request:  rows of: topic ID (16 bytes) | number of partitions (uvarint)
//	response: rows of: number of partitions with a known leader (uvarint)
func queryLeaders(topics []*meta.Topic, ask func([]byte) ([]byte, error)) (missing []*meta.Topic, err error) {
	if len(topics) == 0 {
		return nil, nil
	}
	var question []byte
	for _, t := range topics {
		question = binary.AppendUvarint(append(question, t.ID[:]...), uint64(len(t.Partitions)))
	}
	answer, err := ask(question)
	if err != nil {
		return nil, err
	}

	r := wire.Reader{Rest: answer}
	for _, t := range topics {
		if led := r.Uvarint(); r.Bad || led < uint64(len(t.Partitions)) {
			missing = append(missing, t)
		}
	}
	return missing, nil
}

// countKnownLeaders counts the partitions of a topic whose leader this broker knows. It is 0 for an unknown topic.
func (lc *Locator) countKnownLeaders(id meta.TopicID, partitions int) (count int) {
	t := lc.metadata.Image().TopicByID(id)
	if t == nil {
		return 0
	}
	for p := range min(partitions, len(t.Partitions)) {
		if _, ok := lc.Leader(id, int32(p)); ok {
			count++
		}
	}
	return count
}

// AnswerConfirm handles wire.KindConfirm; see queryLeaders.
func (lc *Locator) AnswerConfirm(payload []byte) ([]byte, error) {
	var out []byte
	r := wire.Reader{Rest: payload}
	for first := true; first || len(r.Rest) > 0; first = false {
		var id meta.TopicID
		copy(id[:], r.Bytes(16))
		count := r.Uvarint()
		if r.Bad || count > meta.HardMaxPartitionsPerTopic {
			return nil, wire.ErrMalformed
		}
		out = binary.AppendUvarint(out, uint64(lc.countKnownLeaders(id, int(count))))
	}
	return out, nil
}
