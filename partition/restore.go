package partition

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// This file creates a replica from a backup (docs/design/backup.md). Every voter writes the same entries, as in a
// bootstrap. So the entries must depend only on the Source, and their rules must never change.

// cmdRestored ends the log of a backup. It has no arguments. See applyRestored.
const cmdRestored = 14

const (
	// RestoredTermGap separates the terms of a restored partition from those that the original used after the backup,
	// so that clients never see a leader epoch decrease.
	RestoredTermGap = 100_000
	// restoreAppendBytes limits one append. Segments roll only between appends.
	restoreAppendBytes = 256 << 10
)

// Source is the log of a partition in a backup.
type Source struct {
	// Checkpoint is the state from which the log continues, or nil if the log begins at entry 1.
	Checkpoint []byte
	// Frames calls f with consecutive parts of the log, and the index of each part's first entry. The first part may
	// begin before the checkpoint.
	Frames func(f func(first uint64, frames []byte) error) error
	// Last and Term identify the last entry. The commands that consume or delete records apply only up to Mark.
	Mark, Last, Term uint64
	// Commits reports whether a producer's open transaction is committed. All other open transactions are aborted.
	Commits func(producerID int64) bool
	Voters  []Replica
	Time    time.Time // of the transaction markers
	Loss    *Loss     // nil if the log is complete
}

// Rewinder may be implemented by a Ledger whose commands also say how to treat the batches that follow them.
type Rewinder interface {
	// Rewind returns the part of a command that must take effect although it follows Source.Mark, or nil.
	Rewind(command []byte) []byte
}

// Restore writes the files of a replica to o.Dir, which must not exist. It returns the point at which all voters' logs
// end. The replica can be opened after SaveRestored. Until then, its directory may be deleted and written again.
func Restore(o Options, s Source) (*SleepPoint, error) {
	topic := o.Config
	o.Config = func() config.Topic {
		c := topic()
		c.Fsync = true
		return c
	}
	o.Bootstrap, o.Sync, o.Host = s.Voters, nil, nil // without the broker's journal, nothing outlives the directory
	w := &restorer{p: newPartition(o), source: s}
	at, err := w.run()
	if err == nil {
		err = w.p.closeLog()
	} else if w.p.log != nil {
		w.p.log.Abandon()
	}
	if err != nil {
		return nil, fmt.Errorf("restore %s-%d: %w", o.Topic, o.ID, err)
	}
	return at, nil
}

// SaveRestored completes a Restore whose directory is durable. It saves the term last, so a replica without a term is
// not restored yet. If the replica may sleep, it begins asleep.
func SaveRestored(votes raft.StableStore, at *SleepPoint) error {
	if err := votes.Set([]byte(keyAsleep), at.Append([]byte{asleepVersion})); err != nil {
		return err
	}
	return votes.SetUint64([]byte(keyCurrentTerm), at.Term)
}

// restorer writes the log of one Restore.
type restorer struct {
	p      *Partition
	source Source

	next         uint64 // the index of the next entry
	pending      []segment.NewEntry
	pendingBytes int
	bridged      bool // lost entries precede the next entry
}

func (w *restorer) run() (*SleepPoint, error) {
	p, s := w.p, &w.source
	at := UnwrittenPoint(s.Voters)
	if at == nil || s.Term > math.MaxInt32-2*RestoredTermGap {
		return nil, fmt.Errorf("cannot continue term %d with %d voters", s.Term, len(s.Voters))
	}
	if err := p.integrity.openLog(false, nil); err != nil {
		return nil, err
	}
	p.log.OnRoll(p.checkpoints.rolled)
	if err := w.installCheckpoint(s.Checkpoint); err != nil {
		return nil, err
	}
	err := s.Frames(func(first uint64, frames []byte) error {
		return errors.Join(segment.ParseFrames(first, frames, w.copyEntry), w.flush())
	})
	if err != nil {
		return nil, err
	}
	if err := w.checkEnd(); err != nil {
		return nil, err
	}
	if err := w.replayAll(); err != nil {
		return nil, err
	}
	at.Term = s.Term + RestoredTermGap
	w.addEnding(at)
	at.Index = w.next - 1
	return at, w.replayAll()
}

func (w *restorer) checkEnd() error {
	s := &w.source
	if s.Loss != nil && w.next <= s.Last {
		return w.endEarly()
	}
	if term, _ := w.p.log.Term(s.Last); w.next != s.Last+1 || term != s.Term {
		return fmt.Errorf("the log ends at entry %d, but should end at entry %d of term %d", w.next-1, s.Last, s.Term)
	}
	return nil
}

