package controller

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/stopwatch"
)

// store is the log and the stable store of the controller group over one bbolt file. Every call that writes has
// synced the file when it returns.
type store struct {
	bolt *raftboltdb.BoltStore
	// write appends entries to bolt. A test may replace it.
	write func([]*raft.Log) error

	// first is called after the first entry is stored, before it is acknowledged.
	first func() error
	// snapshot returns the newest snapshot's metadata. It is nil until the snapshot store is open.
	snapshot func() *raft.SnapshotMeta
	// onStore, if set, is called before each write to the log, and onVote before each write of the term and the vote.
	onStore, onVote func()
	// sendEarly, if set, receives the entries of each append before they are written.
	sendEarly func([]*raft.Log)
	// leads reports whether this member is the Raft leader.
	leads func() bool
	// stop stops the member after an error that Raft cannot handle (safety rule 7).
	stop func(error)

	writing               iolock.Mutex // serializes appends and Raft's concurrent log compaction
	truncated             bool         // the end of the log was truncated since the last append
	firstIndex, lastIndex atomic.Uint64
	recent                recent
	storing               stopwatch.Watch // times the current StoreLogs

	mu       iolock.Mutex // guards the fields below; Raft's vote and heartbeat paths run concurrently
	term     uint64
	hasTerm  bool
	voteTerm uint64 // the term of the vote on disk
	voteCand []byte
	heldTerm uint64 // LastVoteTerm as Raft set it, not yet on disk
	held     bool
	dead     error // set if a term could not be stored
}

// Keys of the stable store. Raft's LastVoteTerm and LastVoteCand are stored together under one key; see Set.
const (
	keyTerm     = "CurrentTerm"
	keyVoteTerm = "LastVoteTerm"
	keyVoteCand = "LastVoteCand"
	keyState    = "State" // see save
	keyWipe     = "Wipe"  // see wipe.go
)

// reserveBytes is the disk space preallocated by default, so that the log stays writable on a full disk (safety rule
// 14).
const reserveBytes = 8 << 20

func openStore(dir string, reserve int64) (*store, error) {
	path := filepath.Join(dir, "raft.db")
	// bbolt grows the file to at least the size of its memory map, so both use the same size.
	// The list of free pages is rebuilt at startup. Storing it would add at least one page to every write.
	options := &bbolt.Options{
		Timeout: time.Second, InitialMmapSize: int(reserve), NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
	}
	buckets := []string{"conf", "logs"} // the buckets that raft-boltdb uses
	if err := votes.Prepare(path, 0o600, options, buckets, func(*bbolt.Tx) error { return nil }); err != nil {
		return nil, fmt.Errorf("open the controller's log %s: %w", path, err)
	}
	dropCache(path)
	b, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
	if err != nil {
		return nil, fmt.Errorf("open the controller's log %s: %w", path, err)
	}
	s := &store{bolt: b, write: b.StoreLogs, stop: func(error) {}, leads: func() bool { return false }}
	// A disk that is already full has no space for the reserve, but the broker must still start.
	if err := votes.Reserve(path, reserve); err != nil && !errors.Is(err, syscall.ENOSPC) {
		return nil, errors.Join(fmt.Errorf("reserve %d bytes for the controller's log %s: %w", reserve, path, err), b.Close())
	}
	// bbolt syncs the file, but not the directory entries that lead to it.
	if err := errors.Join(syncDir(dir), syncDir(filepath.Dir(dir))); err != nil {
		return nil, errors.Join(fmt.Errorf("sync the controller's directory %s: %w", dir, err), b.Close())
	}
	if err := s.load(); err != nil {
		return nil, errors.Join(fmt.Errorf("read the controller's log %s: %w", path, err), b.Close())
	}
	return s, nil
}

// load reads and verifies the term, the vote and all entries. It returns ErrDamaged if any of them is corrupt.
func (s *store) load() (err error) {
	defer func() { // raft-boltdb panics on a key or a number of less than eight bytes
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", votes.ErrDamaged, r)
		}
	}()
	v, err := s.bolt.Get([]byte(keyState))
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound):
	case err != nil:
		return err
	default:
		if v, err = unseal(keyState, v); err != nil {
			return err
		}
		if len(v) < 17 {
			return fmt.Errorf("%w: a term and vote of %d bytes", votes.ErrDamaged, len(v))
		}
		s.term, s.hasTerm, s.voteTerm, s.voteCand = binary.BigEndian.Uint64(v), v[8] == 1, binary.BigEndian.Uint64(v[9:]), v[17:]
	}
	if err := s.bounds(); err != nil {
		return err
	}
	return s.checkLog()
}

