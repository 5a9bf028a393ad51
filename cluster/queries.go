package cluster

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file has the questions that the front ends and services ask of a Node. Most are answered by one of its parts.

// Self is this broker's id.
func (n *Node) Self() int32 { return n.self }

// Process identifies this process among the runs of this broker. It is the Run of the temporary queues declared here.
func (n *Node) Process() uint64 { return n.temporary.Process() }

// Departing reports whether this broker is about to be removed from the cluster, or has been removed. It must then
// refuse the clients that Options.DismissClients closes. A cancelled decommission makes it false again.
func (n *Node) Departing() bool { return n.departure.Begun() }

// HasLeft reports whether the process of another broker has announced its stop, and has not been followed by another.
func (n *Node) HasLeft(id int32) bool { return n.peers.KnownMembers()[id].Left }

// AbsentFor reports whether this broker is the controller, and has found another one down, sick or fenced for at least
// the given time.
func (n *Node) AbsentFor(id int32, d time.Duration) bool { return n.duties.AbsentFor(id, d) }

// Memory returns the broker's memory budget.
func (n *Node) Memory() *memory.Budget { return n.opt.Memory }

// StoredLevel returns how much room a broker has for stored state. A broker that is down holds nobody back.
func (n *Node) StoredLevel(node int32) memory.StoredLevel {
	switch {
	case node == n.self:
		return n.opt.Memory.StoredLevel()
	case n.Alive(node):
		return n.peers.Health().Stored(node)
	default:
		return memory.StoredFits
	}
}

// CheckRoom returns an error that wraps memory.ErrShort unless every broker has room for a new object.
func (n *Node) CheckRoom() error { return n.peers.CheckRoomEverywhere(memory.Short) }

// Remote returns the broker's object store, or nil if it has none.
func (n *Node) Remote() *remote.Client { return n.opt.Remote }

// FormerIDs returns the IDs under which the cluster used its object store before it was recovered, newest first. The
// broker must have an object store.
func (n *Node) FormerIDs(ctx context.Context) (former []string, err error) {
	stored, err := n.opt.Remote.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	for id := n.ClusterID(); ; {
		i := slices.IndexFunc(stored, func(old string) bool {
			_, _, ok := controller.RecoveredFrom(id, old)
			return ok
		})
		if i < 0 {
			return former, nil
		}
		id = stored[i]
		former, stored = append(former, id), slices.Delete(stored, i, i+1)
	}
}

// LeaderLease is how long a partition's leader keeps leading without contact to a majority.
func (n *Node) LeaderLease() time.Duration { return n.timing.Lease }

// Partition returns the local replica of a partition, if that replica exists and is open or sleeps. It does not wake
// the replica, but may have to read its files.
func (n *Node) Partition(t meta.TopicID, p int32) (*partition.Partition, bool) {
	r, ok := n.replicas.Find(meta.PartitionKey{Topic: t, Partition: p})
	if !ok {
		return n.temporary.Find(t, p)
	}
	pt := n.replicas.Load(r)
	if pt == nil {
		return nil, false
	}
	n.sleep.StandIfDue(r, pt)
	return pt, true
}

// ReplicaError returns the reason why the local replica of a partition is not open. It is nil if there is no local
// replica or no error.
func (n *Node) ReplicaError(t meta.TopicID, p int32) error {
	r, ok := n.replicas.Find(meta.PartitionKey{Topic: t, Partition: p})
	if !ok {
		return nil
	}
	return n.replicas.ErrOf(r)
}

// Unwritten reports whether this broker has a replica of a partition that is empty and has not been loaded. Callers
// that walk all partitions can use it to avoid Partition, which would load the replica.
func (n *Node) Unwritten(t meta.TopicID, p int32) bool {
	r, ok := n.replicas.Find(meta.PartitionKey{Topic: t, Partition: p})
	return ok && n.isUnwritten(r)
}

func (n *Node) isUnwritten(r *replica.Local) bool {
	return r.Partition() == nil && n.replicas.StateOf(r).Rest == replica.RestUnwritten
}

