package api

import (
	"context"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Cluster returns the broker's view of the cluster, without its local replicas.
func (c Client) Cluster(ctx context.Context) (*ClusterStatus, error) {
	return fetch[ClusterStatus](ctx, c, http.MethodGet, "/v1/cluster?local=false", "")
}

// Brokers is like Cluster, but the broker may also omit everything that it would have to count over all partitions.
func (c Client) Brokers(ctx context.Context) (*ClusterStatus, error) {
	return fetch[ClusterStatus](ctx, c, http.MethodGet, "/v1/cluster?local=false&partitions=false", "")
}

// ClusterStatus is one broker's view of the cluster. It is the response of /v1/cluster.
type ClusterStatus struct {
	ClusterID       string             `json:"cluster_id"`
	Broker          int32              `json:"broker"`
	Controller      int32              `json:"controller"` // -1 if there is none
	MetadataVersion uint64             `json:"metadata_version"`
	Brokers         []BrokerStatus     `json:"brokers"`
	Topics          int                `json:"topics"`
	Partitions      int                `json:"partitions"`
	UnderReplicated AffectedPartitions `json:"under_replicated"` // fewer in-sync replicas than replicas
	UnderMinISR     AffectedPartitions `json:"under_min_isr"`    // too few in-sync replicas for acks=all
	Leaderless      AffectedPartitions `json:"leaderless"`
	Offline         AffectedPartitions `json:"offline"`               // no leader, and too few live replicas to elect one
	Reassigning     int                `json:"reassigning"`           // the number of partitions being reassigned
	DataLosses      []LossStatus       `json:"data_losses,omitempty"` // the latest data loss of each partition
	Clock           ClockStatus        `json:"clock"`
	Local           []ReplicaStatus    `json:"local_replicas"`
	// MoreLocal is the number of local replicas that follow those in Local. The parameter offset selects them.
	MoreLocal int `json:"more_local_replicas,omitempty"`
	// Fork says why this broker and another refuse each other, if they have different histories.
	Fork string `json:"fork,omitempty"`
	// Dev is set if the broker runs in balsa dev.
	Dev *DevCluster `json:"dev,omitempty"`
}

// DevCluster describes a cluster of balsa dev.
type DevCluster struct {
	DataDir string `json:"data_dir,omitempty"` // empty if it is the default
}

// ClockStatus compares this broker's wall clock with those of the other brokers.
type ClockStatus struct {
	// OffsetMillis is the median clock of the live brokers minus this broker's clock.
	OffsetMillis int64 `json:"offset_ms"`
	// Suspended is the reason why time-based retention is suspended. It is empty while retention runs.
	Suspended string `json:"retention_suspended,omitempty"`
}

// LossStatus describes a partition that was recovered from one replica's log after too many replicas had lost theirs.
type LossStatus struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Events    int32     `json:"events"`
	At        time.Time `json:"at"`     // the time of the latest data loss
	Broker    int32     `json:"broker"` // the broker whose log was chosen
	RecoveryLoss
}

// BrokerStatus describes one registered broker.
type BrokerStatus struct {
	ID       int32           `json:"id"`
	Alive    bool            `json:"alive"`  // according to gossip on the responding broker
	Fenced   bool            `json:"fenced"` // according to the controller
	Drained  bool            `json:"drained,omitempty"`
	Leaving  bool            `json:"decommissioning,omitempty"`
	Voter    bool            `json:"controller_voter,omitempty"`
	DiskFull bool            `json:"disk_full,omitempty"`
	Rack     string          `json:"rack,omitempty"`
	Version  string          `json:"version,omitempty"`
	Address  string          `json:"cluster_address"`
	Kafka    []meta.Listener `json:"listeners"`
	Replicas int             `json:"replicas"`
	Leads    int             `json:"leads"`
	// EmptyDisk is true if the broker has restarted on an empty disk, and has not joined the cluster with it.
	EmptyDisk bool `json:"empty_disk,omitempty"`
	// Damaged lists up to 1,000 failed replicas that the broker reported. The report may be a few seconds old.
	Damaged []ReplicaFailure `json:"damaged,omitempty"`
	Security
}

// The values of balsa.cluster.security, in the order in which a running cluster enables encryption. Two brokers can
// communicate if their values are at most one step apart.
const (
	SecurityPlain   = "plaintext" // accepts and sends only plaintext
	SecurityAccept  = "accept"    // accepts plaintext and TLS, sends plaintext
	SecuritySend    = "send"      // accepts plaintext and TLS, sends TLS
	SecurityRequire = "require"   // accepts and sends only TLS

	// SecurityUnknown is reported in an encrypted cluster for a broker from which no gossip arrives.
	SecurityUnknown = "unknown"
)

