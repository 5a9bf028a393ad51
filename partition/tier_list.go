package partition

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"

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

// tierState is a replica's state for tiered storage.
type tierState struct {
	// list is nil until the first tier command is applied. It changes with Partition.mu held.
	list atomic.Pointer[tierList]
	// evictBelow is the offset below which local retention wants the segments deleted.
	evictBelow atomic.Int64
	reader     atomic.Pointer[tiered.Reader] // created by the first read from the store

	// These belong to RepairTier.
	repairs int             // counts its calls
	differs map[uint64]bool // the objects whose bytes this replica cannot reproduce, by Object.Random
}

// reset replaces the state along with the log. Partition.mu must be held.
func (s *tierState) reset(l *tierList) {
	s.evictBelow.Store(0)
	s.list.Store(l)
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

// applyTierCommand applies a command for which isTierCommand is true.
func (p *Partition) applyTierCommand(e segment.Entry) error {
	var objects []tiered.Object
	var err error
	if e.Payload[0] != cmdUntiered {
		objects, err = tiered.ParseList(e.Payload[1:])
	} else if len(e.Payload) != 9 {
		err = fmt.Errorf("%d bytes", len(e.Payload))
	}
	if err != nil {
		return fmt.Errorf("%w: command %d: %w", ErrCorrupt, e.Payload[0], err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.Payload[0] == cmdUntiered {
		p.moveLogStart(int64(binary.BigEndian.Uint64(e.Payload[1:])))
	}
	next := tierList{}
	if l := p.tier.list.Load(); l != nil {
		next = *l
	}
	if e.Index <= next.index {
		return nil // the list came with a snapshot, and already includes this command
	}
	next.term, next.index = e.Term, e.Index
	if e.Payload[0] == cmdUntiered {
		next.objects, next.bytes = nil, 0
	}
	for _, o := range objects {
		if e.Payload[0] == cmdReplaced {
			next.replace(&o, p.logStart.Load())
		} else if p.continuesList(&next, &o) {
			// Earlier versions of the list share the array, but do not see the new element.
			next.objects, next.bytes = append(next.objects, o), next.bytes+o.Size
		}
	}
	p.tier.list.Store(&next)
	p.watches.mark()
	return nil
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
// offsets first, or the log start may have passed them. mu must be held.
func (p *Partition) continuesList(l *tierList, o *tiered.Object) bool {
	start := p.logStart.Load()
	if o.To <= start || o.To > p.state.next || len(l.objects) >= maxTieredObjects {
		return false
	}
	if l.empty() {
		return o.From <= start
	}
	return o.From == l.end()
}

// moveLogStart advances the replicated log start, and drops the state below it. mu must be held.
func (p *Partition) moveLogStart(offset int64) {
	if offset > p.logStart.Load() {
		p.logStart.Store(min(offset, p.state.next))
		p.state.txns.prune(p.logStart.Load())
		p.pruneTier()
		p.watches.mark()
	}
}

// pruneTier drops the objects below the log start from the list. mu must be held.
func (p *Partition) pruneTier() {
	l := p.tier.list.Load()
	if l.empty() {
		return
	}
	if n := tiered.Search(l.objects, p.logStart.Load()); n > 0 {
		p.tier.list.Store(newTierList(l.term, l.index, slices.Clone(l.objects[n:])))
	}
}

// rewindTier is called with each configuration entry. If the entry takes the place of one that the list includes, a
// recovery or a restore has cut the log there (safety rule 13). New records will reuse the offsets after the cut, so
// the list is cut too. mu must be held.
func (p *Partition) rewindTier(e segment.Entry) {
	l := p.tier.list.Load()
	if l == nil || e.Index > l.index || e.Term <= l.term {
		return
	}
	cut := p.state.next
	n := tiered.Search(l.objects, cut)
	if n < len(l.objects) && l.objects[n].From < cut {
		n++
	}
	objects := slices.Clone(l.objects[:n])
	if n > 0 {
		objects[n-1].To = min(objects[n-1].To, cut)
	}
	p.tier.list.Store(newTierList(e.Term, e.Index, objects))
	p.watches.mark()
	p.pruneTier()
}

// TieredObjects returns the applied list of objects, which the caller must not modify. It does no I/O.
func (p *Partition) TieredObjects() []tiered.Object {
	if l := p.tier.list.Load(); l != nil {
		return slices.Clip(l.objects)
	}
	return nil
}

// storedStart returns the offset from which all records are in the local files or in the object store.
func (p *Partition) storedStart() int64 {
	// The list reaches the first file before that file's predecessors are deleted, so it must be read second.
	local := p.fileStart.Load()
	if l := p.tier.list.Load(); !l.empty() && l.end() >= local {
		return min(local, l.objects[0].From)
	}
	return local
}

// LocalStart returns the lowest offset that may be read without the object store.
func (p *Partition) LocalStart() int64 { return max(p.logStart.Load(), p.fileStart.Load()) }

// mayTier reports whether the partition is of a kind that can be tiered. A state machine needs local records.
func (p *Partition) mayTier() bool { return p.mem == nil && p.o.Machine == nil }

// LastTiered returns the last offset in the object store and its leader epoch, or -1, -1.
func (p *Partition) LastTiered() (offset int64, epoch int32) {
	l := p.tier.list.Load()
	if l.empty() {
		return -1, -1
	}
	return l.end() - 1, l.objects[len(l.objects)-1].EpochAt(l.end() - 1)
}
