// Package growth tests that every request that adds stored state is refused before that state stops fitting into memory
// (docs/design/memory.md).
//
// This file classifies the requests of the front ends. Their tests compare it with their own tables, so a new request
// cannot be left out.
package growth

import (
	"slices"
	"strings"
	"testing"
)

// Kind is a kind of stored state. The tests of this package create each kind until it is refused.
type Kind string

// The kinds.
const (
	Topics         Kind = "topics"
	Partitions     Kind = "partitions"
	TopicSettings  Kind = "topic-settings"
	GroupSettings  Kind = "group-settings"
	Queues         Kind = "queues"
	Exchanges      Kind = "exchanges"
	Bindings       Kind = "bindings"
	Policies       Kind = "policies"
	VHosts         Kind = "vhosts"
	Parameters     Kind = "parameters"
	Users          Kind = "users"
	ACLs           Kind = "acls"
	Quotas         Kind = "quotas"
	Offsets        Kind = "offsets"
	ClassicGroups  Kind = "classic-groups"
	ConsumerGroups Kind = "consumer-groups"
	ShareGroups    Kind = "share-groups"
	Transactions   Kind = "transactions"
	Producers      Kind = "producers"
	Schemas        Kind = "schemas"
)

// Requests classifies the requests of one front end. Each string is a list of names, separated by commas.
type Requests struct {
	// Creates has the requests that add state, by the kind whose check they pass.
	Creates map[Kind]string
	// Bounded has those whose state has a limit of its own, or ends with the connection or a timeout.
	Bounded string
	// Other has those that only read, update or delete. HTTP's GET and DELETE need not be listed.
	Other string
}

// Kafka classifies Kafka's APIs.
var Kafka = Requests{
	Creates: map[Kind]string{
		Topics:         "CreateTopics, Metadata",
		Partitions:     "CreatePartitions, AlterPartitionAssignments",
		TopicSettings:  "AlterConfigs",
		GroupSettings:  "IncrementalAlterConfigs",
		Users:          "AlterUserSCRAMCredentials",
		ACLs:           "CreateACLs",
		Quotas:         "AlterClientQuotas",
		Offsets:        "OffsetCommit, TxnOffsetCommit",
		ClassicGroups:  "JoinGroup",
		ConsumerGroups: "ConsumerGroupHeartbeat, StreamsGroupHeartbeat",
		ShareGroups:    "ShareGroupHeartbeat, AlterShareGroupOffsets",
		Transactions:   "InitProducerID",
		Producers:      "Produce",
	},
	Bounded: "Fetch, ShareFetch, SyncGroup, AddPartitionsToTxn, AddOffsetsToTxn, FindCoordinator, WriteTxnMarkers",
	Other: `ApiVersions, SASLHandshake, SASLAuthenticate, ListOffsets, OffsetFetch, OffsetForLeaderEpoch, Heartbeat,
		LeaveGroup, EndTxn, ShareAcknowledge, ElectLeaders, UpdateFeatures, UnregisterBroker, AlterReplicaLogDirs,
		DeleteTopics, DeleteRecords, DeleteACLs, DeleteGroups, OffsetDelete, DeleteShareGroupOffsets,
		DescribeGroups, DescribeACLs, DescribeConfigs, DescribeLogDirs, DescribeClientQuotas, DescribeCluster,
		DescribeUserSCRAMCredentials, DescribeQuorum, DescribeProducers, DescribeTransactions, DescribeTopicPartitions,
		ConsumerGroupDescribe, ShareGroupDescribe, StreamsGroupDescribe, DescribeShareGroupOffsets,
		ListGroups, ListTransactions, ListPartitionReassignments, ListConfigResources,
		CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken, DescribeDelegationToken`,
}

