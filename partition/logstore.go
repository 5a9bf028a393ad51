package partition

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/stopwatch"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// logStore writes the log, and is Raft's LogStore. Raft never sees records: GetLog returns only index, term and type,
// and the data of configurations. The transport gets the frames from Group.EncodeEntries.
type logStore struct {
	*env
	replica interface {
		stored(gate ticketGate)
		rejectFrom(t ticket, err error)
	}
	checkpoints *checkpointSet
	group       *Group
	reserve     *Reserve

	mu        iolock.Mutex // serializes changes of the log, and guards the fields in this block
	gate      ticketGate
	truncated bool // a suffix was truncated, and nothing has been stored since (safety rule 7)
	scratch   []segment.NewEntry

	sharesEnabled atomic.Bool               // enableShares has succeeded
	storing       stopwatch.Watch           // times the running StoreLogs
	lastFailure   atomic.Pointer[time.Time] // when an append to the log last failed
	// stalledEntry is the last entry of a write that stalled. Another replica may have been elected during the stall.
	// This replica cannot rule that out until it applies this entry or an entry of a later term.
	stalledEntry atomic.Pointer[raft.Log]
}

// stalled reports whether the running write has taken so long that the followers may elect another leader.
func (s *logStore) stalled() bool { return s.storing.Longer(s.o.Timing.Heartbeat) }

// IsMonotonic tells Raft that the log cannot skip indexes.
func (s *logStore) IsMonotonic() bool { return true }

func (s *logStore) FirstIndex() (uint64, error) { return s.log.FirstIndex(), nil }
func (s *logStore) LastIndex() (uint64, error)  { return s.log.LastIndex(), nil }

// GetLog answers from memory. It also answers for the entry before the first, of which only the term is known.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	term, ok := s.log.Term(index)
	first, last := s.log.FirstIndex(), s.log.LastIndex()
	if !ok || index > last {
		return s.missing(index)
	}
	*l = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
	if index+1 == first {
		return nil
	}
	t, payload, ok := s.log.Type(index)
	if !ok {
		return s.missing(index)
	}
	switch t {
	case segment.Noop:
	case segment.Barrier:
		l.Type = raft.LogBarrier
	case segment.Configuration:
		l.Type, l.Data = raft.LogConfiguration, payload
	case segment.Gap: // only the last entry of a gap is passed to the FSM
		if s.log.EndsGap(index) {
			l.Type = raft.LogCommand
		}
	default:
		l.Type = raft.LogCommand
	}
	return nil
}

// missing returns the error for an entry that the log does not have. If the entry should exist, Raft would panic and
// take down the whole broker. In that case this method stops the group and ends the calling goroutine (safety rule 7).
func (s *logStore) missing(index uint64) error {
	if first, last := s.log.FirstIndex(), s.log.LastIndex(); index >= first && index <= last && first > 0 {
		_, okTerm := s.log.Term(index)
		if _, _, okType := s.log.Type(index); !okTerm || !okType {
			s.life.failStop(fmt.Errorf("%w: entry %d of %d..%d is not known", ErrCorrupt, index, first, last))
			runtime.Goexit()
		}
	}
	return raft.ErrLogNotFound
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends entries. With flush.policy=fsync, or if an entry is a transaction marker, it returns only when they
// are durable. On the leader it accepts proposals only in the order of submission, and stores an empty placeholder
// (segment.Void) for any other proposal (safety rule 15). On a follower it checks the fields that the batch CRC does
// not cover.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	s.storing.Begin()
	defer func() {
		if s.stalled() {
			last := logs[len(logs)-1]
			s.stalledEntry.Store(&raft.Log{Index: last.Index, Term: last.Term})
		}
		s.storing.End()
	}()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.life.failed(); err != nil {
		return err
	}
	entries := s.scratch[:0]
	defer func() {
		clear(entries)
		s.scratch = entries[:0]
	}()
	next := s.log.NextOffset()
	var firstOwn *ticket
	gaps := gapStore{log: s.log, next: s.log.LastIndex() + 1}
	for _, l := range logs {
		if held, err := gaps.stored(l); err != nil {
			s.life.failStop(err)
			return err
		} else if held {
			continue
		}
		if len(l.Extensions) == 1 && kind(l.Extensions[0]) == kindGap {
			e, err := gaps.entry(l, &next)
			if err != nil {
				s.life.failStop(err)
				return err
			}
			entries = append(entries, e)
			continue
		}
		e, t, err := s.frame(l, &next)
		if err != nil {
			s.life.failStop(err)
			return err
		}
		if t != nil && firstOwn == nil {
			firstOwn = t
		}
		gaps.next = l.Index + 1
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil
	}
	if firstOwn == nil && !s.ownRecords() && s.o.DiskReserved.Load() && s.reserve.rejects(entries) {
		return s.storeFailed(errReserved, nil, false)
	}
	conf := slices.ContainsFunc(entries, func(e segment.NewEntry) bool { return e.Type == segment.Configuration })
	if !s.sharesEnabled.Load() && slices.ContainsFunc(entries, isSharesEntry) {
		if err := s.enableShares(); err != nil {
			return s.storeFailed(err, firstOwn, conf)
		}
	}
	err := s.appendToLog(entries, firstOwn != nil && !conf)
	if err == nil && slices.ContainsFunc(entries, isMarker) {
		// The coordinator never resends a marker. If one were lost, the producer's next marker would end this
		// transaction too.
		if err = s.log.Sync(); err != nil {
			s.life.failStop(err) // the entries are appended, so storeFailed must not reject them
		}
	}
	if err != nil {
		return s.storeFailed(err, firstOwn, conf)
	}
	s.truncated = false
	if conf {
		s.group.hasConf.Store(true)
	}
	if firstOwn != nil {
		s.replica.stored(s.gate)
	}
	return nil
}

