package witness

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/datadir"
)

// An older copy that meets only brokers which saw nothing later passes for the original, and works with them. The
// cluster then has a fork: some brokers have acknowledged entries together with the original, and others together with
// the copy. Raft cannot tell such entries apart, because both sides may have used the same terms. The sides therefore
// refuse each other's handshakes, so that neither overwrites the other's logs (safety rule 28).

const (
	// maxOtherMarks limits the marks of third brokers' disks in a testimony.
	maxOtherMarks  = 32
	otherMarkBytes = 24
)

// appendMarks appends the newest sightings, except those of one broker. Each has three big-endian fields:
//
//	| disk 8 | run 8 | tick 8 |
func appendMarks(b []byte, seen []datadir.Sighting, except int32) []byte {
	for _, s := range seen[max(0, len(seen)-maxOtherMarks):] {
		if s.Node != except {
			b = binary.BigEndian.AppendUint64(b, s.Disk)
			b = binary.BigEndian.AppendUint64(b, s.Run)
			b = binary.BigEndian.AppendUint64(b, s.Tick)
		}
	}
	return b
}

// findFork returns the broker of a disk whose sighting contradicts one of a peer's marks, or nil. Of two brokers, only
// the one that has seen the higher tick can find that out.
func findFork(seen []datadir.Sighting, marks []byte) *int32 {
	for ; len(marks) >= otherMarkBytes; marks = marks[otherMarkBytes:] {
		disk := binary.BigEndian.Uint64(marks)
		mark := datadir.Mark{Run: binary.BigEndian.Uint64(marks[8:]), Tick: binary.BigEndian.Uint64(marks[16:])}
		for _, s := range seen {
			if s.Disk == disk && s.Past.Contradicts(mark) {
				return new(s.Node)
			}
		}
	}
	return nil
}

// fork returns the broker whose disk separates the sender and the receiver, whichever of them has found it, or nil.
func (t testimony) fork() *int32 { return cmp.Or(t.found, t.Fork) }

// forkError says why two brokers refuse each other.
func forkError(a, b, copied int32) error {
	return fmt.Errorf("brokers %d and %d refuse each other, because broker %d was started from an older copy of its "+
		"disk, and each may have acknowledged records that the other lacks; see \"Two histories\" in the manual's "+
		"page on disaster recovery", min(a, b), max(a, b), copied)
}

// Fork returns the error for a broker that is now refused because of a fork, or nil.
func (w *Witness) Fork() error {
	heard := w.recent()
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if copied := heard[id].fork(); copied != nil {
			return forkError(w.self, id, *copied)
		}
	}
	return nil
}
