package controller

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/internal/raftlog"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// snapshots wraps Raft's file snapshot store, and tracks the newest snapshot.
type snapshots struct {
	raft.SnapshotStore
	dir   string
	last  atomic.Pointer[raft.SnapshotMeta]
	first func() error // called when a snapshot is complete, before it is acknowledged
	leads func() bool
	stop  func(error) // see Open
}

func openSnapshots(dir string, logger *slog.Logger) (*snapshots, error) {
	if err := checkSnapshots(dir); err != nil {
		return nil, err
	}
	s, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, raftlog.New(logger))
	if err != nil {
		return nil, fmt.Errorf("open the controller's snapshots in %s: %w", dir, err)
	}
	list, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list the controller's snapshots in %s: %w", dir, err)
	}
	for _, m := range list { // Open verifies the CRC of the state
		_, r, err := s.Open(m.ID)
		if err != nil {
			return nil, fmt.Errorf("%w: snapshot %s: %w", votes.ErrDamaged, m.ID, err)
		}
		_ = r.Close()
	}
	w := &snapshots{SnapshotStore: s, dir: dir, leads: func() bool { return false }, stop: func(error) {}}
	w.last.Store(&raft.SnapshotMeta{})
	if len(list) > 0 {
		w.last.Store(list[0])
	}
	return w, nil
}

// newest returns the metadata of the newest complete snapshot, which is zero if there is none.
func (s *snapshots) newest() *raft.SnapshotMeta { return s.last.Load() }

func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	return &sinkDone{SnapshotSink: sink, s: s, meta: raft.SnapshotMeta{ID: sink.ID(), Index: index, Term: term}}, nil
}

// Open opens a snapshot, and stops the member if it is a follower and the snapshot cannot be read. The leader already
// counts a received snapshot as installed and sends the entries that follow it. The member must not apply those entries
// without the snapshot. The next start reads the snapshot again.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, r, err := s.SnapshotStore.Open(id)
	if err != nil && !s.leads() {
		s.stop(fmt.Errorf("open the controller's snapshot %s: %w", id, err))
	}
	return m, r, err
}

// sinkDone completes a snapshot when it is closed. Both the state machine and Raft call Close, and both get the result
// of the first call.
type sinkDone struct {
	raft.SnapshotSink
	s      *snapshots
	meta   raft.SnapshotMeta
	once   sync.Once
	result error
}

func (d *sinkDone) Close() error {
	d.once.Do(func() { d.result = d.complete() })
	return d.result
}

func (d *sinkDone) complete() error {
	err := d.SnapshotSink.Close()
	if err == nil {
		err = sealSnapshot(d.s.dir, d.ID())
	}
	if err == nil {
		err = d.s.first()
	}
	// Delete the failed snapshot. Raft's store would otherwise retain it and delete a complete snapshot instead.
	if err != nil {
		at := filepath.Join(d.s.dir, "snapshots", d.ID())
		return errors.Join(err, os.RemoveAll(at), os.RemoveAll(at+unfinished))
	}
	if d.meta.Index >= d.s.newest().Index {
		d.s.last.Store(&d.meta)
	}
	return nil
}

// Raft's store has a CRC of the state, but no CRC of meta.json, which holds the index and term. So one more file is
// written last:
//
//	meta.sum  | CRC-32C of meta.json, 4 bytes |
//
// A snapshot without this file is incomplete, and was never acknowledged.
const (
	snapshotMeta = "meta.json"
	snapshotSum  = "meta.sum"
	maxSnapMeta  = 16 << 20
	unfinished   = ".tmp" // suffix of a directory that Raft's store was still writing
)

func sealSnapshot(dir, id string) error {
	dir = filepath.Join(dir, "snapshots", id)
	b, err := vfs.ReadFile(vfs.OS(), filepath.Join(dir, snapshotMeta), maxSnapMeta)
	if err == nil {
		err = vfs.WriteFile(vfs.OS(), dir, filepath.Join(dir, snapshotSum), seal(snapshotMeta, b)[len(b):])
	}
	if err != nil {
		return fmt.Errorf("seal the controller's snapshot %s: %w", id, err)
	}
	return nil
}

// checkSnapshots removes incomplete snapshots, and returns ErrDamaged if a snapshot is corrupt.
func checkSnapshots(dir string) error {
	dir = filepath.Join(dir, "snapshots")
	names, err := vfs.OS().ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the controller's snapshots: %w", err)
	}
	for _, d := range names {
		if !d.IsDir() {
			continue
		}
		at := filepath.Join(dir, d.Name())
		sum, err := vfs.ReadFile(vfs.OS(), filepath.Join(at, snapshotSum), 64)
		if errors.Is(err, fs.ErrNotExist) || strings.HasSuffix(d.Name(), unfinished) {
			if err := vfs.OS().RemoveAll(at); err != nil {
				return fmt.Errorf("remove an incomplete snapshot of the controller: %w", err)
			}
			continue
		}
		if err != nil {
			return fmt.Errorf("read the controller's snapshot %s: %w", d.Name(), err)
		}
		b, err := vfs.ReadFile(vfs.OS(), filepath.Join(at, snapshotMeta), maxSnapMeta)
		if err != nil || !bytes.Equal(seal(snapshotMeta, b)[len(b):], sum) {
			return fmt.Errorf("%w: snapshot %s has a bad checksum (%w)", votes.ErrDamaged, d.Name(), errors.Join(err))
		}
	}
	return nil
}

// removeSnapshots durably deletes all snapshots.
func removeSnapshots(dir string) error {
	if err := os.RemoveAll(filepath.Join(dir, "snapshots")); err != nil {
		return fmt.Errorf("remove the controller's snapshots: %w", err)
	}
	return syncDir(dir)
}
