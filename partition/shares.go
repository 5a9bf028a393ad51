package partition

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/segment"
)

// Shares is the state machine of a partition's share groups. It receives only its own commands and no batches, so it
// costs nothing while no group reads the partition. It delays neither retention nor compaction. Its methods are never
// called concurrently.
type Shares interface {
	// Apply applies a committed frame, which is valid only during the call. It must be deterministic. An error stops
	// the replica.
	Apply(frame []byte) error
	// Snapshot encodes the state as of the last applied frame. It is empty without a group.
	Snapshot() []byte
	// Restore replaces the state with a snapshot.
	Restore(state []byte) error
}

var errNoShares = errors.New("partition: this replica keeps no share groups")

// Shares returns Options.Shares.
func (p *Partition) Shares() Shares { return p.o.Shares }

// ProposeShares is ProposeIn for a share group command. The argument obsolete is an index after which the caller has
// logged the whole share group state again. Compaction may remove the share group commands up to that index. 0 allows
// no removal.
func (p *Partition) ProposeShares(epoch int32, frame []byte, obsolete uint64, timeout time.Duration) *Pending {
	return p.proposeIn(epoch, binary.AppendUvarint([]byte{cmdShares}, obsolete), frame, timeout)
}

func isShares(command []byte) bool { return len(command) > 0 && command[0] == cmdShares }

func isSharesEntry(e segment.NewEntry) bool { return e.Type == segment.Command && isShares(e.Data) }

// splitShares splits a share group command into its two parts. The frame is empty if the command is malformed.
func splitShares(command []byte) (obsolete uint64, frame []byte) {
	r := binfields.Reader{Rest: command[1:]}
	obsolete = r.Uvarint()
	return obsolete, r.Rest
}

func (a *applier) applyShares(command []byte) error {
	if a.o.Shares == nil {
		return errNoShares
	}
	_, frame := splitShares(command)
	return a.o.Shares.Apply(frame)
}

func (a *applier) restoreShares(state []byte) error {
	switch {
	case a.o.Shares != nil:
		return a.o.Shares.Restore(state)
	case len(state) > 0:
		return errNoShares
	}
	return nil
}
