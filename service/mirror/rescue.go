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
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/protocol/record"
)

// After a failover, the former primary may have messages that were never copied. Its queues then stop, because their
// offsets have other messages in the new primary. A rescue publishes the unsettled ones there, and resets the queue.
// The field Ends of the link is the offset from which messages are left, so an interrupted rescue repeats one step at
// most. A queue of which the other cluster had no copy has no link, so each step removes its messages instead.

const (
	// rescueTime is how long one request moves messages.
	rescueTime = 15 * time.Second
	// rescueBytes is the size from which one step takes no further messages.
	rescueBytes = 4 << 20
)

// hasStranded reports whether a topic is a queue of a former primary that has stopped, and may have messages of its
// own.
func hasStranded(t *meta.Topic) bool {
	return t.HasLedger() && t.Mirrored() && t.Mirror.Adopted && t.Mirror.Stopped != "" &&
		t.Mirror.Phase == meta.MirrorCopying
}

// isLeftBehind reports whether a topic is a queue that a failover has closed, although the other cluster had no copy
// of it. t may be nil.
func isLeftBehind(img *meta.Image, m *meta.Mirror, t *meta.Topic) bool {
	if t == nil || t.Mirrored() {
		return false
	}
	closer := img.QueueClosedBy(t)
	return closer != nil && closer.Name == m.Name
}

// rescuedUpTo returns the offset from which a partition has messages of its own.
func rescuedUpTo(t *meta.Topic, p int32) int64 {
	if !t.Mirrored() {
		return 0
	}
	return endOf(t.Mirror.Ends, p)
}

// rescue moves the messages that only this cluster has to the source. It must be repeated while the result has some
// left.
func (s *Service) rescue(ctx context.Context, a *action) error {
	if !s.rescuing.TryLock() {
		return errors.New("another rescue is running")
	}
	defer s.rescuing.Unlock()
	img, deadline := s.node.Image(), time.Now().Add(rescueTime)
	m, err := img.FindMirror(a.Name)
	switch {
	case err != nil:
		return err
	case !m.Phase.Copies():
		return fmt.Errorf("mirror %s is promoted; run the rescue in the former primary, after `balsa mirror reverse` "+
			"in this cluster", m.Name)
	case awaitsReversal(img, m):
		return fmt.Errorf("mirror %s does not copy yet; first run `balsa mirror reverse` in the other cluster", m.Name)
	}

	queues, err := s.queuesToRescue(ctx, a, img, m)
	if err != nil || len(queues) == 0 {
		return err
	}
	producer, theirs, err := s.rescueProducer(ctx, m)
	if err != nil {
		return err
	}
	defer producer.Close()

	// A queue that the source lacks does not keep the others from being moved.
	var homeless error
	for _, q := range queues {
		if from := theirs[q.Name]; from != nil {
			q.partitions = int32(len(from.leaders))
		}
		switch {
		case q.partitions == 0 && q.messages > 0:
			homeless = fmt.Errorf("the source has no queue for the %s of %s. Declare it there, or discard them with %s",
				humanize.Plural(q.messages, "message"), humanize.Name(q.Queue.Name), deletion(q.Topic))
		case !a.DryRun:
			if done, err := s.rescueQueue(ctx, a, producer, q, deadline); err != nil || !done {
				a.result.Left = max(a.result.Left, 1)
				return err
			}
		}
	}
	if !a.DryRun {
		a.result.Left = 0
	}
	return homeless
}

// strandedQueue is a queue that needs a rescue.
type strandedQueue struct {
	*meta.Topic
	messages   int64
	partitions int32 // of the source's queue; 0 if there is none
}

// queuesToRescue returns the queues that an action selects, and adds their names and messages to its result.
func (s *Service) queuesToRescue(
	ctx context.Context, a *action, img *meta.Image, m *meta.Mirror,
) (queues []strandedQueue, err error) {
	patterns, err := a.config.CompilePatterns(cmp.Or(a.Topics, ".*"))
	if err != nil {
		return nil, err
	}

	a.result.Topics = []string{}
	matched := a.whole()
	for t := range img.Topics() {
		linked := t.Mirrored() && t.Mirror.Name == m.Name
		if !patterns.Match(t.Name) || !(linked || isLeftBehind(img, m, t)) {
			continue
		}
		matched = true
		if linked && !hasStranded(t) {
			continue
		}
		messages, err := s.countStranded(ctx, t)
		if err != nil {
			return nil, err
		}
		if linked || messages > 0 {
			queues = append(queues, strandedQueue{Topic: t, messages: messages})
			a.result.Topics, a.result.Left = append(a.result.Topics, t.Name), a.result.Left+messages
		}
	}
	if !matched {
		return nil, a.noMatch()
	}
	return queues, nil
}

