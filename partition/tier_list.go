package partition

import (
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// A tiered partition keeps its older records in an object store (docs/design/tiered.md). This file has the list of
// objects, which is replicated state, and the commands that change it:
//
//	uploaded: 10, objects as in tiered.AppendList. They are added if they continue the list
//	untiered: 11, an offset (8). The log start moves to at least this offset, and the list becomes empty
//	replaced: 12, objects as for uploaded. Each takes the place of the entry that has the same offsets
const (
	cmdUploaded = 10
	cmdUntiered = 11
	cmdReplaced = 12
)

// maxTieredObjects limits the list, which is kept in memory and in each checkpoint. It must be the same on all
// replicas.
const maxTieredObjects = 1 << 16

// tierList is one version of the list of objects. It is immutable.
type tierList struct {
	// The last tier command that the list includes. A snapshot carries the leader's present list, so this entry may lie
	// beyond the applied entries (rule T3).
	term, index uint64
	objects     []tiered.Object // their offsets are consecutive
	bytes       int64
}

func (l *tierList) empty() bool { return l == nil || len(l.objects) == 0 }

// end returns the offset after the last object, or 0 if the list is empty.
func (l *tierList) end() int64 {
	if l.empty() {
		return 0
	}
	return l.objects[len(l.objects)-1].To
}

func newTierList(term, index uint64, objects []tiered.Object) *tierList {
	l := &tierList{term: term, index: index, objects: objects}
	for i := range objects {
		l.bytes += objects[i].Size
	}
	return l
}

// encode returns the checkpoint section, which is empty for a nil list:
//
//	1 version = 1, 8 term, 8 index, the objects as in tiered.AppendList
func (l *tierList) encode() []byte {
	if l == nil {
		return nil
	}
	return tiered.AppendList(appendInt64s([]byte{1}, int64(l.term), int64(l.index)), l.objects)
}

func decodeTierList(b []byte) (*tierList, error) {
	if len(b) == 0 {
		return nil, nil
	}
	d := binfields.Reader{Rest: b}
	version, term, index := d.Byte(), d.Uint64(), d.Uint64()
	if version != 1 {
		return nil, fmt.Errorf("%w: version %d of the list of objects", errBadCheckpoint, version)
	}
	objects, err := tiered.ParseList(d.Rest)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBadCheckpoint, err)
	}
	return newTierList(term, index, objects), nil
}

func encodeUploaded(o tiered.Object) []byte {
	return tiered.AppendList([]byte{cmdUploaded}, []tiered.Object{o})
}

func isTierCommand(command []byte) bool {
	return len(command) > 0 && (command[0] == cmdUploaded || command[0] == cmdUntiered || command[0] == cmdReplaced)
}

// apply applies a command with its decoded objects, and reports whether the list has changed. The applied
// records end at the offset end.
func (t *Tier) apply(e segment.Entry, objects []tiered.Object, end int64) bool {
	next := tierList{}
	if l := t.list.Load(); l != nil {
		next = *l
	}
	if e.Index <= next.index {
		return false // the list came with a snapshot, and already includes this command
	}
	next.term, next.index = e.Term, e.Index
	if e.Payload[0] == cmdUntiered {
		next.objects, next.bytes = nil, 0
	}
	for _, o := range objects {
		if e.Payload[0] == cmdReplaced {
			next.replace(&o, t.replica.replicatedStart())
		} else if t.continuesList(&next, &o, end) {
			// Earlier versions of the list share the array, but do not see the new element.
			next.objects, next.bytes = append(next.objects, o), next.bytes+o.Size
		}
	}
	t.list.Store(&next)
	return true
}

// replace puts an object in the place of the entry with the same offsets, not counting those below the log start. It
// does nothing if there is no such entry (rule T2). The list must not be in use yet.
func (l *tierList) replace(o *tiered.Object, start int64) {
	i := tiered.Search(l.objects, o.From)
	if i == len(l.objects) || l.objects[i].To != o.To || max(l.objects[i].From, start) != max(o.From, start) {
		return
	}
	l.bytes += o.Size - l.objects[i].Size
	l.objects = slices.Clone(l.objects)
	l.objects[i] = *o
}

// continuesList reports whether an object may be added to a list (rule T2). Another leader may have uploaded the same
// offsets first, or the log start may have passed them.
func (t *Tier) continuesList(l *tierList, o *tiered.Object, end int64) bool {
	start := t.replica.replicatedStart()
	if o.To <= start || o.To > end || len(l.objects) >= maxTieredObjects {
		return false
	}
	if l.empty() {
		return o.From <= start
	}
	return o.From == l.end()
}

// prune drops the objects below the log start from the list.
func (t *Tier) prune() {
	l := t.list.Load()
	if l.empty() {
		return
	}
	if n := tiered.Search(l.objects, t.replica.replicatedStart()); n > 0 {
		t.list.Store(newTierList(l.term, l.index, slices.Clone(l.objects[n:])))
	}
}

// rewind is called with each configuration entry. If the entry takes the place of one that the list includes, a
// recovery or a restore has cut the log there (safety rule 13). New records will reuse the offsets after the cut, so
// the list is cut too, at the end of the applied records.
func (t *Tier) rewind(e segment.Entry, cut int64) (changed bool) {
	l := t.list.Load()
	if l == nil || e.Index > l.index || e.Term <= l.term {
		return false
	}
	n := tiered.Search(l.objects, cut)
	if n < len(l.objects) && l.objects[n].From < cut {
		n++
	}
	objects := slices.Clone(l.objects[:n])
	if n > 0 {
		objects[n-1].To = min(objects[n-1].To, cut)
	}
	t.list.Store(newTierList(e.Term, e.Index, objects))
	t.prune()
	return true
}

// Objects returns the applied list of objects, which the caller must not modify. It does no I/O.
func (t *Tier) Objects() []tiered.Object {
	if l := t.list.Load(); l != nil {
		return slices.Clip(l.objects)
	}
	return nil
}

// storedStart returns the offset from which all records are in the local files or in the object store. The files
// begin at local. The list reaches the first file before that file's predecessors are deleted, so it is read second.
func (t *Tier) storedStart(local int64) int64 {
	if l := t.list.Load(); !l.empty() && l.end() >= local {
		return min(local, l.objects[0].From)
	}
	return local
}

// mayTier reports whether the partition is of a kind that can be tiered. A state machine needs local records.
func (t *Tier) mayTier() bool { return t.o.Machine == nil }

// Last returns the last offset in the object store and its leader epoch, or -1, -1.
func (t *Tier) Last() (offset int64, epoch int32) {
	l := t.list.Load()
	if l.empty() {
		return -1, -1
	}
	return l.end() - 1, l.objects[len(l.objects)-1].EpochAt(l.end() - 1)
}
