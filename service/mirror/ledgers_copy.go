package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file gives the copies of queues the ledgers of a round, once its records have arrived. That removes messages, so
// whatever was made of them must be here first (rule M23).

const (
	// firstCopyWait is how long a round with queues waits for topics in their first copy. A new dead-letter queue needs
	// only a moment.
	firstCopyWait = 2 * time.Second
	// concurrentChanges limits the ledgers that a broker changes at once. Each needs memory for two images.
	concurrentChanges = 64
	// largeImage is the size from which an image is compared alone.
	largeImage = 64 << 10
)

// laggards are the copies that lack records of a round. Stopped ones do not count, because they would never arrive.
type laggards struct {
	topics map[meta.TopicID]bool
	// synced is set if one of them has left its first copy, so that a failover would not name it as incomplete.
	synced bool
}

// laggards finds the copies that may lack a message which a queue has passed on.
func (r *round) laggards(img *meta.Image, mirror string, progress progressMap) laggards {
	late := laggards{topics: map[meta.TopicID]bool{}}
	for t := range img.MirrorTopics(mirror) {
		c := r.copies[t.ID]
		replaced := r.deleted[t.ID] && r.selects(t.Name)
		lags := replaced || r.postponed[t.Name]
		if c != nil && t.Mirrored() && t.Mirror.Stopped == "" {
			lags = len(c.ends) != len(t.Partitions)
			for p := range int32(len(c.ends)) {
				at := progress.of(t, p)
				lags = lags || lacks(at, t.Name, p, c.ends[p]) != "" || r.missedUnsettled(t, p, at)
			}
		}
		if lags {
			late.topics[t.ID] = true
			late.synced = late.synced || t.Mirror.Synced > 0
		}
	}
	return late
}

// missedUnsettled reports whether the source has deleted messages of a queue before they were copied, although they
// were not settled in this round. They may have moved to a queue whose end the round has read too early.
func (r *round) missedUnsettled(t *meta.Topic, p int32, at *progress) bool {
	start, end := r.ledgerOf(t, p).Start, r.copies[t.ID].ends[p]
	return !at.IsStopped() && slices.ContainsFunc(at.Gaps, func(g api.OffsetRange) bool {
		return g.To > start && g.From < end
	})
}

// ledgerOf returns the ledger of a partition. One that the source has created during the round had no records.
func (r *round) ledgerOf(t *meta.Topic, p int32) *api.MirrorLedger {
	if list := r.ledgers[t.Mirror.SourceID]; int(p) < len(list) && list[p] != nil {
		return list[p]
	}
	return &api.MirrorLedger{}
}

// awaitsLaggards reports whether a round should wait a little longer before it is finished.
func (r *round) awaitsLaggards(late laggards) bool {
	return len(late.topics) > 0 && !late.synced && time.Since(r.read) < firstCopyWait
}

// holdBack returns a function that reports whether a queue must keep its messages for now. While only first copies
// are missing, that applies only to the queues that pass messages on. The others would fill the disks meanwhile.
func (late laggards) holdBack(img *meta.Image) func(*meta.Topic) bool {
	if len(late.topics) == 0 || late.synced {
		return func(*meta.Topic) bool { return late.synced }
	}
	redriven := deadLetterQueues(img)
	return func(t *meta.Topic) bool {
		own := img.Queue(t.Queue.VHost, options.DerivedName(options.DLQPrefix, t.Queue.Name))
		return late.topics[t.ID] || redriven[t.Name] || (own != nil && late.topics[own.ID]) ||
			len(options.Routes(img, t)) > 0
	}
}

// copyLedgers applies the ledgers of a round, and the deletions of queues. It returns the queues that remain behind.
func (w *worker) copyLedgers(ctx context.Context, r *round, progress progressMap) (map[meta.TopicID]bool, error) {
	img, stale := w.node.Image(), map[meta.TopicID]bool{}
	if m := w.mirror(img); m == nil || m.Paused || r.ledgers == nil {
		return stale, nil
	}
	late := r.laggards(img, w.name, progress)
	held := late.holdBack(img)

	// Find the ledgers that differ.
	changes := map[int32][]ledgerChange{}
	for id := range r.copies {
		t := img.TopicByID(id)
		if t == nil || !w.followsLedger(t) || w.topics[id] == nil {
			continue
		}
		if r.unasked[t.Name] {
			stale[id] = true
			continue
		}
		digests := make([]uint64, len(t.Partitions))
		for p := range int32(len(t.Partitions)) {
			at, wanted := progress.of(t, p), r.ledgerOf(t, p)
			leader, led := w.node.Leader(id, p)
			if at != nil {
				digests[p] = at.Ledger
			}
			switch {
			case at.IsStopped(), at != nil && at.Ledger == wanted.Digest:
			case at == nil, !led, held(t), wanted.Image == nil:
				stale[id] = true
			default:
				digests[p] = wanted.Digest // if the change fails, the next round notices that
				change := ledgerChange{id[:], p, t.Mirror.Generation, wanted.Image}
				changes[leader.Node] = append(changes[leader.Node], change)
			}
		}
		w.topics[id].digests = digests
	}

	err := w.s.changeLedgers(ctx, changes)
	return stale, cmp.Or(err, w.deleteQueues(ctx, r, late, stale))
}

