package partition

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// shortIndex returns the index of the newest durable checkpoint before a segment that intact objects reach, or 0. It
// also returns that segment's base offset.
func (t *Tier) shortIndex(list *tierList) (index uint64, offset int64) {
	if list.empty() || !t.o.Config().Tier.Enabled {
		return 0, 0
	}
	segments, end := t.log.Segments(), t.intactEnd(list)
	for _, s := range slices.Backward(segments) {
		if s.BaseOffset <= end && s.FirstIndex > 1 && t.checkpoints.has(s.FirstIndex-1) {
			return s.FirstIndex - 1, s.BaseOffset
		}
	}
	return 0, 0
}

// skipTimeout is how long a new replica waits for the store before it copies the local segments instead.
const skipTimeout = 5 * time.Second

// maySkip reports whether another replica may do without the local records below an offset. A move ends by deleting the
// old replicas, so it needs the same evidence as an eviction (rule T3).
func (t *Tier) maySkip(list *tierList, offset int64) bool {
	ctx, cancel := context.WithTimeout(context.Background(), skipTimeout)
	defer cancel()
	return t.confirmStored(ctx, list, offset) == nil
}

// sendShortSnapshot is called when a follower has rejected an AppendEntries. Raft sends a snapshot only for entries
// that the leader lacks, so it would copy all local segments. A follower that is empty, or has no space for more
// entries, gets the short snapshot instead. The response is then changed to report the snapshot as the end of the
// follower's log.
func (g *guardedTransport) sendShortSnapshot(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	p := g.p
	empty := resp.LastLog <= 1 // an initial replica has its configuration
	list := p.tier.list.Load()
	if list.empty() || resp.Term != q.Term || !(empty || cannotStore(q, resp)) || !p.o.ShortMoves() {
		return nil
	}
	index, offset := p.tier.shortIndex(list)
	if index <= resp.LastLog || !p.tier.maySkip(list, offset) {
		return nil
	}
	c, body, err := p.checkpoints.readWith(index, list)
	if err != nil {
		p.logger.Warn("cannot start a replica after the tiered records", "error", err)
		return nil
	}
	m := c.meta("", int64(len(body)))
	var installed raft.InstallSnapshotResponse
	err = g.InstallSnapshot(id, to, &raft.InstallSnapshotRequest{
		RPCHeader: q.RPCHeader, SnapshotVersion: m.Version, Term: q.Term, Size: m.Size,
		LastLogIndex: m.Index, LastLogTerm: m.Term,
		Configuration: raft.EncodeConfiguration(m.Configuration), ConfigurationIndex: m.ConfigurationIndex,
	}, &installed, bytes.NewReader(body))
	if err != nil {
		return err // Raft repeats the request, which leads to another attempt
	}
	resp.Term = max(resp.Term, installed.Term)
	if installed.Success {
		resp.LastLog, resp.NoRetryBackoff = index, true
	}
	return nil
}
