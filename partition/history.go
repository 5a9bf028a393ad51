package partition

import (
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/segment"
)

// This file reconstructs past states of a ledger, from a checkpoint and the entries after it. It never blocks appends
// or the FSM for more than a moment.

// Checkpoints returns, in ascending order, the indexes after which a replay can begin. Index 0 stands for the empty
// state before entry 1.
func (p *Partition) Checkpoints() (indexes []uint64) { return p.engine.checkpoints() }

// LedgerAt returns the ledger's snapshot at an index from Checkpoints. It fails if that checkpoint has been removed
// since.
func (p *Partition) LedgerAt(index uint64) ([]byte, error) {
	if index == 0 {
		return nil, nil
	}
	return p.engine.ledgerAt(index)
}

// ReplayLedger calls f for each entry in the index range (after, upTo] that the ledger has applied, until f returns
// false. For a batch or a gap, f receives a nil command. ReplayLedger fails with ErrOffsetOutOfRange if retention has
// deleted some of the entries.
func (p *Partition) ReplayLedger(after, upTo uint64, f func(e segment.Entry, command []byte) bool) error {
	upTo = min(upTo, p.applied.Load())
	if after >= upTo {
		return nil
	}
	err := p.records.Scan(after+1, func(e segment.Entry) bool {
		more := true
		switch {
		case e.Index > upTo:
			return false
		case e.Type == segment.Batch, e.Type == segment.Gap && p.follower() != nil:
			more = f(e, nil)
		case e.Type == segment.Command && len(e.Payload) > 0 && e.Payload[0] == cmdMachine:
			more = f(e, e.Payload[1:])
		case e.Type == segment.Command && p.ledgerCommand(e.Payload) != nil:
			more = f(e, p.ledgerCommand(e.Payload))
		}
		return more && e.Last() < upTo // later entries may not be committed
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, segment.ErrClosed):
		return ErrClosed
	case errors.Is(err, segment.ErrNotFound), errors.Is(err, segment.ErrMoved):
		return ErrOffsetOutOfRange
	}
	return fmt.Errorf("%w: replay after entry %d: %w", ErrStorage, after, p.life.checkReadError(err))
}
