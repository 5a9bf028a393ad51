package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/temporary"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// leaderView names the leader of any partition: an elected leader, the stand-in of a sleeping partition, or the broker
// of a temporary queue. It is safe for concurrent use.
type leaderView struct {
	self      int32
	metadata  *metaclient.Client
	peers     *peers.View
	temporary *temporary.Table
	sleep     *sleeper
	leaders   *leaders.Table
	appointer *appointer
}

// Leader is the leader of a partition, as announced by that leader. The announcement with the highest epoch applies.
type Leader struct {
	Node  int32
	Epoch int32
}

// noLeader is the Leader of a partition that has none.
var noLeader = Leader{Node: -1, Epoch: -1}

// Leader returns the leader of a partition, or its stand-in if it sleeps. ok is false if none is known or its broker is
// down.
func (lv *leaderView) Leader(t meta.TopicID, p int32) (Leader, bool) {
	entry, ok := lv.leaders.Get(meta.PartitionKey{Topic: t, Partition: p})
	if ok && entry.Asleep == nil {
		return lv.electedLeader(entry)
	}
	topic, mp, ok := lv.metadata.Image().Lookup(t, p)
	switch {
	case !ok:
		return noLeader, false
	case topic.InMemory():
		return lv.temporaryLeader(topic, p)
	}
	return lv.standInOf(topic, mp, entry)
}

func (lv *leaderView) electedLeader(entry *leaders.Leadership) (Leader, bool) {
	if entry.Resigned || !lv.peers.Alive(entry.Node) {
		return noLeader, false
	}
	return Leader{Node: entry.Node, Epoch: entry.Epoch}, true
}

// temporaryLeader returns the leader of a partition of an in-memory queue. It is the broker that declared the queue.
// Only that broker itself can tell that the queue belongs to an earlier process.
func (lv *leaderView) temporaryLeader(t *meta.Topic, p int32) (Leader, bool) {
	broker := t.Queue.Broker
	if p < 0 || int(p) >= len(t.Partitions) || !lv.peers.Alive(broker) {
		return noLeader, false
	}
	if broker == lv.self && !lv.temporary.Holds(t) {
		return noLeader, false
	}
	return Leader{Node: broker, Epoch: partition.MemoryEpoch}, true
}

// InSync returns the in-sync replicas as the leader last announced them. For a sleeping partition it omits those that
// have since failed or whose broker is down. Without a leader, no replica is known to be in sync. The caller must not
// change the slice.
func (lv *leaderView) InSync(t meta.TopicID, p int32) []int32 {
	topic, mp, ok := lv.metadata.Image().Lookup(t, p)
	if !ok {
		return nil
	}
	_, inSync := lv.Leadership(topic, mp)
	return inSync
}

// Leadership returns the results of Leader and InSync. Without a leader, its node and epoch are -1. It is for callers
// that walk all partitions: it does not search the metadata, which is most of the cost of those two methods.
func (lv *leaderView) Leadership(t *meta.Topic, p *meta.Partition) (leader Leader, inSync []int32) {
	entry, ok := lv.leaders.Get(meta.PartitionKey{Topic: t.ID, Partition: p.ID})
	switch {
	case ok && entry.Resigned:
		return noLeader, nil
	case ok && entry.Asleep == nil:
		if l, alive := lv.electedLeader(entry); alive {
			return l, entry.InSync
		}
		return noLeader, nil
	case t.InMemory():
		l, _ := lv.temporaryLeader(t, p.ID)
		return l, []int32{t.Queue.Broker}
	}
	if at, failed := lv.sleepPointOf(t, p, entry); at != nil {
		view := lv.sleep.brokers.view()
		if standIn, ok := view.standIn(p, at, failed); ok {
			return Leader{Node: standIn.Node, Epoch: int32(at.Term)}, view.inSync(p, at, failed, standIn)
		}
	}
	return noLeader, nil
}

func (lv *leaderView) leaderNode(t meta.TopicID, p int32) (int32, bool) {
	l, ok := lv.Leader(t, p)
	return l.Node, ok
}

// sleepPointOf returns the point at which a partition sleeps, and the voters that have failed since. The point is nil
// if the partition is awake. entry is the partition's entry in the leader table, or nil.
func (lv *leaderView) sleepPointOf(
	t *meta.Topic, mp *meta.Partition, entry *leaders.Leadership,
) (*partition.SleepPoint, partition.VoterSet) {
	if entry != nil {
		return entry.Asleep, entry.Failed
	}
	if !maySleep(t) || !lv.sleep.compared.Load() {
		return nil, 0
	}
	return partition.UnwrittenPoint(replica.InitialVoters(mp)), 0
}

// standInOf returns the leader of a sleeping partition. ok is false if the partition is awake or has no stand-in.
func (lv *leaderView) standInOf(t *meta.Topic, mp *meta.Partition, entry *leaders.Leadership) (Leader, bool) {
	if at, failed := lv.sleepPointOf(t, mp, entry); at != nil {
		if r, ok := lv.sleep.brokers.view().standIn(mp, at, failed); ok {
			return Leader{Node: r.Node, Epoch: int32(at.Term)}, true
		}
	}
	return noLeader, false
}