// deleteQueues deletes the copies of the queues that the source has deleted. It adds them to stale if they must wait,
// or have a successor.
func (w *worker) deleteQueues(ctx context.Context, r *round, late laggards, stale map[meta.TopicID]bool) error {
	// A successor is copied only after this deletion, so it must not delay it.
	img, others := w.node.Image(), laggards{topics: map[meta.TopicID]bool{}}
	for id := range late.topics {
		if t := img.TopicByID(id); t != nil && !r.deleted[id] {
			others.topics[id] = true
			others.synced = others.synced || t.Mirror.Synced > 0
		}
	}

	var ids []meta.TopicID
	held := others.holdBack(img)
	for id := range r.deleted {
		t := img.TopicByID(id)
		if t == nil || !w.followsLedger(t) {
			continue
		}
		if held(t) || r.selects(t.Name) {
			stale[id] = true
		}
		if !held(t) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return nil
	}

	w.hurried = time.Now()
	w.log.Info("Deleting the copies of queues that the source has deleted", "queues", len(ids))
	return cmp.Or(w.node.Admin.DeleteTopics(ctx, ids)...)
}

// methodFollow changes ledgers that the receiver leads.
var methodFollow = method[[]ledgerChange, struct{}]("follow")

// ledgerChange asks the leader of a partition to take over an image.
type ledgerChange struct {
	Topic      []byte `json:"t"`
	Partition  int32  `json:"p"`
	Generation uint64 `json:"g"` // of the link
	Image      []byte `json:"i"`
}

// changeLedgers sends each broker its changes, in calls of a limited size.
func (s *Service) changeLedgers(ctx context.Context, changes map[int32][]ledgerChange) error {
	var brokers []int32
	for broker := range changes {
		brokers = append(brokers, broker)
	}
	return eachBroker(brokers, func(broker int32) error {
		for rest := changes[broker]; len(rest) > 0; {
			n := 0
			for size := 0; n < len(rest) && size < imageBytes && n < topicsPerRequest; n++ {
				size += len(rest[n].Image)
			}
			limited, cancel := context.WithTimeout(ctx, changeTimeout)
			_, err := methodFollow.Call(limited, peers{s.node}, broker, rest[:n])
			cancel()
			if err != nil {
				return fmt.Errorf("copying the state of queues: %w", err)
			}
			rest = rest[n:]
		}
		return nil
	})
}

func (s *Service) followLocal(_ context.Context, changes []ledgerChange) (struct{}, error) {
	errs := make([]error, len(changes))
	slots := make(chan struct{}, concurrentChanges)
	var running sync.WaitGroup
	for i := range changes {
		if len(changes[i].Image) >= largeImage {
			errs[i] = s.follow(&changes[i])
			continue
		}
		slots <- struct{}{}
		running.Go(func() {
			errs[i] = s.follow(&changes[i])
			<-slots
		})
	}
	running.Wait()
	return struct{}{}, cmp.Or(errs...)
}

// follow applies one change. A queue that has left its link meanwhile needs none.
func (s *Service) follow(c *ledgerChange) error {
	key := meta.PartitionKey{Topic: meta.TopicIDOf(c.Topic), Partition: c.Partition}
	t := s.node.Image().TopicByID(key.Topic)
	if t == nil || !t.Mirrored() || t.Mirror.Generation != c.Generation {
		return nil
	}
	err := errors.New("its leader has changed")
	if l := s.o.Queues.LeadershipOf(key); l != nil {
		err = l.Follow(c.Image)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", partitionName(t.Name, c.Partition), err)
	}
	return nil
}

// ledgerObstacles says why queues cannot be promoted after a round, although their records have arrived.
func (r *round) ledgerObstacles(m *meta.Mirror, topics []*meta.Topic, stale map[meta.TopicID]bool) (list []string) {
	var behind, consumed []string
	for _, t := range topics {
		if !t.HasLedger() || r.copies[t.ID] == nil {
			continue
		}
		open, consumers := false, false
		for p := range int32(len(t.Partitions)) {
			l := r.ledgerOf(t, p)
			open, consumers = open || !l.Closed, consumers || l.Consumers > 0
		}

		// A reversal closes the source's ledgers. Otherwise both clusters would deliver the messages.
		switch {
		case stale[t.ID], m.Reverse != "" && open:
			behind = append(behind, t.Name)
		case open && consumers && !t.Mirror.Forced:
			consumed = append(consumed, t.Name)
		}
	}

	if len(behind) > 0 {
		list = append(list, "The last acknowledgements have not arrived in "+someNames("queue", behind)+".")
	}
	if len(consumed) > 0 {
		list = append(list, "Consumers must have stopped in the source's "+someNames("queue", consumed)+".")
	}
	return list
}
