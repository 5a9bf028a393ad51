package queue

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// ReplyTo is the name from which a client consumes answers.
const ReplyTo = message.ReplyTo

const (
	mailboxPrefix = ReplyTo + "."
	// mailboxBytes is what may always wait for a client. More may wait while the broker has room: see fullLocked. Then others that
	// answer the client have to wait, for mailboxPatience at most.
	mailboxBytes    = 4 << 20
	mailboxPatience = time.Second
	// repliesBytes is the size from which a call to another broker takes no further answer.
	repliesBytes = 1 << 20
)

// Mailbox is the consumer of the answers to one client.
type Mailbox struct {
	s    *Service
	o    Consume
	name string

	mu      sync.Mutex // guards the following
	waiting []Delivery
	bytes   int
	last    uint64
	slow    bool // the client takes nothing: what comes is dropped until it does
	over    bool
	room    chan struct{} // closed when the client takes something or has gone
}

// Name is the routing key under which others reach the client.
func (m *Mailbox) Name() string { return m.name }

// openMailbox is Consume for ReplyTo.
func (s *Service) openMailbox(o Consume) (*Mailbox, error) {
	if !o.NoAck {
		return nil, refusal.Errorf(refusal.Invalid, "reply consumer cannot acknowledge")
	}
	var token [16]byte
	_, _ = rand.Read(token[:])
	m := &Mailbox{
		s: s, o: o, room: make(chan struct{}),
		name: mailboxPrefix + strconv.Itoa(int(s.self)) + "." + base64.RawURLEncoding.EncodeToString(token[:]),
	}
	s.mailboxes.Store(m.name, m)
	return m, nil
}

// receive keeps an answer for the client. It waits while too much waits already.
func (m *Mailbox) receive(ctx context.Context, x message.Message) {
	timer := time.NewTimer(mailboxPatience)
	defer timer.Stop()
	m.mu.Lock()
	for m.fullLocked() && !m.slow && !m.over {
		room := m.room
		m.mu.Unlock()
		late := false
		select {
		case <-room:
		case <-timer.C:
			late = true
		case <-ctx.Done():
			late = true
		}
		m.mu.Lock()
		if late && !m.slow && !m.over {
			m.slow = true
			m.s.log.Warn("A client does not read the answers to its requests, and they are dropped", "mailbox", m.name)
		}
	}
	keep := !m.fullLocked() && !m.over
	if keep {
		m.last++
		d := Delivery{Number: m.last, Count: 1, Message: x}
		m.waiting = append(m.waiting, d)
		m.countLocked(d.Message.Size())
	}
	m.mu.Unlock()
	if keep {
		m.o.Wake()
	}
}

// fullLocked reports whether the mailbox accepts no further answer. Mailboxes may use half of the memory that the broker has for
// messages that wait for its clients, so a client that pauses loses nothing and consumers of queues keep the other half.
func (m *Mailbox) fullLocked() bool {
	return m.bytes > mailboxBytes && m.s.buffered.Load() > m.s.bufferLimit.Load()/2
}

func (m *Mailbox) countLocked(bytes int) {
	m.bytes += bytes
	m.s.buffered.Add(int64(bytes))
}

// Take implements Consumer.
func (m *Mailbox) Take(limit int) []Delivery {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := min(limit, len(m.waiting))
	if n <= 0 {
		return nil
	}
	list := m.waiting[:n:n]
	if m.waiting = m.waiting[n:]; len(m.waiting) == 0 {
		m.waiting = nil
	}
	for i := range list {
		m.countLocked(-list[i].Message.Size())
	}
	m.slow = false
	m.makeRoomLocked()
	return list
}

func (m *Mailbox) makeRoomLocked() {
	close(m.room)
	m.room = make(chan struct{})
}

