package producer

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// repliesBytes is the size at which a batch of direct replies is closed.
const repliesBytes = 1 << 20

// replySender sends direct replies to one broker. One request is in flight at a time, and replies that arrive meanwhile
// form the next request.
type replySender struct {
	s  *Producers
	to int32

	mu      sync.Mutex
	waiting []replyBatch
	sending bool
}

// replyBatch is one request of direct replies, with the publishers that wait for it.
type replyBatch struct {
	payload  []byte
	confirms []confirmation
	owner    *memory.Owner // counts the payload, in the share of the messages that have no topic
}

type confirmation struct {
	c     message.Confirmer
	tag   uint64
	vhost string
}

// sendReply publishes a message to a mailbox. The message is confirmed whether it arrives or is lost.
func (s *Producers) sendReply(to int32, vhost string, m *message.Message, c message.Confirmer, tag uint64) {
	v, ok := s.replies.Load(to)
	if !ok {
		v, _ = s.replies.LoadOrStore(to, &replySender{s: s, to: to})
	}
	r := v.(*replySender)
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.waiting); n == 0 || len(r.waiting[n-1].payload) > repliesBytes {
		owner := s.Memory.Publishes.OwnerOf(meta.TopicID{})
		owner.Add(1)
		r.waiting = append(r.waiting, replyBatch{payload: []byte{rpc.OpReply}, owner: owner})
	}

	last := &r.waiting[len(r.waiting)-1]
	before := len(last.payload)
	last.payload = rpc.AppendDelivery(last.payload, 0, &ledger.Delivery{Count: 1}, m)
	last.owner.Add(int64(len(last.payload) - before))
	last.confirms = append(last.confirms, confirmation{c, tag, vhost})
	if !r.sending {
		r.sending = true
		s.Go(r.send)
	}
}

func (r *replySender) send() {
	for {
		r.mu.Lock()
		if len(r.waiting) == 0 {
			r.sending = false
			r.mu.Unlock()
			return
		}
		next := r.waiting[0]
		r.waiting[0] = replyBatch{}
		r.waiting = r.waiting[1:]
		r.mu.Unlock()
		r.deliver(&next)
		next.owner.Release(int64(len(next.payload)))
		for _, h := range next.confirms {
			h.c.Confirmed([]uint64{h.tag}, nil)
		}
	}
}

// deliver sends one request, and counts the replies that it has not brought to a mailbox.
func (r *replySender) deliver(b *replyBatch) {
	ctx, cancel := context.WithTimeout(r.s.Ctx, rpc.AttemptTimeout)
	defer cancel()
	answer, err := r.s.Node.Call(ctx, r.to, clusterwire.KindReply, b.payload)
	if err != nil {
		r.s.Log.Debug("Direct replies were lost", "peer", r.to, "messages", len(b.confirms), "err", err)
		for _, h := range b.confirms {
			r.s.DropReplies(h.vhost, 1)
		}
		return
	}

	for lost := (binfields.Reader{Rest: answer}); len(lost.Rest) > 0 && !lost.Bad; {
		if i := lost.Uvarint(); !lost.Bad && i < uint64(len(b.confirms)) {
			r.s.DropReplies(b.confirms[i].vhost, 1)
		}
	}
}