// LeadsUnwritten reports whether Unwritten is true, and the replica would lead in the client's epoch if it were loaded.
// An epoch of -1 matches any. The caller can then answer for an empty log in partition.UnwrittenEpoch.
func (n *Node) LeadsUnwritten(t meta.TopicID, p, epoch int32) bool {
	key := meta.PartitionKey{Topic: t, Partition: p}
	r, ok := n.replicas.Find(key)
	if !ok || !n.isUnwritten(r) {
		return false
	}
	n.sleep.SettleIfLeader(r)
	if !r.Stands.Load() || !n.isUnwritten(r) {
		return false
	}
	newest := max(partition.UnwrittenEpoch, n.Image().Appointment(key).Epoch)
	return epoch < 0 || (partition.UnwrittenEpoch <= epoch && epoch <= newest)
}

// WatchUnwritten is LeadsUnwritten for any epoch. It also returns a channel that is closed when the result may have
// changed, which it does before the first record is stored.
func (n *Node) WatchUnwritten(key meta.PartitionKey) (changed <-chan struct{}, leads bool) {
	r, ok := n.replicas.Find(key)
	if !ok || !n.isUnwritten(r) {
		return nil, false
	}
	changed = n.replicas.Changed(r)
	return changed, n.LeadsUnwritten(key.Topic, key.Partition, -1)
}

// Written is Partition, except that it does not load a replica for which Unwritten is true.
func (n *Node) Written(t meta.TopicID, p int32) (*partition.Partition, bool) {
	if n.Unwritten(t, p) {
		return nil, false
	}
	return n.Partition(t, p)
}

// MayLoadUnwritten reports whether the broker has room to load another replica only to wait for its first record.
func (n *Node) MayLoadUnwritten() bool {
	return n.replicas.LoadedUnwritten() < n.opt.Memory.UnwrittenReplicas()
}

// LoadedReplicas yields the local replicas that are open or sleep with their state in memory.
func (n *Node) LoadedReplicas() iter.Seq[*partition.Partition] {
	return func(yield func(*partition.Partition) bool) {
		for _, r := range n.replicas.All() {
			if p := r.Partition(); p != nil && !yield(p) {
				return
			}
		}
	}
}

// ConfirmUnwritten is partition.VerifyLeaders for replicas for which Unwritten has returned true, and does not load
// them. A nil error means that the partition was still empty at that time.
func (n *Node) ConfirmUnwritten(ctx context.Context, keys []meta.PartitionKey) []error {
	img := n.Image()
	answers := make([]<-chan error, len(keys))
	for i, k := range keys {
		r, found := n.replicas.Find(k)
		if _, p, ok := img.Lookup(k.Topic, k.Partition); ok && found && len(p.Initial) > 0 {
			answers[i] = n.sleep.ConfirmTerm(r, partition.UnwrittenPoint(replica.InitialVoters(p)))
		}
	}
	n.sleep.SendQuestions()
	errs := make([]error, len(keys))
	for i, k := range keys {
		if answers[i] == nil {
			errs[i] = sleep.ErrNotConfirmed
			continue
		}
		select {
		case errs[i] = <-answers[i]:
		case <-ctx.Done():
			errs[i] = ctx.Err()
		}
		if errs[i] == nil || n.Unwritten(k.Topic, k.Partition) {
			continue
		}
		// This replica may have been woken since, as the first leader of the partition.
		if p, ok := n.Partition(k.Topic, k.Partition); ok && p.VerifyLeader(ctx) == nil {
			if p.LeadsSince(partition.UnwrittenEpoch) {
				errs[i] = nil
			}
		}
	}
	return errs
}

// localOffsets returns the offsets of a partition that this broker leads.
func (n *Node) localOffsets(k meta.PartitionKey) (_ locate.Offsets, leads bool) {
	if n.LeadsUnwritten(k.Topic, k.Partition, -1) {
		return locate.Offsets{}, true // it is empty, and need not be loaded
	}

	p, ok := n.Partition(k.Topic, k.Partition)
	if !ok {
		return locate.Offsets{}, false
	}
	if _, leading := p.Leading(); !leading {
		return locate.Offsets{}, false
	}
	return locate.Offsets{Start: p.LogStart(), HighWatermark: p.HighWatermark()}, true
}

// UnwrittenQueues lists the partitions of queues for which this broker stands in, and which Unwritten reports.
func (n *Node) UnwrittenQueues() []replica.UnwrittenPartition { return n.replicas.UnwrittenQueues() }

// Sleeping returns the number of local replicas that sleep.
func (n *Node) Sleeping() int { return n.replicas.Sleeping() }

// Awake returns how many replicas on this broker run Raft.
func (n *Node) Awake() int { return n.replicas.Awake() }

// Sleeper returns the part that puts replicas to sleep and wakes them. It is for tests.
func (n *Node) Sleeper() *sleep.Sleeper { return n.sleep }

