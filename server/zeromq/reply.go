package zeromq

import (
	"crypto/rand"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// replier is the role for REP sockets, which get one request at a time. The reply settles the request.
type replier struct {
	worker
	request *request // the request that the peer has, or nil
}

type request struct {
	// id is sent as the envelope. It is random, because a socket that has reconnected, possibly to another broker,
	// sends its old reply on the new connection.
	id                   string
	replyTo, correlation string
}

func openReplier(c *conn, t *meta.Topic) (role, error) {
	r := &replier{}
	return r, r.open(c, t)
}

func (r *replier) appendOutput(b []byte) ([]byte, int, error) {
	err := r.attach()
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.takeLocked(1)
	if len(list) == 0 {
		return b, 0, err
	}
	m := &list[0].Message
	r.request = &request{
		id:          rand.Text(),
		replyTo:     string(message.Property(m.Properties, "reply_to")),
		correlation: string(message.Property(m.Properties, "correlation_id")),
	}
	b = zmtp.AppendFrame(zmtp.AppendFrame(b, []byte(r.request.id), true), nil, true)
	return decode(m).append(b), 1, nil
}

func (r *replier) message(m zmtp.Message, tooLarge error) (err error) {
	envelope, body := m.Envelope()
	r.mu.Lock()
	request := r.request
	r.mu.Unlock()
	switch {
	case request == nil || string(envelope.Data) != request.id:
		return nil
	case request.replyTo == "":
	case tooLarge != nil:
		err = r.c.drop(tooLarge)
	default:
		err = r.reply(request, body)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request = nil
	r.settleLocked(r.sent, queue.Acked)
	return nil
}

// reply publishes a reply. A refused reply is dropped, because repeating the work would not help.
func (r *replier) reply(to *request, body zmtp.Message) error {
	c, m := r.c, &r.c.outgoing
	m.RoutingKey = to.replyTo
	properties := wire.Properties{CorrelationID: to.correlation}
	encode(m, body, properties.Append(nil), false)

	refused := c.publish(func() error {
		routed, err := c.writer.Publish(c.ctx, c.e.queue.VHost, m, c, 0)
		if err == nil && !routed {
			return fmt.Errorf("the reply queue %q does not exist", to.replyTo)
		}
		return err
	})
	if refused == nil || c.ctx.Err() != nil {
		return refused
	}
	return c.drop(refused)
}
