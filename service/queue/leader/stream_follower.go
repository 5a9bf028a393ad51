package leader

import (
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// ReadOwnReplica answers a read of a stream from this broker's follower, which saves a request to the leader. The
// answer is that of rpc.FromOffset. The result is false if the follower cannot advance the reader, who must then ask
// the leader. It never waits for records, so a follower that lags holds nobody back.
//
// A follower may be rebuilding its log. It then has gaps, and does not know which transactions were aborted. The answer
// therefore ends before a gap or a transactional batch.
func (s *Leaders) ReadOwnReplica(
	ctx context.Context, key meta.PartitionKey, offset int64, filter []byte,
) (answer []byte, ok bool) {
	// A follower that is out of sync or has no leader may not know that records were deleted.
	leader, known := s.Node.Leader(key.Topic, key.Partition)
	if !known || leader.Node == s.Self || !slices.Contains(s.Node.InSync(key.Topic, key.Partition), s.Self) {
		return nil, false
	}
	p, ok := s.Node.Written(key.Topic, key.Partition)
	if !ok || offset < p.LocalStart() || offset >= p.LastStableOffset() {
		return nil, false
	}
	if _, err := p.FollowerOffsets(); err != nil {
		return nil, false
	}

	if !s.Memory.Answers.TryAcquire(memory.ReadEstimate) {
		return nil, false
	}
	defer s.Memory.Answers.Release(memory.ReadEstimate)

	// The leader reports any error that is not particular to this replica.
	reader, err := s.openStream(p, streamPosition{key, leader.Epoch, offset}, rpc.MinAnswerBytes, filter)
	if err != nil {
		return nil, false
	}
	reader.follower = true
	reader.due = time.Now().Add(rpc.PollTime)
	if reader.read(ctx) != nil || reader.next == offset {
		return nil, false
	}
	return s.finishStream(reader), true
}