// Security describes how a broker encrypts its traffic with other brokers.
type Security struct {
	// Cluster is the stage at which the broker is, or SecurityUnknown. Empty means plaintext, as in older versions.
	Cluster string `json:"cluster_security,omitempty"`
	// Refused maps a peer to the reason why a connection or gossip with it failed. It covers only failures in the last
	// few seconds that were caused by encryption or certificates. It is set only for the responding broker.
	Refused map[string]string `json:"refused,omitempty"`
	// Automatic is true if the cluster changes the stage of this broker, and Waiting says what keeps it from taking the
	// next step. Both are set only for the responding broker.
	Automatic bool   `json:"cluster_security_automatic,omitempty"`
	Waiting   string `json:"cluster_security_waiting,omitempty"`
}

// ReplicaFailure describes a replica that could not be opened or has stopped.
type ReplicaFailure struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Replica   uint64 `json:"replica"`
	// Damaged is true if the replica must be rebuilt. Otherwise the broker keeps trying to reopen it.
	Damaged bool   `json:"damaged"`
	Reason  string `json:"reason"`
	// NeedsRecovery is true if the replica lost power under flush.policy=replicated and stays out of service until it is
	// recovered (docs/design/repair.md).
	NeedsRecovery bool   `json:"needs_recovery,omitempty"`
	Waits         string `json:"waits,omitempty"` // why the replica has not been rebuilt yet
}

// AffectedPartitions counts the partitions that have a certain problem, and lists a limited number of them.
type AffectedPartitions struct {
	Count int             `json:"count"`
	Named []PartitionInfo `json:"partitions,omitempty"`
}

// PartitionInfo identifies a partition, its leader and its replicas.
type PartitionInfo struct {
	Topic     string  `json:"topic"`
	Internal  bool    `json:"internal,omitempty"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1 if there is none
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
}

// ReplicaStatus describes one replica on the responding broker. Replicas are named "<broker>/<replica id>".
type ReplicaStatus struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// State is the state from partition.Status if the replica is open. Otherwise it is "missing" (not opened yet),
	// "failed" (cannot be opened), "damaged" (must be rebuilt) or "needs-recovery" (lost power).
	State             string   `json:"state"`
	Serving           bool     `json:"serving"`
	Sleeping          bool     `json:"sleeping,omitempty"`
	Epoch             int32    `json:"leader_epoch"`
	Leader            string   `json:"leader,omitempty"`
	FirstIndex        uint64   `json:"first_index"`
	LastIndex         uint64   `json:"last_index"`
	CommitIndex       uint64   `json:"commit_index"`
	LogStart          int64    `json:"log_start"`
	LocalStart        int64    `json:"local_start,omitempty"` // of a tiered partition: the first offset on this broker's disk
	TieredEnd         int64    `json:"tiered_end,omitempty"`  // the offset after the last record in the object store
	LastStable        int64    `json:"last_stable"`
	HighWatermark     int64    `json:"high_watermark"`
	LogEnd            int64    `json:"log_end"`
	SizeBytes         int64    `json:"size_bytes"`
	LastContactMillis int64    `json:"last_contact_ms"`
	Voters            []string `json:"voters"`
	Learners          []string `json:"learners,omitempty"`
	InSync            []string `json:"in_sync,omitempty"` // set on the leader only
	Error             string   `json:"error,omitempty"`
}

// SettingStatus is the effective value of one broker setting. /v1/config returns a list of them.
type SettingStatus struct {
	Name     string  `json:"name"`
	Value    *string `json:"value"` // nil if the setting is unset or secret
	Secret   bool    `json:"secret,omitempty"`
	Source   string  `json:"source"`
	ReadOnly bool    `json:"read_only"`
}

// MetadataStatus is the response of /v1/metadata. It omits dynamic broker settings, quotas and credentials.
type MetadataStatus struct {
	ClusterID string            `json:"cluster_id"`
	Version   uint64            `json:"version"`
	Brokers   []*meta.Broker    `json:"brokers"`
	Topics    []TopicDefinition `json:"topics"`
}

// TopicDefinition is a topic in the metadata.
type TopicDefinition struct {
	Name       string                `json:"name"`
	ID         string                `json:"id"`
	Configs    map[string]string     `json:"configs,omitempty"`
	Partitions []PartitionDefinition `json:"partitions"`
	// DefaultFactor is true if nobody has chosen the replication factor, which then grows with the cluster.
	DefaultFactor bool `json:"default_replication_factor,omitempty"`
}

// PartitionDefinition is a partition in the metadata. Replicas are named "<broker>/<replica id>".
type PartitionDefinition struct {
	Replicas []string `json:"replicas"`
	Removing []string `json:"removing,omitempty"`
	Adding   []int32  `json:"adding,omitempty"` // the brokers that a reassignment adds
	Epoch    int32    `json:"epoch"`
	Losses   int32    `json:"losses,omitempty"`
}
