package partition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// Integrity decides how far the replica's files can be trusted, and repairs them. It checks them when the replica opens
// (this file) and while it runs (scrub.go), records damage (damage.go), empties a log that differs from the leader's
// (wipe.go), and prepares a log that a recovery has chosen (recovery.go).
type Integrity struct {
	*env
	replica interface {
		Applied() uint64
		forgetApplied()
		idle() bool
	}
	checkpoints *checkpointSet
	marks       *markWriter

	unwritten atomic.Bool // the replica has no directory yet

	mu       sync.Mutex // guards identity, once the replica is open
	identity identity
}

// createDirectory creates the directory of a new replica, with its identity file.
func (in *Integrity) createDirectory() error {
	if err := vfs.MakeDir(in.o.FS, in.o.Dir); err != nil {
		return err
	}
	return writeIdentity(in.o.FS, in.o.Dir, in.identity)
}

// createFiles writes the first files of an unwritten replica.
func (in *Integrity) createFiles() error {
	if err := in.createDirectory(); err != nil {
		return err
	}
	if err := in.bootstrap(); err != nil {
		return err
	}
	return in.log.Sync()
}

// openLog opens the identity file, the high watermark file and the log. It finishes any deletion of the log or
// installation of a checkpoint that a crash has interrupted. asleep is the saved sleep point, or nil.
func (in *Integrity) openLog(voted bool, asleep *SleepPoint) error {
	o := in.o
	if err := vfs.MakeDir(o.FS, o.Dir); err != nil {
		return err
	}
	if err := in.checkDamageNote(); err != nil {
		return err
	}
	id, known, err := readIdentity(o.FS, o.Dir)
	if err != nil {
		return err
	}
	switch {
	case known && (id.self != o.Self || id.topicID != o.TopicID || id.partition != o.ID):
		return fmt.Errorf("%w: the directory belongs to replica %s of partition %d", ErrLost, id.self, id.partition)
	case !known && voted:
		return fmt.Errorf("%w: votes without a log", ErrLost)
	case !known:
		id = identity{topicID: o.TopicID, partition: o.ID, self: o.Self, emptyOK: o.Bootstrap == nil}
		if err := writeIdentity(o.FS, o.Dir, id); err != nil {
			return err
		}
	}
	in.identity = id
	if in.marks.file, err = openMark(o.FS, o.Dir); err != nil {
		return err
	}
	if in.log, err = segment.Open(in.segmentOptions(asleep)); err != nil {
		if errors.Is(err, segment.ErrCorrupt) {
			err = fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		return err
	}
	in.records = in.log
	// This check must come first. Any other error closes the log, and the next start would then see a clean shutdown.
	if err := in.checkClean(voted, asleep); err != nil {
		in.log.Abandon()
		return err
	}
	if err := in.finishWipe(); err != nil {
		return err
	}
	return in.checkpoints.finishInstall()
}

func (in *Integrity) segmentOptions(asleep *SleepPoint) segment.Options {
	jitter := rand.Float64()
	durable := uint64(0)
	if in.marks.file.last.durable {
		durable = in.marks.file.last.index
	}
	// The log was durable when the replica fell asleep (rule L3), but perhaps only in a journal that is now damaged.
	if asleep != nil && !in.identity.suspect && !in.identity.unclean {
		durable = max(durable, asleep.Index)
	}
	return segment.Options{
		DurableIndex: durable, BootID: in.o.BootID, ManyCommands: in.ledger != nil,
		FS: in.o.FS, Dir: in.o.Dir, Sync: in.o.Sync, Logger: in.logger, Now: in.o.Now,
		Config: func() segment.Config {
			c := in.o.Config()
			// A busy queue would fill the disk with files that await deletion. One second is still enough to keep
			// appends from waiting for the deletion.
			if in.deletesSettled() {
				c.FileDeleteDelay = min(c.FileDeleteDelay, time.Second)
			}
			// A tiered topic deletes segments to make room for new ones. The delay only keeps appends from waiting.
			if c.Tier.Enabled {
				c.FileDeleteDelay = min(c.FileDeleteDelay, time.Millisecond)
			}
			// A sleeping replica survives a power loss under every flush.policy (rule L3).
			idle := in.replica.idle()
			return segment.Config{
				SegmentBytes: c.SegmentBytes, SegmentAge: segmentAge(c) - time.Duration(jitter*float64(min(c.SegmentJitter, segmentAge(c)))),
				IndexIntervalBytes: c.IndexIntervalBytes, Fsync: c.Fsync || idle, FileDeleteDelay: c.FileDeleteDelay,
				DiskTight: in.o.DiskTight(), Idle: idle,
			}
		},
	}
}

// checkLoss checks the log against the persisted high watermark, the votes and the identity (safety rules 1, 12 and
// 13).
func (in *Integrity) checkLoss(voted, termOne bool) error {
	last, kept := in.log.LastIndex(), in.marks.file.last
	rec := in.log.Recovery()
	lost := ""
	switch term, ok := in.log.Term(kept.index); {
	case kept.index == 0:
	case kept.index > last:
		lost = fmt.Sprintf("the kept high watermark is entry %d, the log ends at %d", kept.index, last)
	case ok && term != kept.term:
		lost = fmt.Sprintf("entry %d was committed in term %d, the log has term %d", kept.index, kept.term, term)
	}
	if lost != "" && (kept.durable || !in.identity.unclean && (rec.Clean || rec.SameBoot)) {
		return fmt.Errorf("%w: %s", ErrCorrupt, lost)
	}
	if last > 0 && !termOne && in.soleVoter() {
		// No other replica can have voted or led, so the log's last term is the group's term.
		term, _ := in.log.Term(last)
		if err := in.o.Votes.SetUint64([]byte(keyCurrentTerm), term); err != nil {
			return fmt.Errorf("restore the term of a single replica: %w", err)
		}
		in.logger.Warn("the votes of this only replica were lost; restored its term from the log", "term", term)
		termOne = true
	}
	if last > 0 && !termOne {
		return fmt.Errorf("%w: a log to entry %d without votes", ErrLost, last)
	}
	if last == 0 && voted && (!in.identity.emptyOK || in.o.VotesLost) {
		return fmt.Errorf("%w: votes without a log", ErrLost)
	}
	if in.identity.unclean {
		return &Unclean{LogPosition: in.storedPosition()}
	}
	return nil
}

// bootstrap stores the initial configuration as entry 1 of term 1, identically on every voter. A crash between saving
// the term and storing the entry is harmless: a replica with term 1 and no log has not taken part in an election.
func (in *Integrity) bootstrap() error {
	if !slices.Contains(in.o.Bootstrap, in.o.Self) {
		return fmt.Errorf("bootstrap: %s is not among the voters", in.o.Self)
	}
	if err := in.o.Votes.SetUint64([]byte(keyCurrentTerm), 1); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	entry := segment.NewEntry{Index: 1, Term: 1, Type: segment.Configuration, Data: encodeVoters(in.o.Bootstrap)}
	if err := in.log.Append([]segment.NewEntry{entry}); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

func (in *Integrity) mayVote() bool {
	in.mu.Lock()
	floor := in.identity.voteFloor
	in.mu.Unlock()
	return in.life.failed() == nil && in.log.LastIndex() >= floor
}

// dropEmptyOK withdraws the permission for an empty log once the log has entries. If it does, the caller must write the
// identity that it returns, after syncing the log.
func (in *Integrity) dropEmptyOK() (id identity, changed bool) {
	last := in.log.LastIndex()
	in.mu.Lock()
	defer in.mu.Unlock()
	changed = in.identity.emptyOK && last >= max(1, in.identity.voteFloor)
	in.identity.emptyOK = in.identity.emptyOK && !changed
	return in.identity, changed
}
