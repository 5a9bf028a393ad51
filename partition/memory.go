package partition

import (
	"fmt"
	"math"

	"github.com/balsa-broker/balsa/internal/timerslack"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// An in-memory partition holds a temporary queue, which has one replica and ends with its broker's process. It needs no
// consensus and no durability, so it has no Raft group, goroutine or timer. The caller's goroutine checks, stores and
// applies each proposal. Producers, transactions, the ledger and all reads use the same code as other partitions.

// MemoryEpoch is the leader epoch of every in-memory partition.
const MemoryEpoch = 1

// recordLog is what readers need from a log. *segment.Log documents the methods.
type recordLog interface {
	StartOffset() int64
	NextOffset() int64
	Cleaned() segment.Cleaned
	ReadOffsets(offset, limit int64, maxBytes int, minOne bool) ([]segment.Range, error)
	ReadRecords(offset, limit int64, maxBytes int, minOne bool) ([]segment.Range, error)
	ReadFrames(buf []byte, first, last uint64, maxBytes int) ([]byte, int, error)
	Scan(first uint64, f func(segment.Entry) bool) error
	OffsetForTime(ts int64) (offset int64, ok bool, err error)
	MaxTimestamp(from int64) (ts, offset int64)
	EpochAt(offset int64) (int32, bool)
	EpochEnd(epoch int32) (int32, int64)
}

// records returns the log of either kind of partition.
func (p *Partition) records() recordLog {
	if p.mem != nil {
		return p.mem
	}
	return p.log
}

// OpenMemory returns an empty in-memory partition, which leads until it is closed. o.Machine must be a Ledger. The
// options that concern Raft and files are ignored, and so is OnLeader.
func OpenMemory(o Options, pool *MemoryPool) *Partition {
	o.setDefaults()
	p := &Partition{
		o: o, logger: o.Logger, ledger: o.Machine.(Ledger), mem: newMemoryLog(pool),
		state:  appliedState{producers: map[int64]*producer{}},
		leader: leaderState{term: MemoryEpoch, ready: true, since: o.Now().UnixMilli()},
		life:   lifecycle{closing: make(chan struct{})},
	}
	p.quorum.Store(1)
	p.leading.Store(MemoryEpoch)
	return p
}

// submitMemory stores and applies a proposal, and returns its completed Pending.
func (p *Partition) submitMemory(o *proposal) *Pending {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	result, isNew := p.checkMemory(o)
	if isNew {
		result = p.applyMemory(o)
	}
	return &Pending{done: alwaysClosed, res: result}
}

// checkMemory reports whether a proposal must be stored. If not, it returns the answer to the proposal.
func (p *Partition) checkMemory(o *proposal) (answer AppendResult, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.servingLocked(); err != nil {
		return p.noAppend(rejected(err)), false
	}
	if (o.inEpoch >= 0 && o.inEpoch != MemoryEpoch) || (o.guard.term != 0 && o.guard.term != MemoryEpoch) {
		return p.noAppend(rejected(ErrNotLeader)), false
	}
	st, v := p.checkProducer(o) // v.dup is nil, because no proposal is ever in flight
	switch {
	case v.applied != nil:
		return v.applied.result(p.LogStart()), false
	case !v.isNew():
		return p.noAppend(rejected(v.err)), false
	case o.producerID >= 0:
		p.admitProducer(o, st)
	}
	return answer, true
}

// applyMemory stores and applies a proposal that has passed checkMemory. applyMu must be held.
func (p *Partition) applyMemory(o *proposal) AppendResult {
	next := p.HighWatermark()
	e := segment.Entry{Index: p.applied.Load() + 1, Term: MemoryEpoch, BaseOffset: next, NextOffset: next}
	stored := memoryEntry{index: e.Index, kind: entryCommand}
	body, appendTime := o.data, int64(-1)
	if o.ticket.kind == kindBatch {
		timerslack.Busy()
		b := record.Batch(o.data)
		b.SetBaseOffset(next)
		b.SetLeaderEpoch(MemoryEpoch)
		if b.LogAppendTime() {
			appendTime = b.MaxTimestamp()
		}
		e.Type, e.Header, e.Size, e.NextOffset = segment.Batch, b[:record.HeaderSize], len(b), b.NextOffset()
		stored.kind, body = entryBatch, b.Records()
		copy(stored.header[:], b)
	} else {
		e.Type, e.Payload = segment.Command, o.data
	}
	p.trimMemory(len(body))
	if err := p.mem.append(stored, body); err != nil {
		// Commands and markers are never refused: commands free space, and a transaction must be able to end.
		switch {
		case o.marker != nil:
			p.mem.keep(stored, body)
		case e.Type == segment.Command:
			p.mem.skip(e.Index)
		default:
			return p.noAppend(rejected(fmt.Errorf("%w: %w", ErrDiskFull, err)))
		}
	}
	response, err := p.apply(e, o.data)
	if err != nil {
		p.failStop(fmt.Errorf("apply entry %d of %s: %w", e.Index, p.o.Topic, err))
		return p.noAppend(ErrStorage)
	}
	p.raiseHighWatermark(e.NextOffset)
	if p.mem.needsCheckpoint(p.ledger.Start() >= e.NextOffset) {
		p.checkpointMemory()
	}
	p.trimMemory(0)
	if len(p.state.producers) > p.o.MaxProducers {
		p.expireProducers(p.o.Now())
	}
	return AppendResult{
		BaseOffset: e.BaseOffset, LogAppendTime: appendTime, LogStartOffset: p.LogStart(), Response: response,
	}
}

// checkpointMemory adds a snapshot of the ledger to the log. The log can be cut only at a checkpoint, because tracing
// replays the ledger from there. applyMu must be held.
func (p *Partition) checkpointMemory() {
	e, state := memoryEntry{index: p.applied.Load(), kind: entryCheckpoint}, p.ledger.Snapshot()
	if p.mem.append(e, state) != nil {
		p.mem.keep(e, state) // without a checkpoint, no space could be freed
	}
}

// trimMemory deletes settled records if their space is needed, for example for a new entry of the given size. Until
// then they are kept for Kafka consumers and for tracing. applyMu must be held.
func (p *Partition) trimMemory(size int) {
	if p.mem.crowded(size) && p.deletesSettled() {
		settled := p.ledger.Start()
		p.cutMemory(func(s memorySpan) bool { return s.next <= settled && p.mem.crowded(size) })
	}
}

// cutMemory deletes the oldest spans of the log for as long as expired returns true. applyMu must be held.
func (p *Partition) cutMemory(expired func(memorySpan) bool) {
	for {
		s, ok := p.mem.oldestSpan()
		if !ok || !expired(s) {
			return
		}
		// The log start moves first, so that a reader that misses a record can tell that it was deleted.
		p.mu.Lock()
		p.logStart.Store(max(s.next, p.logStart.Load()))
		p.state.txns.prune(s.next)
		p.watches.mark()
		p.mu.Unlock()
		p.mem.drop(s.blocks)
	}
}

// retainMemory implements Retain.
func (p *Partition) retainMemory() {
	c, now := p.o.Config(), p.o.Now()
	p.expireProducers(now)
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	if p.isClosing() {
		return
	}
	oldest := int64(math.MinInt64)
	if c.RetentionTime == 0 {
		oldest = math.MaxInt64
	} else if c.RetentionTime > 0 && p.o.ClockTrusted(now) == nil {
		oldest = now.Add(-c.RetentionTime).UnixMilli()
	}
	settled := p.ledger.Start()
	if settled >= p.HighWatermark() && p.mem.grown > 0 {
		p.checkpointMemory()
	}
	size := p.mem.sizeBelow(settled) // only settled records count toward retention.bytes
	p.cutMemory(func(s memorySpan) bool {
		size -= s.size
		tooMuch := c.RetentionBytes >= 0 && size >= c.RetentionBytes
		return s.next <= settled && (s.next <= p.LogStart() || s.maxTime < oldest || tooMuch)
	})
}

// memoryStatus implements Status.
func (p *Partition) memoryStatus() Status {
	self, last := []Replica{p.o.Self}, p.applied.Load()
	s := Status{
		State: "leader", Term: MemoryEpoch, Leader: p.o.Self, FirstIndex: p.mem.firstIndex(), LastIndex: last,
		CommitIndex: last, LastTerm: MemoryEpoch, LogStart: p.LogStart(), HighWatermark: p.HighWatermark(),
		LastStable: p.LastStableOffset(), LogEnd: p.mem.NextOffset(), Size: p.mem.Size(), Voters: self, InSync: self,
	}
	s.Epoch, s.Serving = p.Leading()
	if err := p.failed(); err != nil {
		s.State, s.Err = "damaged", err.Error()
	}
	if p.isClosing() {
		s.State = "closed"
	}
	return s
}

// closeMemory ends the partition, and frees its memory and its files.
func (p *Partition) closeMemory() {
	if p.life.stopping.Swap(true) {
		return
	}
	p.leading.Store(-1)
	close(p.life.closing)
	p.applyMu.Lock()
	p.mem.drop(len(p.mem.blocks))
	p.applyMu.Unlock()
	p.notifyChanged()
}
