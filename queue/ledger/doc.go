// Package ledger says which records of a partition are ready, held by a consumer, or settled. Every replica applies the same log, so
// every replica has the same ledger, and a new leader asks nobody. The package is pure: no clock, no random choice, no I/O.
//
// # Changing a ledger
//
// Extend tells it of new records, and Apply of a frame: one log entry with the leader's time and commands. Both then assign ready records
// to the consumers that wait. A gateway numbers the commands of its session. The ledger accepts only the next one, so a gateway may send
// a command again until the number that Session returns shows that it was applied. The leader's own commands have no number.
//
//	basic.consume    Attach with a prefetch, and the priority of x-priority. Each consumer has an ID of its own. Then Attached, or Admits for the reason of a refusal
//	basic.get        Attach with Once and a prefetch of 1, and a new ID each time. Then Held: nothing means that the queue is empty
//	basic.cancel     Attach with Once and a prefetch of 0. The consumer settles what it holds, and is then forgotten
//	ack, nack        Settle
//	channel closed   Detach of the consumer with Failed. A whole session ends with Detach of consumer 0
//	queue.purge      Remove with ReasonPurged of everything. Apply returns how many records were removed
//	queue.delete     Set Closed with a condition. Then Closed
//
// # Reading it
//
// Fresh names the consumers that got something, and Held what they hold. A leader that finds an assigned record expired, or no message at
// its offset, settles it in the consumer's name before it sends anything.
//
// # Dead records
//
// A record dies if it is rejected, expires, is dropped by max-length, or fails more often than the delivery limit allows. With the setting
// DeadLetters the ledger assigns it to the Worker, a consumer at the leader: Held(Worker, ...) tells what it holds, and why. The leader
// publishes the dead letters and settles the records in the Worker's name. Without the setting a dead record is settled.
//
// # Delays
//
// A record that is returned may have to wait: until the time that its Settle names, or as the settings RetryOf, RetryDelay,
// RetryDelayLimit and RetryGrowth say. It becomes ready with the first frame that has its time. NextDue tells when the leader has to log one.
//
// # Priorities, delayed messages, order by key, filters
//
// These need the content of records, which only the leader reads. With the setting Screened nothing is assigned from Next on before the leader has
// read it and logged an Admit: it gives each record a priority, a time and a key, or discards it. With ByKey the records of one key come one at a time,
// in order, also while the first one is delayed after a failure. With Forward records go to the Worker when their time has come, which passes them on.
// Hasten ends the delay of one record, or cancels it. Defer gives it another time, and GiveUp makes it dead: half messages wait as delayed records.
// Move puts a copy at the end of the log in the place of a delayed record, so that Start can go on.
package ledger
