// Package datadir keeps what a data folder says of itself: which broker and which cluster it belongs to. It locks the folder for
// one process, and recovers the controller group on the folder of a broker that is stopped.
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

// The data folder:
//
//	<data>/balsa.lock                              held by the running broker
//	<data>/balsa.meta, balsa.meta.copy             the identity of this disk, twice
//	<data>/peers.json                              the last addresses of the other brokers: a hint for gossip
//	<data>/journal/                                small appends of all logs, until the segments are synced
//	<data>/controller/                             the controller group's log, votes and checkpoints
//	<data>/votes.db                                votes and terms of every partition replica
//	<data>/topics/<topic>-<partition>-<replica>/   one partition replica
const (
	MetaFile       = "balsa.meta"
	MetaCopy       = "balsa.meta.copy"
	lockFile       = "balsa.lock"
	PeersFile      = "peers.json"
	ControllerDir  = "controller"
	VotesFile      = "votes.db"
	JournalDir     = "journal"
	TopicsDir      = "topics"
	maxMetaSize    = 1 << 20
	incarnationMax = 1<<54 - 1
)

// The format of a whole data folder, as balsa.meta has it. Some changes look like damage to older versions. The format is
// raised before the first such write, so that an older version refuses the folder at its start and says why (docs/upgrade.md).
// A change that waits for an operator or for a feature level does not raise it.
//
//	1  before transactions
//	2  checkpoints of version 3, the log's state of version 2 (transactions, compaction); the journal
//	3  ledgers: their commands in the logs, their state in checkpoints. Only folders with a replica of a queue have it (Held.MarkQueues)
//	4  share groups: their commands in the logs, checkpoints of version 4. Only folders with a replica that one has read have it (Held.MarkShares)
//
// A folder on which Recover is at work has a format of its own, so that no version starts on it.
const (
	FormatVersion = 2
	QueuesFormat  = 3
	SharesFormat  = 4
	oldestFormat  = 1

	formatRecovers = 1001 // Recover makes this disk's member the only voter of the controller group
	formatJoins    = 1002 // Recover prepares this disk to join the cluster that went on
	withQueues     = 2    // is added to these two if the folder has format 3
	withShares     = 4    // or this, if it has format 4
)

// Errors of opening a data folder.
var (
	// ErrLocked: another process uses the data folder.
	ErrLocked = errors.New("cluster: the data folder is used by another process")
	// ErrWrongNode: the data folder belongs to another node id.
	ErrWrongNode = errors.New("cluster: the data folder belongs to another node id")
	// ErrWrongCluster: a peer, or the metadata, has another cluster ID than this disk.
	ErrWrongCluster = errors.New("cluster: another cluster")
	// ErrFormat: the data folder was written by a newer Balsa, or its identity file is damaged.
	ErrFormat = errors.New("cluster: the data folder cannot be read by this version")
	// ErrGone: somebody deleted or replaced the data folder of a running broker.
	ErrGone = errors.New("cluster: the data folder is gone")
)

// Identity says which broker and which cluster a data folder belongs to. It is made once per folder. A wiped disk gets another
// incarnation, so it never votes under the replica ids of the old one (safety rule 1).
type Identity struct {
	Format      int    `json:"format"`
	NodeID      int32  `json:"node_id"`
	Incarnation uint64 `json:"incarnation"`
	ClusterID   string `json:"cluster_id,omitempty"`
	// Generation counts the members of the controller group that this disk has been. A damaged controller log starts the next one.
	Generation uint8  `json:"controller_generation,omitempty"`
	Check      string `json:"check"` // CRC-32C of the others, see sum
}

// sum is the CRC-32C of the other fields. Without it a flipped digit would turn this disk into another one, and the cluster
// would delete its replicas.
func (id Identity) sum() string {
	s := fmt.Sprintf("%d %d %d %q %d", id.Format, id.NodeID, id.Incarnation, id.ClusterID, id.Generation)
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(s), crc32.MakeTable(crc32.Castagnoli)))
}

// recovery returns what Recover does on the folder, formatRecovers or formatJoins, and the format that the folder has afterwards. It
// returns 0 and the present format if no recovery is under way.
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

// Member is the name of this disk's member of the controller group.
func (id Identity) Member() controller.Member {
	return controller.MemberOf(id.NodeID, id.Incarnation, id.Generation)
}

// Load reads the identity of a data folder. If the folder has none, Load makes one. It raises an older format to the present
// one. On return both files hold the identity, durably.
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
		return Identity{}, fmt.Errorf("%w: `balsa cluster recover` was interrupted on %s: run it again, as it was, before the broker is started", ErrFormat, dir)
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

// ensureCopy writes the identity again unless both files hold it. A save that was cut short may have left another one in the copy,
// which must not be read later. If the copy cannot be written, as on a full disk, ensureCopy removes it.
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

// Read returns the identity of a data folder and changes nothing. It reads the copy if the first file is damaged or lost. The error
// is fs.ErrNotExist if both are lost.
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
		return Identity{}, fmt.Errorf("%w: %s has format %d, this version reads %d to %d; a newer one has written there: start that one again",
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
			"Put the file back from a copy; or start the broker with an empty --data-dir, and its replicas are made anew from the other brokers (those with a replication factor of 1 are lost then)", ErrFormat, name)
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

// newIncarnation returns a random number that is not 0. It has 54 bits: the generation of the controller's member stands above
// them, and the controller's replica ids set the top bit.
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

// WrongCluster is the error for metadata of cluster got on a disk of cluster have.
func WrongCluster(dir, have, got string) error {
	return fmt.Errorf("%w: the data folder %s belongs to cluster %s, the controller to cluster %s", ErrWrongCluster, dir, have, got)
}
