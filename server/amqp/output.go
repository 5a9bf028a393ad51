package amqp

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

// output is what the writer goroutine has yet to encode. The connection's lock guards it.
type output struct {
	answers []*channel  // channels with confirms to write
	gets    []getReply  // answers to basic.get
	awake   []*consumer // consumers that may have deliveries
	round   writerRound // belongs to the writer goroutine
}

// getReply has the answers to consecutive basic.get methods.
type getReply struct {
	consumer *consumer
	queue.Got
}

// send queues a method. It waits while too much output is pending, so only the reader and asynchronous methods may call
// it.
func (c *conn) send(channel uint16, m any) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.AwaitRoom()
	c.sendNow(channel, m)
}

// sendNow is like send, but never waits. The caller holds Mu.
func (c *conn) sendNow(channel uint16, m any) {
	if !c.Final && !c.Ended {
		c.Out = wire.AppendMethod(c.Buffer(), channel, m)
		c.StartWriter()
	}
}

// sendLast writes the last method of the connection.
func (c *conn) sendLast(m any) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.sendNow(0, m)
	c.Final = true
}

// Pending implements amqpconn.FrontEnd.
func (c *conn) Pending() bool {
	return len(c.answers) > 0 || len(c.gets) > 0 || len(c.awake) > 0
}

// Collect implements amqpconn.FrontEnd.
func (c *conn) Collect(b []byte) []byte {
	for _, ch := range c.answers {
		ch.answering = false
		if !c.Final {
			b = ch.confirms.appendTo(b, ch.id)
		}
	}
	clear(c.answers)
	c.answers, c.Unread = c.answers[:0], 0
	r := &c.round
	r.gets, c.gets = c.gets, r.gets[:0]
	r.awake, c.awake = c.awake, r.awake[:0]
	if c.Final {
		r.gets, r.awake = r.gets[:0], r.awake[:0]
	}
	return b
}

// AppendDeliveries implements amqpconn.FrontEnd.
func (c *conn) AppendDeliveries(b []byte) []byte { return c.round.appendDeliveries(c, b) }

// Written implements amqpconn.FrontEnd.
func (c *conn) Written() { c.round.settleNoAck() }