// Close implements Consumer.
func (m *Mailbox) Close() {
	m.s.mailboxes.Delete(m.name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.over {
		m.over, m.waiting = true, nil
		m.countLocked(-m.bytes)
		m.makeRoomLocked()
	}
}

// Cancel implements Consumer.
func (m *Mailbox) Cancel(context.Context) error {
	m.Close()
	return nil
}

// Settle, Limit and Flush implement Consumer: answers are not acknowledged.
func (m *Mailbox) Settle(Outcome, ...uint64)   {}
func (m *Mailbox) Limit(int)                   {}
func (m *Mailbox) Reclaimed(...uint64) bool    { return false }
func (m *Mailbox) Flush(context.Context) error { return nil }

// mailboxBroker returns the broker that a mailbox is at. ok is false if the name is none of a mailbox.
func mailboxBroker(name string) (id int32, ok bool) {
	rest, ok := strings.CutPrefix(name, mailboxPrefix)
	if !ok {
		return 0, false
	}
	broker, _, ok := strings.Cut(rest, ".")
	n, err := strconv.ParseInt(broker, 10, 32)
	return int32(n), ok && err == nil
}

// replies takes answers to one broker. One call is under way, and what comes meanwhile makes up the next one.
type replies struct {
	s  *Service
	to int32

	mu      sync.Mutex
	waiting []envelope // what the next calls take
	sending bool
}

// envelope is what one call takes, and whom to tell afterwards.
type envelope struct {
	payload []byte
	heard   []confirmation
}

type confirmation struct {
	c   Confirmer
	tag uint64
}

// reply publishes a message to a mailbox. It is confirmed when the mailbox has it, or nobody will ever have it.
func (s *Service) reply(to int32, m *message.Message, c Confirmer, tag uint64) {
	v, ok := s.replies.Load(to)
	if !ok {
		v, _ = s.replies.LoadOrStore(to, &replies{s: s, to: to})
	}
	r := v.(*replies)
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.waiting); n == 0 || len(r.waiting[n-1].payload) > repliesBytes {
		r.waiting = append(r.waiting, envelope{payload: []byte{opReply}})
	}
	last := &r.waiting[len(r.waiting)-1]
	last.payload = appendDelivery(last.payload, &assigned{Delivery: ledger.Delivery{Count: 1}}, &stored{message: *m})
	last.heard = append(last.heard, confirmation{c, tag})
	if !r.sending {
		r.sending = true
		s.wg.Go(r.send)
	}
}

func (r *replies) send() {
	for {
		r.mu.Lock()
		if len(r.waiting) == 0 {
			r.sending = false
			r.mu.Unlock()
			return
		}
		next := r.waiting[0]
		r.waiting = r.waiting[1:]
		r.mu.Unlock()
		ctx, cancel := context.WithTimeout(r.s.ctx, appendTimeout)
		if _, err := r.s.node.Call(ctx, r.to, clusterwire.KindReply, next.payload); err != nil {
			r.s.log.Debug("Answers to requests are lost", "broker", r.to, "messages", len(next.heard), "err", err)
		}
		cancel()
		for _, h := range next.heard {
			h.c.Confirmed([]uint64{h.tag}, nil)
		}
	}
}

// Calls of the kind KindReply begin with one of these.
const (
	opReply     = 0 // messages follow, as in the answer to a deliver call. Their routing key is the mailbox
	opIsThere   = 1 // the name of a mailbox follows. The answer is 1 if the broker has it, or 0
	maxMailbox  = 255
	isThereTime = 5 * time.Second
)

func (s *Service) serveReply(ctx context.Context, _ int32, b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, clusterwire.ErrMalformed
	}
	if b[0] == opIsThere {
		if _, ok := s.mailboxes.Load(string(b[1:])); ok {
			return []byte{1}, nil
		}
		return []byte{0}, nil
	}
	r := fields.Reader{Rest: b[1:]}
	for len(r.Rest) > 0 {
		if r.Byte() != itemMessage {
			return nil, clusterwire.ErrMalformed
		}
		_, d := readDelivery(&r, func(b []byte) string { return string(b) })
		if r.Bad {
			return nil, clusterwire.ErrMalformed
		}
		if m, ok := s.mailboxes.Load(d.Message.RoutingKey); ok {
			m.(*Mailbox).receive(ctx, d.Message)
		}
	}
	return nil, nil
}

// mailboxExists is a passive declaration of a mailbox: who works on a long answer may ask whether somebody still wants it.
func (s *Service) mailboxExists(ctx context.Context, name string) (bool, error) {
	id, ok := mailboxBroker(name)
	if !ok || len(name) > maxMailbox || s.node.Image().Brokers[id] == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, isThereTime)
	defer cancel()
	answer, err := s.node.Call(ctx, id, clusterwire.KindReply, append([]byte{opIsThere}, name...))
	if err != nil {
		return false, refusal.Errorf(refusal.Unavailable, "%s", fmt.Sprintf("broker %d does not answer", id))
	}
	return len(answer) == 1 && answer[0] == 1, nil
}
