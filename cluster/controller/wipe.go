package controller

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// If a member's log provably diverges from the leader's snapshot (safety rule 6), the member is wiped: its log and
// snapshots are deleted. That needs a restart, because Raft caches the last entry. The member records the intent and
// stops, and Open finishes the wipe. The member then neither votes nor starts elections until it has applied the
// snapshot's index.
//
//	"Wipe" -> | index of the snapshot, 8 bytes big endian | wipeAsked or wipeDone, 1 byte | CRC-32C 4 |
const (
	wipeAsked = 0
	wipeDone  = 1
)

var errWiped = errors.New("controller: the log of this member differs from the leader's snapshot; it is emptied at " +
	"the next start and copied from the leader")

func (c *Controller) wipeForSnapshot(lastIndex, lastTerm uint64) error {
	if t, ok := c.store.termAt(lastIndex); !ok || t == lastTerm {
		return fmt.Errorf("controller: nothing proves that the log differs at index %d term %d: not wiped", lastIndex, lastTerm)
	}
	if err := c.store.bolt.Set([]byte(keyWipe), seal(keyWipe, append(binary.BigEndian.AppendUint64(nil, lastIndex), wipeAsked))); err != nil {
		return fmt.Errorf("store the wipe of the controller's log: %w", err)
	}
	c.voteFloor.Store(lastIndex)
	c.fail(errWiped)
	return errWiped
}

// readWipe returns the index that this member must apply before it votes again, or 0 if its log was not wiped. The
// result done is false if the log and snapshots have yet to be deleted.
func readWipe(s *store) (floor uint64, done bool, err error) {
	v, err := s.bolt.Get([]byte(keyWipe))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) || err == nil && len(v) == 0 {
		return 0, true, nil
	}
	if err != nil {
		return 0, false, fmt.Errorf("read the wipe of the controller's log: %w", err)
	}
	if v, err = unseal(keyWipe, v); err != nil {
		return 0, false, err
	}
	if len(v) != 9 {
		return 0, false, fmt.Errorf("controller: a wipe record of %d bytes", len(v))
	}
	return binary.BigEndian.Uint64(v), v[8] == wipeDone, nil
}

// finishWipe deletes the log and the snapshots if wipeForSnapshot requested that before the restart. Open calls it
// before reading anything. It returns the index that this member must apply before it votes again.
func finishWipe(s *store, dir string) (floor uint64, err error) {
	floor, done, err := readWipe(s)
	if done || err != nil {
		return floor, err
	}
	if last := s.lastIndex.Load(); last > 0 {
		if err := s.DeleteRange(s.firstIndex.Load(), last); err != nil {
			return 0, err
		}
	}
	if err := removeSnapshots(dir); err != nil {
		return 0, err
	}
	if err := s.bolt.Set([]byte(keyWipe), seal(keyWipe, append(binary.BigEndian.AppendUint64(nil, floor), wipeDone))); err != nil {
		return 0, fmt.Errorf("finish the wipe of the controller's log: %w", err)
	}
	return floor, nil
}

// mayVote reports whether the member may vote. It must have a Raft configuration (safety rule 1), and if its log was
// wiped, it must have caught up.
func (c *Controller) mayVote() bool {
	if c.store.lastIndex.Load() == 0 && c.snapshots.newest().Index == 0 {
		return false
	}
	floor := c.voteFloor.Load()
	if floor == 0 {
		return true
	}
	r := c.raft.Load()
	if c.failed() != nil || r == nil || r.AppliedIndex() < floor {
		return false
	}
	if err := c.store.bolt.Set([]byte(keyWipe), nil); err != nil {
		return false // retried at the next vote
	}
	c.voteFloor.Store(0)
	return true
}

// memberFile returns the path of the member file, which records that this member's log has had entries. If the file
// exists and the log is empty, the log was lost.
func memberFile(dir string) string { return filepath.Join(dir, "..", "controller.member") }

// wasMember reads the member file.
func wasMember(dir string) (string, error) {
	b, err := os.ReadFile(memberFile(dir))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read the controller's member file: %w", err)
	}
	return string(b), nil
}

// markMember durably writes the member file.
func markMember(dir, id string) error {
	name := memberFile(dir)
	if err := vfs.WriteFile(vfs.OS(), filepath.Dir(name), name, []byte(id)); err != nil {
		return fmt.Errorf("write the controller's member file: %w", err)
	}
	return nil
}

func syncDir(dir string) error { return vfs.OS().SyncDir(dir) }
