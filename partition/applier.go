package partition

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/raftconf"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// applier turns committed entries into the replica's state, with the same result on every replica, and converts between
// that state and checkpoints. It knows nothing of leaders and proposals. command.go and capture.go have its other
// methods.
//
// Its callers are the fsm, the memoryEngine, and whoever opens, wipes or stops the replica. They hold its lock unless
// nothing else can apply an entry. It takes Partition.mu for each change that others can see.
//
// The high watermark rises before the fsm answers a producer, so the client can read the acknowledged records.
type applier struct {
	*env
	*progress
	checkpoints *checkpointSet
	compactor   *Compactor
	group       *Group
	mirror      *Mirror

	applyMu  iolock.Mutex // serializes applying entries and capturing checkpoints, and guards captured
	captured captured
}

// lock keeps others from applying entries and from capturing checkpoints, until unlock.
func (a *applier) lock()   { a.applyMu.Lock() }
func (a *applier) unlock() { a.applyMu.Unlock() }

// wantsData reports whether apply needs the whole batch, not only its header.
func (a *applier) wantsData(e segment.Entry) bool {
	return e.Type == segment.Batch && (a.ownRecords() || record.Batch(e.Header).Control())
}

// apply applies one committed entry, and returns the response of the state machine. data is the whole batch, if
// wantsData asks for it. After an error the replica must stop.
func (a *applier) apply(e segment.Entry, data []byte) (resp any, err error) {
	switch e.Type {
	case segment.Batch:
		resp, err = a.applyBatch(e, data)
	case segment.Command:
		resp, err = a.applyCommandEntry(e)
	case segment.Gap:
		if a.follower() != nil {
			a.applyToLedger(e, nil)
		}
		a.mu.Lock()
		a.state.next = max(a.state.next, e.NextOffset)
		a.mu.Unlock()
	case segment.Configuration:
		a.applyConfiguration(e)
	}
	if err == nil {
		a.applied.Store(e.Last())
	}
	return resp, err
}

func (a *applier) applyBatch(e segment.Entry, data []byte) (resp any, err error) {
	// The state machine runs without mu, because it has locks of its own.
	if a.ledger != nil {
		resp = a.applyToLedger(e, nil)
	} else if a.o.Machine != nil {
		resp = a.o.Machine.Apply(e, data)
	}

	// The offsets and the producer's state change in one step.
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.BaseOffset < a.state.next {
		return resp, fmt.Errorf("%w: entry %d begins at offset %d, applied up to %d",
			ErrCorrupt, e.Index, e.BaseOffset, a.state.next)
	}
	a.state.next = e.NextOffset
	if b := record.Batch(e.Header); b.ProducerID() >= 0 {
		a.producers.apply(b, data)
	}
	return resp, nil
}

// applyCommandEntry passes a command to the part or the state machine that it is for.
func (a *applier) applyCommandEntry(e segment.Entry) (resp any, err error) {
	switch {
	case len(e.Payload) > 0 && e.Payload[0] == cmdMachine:
		e.Payload = e.Payload[1:]
		if a.ledger != nil {
			resp = a.applyToLedger(e, e.Payload)
			// A ledger that rejects a command would diverge from those of the other replicas.
			err, _ = resp.(error)
		} else if a.o.Machine != nil {
			resp = a.o.Machine.Apply(e, e.Payload)
		}
		return resp, err
	case isShares(e.Payload):
		return nil, a.applyShares(e.Payload)
	case isTierCommand(e.Payload):
		return nil, a.applyTierCommand(e)
	}

	// It is one of the partition's own commands. The ledger's lock is never taken under mu, so the ledger comes first.
	if command := a.ledgerCommand(e.Payload); command != nil {
		a.applyToLedger(e, command)
	}
	needed := a.ledgerStart()
	a.mu.Lock()
	ended, err := a.applyCommand(e.Payload, needed)
	a.mu.Unlock()

	// Markers that this log lacks are not for a Ledger, which must see the same entries on every replica.
	if a.ownRecords() {
		for _, b := range ended {
			marker := segment.Entry{Index: e.Index, Term: e.Term, Type: segment.Batch, Header: b[:record.HeaderSize]}
			a.o.Machine.Apply(marker, b)
		}
	}
	return nil, err
}

func (a *applier) applyConfiguration(e segment.Entry) {
	a.mu.Lock()
	a.state.conf, a.state.confIndex = append([]byte(nil), e.Payload...), e.Index
	if a.tier.rewind(e, a.state.next) {
		a.watches.mark()
	}
	a.mu.Unlock()
	a.setQuorum(e.Payload)
}

// applyToLedger passes an entry to the ledger. Leaders and followers fill in different fields of an entry, so it
// normalizes them first.
func (a *applier) applyToLedger(e segment.Entry, command []byte) any {
	if e.Type == segment.Command {
		e.BaseOffset, e.NextOffset = a.state.next, a.state.next
	}
	e.Size = 0
	return a.ledger.Apply(e, command)
}

func (a *applier) setQuorum(conf []byte) {
	c, err := raftconf.Decode(conf)
	if err != nil {
		return // there is none yet; a stored configuration has been checked
	}
	voters := 0
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	a.quorum.Store(int32(voters/2 + 1))
}

// raiseHighWatermark advances the high watermark, recomputes the last stable offset, and notifies the waiters if either
// has changed. The high watermark never decreases.
func (a *applier) raiseHighWatermark(next int64) {
	a.mu.Lock()
	hw := max(next, a.hw.Load())
	stable := a.producers.stableAt(hw, a.LogStart())
	moved := hw != a.hw.Load() || stable != a.stable.Load()
	if moved {
		a.watches.mark() // see Watch.awaitOffsets
	}
	a.hw.Store(hw) // stored first, so that it is never seen below the last stable offset
	a.stable.Store(stable)
	a.mu.Unlock()
	if moved {
		a.notifyChanged()
	}
}

// raiseApplied advances the high watermark to the end of the applied records.
func (a *applier) raiseApplied() {
	a.mu.Lock()
	next := a.state.next
	a.mu.Unlock()
	a.raiseHighWatermark(next)
}

func (a *applier) replay(to uint64) error {
	var fail error
	err := a.log.Scan(a.applied.Load()+1, func(e segment.Entry) bool {
		if e.Index > to {
			return false
		}
		var data []byte
		if a.wantsData(e) {
			if data, fail = a.readFrame(e.Index); fail != nil {
				return false
			}
		}
		a.captureBefore(e.Index, false)
		_, fail = a.apply(e, data)
		return fail == nil
	})
	if err := errors.Join(err, fail); err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	// The last replayed index may be a no-op entry, or lie inside a gap.
	a.applied.Store(max(a.applied.Load(), to))
	a.raiseHighWatermark(a.state.next)
	return nil
}

// isReadable reports whether readers can see the batch of an applied proposal. It is true for any other entry.
func (a *applier) isReadable(o *proposal) bool {
	isBatch := o.ticket.kind == kindBatch || o.ticket.kind == kindCopy
	return !isBatch || o.result.BaseOffset < a.HighWatermark()
}

// checkReadable panics unless readers can see the batch of a proposal that is about to be acknowledged. Only the
// goroutine that owns the proposal may call it.
func (a *applier) checkReadable(o *proposal) {
	if invariants.Enabled && !a.isReadable(o) {
		panic(fmt.Sprintf("partition: offset %d is acknowledged at the high watermark %d",
			o.result.BaseOffset, a.HighWatermark()))
	}
}
