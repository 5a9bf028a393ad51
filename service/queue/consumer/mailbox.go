package consumer

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"strconv"
	"sync"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// mailboxWait is how long a client may take no reply before those that its mailbox has no room for are dropped.
const mailboxWait = time.Second

// Mailbox is a client's consumer of direct replies (amq.rabbitmq.reply-to). There is no queue. The front end writes the
// name of the mailbox, which includes this broker's ID, into the reply-to property of the client's requests. A server
// publishes its reply to that name through the default exchange. Nothing is stored, so a reply is delivered at most
// once.
type Mailbox struct {
	s    *Consumers
	o    Consume
	name string
	room *memory.Owner // counts the waiting replies in the pool Deliveries

	mu      sync.Mutex // guards the fields below
	waiting []rpc.Delivery
	last    uint64
	slow    bool // the client is not reading, so replies that do not fit are dropped
	closed  bool
	drained chan struct{} // closed when the client takes a reply or the mailbox closes
}

// Name returns the routing key with which servers reach the client.
func (m *Mailbox) Name() string { return m.name }

// openMailbox implements Consume for the pseudo-queue message.ReplyTo.
func (s *Consumers) openMailbox(o Consume) (*Mailbox, error) {
	if !o.NoAck {
		return nil, refusal.Errorf(refusal.Invalid, "reply consumer cannot acknowledge")
	}
	var token [16]byte
	_, _ = rand.Read(token[:])
	m := &Mailbox{
		s: s, o: o, room: s.buffered.NewOwner(), drained: make(chan struct{}),
		name: rpc.MailboxPrefix + strconv.Itoa(int(s.Self)) + "." + base64.RawURLEncoding.EncodeToString(token[:]),
	}
	s.mailboxes.Store(m.name, m)
	return m, nil
}

// receive buffers a reply for the client. If the mailbox is full, it waits briefly for space, and drops the reply if
// none becomes free.
func (m *Mailbox) receive(ctx context.Context, x message.Message) {
	timer := time.NewTimer(mailboxWait - m.room.StalledFor())
	defer timer.Stop()
	m.mu.Lock()
	for m.fullLocked(x.Size()) && !m.slow && !m.closed {
		drained := m.drained
		m.mu.Unlock()
		late := false
		select {
		case <-drained:
		case <-time.After(memory.Untouched / 4): // Other consumers may have freed the memory.
		case <-timer.C:
			late = true
		case <-ctx.Done():
			late = true
		}
		m.mu.Lock()
		if late && !m.slow && !m.closed {
			m.slow = true
			m.s.Log.Warn("Dropping direct replies because the client is not reading them", "mailbox", m.name)
		}
	}
	open := !m.closed
	keep := open && !m.fullLocked(x.Size())
	if keep {
		m.last++
		d := rpc.Delivery{Number: m.last, Count: 1, Message: x}
		m.waiting = append(m.waiting, d)
		m.room.Add(int64(d.Message.Size()))
	}
	m.mu.Unlock()

	switch {
	case keep:
		m.o.Wake()
	case open && m.o.Dropped != nil: // the front end counts it for its own queue
		m.o.Dropped()
	default:
		m.s.DropReplies(m.o.VHost, 1)
	}
}

// fullLocked reports whether the mailbox has no room for a reply. Replies are in no log and cannot be freed, so large
// ones leave a quarter of the pool to the consumers of queues.
func (m *Mailbox) fullLocked(size int) bool {
	pool := m.s.buffered
	return !m.room.Admits(int64(size)) || (size > memory.Small && pool.Free() < pool.Limit()/4)
}

// Take implements Consumer.
func (m *Mailbox) Take(limit int) []rpc.Delivery {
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
	taken := 0
	for i := range list {
		taken += list[i].Message.Size()
	}
	m.room.Release(int64(taken))
	m.slow = false
	m.signalDrainedLocked()
	return list
}

func (m *Mailbox) signalDrainedLocked() {
	close(m.drained)
	m.drained = make(chan struct{})
}

// Close implements Consumer.
func (m *Mailbox) Close() {
	m.s.mailboxes.Delete(m.name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.s.DropReplies(m.o.VHost, len(m.waiting))
		m.closed, m.waiting = true, nil
		m.room.Withdraw(m.room.Held())
		m.signalDrainedLocked()
	}
}

// Cancel implements Consumer.
func (m *Mailbox) Cancel(context.Context) error {
	m.Close()
	return nil
}

// Settle, Limit, Reclaimed and Flush do nothing, because replies are not acknowledged.
func (m *Mailbox) Settle(Outcome, ...uint64) {}

func (m *Mailbox) Limit(int) {}

func (m *Mailbox) Reclaimed(...uint64) bool { return false }

func (m *Mailbox) Flush(context.Context) error { return nil }

// Grant and Annotate do nothing either, because a mailbox has only one consumer.
func (m *Mailbox) Grant(int, bool) {}

func (m *Mailbox) Annotate(Outcome, ledger.Annotations, ...uint64) {}

// Drained implements Link.
func (m *Mailbox) Drained() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.waiting) == 0
}

func (s *Consumers) serveReply(ctx context.Context, _ int32, b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, clusterwire.ErrMalformed
	}
	if b[0] == rpc.OpMailboxExists {
		if _, ok := s.mailboxes.Load(string(b[1:])); ok {
			return []byte{1}, nil
		}
		return []byte{0}, nil
	}
	list, err := rpc.ReadDeliveries(&binfields.Reader{Rest: b[1:]})
	var lost []byte
	for i, d := range list {
		if m, ok := s.mailboxes.Load(d.Message.RoutingKey); ok {
			m.(*Mailbox).receive(ctx, d.Message)
		} else {
			lost = binary.AppendUvarint(lost, uint64(i)) // only the sender knows the virtual host
		}
	}
	return lost, err
}
