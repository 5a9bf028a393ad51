package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/timerslack"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// An in-memory partition holds a temporary queue, which has one replica and ends with its broker's process. It needs no
// consensus and no durability, so it has no Raft group, goroutine or timer. The caller's goroutine checks, stores and
// applies each proposal. Producers, transactions, the ledger and all reads use the same code as other partitions.

// MemoryEpoch is the leader epoch of every in-memory partition.
const MemoryEpoch = 1

// memoryEngine is the engine of an in-memory partition.
type memoryEngine struct {
	p   *Partition
	log *memoryLog
}

// OpenMemory returns an empty in-memory partition, which leads until it is closed. o.Machine must be a Ledger. The
// options that concern Raft and files are ignored, and so is OnLeader.
func OpenMemory(o Options, pool *MemoryPool) *Partition {
	o.setDefaults()
	log := newMemoryLog(pool)
	p := &Partition{
		o: o, logger: o.Logger, ledger: o.Machine.(Ledger), records: log,
	}
	p.assemble(&memoryEngine{p, log})
	p.leadership.begin(MemoryEpoch, o.Now())
	p.leadership.skipBarrier()
	p.quorum.Store(1)
	p.leading.Store(MemoryEpoch)
	return p
}

// submit stores and applies a proposal, and returns its completed Pending.
func (m *memoryEngine) submit(o *proposal, _ time.Duration, _ <-chan struct{}) *Pending {
	p := m.p
	p.applier.lock()
	defer p.applier.unlock()
	result, isNew := m.check(o)
	if isNew {
		result = m.apply(o)
	} else if errors.Is(result.Err, ErrNoRoom) {
		p.expireProducers(p.o.Now())
	}
	return &Pending{done: alwaysClosed, res: result}
}

// check reports whether a proposal must be stored. If not, it returns the answer to the proposal.
func (m *memoryEngine) check(o *proposal) (answer AppendResult, isNew bool) {
	p := m.p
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
		p.producers.admit(o, st, p.o.Now().UnixMilli())
	}
	return answer, true
}

// apply stores and applies a proposal that has passed check. applyMu must be held.
func (m *memoryEngine) apply(o *proposal) AppendResult {
	p := m.p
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
	m.trim(len(body))
	if err := m.log.append(stored, body); err != nil {
		// Commands and markers are never refused: commands free space, and a transaction must be able to end.
		switch {
		case o.marker != nil:
			m.log.keep(stored, body)
		case e.Type == segment.Command:
			m.log.skip(e.Index)
		default:
			return p.noAppend(rejected(fmt.Errorf("%w: %w", ErrDiskFull, err)))
		}
	}
	response, err := p.applier.apply(e, o.data)
	if err != nil {
		p.life.failStop(fmt.Errorf("apply entry %d of %s: %w", e.Index, p.o.Topic, err))
		return p.noAppend(ErrStorage)
	}
	p.applier.raiseHighWatermark(e.NextOffset)
	if m.log.needsCheckpoint(p.ledger.Start() >= e.NextOffset) {
		m.checkpoint()
	}
	m.trim(0)
	if p.producers.count() > p.o.MaxProducers {
		p.expireProducers(p.o.Now())
	}
	return AppendResult{
		BaseOffset: e.BaseOffset, LogAppendTime: appendTime, LogStartOffset: p.LogStart(), Response: response,
	}
}

// checkpoint adds a snapshot of the ledger to the log. The log can be cut only at a checkpoint, because tracing
// replays the ledger from there. applyMu must be held.
func (m *memoryEngine) checkpoint() {
	p := m.p
	e, state := memoryEntry{index: p.applied.Load(), kind: entryCheckpoint}, p.ledger.Snapshot()
	if m.log.append(e, state) != nil {
		m.log.keep(e, state) // without a checkpoint, no space could be freed
	}
}

