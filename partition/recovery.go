package partition

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/raftconf"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// Unclean is the error of Open for a replica whose log may lack acknowledged entries at its end (safety rule 13). That
// happens if the machine goes down under flush.policy=replicated, or if the broker's journal is corrupt. The condition
// persists across restarts until Recover is called.
type Unclean struct{ LogPosition LogPosition }

func (u *Unclean) Error() string {
	return fmt.Sprintf("partition: power was lost under flush policy replicated, or the journal was damaged: "+
		"the log ends at entry %d, offset %d, and later entries may be lost",
		u.LogPosition.LastIndex, u.LogPosition.LogEnd)
}

// LogPosition describes how far a replica's log reaches. A recovery compares these to choose the log from which the
// partition continues (safety rule 13).
type LogPosition struct {
	Term                uint64 // the highest term that the replica knows
	LastTerm, LastIndex uint64 // of the last entry in its log
	LogEnd              int64  // offset after the last record
	// Known is the highest high watermark that the replica knows of, or -1. It exceeds LogEnd if the log has lost
	// records.
	Known int64
	// Flushed is a time before which everything that the replica stored was on disk. It is zero if unknown.
	Flushed time.Time
	Voters  []Replica // of the last configuration in its log
}

// checkClean determines whether the log may have lost its last entries in a crash. It saves the result in the identity
// file before anything else is written, because a write to the log would erase the evidence of the crash.
func (in *Integrity) checkClean(voted bool, asleep *SleepPoint) error {
	rec, was := in.log.Recovery(), in.identity
	if in.endsAt(asleep) {
		rec.Clean = true // the replica has acknowledged nothing since it fell asleep
	}
	if voted && !rec.Clean && (was.suspect || rec.Unsynced && !rec.SameBoot) {
		in.identity.unclean = true
	}
	in.identity.suspect = false
	if in.identity == was {
		return nil
	}
	return writeIdentity(in.o.FS, in.o.Dir, in.identity)
}

// storedPosition returns the position of a replica whose log is open but whose Raft group is not running.
func (in *Integrity) storedPosition() LogPosition {
	last := in.log.LastIndex()
	s := LogPosition{LastIndex: last, LogEnd: in.log.NextOffset(), Known: -1}
	if in.marks.file.last.index > 0 {
		s.Known = in.marks.file.last.offset
	}
	s.LastTerm, _ = in.log.Term(last)
	s.Term = s.LastTerm
	if term, err := in.o.Votes.GetUint64([]byte(keyCurrentTerm)); err == nil {
		s.Term = max(s.Term, term)
	}
	if ms := in.marks.file.last.flushed; ms > 0 {
		s.Flushed = time.UnixMilli(ms)
	}
	_, conf := in.log.ConfigurationAt(last)
	if conf == nil { // the configuration was deleted with the start of the log
		if indexes, err := listCheckpoints(in.o.FS, in.o.Dir, checkpointSuffix); err == nil {
			for _, i := range indexes {
				if c, _, err := readCheckpoint(in.o.FS, in.o.Dir, i, checkpointSuffix); err == nil && i <= last {
					conf = c.conf
				}
			}
		}
	}
	if c, err := raftconf.Decode(conf); err == nil && conf != nil {
		s.Voters, _ = split(c)
	}
	return s
}

// ErrLogChanged means that the replica's log has changed since it was chosen: it ends earlier, or has a later term.
var ErrLogChanged = errors.New("partition: the replica's log has changed since it was chosen")

// Recover makes the replica in o.Dir the only voter of its group, after a recovery has chosen its log (safety rule 13).
// It appends a configuration with at least the given term, which must exceed every term that the group has used, and
// saves that term in the vote store. wantTerm and wantIndex identify the log's last entry at the time of the choice.
// The replica must not be open.
//
// On return the change is durable and Open no longer returns *Unclean, but Open still requires current metadata (see
// ErrChosen). Recover is idempotent, so it can be called again after a crash.
func Recover(o Options, term, wantTerm, wantIndex uint64) error {
	p := newPartition(o)
	err := p.integrity.recoverAlone(term, wantTerm, wantIndex)
	if p.log != nil {
		err = errors.Join(err, p.log.Close())
	}
	if err != nil {
		return fmt.Errorf("recover %s-%d in %s: %w", o.Topic, o.ID, o.Dir, err)
	}
	return nil
}