func (w *restorer) installCheckpoint(body []byte) error {
	p := w.p
	w.next = 1
	if body == nil {
		return nil
	}
	c, err := decodeCheckpoint(body)
	if err != nil {
		return err
	}
	if len(c.shares) > 0 {
		if err := p.store.enableShares(); err != nil {
			return err
		}
	}
	if err := p.checkpoints.install(c, body); err != nil {
		return err
	}
	p.checkpoints.durable[c.index] = true
	w.next = c.index + 1
	return p.applier.load(c)
}

// copyEntry adds one entry of the backup. It skips what the log already has.
func (w *restorer) copyEntry(e segment.Entry, frame []byte) error {
	if e.Last() < w.next {
		return nil
	}
	if e.Index > w.next && w.source.Loss != nil {
		if err := w.bridge(e); err != nil {
			return err
		}
	}
	entry := segment.NewEntry{Index: e.Index, Term: e.Term, Type: e.Type, Data: e.Payload}
	switch {
	case e.Type == segment.Batch:
		entry.Data, entry.Stamped = frame, true
	case e.Index < w.next: // a gap, which began before the checkpoint or in the previous part
		rest, err := w.restOfGap(e)
		if err != nil {
			return err
		}
		entry = rest
	case e.Type == segment.Command && (e.Index > w.source.Mark || w.dependsOnLost(e.Payload)): // rule T8
		if entry.Data = w.rewind(e.Payload); entry.Data == nil {
			entry.Type = segment.Void
		}
	}
	if isSharesEntry(entry) && !w.p.store.sharesEnabled.Load() {
		if err := w.p.store.enableShares(); err != nil {
			return err
		}
	}
	w.pending, w.pendingBytes = append(w.pending, entry), w.pendingBytes+len(frame)
	w.next = e.Last() + 1
	if w.pendingBytes < restoreAppendBytes {
		return nil
	}
	return w.flush()
}

func (w *restorer) restOfGap(e segment.Entry) (segment.NewEntry, error) {
	if err := w.flush(); err != nil {
		return segment.NewEntry{}, err
	}
	gap, err := segment.ParseGap(e)
	if err == nil {
		gap, err = gap.From(w.next, w.p.log.NextOffset())
	}
	if err != nil {
		return segment.NewEntry{}, err
	}
	return gap.Entry(), nil
}

// rewind returns what remains of a command that follows the mark, or nil. Such a command must not settle or delete a
// record, because what was made of that record may be missing from the backup of another partition.
func (w *restorer) rewind(command []byte) []byte {
	if len(command) == 0 {
		return command
	}
	switch command[0] {
	case cmdMachine:
		if r, ok := w.p.o.Machine.(Rewinder); ok {
			if rest := r.Rewind(command[1:]); rest != nil {
				return append([]byte{cmdMachine}, rest...)
			}
		}
		return nil
	case cmdShares, cmdLogStart, cmdHorizon, cmdPurge, cmdUploaded, cmdUntiered, cmdReplaced:
		return nil
	}
	return command
}

// addEnding adds the entries that separate the restored partition from the original: the new configuration, a marker
// for each open transaction, and the commands that forget the original's producers and consumers.
func (w *restorer) addEnding(at *SleepPoint) {
	p := w.p
	add := func(t segment.Type, data []byte) { w.add(at.Term, t, data) }
	add(segment.Configuration, encodeVoters(at.Voters))
	if p.ledger != nil {
		add(segment.Command, append([]byte{cmdMachine}, p.ledger.Recovered()...))
	}
	if f := p.follower(); f != nil && p.mirror.state.phase != mirrorOpen {
		add(segment.Command, append([]byte{cmdMachine}, f.Opened(true)...))
	}
	for _, t := range p.producers.openTxns() {
		// The producers of a mirrored partition belong to the mirror's source.
		commit := p.mirror.state.phase == mirrorOpen && w.source.Commits(t.producerID)
		add(segment.Batch, w.marker(t.producerID, commit))
	}
	if loss := w.source.Loss; loss != nil && len(loss.Tiered) > 0 {
		w.addTieredList(at.Term, loss.Tiered)
	}
	add(segment.Command, []byte{cmdRestored})
}

func (w *restorer) add(term uint64, t segment.Type, data []byte) {
	w.pending = append(w.pending, segment.NewEntry{Index: w.next, Term: term, Type: t, Data: data})
	w.next++
}

// marker returns the batch that ends a producer's open transaction.
func (w *restorer) marker(producerID int64, commit bool) record.Batch {
	st := w.p.producers.get(producerID)
	return record.BuildControl(producerID, st.epoch, w.source.Time.UnixMilli(), commit, max(st.coordinator, 0))
}

// replayAll applies all entries that were added.
func (w *restorer) replayAll() error {
	if err := w.flush(); err != nil || w.next-1 == w.p.applied.Load() {
		return err
	}
	return w.p.applier.replay(w.next - 1)
}

func (w *restorer) flush() error {
	err := w.p.log.Append(w.pending)
	clear(w.pending)
	w.pending, w.pendingBytes = w.pending[:0], 0
	return err
}
