package partition

import (
	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// This file restores a log of which the backup has lost parts. The remaining records keep their offsets.

// Loss describes a Source that lacks parts. Its Frames may then skip entries, and may end early.
type Loss struct {
	Checkpoint bool // the checkpoint is lost
	// Tiered replaces the list of objects, because the commands that built it may be lost.
	Tiered []tiered.Object
}

// bridge fills the log up to the entry e, which follows lost entries.
func (w *restorer) bridge(e segment.Entry) error {
	if w.next == 1 && w.source.Loss.Checkpoint {
		index, offset := e.Index-1, e.BaseOffset
		if end := w.tieredEnd(); end > 0 && end < offset && index > 1 {
			index, offset = index-1, end // a gap connects the objects with the local records
		}
		if err := w.replaceCheckpoint(index, e.Term, offset); err != nil || w.next == e.Index {
			return err
		}
	}
	w.bridged = true
	if err := w.abortOpenBefore(e); err != nil || w.next == e.Index {
		return err
	}
	offset := w.p.log.NextOffset()
	gap := segment.GapInfo{
		First: w.next, Last: e.Index - 1, BaseOffset: offset, NextOffset: e.BaseOffset,
		Terms: []segment.TermStart{{Term: e.Term, Index: w.next, Offset: offset}},
	}
	w.pending, w.next = append(w.pending, gap.Entry()), e.Index
	return w.flush()
}

// abortOpenBefore aborts the open transactions, as far as the lost entries before e leave room for markers. Their own
// markers may be lost, and a producer's next marker would then commit aborted records.
func (w *restorer) abortOpenBefore(e segment.Entry) error {
	p := w.p
	if err := w.replayAll(); err != nil {
		return err
	}
	term, _ := p.log.Term(w.next - 1)
	indexes, offsets := int64(e.Index-w.next), e.BaseOffset-p.log.NextOffset()
	if indexes != offsets || term != e.Term {
		indexes-- // the gap needs one
	}
	open := p.producers.openTxns()
	for _, t := range open[:max(min(int64(len(open)), indexes, offsets), 0)] {
		w.add(term, segment.Batch, w.marker(t.producerID, false))
	}
	return w.flush()
}

// tieredEnd returns the offset after the tiered records, or 0.
func (w *restorer) tieredEnd() int64 { return (&tierList{objects: w.source.Loss.Tiered}).end() }

// replaceCheckpoint starts the log after the given entry and at the offset next, without any earlier state.
func (w *restorer) replaceCheckpoint(index, term uint64, next int64) error {
	c := &checkpoint{
		index: index, term: term, next: next, logStart: next,
		confIndex: index, conf: raft.EncodeConfiguration(UnwrittenPoint(w.source.Voters).configuration()),
	}
	if list := w.source.Loss.Tiered; len(list) > 0 {
		c.logStart = min(next, list[0].From)
	}
	if ledger := w.p.ledger; ledger != nil {
		// A ledger skips a batch without messages, and with it all earlier offsets.
		filler := record.BuildFiller(0)
		ledger.Apply(segment.Entry{Type: segment.Batch, Header: filler[:record.HeaderSize], NextOffset: next}, nil)
		c.machine = ledger.Snapshot()
	}
	w.bridged = true
	return w.installCheckpoint(c.encode())
}

// endEarly accepts a log whose last entries are lost.
func (w *restorer) endEarly() error {
	s := &w.source
	s.Commits = func(int64) bool { return false } // the committed transaction may be a later one
	if w.next == 1 && s.Loss.Checkpoint {
		return w.replaceCheckpoint(s.Last, s.Term, w.tieredEnd())
	}
	if end := w.tieredEnd(); end > w.p.log.NextOffset() {
		return w.bridge(segment.Entry{Index: s.Last + 1, Term: s.Term, BaseOffset: end})
	}
	return nil
}

// dependsOnLost reports whether a command may refer to state that a lost entry has created. Without these commands,
// queues and share groups deliver the later records again.
func (w *restorer) dependsOnLost(command []byte) bool {
	return w.bridged && len(command) > 0 && (command[0] == cmdMachine || command[0] == cmdShares)
}

// addTieredList adds the commands that replace the list of objects.
func (w *restorer) addTieredList(term uint64, list []tiered.Object) {
	w.add(term, segment.Command, appendInt64s([]byte{cmdUntiered}, list[0].From))
	w.add(term, segment.Command, tiered.AppendList([]byte{cmdUploaded}, list))
}

// ReadCheckpoint returns the offset that follows a checkpoint, and the snapshot of its state machine.
func ReadCheckpoint(body []byte) (next int64, machine []byte, err error) {
	c, err := decodeCheckpoint(body)
	if err != nil {
		return 0, nil, err
	}
	return c.next, c.machine, nil
}
