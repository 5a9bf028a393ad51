package amqp10

import (
	"math"
	"sync"
	"sync/atomic"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// RabbitMQ's clients send HTTP-like requests over a pair of links that have the same name.

const (
	managementAddress = "/management"
	requestCredit     = 8
	maxRequest        = 128 << 10
	// maxReplyBytes bounds the replies of a connection that wait for the client's credit.
	maxReplyBytes = 4 << 20
)

// paired is the properties of a link that belongs to a pair.
var paired wire.Value = wire.Append(nil, wire.Map{wire.Symbol("paired"), true})

// request is a management request that is not answered yet.
type request struct {
	encoded []byte
	tag     uint64
}

// enqueueRequest leaves a request to the link's task, which handles one at a time.
func (in *incoming) enqueueRequest(payload []byte) error {
	encoded, err := in.c.AppendPart(nil, payload, len(payload))
	if err != nil {
		return err
	}
	in.c.locked(func() {
		in.requests.Push(request{encoded, in.currentTag()})
		if in.requests.Len() == 1 {
			in.c.spawn(in.serveRequests)
		}
	})
	return nil
}

func (in *incoming) serveRequests() {
	for more := true; more; {
		var r request
		in.c.locked(func() { r = in.requests.List()[0] })
		reply, err := in.c.serveRequest(in.ctx, r.encoded)
		in.c.ReleaseParts(r.encoded)
		in.c.locked(func() {
			if err == nil {
				err = in.replyLocked(reply)
			}
			if err == nil {
				in.finishLocked([]uint64{r.tag}, wire.Accepted)
			} else if in.finishLocked([]uint64{r.tag}, nil); !in.closing {
				in.s.endLocked(err)
			}
			in.requests.Drop(1)
			more = in.requests.Len() > 0
		})
	}
}

func (in *incoming) replyLocked(reply []byte) error {
	for _, l := range in.s.links {
		if o, ok := l.role.(*outgoing); ok && l.name == in.name && l.activeLocked() {
			if list, ok := o.source.(*replies); ok {
				o.wakeLocked()
				return list.add(reply)
			}
		}
	}
	return wire.Errorf(wire.PreconditionFailed,
		"no receiving link named %.100q is attached to %s", in.name, managementAddress)
}

// replies is the source of a link for management replies. The body of each delivery is a whole encoded message.
type replies struct {
	bytes *atomic.Int64 // conn.replyBytes

	mu      sync.Mutex // guards waiting
	waiting []queue.Delivery
}

func (r *replies) add(reply []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes.Load() > maxReplyBytes {
		return wire.Errorf(wire.ResourceLimitExceeded, "too many management replies wait for link credit")
	}
	r.bytes.Add(int64(len(reply) + amqpconn.MessageCost))
	r.waiting = append(r.waiting, queue.Delivery{Message: message.Message{Body: reply}})
	return nil
}

func (r *replies) Take(limit int) []queue.Delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(limit, len(r.waiting))
	list := r.waiting[:n:n]
	r.waiting = r.waiting[n:]
	for i := range list {
		r.bytes.Add(-int64(len(list[i].Message.Body) + amqpconn.MessageCost))
	}
	return list
}

func (r *replies) Drained() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting) == 0
}

func (r *replies) Grant(int, bool) {}
func (r *replies) Close()          { r.Take(math.MaxInt) }