// AMQP classifies the methods of AMQP 0-9-1, without the replies. AMQP 1.0 and ZeroMQ use the same calls of the
// gateway.
var AMQP = Requests{
	Creates: map[Kind]string{
		Queues: "queue.declare", Exchanges: "exchange.declare", Bindings: "queue.bind, exchange.bind",
	},
	Bounded: "connection.open, channel.open, basic.consume, basic.get, basic.publish, tx.select, tx.commit",
	Other: `connection.start, connection.secure, connection.tune, connection.close, connection.blocked,
		connection.unblocked, connection.update-secret, channel.flow, channel.close, access.request, exchange.delete,
		exchange.unbind, queue.unbind, queue.purge, queue.delete, basic.qos, basic.cancel, basic.return, basic.deliver,
		basic.get-empty, basic.ack, basic.reject, basic.nack, basic.recover, basic.recover-async, confirm.select,
		tx.rollback`,
}

// RocketMQ classifies RocketMQ's requests.
var RocketMQ = Requests{
	Creates: map[Kind]string{
		Topics:  "UpdateAndCreateTopic, SendMessage, SendBatchMessage, UpdateSubscriptionGroup, ConsumerSendBack",
		Offsets: "UpdateConsumerOffset, PullMessage, InvokeResetOffset",
	},
	Bounded: "Heartbeat, LockBatch, SendReplyMessage",
	Other: `CheckClientConfig, DeleteKVConfig, DeleteSubscriptionGroup, DeleteTopicInBroker, DeleteTopicInNameServer,
		EndTransaction, GetAllProducers, GetAllTopicConfigs, GetAllTopics, GetBrokerConfig, GetBrokerConsumeStats,
		GetBrokerRuntimeInfo, GetBrokerSystemTopics, GetClusterInfo, GetConsumeStats, GetConsumerConnections,
		GetConsumerList, GetConsumerRunningInfo, GetEarliestStoreTime, GetKVConfig, GetMaxOffset, GetMinOffset,
		GetNameServerConfig, GetProducerConnections, GetSubscriptionGroup, GetSubscriptionGroups, GetSystemTopics,
		GetTopicConfig, GetTopicStats, GetTopicsOfCluster, PutKVConfig, QueryConsumerOffset, QueryMessage,
		QueryTopicConsumers, RecallMessage, SearchOffsetByTimestamp, UnlockBatch, UnregisterClient, ViewBrokerStats,
		ViewMessageByID, ConsumeMessageDirectly, GetRoute`,
}

// Management classifies the routes of the management API.
var Management = Requests{
	Creates: map[Kind]string{
		Queues:    "PUT /api/queues/{vhost}/{name}, POST /api/definitions, POST /api/definitions/{vhost}",
		Exchanges: "PUT /api/exchanges/{vhost}/{name}",
		Bindings:  "POST /api/bindings/{vhost}/e/{source}/{kind}/{target}",
		Policies:  "PUT /api/policies/{vhost}/{name}, PUT /api/operator-policies/{vhost}/{name}",
		VHosts:    "PUT /api/vhosts/{vhost}",
		Users:     "PUT /api/users/{user}",
		Parameters: `PUT /api/global-parameters/{name}, PUT /api/permissions/{vhost}/{user},
			PUT /api/topic-permissions/{vhost}/{user}, POST /api/vhosts/{vhost}/deletion/protection,
			PUT /api/parameters/{component}/{vhost}/{name}, PUT /api/moves/{name}`,
	},
	Bounded: `POST /api/exchanges/{vhost}/{name}/publish, POST /api/queues/{vhost}/{name}/redrive,
		PUT /api/vhost-limits/{vhost}/{name}, PUT /api/user-limits/{user}/{name}, PUT /api/cluster-name,
		PUT /api/vhosts/{vhost}/suspension, PUT /api/shares/{owner}/{topic}/{taker},
		PUT /api/queues/{vhost}/{name}/pause, PUT /api/queues/{vhost}/{name}/partitions,
		POST /api/queues/{vhost}/{name}/rewind`,
	Other: `POST /api/queues/{vhost}/{name}/get, POST /api/users/bulk-delete, PUT /api/feature-flags/{name}/enable,
		POST /api/import-review, POST /api/import-review/{vhost}, POST /api/policy-preview/{vhost},
		POST /api/acl-check, PUT /api/whoami/password,
		POST /api/queues/{vhost}/{name}/check, POST /api/exchanges/{vhost}/{name}/check,
		POST /api/bindings/{vhost}/e/{source}/{kind}/{target}/check,
		POST /api/parameters/{component}/{vhost}/{name}/check, POST /api/parameters/{component}/{vhost}/{name}/pause,
		POST /api/parameters/{component}/{vhost}/{name}/resume,
		POST /api/parameters/{component}/{vhost}/{name}/restart, POST /api/moves/{name}/check,
		POST /api/moves/{name}/pause, POST /api/moves/{name}/resume, POST /api/moves/{name}/back`,
}

