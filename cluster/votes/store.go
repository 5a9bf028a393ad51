// Package votes stores the terms and votes of all Raft groups of a broker in one bbolt file. Values are cached in
// memory and written only when they change. Concurrent writes share one transaction.
//
//	bucket "votes":  replica id (8, big-endian) + key  ->  value
//	                 0 + "ForgottenBelow"              ->  see Options.Lost (8)
//	                 0 + "Digest"                      ->  checksum.digest (8), ID of the transaction (8)
//	                 "sum"                             ->  checksum.sum (8), ID of the last transaction (8)
package votes

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/work"
)

var (
	// ErrNotFound is returned for a key that was never set. Raft compares its text.
	ErrNotFound = errors.New("not found")
	// ErrClosed means that the store was closed.
	ErrClosed = errors.New("votes: closed")
	// ErrFailed means that a write has failed. The file's contents are then unknown, so nothing more is written until
	// it is reopened (safety rule 8).
	ErrFailed = errors.New("votes: a write failed earlier")
	// ErrDeleted means that the replica's keys were deleted.
	ErrDeleted = errors.New("votes: replica was deleted")
	// ErrTermBack means that Raft tried to lower a term, which a race between two of its goroutines can cause.
	ErrTermBack = errors.New("votes: a term must not decrease")
)

// Options of a Store. Zero values work.
type Options struct {
	Logger *slog.Logger // nil: none
	// ReserveBytes is the disk space to preallocate, so that votes can be written on a full disk (safety rule 14). The
	// default of 16 MiB is enough for about 50,000 replicas. A negative value disables it.
	ReserveBytes int64
	// LockTimeout is how long to wait for another process to release the file. Default 1 s.
	LockTimeout time.Duration
	// OnFailure is called once, in its own goroutine, when a write has failed.
	OnFailure func(error)
	// OnStore, if set, is called before each transaction. Simulations use it to slow the disk.
	OnStore func()
	// Lost is set if the file should already exist. If the file must be created nevertheless, any replica may have
	// voted; see ForgottenBelow.
	Lost bool
	// Perm of the file. Default 0o600.
	Perm fs.FileMode

	beforeCommit func() error // for tests, to simulate disk failures
}

// Store is an open votes file. It is safe for concurrent use.
type Store struct {
	o     Options
	db    *bolt.DB
	terms atomic.Uint64 // see TermChanges

	mu       sync.Mutex // guards replicas, waiting, closed and err
	replicas map[uint64]*Stable
	sum      checksum // used only by the writer goroutine after Open
	waiting  []*write
	wake     chan struct{} // capacity 1
	closed   bool
	err      error // the first write error, which fails all later writes
	done     chan struct{}
}

// TermChanges returns how often a local replica has entered a later term since the store was opened.
func (s *Store) TermChanges() uint64 { return s.terms.Load() }

// write is a set of keys of one replica that become durable together.
type write struct {
	s      *Stable
	keys   []string
	values [][]byte // one value for each key
	delete bool     // delete all keys of the replica
	done   chan error
}

var bucketName = []byte("votes")

// keyForgotten is stored under replica ID 0, which no replica has.
const keyForgotten = "ForgottenBelow"

// AllForgotten means that the votes of every replica may have been lost. ForgottenBelow returns it after the loss of a
// file, until it is known which replicas were created later.
const AllForgotten uint64 = math.MaxUint64

// Open opens or creates the file at path, whose directory must exist. Only one process can open it at a time. Open
// returns ErrDamaged if the file is corrupt.
func Open(path string, o Options) (*Store, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Logger = loglevel.For(o.Logger, loglevel.Storage)
	o.ReserveBytes = cmp.Or(o.ReserveBytes, 16<<20)
	o.LockTimeout = cmp.Or(o.LockTimeout, time.Second)
	o.Perm = cmp.Or(o.Perm, 0o600)
	db, err := openFile(path, o)
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("votes: open %s: held by another process", path)
	}
	if err != nil {
		return nil, fmt.Errorf("votes: open %s: %w", path, err)
	}
	s := &Store{o: o, db: db, replicas: map[uint64]*Stable{}, wake: make(chan struct{}, 1), done: make(chan struct{})}
	if err := s.load(path); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	go s.writer()
	return s, nil
}