// trim deletes settled records if their space is needed, for example for a new entry of the given size. Until
// then they are kept for Kafka consumers and for tracing. applyMu must be held.
func (m *memoryEngine) trim(size int) {
	p := m.p
	if m.log.crowded(size) && p.deletesSettled() {
		settled := p.ledger.Start()
		m.cut(func(s memorySpan) bool { return s.next <= settled && m.log.crowded(size) })
	}
}

// cut deletes the oldest spans of the log for as long as expired returns true. applyMu must be held.
func (m *memoryEngine) cut(expired func(memorySpan) bool) {
	p := m.p
	for {
		s, ok := m.log.oldestSpan()
		if !ok || !expired(s) {
			return
		}
		// The log start moves first, so that a reader that misses a record can tell that it was deleted.
		p.mu.Lock()
		p.logStart.Store(max(s.next, p.logStart.Load()))
		p.producers.pruneAborts(s.next)
		p.watches.mark()
		p.mu.Unlock()
		m.log.drop(s.blocks)
	}
}

// retain implements Retain.
func (m *memoryEngine) retain(context.Context) (more bool, err error) {
	p := m.p
	c, now := p.o.Config(), p.o.Now()
	p.expireProducers(now)
	p.applier.lock()
	defer p.applier.unlock()
	if p.life.isClosing() {
		return false, nil
	}
	oldest := int64(math.MinInt64)
	if c.RetentionTime == 0 {
		oldest = math.MaxInt64
	} else if c.RetentionTime > 0 && p.o.ClockTrusted(now) == nil {
		oldest = now.Add(-c.RetentionTime).UnixMilli()
	}
	settled := p.ledger.Start()
	if settled >= p.HighWatermark() && m.log.grown > 0 {
		m.checkpoint()
	}
	size := m.log.sizeBelow(settled) // only settled records count toward retention.bytes
	m.cut(func(s memorySpan) bool {
		size -= s.size
		tooMuch := c.RetentionBytes >= 0 && size >= c.RetentionBytes
		return s.next <= settled && (s.next <= p.LogStart() || s.maxTime < oldest || tooMuch)
	})
	return false, nil
}

// status implements Status.
func (m *memoryEngine) status() Status {
	p := m.p
	self, last := []Replica{p.o.Self}, p.applied.Load()
	s := Status{
		State: "leader", Term: MemoryEpoch, Leader: p.o.Self, FirstIndex: m.log.firstIndex(), LastIndex: last,
		CommitIndex: last, LastTerm: MemoryEpoch, LogStart: p.LogStart(), HighWatermark: p.HighWatermark(),
		LastStable: p.LastStableOffset(), LogEnd: m.log.NextOffset(), Size: m.log.Size(), Voters: self, InSync: self,
	}
	s.Epoch, s.Serving = p.Leading()
	if err := p.life.failed(); err != nil {
		s.State, s.Err = "damaged", err.Error()
	}
	if p.life.isClosing() {
		s.State = "closed"
	}
	return s
}

// close ends the partition, and frees its memory and its files.
func (m *memoryEngine) close(func() error) error {
	p := m.p
	if p.life.stopping.Swap(true) {
		return nil
	}
	p.leading.Store(-1)
	close(p.life.closing)
	p.applier.lock()
	m.log.drop(len(m.log.blocks))
	p.applier.unlock()
	p.notifyChanged()
	return nil
}

func (m *memoryEngine) verifyLeader(context.Context) error {
	_, err := m.p.serving()
	return err
}

func (m *memoryEngine) summary() Summary {
	return Summary{Size: m.log.Size(), Leading: m.p.leading.Load() >= 0}
}

func (m *memoryEngine) configuration() raft.Configuration {
	return UnwrittenPoint([]Replica{m.p.o.Self}).configuration()
}

func (m *memoryEngine) members() (voters, learners []Replica) { return []Replica{m.p.o.Self}, nil }
func (m *memoryEngine) checkpoints() []uint64                 { return m.log.checkpoints() }
func (m *memoryEngine) ledgerAt(index uint64) ([]byte, error) { return m.log.ledgerAt(index) }
func (m *memoryEngine) durable() bool                         { return false }