// bounds refreshes the cached first and last index.
func (s *store) bounds() error {
	first, err := s.bolt.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.bolt.LastIndex()
	if err != nil {
		return err
	}
	s.firstIndex.Store(first)
	s.lastIndex.Store(last)
	return nil
}

func (s *store) FirstIndex() (uint64, error) { return s.firstIndex.Load(), nil }
func (s *store) LastIndex() (uint64, error)  { return s.lastIndex.Load(), nil }

func (s *store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// GetLog reads an entry. For the last index of the newest snapshot, which may not be in the log, it returns a
// placeholder with the right term. Raft looks up that index to check the first append after it installs a snapshot.
// Without the placeholder, Raft would reject every append and receive the same snapshot forever. The placeholder is
// never replicated, because a leader first reads the preceding entry, which is missing.
func (s *store) GetLog(index uint64, l *raft.Log) error {
	if s.recent.get(index, l) {
		return nil
	}
	err := s.bolt.GetLog(index, l)
	if err == nil {
		// The entry was valid at startup, so the disk has corrupted it. Raft would panic on an error.
		if err := checkEntry(index, l); err != nil {
			s.stop(err)
			runtime.Goexit()
		}
		l.Extensions = nil
		return nil
	}
	if errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
		// A failed member closes the store before Raft has ended, and returning the error would make Raft panic.
		runtime.Goexit()
	}
	if errors.Is(err, raft.ErrLogNotFound) && index > 1 && s.snapshot != nil {
		if m := s.snapshot(); m.Index == index {
			*l = raft.Log{Index: index, Term: m.Term, Type: raft.LogNoop}
			return nil
		}
	}
	return err
}

func (s *store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	s.storing.Begin()
	defer s.storing.End()
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.sendEarly != nil {
		s.sendEarly(logs)
	}
	if s.onStore != nil {
		s.onStore()
	}
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l
		c.Extensions = entrySum(l)
		sealed[i] = &c
	}
	s.recent.forget(logs[0].Index, logs[len(logs)-1].Index)
	if err := s.write(sealed); err != nil {
		err = fmt.Errorf("store the controller's log: %w", err)
		if s.unusableAfter(logs) {
			s.stop(err)
		}
		return err
	}
	s.truncated = false
	if s.lastIndex.Load() == 0 {
		if err := s.first(); err != nil {
			return err
		}
	}
	for _, l := range logs {
		s.recent.put(l)
	}
	s.firstIndex.CompareAndSwap(0, logs[0].Index)
	s.lastIndex.Store(logs[len(logs)-1].Index)
	return nil
}

// unusableAfter reports whether a failure to store logs leaves Raft's state inconsistent with the disk.
func (s *store) unusableAfter(logs []*raft.Log) bool {
	if s.truncated {
		return true // Raft believes that the truncated entries still exist
	}
	if s.leads() && slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }) {
		return true // a leader applies the new configuration even if storing it failed
	}
	// If bbolt wrote the entries but its final sync failed, they are in the file although Raft believes that they are
	// not. Later appends might overwrite some of these entries and leave the rest.
	last, err := s.bolt.LastIndex() // LastIndex fails only on a closed file
	return err == nil && last != s.lastIndex.Load()
}

func (s *store) DeleteRange(first, last uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.recent.forget(first, last)
	if err := s.bolt.DeleteRange(first, last); err != nil {
		return fmt.Errorf("delete %d to %d of the controller's log: %w", first, last, err)
	}
	s.truncated = s.truncated || last >= s.lastIndex.Load()
	return s.bounds()
}

// IsMonotonic makes Raft empty the log after installing a snapshot, so that older entries are never read after the gap.
func (s *store) IsMonotonic() bool { return true }

