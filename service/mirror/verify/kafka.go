package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// Pages shrink under a quota, because Kafka withholds every response that would exceed it.
	maxPageBytes, minPageBytes = 4 << 20, 16 << 10
	// patience is how long a request is retried, which is enough for an election on either side.
	patience = 30 * time.Second
	// quotaPatience is how long a quota may withhold one page. That time does not count toward patience.
	quotaPatience = 10 * time.Minute
)

// cluster is one side of a verification. It is read-only after describe.
type cluster struct {
	name      string // "the source" or "the mirror"
	client    *kgo.Client
	topics    kadm.TopicDetails
	compacted map[string]bool // by topic
	// The offsets at the beginning of the verification.
	starts, stables, ends kadm.ListedOffsets
}

// bounds holds the log start offset, the last stable offset and the high watermark of a partition.
type bounds struct{ start, stable, end int64 }

// describe reads the leaders, offsets and cleanup policies of all topics at once. It ignores errors, because bounds
// asks again for missing leaders and offsets.
func (c *cluster) describe(ctx context.Context, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	adm := kadm.NewClient(c.client)
	c.topics, _ = adm.ListTopics(ctx, topics...)
	described, _ := adm.DescribeTopicConfigs(ctx, topics...)
	c.compacted = map[string]bool{}
	for _, topic := range described {
		c.compacted[topic.Name] = slices.ContainsFunc(topic.Configs, func(s kadm.Config) bool {
			return s.Key == "cleanup.policy" && strings.Contains(s.MaybeValue(), "compact")
		})
	}
	c.starts, _ = adm.ListStartOffsets(ctx, topics...)
	c.stables, _ = adm.ListCommittedOffsets(ctx, topics...)
	c.ends, _ = adm.ListEndOffsets(ctx, topics...)
}

func (c *cluster) open(topic string, partition int32) *kafkaLog {
	l := &kafkaLog{cluster: c, topic: topic, partition: partition, leader: -1, pageBytes: maxPageBytes}
	if p, ok := c.topics[topic].Partitions[partition]; ok && p.Err == nil {
		l.id, l.leader = c.topics[topic].ID, p.Leader
	}
	return l
}

// kafkaLog reads one partition from its leader. It is used by one goroutine.
type kafkaLog struct {
	*cluster
	topic     string
	partition int32
	id        [16]byte
	leader    int32 // -1 if it must be looked up
	pageBytes int32
}

func (l *kafkaLog) bounds(ctx context.Context) (b bounds, err error) {
	start, hasStart := l.starts.Lookup(l.topic, l.partition)
	stable, hasStable := l.stables.Lookup(l.topic, l.partition)
	end, hasEnd := l.ends.Lookup(l.topic, l.partition)
	if hasStart && hasStable && hasEnd && errors.Join(start.Err, stable.Err, end.Err) == nil {
		return bounds{start.Offset, stable.Offset, end.Offset}, nil
	}
	err = l.withLeader(ctx, func(ctx context.Context, leader *kgo.Broker) (err error) {
		if b.start, err = l.listOffset(ctx, leader, earliest, readUncommitted); err != nil {
			return err
		}
		if b.stable, err = l.listOffset(ctx, leader, latest, readCommitted); err != nil {
			return err
		}
		b.end, err = l.listOffset(ctx, leader, latest, readUncommitted)
		return err
	})
	return b, err
}

// Timestamps and isolation levels of the Kafka protocol.
const (
	earliest, latest               = -2, -1
	readUncommitted, readCommitted = 0, 1
)

var (
	errNoTopic     = errors.New("the topic does not exist")
	errNoPartition = errors.New("the response does not contain the partition")
	errNoRecords   = errors.New("the leader returns no records, although its log continues")
	errThrottled   = errors.New("a quota withholds the records; raise consumer_byte_rate")
)

func (l *kafkaLog) listOffset(ctx context.Context, leader *kgo.Broker, timestamp int64, isolation int8) (int64, error) {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = l.partition, timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      l.topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{p},
	}}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errNoPartition
	}
	got := resp.Topics[0].Partitions[0]
	return got.Offset, kerr.ErrorForCode(got.ErrorCode)
}

// read implements log.
func (l *kafkaLog) read(ctx context.Context, offset int64) (p page, err error) {
	err = l.withLeader(ctx, func(ctx context.Context, leader *kgo.Broker) error {
		p, err = l.fetch(ctx, leader, offset)
		if !errors.Is(err, kerr.OffsetOutOfRange) {
			return err
		}
		start, listErr := l.listOffset(ctx, leader, earliest, readUncommitted)
		if listErr != nil {
			return listErr
		}
		if start <= offset {
			return fmt.Errorf("the log no longer reaches offset %d: %w", offset, err)
		}
		p = page{start: start}
		return nil
	})
	return p, err
}

func (l *kafkaLog) fetch(ctx context.Context, leader *kgo.Broker, offset int64) (page, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = l.partition, offset, l.pageBytes
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.MaxBytes = readCommitted, l.pageBytes
	req.MinBytes, req.MaxWaitMillis = 1, 500 // A read from tiered storage needs the time.
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: l.topic, TopicID: l.id, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return page{}, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return page{}, err
	}
	var throttled error
	if resp.ThrottleMillis > 0 {
		throttled = errThrottled
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return page{}, cmp.Or(throttled, errNoPartition)
	}
	got := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
		return page{}, err
	}
	if len(got.RecordBatches) == 0 && offset >= got.LogStartOffset && offset < got.LastStableOffset {
		return page{}, cmp.Or(throttled, errNoRecords)
	}
	return page{got.LogStartOffset, got.LastStableOffset, got.RecordBatches, got.AbortedTransactions}, nil
}

// withLeader calls request with the partition's leader. It retries until an error is final, or patience has passed.
// Only the client limits the time of one attempt, because it may have to wait for a quota or a slow link.
func (l *kafkaLog) withLeader(ctx context.Context, request func(context.Context, *kgo.Broker) error) error {
	began := time.Now()
	deadline := began.Add(patience)
	for pause := (retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}); ; {
		err := l.findLeader(ctx)
		if err == nil {
			err = request(ctx, l.client.Broker(int(l.leader)))
		}
		if err == nil {
			return nil
		}
		if errors.Is(err, errThrottled) && time.Since(began) < quotaPatience {
			l.pageBytes, deadline = max(l.pageBytes/4, minPageBytes), time.Now().Add(patience)
		} else {
			l.leader = -1
		}
		refusal, refused := errors.AsType[*kerr.Error](err)
		final := (refused && !refusal.Retriable) || errors.Is(err, errNoTopic)
		if final || !time.Now().Before(deadline) || pause.Wait(ctx) != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
}

func (l *kafkaLog) findLeader(ctx context.Context) error {
	if l.leader >= 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &l.topic}}
	resp, err := req.RequestWith(ctx, l.client)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			return errNoTopic
		}
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return err
		}
		for _, p := range t.Partitions {
			if p.Partition == l.partition && p.Leader >= 0 {
				l.id, l.leader = t.TopicID, p.Leader
				return nil
			}
		}
	}
	return kerr.LeaderNotAvailable
}