func openFile(path string, o Options) (*bolt.DB, error) {
	options := &bolt.Options{
		Timeout: o.LockTimeout, NoFreelistSync: true, FreelistType: bolt.FreelistMapType,
		InitialMmapSize: int(max(o.ReserveBytes, 1<<20)),
	}
	err := Prepare(path, o.Perm, options, []string{string(bucketName)}, func(tx *bolt.Tx) error {
		b, sum := tx.Bucket(bucketName), checksum{}
		if o.Lost {
			k, v := append(make([]byte, 8), keyForgotten...), binary.BigEndian.AppendUint64(nil, AllForgotten)
			if err := sum.put(b, k, v); err != nil {
				return err
			}
		}
		return sum.store(b)
	})
	if err != nil {
		return nil, err
	}
	return bolt.Open(path, o.Perm, options)
}

func (s *Store) load(path string) error {
	if s.o.ReserveBytes > 0 {
		if err := Reserve(path, s.o.ReserveBytes); err != nil {
			return fmt.Errorf("votes: reserve %d bytes for %s: %w", s.o.ReserveBytes, path, err)
		}
	}
	// Commit a transaction on every start, so that anything an earlier process wrote without a completed sync is synced
	// before it is used (safety rule 8).
	err := s.db.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket(bucketName)
		b.FillPercent = 0.9
		err := b.ForEach(func(k, v []byte) error {
			if bytes.Equal(k, sumKey) {
				return nil
			}
			if len(k) < 8 {
				return fmt.Errorf("%w: key of %d bytes", ErrDamaged, len(k))
			}
			s.sum.add(k, v)
			if bytes.Equal(k, digestKey) {
				return nil
			}
			r := s.replica(binary.BigEndian.Uint64(k))
			r.values[string(k[8:])] = append([]byte(nil), v...)
			if string(k[8:]) == keyCurrentTerm && len(v) == 8 {
				r.highTerm = binary.BigEndian.Uint64(v)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if !s.sum.matches(b) {
			return fmt.Errorf("%w: the checksum of the keys and values does not match", ErrDamaged)
		}
		return s.sum.store(b)
	})
	if err != nil {
		return fmt.Errorf("votes: read %s: %w", path, err)
	}
	// bbolt syncs the file, but not its directory entry.
	if err := vfs.OS().SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("votes: sync the directory of %s: %w", path, err)
	}
	return nil
}

// Replica returns the raft.StableStore of one replica. It always returns the same value for an ID.
func (s *Store) Replica(replicaID uint64) *Stable {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replica(replicaID)
}

func (s *Store) replica(id uint64) *Stable {
	r, ok := s.replicas[id]
	if !ok {
		r = &Stable{s: s, id: id, values: map[string][]byte{}}
		s.replicas[id] = r
	}
	return r
}

// Has reports whether the replica has any durable key.
func (s *Store) Has(replicaID uint64) bool {
	s.mu.Lock()
	r, ok := s.replicas[replicaID]
	s.mu.Unlock()
	if !ok {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.values) > 0
}

// Term returns a replica's durable term, or 0 if it has none.
func (s *Store) Term(replicaID uint64) uint64 {
	s.mu.Lock()
	r := s.replicas[replicaID]
	s.mu.Unlock()
	if r == nil {
		return 0
	}
	term, _ := r.GetUint64([]byte(keyCurrentTerm))
	return term
}

// ForgottenBelow returns the replica ID below which votes may have been lost with an earlier file. It returns 0 if no
// file was lost. After a loss, it returns AllForgotten until SetForgottenBelow is called.
func (s *Store) ForgottenBelow() uint64 {
	id, err := s.Replica(0).GetUint64([]byte(keyForgotten))
	if err != nil {
		return 0
	}
	return id
}

