package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotStore adapts the Partition to Raft's SnapshotStore. The first List, called by NewRaft, reports the applied
// index, so that Raft neither reapplies entries nor treats uncommitted ones as committed (safety rule 12). After that,
// the only snapshot is that of baseCheckpoint. A follower that installs it then needs only entries that this replica
// has.
type snapshotStore struct {
	p        *Partition
	starting bool // accessed only by NewRaft's goroutine, before the group runs
	last     *snapshotSink
}

func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	p := s.p
	if s.starting {
		s.starting = false
		index := p.applied.Load()
		if index == 0 {
			return nil, nil
		}
		term, ok := p.log.Term(index)
		if !ok {
			return nil, fmt.Errorf("%w: entry %d is applied and not in the log", ErrCorrupt, index)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		c := checkpoint{index: index, term: term, conf: p.state.conf, confIndex: p.state.confIndex}
		return []*raft.SnapshotMeta{c.meta("start", 0)}, nil
	}
	c, body, err := s.baseCheckpoint(p.o.ShortMoves())
	if err != nil || c == nil {
		return nil, err
	}
	return []*raft.SnapshotMeta{c.meta(strconv.FormatUint(c.index, 10), int64(len(body)))}, nil
}

// firstCheckpointLost handles a leader that cannot send a snapshot because the checkpoint below its first entry is
// lost. If the other in-sync replicas are a majority, this replica stops so that it is rebuilt. Otherwise it tries to
// transfer the leadership, at most once a minute.
func (s *snapshotStore) firstCheckpointLost(err error) {
	p := s.p
	err = errors.Join(errFirstCheckpoint, err)
	voters := p.lastVoters()
	if others := len(p.followers.inSyncVoters(voters)) - 1; others > len(voters)/2 {
		p.life.failStop(err)
		return
	}
	if p.transferTried.Swap(true) {
		return
	}
	p.logger.Error("new replicas cannot catch up from this leader", "error", err)
	p.life.bg.Go(func() {
		if err := p.TransferLeadership(context.Background(), Replica{}); err != nil {
			p.logger.Warn("cannot transfer the leadership", "error", err)
		}
		time.AfterFunc(time.Minute, func() { p.transferTried.Store(false) })
	})
}

// Open returns a checkpoint file, or the checkpoint that was just received.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if k := s.last; k != nil && k.ID() == id {
		s.last = nil // Raft opens it only once, and it may be large
		return k.meta, io.NopCloser(bytes.NewReader(k.buf.Bytes())), nil
	}
	index, err := strconv.ParseUint(id, 10, 64)
	if err != nil {
		return nil, nil, fmt.Errorf("partition: no snapshot %q", id)
	}
	c, body, err := s.p.checkpoints.readWith(index, s.p.tier.list.Load())
	if err != nil {
		return nil, nil, err
	}
	return c.meta(id, int64(len(body))), io.NopCloser(bytes.NewReader(body)), nil
}

// Create begins receiving the leader's checkpoint. The transport has already filtered out snapshots that the log does
// not need (safety rule 6). Create checks again, because a log that reaches the snapshot's index must never be
// replaced.
func (s *snapshotStore) Create(_ raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	_ raft.Transport,
) (raft.SnapshotSink, error) {
	if last := s.p.log.LastIndex(); index <= last || index <= s.p.group.Committed() {
		return nil, fmt.Errorf("partition: snapshot at entry %d refused: the log already reaches entry %d", index, last)
	}
	return &snapshotSink{s: s, meta: &raft.SnapshotMeta{
		Version: 1, ID: "received-" + strconv.FormatUint(index, 10), Index: index, Term: term,
		Configuration: conf, ConfigurationIndex: confIndex,
	}}, nil
}

// snapshotSink receives a checkpoint into memory. Nothing on disk changes until it is complete and verified, when Raft
// calls Close and then Restore.
type snapshotSink struct {
	s    *snapshotStore
	meta *raft.SnapshotMeta
	buf  bytes.Buffer
}

func (k *snapshotSink) ID() string { return k.meta.ID }

func (k *snapshotSink) Write(b []byte) (int, error) {
	if k.buf.Len()+len(b) > maxCheckpoint {
		return 0, errors.New("partition: checkpoint is too large")
	}
	return k.buf.Write(b)
}

func (k *snapshotSink) Close() error {
	c, err := decodeCheckpoint(k.buf.Bytes())
	if err != nil {
		return err
	}
	if c.index != k.meta.Index || c.term != k.meta.Term {
		return fmt.Errorf("%w: it is of entry %d of term %d, announced as %d of %d", errBadCheckpoint, c.index, c.term,
			k.meta.Index, k.meta.Term)
	}
	k.meta.Size = int64(k.buf.Len())
	k.s.last = k
	return nil
}

func (k *snapshotSink) Cancel() error {
	k.buf.Reset()
	return nil
}

// baseCheckpoint returns the checkpoint from which a new replica starts, and its bytes. It returns nil if a replica
// must start at entry 1. Normally this is the checkpoint below the log's first entry. With short set, it is the newest
// checkpoint before a segment whose predecessors are all in the object store.
//
// The checkpoint carries the present list of objects, because its own list may end before its offset (rule T3).
func (s *snapshotStore) baseCheckpoint(short bool) (*checkpoint, []byte, error) {
	p := s.p
	first := p.log.FirstIndex()
	list := p.tier.list.Load() // read second, so that it reaches the first segment
	if index, offset := p.tier.shortIndex(list); short && index >= first && p.tier.maySkip(list, offset) {
		c, body, err := p.checkpoints.readWith(index, list)
		if err == nil {
			return c, body, nil
		}
		p.logger.Warn("cannot start a replica after the tiered records", "error", err)
	}
	if first <= 1 {
		return nil, nil, nil
	}
	c, body, err := p.checkpoints.readWith(first-1, list)
	if err != nil && p.checkpoints.isLost(first-1, err) {
		s.firstCheckpointLost(err)
	}
	return c, body, err
}
