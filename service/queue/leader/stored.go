package leader

import (
	"context"
	"runtime"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// This file keeps the ledgers within the memory of every broker that has a replica. When one of those brokers is full,
// the leader refuses clients' delayed and prioritized messages, and those whose IDs it would have to remember. When one
// is overfull, it also stops admitting what it could not refuse, which then waits in the log.

const (
	// smallLedger is the size up to which a ledger may always grow, so that one queue does not stop the others.
	// It is also the unit in which ledgers are counted: the cost of a replica covers smaller ones.
	smallLedger = 32 << 10
	// fewReady is how many ready messages a queue may admit without room, so that its consumers continue.
	fewReady = 1000
	// admitAtOnce bounds the messages of one step of admission, and so by how much it can exceed the room.
	admitAtOnce = 10_000
	// halfBytes is the memory of one record in the leader's index of a half queue. Followers count it too, because each
	// of them may become the leader.
	halfBytes = 256
)

// countLocked gives the ledger's size to the budget. The caller holds m.mu.
func (m *Replica) countLocked() {
	size, promised := m.ledger.Memory(), m.ledger.PromisedMemory()
	if m.half {
		size += halfBytes * m.ledger.Delayed()
		promised += halfBytes * m.ledger.Promised()
	}
	size -= size % smallLedger
	promised -= promised % smallLedger
	if m.counted == nil && (size+promised == 0 || m.replays) {
		return
	}

	// A replica is dropped in many ways, including a failed start. Its memory always ends when it is collected.
	if m.counted == nil {
		m.counted = &countedBytes{budget: m.s.Memory}
		runtime.AddCleanup(m, func(c *countedBytes) { c.set(0, 0) }, m.counted)
	}
	m.counted.set(size, promised)
	m.large.Store(size+promised > 0)
}

// countedBytes is what a replica has added to a budget.
type countedBytes struct {
	budget         *memory.Budget
	size, promised atomic.Int64
}

func (c *countedBytes) set(size, promised int64) {
	if change := size - c.size.Swap(size); change != 0 {
		c.budget.AddStored(change)
	}
	if change := promised - c.promised.Swap(promised); change != 0 {
		c.budget.AddPromised(change)
	}
}

// storedLevel returns the highest level of the brokers that have this ledger.
func (l *Leadership) storedLevel() (level memory.StoredLevel) {
	if _, p, ok := l.s.Node.Image().Lookup(l.key.Topic, l.key.Partition); ok {
		for _, r := range p.Replicas {
			level = max(level, l.s.Node.StoredLevel(r.Node))
		}
	}
	return level
}

// refusedPrefix reports whether the first message of a batch must be refused for the ledgers' memory. It also counts
// the leading messages for which the answer is the same. If trusted is set, a gateway has built the batch, and its
// dead-lettered messages pass, because they have no publisher that could retry.
func (l *Leadership) refusedPrefix(b record.Batch, trusted bool) (refused bool, count int32) {
	if !l.large.Load() || l.storedLevel() == memory.StoredFits {
		return false, b.Count()
	}
	limits := l.limits()
	if limits == nil {
		return false, b.Count()
	}

	parser, img := l.parser(), l.s.Node.Image()
	now, _ := l.s.Clock()
	var idsGrow bool
	l.View(func(state *ledger.Ledger) { idsGrow = int64(state.IDs()) < limits.Ledger[ledger.DedupSize] })
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // already validated
		m := stored{time: now, message: parser.Parse(r)}
		a := m.admission(limits, img)
		costly := (a.Due > now || a.Priority > 0 || (idsGrow && a.ID != ledger.ID{})) && (!trusted || !m.message.Letter)
		if l.half { // a decision frees memory
			_, decision, _ := m.message.Half()
			costly = costly && decision == ""
		}
		if count > 0 && costly != refused {
			return false
		}
		refused = costly
		count++
		return true
	})
	return refused, count
}

// noteRefusal shows the operator that the queue has refused a message for the ledgers' memory.
func (l *Leadership) noteRefusal() {
	l.s.Counters.MemoryRefusals.Add(1)
	l.s.Memory.Holdups.Note(l.s.Node.Image().TopicByID(l.key.Topic).Holdup(holdup.Refused))
}

// checkLedgerRoom returns the answer to a gateway's batch for which the ledgers have no room, or else nil.
func (l *Leadership) checkLedgerRoom(ctx context.Context, b record.Batch, flags byte) []byte {
	// A resent batch may be stored already. One that cannot be split is the broker's own, or from an old version.
	if flags&(rpc.FlagResent|rpc.FlagSplittable) != rpc.FlagSplittable {
		return nil
	}
	switch refused, count := l.refusedPrefix(b, true); {
	case count < b.Count():
		return rpc.SplitAnswer(count)
	case refused && !l.mayRefuse(ctx):
		return rpc.AppendNotStored.Answer(flags)
	case refused:
		l.noteRefusal()
		return rpc.NoMemoryAnswer()
	}
	return nil
}

// admissionRoom is what one step of admission may add to the ledger.
type admissionRoom struct {
	tight    bool  // delayed messages must wait
	messages int64 // how many more it may admit
	now      int64
}

func (l *Leadership) admissionRoom() admissionRoom {
	// The decision on a half message needs its admission. All of them come from clients, who are refused earlier.
	if l.half || l.storedLevel() < memory.StoredOverfull {
		return admissionRoom{messages: admitAtOnce}
	}

	room := admissionRoom{messages: fewReady}
	room.now, _ = l.s.Clock()
	l.View(func(state *ledger.Ledger) {
		room.tight = state.Memory() >= smallLedger
		if room.tight {
			room.messages -= admitted(state) + state.Blocked()
		}
	})
	return room
}

// take reports whether a message may be admitted, and counts it.
func (r *admissionRoom) take(a ledger.Admission) bool {
	if r.messages <= 0 || (r.tight && a.Due > r.now) {
		return false
	}
	r.messages--
	return true
}