// termAt is the term of a stored entry.
func (s *store) termAt(index uint64) (uint64, bool) {
	if index == 0 || index < s.firstIndex.Load() || index > s.lastIndex.Load() {
		return 0, false
	}
	var l raft.Log
	if s.recent.get(index, &l) {
		return l.Term, true
	}
	if err := s.bolt.GetLog(index, &l); err != nil || checkEntry(index, &l) != nil {
		return 0, false
	}
	return l.Term, true
}

// SetUint64 stores the term. It only remembers LastVoteTerm, which Set later writes together with the candidate.
func (s *store) SetUint64(key []byte, v uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch string(key) {
	case keyVoteTerm:
		s.heldTerm, s.held = v, true
		return nil
	case keyTerm:
		if s.hasTerm && s.term == v {
			return nil
		}
		if s.hasTerm && v < s.term {
			// The term could decrease only if the heartbeat handler raced with a newer term, and Endpoint.Stable
			// prevents that race. The error would make the handler panic, and the transport recovers from that panic.
			return fmt.Errorf("%w: the controller's, from %d to %d", votes.ErrTermBack, s.term, v)
		}
		if err := s.save(v, true, s.voteTerm, s.voteCand); err != nil {
			// Returning the error would make Raft panic and end the process. No vote is granted after this.
			s.dead = fmt.Errorf("store the controller's term: %w", err)
			s.stop(s.dead)
			return nil
		}
		return nil
	}
	return s.bolt.SetUint64(key, v)
}

// save writes the term and the vote as one value, so that no crash leaves a new term with an old candidate (safety rule
// 2). The caller holds mu.
//
//	"State" -> | term 8 | 1: it was set | term of the vote 8 | candidate's server id | CRC-32C 4 |
func (s *store) save(term uint64, hasTerm bool, voteTerm uint64, cand []byte) error {
	if s.onVote != nil {
		s.onVote()
	}
	v := binary.BigEndian.AppendUint64(nil, term)
	if hasTerm {
		v = append(v, 1)
	} else {
		v = append(v, 0)
	}
	v = append(binary.BigEndian.AppendUint64(v, voteTerm), cand...)
	if err := s.bolt.Set([]byte(keyState), seal(keyState, v)); err != nil {
		return err
	}
	s.term, s.hasTerm, s.voteTerm, s.voteCand = term, hasTerm, voteTerm, bytes.Clone(cand)
	return nil
}

// Set writes a vote: the candidate, together with the vote term that SetUint64 remembered.
func (s *store) Set(key, v []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead != nil {
		return s.dead
	}
	if string(key) != keyVoteCand {
		return s.bolt.Set(key, v)
	}
	term := s.voteTerm
	if s.held {
		term = s.heldTerm
	}
	if term == s.voteTerm && string(v) == string(s.voteCand) {
		s.held = false
		return nil
	}
	if err := s.save(s.term, s.hasTerm, term, v); err != nil {
		return fmt.Errorf("store the controller's vote: %w", err)
	}
	s.held = false
	return nil
}

// Get returns durable values only. A vote term that SetUint64 has only remembered is not visible.
func (s *store) Get(key []byte) ([]byte, error) {
	if string(key) == keyVoteCand {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.voteCand) == 0 {
			return nil, raftboltdb.ErrKeyNotFound
		}
		return append([]byte(nil), s.voteCand...), nil
	}
	return s.bolt.Get(key)
}

func (s *store) GetUint64(key []byte) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch string(key) {
	case keyVoteTerm:
		if len(s.voteCand) == 0 {
			return 0, raftboltdb.ErrKeyNotFound
		}
		return s.voteTerm, nil
	case keyTerm:
		if !s.hasTerm {
			return 0, raftboltdb.ErrKeyNotFound
		}
		return s.term, nil
	}
	return s.bolt.GetUint64(key)
}

// forgetTerm resets the term after an interrupted bootstrap that wrote only the term, because Raft would otherwise
// refuse to bootstrap again. No entry or vote was stored in that term.
func (s *store) forgetTerm() error {
	if !s.hasTerm || s.term == 0 || s.lastIndex.Load() > 0 || len(s.voteCand) > 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.save(0, true, s.voteTerm, s.voteCand); err != nil {
		return fmt.Errorf("reset the term of an incomplete bootstrap: %w", err)
	}
	return nil
}

func (s *store) close() error { return s.bolt.Close() }