// countStranded counts the messages of a queue that only this cluster has.
func (s *Service) countStranded(ctx context.Context, t *meta.Topic) (messages int64, err error) {
	for p := range int32(len(t.Partitions)) {
		step, err := s.stranded(ctx, t, strandedRequest{Partition: p, From: rescuedUpTo(t, p), Do: countMessages})
		if err != nil {
			return 0, err
		}
		messages += step.Left
	}
	return messages, nil
}

// stranded sends a request to the leader of a partition.
func (s *Service) stranded(ctx context.Context, t *meta.Topic, req strandedRequest) (strandedStep, error) {
	req.Topic = t.ID[:]
	at, _ := s.node.Leader(t.ID, req.Partition)
	step, err := methodStranded.Call(ctx, peers{s.node}, at.Node, req)
	if err != nil {
		return step, fmt.Errorf("reading %s: %w", partitionName(t.Name, req.Partition), err)
	}
	return step, nil
}

// rescueProducer returns a client that writes to the source, and the source's topics.
func (s *Service) rescueProducer(ctx context.Context, m *meta.Mirror) (*kgo.Client, map[string]*sourceTopic, error) {
	src, err := s.connect(ctx, m.Name, m.Settings, m.SourceClusterID)
	if err != nil {
		return nil, nil, err
	}
	defer src.Close()
	topics, err := src.topics(ctx)
	if err != nil {
		return nil, nil, src.explain(err)
	}

	_, options, err := s.clientOptions(m.Name, m.Settings)
	if err != nil {
		return nil, nil, err
	}
	producer, err := kgo.NewClient(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(meta.MaxQueueBatch/2), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.AllowIdempotentProduceCancellation())...)
	return producer, topics, err
}

// rescueQueue moves the messages of one queue until a deadline, and deletes the queue if none is left.
func (s *Service) rescueQueue(
	ctx context.Context, a *action, producer *kgo.Client, q strandedQueue, deadline time.Time,
) (done bool, err error) {
	t := q.Topic
	for p := range int32(len(t.Partitions)) {
		for from := rescuedUpTo(t, p); q.messages > 0; {
			if time.Now().After(deadline) {
				return false, nil
			}
			step, err := s.stranded(ctx, t, strandedRequest{Partition: p, From: from})
			if err != nil {
				return false, err
			}
			if step.Next <= from {
				break
			}

			if err := producer.ProduceSync(ctx, step.records(t.Name, p%q.partitions)...).FirstErr(); err != nil {
				return false, fmt.Errorf("the source has not accepted the messages of %s: %w", t.Name, err)
			}
			a.result.Moved += int64(len(step.Messages))
			a.result.Left -= int64(len(step.Messages))
			from = step.Next
			if t.Mirrored() {
				err = s.noteRescued(ctx, a.Name, t.ID, p, from)
			} else {
				_, err = s.stranded(ctx, t, strandedRequest{Partition: p, From: from, Do: discardMessages})
			}
			if err != nil {
				return false, err
			}
		}
	}

	s.log.Info("Moved the messages that only this cluster had", "mirror", a.Name, "queue", t.Name)
	if err := s.keep(ctx, a, []*meta.Topic{t}); err != nil {
		return false, err
	}
	if !t.Mirrored() { // it may have received a dead letter meanwhile
		_, err := s.o.Queues.DeleteTopic(ctx, t, false, true)
		return err == nil, err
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
	Do        string `json:"do,omitempty"` // empty to read the messages
}

// The other things that a strandedRequest can ask for.
const (
	countMessages   = "count"   // those from the offset on
	discardMessages = "discard" // those below the offset, in a queue without a link
)

type strandedStep struct {
	Messages []strandedMessage `json:"messages"`
	Next     int64             `json:"next"` // the offset at which to continue
	Left     int64             `json:"left,omitempty"`
}

type strandedMessage struct {
	Key     []byte          `json:"k"`
	Value   []byte          `json:"v"`
	Headers []record.Header `json:"h"`
}

func (s *Service) localStranded(ctx context.Context, req strandedRequest) (step strandedStep, err error) {
	key := meta.PartitionKey{Topic: meta.TopicIDOf(req.Topic), Partition: req.Partition}
	if s.node.Unwritten(key.Topic, key.Partition) {
		return step, s.node.ConfirmUnwritten(ctx, []meta.PartitionKey{key})[0]
	}
	l := s.o.Queues.LeadershipOf(key)
	switch {
	case l == nil || !l.Active():
		return step, errors.New("its leader has changed")
	case req.Do == countMessages:
		return strandedStep{Left: l.Stranded(req.From)}, nil
	case req.Do == discardMessages:
		return step, l.DiscardRescued(req.From)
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
