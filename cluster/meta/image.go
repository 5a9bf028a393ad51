// Package meta is the cluster's metadata: an immutable image, and the commands of the controller's log that turn one
// image into the next. Pure: no clock, no randomness, no I/O.
package meta

import (
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// TopicID is a topic's UUID.
type TopicID [16]byte

// String is the UUID in its usual form.
func (t TopicID) String() string {
	h := hex.EncodeToString(t[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// The ID of a topic that was created automatically is a UUID of version 8, which has a custom meaning. Other topics
// have random UUIDs of version 4.
const (
	uuidVersionByte  = 6
	automaticVersion = 0x80
)

// AsAutomatic returns the ID with the mark of a topic that is created automatically.
func (t TopicID) AsAutomatic() TopicID {
	t[uuidVersionByte] = t[uuidVersionByte]&0x0f | automaticVersion
	return t
}

// IsAutomatic reports whether the ID has the mark of AsAutomatic.
func (t TopicID) IsAutomatic() bool { return t[uuidVersionByte]&0xf0 == automaticVersion }

// TopicIDOf converts an ID that has crossed the network. A malformed ID matches no topic.
func TopicIDOf(b []byte) (id TopicID) {
	if len(b) == len(id) {
		copy(id[:], b)
	}
	return id
}

// Broker is one registered broker. Addresses are those of its last registration.
type Broker struct {
	ID          int32
	Incarnation uint64 // identifies the data directory; a new one means a new disk
	Rack        string
	Version     string
	ClusterAddr string
	Listeners   []Listener
	Fenced      bool // the controller considers the broker down
	// Drained and Leaving are set by an operator, and a registration does not change them. A drained broker gets no new
	// replicas, and leads only partitions that no other broker can lead. A leaving (decommissioning) broker also gives
	// up its replicas.
	Drained, Leaving bool
	// Features lists what the broker supports. It is empty if the broker registered before features were finalized.
	Features map[string]FeatureRange
}

// Listener is an advertised Kafka address.
type Listener struct {
	Name string
	Host string
	Port int32
}

// Replica identifies one replica of a partition: its broker, an ID that is never reused, and the disk it was created
// on.
type Replica struct {
	Node        int32
	ID          uint64
	Incarnation uint64
}

// String is the replica's Raft address, "<node>/<id>".
func (r Replica) String() string { return fmt.Sprintf("%d/%d", r.Node, r.ID) }

// Partition holds a partition's target replica set. Leadership is not part of the metadata; leaders announce
// themselves.
type Partition struct {
	ID       int32
	Replicas []Replica // preferred leader first
	// Initial lists the voters, with their disks, with which the Raft group bootstraps. Any other replica starts as a
	// learner (safety rule 1). Initial never changes. While Created is set, Initial and Replicas share one array.
	Initial []Replica
	Created bool // Replicas still equals Initial
	// Removing lists replicas that are no longer wanted but may still be in the Raft configuration. Such a replica
	// counts towards the quorum until the leader reports its removal (ReplicasRemoved). Until then it stays listed and
	// must not be deleted. Incarnation 0 marks a lost replica. A replica with the incarnation of an earlier disk is
	// reinstated if that disk returns.
	Removing []Replica
	Epoch    int32 // incremented by each change of Replicas or Recovery
	// Recovery is the recovery in progress (safety rule 13), or nil. Losses counts the completed recoveries, and Loss
	// describes the last one.
	Recovery *Recovery
	Losses   int32
	Loss     *Loss
	// Reassign is the reassignment in progress, or nil.
	Reassign *Reassignment
}

// ReplicationFactor returns the number of replicas. During a reassignment, it is the lower of the old and the new one,
// because only that many replicas vote throughout the move.
func (p *Partition) ReplicationFactor() int {
	if p.Reassign != nil {
		return min(len(p.Replicas), len(p.Reassign.Before))
	}
	return len(p.Replicas)
}

// Reassignment describes a change of a partition's replica set that is in progress. It is immutable.
type Reassignment struct {
	Before []int32  // the original brokers, preferred leader first; a cancellation restores them
	Adding []uint64 // IDs of the new replicas that are not yet reported as voters
}

// Recovery names the replica from whose log a partition is being recovered. It is immutable.
type Recovery struct {
	Replica uint64
	Term    uint64 // term of the new configuration, above every reported term
	Last    LogEnd // the end of the log when it was chosen
	Loss    Loss
}

// LogEnd is the term and index of a log's last entry.
type LogEnd struct{ Term, Index uint64 }

// Before reports whether l is less up to date than o.
func (l LogEnd) Before(o LogEnd) bool {
	return l.Term < o.Term || l.Term == o.Term && l.Index < o.Index
}

// Loss describes the data that a recovery lost. Times are in Unix milliseconds.
type Loss struct {
	Node    int32 // the broker of the replica whose log was chosen
	Replica uint64
	At      int64
	LogEnd  int64 // the first offset that the chosen log lacks
	// Known is the highest offset that is known to have been acknowledged, or -1. The records from LogEnd up to Known
	// are lost.
	Known int64
	// Since limits how much more may have been lost: everything that was acknowledged before this time is in the chosen
	// log. It is 0 if unknown.
	Since int64
	// Unheard is how many replicas did not respond when an operator forced the recovery.
	Unheard int32
}

// InitialReplica reports whether a replica is in Initial.
func (p *Partition) InitialReplica(id uint64) bool {
	return slices.ContainsFunc(p.Initial, func(r Replica) bool { return r.ID == id })
}

// Nodes returns the brokers of Replicas, preferred leader first.
func (p *Partition) Nodes() []int32 {
	nodes := make([]int32, len(p.Replicas))
	for i, r := range p.Replicas {
		nodes[i] = r.Node
	}
	return nodes
}

// Members returns the brokers of Replicas, followed by those of Removing, without duplicates.
func (p *Partition) Members() []int32 {
	nodes := make([]int32, 0, len(p.Replicas)+len(p.Removing))
	for _, set := range [2][]Replica{p.Replicas, p.Removing} {
		for _, r := range set {
			if !slices.Contains(nodes, r.Node) {
				nodes = append(nodes, r.Node)
			}
		}
	}
	return nodes
}

// AddingNodes returns the brokers whose new replicas are not voters yet. It is empty without a reassignment.
func (p *Partition) AddingNodes() []int32 {
	var nodes []int32
	if p.Reassign != nil {
		for _, r := range p.Replicas {
			if slices.Contains(p.Reassign.Adding, r.ID) {
				nodes = append(nodes, r.Node)
			}
		}
	}
	return nodes
}

// RemovingNodes returns the brokers from which a reassignment removes the partition.
func (p *Partition) RemovingNodes() []int32 {
	var nodes []int32
	if p.Reassign != nil {
		for _, r := range p.Removing {
			if _, stays := p.OnNode(r.Node); !stays {
				nodes = append(nodes, r.Node)
			}
		}
	}
	return nodes
}

// OnNode is the partition's replica on a broker.
func (p *Partition) OnNode(node int32) (Replica, bool) {
	for _, r := range p.Replicas {
		if r.Node == node {
			return r, true
		}
	}
	return Replica{}, false
}

// Find returns the replica with this ID from Replicas or Removing.
func (p *Partition) Find(id uint64) (r Replica, removing, ok bool) {
	for _, r := range p.Replicas {
		if r.ID == id {
			return r, false, true
		}
	}
	for _, r := range p.Removing {
		if r.ID == id {
			return r, true, true
		}
	}
	return Replica{}, false, false
}

// Topic is a topic with its configuration overrides and its partitions, which are indexed by ID.
type Topic struct {
	ID       TopicID
	Name     string
	Internal bool
	// DefaultFactor is set if the topic was created with the default replication factor. The controller then adds
	// replicas as the cluster grows (RaiseFactor). A manual change of the factor clears the flag.
	DefaultFactor bool
	Configs       map[string]string
	Partitions    []Partition
	// Queue is parsed from Configs if an AMQP client declared the topic as a queue or stream. Otherwise it is nil.
	Queue *Queue
	// Mirror links the topic to the source topic that it is or was copied from. Otherwise it is nil.
	Mirror *TopicMirror
	// Schema is parsed from Configs when the topic is added to an image, because it is needed for every message.
	Schema config.SchemaRules
}

// Image is one immutable version of the metadata. Images share what did not change, so a topic or broker with the same
// pointer is unchanged. The zero value is an empty image that can be read.
type Image struct {
	Version        uint64 // log index of the last command, even if it was rejected
	ClusterID      string
	Brokers        map[int32]*Broker
	ClusterConfig  map[string]string           // cluster-wide dynamic broker configs
	BrokerConfig   map[int32]map[string]string // per broker
	NextReplicaID  uint64                      // from 1 to below 1<<63; higher IDs belong to the controller group
	NextProducerID int64
	PartitionCount int // over all topics
	Features       Features
	ClientQuotas   *Quotas             // nil: none
	VHosts         map[string]struct{} // without DefaultVHost
	BindingCount   int                 // over all exchanges
	Policies       *Policies           // nil: none
	Users          *Users              // nil: none
	ACLs           *ACLs               // nil: none
	Parameters     *Parameters         // nil: none
	Restore        *Restore            // the running restore or the last one; nil: none
	Retired        []Retired           // the last maxRetired decommissioned disks, oldest first
	Credentials    CredentialPlan

	topics       topicTable
	epochs       epochTable
	mirrors      map[string]*Mirror
	groupConfigs persistent.Sorted[map[string]string]
	exchanges    persistent.Map[QueueName, *Exchange] // omits predeclared exchanges without bindings
	sources      persistent.Map[target, []QueueName]  // the exchanges that have bindings to each target
	tallies      tallies
	unlimited    bool // see Draft.Unlimited

	// removed is the last version that deleted an exchange or a vhost, or removed a binding with Unbind. It is not
	// stored, so a decoded image assumes its own version. See Unchanged.
	removed uint64
}

// Retired is a decommissioned disk. A broker cannot register with it again.
type Retired struct {
	Node        int32
	Incarnation uint64
}

// Draining reports whether a broker is drained or being decommissioned.
func (i *Image) Draining(id int32) bool {
	b := i.Brokers[id]
	return b != nil && b.draining()
}

// OnReplacedDisk reports whether a replica is on a disk other than its broker's current one.
func (i *Image) OnReplacedDisk(r Replica) bool {
	b := i.Brokers[r.Node]
	return b != nil && r.Incarnation != b.Incarnation
}

// LostWithDisk reports whether a partition still lists a replica on a disk that its broker has replaced.
func (i *Image) LostWithDisk(p *Partition, node int32) bool {
	isLost := func(r Replica) bool { return r.Node == node && r.Incarnation != 0 && i.OnReplacedDisk(r) }
	return slices.ContainsFunc(p.Replicas, isLost) || slices.ContainsFunc(p.Removing, isLost)
}

func (b *Broker) draining() bool { return b.Drained || b.Leaving }

// NewImage is the metadata before the first command.
func NewImage() *Image {
	return &Image{
		Brokers:       map[int32]*Broker{},
		ClusterConfig: map[string]string{},
		BrokerConfig:  map[int32]map[string]string{},
		NextReplicaID: 1,
	}
}

// Unfenced reports whether a broker is registered and alive as the controller sees it.
func (i *Image) Unfenced(id int32) bool {
	b := i.Brokers[id]
	return b != nil && !b.Fenced
}

// Lookup finds a partition.
func (i *Image) Lookup(t TopicID, p int32) (*Topic, *Partition, bool) {
	topic := i.TopicByID(t)
	if topic == nil || p < 0 || int(p) >= len(topic.Partitions) {
		return nil, nil, false
	}
	return topic, &topic.Partitions[p], true
}

// PartitionKey identifies a partition. Topic IDs are never reused, so a key never refers to a recreated topic.
type PartitionKey struct {
	Topic     TopicID
	Partition int32
}

// Recovered returns the image with which a cluster restarts, under a new cluster ID, after losing the majority of its
// controller group. The lost members may have allocated replica and producer IDs that must never be reused, so both
// counters skip ahead. The amounts to skip should be random, because the cluster may be recovered twice from different
// members.
func (i *Image) Recovered(clusterID string, version, skipReplicas uint64, skipProducerBlocks int64) *Image {
	next := *i
	next.Version, next.ClusterID = version, clusterID
	next.NextReplicaID += skipReplicas
	next.NextProducerID += skipProducerBlocks * ProducerIDBlock
	return &next
}
