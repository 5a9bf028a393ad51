// Package datadir stores the identity of a data directory: the broker and the cluster to which it belongs. It also
// locks the directory, and recovers the controller group from the directory of a stopped broker.
package datadir

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// The layout of a data directory:
//
//	<data>/balsa.lock                              held by the running broker; records how it stopped
//	<data>/balsa.meta, balsa.meta.copy             the identity of this disk, twice
//	<data>/history.json                            marks of this disk and others, which reveal an older copy
//	<data>/peers.json                              the last addresses of the other brokers: a hint for gossip
//	<data>/credentials.json                        the secrets with which the broker proves that it belongs
//	<data>/admin/                                  the client configuration of the first administrator
//	<data>/journal/                                small appends of all logs, until the segments are synced
//	<data>/controller/                             the controller group's log, votes and checkpoints
//	<data>/votes.db                                votes and terms of every partition replica
//	<data>/topics/<topic>-<partition>-<replica>/   one partition replica
//	<data>/usage/                                  the use of virtual hosts, by day
//	<data>/temporary/                              what temporary queues cannot keep in memory; removed at each start
const (
	MetaFile       = "balsa.meta"
	MetaCopy       = "balsa.meta.copy"
	LockFile       = "balsa.lock"
	PeersFile      = "peers.json"
	SecretsFile    = "credentials.json"
	AdminDir       = "admin"
	ControllerDir  = "controller"
	VotesFile      = "votes.db"
	ProbeFile      = "balsa.probe"
	JournalDir     = "journal"
	TopicsDir      = "topics"
	TemporaryDir   = "temporary"
	UsageDir       = "usage"
	maxMetaSize    = 1 << 20
	incarnationMax = 1<<54 - 1
)

// Formats of a data directory, as stored in balsa.meta. The format is raised before the first write that an older
// version would mistake for damage, so that the older version refuses to start instead (docs/upgrade.md). A change that
// an operator or a feature level must enable does not raise the format.
//
//	1  no transactions
//	2  checkpoint version 3 and log state version 2 (transactions, compaction); the journal
//	3  ledger commands and state; only once the directory has a queue replica (Held.MarkQueues)
//	4  share group commands and checkpoint version 4; only once a share group has read a replica (Held.MarkShares)
//
// While Recover runs, the directory has a special format with which no broker starts.
const (
	FormatVersion = 2
	QueuesFormat  = 3
	SharesFormat  = 4
	oldestFormat  = 1

	formatRecovers = 1001 // Recover makes this disk's member the only voter of the controller group
	formatJoins    = 1002 // Recover prepares this disk to join the recovered cluster
	withQueues     = 2    // added to formatRecovers or formatJoins if the directory has format 3
	withShares     = 4    // added to formatRecovers or formatJoins if the directory has format 4
)

// Errors of opening a data directory.
var (
	// ErrLocked means that another process uses the data directory.
	ErrLocked = errors.New("cluster: the data directory is used by another process")
	// ErrWrongNode means that the data directory belongs to another node ID.
	ErrWrongNode = errors.New("cluster: the data directory belongs to another node id")
	// ErrWrongCluster means that a peer, or the metadata, has a different cluster ID from this disk.
	ErrWrongCluster = errors.New("cluster: another cluster")
	// ErrFormat means that a newer version wrote the data directory, or that its identity file is damaged.
	ErrFormat = errors.New("cluster: the data directory cannot be read by this version")
	// ErrGone means that the data directory of a running broker was deleted or replaced.
	ErrGone = errors.New("cluster: the data directory is gone")
)

// Identity names the broker and the cluster to which a data directory belongs. A wiped disk gets a new incarnation, so
// the broker never votes under the replica IDs that it used before the wipe (safety rule 1).
type Identity struct {
	Format      int    `json:"format"`
	NodeID      int32  `json:"node_id"`
	Incarnation uint64 `json:"incarnation"`
	ClusterID   string `json:"cluster_id,omitempty"`
	// Generation is incremented each time this disk must rejoin the controller group as a new member.
	Generation uint8  `json:"controller_generation,omitempty"`
	Check      string `json:"check"` // CRC-32C of the other fields; see sum
}

// sum returns the CRC-32C of all fields except Check. Without a checksum, a corrupted digit would make this disk look
// like a different disk, and the cluster would delete its replicas.
func (id Identity) sum() string {
	s := fmt.Sprintf("%d %d %d %q %d", id.Format, id.NodeID, id.Incarnation, id.ClusterID, id.Generation)
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(s), crc32.MakeTable(crc32.Castagnoli)))
}

// recovery returns the recovery in progress (formatRecovers, formatJoins or 0), and the format that the directory has
// after it.
func (id Identity) recovery() (doing, then int) {
	switch id.Format {
	case formatRecovers, formatJoins:
		return id.Format, FormatVersion
	case formatRecovers + withQueues, formatJoins + withQueues:
		return id.Format - withQueues, QueuesFormat
	case formatRecovers + withShares, formatJoins + withShares:
		return id.Format - withShares, SharesFormat
	}
	return 0, id.Format
}