// Wakes returns how often a local replica has woken since the broker started.
func (n *Node) Wakes() uint64 { return n.sleep.Wakes() }

// TermChecks returns the number of requests with which this broker has verified the leaders of sleeping partitions.
func (n *Node) TermChecks() uint64 { return n.sleep.TermChecks() }

// TemporaryBytes returns how many bytes this broker's temporary queues have in memory and in files.
func (n *Node) TemporaryBytes() (memory, files int64) { return n.temporary.Usage() }

// Damaged is Repairer.Damaged, for the front ends.
func (n *Node) Damaged(node int32) []api.ReplicaFailure { return n.Repair.Damaged(node) }

// ElectPreferred is Balancer.ElectPreferred, for the front ends.
func (n *Node) ElectPreferred(ctx context.Context, t *meta.Topic, part int32) error {
	return n.balancer.ElectPreferred(ctx, t, part)
}

// The following methods are documented on metaclient.Client.

func (n *Node) Image() *meta.Image       { return n.Metadata.Image() }
func (n *Node) Changed() <-chan struct{} { return n.Metadata.Changed() }
func (n *Node) Config() *config.Broker   { return n.Metadata.Config() }
func (n *Node) ClusterID() string        { return n.Metadata.ClusterID() }
func (n *Node) Voters() (ids []int32)    { return n.Metadata.Voters() }

// The following methods are documented on peers.View.

func (n *Node) Controller() int32             { return n.peers.Controller() }
func (n *Node) Alive(id int32) bool           { return n.peers.Alive(id) }
func (n *Node) Broker(id int32) health.Broker { return n.peers.Broker(id) }
func (n *Node) LiveBrokers() []int32          { return n.peers.LiveBrokers() }
func (n *Node) DiskFull(node int32) bool      { return n.peers.DiskFull(node) }
func (n *Node) Disk(node int32) capacity.Disk { return n.peers.Disk(node) }
func (n *Node) Disks() capacity.Disks         { return n.peers.Disks() }
func (n *Node) Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	return n.peers.Call(ctx, node, k, payload)
}

// ErrNotSent is the error of a Call that had no connection to its broker. The request has had no effect.
var ErrNotSent = transport.ErrUnreachable

// CallWith is like Call for a large request, which is built only when it can be sent. See transport.Mux.CallWith.
func (n *Node) CallWith(
	ctx context.Context, node int32, k wire.Kind, size int, build func(dst []byte) ([]byte, error),
) ([]byte, error) {
	return n.mux.CallWith(ctx, node, k, size, build)
}

// RoundTrip returns the network's round trip to a broker, or 0 if it is unknown or the broker is this one.
func (n *Node) RoundTrip(node int32) time.Duration { return n.mux.RoundTrip(node) }

// The following methods are documented on lease.Lease.

func (n *Node) Outdated() bool { return n.Lease.Outdated() }
func (n *Node) Fault() error   { return n.Lease.Fault() }

// The following methods are documented on locate.locator.

func (n *Node) Leader(t meta.TopicID, p int32) (locate.Leader, bool) { return n.locator.Leader(t, p) }

func (n *Node) InSync(t meta.TopicID, p int32) []int32 { return n.locator.InSync(t, p) }

func (n *Node) Leadership(t *meta.Topic, p *meta.Partition) (leader locate.Leader, inSync []int32) {
	return n.locator.Leadership(t, p)
}

func (n *Node) ClientLeader(t *meta.Topic, p *meta.Partition, l locate.Leader) (_ locate.Leader, current bool) {
	return n.locator.ClientLeader(t, p, l)
}
func (n *Node) Asleep(id meta.TopicID, p int32) bool { return n.locator.Asleep(id, p) }
func (n *Node) Offsets(ctx context.Context, parts []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets {
	return n.locator.Offsets(ctx, parts)
}

// The following methods are documented on clock.Clock.

func (n *Node) Clock() (offset time.Duration, distrust error) { return n.clock.Compare() }
func (n *Node) MedianTime() clock.TimeRange                   { return n.clock.MedianTime() }

// NodeWithAdmin is for a consumer whose interface has methods of both a Node and its Admin.
type NodeWithAdmin struct {
	*Node
	*admin.Admin
}

// WithAdmin combines the node with its Admin.
func (n *Node) WithAdmin() NodeWithAdmin { return NodeWithAdmin{n, n.Admin} }
