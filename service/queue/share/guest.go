package share

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// Guest is a replica's copy of another kind of ledgers, which are replicated in the frames of the share groups. They
// thereby share commits, checkpoints and compaction. The calls of its methods do not overlap.
type Guest interface {
	// Apply applies a committed item. Like a frame, any item may be applied in any state.
	Apply(item []byte) error
	// Empty reports whether there are no ledgers.
	Empty() bool
	// Snapshot returns an item that creates all ledgers.
	Snapshot() []byte
	// Lead returns the leader's working copy of the ledgers. It must not block.
	Lead(Journal) GuestLeader
}

// GuestLeader is the working copy of a Guest, which is valid for as long as its Journal is.
type GuestLeader interface {
	// LogSnapshot submits items that make all earlier ones obsolete, and returns their size (rule S5).
	LogSnapshot() int
}

// Journal logs the items of a GuestLeader during one period of leadership. It is safe for concurrent use.
type Journal struct{ l *leadership }

// Log returns the partition.
func (j Journal) Log() *partition.Partition { return j.l.log }

// Context ends with the period.
func (j Journal) Context() context.Context { return j.l.ctx }

// Submit adds an item to the next frame. The calls of the function build are in the order of the log, and do not
// overlap. The result may be used only after the item's commit (rule S2).
func (j Journal) Submit(build func() (item []byte)) Wait {
	return j.l.submit(func(c *commit) { c.frame = appendGuest(c.frame, build()) }).wait
}

// Submitted waits for the commit of all items that were submitted before this call.
func (j Journal) Submitted() Wait { return j.l.latest().wait }

// GuestLeader returns the working copy of a partition's guest, or ErrNotLeader.
func (s *Service) GuestLeader(key meta.PartitionKey) (GuestLeader, error) {
	l, err := s.lead(key)
	if err != nil {
		return nil, err
	}
	return l.guest, nil
}

// noGuest is the Guest of a Service without Options.Guest.
type noGuest struct{}

func (noGuest) Apply([]byte) error       { return errCorrupt }
func (noGuest) Empty() bool              { return true }
func (noGuest) Snapshot() []byte         { return nil }
func (noGuest) Lead(Journal) GuestLeader { return noGuest{} }
func (noGuest) LogSnapshot() int         { return 0 }
