package reader

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Range is the extent of a partition, according to a leader that a majority has confirmed (rule R4).
type Range struct {
	Start, End int64 // the readable offsets; End is the last stable offset
	Bytes      int64
}

// youngBytes is the size below which a new group starts at the beginning of a partition that has deleted nothing.
// RocketMQ does so while the first message is in memory, and programs that start their consumer last rely on it.
const youngBytes = 1 << 30

// Young reports whether a new group reads the partition from its beginning.
func (r Range) Young() bool { return r.Start == 0 && r.Bytes < youngBytes }

// Bounds is a Range with the timestamps of its first and its last record. They are -1 if there are no records.
type Bounds struct {
	Range
	FirstTime, LastTime int64
}

// Range returns the extent of a partition. Like all queries, it follows the leader until ctx ends.
func (r *Reader) Range(ctx context.Context, key meta.PartitionKey) (Range, error) {
	n, err := r.query(ctx, key, opRange, 0, 3)
	if err != nil {
		return Range{}, err
	}
	return Range{n[0], n[1], n[2]}, nil
}

// Bounds is like Range, and also reads the first and the last batch.
func (r *Reader) Bounds(ctx context.Context, key meta.PartitionKey) (Bounds, error) {
	n, err := r.query(ctx, key, opBounds, 0, 5)
	if err != nil {
		return Bounds{}, err
	}
	return Bounds{Range{n[0], n[1], n[2]}, n[3], n[4]}, nil
}

// OffsetAt returns the offset of the first record at or after a time in Unix milliseconds, or else the end.
func (r *Reader) OffsetAt(ctx context.Context, key meta.PartitionKey, millis int64) (int64, error) {
	n, err := r.query(ctx, key, opOffsetAt, millis, 1)
	if err != nil {
		return 0, err
	}
	return n[0], nil
}

// query asks the leader for count numbers.
func (r *Reader) query(
	ctx context.Context, key meta.PartitionKey, op byte, argument int64, count int,
) ([]int64, error) {
	request := binary.AppendVarint(rpc.Request(key, op), argument)
	var answer binfields.Reader
	err := r.retry(ctx, key, func() (err error) {
		leader, ok := r.node.Leader(key.Topic, key.Partition)
		if !ok {
			return errNoLeader
		}
		answer.Rest, err = r.call(ctx, leader.Node, request)
		return err
	})
	if err != nil {
		return nil, err
	}
	numbers := make([]int64, count)
	for i := range numbers {
		numbers[i] = answer.Varint()
	}
	if answer.Bad {
		return nil, clusterwire.ErrMalformed
	}
	return numbers, nil
}

// emptyAnswers has the answer of each query for a partition that was never written.
var emptyAnswers = map[byte][]int64{opRange: {0, 0, 0}, opBounds: {0, 0, 0, -1, -1}, opOffsetAt: {0}}

// answerQuery runs on the leader.
func (r *Reader) answerQuery(ctx context.Context, key meta.PartitionKey, op byte, argument int64) ([]int64, error) {
	if empty, known := emptyAnswers[op]; known && r.node.LeadsUnwritten(key.Topic, key.Partition, -1) {
		err := r.node.ConfirmUnwritten(ctx, []meta.PartitionKey{key})[0]
		if r.node.Unwritten(key.Topic, key.Partition) {
			return empty, err
		}
	}

	p, err := r.leader(key)
	if err != nil {
		return nil, err
	}
	if err := p.VerifyLeader(ctx); err != nil {
		return nil, err
	}
	start, end := p.LogStart(), p.LastStableOffset()
	switch op {
	case opRange:
		return []int64{start, end, p.Summary().Size}, nil
	case opBounds:
		_, first, _, err := p.OffsetForTime(ctx, 0)
		if err != nil {
			return nil, err
		}
		last, err := lastTime(p, end)
		return []int64{start, end, p.Summary().Size, first, last}, err
	case opOffsetAt:
		offset, _, _, err := p.OffsetForTime(ctx, max(argument, 0))
		if offset < 0 || offset > end {
			offset = end
		}
		return []int64{offset}, err
	}
	return nil, clusterwire.ErrMalformed
}

func lastTime(p *partition.Partition, end int64) (int64, error) {
	b, err := p.ReadBatch(end-1, end, nil)
	if errors.Is(err, partition.ErrOffsetOutOfRange) {
		return -1, nil
	}
	if err != nil {
		return -1, err
	}
	return b.MaxTimestamp(), nil
}

// FirstTime returns the time of a partition's first batch on this broker's disk, or 0.
func (r *Reader) FirstTime(key meta.PartitionKey) int64 {
	if p, ok := r.node.Written(key.Topic, key.Partition); ok {
		if b, err := p.ReadBatch(p.LocalStart(), p.HighWatermark(), nil); err == nil {
			return b.MaxTimestamp()
		}
	}
	return 0
}

// StoreTime returns the store time of the message at an offset, or 0 if there is none.
func (r *Reader) StoreTime(ctx context.Context, t *meta.Topic, part int32, offset int64) (int64, error) {
	m, err := r.Message(ctx, t, part, offset, netip.AddrPortFrom(netip.IPv4Unspecified(), 0))
	if errors.Is(err, ErrNoMessage) {
		return 0, nil
	}
	return m.StoreTime, err
}