func (in *Integrity) recoverAlone(term, wantTerm, wantIndex uint64) error {
	voted, _, err := participation(in.o)
	if err != nil {
		return err
	}
	if err := in.openLog(voted, nil); err != nil {
		return err
	}
	if in.log.LastIndex() == 0 && wantIndex > 0 && len(in.o.Bootstrap) > 0 && !voted { // it was never written
		if err := in.bootstrap(); err != nil {
			return err
		}
	}
	last := in.log.LastIndex()
	lastTerm, _ := in.log.Term(last)
	alone := encodeVoters([]Replica{in.o.Self})
	command, told, err := in.recoveryCommand(last)
	if err != nil {
		return err
	}
	conf := last // the index of the configuration, if an earlier call has appended it
	if told {
		conf--
	}
	typ, payload, _ := in.log.Type(conf)
	configured := lastTerm >= term && typ == segment.Configuration && bytes.Equal(payload, alone)
	done := configured && (told || command == nil)
	switch {
	case configured:
	case lastTerm >= term, lastTerm < wantTerm, lastTerm == wantTerm && last < wantIndex:
		return fmt.Errorf("%w: its log ends at entry %d of term %d", ErrLogChanged, last, lastTerm)
	}
	if !done {
		// Keep the replica marked as unclean until the recovery is complete, in case a crash interrupts the following
		// writes.
		in.identity.unclean = true
		if err := writeIdentity(in.o.FS, in.o.Dir, in.identity); err != nil {
			return err
		}
		if err := in.forgetBeyond(last); err != nil {
			return err
		}
	}
	now, err := in.o.Votes.GetUint64([]byte(keyCurrentTerm))
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read %s: %w", keyCurrentTerm, err)
	}
	if configured {
		term = lastTerm
	} else if now >= term { // the replica has started an election since it was chosen
		term = now + 1
	}
	if now < term {
		if err := in.o.Votes.SetUint64([]byte(keyCurrentTerm), term); err != nil {
			return fmt.Errorf("save %s: %w", keyCurrentTerm, err)
		}
	}
	var entries []segment.NewEntry
	if !configured {
		last++
		entries = append(entries, segment.NewEntry{Index: last, Term: term, Type: segment.Configuration, Data: alone})
	}
	if !done && command != nil {
		entries = append(entries, segment.NewEntry{Index: last + 1, Term: term, Type: segment.Command, Data: command})
	}
	if err := in.log.Append(entries); err != nil {
		return err
	}
	if err := in.log.Sync(); err != nil {
		return err
	}
	in.identity.unclean, in.identity.emptyOK, in.identity.voteFloor, in.identity.chosen = false, false, 0, true
	return errors.Join(in.log.Close(), writeIdentity(in.o.FS, in.o.Dir, in.identity))
}

// recoveryCommand returns the command that notifies the Ledger of a recovery, or nil if there is no Ledger. The result
// told is true if the command is already the last entry. Recover appends the command directly to the log, so that it
// precedes everything that a new leader logs.
func (in *Integrity) recoveryCommand(last uint64) (command []byte, told bool, err error) {
	if in.ledger == nil {
		return nil, false, nil
	}
	command = append([]byte{cmdMachine}, in.ledger.Recovered()...)
	if last < in.log.FirstIndex() || last == 0 {
		return command, false, nil
	}
	e, err := in.log.Entry(last)
	return command, e.Type == segment.Command && bytes.Equal(e.Payload, command), err
}

// checkChosen returns ErrChosen if Recover has made this replica the only voter and the metadata may be outdated. If
// the replica started, it would lead and accept appends at once, so its log would differ from the log that the recovery
// chose. The recovery would never finish, and the other replicas would stay offline.
func (in *Integrity) checkChosen() error {
	if !in.identity.chosen {
		return nil
	}
	if in.o.OldMetadata {
		return ErrChosen
	}
	in.identity.chosen = false
	return writeIdentity(in.o.FS, in.o.Dir, in.identity)
}

// forgetBeyond removes the high watermark and the checkpoints if they refer to entries after the given index. Those
// entries are lost, and new entries will reuse their indexes.
func (in *Integrity) forgetBeyond(last uint64) error {
	kept := in.marks.file.last
	if term, ok := in.log.Term(kept.index); kept.index > 0 && (!ok || term != kept.term) {
		if err := in.marks.file.reset(); err != nil {
			return err
		}
	}
	indexes, err := listCheckpoints(in.o.FS, in.o.Dir, checkpointSuffix)
	if err != nil {
		return err
	}
	for _, i := range indexes {
		if i <= last {
			continue
		}
		if err := vfs.Remove(in.o.FS, checkpointPath(in.o.Dir, i, checkpointSuffix)); err != nil {
			return err
		}
	}
	return in.o.FS.SyncDir(in.o.Dir)
}