// Member returns this disk's identity in the controller group.
func (id Identity) Member() controller.Member {
	return controller.MemberOf(id.NodeID, id.Incarnation, id.Generation)
}

// Load reads the identity of a data directory, or creates one. It raises an older format to FormatVersion. On return
// the identity is durable.
func Load(fsys vfs.FS, dir string, node int32) (Identity, error) {
	id, err := Read(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		inc, err := newIncarnation()
		if err != nil {
			return Identity{}, err
		}
		id := Identity{Format: FormatVersion, NodeID: node, Incarnation: inc}
		return id, id.Save(fsys, dir)
	}
	if err != nil {
		return Identity{}, err
	}
	if doing, _ := id.recovery(); doing != 0 {
		return Identity{}, fmt.Errorf("%w: `balsa cluster recover` was interrupted on %s: run it again with the "+
			"same flags before the broker is started", ErrFormat, dir)
	}
	if id.NodeID != node {
		return Identity{}, fmt.Errorf("%w: %s is node %d's, --node-id is %d", ErrWrongNode, dir, id.NodeID, node)
	}
	if id.Format < FormatVersion { // must be durable before anything else is written in the new format
		id.Format = FormatVersion
		return id, id.Save(fsys, dir)
	}
	return id, id.ensureCopy(fsys, dir)
}

// ensureCopy rewrites the identity unless both files contain it, because an interrupted Save may have left a different
// identity in the copy. If the copy cannot be written, for example on a full disk, it is removed.
func (id Identity) ensureCopy(fsys vfs.FS, dir string) error {
	says := func(name string) bool {
		kept, err := readIdentityFile(fsys, filepath.Join(dir, name))
		return err == nil && kept == id
	}
	first := says(MetaFile)
	if first && says(MetaCopy) {
		return nil
	}
	err := id.Save(fsys, dir)
	if err == nil || !first {
		return err
	}
	if err := vfs.Remove(fsys, filepath.Join(dir, MetaCopy)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// Read returns the identity of a data directory without changing anything. It falls back to the copy if the first file
// is damaged or missing, and returns fs.ErrNotExist if both are missing.
func Read(fsys vfs.FS, dir string) (Identity, error) {
	name := filepath.Join(dir, MetaFile)
	id, err := readIdentityFile(fsys, name)
	if errors.Is(err, ErrFormat) || errors.Is(err, fs.ErrNotExist) {
		if kept, cerr := readIdentityFile(fsys, filepath.Join(dir, MetaCopy)); !errors.Is(cerr, fs.ErrNotExist) {
			id, err = kept, cerr
		}
	}
	if err != nil {
		return Identity{}, err
	}
	if _, format := id.recovery(); format < oldestFormat || format > SharesFormat {
		return Identity{}, fmt.Errorf("%w: %s has format %d, this version reads %d to %d; a newer version has "+
			"written to it: start that version again",
			ErrFormat, name, id.Format, oldestFormat, SharesFormat)
	}
	return id, nil
}

// readIdentityFile reads one of the two files. The error is ErrFormat if the file is damaged.
func readIdentityFile(fsys vfs.FS, name string) (Identity, error) {
	buf, err := vfs.ReadFile(fsys, name, maxMetaSize)
	if err != nil {
		return Identity{}, fmt.Errorf("cluster: reading %s: %w", name, err)
	}
	var id Identity
	if err := json.Unmarshal(buf, &id); err != nil || id.Incarnation == 0 || id.Check != id.sum() {
		return Identity{}, fmt.Errorf("%w: %s is damaged: it says which broker this is and which cluster the data belongs to. "+
			"Restore the file from a backup, or start the broker with an empty --data-dir to rebuild its replicas "+
			"from the other brokers (those with a replication factor of 1 are lost then)", ErrFormat, name)
	}
	id.Check = ""
	return id, nil
}

// Save writes both files. They are durable on return. A crash in between leaves the old or the new identity, and the next Load makes
// both files equal.
func (id Identity) Save(fsys vfs.FS, dir string) error {
	id.Check = id.sum()
	buf, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	buf = append(buf, '\n')
	for _, name := range []string{MetaCopy, MetaFile} {
		name = filepath.Join(dir, name)
		if err := vfs.WriteFile(fsys, dir, name, buf); err != nil {
			return fmt.Errorf("cluster: writing %s: %w", name, err)
		}
	}
	return nil
}

// newIncarnation returns a random, non-zero 54-bit number. The higher bits are for the generation and for
// transport.ControllerBit.
func newIncarnation() (uint64, error) {
	var b [8]byte
	for {
		if _, err := rand.Read(b[:]); err != nil {
			return 0, fmt.Errorf("cluster: making an incarnation: %w", err)
		}
		if v := binary.LittleEndian.Uint64(b[:]) & incarnationMax; v != 0 {
			return v, nil
		}
	}
}

// WrongCluster returns the error for metadata that belongs to another cluster. The argument have is the disk's cluster
// ID, and got is the metadata's.
func WrongCluster(dir, have, got string) error {
	return fmt.Errorf("%w: the data directory %s belongs to cluster %s, the controller to cluster %s",
		ErrWrongCluster, dir, have, got)
}
