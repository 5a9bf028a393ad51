// Package wire has what all messages between brokers share: their kinds, and a reader for their fields.
package wire

// Kind identifies a message between brokers. The numbers are part of the wire format, and are never reused. Those below
// 32 belong to the controller.
type Kind = uint8

const (
	KindPing       Kind = 32 // report liveness and a full disk; as a call, get the receiver's wall clock
	KindRound      Kind = 33 // get the election state of replicas
	KindAnnounce   Kind = 34 // announce changes of partition leaders
	KindPull       Kind = 35 // get all known partition leaders, by shard
	KindDigest     Kind = 36 // compare a digest of the partitions that the sender leads
	KindBootstrap  Kind = 37 // get the receiver's view of a new cluster
	KindRecovery   Kind = 41 // get the state of replicas for recovery after a power loss
	KindConfirm    Kind = 38 // for each given topic, count the partitions with a known leader
	KindDamaged    Kind = 39 // ask a partition's leader to replace a damaged replica
	KindDamages    Kind = 40 // broadcast the sender's failed replicas
	KindCleaned    Kind = 43 // get the offsets up to which replicas are compacted
	KindKafka      Kind = 42 // run a Kafka request on the receiver
	KindThrottle   Kind = 45 // request replication throttle tokens
	KindOffsets    Kind = 56 // get the log start offsets and high watermarks of partitions
	KindTerms      Kind = 57 // ask whether sleeping replicas are still in a term
	KindChanges    Kind = 58 // get the partition leaders that have changed since an earlier request
	KindAppend     Kind = 46 // append a batch to the partition of a queue
	KindLedger     Kind = 47 // run commands and queries on the ledger of a queue
	KindDeliver    Kind = 48 // poll for deliveries to the sender's consumers
	KindStream     Kind = 49 // read messages of a stream from an offset
	KindVersion    Kind = 50 // respond when the metadata has reached a version
	KindReply      Kind = 51 // deliver direct replies, which are not stored, to the receiver's clients
	KindLocks      Kind = 90 // take, renew or release the queue locks of orderly RocketMQ consumers
	KindAppendMany Kind = 52 // append the batches of many queues, which share their records
	KindGrant      Kind = 64 // get whether a share group reads a partition, and from which offset
	KindShares     Kind = 65 // get a share group's state in partitions
	KindShareWant  Kind = 66 // ask to be notified when a record is ready for a waiting share group member
	KindShareWake  Kind = 67 // a record is ready for a share group member that waits at the receiver
	KindRebuild    Kind = 44 // ask a partition's leader to rebuild a replica
	KindLookup     Kind = 60 // find or trace messages in a partition, or remove those that were moved
)

// The calls of the RocketMQ front end.
const (
	KindRocketMQ     Kind = 96 // ask the receiver about its gateways and its clients
	KindRocketMQRead Kind = 97 // read messages or offsets of a partition
)

// The calls for RocketMQ's POP consumers. They need balsa.version 25.
const (
	KindPop      Kind = 100 // take or settle the messages of a group at a partition's leader
	KindPopState Kind = 101 // ask about a group's offset, its backlog or its live consumers
)

// KindWake names partitions that have changed, and for which the receiver's pulls or stream consumers are waiting.
const KindWake Kind = 98

// KindMark shows the sender's newest mark of its disk. It is sent only to brokers whose handshake has a testimony.
const KindMark Kind = 99

// KindStopping announces that the sender stops on purpose. Its replicas then leave the in-sync sets, and its loss is no
// warning. Older brokers only log it, or ignore it.
const KindStopping Kind = 79

// KindStopIntent asks whether the receiver waits to stop, or is about to.
const KindStopIntent Kind = 75

// KindReserve reports followers with a full disk to their leaders.
const KindReserve Kind = 77

// KindSpace gets the receiver's free space, and the sizes of partitions that it leads.
const KindSpace Kind = 78

// KindMoveAsleep takes one step in changing the members of sleeping partitions.
const KindMoveAsleep Kind = 76

// The kinds with which brokers introduce a generation of their credentials. They need balsa.version 19.
const (
	KindCredentialReport Kind = 80 // get the fingerprints of the receiver's credentials, and its step
	KindCredentialOffer  Kind = 81 // give the receiver a new credential
)

// KindMirror calls a method of the receiver's mirror service. It needs balsa.version 11.
const KindMirror Kind = 110

// KindLink asks the receiver about its shovels and federation links. It needs balsa.version 22.
const KindLink Kind = 111

// The calls of backups and restores.
const (
	KindBackupStep    Kind = 125 // take one step of a backup on the partitions that the receiver leads
	KindBackupRequest Kind = 126 // run an operator's request about backups on the controller
	KindRestoreStatus Kind = 127 // get the receiver's progress in a restore
)

// The calls of the schema registry. Both go to the leader of its topic.
const (
	KindSchemaRead   Kind = 112 // read the topic up to its verified end
	KindSchemaChange Kind = 113 // run a client's request that changes the registry
)
