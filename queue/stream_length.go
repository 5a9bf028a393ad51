package queue

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
)

const (
	// lengthPatience bounds the wait for the length of a stream. A declaration must not hang because a partition has no leader.
	lengthPatience = 2 * time.Second
	// lengthsAtOnce bounds the partitions that are asked at the same time.
	lengthsAtOnce = 16
)

// StreamLength returns the number of messages that a stream retains. It counts offsets, so transaction markers and records that
// compaction has removed are included. It leaves out partitions whose leaders do not answer.
func (s *Service) StreamLength(ctx context.Context, t *meta.Topic) int64 {
	if s.node.Image().Feature(meta.FeatureBalsa) < meta.TrustLevel {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, lengthPatience)
	defer cancel()
	var total atomic.Int64
	var group errgroup.Group
	group.SetLimit(lengthsAtOnce)
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		group.Go(func() error {
			s.published(ctx, key)
			answer, err := s.ask(ctx, key, clusterwire.KindStream, binary.AppendVarint(append(appendKey(nil, key), onlyLength), 0))
			n, _ := binary.Uvarint(answer)
			total.Add(int64(n))
			return err
		})
	}
	_ = group.Wait() // the sum of the others is the best that is known
	return total.Load()
}
