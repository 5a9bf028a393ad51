package partition

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/segment"
)

// Shares is what the share groups of a partition have done with its records. It sees its own commands and no batches, so it costs
// nothing while no group reads the partition. It holds back neither retention nor compaction. No two of its methods run at once.
type Shares interface {
	// Apply takes in a committed frame, which is good until it returns. It is pure. After an error the replica stops.
	Apply(frame []byte) error
	// Snapshot encodes the state as of the last applied frame. It is empty without a group.
	Snapshot() []byte
	// Restore replaces the state by a snapshot.
	Restore(state []byte) error
}

var errNoShares = errors.New("partition: this replica keeps no share groups")

// Shares returns Options.Shares.
func (p *Partition) Shares() Shares { return p.o.Shares }

// Applied is the index of the last entry that was applied.
func (p *Partition) Applied() uint64 { return p.applied.Load() }

// ProposeShares is ProposeIn for a frame of the share groups. Compaction may take out their frames up to index obsolete: the caller has
// logged the whole state since. It is 0 if none may go.
func (p *Partition) ProposeShares(epoch int32, frame []byte, obsolete uint64, timeout time.Duration) *Pending {
	return p.proposeIn(epoch, binary.AppendUvarint([]byte{cmdShares}, obsolete), frame, timeout)
}

func isShares(command []byte) bool { return len(command) > 0 && command[0] == cmdShares }

func ofShares(e segment.NewEntry) bool { return e.Type == segment.Command && isShares(e.Data) }

// splitShares returns the two parts of a command of the share groups. The frame is empty if the command is malformed.
func splitShares(command []byte) (obsolete uint64, frame []byte) {
	r := fields.Reader{Rest: command[1:]}
	obsolete = r.Uvarint()
	return obsolete, r.Rest
}

func (p *Partition) applyShares(command []byte) error {
	if p.o.Shares == nil {
		return errNoShares
	}
	_, frame := splitShares(command)
	return p.o.Shares.Apply(frame)
}

func (p *Partition) restoreShares(state []byte) error {
	switch {
	case p.o.Shares != nil:
		return p.o.Shares.Restore(state)
	case len(state) > 0:
		return errNoShares
	}
	return nil
}

// admitShares prepares the data folder and the log for the first command or checkpoint with a share group (rule S1).
func (p *Partition) admitShares() error {
	if err := p.o.BeforeShares(); err != nil {
		return err
	}
	p.log.ExpectCommands()
	p.shared.Store(true)
	return nil
}

// noteShares is shown the commands in the segments that are being compacted. Only one in there makes others obsolete: it cannot be lost
// with the end of the log (rule S5).
func (f *filter) noteShares(command []byte) {
	if isShares(command) {
		upTo, _ := splitShares(command)
		f.sharesUpTo = max(f.sharesUpTo, upTo)
	}
}

// obsolete says whether compaction takes a command out.
func (f *filter) obsolete(e segment.Entry) bool {
	return e.Index <= f.sharesUpTo && isShares(e.Payload)
}
