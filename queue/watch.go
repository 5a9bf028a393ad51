package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// A gateway always has one question under way to each broker: what is new for my consumers? The broker answers when something is, or after
// a second. A new watch begins with question 1. It ends when an answer is lost, and the next one tells everything again.
//
//	question: run (8), watch (8), number of the question (varint), window (varint): the bytes that may wait for a consumer. Older versions
//	          do not send it: it is windowBytes
//	answer:   items
//	lead:     1, topic (16), partition (4), epoch (varint), session (varint), open (1). The sender leads this queue, in which the
//	          gateway has a session. What follows is about it
//	gone:     2, topic (16), partition (4), epoch (varint). The sender leads it no more
//	message:  3, consumer, number, count, failures (varints), exchange, routing key, properties, body (each with a varint length)
//	again:    4, run (8). The watch is not known: begin a new one. The run is the latest of this gateway that the broker has heard of
//	nothing:  5, consumer, number (varints). There is no message for this delivery: it has expired, for example
//	full:     6, consumer (varint). The consumer holds more, for which the window has no room: the gateway has to say when to go on. If the
//	          window is windowBytes, the gateway knows it by itself
const (
	itemLead    = 1
	itemGone    = 2
	itemMessage = 3
	itemAgain   = 4
	itemNothing = 5
	itemFull    = 6
)

const (
	// watchTime is how long a question waits for news.
	watchTime = time.Second
	// answerBytes is the size at which an answer takes no further message.
	answerBytes = 64 << 10
	// deliverAtOnce bounds the deliveries that an answer takes from one queue before it turns to the next.
	deliverAtOnce = 1000
)

// watch is what one gateway was told by this broker. Its questions come one after another.
type watch struct {
	broker int32
	id     uint64
	run    uint64
	began  time.Time

	question uint64 // the last one; Service.mu guards it

	// replaced says that the gateway has a newer watch. This one must not take news from a ledger any more: they come only once.
	replaced atomic.Bool

	mu     sync.Mutex // guards news, queued and room
	news   []*lead    // leaderships to look at
	queued map[*lead]bool
	wake   chan struct{}
	room   []room // consumers whose gateway has room again

	told map[*lead]*told // of the goroutine that answers
}

// room names a consumer that takes more messages, and the last delivery that its gateway has.
type room struct {
	l                           *lead
	session, consumer, received uint64
}

// told is what the gateway knows of one queue.
type told struct {
	session uint64
	open    bool
	sent    map[uint64]sent // by consumer
	late    []uint64        // consumers that have deliveries to be sent, each once
	isLate  map[uint64]bool
	pruneAt int // the size of sent at which consumers that are gone are looked for
}

// sent is what a consumer was sent: the number of its last delivery, and the bytes since its gateway has told that it has room.
type sent struct {
	number uint64
	bytes  int
	full   bool // the gateway was told that it has to say when to go on
}

// appendFull tells the gateway of a consumer that has no room.
func (t *told) appendFull(b []byte, consumer uint64, window int) []byte {
	was := t.sent[consumer]
	if was.full || window >= windowBytes {
		return b
	}
	was.full = true
	t.sent[consumer] = was
	return binary.AppendUvarint(append(b, itemFull), consumer)
}

func newTold(session uint64) *told {
	return &told{session: session, sent: map[uint64]sent{}, isLate: map[uint64]bool{}, pruneAt: pruneSent}
}

// pruneSent: each basic.get is a consumer of its own.
const pruneSent = 1000

// prune forgets the consumers that are gone.
func (t *told) prune(book *ledger.Ledger, broker int32) {
	if len(t.sent) < t.pruneAt {
		return
	}
	kept := map[uint64]sent{}
	book.EachConsumer(broker, func(id uint64) {
		if n, ok := t.sent[id]; ok {
			kept[id] = n
		}
	})
	t.sent, t.pruneAt = kept, 2*len(kept)+pruneSent
}

func (t *told) add(consumer uint64) {
	if !t.isLate[consumer] {
		t.isLate[consumer] = true
		t.late = append(t.late, consumer)
	}
}

