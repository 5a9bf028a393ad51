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

// Going on without the majority of the group, by an operator's word (docs/design/metadata.md). The member does not run.

// Left is what a member that does not run has on its disk.
type Survivor struct {
	Term                uint64 // the highest that it knows
	LastTerm, LastIndex uint64 // of its log
	// Promised is not 0 when the member was being filled anew: what was decided up to that entry may be missing.
	Promised uint64
	Members  []MemberStatus // of the last configuration in its log
	Image    *meta.Image    // all of the log applied, also what it does not know to be committed
}

// ReadSurvivor reads a member's folder, which nothing else may use. fs.ErrNotExist: there is no log. ErrDamaged and others: it cannot be
// gone on from.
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
		last = 0 // the snapshot is ahead of it: see dropBelowSnapshot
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
			l.Image, _, _ = meta.Apply(l.Image, i, c) // one that was refused changes nothing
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

// termMargin is added to the term: one that was lost may have seen a higher one.
const termMargin = 1000

// WriteRecovered makes, in a folder that is not there yet, the state of a group whose only voter is self, with all that left has, under
// another cluster ID. It is one snapshot, at an index and in a term that the old group never had: whoever joins later begins with
// it. Durable on return, but for the folder's name.
func WriteRecovered(dir string, self Member, left *Survivor, clusterID string, logger *slog.Logger) (err error) {
	if err := vfs.OS().MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make the controller's folder: %w", err)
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
	snaps.first = func() error { return nil } // the member file is the caller's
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

// peerNames is all that the snapshot store wants of a transport.
type peerNames struct{ raft.Transport }

func (peerNames) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }

// skips are what the counters of an image skip, see meta.Image.Recovered: beyond all that a lost majority may have given, and below
// 2^50, so that ids stay exact where JSON's numbers are floats.
func skips() (replicas uint64, producerBlocks int64, err error) {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		return 0, 0, fmt.Errorf("skip ids: %w", err)
	}
	replicas = 1<<32 + binary.BigEndian.Uint64(b[:])%(1<<50-1<<32)
	return replicas, int64(1<<32 + binary.BigEndian.Uint64(b[8:])%(1<<40-1<<32)), nil
}

// MarkMember says in the member file beside dir that its log is this member's.
func MarkMember(dir string, m Member) error { return markMember(dir, string(m.ServerID())) }

// SuccessorID makes the ID under which a cluster goes on without the majority of its controller group, from a log that ends with that
// entry. It looks like any other. Whoever knows the old ID sees that it follows from it, and from where (RecoveredFrom):
//
//	| random, 4 bytes | term, 3 bytes | index, 5 bytes | check, 4 bytes |
//
// Term and index are at most what fits, and masked; mask and check are SHA-256 of what stands before, and of the old ID.
func SuccessorID(old string, term, index uint64) (string, error) {
	for {
		b := make([]byte, 4, 16)
		if _, err := rand.Read(b); err != nil {
			return "", fmt.Errorf("make a cluster ID: %w", err)
		}
		end := min(term, maxTerm)<<40 | min(index, maxIndex)
		b = binary.BigEndian.AppendUint64(b, end^binary.BigEndian.Uint64(digest(b, old)))
		b = append(b, digest(b, old)[:4]...)
		if id := base64.RawURLEncoding.EncodeToString(b); id[0] != '-' { // it is given to a flag
			return id, nil
		}
	}
}

const (
	maxTerm  = 1<<24 - 1
	maxIndex = 1<<40 - 1
)

// RecoveredFrom says whether a cluster ID was made by SuccessorID from the old one, and where the log ended from which that cluster went
// on: MaxUint64 stands for more than an ID can say.
func RecoveredFrom(id, old string) (term, index uint64, ok bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(id) // a typing error in the last letter is one, too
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
