package controller

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/internal/raftconf"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// This file recovers a group that has lost its majority, from the files of a stopped member (docs/design/metadata.md).

// Survivor is the state on the disk of a stopped member.
type Survivor struct {
	Term                uint64 // the highest term that it knows
	LastTerm, LastIndex uint64 // the end of the member's log
	// Promised is nonzero if the member was being rebuilt after its log was wiped. Entries up to that index may be
	// missing.
	Promised uint64
	Members  []MemberStatus // the last configuration in the member's log
	Image    *meta.Image    // the result of applying the whole log, including entries that may not be committed
}

// ReadSurvivor reads a member's directory, which must not be in use. It returns fs.ErrNotExist if there is no log.
// After any error the directory cannot be used for a recovery.
func ReadSurvivor(dir string, logger *slog.Logger) (*Survivor, error) {
	if _, err := vfs.OS().Stat(filepath.Join(dir, "raft.db")); err != nil {
		return nil, fmt.Errorf("read the controller's log: %w", err)
	}
	s, err := openStore(dir, reserveBytes)
	if err != nil {
		return nil, err
	}
	l, err := readSurvivor(s, dir, logger)
	return l, errors.Join(err, s.close())
}

func readSurvivor(s *store, dir string, logger *slog.Logger) (*Survivor, error) {
	snaps, err := openSnapshots(dir, logger)
	if err != nil {
		return nil, err
	}
	l := &Survivor{Term: s.term, Image: meta.NewImage()}
	if l.Promised, _, err = readWipe(s); err != nil {
		return nil, err
	}
	var conf raft.Configuration
	newest := snaps.newest()
	if newest.Index > 0 {
		m, r, err := snaps.Open(newest.ID)
		if err != nil {
			return nil, fmt.Errorf("%w: snapshot %s: %w", votes.ErrDamaged, newest.ID, err)
		}
		if l.Image, err = readImage(r); err != nil {
			return nil, err
		}
		l.LastIndex, l.LastTerm, conf = m.Index, m.Term, m.Configuration
	}
	first, last := s.firstIndex.Load(), s.lastIndex.Load()
	if first > newest.Index+1 {
		return nil, fmt.Errorf("%w: the log begins at entry %d, the newest snapshot is of %d", votes.ErrDamaged, first, newest.Index)
	}
	if t, ok := s.termAt(newest.Index); newest.Index > 0 && first != newest.Index+1 && (!ok || t != newest.Term) {
		last = 0 // the snapshot supersedes the log; see dropBelowSnapshot
	}
	for i := newest.Index + 1; i <= last; i++ {
		var e raft.Log
		err := s.bolt.GetLog(i, &e)
		if err == nil {
			err = checkEntry(i, &e)
		}
		if err != nil {
			return nil, fmt.Errorf("read entry %d of the controller's log: %w", i, err)
		}
		switch e.Type {
		case raft.LogCommand:
			c, err := decodeEntry(e.Data)
			if err != nil {
				return nil, fmt.Errorf("entry %d of the controller's log: %w", i, err)
			}
			l.Image, _, _ = meta.Apply(l.Image, i, c) // a rejected command changes nothing
		case raft.LogConfiguration:
			if conf, err = raftconf.Decode(e.Data); err != nil {
				return nil, fmt.Errorf("entry %d of the controller's log: %w", i, err)
			}
		}
		l.LastIndex, l.LastTerm = i, e.Term
	}
	l.Term = max(l.Term, l.LastTerm)
	if l.LastIndex == 0 || l.Image.ClusterID == "" {
		return nil, fmt.Errorf("the controller's log in %s: %w", dir, fs.ErrNotExist)
	}
	for _, srv := range conf.Servers {
		if m, err := parseMember(srv.ID); err == nil {
			l.Members = append(l.Members, MemberStatus{Member: m, Voter: srv.Suffrage == raft.Voter})
		}
	}
	slices.SortFunc(l.Members, func(a, b MemberStatus) int { return cmp.Compare(a.Node, b.Node) })
	return l, nil
}

// termMargin is added to the term, because a lost member may have seen a higher term.
const termMargin = 1000

