package recordio

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/units"
)

// Position is a point in every partition of a topic, as given in --from, --until or --before.
type Position struct {
	Kind  PositionKind
	Value int64
}

// PositionKind says how to interpret the Value of a Position.
type PositionKind byte

// The kinds of positions.
const (
	AtStart PositionKind = iota + 1
	AtEnd
	AtOffset
	AtLast // Value is a number of records before the end
	AtTime // Value is a Unix time in milliseconds
)

func parsePosition(s string, now time.Time) (Position, error) {
	switch s {
	case "start", "oldest", "beginning", "earliest":
		return Position{Kind: AtStart}, nil
	case "end", "newest", "latest":
		return Position{Kind: AtEnd}, nil
	}
	when, marked := strings.CutPrefix(s, "@")
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && !marked {
		if n < 0 {
			return Position{AtLast, -n}, nil
		}
		return Position{AtOffset, n}, nil
	}
	at, err := units.Moment(when, now)
	// Without @, a number is never a time.
	if _, number := strconv.ParseFloat(s, 64); !marked && (err != nil || number == nil) {
		return Position{}, fmt.Errorf("expected start, end, an offset, -N or @TIME, not %q", s)
	}
	return Position{AtTime, at.UnixMilli()}, err
}

// ReadPosition parses a flag that holds a Position. If the position is a time, it prints the parsed time on standard
// error, as base.ReadTime does.
func ReadPosition(c *cli.Context, flag string) (Position, error) {
	now := time.Now()
	at, err := parsePosition(c.String(flag), now)
	if err != nil {
		return at, base.Usagef("--%s: %v", flag, err)
	}
	if at.Kind == AtTime {
		base.EchoTime(c, flag, time.UnixMilli(at.Value), now)
	}
	return at, nil
}

// fetchChunk fetches up to 1 MiB of a partition, starting at the offset `at`. It returns the records and the offset of
// the next fetch. If the fetch fails, it returns the starting offset.
func fetchChunk(ctx context.Context, cl *kgo.Client, topic kadm.TopicDetail, partition int32, at int64, committed bool) ([]*kgo.Record, int64) {
	req, rt, rp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	opts := kgo.ProcessFetchPartitionOpts{Offset: at}
	if committed {
		req.IsolationLevel, opts.IsolationLevel = 1, kgo.ReadCommitted()
	}
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = partition, at, 1<<20
	rt.Topic, rt.TopicID, rt.Partitions = topic.Topic, topic.ID, []kmsg.FetchRequestTopicPartition{rp}
	req.Topics = []kmsg.FetchRequestTopic{rt}
	resp, err := req.RequestWith(ctx, cl.Broker(int(topic.Partitions[partition].Leader)))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, at
	}
	read, next := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	if read.Err != nil {
		return nil, at
	}
	return read.Records, next
}

// NextRecordOffset returns the offset of the first readable record, searching from the offset `at`. It makes only one
// fetch. If that fetch has no readable record, it returns the offset at which the fetch ended. If the partition cannot
// be read, it returns the starting offset.
func NextRecordOffset(ctx context.Context, cl *kgo.Client, topic kadm.TopicDetail, partition int32, at int64, committed bool) int64 {
	records, next := fetchChunk(ctx, cl, topic, partition, at, committed)
	if len(records) > 0 {
		return records[0].Offset
	}
	return next
}

// nthLastOffset returns the offset of the n-th last record of a partition. Transaction markers, aborted records and
// records removed by compaction also use offsets, so it reads further and further back until it has found n records. If
// the partition cannot be read, it returns an estimate based on offsets alone.
func nthLastOffset(ctx context.Context, cl *kgo.Client, p base.TopicPartition, start, end, n int64, committed bool) int64 {
	if end-n <= start {
		return start
	}
	begin := end - n
	topics, err := kadm.NewClient(cl).ListTopics(ctx, p.Topic)
	if err != nil {
		return begin
	}
	var found []int64 // offsets of the records in the range [begin, end)
	for upTo := end; ; {
		var some []int64
		for at := begin; at < upTo; {
			records, next := fetchChunk(ctx, cl, topics[p.Topic], p.Partition, at, committed)
			if next <= at {
				return begin
			}
			for _, r := range records {
				if r.Offset >= at && r.Offset < upTo && !r.Attrs.IsControl() {
					some = append(some, r.Offset)
				}
			}
			at = next
		}
		found = append(some, found...)
		lacking := n - int64(len(found))
		if lacking <= 0 {
			return found[-lacking]
		}
		if begin == start {
			return start
		}
		upTo, begin = begin, max(start, begin-2*max(lacking, end-begin))
	}
}
