package consumer

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// endLookup is a member of one read for each partition whose end it wants to know.
type endLookup struct {
	x       *streamReads
	ctx     context.Context
	first   int32
	ends    []int64    // each element is written once, before its result is sent
	results chan error // has room for all results
}

// ends asks the leaders of consecutive partitions for their last stable offsets. It tries until they answer, the stream
// is deleted or ctx ends.
func (x *streamReads) ends(ctx context.Context, topic meta.TopicID, first int32, count int) ([]int64, error) {
	l := &endLookup{x: x, ctx: ctx, first: first, ends: make([]int64, count), results: make(chan error, count)}
	for i := range int32(count) {
		x.join(streamPosition{key: meta.PartitionKey{Topic: topic, Partition: first + i}, where: rpc.FromNext}, l)
	}

	for range count {
		select {
		case err := <-l.results:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-x.Ctx.Done():
			return nil, host.ErrStopping
		}
	}
	return l.ends, nil
}

// receive implements streamMember.
func (l *endLookup) receive(from *streamRead, a *streamAnswer) int {
	switch {
	case a.err == nil || errors.Is(a.err, rpc.ErrDeleted):
		l.ends[from.key.Partition-l.first] = a.next
		l.results <- a.err
	case l.ctx.Err() == nil:
		l.x.join(from.streamPosition, l)
	}
	return 0
}
