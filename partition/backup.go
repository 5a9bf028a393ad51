package partition

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// This file lets a backup read a replica's log (docs/design/backup.md). Nothing here wakes a sleeping partition.

// holdSet counts the open Holds of a replica.
type holdSet struct {
	*env
	count   atomic.Int32
	delayed atomic.Bool // a deletion of segments has waited for a Hold
}

// A Hold keeps a replica's log as it is, apart from appends: no segment is deleted and no compaction begins. Only a
// disk that is nearly full overrides a Hold. Its methods may be called concurrently.
type Hold struct {
	p        *Partition
	epoch    int32
	released atomic.Bool
}

// ErrHoldLost means that the entries that a backup was reading are no longer in the log.
var ErrHoldLost = errors.New("partition: the log was deleted or replaced during the backup")

// Hold returns a Hold on the log, or nil if this replica is not the serving leader. The caller must release it.
func (p *Partition) Hold() *Hold {
	epoch, leads := p.Leading()
	if !leads || !p.engine.durable() {
		return nil
	}
	p.holds.count.Add(1)
	return &Hold{p: p, epoch: epoch}
}

// Release ends the Hold. It may be called more than once.
func (h *Hold) Release() {
	p := h.p
	if h.released.Swap(true) || p.holds.count.Add(-1) > 0 || !p.holds.delayed.Swap(false) {
		return
	}
	p.wakeup.signal()
	p.tidy()
}

// held reports whether a backup is reading the log. A compaction must check this after it has chosen its segments. Then
// no record is removed in favor of a record that was committed after the Hold began.
func (h *holdSet) held() bool { return h.count.Load() > 0 }

// deletionHeld reports whether the deletion of segments must wait for a backup. It must be called after the segments
// were chosen.
func (h *holdSet) deletionHeld() bool {
	if !h.held() || h.o.DiskTight() {
		return false
	}
	h.delayed.Store(true)
	return h.held() // a Release in between may have missed the flag
}

// Mark is the applied state of a replica at one moment, as far as a backup needs it.
type Mark struct {
	Index  uint64
	Tiered []tiered.Object // the list of objects at that index; it must not be modified

	// needed is the offset from which a restored replica needs the records in its own files.
	needed int64
}

// Mark returns the present Mark. It does no I/O.
func (h *Hold) Mark() Mark {
	p := h.p
	m := Mark{needed: p.LogStart()} // read first, so that it is not newer than the index
	m.Index = p.applied.Load()
	if p.tier.list.Load() == nil {
		return m
	}
	p.applier.lock()
	defer p.applier.unlock()
	return Mark{Index: p.applied.Load(), Tiered: p.tier.Objects(), needed: max(m.needed, p.tier.list.Load().end())}
}

// Partition returns the replica.
func (h *Hold) Partition() *Partition { return h.p }

// Leads reports whether the replica has been the leader since the Hold began. After a successful VerifyLeader, this
// proves that every index that Mark has returned since then covered all that was acknowledged at that time.
func (h *Hold) Leads() bool { return h.p.LeadsSince(h.epoch) }

// Term returns the term of an entry, if the log still has it.
func (h *Hold) Term(index uint64) (uint64, bool) { return h.p.log.Term(index) }

// Base returns the index of the newest checkpoint from which a restored replica can start, or 0 if it needs the log
// from its first entry. The result is at most m.Index, unless the log begins later.
func (h *Hold) Base(m Mark) uint64 {
	p := h.p
	base := max(p.log.FirstIndex(), 1) - 1
	for _, s := range p.log.Segments() {
		if index := s.FirstIndex - 1; index <= m.Index && s.BaseOffset <= m.needed && p.checkpoints.has(index) {
			base = max(base, index)
		}
	}
	return base
}

// Checkpoint returns the verified checkpoint at an index that Base has returned.
func (h *Hold) Checkpoint(index uint64) ([]byte, error) {
	_, body, err := readCheckpoint(h.p.o.FS, h.p.o.Dir, index, checkpointSuffix)
	if err != nil && h.p.log.FirstIndex() > index+1 {
		return nil, h.lost()
	}
	return body, err
}

// Compacted returns two offsets. This replica's log is compacted up to the first. Any copy of the log must be compacted
// up to the second, because the tombstones below it are being removed (safety rule 20).
func (h *Hold) Compacted() (own, required int64) {
	p := h.p
	purge := p.compactor.purgeState()
	required = max(purge.horizon, purge.pending)
	return max(p.compactor.CleanedOffset(), required), required
}

// SizeBetween returns the approximate size in bytes of the entries in (after, last].
func (h *Hold) SizeBetween(after, last uint64) int64 {
	beyond, err := h.p.log.SizeFrom(last + 1)
	if err != nil {
		return 0 // ReadFrames reports the error
	}
	all, err := h.p.log.SizeFrom(after + 1)
	if err != nil {
		return 0
	}
	return max(all-beyond, 0)
}

// ReadFrames returns verified frames from the entry first on: at least one, and otherwise up to maxBytes and up to the
// entry last. It also returns the index of the last entry that they cover.
func (h *Hold) ReadFrames(first, last uint64, maxBytes int) (frames []byte, upTo uint64, err error) {
	p := h.p
	frames, n, err := p.log.ReadFrames(nil, first, last, maxBytes)
	switch {
	case err == nil:
		return frames, first + uint64(n) - 1, nil
	case p.life.isClosing():
		return nil, 0, ErrClosed
	case errors.Is(err, segment.ErrNotFound):
		return nil, 0, h.lost()
	}
	return nil, 0, fmt.Errorf("read entry %d: %w", first, p.life.checkReadError(err))
}

func (h *Hold) lost() error {
	if h.p.o.DiskTight() {
		return fmt.Errorf("%w, because the disk is nearly full", ErrHoldLost)
	}
	return ErrHoldLost
}
