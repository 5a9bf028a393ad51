package zeromq

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// A request's correlation ID has its number on the connection (8 bytes) and its encoded envelope, in base64. The broker
// thus keeps nothing for an open request. maxEnvelope is what then fits into AMQP's 255 bytes.
const maxEnvelope = 180

var (
	errEnvelope = fmt.Errorf("the frames before the first empty frame of a request exceed %d bytes", maxEnvelope)
	errUnread   = errors.New("the client is not reading its replies, and the broker has no memory for more")
	errReplyID  = errors.New("a worker's reply does not have the correlation_id of its request")
)

// splitRequest returns the encoded envelope and the body of a request.
func splitRequest(m zmtp.Message) (envelope []byte, body zmtp.Message, err error) {
	frames, body := m.Envelope()
	if len(frames.Data)+2*len(frames.Sizes) > maxEnvelope {
		return nil, body, errEnvelope
	}
	return frames.Append(nil, true), body, nil
}

// requester is the role for REQ and DEALER sockets whose requests are answered by workers. Each connection has its own
// mailbox, so no peer can get another's reply.
type requester struct {
	passive
	c        *conn
	mailbox  *gateway.Consumer
	requests atomic.Uint64
	answered uint64 // the number of the last request that the writer has answered
}

func openRequester(c *conn, t *meta.Topic) (role, error) {
	if c.options.confirm {
		return &confirmer{c: c, shrunk: make(chan struct{}, 1)}, nil
	}
	if !t.HasLedger() {
		return nil, fmt.Errorf("without --confirm, %w", errNeedsQueue)
	}
	replies := queue.Consume{Queue: queue.ReplyTo, NoAck: true, Wake: c.wake, Dropped: func() { _ = c.drop(errUnread) }}
	mailbox, err := c.session.Consume(c.ctx, requestName, replies)
	if err != nil {
		return nil, err
	}
	return &requester{c: c, mailbox: mailbox}, nil
}

func (r *requester) message(m zmtp.Message, tooLarge error) error {
	id := binary.BigEndian.AppendUint64(nil, r.requests.Add(1))
	envelope, body, err := splitRequest(m)
	if err := cmp.Or(tooLarge, err); err != nil {
		return r.c.drop(err)
	}
	correlation := base64.RawURLEncoding.EncodeToString(append(id, envelope...))
	properties := wire.Properties{ReplyTo: r.mailbox.Mailbox(), CorrelationID: correlation}
	return r.c.store(body, properties.Append(nil), r.c)
}

func (r *requester) appendOutput(b []byte) (_ []byte, deliveries int, _ error) {
	for len(b) < maxWrite { // A mailbox can hold more than should be copied at once.
		list := r.c.take(r.mailbox, 1)
		if len(list) == 0 {
			break
		}
		d := &list[0]
		id, err := base64.RawURLEncoding.AppendDecode(nil, message.Property(d.Message.Properties, "correlation_id"))
		if err != nil || len(id) < 8 || !zmtp.IsEnvelope(id[8:]) {
			_ = r.c.drop(errReplyID)
			continue
		}
		// A redelivered request can have two replies. A REQ socket would take the second for that of its next request.
		number := binary.BigEndian.Uint64(id)
		if r.c.socketName == "REQ" && (number != r.requests.Load() || number == r.answered) {
			continue
		}
		r.answered = number
		b = decode(&d.Message).append(append(b, id[8:]...))
		deliveries++
	}
	return b, deliveries, nil
}

func (r *requester) busy() bool { return r.answered != r.requests.Load() }

func (r *requester) close() { r.mailbox.Close() }