// isClientBatch reports whether an entry is a batch other than a transaction marker.
func isClientBatch(e segment.NewEntry) bool { return e.Type == segment.Batch && !isMarker(e) }

func isMarker(e segment.NewEntry) bool {
	return e.Type == segment.Batch && record.Batch(e.Data).Control()
}

// frame converts a Raft log entry to a segment entry. It also returns the entry's ticket, if it has one, and advances
// *next, the offset of the next record.
func (s *logStore) frame(l *raft.Log, next *int64) (segment.NewEntry, *ticket, error) {
	e := segment.NewEntry{Index: l.Index, Term: l.Term, Data: l.Data}
	if l.Term > 1<<31-1 {
		return e, nil, fmt.Errorf("%w: term %d is too large for a leader epoch", ErrCorrupt, l.Term)
	}
	switch l.Type {
	case raft.LogNoop:
		e.Type = segment.Noop
		return e, nil, nil
	case raft.LogBarrier:
		e.Type = segment.Barrier
		return e, nil, nil
	case raft.LogConfiguration:
		e.Type = segment.Configuration
		return e, nil, nil
	case raft.LogCommand:
	default:
		return e, nil, fmt.Errorf("%w: entry %d is of Raft's type %s", ErrCorrupt, l.Index, l.Type)
	}
	k, t, own := parseExt(l.Extensions)
	if misplaced(k, l.Data, *next) { // rule M1
		s.gate.refuse(t, l.Term)
	}
	if own && !s.gate.admit(t, l.Term) {
		k = kindVoid
	}
	switch k {
	case kindSkip:
		g := skipGap(l)
		e, *next = g.Entry(), g.NextOffset
	case kindBatch, kindCopy:
		b := record.Batch(l.Data)
		if len(b) < record.HeaderSize {
			return e, nil, fmt.Errorf("%w: entry %d is not a batch", ErrCorrupt, l.Index)
		}
		if !own && (b.BaseOffset() != *next || uint64(b.LeaderEpoch()) != l.Term) {
			return e, nil, fmt.Errorf("%w: the leader's entry %d of term %d has offset %d and epoch %d, expected offset %d",
				ErrCorrupt, l.Index, l.Term, b.BaseOffset(), b.LeaderEpoch(), *next)
		}
		e.Type, e.Stamped = segment.Batch, !own
		*next += int64(b.LastOffsetDelta()) + 1
	case kindCommand:
		e.Type = segment.Command
	// Store an empty placeholder for a rejected proposal, for a barrier entry (kindFence), and for an entry that this
	// package did not create.
	default:
		e.Type, e.Data = segment.Void, nil
		if k != kindFence {
			// Raft passes this same Log to the FSM.
			l.Extensions, l.Data = extVoid, nil
		}
	}
	if own {
		return e, &t, nil
	}
	return e, nil, nil
}

// storeFailed handles an error from appending to the log: it fails the affected proposals, and stops or restarts the
// group if necessary.
func (s *logStore) storeFailed(err error, own *ticket, conf bool) error {
	if !errors.Is(err, errReserved) {
		now := time.Now()
		s.lastFailure.Store(&now)
	}
	// The append was not rolled back, and the followers may have its entries. The next leader may commit them, so no
	// caller may be told that they were rejected (safety rule 26).
	if errors.Is(err, segment.ErrFailed) || errors.Is(err, segment.ErrCorrupt) {
		s.life.failStop(err)
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	answer := ErrStorage
	if errors.Is(err, syscall.ENOSPC) {
		answer = ErrDiskFull
	}
	if own != nil {
		s.gate.void = true
		s.replica.rejectFrom(*own, fmt.Errorf("%w: %w", answer, err))
	}
	switch {
	case s.truncated:
		// The log has rolled this append back, but Raft still believes that the truncated entries exist.
		s.group.requestRestart(restartRequest{why: "a store failed after a truncation"})
	case conf:
		// A leader assumes that its new configuration was stored.
		s.group.requestRestart(restartRequest{why: "a configuration was not stored"})
	}
	return fmt.Errorf("%w: %w", answer, err)
}

// DeleteRange truncates a conflicting suffix. Raft also calls it to compact a prefix. Such calls are ignored, because
// only retention may move the log start (safety rule 19).
func (s *logStore) DeleteRange(lo, hi uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.life.failed(); err != nil {
		return err
	}
	first, last := s.log.FirstIndex(), s.log.LastIndex()
	if lo > hi || lo > last || hi < last {
		return nil
	}
	if lo < first || lo <= s.group.Committed() {
		err := fmt.Errorf("%w: %w: Raft truncates %d..%d of a log %d..%d that is committed to %d",
			ErrCorrupt, ErrOverruled, lo, hi, first, last, s.group.Committed())
		s.life.failStop(err)
		return err
	}
	if err := s.log.TruncateSuffix(lo); err != nil {
		s.life.failStop(err)
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	s.truncated = true
	s.checkpoints.truncated(lo)
	s.group.findConfiguration()
	return nil
}

// roll closes the active segment.
func (s *logStore) roll() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.life.failed(); err != nil {
		return err
	}
	if err := s.log.Roll(); err != nil {
		return s.life.checkWriteError(err)
	}
	return nil
}

// enableShares prepares the data directory and the log for the first command or checkpoint with share group state (rule
// S1).
func (s *logStore) enableShares() error {
	if err := s.o.BeforeShares(); err != nil {
		return err
	}
	s.log.ExpectCommands()
	s.sharesEnabled.Store(true)
	return nil
}