func newWatch(broker int32, run, id uint64) *watch {
	return &watch{broker: broker, run: run, id: id, question: 1, began: time.Now(), queued: map[*lead]bool{}, wake: make(chan struct{}, 1), told: map[*lead]*told{}}
}

// look has the watch look at l again.
func (w *watch) look(l *lead) {
	w.mu.Lock()
	if !w.queued[l] {
		w.queued[l] = true
		w.news = append(w.news, l)
	}
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *watch) next() *lead {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.news) == 0 {
		return nil
	}
	l := w.news[0]
	w.news[0] = nil
	w.news = w.news[1:]
	delete(w.queued, l)
	return l
}

// serveDeliver answers a gateway's question.
func (s *Service) serveDeliver(ctx context.Context, from int32, question []byte) ([]byte, error) {
	if len(question) < 16 {
		return nil, clusterwire.ErrMalformed
	}
	run, id := binary.BigEndian.Uint64(question), binary.BigEndian.Uint64(question[8:])
	r := fields.Reader{Rest: question[16:]}
	number, window := r.Uvarint(), windowBytes
	if len(r.Rest) > 0 {
		window = int(min(r.Uvarint(), windowBytes))
	}
	if r.Bad {
		return nil, clusterwire.ErrMalformed
	}
	latest := s.hear(from, run)
	again := binary.BigEndian.AppendUint64([]byte{itemAgain}, latest)
	if run < latest {
		return again, nil
	}
	w := s.watchOf(from, run, id, number)
	if w == nil {
		return again, nil
	}
	timer := time.NewTimer(watchTime)
	defer timer.Stop()
	for {
		answer := w.collect(nil, window)
		if s.thawed(w) {
			return again, nil
		}
		if len(answer) > 0 {
			return answer, nil
		}
		select {
		case <-w.wake:
		case <-timer.C:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.ctx.Done():
			return nil, errStopping
		}
	}
}

// goOn lets a consumer have more messages, because its gateway has room for them.
func (s *Service) goOn(broker int32, r room) {
	for _, w := range s.watching() {
		if w.broker == broker {
			w.mu.Lock()
			w.room = append(w.room, r)
			w.mu.Unlock()
			w.look(r.l)
		}
	}
}

func (w *watch) takeRoom() {
	w.mu.Lock()
	list := w.room
	w.room = nil
	w.mu.Unlock()
	for _, r := range list {
		if t := w.told[r.l]; t != nil && t.session == r.session {
			t.sent[r.consumer] = sent{number: max(t.sent[r.consumer].number, r.received)}
			t.add(r.consumer)
		}
	}
}

// collect appends what is new to an answer. No consumer gets more when window bytes are on their way to it.
func (w *watch) collect(b []byte, window int) []byte {
	w.takeRoom()
	var again []*lead
	for len(b) < answerBytes {
		l := w.next()
		if l == nil {
			break
		}
		if !l.leads() {
			if w.told[l] != nil {
				delete(w.told, l)
				b = appendLead(b, itemGone, l)
			}
			continue
		}
		if !l.verifiedSince(l.s.pulse.beat()) {
			l.s.wg.Go(func() {
				if l.verify(l.ctx) == nil {
					w.look(l)
				}
			})
			continue
		}
		var more bool
		if b, more = w.deliver(b, l, window); more {
			again = append(again, l)
		}
	}
	for _, l := range again {
		w.look(l)
	}
	return b
}

func appendLead(b []byte, item byte, l *lead) []byte {
	b = appendKey(append(b, item), l.key)
	return binary.AppendUvarint(b, uint64(l.epoch))
}

// assigned is a delivery to a consumer.
type assigned struct {
	consumer uint64
	ledger.Delivery
}

