//go:build integration

package rules

import (
	"github.com/balsa-broker/balsa/service/gateway"
)

// The columns are those of gateway.FrontEnds. Every row names each of them, so that a new front end fails every row
// until someone has decided how the rule applies to it.
const (
	kafka    = gateway.Kafka
	amqp     = gateway.AMQP
	amqp10   = gateway.AMQP10
	rocketMQ = gateway.RocketMQ
	grpc     = gateway.RocketMQGRPC
	zeroMQ   = gateway.ZeroMQ
	httpAPI  = gateway.HTTP
)

// Reasons that several rows share.
const (
	noTopology    = "the protocol cannot declare or delete anything"
	noUserID      = "the protocol's messages have no user_id"
	noConditions  = "the protocol's deletion has no conditions"
	deletesTopics = "the protocol deletes topics, and has no queue operations"
	onlyPeeks     = "a get settles a message before the client sees it, so requeueing is a peek and not a failure"
	readsTheLog   = "a consumer reads the log, and takes no deliveries from a queue"
)

var table = []row{
	// A broker that is cut off from its cluster.
	{rule: "lease for writing", faults: true, cells: cells{
		drive(writeNeedsLease(ordinaryUser), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "lease for reading a topic", faults: true, cells: cells{
		drive(readNeedsLease(topic, ordinaryUser), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "lease for reading a queue", faults: true, cells: cells{
		drive(readNeedsLease(queue, ordinaryUser), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "lease for writing as a super user", faults: true, cells: cells{
		drive(writeNeedsLease(superUser), amqp, amqp10, grpc, zeroMQ, httpAPI),
		drive(superUserWritesWithoutLease, kafka, rocketMQ),
	}},
	{rule: "lease for reading as a super user", faults: true, cells: cells{
		drive(readNeedsLease(topic, superUser), amqp, amqp10, grpc, zeroMQ),
		drive(superUserReadsWithoutLease, kafka, rocketMQ, httpAPI),
	}},

	// Users and their permissions.
	{rule: "Write permission", cells: cells{
		drive(writeNeedsPermission, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "Read permission on a topic", cells: cells{
		drive(readNeedsPermission(topic), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "Read permission on a queue", cells: cells{
		drive(readNeedsPermission(queue), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "revocation while reading a topic", cells: cells{
		drive(readingEnds(topic, revokeRead), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "revocation while reading a queue", cells: cells{
		drive(readingEnds(queue, revokeRead), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "deleted user who reads", cells: cells{
		drive(readingEnds(topic, deleteUser), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "deleted user who writes", cells: cells{
		drive(writingEnds(ordinaryUser, deleteUser), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "changed password of a reader", cells: cells{
		drive(readingEnds(topic, changePassword), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "changed password of a writer", cells: cells{
		drive(writingEnds(ordinaryUser, changePassword), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "revoked certificate", cells: cells{
		drive(writingEnds(certifiedUser, revokeCertificate), kafka, amqp, amqp10, httpAPI),
		exempt("the protocol's clients log in with a secret or a password", rocketMQ, grpc, zeroMQ),
	}},
	{rule: "deny rule on a dead-letter route", cells: cells{
		drive(denyRuleFollows("x-dead-letter"), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "deny rule on a forwarding route", cells: cells{
		drive(denyRuleFollows("x-forward"), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "deny rule on a route that the message chooses", cells: cells{
		drive(denyRuleFollowsRoutingKey, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "deny rule behind an exchange", cells: cells{
		drive(denyRuleFollowsBinding, amqp, amqp10, httpAPI),
		exempt("the protocol cannot publish to an exchange", kafka, rocketMQ, grpc, zeroMQ),
	}},
	{rule: "user_id", cells: cells{
		drive(userIDIsTheUsers, kafka, amqp, amqp10, httpAPI),
		exempt(noUserID, rocketMQ, grpc, zeroMQ),
	}},
	{rule: "user_id with a certificate", cells: cells{
		drive(userIDIsTheCertificates, kafka, amqp, amqp10, httpAPI),
		exempt(noUserID, rocketMQ, grpc, zeroMQ),
	}},
	{rule: "name of a user with a certificate", cells: cells{
		drive(saslDoesNotRenameCertificate, amqp, amqp10),
		exempt("a client with a certificate performs no SASL exchange", kafka, httpAPI),
		exempt(noUserID, rocketMQ, grpc, zeroMQ),
	}},

	// Quotas and memory.
	{rule: "producer_byte_rate", cells: cells{
		drive(producerQuota, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "consumer_byte_rate on a topic", cells: cells{
		drive(consumerQuota(topic), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ),
		exempt("get refuses streams, and a search is not a consumer", httpAPI),
	}},
	{rule: "consumer_byte_rate on a queue", cells: cells{
		drive(consumerQuota(queue), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "controller_mutation_rate for declarations", cells: cells{
		drive(declarationQuota, kafka, amqp, amqp10, rocketMQ, httpAPI),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "controller_mutation_rate for repetitions", cells: cells{
		drive(repeatedDeclarationIsFree, kafka, amqp, amqp10, rocketMQ, httpAPI),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "controller_mutation_rate for deletions", cells: cells{
		drive(deletionQuota, kafka, amqp, amqp10, rocketMQ, httpAPI),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "memory for unstored messages", faults: true, cells: cells{
		drive(unstoredMessageUses("publishes"), amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
		drive(unstoredMessageUses("produce"), kafka),
	}},

	// What a topic accepts, and how it stores it.
	{rule: "schema validation", cells: cells{
		drive(schemaIsValidated, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "key for a compacted topic", cells: cells{
		drive(compactedTopicNeedsKey, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "compression.type", cells: cells{
		drive(topicCompresses, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "max.message.bytes", cells: cells{
		drive(sizeIsLimited, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "size limit of a new destination", cells: cells{
		drive(declaredDestinationAccepts(2_000_000), amqp, amqp10, httpAPI),
		drive(declaredDestinationAccepts(900_000), kafka),
		drive(implicitTopicAccepts(4<<20), rocketMQ, grpc),
		drive(implicitTopicAccepts(2_000_000), zeroMQ),
	}},
	{rule: "read-only mirror", cells: cells{
		drive(closedToClients(mirroredTopic), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "topic of the registry", cells: cells{
		drive(closedToClients(registryTopic), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "internal topic", cells: cells{
		drive(closedToClients(internalTopic), kafka, amqp, amqp10, rocketMQ, grpc, httpAPI),
		drive(internalTopicGetsNoPort, zeroMQ),
	}},
	{rule: "broker-only queue", cells: cells{
		drive(closedToClients(brokerOnlyQueue), kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},

	// Deliveries.
	{rule: "delivery limit", cells: cells{
		drive(deliveryLimit(rejects), kafka, amqp, amqp10, zeroMQ),
		exempt(onlyPeeks, httpAPI),
		exempt(readsTheLog, rocketMQ, grpc),
	}},
	{rule: "retries", cells: cells{
		drive(retriesEnd(releases), kafka, amqp, amqp10, zeroMQ),
		exempt(onlyPeeks, httpAPI),
		drive(sendBacksEnd, rocketMQ),
		drive(groupRetriesEnd, grpc),
	}},
	{rule: "delivery limit for an oversized message", cells: cells{
		drive(deliveryLimit(limitsSize), amqp10, zeroMQ),
		exempt("a consumer has no size limit that makes a delivery fail", kafka, amqp, httpAPI),
		exempt(readsTheLog, rocketMQ, grpc),
	}},
	{rule: "delivery limit of an implicit queue", cells: cells{
		drive(implicitQueueLimitsDeliveries, zeroMQ),
		exempt("the client declares its queue, and chooses the limit", kafka, amqp, amqp10, httpAPI),
		exempt(readsTheLog, rocketMQ, grpc),
	}},
	{rule: "key as readers see it", cells: cells{
		drive(readerSeesKey, kafka, amqp, amqp10, rocketMQ, grpc, zeroMQ, httpAPI),
	}},
	{rule: "resuming each partition", cells: cells{
		drive(resumesEachPartition, kafka, amqp, amqp10, rocketMQ, httpAPI),
		exempt("a subscriber always starts at the end", zeroMQ),
		exempt("a consumer names no offset", grpc),
	}},
	{rule: "resuming several partitions at one offset", cells: cells{
		drive(oneOffsetSkipsNothing, amqp, amqp10),
		exempt("a reader names the partition with the offset", kafka, rocketMQ, httpAPI),
		exempt("a subscriber always starts at the end", zeroMQ),
		exempt("a consumer names no offset", grpc),
	}},

	// Deletions.
	{rule: "queue deletion spares a plain topic", cells: cells{
		drive(plainTopicSurvives, amqp, amqp10, httpAPI),
		exempt(deletesTopics, kafka, rocketMQ),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "if-empty on a queue", cells: cells{
		drive(conditionHolds(queue, ifEmpty), amqp, httpAPI),
		exempt(noConditions, kafka, amqp10, rocketMQ),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "if-empty on a stream", cells: cells{
		drive(conditionHolds(stream, ifEmpty), amqp, httpAPI),
		exempt(noConditions, kafka, amqp10, rocketMQ),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "if-unused on a queue", cells: cells{
		drive(conditionHolds(queue, ifUnused), amqp, httpAPI),
		exempt(noConditions, kafka, amqp10, rocketMQ),
		exempt(noTopology, grpc, zeroMQ),
	}},
	{rule: "if-unused on a stream", cells: cells{
		drive(conditionHolds(stream, ifUnused), amqp, httpAPI),
		exempt(noConditions, kafka, amqp10, rocketMQ),
		exempt(noTopology, grpc, zeroMQ),
	}},
}