// Asleep reports whether a partition sleeps and has a stand-in, as far as this broker knows.
func (lv *leaderView) Asleep(id meta.TopicID, p int32) bool {
	t, mp, ok := lv.metadata.Image().Lookup(id, p)
	if ok {
		entry, _ := lv.leaders.Get(meta.PartitionKey{Topic: id, Partition: p})
		_, ok = lv.standInOf(t, mp, entry)
	}
	return ok
}

// eachLed calls f for each partition that a broker leads, in the order of topic names.
func (lv *leaderView) eachLed(img *meta.Image, node int32, f func(*meta.Topic, *meta.Partition)) {
	for t := range img.Topics() {
		for i := range t.Partitions {
			if leader, _ := lv.Leadership(t, &t.Partitions[i]); leader.Node == node {
				f(t, &t.Partitions[i])
			}
		}
	}
}

// ledWithoutElection reports whether every broker that has a new topic in its metadata also knows the topic's leaders.
func (lv *leaderView) ledWithoutElection(t *meta.Topic) bool {
	if t.InMemory() {
		return true
	}
	for p := range int32(len(t.Partitions)) {
		if !lv.Asleep(t.ID, p) {
			return false
		}
	}
	return true
}

// confirmGrace limits the wait for other brokers to learn a new topic's leaders. A live broker may be cut off from the
// controller.
const confirmGrace = 5 * time.Second

// awaitLeaders waits until this broker knows the leader of every partition of the topics, and then up to confirmGrace
// until the other live brokers do. It returns an error for each topic that still lacks a leader when ctx ends.
func (lv *leaderView) awaitLeaders(ctx context.Context, topics []*meta.Topic) []error {
	if len(topics) == 0 {
		return nil
	}
	errs := make([]error, len(topics))
	waiting := topics
	for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}); ; {
		waiting = slices.DeleteFunc(slices.Clone(waiting), func(t *meta.Topic) bool {
			// A topic that is missing from the image has been deleted in the meantime.
			return lv.countKnownLeaders(t.ID, len(t.Partitions)) == len(t.Partitions) ||
				lv.metadata.Image().TopicByID(t.ID) == nil
		})
		if len(waiting) == 0 {
			break
		}
		if pause.Wait(ctx) != nil {
			for i, t := range topics {
				if slices.Contains(waiting, t) {
					errs[i] = fmt.Errorf("cluster: topic %s was created, but only %d of its %d partitions have a leader: %w",
						t.Name, lv.countKnownLeaders(t.ID, len(t.Partitions)), len(t.Partitions), ctx.Err())
				}
			}
			return errs
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmGrace)
	defer cancel()
	var wg sync.WaitGroup
	brokers := lv.metadata.Image().Brokers // A decommissioned broker may seem alive, but serves no clients.
	for _, node := range lv.peers.Liveness().Peers() {
		if brokers[node] == nil || lv.peers.Broker(node).Sick() {
			continue
		}
		wg.Go(func() {
			rest := topics
			for pause := (retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}); ; {
				if rest = lv.missingLeadersAt(ctx, node, rest); len(rest) == 0 || pause.Wait(ctx) != nil {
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
func (lv *leaderView) missingLeadersAt(ctx context.Context, node int32, topics []*meta.Topic) []*meta.Topic {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	missing, err := queryLeaders(topics,
		func(question []byte) ([]byte, error) { return lv.peers.Call(ctx, node, wire.KindConfirm, question) })
	if err != nil || !lv.peers.Alive(node) {
		return nil
	}
	return missing
}

// queryLeaders asks a broker which of the topics have a partition whose leader it does not know.
//
//	request:  rows of: topic ID (16 bytes) | number of partitions (uvarint)
//	response: rows of: number of partitions with a known leader (uvarint)
//
// Older brokers answer only the first row, so the request is repeated for the rest.
func queryLeaders(topics []*meta.Topic, ask func([]byte) ([]byte, error)) (missing []*meta.Topic, err error) {
	for len(topics) > 0 {
		var question []byte
		for _, t := range topics {
			question = binary.AppendUvarint(append(question, t.ID[:]...), uint64(len(t.Partitions)))
		}
		answer, err := ask(question)
		if err != nil {
			return nil, err
		}
		r := wire.Reader{Rest: answer}
		for first := true; len(topics) > 0 && (first || len(r.Rest) > 0); first = false {
			if led := r.Uvarint(); r.Bad || led < uint64(len(topics[0].Partitions)) {
				missing = append(missing, topics[0])
			}
			topics = topics[1:]
		}
	}
	return missing, nil
}

// countKnownLeaders counts the partitions of a topic whose leader this broker knows. It is 0 for an unknown topic.
func (lv *leaderView) countKnownLeaders(id meta.TopicID, partitions int) (count int) {
	t := lv.metadata.Image().TopicByID(id)
	if t == nil {
		return 0
	}
	for p := range min(partitions, len(t.Partitions)) {
		if _, ok := lv.Leader(id, int32(p)); ok {
			count++
		}
	}
	return count
}

func (lv *leaderView) answerConfirm(payload []byte) ([]byte, error) {
	var out []byte
	r := wire.Reader{Rest: payload}
	for first := true; first || len(r.Rest) > 0; first = false {
		var id meta.TopicID
		copy(id[:], r.Bytes(16))
		count := r.Uvarint()
		if r.Bad || count > meta.HardMaxPartitionsPerTopic {
			return nil, wire.ErrMalformed
		}
		out = binary.AppendUvarint(out, uint64(lv.countKnownLeaders(id, int(count))))
	}
	return out, nil
}
