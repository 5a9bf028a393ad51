// Package queue is the queue engine: queues, streams and exchanges on the replicated log, in the terms of no client
// protocol. A queue is a topic with a ledger. The topic stores each message once, and the ledger records which messages
// are ready, unacknowledged or settled. See docs/design/queues.md.
//
// Every broker has one Service, which plays two roles. It is the gateway for the clients that are connected to it, and
// the leader of some partitions. The package of a function tells you where it runs:
//
//	producer, consumer   on the gateway
//	leader               on the partition's leader; leader.Replica also runs on its followers
//	topology, inspect    on the broker that received the request
//	rpc                  between brokers: the messages, and Client.Ask, which reaches a leader
//
// # The path of a message
//
// The publisher's gateway, the leader and the consumer's gateway can be three brokers or one. An arrow ==> is a request
// between brokers, which is a function call if both ends are the same broker. An arrow --> hands work to another
// goroutine. Indentation shows calls.
//
// Publish:
//
//	gateway    gateway.Writer.Publish                  applies the rules
//	               Producers.Targets, Memo.Route       choose the target queues
//	               Producers.Dispatch, producer.add    copy the message into the partition's next batch
//	           --> producer.run, producer.send         finish one batch at a time, and send full ones ahead
//	               rpc.Client.AskWith                  ==> KindAppend
//	leader     leader.Leaders.serveAppend              enforces the limits of the queue
//	               Leaders.appendBatch                 waits until Raft has committed the batch
//	replicas   leader.Replica.Apply
//	               ledger.Ledger.Extend                assigns the message to a consumer that has room
//
// Confirm:
//
//	leader     leader.Leaders.serveAppend              ==> answers rpc.AppendStored
//	gateway    producer.finish, batch.confirm
//	               message.Confirmer.Confirmed         the front end confirms to the publisher
//
// Deliver:
//
//	gateway    consumer.deliveryPoller.run             ==> KindDeliver, a long poll to every broker
//	leader     leader.Leaders.serveDeliver             is woken by Replica.Apply, through Leadership.notifySessions
//	               deliveryFeed.deliver                reads the assigned messages from the log, ==> answers
//	gateway    consumer.deliveryPoller.receive
//	               session.receiveLocked               buffers the delivery
//	               Consume.Wake
//	           --> gateway.Consumer.Take               applies the rules
//	               queueConsumer.Take                  the front end writes it to the client
//
// Acknowledge:
//
//	gateway    consumer.queueConsumer.Settle
//	               partitionConsumer.settle            collects acknowledgements
//	           --> session.send                        repeats its commands until they are committed
//	               rpc.Client.Ask                      ==> KindLedger with rpc.OpCommands
//	leader     leader.Leaders.serveLedger
//	               Leadership.propose                  waits until Raft has committed the commands
//	replicas   leader.Replica.Apply
//	               ledger.Ledger.Apply                 settles the message and assigns the next one
//
// A stream has no ledger. Its consumer's gateway runs consumer.streamReads.run, which asks
// leader.Leaders.serveStream for the messages from an offset on, and passes them to consumer.streamCursor.receive.
// A gateway that has a follower first tries leader.Leaders.ReadOwnReplica.
package queue
