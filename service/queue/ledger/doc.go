// Package ledger tracks which records of a queue partition are ready, unacknowledged or settled. Every replica applies
// the same log and has the same ledger, so a new leader needs no recovery. The package is deterministic: no clock, no
// randomness, no I/O.
//
// # Changing a ledger
//
// Extend reports new records. Apply applies a frame, which is one log entry with the leader's time and commands. Both
// then assign ready records to waiting consumers. A gateway numbers the commands of its session, and the ledger accepts
// only the next number. So a gateway can safely resend a command until Session shows that it was applied. The leader's
// own commands have no number.
//
//	basic.consume    Attach with a prefetch and the x-priority. Then call Attached, and CheckAttach for a refusal
//	basic.get        Attach with Once, a prefetch of 1 and a new ID. If EachUnacked finds nothing, the queue is empty
//	basic.cancel     Attach with Once and a prefetch of 0. The consumer is removed when it has settled its records
//	ack, nack        Settle
//	flow (AMQP 1.0)  Attach with Credited. After a Drain, CreditUsed returns the last delivery
//	modified         Settle with Annotations
//	channel closed   Detach with Modified. Detach of consumer 0 ends the whole session
//	queue.purge      Remove of all offsets with ReasonPurged. Apply returns the number of removed records
//	queue.delete     Set Closed with a condition. Then call Closed
//
// # Reading a ledger
//
// DrainAssigned reports the consumers with new deliveries, and EachUnacked their records. If an assigned record has
// expired or is not a message, the leader settles it on the consumer's behalf instead of sending it.
//
// # Dead records
//
// A record is dead if it is rejected, expires, is dropped by max-length, or exceeds the delivery limit. With the
// DeadLetters setting it is assigned to the Republisher, a built-in consumer. The leader reads these records with
// EachUnacked, publishes them to the dead-letter exchange, and settles them. Without the setting, a dead record is
// settled immediately and counted for TakeDropped, unless the setting KeepFailed applies to it.
//
// # Delays
//
// A requeued record may be delayed, either until the time in its Settle command or according to the Retry settings. It
// becomes ready with the first frame whose time is late enough. NextDue tells the leader when to log such a frame.
//
// # Priorities, delayed messages, ordering by key, and filters
//
// These features depend on the content of records, which only the leader reads. With NeedsAdmission, no record is
// assigned until the leader has logged an Admit, which gives it a priority, a due time and a key, or discards it. With
// OrderByKey, the records of a key are delivered one at a time and in order, even while the first is delayed after a
// failure. With Forward, due records are assigned to the Republisher.
//
// Four commands act on a delayed record. EndDelay makes it ready or cancels it. Reschedule and DeadLetterDelayed serve
// half messages, which wait as delayed records. Relocate replaces it with a copy at the end of the log, so that Start
// can advance.
//
// # Duplicates
//
// An Admission can carry the ID of a message. With DedupSize, the ledger remembers the last IDs, and discards a record
// that repeats one.
//
// # Standby
//
// Image returns what another cluster needs to continue with the records. There, a ledger with the setting Standby
// follows the images through the frames of Image.ChangeTo. Consumers may attach to it, but get nothing.
package ledger
