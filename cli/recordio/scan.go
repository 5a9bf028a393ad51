package recordio

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/retry"
)

// scanner reads ranges of one partition with its own fetch requests. Unlike the client's consumer, it sees how far a
// response without records reaches. It is not safe for concurrent use.
type scanner struct {
	client    *kgo.Client
	topic     kadm.TopicDetail
	part      base.TopicPartition
	committed bool
	timeout   time.Duration // maximum time without progress
}

var errEmptyFetch = errors.New("the broker sent no records")

// fetch reads up to 1 MiB. It returns the records, without transaction markers, and the offset of the next fetch. That
// offset is higher than at, unless there is an error.
func (s *scanner) fetch(ctx context.Context, at int64) ([]*kgo.Record, int64, error) {
	req, rt, rp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	opts := kgo.ProcessFetchPartitionOpts{Offset: at, Topic: s.part.Topic, Partition: s.part.Partition}
	if s.committed {
		req.IsolationLevel, opts.IsolationLevel = 1, kgo.ReadCommitted()
	}
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = s.part.Partition, at, 1<<20
	rt.Topic, rt.TopicID, rt.Partitions = s.topic.Topic, s.topic.ID, []kmsg.FetchRequestTopicPartition{rp}
	req.Topics = []kmsg.FetchRequestTopic{rt}
	resp, err := req.RequestWith(ctx, s.client.Broker(int(s.topic.Partitions[s.part.Partition].Leader)))
	if err != nil {
		return nil, at, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, at, errEmptyFetch
	}
	read, next := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	switch {
	case read.Err != nil:
		return nil, at, read.Err
	case next <= at:
		return nil, at, errEmptyFetch
	}
	return read.Records, next, nil
}

// fetchWithRetries is like fetch, but follows a change of the leader and passes over records that were just deleted.
func (s *scanner) fetchWithRetries(ctx context.Context, at int64) ([]*kgo.Record, int64, error) {
	limited, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	for {
		records, next, err := s.fetch(limited, at)
		switch {
		case err == nil:
			return records, next, nil
		case operations.Refused(err):
			return nil, at, operations.BrokerError(s.part.String(), err, "")
		case errors.Is(err, kerr.OffsetOutOfRange):
			starts, _ := StartOffsets(limited, s.client, kadm.TopicsSet{s.part.Topic: {s.part.Partition: {}}})
			if o := starts[s.part.Topic][s.part.Partition]; o.Err == nil && o.Offset > at {
				return nil, o.Offset, nil
			}
		}
		if retry.Sleep(limited, 100*time.Millisecond) != nil {
			if ctx.Err() != nil {
				return nil, at, context.Cause(ctx)
			}
			return nil, at, base.Errorf(base.ExitUnreachable, "%s cannot be read at offset %d: %w", s.part, at, err)
		}
		topics, _ := kadm.NewClient(s.client).ListTopicsWithInternal(limited, s.part.Topic)
		if t, ok := topics[s.part.Topic]; ok && t.ID == s.topic.ID {
			s.topic = t
		}
	}
}

// scan calls visit for each record in the range [from, to).
func (s *scanner) scan(ctx context.Context, from, to int64, visit func(*kgo.Record) error) error {
	for from < to {
		records, next, err := s.fetchWithRetries(ctx, from)
		if err != nil {
			return err
		}
		for _, r := range records {
			if r.Offset >= to {
				break
			}
			if err := visit(r); err != nil {
				return err
			}
		}
		from = next
	}
	return nil
}

// nthLast returns the offset of the n-th last record. Transaction markers, aborted records and records removed by
// compaction also use offsets, so it reads further and further back until it has found n records. With an error, the
// result is an estimate based on offsets alone.
func (s *scanner) nthLast(ctx context.Context, start, end, n int64) (int64, error) {
	for step := n; end-n > start; step *= 2 {
		from := max(start, end-step)
		var found []int64
		err := s.scan(ctx, from, end, func(r *kgo.Record) error {
			found = append(found, r.Offset)
			return nil
		})
		if err != nil {
			return end - n, err
		}
		n, end = n-int64(len(found)), from
		if n <= 0 {
			return found[-n], nil
		}
	}
	return start, nil
}

// NextRecordOffset returns the offset of the first readable record, searching from the offset `at`. It makes only one
// fetch. If that fetch has no readable record, it returns the offset at which the fetch ended. If the partition cannot
// be read, it returns the starting offset.
func NextRecordOffset(
	ctx context.Context, cl *kgo.Client, topic kadm.TopicDetail, partition int32, at int64, committed bool,
) int64 {
	part := base.TopicPartition{Topic: topic.Topic, Partition: partition}
	records, next, _ := (&scanner{client: cl, topic: topic, part: part, committed: committed}).fetch(ctx, at)
	if len(records) > 0 {
		return records[0].Offset
	}
	return next
}
