package controller

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/transport"
)

// Options of a Controller. Zero values of the optional ones are replaced by what their comment says.
type Options struct {
	Dir         string // holds raft.db and snapshots/
	Node        int32
	Incarnation uint64 // of the data dir: 1 to 2^63-1
	Mux         *transport.Mux
	// WasMember is set if the disk already has a cluster ID, so that an empty log means a lost one.
	WasMember bool

	Timing Timing
	// Voters returns the target number of voters (default 3); an even number is rounded down. VoterTimeout returns how
	// long a voter may be down before it is replaced (default 1 min). Both are called on each use.
	Voters       func() int
	VoterTimeout func() time.Duration
	Logger       *slog.Logger // default: slog.Default

	// ReserveBytes is the disk space that the log preallocates. Default 8 MiB.
	ReserveBytes int64
	// OnStore, if set, is called before each write to the log. Simulations use it to slow the disk.
	OnStore func()

	// Test hooks. elected runs between an election and the first command. The others replace the result of that
	// command, and of a forwarded proposal.
	elected      func()
	firstCommand func(error) error
	forwarded    func(error) error

	// Peers, if set, returns brokers that may know the controller. Propose asks them while this broker knows no leader.
	Peers func() []int32
}

// Timing of the controller group.
type Timing struct {
	Heartbeat time.Duration // heartbeat and election timeout, 1 s: a dead controller is replaced in 1 to 2 s
	Lease     time.Duration // half the heartbeat timeout
	Commit    time.Duration // 50 ms: how far the followers' images may lag when nothing else happens

	SnapshotInterval  time.Duration // how often to check whether a snapshot is due: 2 min
	SnapshotThreshold uint64        // number of new entries that make a snapshot due: 4096
	TrailingLogs      uint64        // entries kept before a snapshot: 4096
}

func (t Timing) withDefaults() Timing {
	t.Heartbeat = cmp.Or(t.Heartbeat, time.Second)
	t.Lease = cmp.Or(t.Lease, t.Heartbeat/2)
	t.Commit = cmp.Or(t.Commit, 50*time.Millisecond)
	t.SnapshotInterval = cmp.Or(t.SnapshotInterval, 2*time.Minute)
	t.SnapshotThreshold = cmp.Or(t.SnapshotThreshold, 4096)
	t.TrailingLogs = cmp.Or(t.TrailingLogs, 4096)
	return t
}

var (
	// ErrClosed means that the controller was closed.
	ErrClosed = errors.New("controller: closed")
	// ErrNotLeader means that only the leader can serve the request.
	ErrNotLeader = errors.New("controller: not the leader")
	// ErrHasState means that a member with existing state was asked to bootstrap.
	ErrHasState = errors.New("controller: already has state")
	// ErrLost means that this member's log is missing. It must not vote under its old identity.
	ErrLost = errors.New("controller: the log of this member is lost")
)

// Member identifies a member of the controller group by its broker and disk. A new incarnation is a new member.
type Member struct {
	Node        int32
	Incarnation uint64
}

// A disk whose controller log is damaged rejoins as a new member of the next generation. The generation is XORed into
// the disk's incarnation, starting at generationBit.
const (
	Generations   = 1 << 8
	generationBit = 54
)

// MemberOf returns a disk's member in a generation. Generation 0 has the disk's own incarnation.
func MemberOf(node int32, disk uint64, generation uint8) Member {
	return Member{Node: node, Incarnation: disk ^ uint64(generation)<<generationBit}
}

// OnDisk reports whether the member is any generation of the disk with the given incarnation.
func (m Member) OnDisk(incarnation uint64) bool {
	return (m.Incarnation^incarnation)&(1<<generationBit-1) == 0
}

// generation returns the member's generation, given its disk's incarnation.
func (m Member) generation(disk uint64) uint64 { return (m.Incarnation ^ disk) >> generationBit }

// GenerationIn returns the generation of the member whose log is in dir, or 0 if it is unknown.
func GenerationIn(dir string, disk uint64) uint8 {
	id, err := wasMember(dir)
	if err != nil {
		return 0
	}
	if m, err := parseMember(raft.ServerID(id)); err == nil && m.OnDisk(disk) {
		return uint8(m.generation(disk))
	}
	return 0
}

// ReplicaID returns the member's ID in the transport.
func (m Member) ReplicaID() uint64 { return transport.ControllerBit | m.Incarnation }

// ServerID is the member's name and address in Raft, "<node>/<replica id>".
func (m Member) ServerID() raft.ServerID {
	return raft.ServerID(transport.Address(m.Node, m.ReplicaID()))
}

func (m Member) String() string { return fmt.Sprintf("%d (incarnation %016x)", m.Node, m.Incarnation) }

func parseMember(id raft.ServerID) (Member, error) {
	node, replica, err := transport.ParseAddress(raft.ServerAddress(id))
	if err != nil || replica&transport.ControllerBit == 0 {
		return Member{}, fmt.Errorf("controller: %q is not a member's id", id)
	}
	return Member{Node: node, Incarnation: replica &^ transport.ControllerBit}, nil
}

// MemberStatus is a member's entry in the Raft configuration.
type MemberStatus struct {
	Member
	Voter bool
}
