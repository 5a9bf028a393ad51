package amqp10

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// incoming is a link on which a client sends messages.
type incoming struct {
	*link

	// These fields are written while the link opens.
	anonymous  bool // each message has its address in the property `to`
	management bool
	window     uint32 // see publishCredit
	maxSize    int

	// These fields belong to the reader goroutine.
	address  string // on an anonymous link, the address that in.to was parsed from
	to       destination
	writer   *gateway.Writer
	parts    []byte
	lastSize int // of the last message with several frames

	// The reader goroutine changes these fields, and holds the lock to do so.
	current wire.Transfer // the first frame of the message that is arriving
	sizeTag tag           // the size of the current message, once it is complete

	// The connection's lock guards the fields below.
	receiving bool       // more frames of in.current follow
	pending   uint32     // messages without an outcome
	granted   uint32     // the credit when it was last renewed
	inLine    bool       // the task awaitCredit is running
	sizes     recentSize // of the messages
	requests  amqpconn.FIFO[request]

	refused int  // messages that arrived while the link was closing
	silent  bool // no message is expected, so the detach need not wait for a pause
}

func (in *incoming) open(request, reply *wire.Attach) error {
	target, err := wire.ReadTerminus(request.Target)
	in.window, in.maxSize = publishCredit, in.c.Queues.MaxMessageBytes()-queue.MessageReserve
	switch {
	case err != nil:
	case isTopic(&target):
		err = errTopic
	case target.Dynamic:
		err = in.declareTemporary()
		in.to.key, target.Address = in.temporary, wire.QueueAddress(in.temporary)
	case target.Address == managementAddress:
		in.management, in.window, in.maxSize = true, requestCredit, maxRequest
		reply.Properties = paired
	case target.Address == "":
		in.anonymous = true
	default:
		if in.to, err = parseAddress(target.Address); err == nil {
			err = in.checkTarget()
		}
	}
	reply.Target, reply.MaxMessageSize = target.Target(), uint64(in.maxSize)
	return err
}

// checkTarget refuses a link whose messages would all be refused.
func (in *incoming) checkTarget() error {
	c := in.c
	if name := in.to.exchange; name != "" {
		if err := c.Session.Authorize("attach", auth.OnExchange(kmsg.ACLOperationWrite, c.VHost, name)); err != nil {
			return err
		}
		if c.node.Image().Exchange(c.VHost, name) == nil {
			return refusal.NoExchange(c.VHost, name)
		}
		return nil
	}
	if err := c.Session.Writer("attach").CheckSender(c.VHost, &message.Message{RoutingKey: in.to.key}); err != nil {
		return err
	}
	if _, exists := c.Queues.Queue(c.VHost, in.to.key); !exists && !rpc.IsMailbox(in.to.key) {
		return refusal.NoQueue(c.VHost, in.to.key)
	}
	return nil
}

func (in *incoming) startLocked() { in.grantLocked() }

func (in *incoming) flowLocked(*wire.Flow) {} // only a receiver changes the credit

func (s *session) transfer(f *wire.Frame) error {
	t, err := wire.ReadTransfer(f.Fields)
	if err != nil {
		return err
	}
	s.c.InBody = t.More
	in := s.countTransfer(&t, len(f.Payload))
	if in == nil {
		return nil
	}
	defer in.busy.Done()
	return in.receive(&t, f.Payload)
}

// countTransfer returns the link of a frame and marks it as busy. It returns nil if the frame is to be ignored.
func (s *session) countTransfer(t *wire.Transfer, payload int) *incoming {
	s.c.Mu.Lock()
	defer s.c.Mu.Unlock()
	s.countFrameLocked(payload, t.More)
	var in *incoming
	if l := s.links[t.Handle]; l != nil {
		in, _ = l.role.(*incoming)
	}
	switch state, _ := t.State.Descriptor(); {
	case in == nil:
		s.endLocked(wire.Errorf(wire.UnattachedHandle, "handle %d is not that of a sending link", t.Handle))
		return nil
	case in.closing:
	case state == wire.DescribesTransactionalState:
		in.closeLocked(errTransactions)
	case in.receiving && (!t.HasID || t.ID == in.current.ID):
		in.current.Settled = in.current.Settled || t.Settled
	case in.receiving || !t.HasID:
		in.closeLocked(wire.Errorf(wire.InvalidField, "the delivery-id is missing, or changes within a message"))
	case in.credit == 0:
		in.closeLocked(wire.Errorf(wire.TransferLimitExceeded, "the link has no credit"))
	case t.Format != 0:
		in.closeLocked(wire.Errorf(wire.NotImplemented, "the message format %#x is not supported", t.Format))
	default:
		in.current = wire.Transfer{ID: t.ID, HasID: true, Settled: t.Settled}
		in.count++
		in.credit--
		in.pending++
	}
	if in.closing {
		in.refuseLateLocked(t)
		return nil
	}
	in.receiving = t.More && !t.Aborted
	in.countSizeLocked(len(in.parts) + payload)
	in.busy.Add(1)
	return in
}

var errTransactions = wire.Errorf(wire.NotImplemented, "transactions are not supported")

// receive handles the payload of a frame. A message that arrives in one frame is not copied.
func (in *incoming) receive(t *wire.Transfer, payload []byte) (err error) {
	switch {
	case t.Aborted:
		in.c.Session.Discarded(len(in.parts) + len(payload))
		in.dropParts()
		in.finish(nil)
		return nil
	case len(in.parts)+len(payload) > in.maxSize:
		in.c.Session.Discarded(len(in.parts) + len(payload))
		in.refuseOversized()
		return nil
	case t.More && in.parts == nil && !in.management:
		// The size is not announced, and the route of an anonymous link is not known yet. Assume the last ones.
		head := message.Message{Exchange: in.to.exchange, RoutingKey: in.to.key}
		if err := in.c.AwaitTurn(in.writer, &head, max(in.lastSize+messageOverhead, len(payload))); err != nil {
			return err
		}
	}
	if t.More || in.parts != nil {
		limit := len(in.parts) + len(payload)
		if t.More { // the size is not announced
			limit = in.maxSize
		}
		if in.parts, err = in.c.AppendPart(in.parts, payload, limit); err != nil || t.More {
			return err
		}
		payload = in.parts
		in.lastSize = len(payload)
		defer in.dropParts()
	}
	if in.management {
		return in.enqueueRequest(payload)
	}
	return in.publish(payload)
}

// refuseOversized rejects the current message, of which more frames may follow, and closes the link.
func (in *incoming) refuseOversized() {
	err := wire.Errorf(wire.MessageSizeExceeded, "a message is larger than the max-message-size of %d", in.maxSize)

	in.c.Mu.Lock()
	defer in.c.Mu.Unlock()
	in.closeLocked(err)
	in.receiving = false
	in.finishLocked([]uint64{in.currentTag()}, in.rejection(err))
}

func (in *incoming) dropParts() {
	in.c.ReleaseParts(in.parts)
	in.parts = nil
}