// deliver appends the news of one queue. more says that something is left.
func (w *watch) deliver(b []byte, l *lead, window int) (_ []byte, more bool) {
	t := w.told[l]
	var full []uint64
	var list []assigned
	var session uint64
	var open bool
	var end int64
	l.view(func(book *ledger.Ledger) {
		session, _, open = book.Session(w.broker)
		if w.replaced.Load() || session == 0 || runOf(session) != w.run {
			t = nil
			return
		}
		if t == nil || t.session != session {
			t = newTold(session)
			book.EachConsumer(w.broker, t.add)
		}
		t.prune(book, w.broker)
		end = book.End()
		book.DrainAssigned(w.broker, t.add)
		for len(t.late) > 0 && len(list) < deliverAtOnce {
			id := t.late[0]
			t.late = t.late[1:]
			delete(t.isLate, id)
			if t.sent[id].bytes >= window {
				full = append(full, id)
				continue // goOn brings it back
			}
			book.EachUnacked(ledger.Consumer{Session: ledger.Session{Broker: w.broker, Number: session}, ID: id}, t.sent[id].number, func(d ledger.Delivery) bool {
				if len(list) == deliverAtOnce {
					t.add(id)
					return false
				}
				list = append(list, assigned{id, d})
				return true
			})
		}
	})
	if t == nil {
		delete(w.told, l)
		return b, false
	}
	header := len(b)
	b = appendLead(b, itemLead, l)
	b = binary.AppendUvarint(b, session)
	if open {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	start := len(b)
	var skipped []ledger.Command
	unreadable := false
	delivered := 0 // bytes
	for _, id := range full {
		b = t.appendFull(b, id, window)
	}
	for i, a := range list {
		if t.sent[a.consumer].bytes >= window {
			b = t.appendFull(b, a.consumer, window)
			continue
		}
		if len(b) >= answerBytes {
			t.resume(list[i:])
			more = true
			break
		}
		m, err := l.messages.read(l, a.Offset, end)
		if expired := err == nil && l.expired(&a.Delivery, &m); expired || errors.Is(err, errNoMessage) {
			outcome := ledger.Acked
			if expired {
				outcome = ledger.Expired
			}
			skipped = append(skipped, ledger.Command{
				Kind: ledger.Settle, Session: ledger.Session{Broker: w.broker, Number: session}, Consumer: a.consumer, Outcome: outcome,
				Ranges: []ledger.Range{{First: a.Number, Last: a.Number}},
			})
			m = stored{}
			b = binary.AppendUvarint(append(b, itemNothing), a.consumer)
			b = binary.AppendUvarint(b, a.Number)
		} else if err != nil {
			l.s.log.Error("A message cannot be read", "queue", l.queue, "offset", a.Offset, "err", err)
			t.resume(list[i:])
			unreadable = true
			time.AfterFunc(time.Second, func() { w.look(l) })
			break
		} else {
			b = appendDelivery(b, &a, &m)
			delivered += m.message.Size()
		}
		was := t.sent[a.consumer]
		t.sent[a.consumer] = sent{number: a.Number, bytes: was.bytes + m.message.Size()}
	}
	l.s.volumes.delivered(l.key.Topic, delivered)
	if len(skipped) > 0 {
		l.s.wg.Go(func() { _ = l.propose(&proposal{commands: skipped}) }) // the next leader would find them, too
	}
	known := w.told[l]
	w.told[l] = t
	more = (more || len(t.late) > 0) && !unreadable
	if len(b) == start && known == t && t.open == open {
		return b[:header], more // nothing is new
	}
	t.open = open
	return b, more
}

// resume has the next answer go on with deliveries that were not sent.
func (t *told) resume(rest []assigned) {
	for _, a := range rest {
		t.add(a.consumer)
	}
}

func appendDelivery(b []byte, a *assigned, m *stored) []byte {
	b = binary.AppendUvarint(append(b, itemMessage), a.consumer)
	b = binary.AppendUvarint(b, a.Number)
	b = binary.AppendUvarint(b, uint64(a.Count))
	b = binary.AppendUvarint(b, uint64(a.Failures))
	b = binary.AppendUvarint(b, uint64(len(m.message.Exchange)))
	b = append(b, m.message.Exchange...)
	b = binary.AppendUvarint(b, uint64(len(m.message.RoutingKey)))
	b = append(b, m.message.RoutingKey...)
	b = binary.AppendUvarint(b, uint64(len(m.message.Properties)))
	b = append(b, m.message.Properties...)
	b = binary.AppendUvarint(b, uint64(len(m.message.Body)))
	return append(b, m.message.Body...)
}

// changed tells the watches of all gateways that the ledger was changed, or the leadership has ended.
func (l *lead) changed() {
	for _, w := range l.s.watching() {
		w.look(l)
	}
}
