package amqp

import (
	"bytes"
	"slices"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// transaction holds a channel's publishes and acknowledgements since the last tx.select, tx.commit or tx.rollback. A
// commit applies the publishes first, so a crash during the commit can duplicate messages but cannot lose any.
type transaction struct {
	messages []txMessage
	size     int // bytes of the messages, which are charged to the budget for partial input
	released int // the part of size that is not charged any more
	settled  []txOutcome
}

type txMessage struct {
	message   message.Message
	mandatory bool
}

type txOutcome struct {
	deliveries []delivery
	outcome    queue.Outcome
}

func (tx *transaction) publish(c *conn, m *message.Message, mandatory bool) error {
	size := m.Size() + amqpconn.MessageCost
	if tx.size+size > maxTransaction {
		return preconditionFailed("a transaction may publish %d bytes", maxTransaction)
	}
	if err := c.Reserve(size); err != nil {
		return err
	}
	c.Net.Memory.Received(size)
	tx.size += size
	kept := *m
	kept.Properties, kept.Body = bytes.Clone(m.Properties), bytes.Clone(m.Body)
	tx.messages = append(tx.messages, txMessage{kept, mandatory})
	return nil
}

// drop frees a message that the gateway has taken.
func (tx *transaction) drop(c *conn, i int) {
	size := tx.messages[i].message.Size()
	tx.messages[i] = txMessage{}
	tx.released += size
	c.Net.Memory.Received(size) // a commit that advances has not stalled
	c.Net.Memory.Release(size)
}

// release returns the memory of the remaining messages to the budget for partial input.
func (tx *transaction) release(c *conn) {
	c.Net.Memory.Release(tx.size - tx.released)
	c.Net.Memory.Consumed(tx.size)
}

func (ch *channel) selectTx() error {
	if ch.confirms.on {
		return preconditionFailed("cannot switch from confirm to tx mode")
	}
	if ch.tx == nil {
		ch.tx = &transaction{}
	}
	ch.c.send(ch.id, &wire.TxSelectOk{})
	return nil
}

// commit publishes the transaction's messages. Once the queues have stored them, it applies the transaction's
// acknowledgements. It sends commit-ok when both steps are committed.
func (ch *channel) commit(id wire.MethodID) error {
	if ch.tx == nil {
		return preconditionFailed("channel is not transactional")
	}
	tx := ch.tx
	ch.tx = &transaction{}
	ch.runAsync(id, func() error {
		c := ch.c
		defer tx.release(c)

		// No message may be stored if a rule refuses a later one. Publishing checks the first one in time.
		writer := c.Session.CommitWriter(publishName)
		for i := 1; i < len(tx.messages); i++ {
			if err := writer.Check(c.Ctx, c.VHost, &tx.messages[i].message); err != nil {
				return err
			}
		}

		c.Mu.Lock()
		ch.confirms = newConfirms(ch, false)
		ch.confirms.commits = true
		c.Mu.Unlock()
		for i := range tx.messages {
			if err := ch.route(writer, &tx.messages[i].message, tx.messages[i].mandatory); err != nil {
				return err
			}
			tx.drop(c, i)
		}
		c.Mu.Lock()
		for ch.confirms.unanswered() && !c.Gone() {
			c.Changed.Wait()
		}
		failed := ch.confirms.failed || ch.confirms.unanswered()
		c.Mu.Unlock()
		if failed {
			return preconditionFailed("partial tx completion")
		}
		if err := ch.storeOutcomes(tx.settled); err != nil {
			return err
		}
		c.send(ch.id, &wire.TxCommitOk{})
		return nil
	})
	return nil
}

// rollback discards the transaction's messages. Its deliveries become unacknowledged again, and the client may settle
// them anew.
func (ch *channel) rollback() error {
	if ch.tx == nil {
		return preconditionFailed("channel is not transactional")
	}
	ch.c.Mu.Lock()
	for _, s := range ch.tx.settled {
		ch.unacked.PutBack(s.deliveries)
	}
	if len(ch.tx.settled) > 0 { // the consumer timeouts of these deliveries apply again
		ch.checkOverdueBy(ch.c.ConsumerTime() + overduePause)
	}
	ch.c.Mu.Unlock()
	ch.c.Session.Discarded(ch.tx.size)
	ch.tx.release(ch.c)
	ch.tx = &transaction{}
	ch.c.send(ch.id, &wire.TxRollbackOk{})
	return nil
}

// storeOutcomes settles the deliveries of a transaction and waits until their queues have stored the outcomes. It fails
// if a queue has already requeued one of the messages, because that message is redelivered regardless of the
// transaction.
func (ch *channel) storeOutcomes(list []txOutcome) error {
	numbers := map[*consumer][]uint64{}
	for _, s := range list {
		for _, d := range s.deliveries {
			numbers[d.Consumer] = append(numbers[d.Consumer], d.Number)
		}
		ch.settleWithQueues(s.deliveries, s.outcome, nil)
	}
	for k, settled := range numbers {
		if err := k.queue.Flush(ch.c.Ctx); err != nil {
			return err
		}
		if slices.Contains(settled, requeued) || k.queue.Reclaimed(settled...) {
			return preconditionFailed("partial tx completion: a message was requeued before the transaction settled it")
		}
	}
	return nil
}
