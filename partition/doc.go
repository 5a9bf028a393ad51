// Package partition implements one replica of a partition: a Raft group over a segment.Log, with appends, reads, the
// high watermark, producer state, and an optional state machine. Begin with the type Partition, which lists its parts.
// See docs/design/partition.md.
//
// # The path of a batch
//
// The first column names the broker's role. An arrow ==> is a message between brokers. An arrow --> hands work to
// another goroutine. Indentation shows calls, and leaves out small steps. Raft is hashicorp/raft, which calls this
// package through logStore and fsm.
//
// Accept, on the caller's goroutine (sender.go, append.go, submit.go, rounds.go). There are two ways in:
//
//	leader       kafka.conn.startProduce                     a Kafka client's batch, on the connection's reader
//	                 gateway.Writer.AppendBatch
//	                     gateway.Writer.write                applies the rules of all protocols
//	                         gateway.AdmittedBatch.Append    unless the batch is transactional
//	                             Partition.AppendFrom
//	                                 Partition.appendBatch
//	                 kafka.Server.startTxn                   ==> the coordinator verifies the transaction
//	                     gateway.AdmittedBatch.Append        continues as above
//	leader       leader.Leaders.appendBatch                  a batch from the queue engine
//	                 Partition.Append
//	                     Partition.appendBatch
//
// Both get a Pending without waiting for the commit:
//
//	leader       Partition.appendBatch                       checks the disk space and the in-sync replicas
//	                 Partition.submit, raftEngine.submit     waits while too much is in flight
//	                     Partition.trySubmit
//	                         Partition.tryAccept             checks the leadership and the sequence numbers
//	                             Partition.track             assigns a ticket; the proposal is in flight
//	                         Partition.dueRound              asks Scheduler.begin for a slot
//	                         Partition.submitRound           --> Raft's main goroutine
//	         --> Partition.takeTurn                          submits the round later if no slot was free
//	         --> Partition.resume                            submits it after the election if the group slept
//
// Store (logstore.go, early.go):
//
//	leader   --> logStore.StoreLogs                          on Raft's main goroutine
//	                 logStore.frame, ticketGate.admit        accept proposals only in the order of their tickets
//	                 logStore.appendToLog
//	                     segment.Log.AppendNotify            assigns offsets, writes, and syncs if the topic asks
//	                         transport.Endpoint.SendEarly    ==> AppendEntries, between the write and the sync
//	                 Partition.stored                        fails the proposals that the gate has rejected
//
// Replicate (group.go, and the package cluster/transport):
//
//	leader   --> transport.pipeline.AppendEntries            on Raft's goroutine for each follower
//	                 transport.Endpoint.sendAppend           ==> AppendEntries, with what was not sent early
//	                     Group.EncodeEntries                 reads the frames from the log
//	follower     transport.Endpoint.process
//	                 Group.DecodeEntries
//	                 transport.Endpoint.deliver
//	         --> logStore.StoreLogs                          on Raft's main goroutine
//	                 segment.Log.Append                      stores the same bytes as the leader
//	         --> transport.Endpoint.answer                   ==> Raft's response
//	leader       transport.pipeline.finish                   --> Raft commits what a majority has stored
//
// Apply and answer (fsm.go, inflight.go). A follower applies an entry when a later request reports the commit.
//
//	replicas --> fsm.ApplyBatch                              on Raft's FSM goroutine
//	                 applier.apply                           updates the producer's state and a queue's ledger
//	leader           Partition.finishProposal                fills in the result, and frees the capacity
//	replicas         applier.raiseApplied                    advances the high watermark, and wakes the readers
//	leader           proposal.complete                       unless more than a majority must have the batch
//	         --> Partition.step                              otherwise, on the partition's loop
//	                 Partition.completeAwaitingISR           completes it when enough replicas have it
//	         --> Pending.Result                              returns to the caller, such as kafka.conn.awaitAppend
//
// If the log rejects a proposal or the leadership ends, Partition.failInflight answers instead. NotStored tells
// whether the batch is certain to be absent. An in-memory partition has no Raft: memoryEngine.submit checks, stores and
// applies a batch on the caller's goroutine.
//
// # A retried batch
//
// A batch whose sequence numbers are already used is answered, and is not stored again (producers.go, retry.go):
//
//	leader       Partition.AppendFrom
//	                 Partition.tryAccept                     reached as above
//	                     Partition.checkProducer             finds the original, in flight or recently applied
//	                     Partition.answerDuplicate           gives the retry the outcome of the original
//	                 Partition.verifyRetry                   holds the answer back
//	         --> Partition.compareWithLog                    confirms it only if the records are the same
//
// If the original is no longer remembered, the answer is ErrDuplicateSequence, which clients treat as a success.
//
// A retry must not be rejected for a reason that arose after its original was accepted. Two functions therefore look
// for the original of a batch that will not be submitted:
//
//	leader       Partition.joinOriginal                      the disk is full, or too few replicas are in sync
//	             Partition.AnswerRetry                       gateway.Writer.AppendBatch refuses the records
//
// # A read
//
// A read runs on the caller's goroutine, and returns only committed batches (read.go, reader.go, follower.go):
//
//	leader       kafka.fetchCall.readOne                     on the connection's writer
//	                 gateway.Session.OpenLog                 checks the lease and the permission
//	                 Watcher.Watch                           precedes the read, so that no change is missed
//	                 gateway.BatchLog.Read, Partition.Read
//	                     Partition.CheckEpoch
//	                     Partition.VerifyLeader              ==> only above the high watermark, or on divergence
//	                     reader.readConsistent
//	                         reader.readRanges
//	                             segment.Log.ReadRecords     pins ranges of files, which the caller sends
//	                             reader.readEvicted          for offsets that only the object store has
//	                             reader.AbortedTxns          for a reader of committed transactions
//	             ReadResult.Release                          unpins the ranges
//	             Watcher.Signal                              is woken by applier.raiseApplied
//	follower     gateway.BatchLog.ReadFollower
//	                 Partition.ReadFollower                  reads below the follower's own high watermark
//	                     reader.readConsistent
//	replicas     reader.ReadBatch, reader.ReadBatches        copy batches into memory, for example for a queue
//	                 segment.Log.ReadOffsets
package partition
