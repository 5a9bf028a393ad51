package config

import (
	"slices"
	"strings"
	"time"
)

// Groups of the classic protocol.

func (b *Broker) GroupMinSessionTimeout() time.Duration { return b.ms("group.min.session.timeout.ms") }

func (b *Broker) GroupMaxSessionTimeout() time.Duration { return b.ms("group.max.session.timeout.ms") }

// GroupInitialRebalanceDelay is how long an empty group waits for more members.
func (b *Broker) GroupInitialRebalanceDelay() time.Duration {
	return b.ms("group.initial.rebalance.delay.ms")
}
func (b *Broker) GroupMaxSize() int { return int(b.v.long("group.max.size")) }

// KIP-848 consumer groups. ResolveGroup provides a group's session timeout and heartbeat interval.

// ConsumerGroups reports whether the KIP-848 protocol is enabled.
func (b *Broker) ConsumerGroups() bool {
	return slices.Contains(SplitList(b.v["group.coordinator.rebalance.protocols"]), "consumer")
}
func (b *Broker) ConsumerGroupMaxSize() int { return int(b.v.long("group.consumer.max.size")) }

// StreamsGroups reports whether this broker coordinates streams groups (KIP-1071).
func (b *Broker) StreamsGroups() bool {
	return slices.Contains(SplitList(b.v["group.coordinator.rebalance.protocols"]), "streams")
}

// StreamsGroupMaxSize is the maximum number of members in a streams group.
func (b *Broker) StreamsGroupMaxSize() int { return int(b.v.long("group.streams.max.size")) }

// ConsumerGroupAssignors lists the enabled assignors ("uniform", "range"). The first is the default.
func (b *Broker) ConsumerGroupAssignors() []string {
	return SplitList(b.v["group.consumer.assignors"])
}

// ConsumerGroupUpgrade reports whether a non-empty classic group may be converted to KIP-848. ConsumerGroupDowngrade is
// the reverse.
func (b *Broker) ConsumerGroupUpgrade() bool {
	p := strings.ToLower(b.v["group.consumer.migration.policy"])
	return p == "upgrade" || p == "bidirectional"
}

func (b *Broker) ConsumerGroupDowngrade() bool {
	p := strings.ToLower(b.v["group.consumer.migration.policy"])
	return p == "downgrade" || p == "bidirectional"
}

// Committed offsets.

func (b *Broker) OffsetsTopicPartitions() int32 {
	return int32(b.v.long("offsets.topic.num.partitions"))
}

// OffsetsTopicReplicationFactor is -1 for the cluster's default.
func (b *Broker) OffsetsTopicReplicationFactor() int16 {
	return int16(b.v.long("offsets.topic.replication.factor"))
}
func (b *Broker) OffsetsTopicSegmentBytes() int64 { return b.v.long("offsets.topic.segment.bytes") }

func (b *Broker) OffsetsRetention() time.Duration {
	return time.Duration(b.v.long("offsets.retention.minutes")) * time.Minute
}

// OffsetsLastAsRecordsDo reports whether an offset outlasts OffsetsRetention while a group could continue from it.
func (b *Broker) OffsetsLastAsRecordsDo() bool {
	return b.source["offsets.retention.minutes"] == SourceDefault
}

func (b *Broker) OffsetsRetentionCheckInterval() time.Duration {
	return b.ms("offsets.retention.check.interval.ms")
}

func (b *Broker) OffsetMetadataMaxBytes() int         { return int(b.v.long("offset.metadata.max.bytes")) }
func (b *Broker) OffsetsCommitTimeout() time.Duration { return b.ms("offsets.commit.timeout.ms") }

// Transactions.

func (b *Broker) TransactionMaxTimeout() time.Duration { return b.ms("transaction.max.timeout.ms") }

func (b *Broker) TransactionalIDExpiration() time.Duration {
	return b.ms("transactional.id.expiration.ms")
}

func (b *Broker) TransactionTopicPartitions() int32 {
	return int32(b.v.long("transaction.state.log.num.partitions"))
}

// TransactionTopicReplicationFactor is -1 for the cluster's default.
func (b *Broker) TransactionTopicReplicationFactor() int16 {
	return int16(b.v.long("transaction.state.log.replication.factor"))
}

func (b *Broker) TransactionTopicSegmentBytes() int64 {
	return b.v.long("transaction.state.log.segment.bytes")
}

// TransactionTopicMinInsync is the topic's min.insync.replicas.
func (b *Broker) TransactionTopicMinInsync() int {
	return int(b.v.long("transaction.state.log.min.isr"))
}

// TransactionAbortInterval is how often the coordinator checks for timed-out transactions.
func (b *Broker) TransactionAbortInterval() time.Duration {
	return b.ms("transaction.abort.timed.out.transaction.cleanup.interval.ms")
}

// TransactionalIDExpirationInterval is how often the coordinator checks for expired transactional ids.
func (b *Broker) TransactionalIDExpirationInterval() time.Duration {
	return b.ms("transaction.remove.expired.transaction.cleanup.interval.ms")
}

// VerifyTransactions reports whether a leader verifies with the coordinator that a partition belongs to a transaction
// before it appends the transaction's first record.
func (b *Broker) VerifyTransactions() bool {
	return b.v.bool("transaction.partition.verification.enable")
}

// AddPartitionsRetry returns the backoff and the time limit for retries of adding a partition to a transaction. The
// broker retries while the previous transaction is still completing.
func (b *Broker) AddPartitionsRetry() (pause, limit time.Duration) {
	return b.ms("add.partitions.to.txn.retry.backoff.ms"), b.ms("add.partitions.to.txn.retry.backoff.max.ms")
}

// QuotaWindows returns the number and length of the samples for client quotas.

func (b *Broker) QuotaWindows() (num int, size time.Duration) {
	return int(b.v.long("quota.window.num")), 1000 * b.ms("quota.window.size.seconds")
}

func (b *Broker) ControllerQuotaWindows() (num int, size time.Duration) {
	return int(b.v.long("controller.quota.window.num")), 1000 * b.ms("controller.quota.window.size.seconds")
}
