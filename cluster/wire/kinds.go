// Package wire has what all messages between brokers share: their kinds, and a reader for their fields.
package wire

// Kind of a message between brokers. Numbers are part of the wire format: never reused. Below 32 are the
// controller's.
type Kind = uint8

const (
	KindPing      Kind = 32 // notice: this broker lives, and whether its disk is full; called, it answers its wall clock
	KindRound     Kind = 33 // how do these replicas stand?
	KindAnnounce  Kind = 34 // leaderships, new or changed
	KindPull      Kind = 35 // all leaderships known, by shards
	KindDigest    Kind = 36 // do our tables agree on what the sender leads?
	KindBootstrap Kind = 37 // what do you know of a new cluster?
	KindRecovery  Kind = 41 // how do these replicas stand after a loss of power?
	KindConfirm   Kind = 38 // which partitions of these topics have a leader that you know?
	KindDamaged   Kind = 39 // a replica of the sender's, in a group that the receiver leads, is damaged: replace it
	KindDamages   Kind = 40 // notice: the replicas of the sender that are damaged
	KindCleaned   Kind = 43 // how far are these replicas compacted?
	KindKafka     Kind = 42 // a Kafka request to be run on the receiver
	KindThrottle  Kind = 45 // may so many bytes go to replicas of the receiver that are not in sync?
	KindOffsets   Kind = 56 // where do the logs of these partitions begin and end?
	KindAppend    Kind = 46 // append this batch to the partition of a queue
	KindLedger    Kind = 47 // commands and questions for the ledger of a queue
	KindDeliver   Kind = 48 // what is new for the consumers at the sender?
	KindStream    Kind = 49 // messages of a stream from an offset on
	KindVersion   Kind = 50 // answer when your metadata has this version
	KindReply     Kind = 51 // answers to requests of the receiver's clients, which are stored nowhere
	KindGrant     Kind = 64 // does this share group read this partition, and from where?
	KindShares    Kind = 65 // how does a share group stand in these partitions?
	KindShareWant Kind = 66 // a fetch of this member of a share group waits at the sender: report when a record is ready for it
	KindShareWake Kind = 67 // a record is ready at the sender for this member of a share group
	KindRebuild   Kind = 44 // an operator wants a replica of a group that the receiver leads rebuilt
	KindLookup    Kind = 60 // find messages in a partition, tell what happened to one, or let moved ones go
)
