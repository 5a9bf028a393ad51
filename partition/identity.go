package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// ServerID returns the replica's Raft server ID, "<node>/<id>", which is also its Raft address.
func (r Replica) ServerID() raft.ServerID { return raft.ServerID(r.String()) }

// String returns "<node>/<id>".
func (r Replica) String() string {
	return strconv.FormatInt(int64(r.Node), 10) + "/" + strconv.FormatUint(r.ID, 10)
}

// ParseReplica is the inverse of String.
func ParseReplica(s string) (Replica, error) {
	node, id, ok := strings.Cut(s, "/")
	n, err1 := strconv.ParseInt(node, 10, 32)
	i, err2 := strconv.ParseUint(id, 10, 64)
	if !ok || err1 != nil || err2 != nil {
		return Replica{}, fmt.Errorf("partition: %q is not a replica name", s)
	}
	return Replica{Node: int32(n), ID: i}, nil
}

// ReplicaOf is the inverse of ServerID. It is zero if id names no replica.
func ReplicaOf(id raft.ServerID) Replica {
	r, _ := ParseReplica(string(id))
	return r
}

// identity records which replica a directory belongs to, and how far its log can be trusted (safety rule 1). It is
// written before any other file, so that a log that is legitimately empty can be distinguished from a lost one.
//
//	offset size field
//	     0    4 magic "BREP"
//	     4    2 version = 1
//	     6    1 flags: 1 = the log may be empty although the replica has voted (a learner, or a log wiped by rule 6),
//	                   2 = unclean: the log may lack entries that this replica acknowledged (safety rule 13),
//	                   4 = chosen: Recover has made it the only voter, and it has not been opened since,
//	                   8 = suspect: it is unclean unless the log was closed cleanly
//	     7    1 0
//	     8   16 topic id
//	    24    4 partition
//	    28    4 node
//	    32    8 replica id
//	    40    8 vote floor: the replica neither grants nor requests votes until its log reaches this index
//	    48    4 CRC-32C of the above
type identity struct {
	topicID   [16]byte
	partition int32
	self      Replica
	emptyOK   bool
	unclean   bool
	chosen    bool
	suspect   bool
	voteFloor uint64
}

const (
	identityName = "replica"
	identitySize = 52
	identityMax  = 4096
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (i identity) encode() []byte {
	b := make([]byte, 0, identitySize)
	b = append(b, "BREP"...)
	b = binary.BigEndian.AppendUint16(b, 1)
	flags := byte(0)
	for bit, set := range []bool{i.emptyOK, i.unclean, i.chosen, i.suspect} {
		if set {
			flags |= 1 << bit
		}
	}
	b = append(b, flags, 0)
	b = append(b, i.topicID[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(i.partition))
	b = binary.BigEndian.AppendUint32(b, uint32(i.self.Node))
	b = binary.BigEndian.AppendUint64(b, i.self.ID)
	b = binary.BigEndian.AppendUint64(b, i.voteFloor)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeIdentity(b []byte) (i identity, ok bool) {
	if len(b) != identitySize || string(b[:4]) != "BREP" || binary.BigEndian.Uint16(b[4:]) != 1 ||
		crc32.Checksum(b[:48], castagnoli) != binary.BigEndian.Uint32(b[48:]) {
		return identity{}, false
	}
	i.emptyOK, i.unclean, i.chosen, i.suspect = b[6]&1 != 0, b[6]&2 != 0, b[6]&4 != 0, b[6]&8 != 0
	copy(i.topicID[:], b[8:])
	i.partition = int32(binary.BigEndian.Uint32(b[24:]))
	i.self.Node = int32(binary.BigEndian.Uint32(b[28:]))
	i.self.ID = binary.BigEndian.Uint64(b[32:])
	i.voteFloor = binary.BigEndian.Uint64(b[40:])
	return i, true
}

// readIdentity returns ok == false if the file is missing, or was torn by a crash during its first write.
func readIdentity(fsys vfs.FS, dir string) (i identity, ok bool, err error) {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, identityName), identityMax)
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, false, nil
	}
	if err != nil {
		return identity{}, false, fmt.Errorf("read replica identity: %w", err)
	}
	i, ok = decodeIdentity(b)
	return i, ok, nil
}

// writeIdentity writes the identity file durably.
func writeIdentity(fsys vfs.FS, dir string, i identity) error {
	if err := vfs.WriteFile(fsys, dir, filepath.Join(dir, identityName), i.encode()); err != nil {
		return fmt.Errorf("write replica identity: %w", err)
	}
	return nil
}

// MarkSuspect durably records that the log in dir may lack acknowledged entries, because the broker's journal is
// corrupt. Open then returns *Unclean, unless the log was closed cleanly. The replica must not be open.
func MarkSuspect(fsys vfs.FS, dir string) error {
	i, known, err := readIdentity(fsys, dir)
	if err != nil || !known || i.suspect { // without an identity the replica is empty or lost
		return err
	}
	i.suspect = true
	return writeIdentity(fsys, dir, i)
}

// MarkUnclean durably records that the replica in dir may lack acknowledged entries and votes, however it was closed,
// because its disk is an older copy. It no longer sleeps, and Open returns *Unclean. The replica must not be open.
func MarkUnclean(fsys vfs.FS, dir string, votesOf func(replica uint64) raft.StableStore) error {
	i, known, err := readIdentity(fsys, dir)
	if err != nil || !known { // without an identity the replica is empty or lost
		return err
	}

	// A sleeping replica would answer for its group without being opened.
	if votes := votesOf(i.self.ID); SavedSleepPoint(votes) != nil {
		if err := votes.Set([]byte(keyAsleep), []byte{asleepVersion}); err != nil { // too short to be a sleep point
			return fmt.Errorf("forget the sleep point: %w", err)
		}
	}
	i.unclean = true
	return writeIdentity(fsys, dir, i)
}