// Registry classifies the routes of the schema registry.
var Registry = Requests{
	Creates: map[Kind]string{
		Schemas: "POST subjects/{subject}/versions, PUT config/{subject}, PUT mode/{subject}",
	},
	Bounded: "PUT config, PUT mode, PUT balsa/highest-id",
	Other: `POST subjects/{subject}, POST compatibility/subjects/{subject}/versions, POST balsa/adopt, POST /,
		POST compatibility/subjects/{subject}/versions/{version}`,
}

// Operator classifies the routes of Balsa's own HTTP API. The console's actions use the other front ends.
var Operator = Requests{
	Creates: map[Kind]string{
		Topics:     "POST /v1/restore, POST /v1/mirrors, POST /v1/mirror-reversal",
		Parameters: "POST /v1/zeromq/keys",
	},
	Bounded: `POST /v1/join-tokens, POST /v1/mirror-verifications, POST /v1/mirrors/{name}/alter,
		PUT /v1/revoked-certificates/{id}, PUT /v1/roles/{role}, PUT /v1/roles/{role}/members/{member}`,
	Other: `POST /v1/remote/check, POST /v1/remote/marker, POST /v1/remote/take-over/{cluster}, POST /v1/recovery,
		POST /v1/recovery/{topic}, POST /v1/recovery/{topic}/{partition}, POST /v1/rebuild/{topic}/{partition}/{node},
		POST /v1/brokers/{node}/drain, POST /v1/brokers/{node}/decommission, POST /v1/closure, POST /v1/backups,
		POST /v1/backups/{backup}/verify, POST /v1/restore/resume, POST /v1/zeromq/server-key,
		POST /v1/broker-credentials, POST /v1/mirror-check, POST /v1/mirrors/{name}/pause,
		POST /v1/mirrors/{name}/resume, POST /v1/mirrors/{name}/promote, POST /v1/mirrors/{name}/cancel,
		POST /v1/mirrors/{name}/failover, POST /v1/mirrors/{name}/reverse, POST /v1/mirrors/{name}/reset,
		POST /v1/mirrors/{name}/rescue, POST /v1/mirror-ledgers`,
}

// namesIn returns the names in some lists.
func namesIn(lists ...string) (names []string) {
	for name := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		names = append(names, strings.TrimSpace(name))
	}
	return names
}

// Check fails the test for each request of a front end that is not classified exactly once.
func (r Requests) Check(t testing.TB, requests []string) {
	t.Helper()
	lists := []string{r.Bounded, r.Other}
	for _, list := range r.Creates {
		lists = append(lists, list)
	}
	listed := map[string]int{}
	for _, name := range namesIn(lists...) {
		listed[name]++
	}

	if len(requests) == 0 {
		t.Error("the front end has listed no requests, want its whole table")
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(requests))) {
		if !strings.HasPrefix(name, "GET ") && !strings.HasPrefix(name, "DELETE ") && listed[name] != 1 {
			t.Errorf("the request %q is classified %d times in integration/growth, want once", name, listed[name])
		}
	}
}
