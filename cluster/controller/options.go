package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
)

// Options configures a Controller. The comments of optional fields give their defaults.
type Options struct {
	Dir         string // holds raft.db and snapshots/
	Node        int32
	Incarnation uint64 // of the data dir: 1 to 2^63-1
	Mux         *transport.Mux
	// WasMember is set if the disk already has a cluster ID. An empty log then means that the log was lost.
	WasMember bool

	Timing Timing
	// Voters returns the target number of voters (default 3); an even number is rounded down. VoterTimeout returns how
	// long a voter may be down before it is replaced (default 1 min). Both are called on each use.
	Voters       func() int
	VoterTimeout func() time.Duration
	Logger       *slog.Logger // default: slog.Default

	// ReserveBytes is the disk space that the log preallocates. Default 8 MiB.
	ReserveBytes int64
	// OnStore, if set, is called before each write to the log, and OnVote before each write of the term and the vote.
	// Simulations use them to slow the disk.
	OnStore, OnVote func()

	// Test hooks. The hook elected runs between an election and the first command. The hook firstCommand replaces the
	// result of that command, and the hook forwarded replaces the result of a forwarded proposal.
	elected      func()
	firstCommand func(error) error
	forwarded    func(error) error

	// Admit, if set, may refuse a command of this broker before it is proposed. Its error is a *meta.Error.
	Admit func(ctx context.Context, cmd meta.Command) error

	// Limits, if set, returns the most topics and partitions that the leader lets the cluster have.
	Limits func() meta.Policy

	// Peers, if set, returns brokers that may know the controller. Propose asks them while this broker knows no leader.
	Peers func() []int32
}

// Timing of the controller group.
type Timing struct {
	Heartbeat time.Duration // heartbeat and election timeout; default 1 s, which replaces a dead controller in 1 to 2 s
	Lease     time.Duration // leader lease; default: half of Heartbeat
	Commit    time.Duration // how long followers' images may lag in an idle group; default 50 ms

	SnapshotInterval  time.Duration // how often to check whether a snapshot is due; default 10 s
	SnapshotThreshold uint64        // number of new entries that make a snapshot due; default 4096
	TrailingLogs      uint64        // entries kept before a snapshot; default 4096
}

func (t Timing) withDefaults() Timing {
	t.Heartbeat = cmp.Or(t.Heartbeat, time.Second)
	t.Lease = cmp.Or(t.Lease, t.Heartbeat/2)
	t.Commit = cmp.Or(t.Commit, 50*time.Millisecond)
	t.SnapshotInterval = cmp.Or(t.SnapshotInterval, 10*time.Second)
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

// If a disk's controller log is damaged, the broker rejoins the group as a new member. The generation counts these
// rejoins. It is XORed into the disk's incarnation, starting at bit number generationBit.
const (
	Generations   = 1 << 8
	generationBit = 54
)

// MemberOf returns the member for a disk's incarnation and a generation. In generation 0, the member's incarnation
// equals the disk's.
func MemberOf(node int32, disk uint64, generation uint8) Member {
	return Member{Node: node, Incarnation: disk ^ uint64(generation)<<generationBit}
}

// OnDisk reports whether the member is any generation of the disk with the given incarnation.
func (m Member) OnDisk(incarnation uint64) bool {
	return (m.Incarnation^incarnation)&(1<<generationBit-1) == 0
}

// generation returns the member's generation, given its disk's incarnation.
func (m Member) generation(disk uint64) uint64 { return (m.Incarnation ^ disk) >> generationBit }

// GenerationOn returns the member's generation, or 0 if it is not on the disk with the given incarnation.
func (m Member) GenerationOn(disk uint64) uint8 {
	if !m.OnDisk(disk) {
		return 0
	}
	return uint8(m.generation(disk))
}

// GenerationIn returns the generation of the member whose log is in dir, or 0 if it is unknown.
func GenerationIn(dir string, disk uint64) uint8 {
	id, err := wasMember(dir)
	if err != nil {
		return 0
	}
	if m, err := parseMember(raft.ServerID(id)); err == nil {
		return m.GenerationOn(disk)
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
