package amqp

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// allowedRead checks the methods that take messages out of a queue.
func (c *conn) allowedRead(id wire.MethodID, name string) error {
	// Consuming from this name opens a mailbox for direct replies, even if a topic has the same name.
	if id == idConsume && name == queue.ReplyTo {
		return nil
	}
	return c.Allowed(id.String(), auth.OnQueue(kmsg.ACLOperationRead, c.VHost, name))
}

// allowedPublish checks the permission for the incoming message.
func (ch *channel) allowedPublish() error {
	m := &ch.content
	return ch.c.AllowedMessage(publishName, &ch.permitted,
		&message.Message{Exchange: m.exchange, RoutingKey: m.key, Properties: m.properties})
}

// allowedCommit checks the permissions for the messages of a transaction again, because a permission may have been
// revoked since the messages arrived.
func (ch *channel) allowedCommit(tx *transaction) error {
	var p auth.Publisher
	for i := range tx.messages {
		if err := ch.c.AllowedMessage(publishName, &p, &tx.messages[i].message); err != nil {
			return err
		}
	}
	return nil
}

var publishName = wire.IDPublish.String()

// RecheckPermissions implements amqpconn.FrontEnd.
func (c *conn) RecheckPermissions() {
	for _, ch := range c.channels {
		for _, k := range ch.consumers {
			if c.allowedRead(idConsume, k.name) != nil {
				go k.revoke()
			}
		}
	}
}

// revoke cancels a consumer as if its queue had been deleted. The client may still settle its deliveries.
func (k *consumer) revoke() {
	ch, c := k.ch, k.ch.c
	c.Mu.Lock()
	known := ch.consumers[k.tag] == k
	if known {
		k.active = false
		ch.notifyCancelled(k)
	}
	c.Mu.Unlock()
	if !known {
		return
	}
	_ = k.queue.Cancel(c.Ctx) // fails only if the connection is closing
	c.Mu.Lock()
	k.stopped = true
	k.unlockAndCloseIfDone()
}
