package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
)

// After a failover, the former primary may have messages that were never copied. Its queues then stop, because their
// offsets have other messages in the new primary. A rescue publishes the unsettled ones there, and resets the queue. The
// field Ends of the link is the offset from which messages are left, so an interrupted rescue repeats one step at most.

const (
	// rescueTime is how long one request moves messages.
	rescueTime = 15 * time.Second
	// rescueBytes is the size from which one step takes no further messages.
	rescueBytes = 4 << 20
)

// hasStranded reports whether a topic is a queue of a former primary that has stopped, and may have messages of its own.
func hasStranded(t *meta.Topic) bool {
	return t.HasLedger() && t.Mirrored() && t.Mirror.Adopted && t.Mirror.Stopped != "" &&
		t.Mirror.Phase == meta.MirrorCopying
}

// rescue moves the messages that only this cluster has to the source. It must be repeated while the result has some left.
func (s *Service) rescue(ctx context.Context, a *action) error {
	if !s.rescuing.TryLock() {
		return errors.New("another rescue is running")
	}
	defer s.rescuing.Unlock()
	img, began := s.node.Image(), time.Now()
	m, err := img.FindMirror(a.Name)
	if err != nil {
		return err
	}
	if awaitsReversal(img, m) {
		return fmt.Errorf("mirror %s does not copy yet; first run `balsa mirror reverse` in the other cluster", m.Name)
	}

	// Count the messages.
	queues, err := a.selectTopics(img, hasStranded)
	if err != nil || len(queues) == 0 {
		return err
	}
	progress := s.gather(ctx, a.Name)
	for _, t := range queues {
		for p := range int32(len(t.Partitions)) {
			at := progress.of(t, p)
			if at == nil {
				return fmt.Errorf("partition %s has no leader", partitionName(t.Name, p))
			}
			a.result.Left += at.Stranded
		}
	}

	// Move them. A queue is deleted only if the source has it, because nothing else would bring it back.
	producer, err := s.rescueProducer(ctx, m, queues)
	if err != nil {
		return err
	}
	defer producer.Close()
	for _, t := range queues {
		if a.DryRun {
			return nil
		}
		if done, err := s.rescueQueue(ctx, a, producer, t, began.Add(rescueTime)); err != nil || !done {
			a.result.Left = max(a.result.Left, 1)
			return err
		}
	}
	a.result.Left = 0
	return nil
}

// rescueProducer returns a client that writes to the source's queues. It checks that they exist.
func (s *Service) rescueProducer(ctx context.Context, m *meta.Mirror, queues []*meta.Topic) (*kgo.Client, error) {
	src, err := s.connect(ctx, m.Name, m.Settings, m.SourceClusterID)
	if err != nil {
		return nil, err
	}
	defer src.Close()
	topics, err := src.topics(ctx)
	if err != nil {
		return nil, src.explain(err)
	}
	for _, t := range queues {
		if from := topics[t.Name]; from == nil || len(from.leaders) < len(t.Partitions) {
			return nil, fmt.Errorf("the source has no queue %s with %d partitions. Declare it there, or discard its "+
				"messages with %s", t.Name, len(t.Partitions), deletion(t))
		}
	}

	_, options, err := s.clientOptions(m.Name, m.Settings)
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(meta.MaxQueueBatch/2), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.AllowIdempotentProduceCancellation())...)
}

// rescueQueue moves the messages of one queue until a deadline, and deletes the queue if none is left.
func (s *Service) rescueQueue(
	ctx context.Context, a *action, producer *kgo.Client, t *meta.Topic, deadline time.Time,
) (done bool, err error) {
	for p := range int32(len(t.Partitions)) {
		for from := endOf(t.Mirror.Ends, p); ; {
			if time.Now().After(deadline) {
				return false, nil
			}
			at, _ := s.node.Leader(t.ID, p)
			step, err := methodStranded.Call(ctx, peers{s.node}, at.Node, strandedRequest{t.ID[:], p, from})
			if err != nil {
				return false, fmt.Errorf("reading %s: %w", partitionName(t.Name, p), err)
			}
			if step.Next <= from {
				break
			}

			if err := producer.ProduceSync(ctx, step.records(t.Name, p)...).FirstErr(); err != nil {
				return false, fmt.Errorf("the source has not accepted the messages of %s: %w", t.Name, err)
			}
			a.result.Moved += int64(len(step.Messages))
			a.result.Left -= int64(len(step.Messages))
			from = step.Next
			if err := s.noteRescued(ctx, a.Name, t.ID, p, from); err != nil {
				return false, err
			}
		}
	}

	s.log.Info("Moved the messages that only this cluster had", "mirror", a.Name, "queue", t.Name)
	if err := s.keep(ctx, a, []*meta.Topic{t}); err != nil {
		return false, err
	}
	return true, cmp.Or(s.node.Admin.DeleteTopics(ctx, []meta.TopicID{t.ID})...)
}

// noteRescued records the offset from which a partition still has messages of its own.
func (s *Service) noteRescued(ctx context.Context, mirror string, id meta.TopicID, p int32, next int64) error {
	return s.update(ctx, mirror, func(img *meta.Image, _ *meta.Mirror, c *meta.UpdateMirror) error {
		t := img.TopicByID(id)
		if t == nil || !hasStranded(t) {
			return errors.New("the queue was deleted or promoted during its rescue")
		}
		relink(c, t, func(link *meta.TopicMirror) {
			ends := make([]int64, len(t.Partitions))
			copy(ends, link.Ends)
			ends[p] = next
			link.Ends = ends
		})
		return nil
	})
}

// methodStranded returns the next messages that only this cluster has, from a partition that the receiver leads.
var methodStranded = method[strandedRequest, strandedStep]("stranded")

type strandedRequest struct {
	Topic     []byte `json:"t"`
	Partition int32  `json:"p"`
	From      int64  `json:"from"`
}

type strandedStep struct {
	Messages []strandedMessage `json:"messages"`
	Next     int64             `json:"next"` // the offset at which to continue
}

type strandedMessage struct {
	Key     []byte          `json:"k"`
	Value   []byte          `json:"v"`
	Headers []record.Header `json:"h"`
}

func (s *Service) localStranded(ctx context.Context, req strandedRequest) (step strandedStep, err error) {
	l := s.o.Queues.LeadershipOf(meta.PartitionKey{Topic: meta.TopicIDOf(req.Topic), Partition: req.Partition})
	if l == nil {
		return step, errors.New("its leader has changed")
	}
	size := 0
	step.Next, err = l.EachStranded(ctx, req.From, func(r *record.Record) bool {
		m := strandedMessage{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
		size += len(r.Key) + len(r.Value)
		r.Headers(func(h record.Header) bool {
			m.Headers = append(m.Headers, record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)})
			size += len(h.Key) + len(h.Value)
			return true
		})
		step.Messages = append(step.Messages, m)
		return size < rescueBytes
	})
	return step, err
}

func (step *strandedStep) records(topic string, partition int32) (list []*kgo.Record) {
	list = slices.Grow(list, len(step.Messages))
	for _, m := range step.Messages {
		r := &kgo.Record{Topic: topic, Partition: partition, Key: m.Key, Value: m.Value}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
		}
		list = append(list, r)
	}
	return list
}