// WriteRecovered creates the directory of a new controller group whose only voter is self. The group has the survivor's
// metadata under a new cluster ID. Its state is a single snapshot, at an index and term that the old group never
// reached; members that join later start from that snapshot. On return everything is durable, except the directory's
// entry in its parent.
func WriteRecovered(dir string, self Member, left *Survivor, clusterID string, logger *slog.Logger) (err error) {
	if err := vfs.OS().MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make the controller's directory: %w", err)
	}
	s, err := openStore(dir, reserveBytes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	index, term := left.LastIndex+1, left.Term+termMargin
	if err := s.SetUint64([]byte(keyTerm), term); err != nil {
		return err
	}
	if s.dead != nil {
		return s.dead
	}
	snaps, err := openSnapshots(dir, logger)
	if err != nil {
		return err
	}
	snaps.first = func() error { return nil } // the caller writes the member file
	alone := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: self.ServerID(), Address: raft.ServerAddress(self.ServerID())}}}
	sink, err := snaps.Create(1, index, term, alone, index, peerNames{})
	if err != nil {
		return fmt.Errorf("make the controller's snapshot: %w", err)
	}
	replicas, producers, err := skips()
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := (snapshot{left.Image.Recovered(clusterID, index, replicas, producers)}).Persist(sink); err != nil {
		return fmt.Errorf("write the controller's snapshot: %w", err)
	}
	return syncDir(dir)
}

// peerNames is the part of raft.Transport that the snapshot store uses.
type peerNames struct{ raft.Transport }

func (peerNames) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }

// skips returns random increments for the ID counters (see meta.Image.Recovered). They exceed anything that the lost
// majority can have allocated, and stay below 2^50, so that IDs remain exact as JSON floats.
func skips() (replicas uint64, producerBlocks int64, err error) {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		return 0, 0, fmt.Errorf("skip ids: %w", err)
	}
	replicas = 1<<32 + binary.BigEndian.Uint64(b[:])%(1<<50-1<<32)
	return replicas, int64(1<<32 + binary.BigEndian.Uint64(b[8:])%(1<<40-1<<32)), nil
}

// MarkMember writes the member file next to dir.
func MarkMember(dir string, m Member) error { return markMember(dir, string(m.ServerID())) }

// SuccessorID returns the ID of a cluster that is recovered from a log that ends at the given term and index. The ID
// looks random, but RecoveredFrom can use the old ID to verify it and to extract the term and index:
//
//	| random, 4 bytes | term, 3 bytes | index, 5 bytes | check, 4 bytes |
//
// A term or index that is too large is stored as the maximum value. Both are XORed with a mask. The mask and the check
// are each taken from the SHA-256 of the bytes before them and the old ID.
func SuccessorID(old string, term, index uint64) (string, error) {
	for {
		b := make([]byte, 4, 16)
		if _, err := rand.Read(b); err != nil {
			return "", fmt.Errorf("make a cluster ID: %w", err)
		}
		end := min(term, maxTerm)<<40 | min(index, maxIndex)
		b = binary.BigEndian.AppendUint64(b, end^binary.BigEndian.Uint64(digest(b, old)))
		b = append(b, digest(b, old)[:4]...)
		if id := base64.RawURLEncoding.EncodeToString(b); id[0] != '-' { // '-' would look like a command-line flag
			return id, nil
		}
	}
}

const (
	maxTerm  = 1<<24 - 1
	maxIndex = 1<<40 - 1
)

// RecoveredFrom reports whether SuccessorID derived id from old, and returns the end of the log from which the cluster
// was recovered. MaxUint64 means that the value was too large for the ID.
func RecoveredFrom(id, old string) (term, index uint64, ok bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(id) // strict, to detect a typo in the last character
	if err != nil || len(b) != 16 || old == "" || string(b[12:]) != string(digest(b[:12], old)[:4]) {
		return 0, 0, false
	}
	end := binary.BigEndian.Uint64(b[4:]) ^ binary.BigEndian.Uint64(digest(b[:4], old))
	if term, index = end>>40, end&maxIndex; term == maxTerm {
		term = math.MaxUint64
	}
	if index == maxIndex {
		index = math.MaxUint64
	}
	return term, index, true
}

func digest(b []byte, old string) []byte {
	sum := sha256.Sum256(append(slices.Clone(b), old...))
	return sum[:]
}