// SetForgottenBelow durably records that no replica with this ID or a higher one existed when the file was lost.
func (s *Store) SetForgottenBelow(id uint64) error {
	return s.Replica(0).SetUint64([]byte(keyForgotten), id)
}

// Delete durably removes all keys of a replica whose group has been shut down. Afterwards, the replica's Stable no
// longer writes anything.
func (s *Store) Delete(replicaID uint64) error {
	r := s.Replica(replicaID)
	r.mu.Lock()
	r.deleted = true
	written := r.submitted || len(r.values) > 0
	r.mu.Unlock()
	if written {
		if err := s.submit(&write{s: r, delete: true}); err != nil {
			return fmt.Errorf("votes: delete replica %d: %w", replicaID, err)
		}
	}
	s.mu.Lock()
	delete(s.replicas, replicaID)
	s.mu.Unlock()
	return nil
}

// submit waits until the write is durable.
func (s *Store) submit(w *write) error {
	w.done = make(chan error, 1)
	s.mu.Lock()
	if err := s.stateLocked(); err != nil {
		s.mu.Unlock()
		return err
	}
	s.waiting = append(s.waiting, w)
	s.mu.Unlock()
	work.Signal(s.wake)
	return <-w.done
}

func (s *Store) stateLocked() error {
	if s.closed {
		return ErrClosed
	}
	return s.err
}

// writer commits all waiting writes in one transaction, and repeats.
func (s *Store) writer() {
	defer close(s.done)
	for range s.wake {
		for {
			s.mu.Lock()
			batch := s.waiting
			s.waiting = nil
			err, closed := s.err, s.closed
			s.mu.Unlock()
			if len(batch) == 0 {
				if closed {
					return
				}
				break
			}
			batch = refuseDeleted(batch)
			if err == nil {
				if err = s.commit(batch); err != nil {
					err = s.fail(err)
				}
			}
			for _, w := range batch {
				if err == nil {
					w.s.committed(w)
				}
				w.done <- err
			}
		}
	}
}

// refuseDeleted fails the writes of replicas that have been deleted, and returns the others.
func refuseDeleted(batch []*write) []*write {
	kept := batch[:0]
	for _, w := range batch {
		w.s.mu.Lock()
		dead := w.s.deleted && !w.delete
		w.s.mu.Unlock()
		if dead {
			w.done <- ErrDeleted
			continue
		}
		kept = append(kept, w)
	}
	return kept
}

func (s *Store) fail(err error) error {
	err = fmt.Errorf("%w: %w", ErrFailed, err)
	s.mu.Lock()
	s.err = err
	s.mu.Unlock()
	s.o.Logger.Error("terms and votes cannot be written any more, no replica of this broker votes", "error", err)
	if s.o.OnFailure != nil {
		go s.o.OnFailure(err)
	}
	return err
}

func (s *Store) commit(batch []*write) error {
	if s.o.OnStore != nil {
		s.o.OnStore()
	}
	return s.db.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket(bucketName)
		for _, w := range batch {
			prefix := binary.BigEndian.AppendUint64(nil, w.s.id)
			if w.delete {
				c := b.Cursor()
				for k, _ := c.Seek(prefix); len(k) >= 8 && binary.BigEndian.Uint64(k) == w.s.id; k, _ = c.Seek(prefix) {
					s.sum.remove(b, k)
					if err := b.Delete(k); err != nil {
						return err
					}
				}
				continue
			}
			for i, k := range w.keys {
				key := append(prefix[:8:8], k...)
				if err := s.sum.put(b, key, w.values[i]); err != nil {
					return err
				}
			}
		}
		if err := s.sum.store(b); err != nil {
			return err
		}
		if s.o.beforeCommit != nil {
			return s.o.beforeCommit()
		}
		return nil
	})
}

// Close finishes the pending writes and closes the file. Later writes fail with ErrClosed.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		<-s.done
		return nil
	}
	s.closed = true
	s.mu.Unlock()
	work.Signal(s.wake)
	<-s.done
	return s.db.Close()
}
