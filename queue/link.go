package queue

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

const (
	// freshFor is how long after a question was sent its answer allows deliveries to clients (rule Q3).
	freshFor = 3 * time.Second
)

// link asks one broker for deliveries, question after question.
type link struct {
	s      *Service
	node   int32
	cancel context.CancelFunc

	// Only run uses these.
	process  uint64 // Service.run, as the watch knows it
	watch    uint64
	question uint64
	sent     time.Time         // when the last question was sent
	names    map[string]string // exchanges and routing keys that came, so that equal ones share memory
}

// run asks until ctx ends.
func (k *link) run(ctx context.Context) {
	var pause backoff
	for ctx.Err() == nil {
		sent := time.Now()
		// After a long silence the leader may have given this broker's messages to others. A new watch tells of each queue.
		if run := k.s.run.Load(); k.question == 0 || run != k.process || sent.Sub(k.sent) >= freshFor {
			k.process, k.watch, k.question = run, rand.Uint64(), 0
		}
		k.sent = sent
		k.question++
		question := binary.BigEndian.AppendUint64(nil, k.process)
		question = binary.BigEndian.AppendUint64(question, k.watch)
		question = binary.AppendUvarint(question, k.question)
		question = binary.AppendUvarint(question, uint64(k.s.window()))
		call, done := context.WithTimeout(ctx, watchTime+freshFor)
		answer, err := k.s.node.Call(call, k.node, clusterwire.KindDeliver, question)
		done()
		if err == nil && len(answer) == 9 && answer[0] == itemAgain {
			k.s.seen(binary.BigEndian.Uint64(answer[1:]) << runBits)
			k.question = 0
			continue
		}
		if err == nil {
			err = k.receive(answer)
		}
		if err != nil {
			k.question = 0
			if k.s.sleep(pause.next()) != nil {
				return
			}
			continue
		}
		pause = backoff{}
		k.s.answered(k.node, k.watch, sent)
	}
}

// receive takes in an answer. Its messages alias the answer.
func (k *link) receive(answer []byte) error {
	r := fields.Reader{Rest: answer}
	for len(r.Rest) > 0 {
		item := r.Byte()
		var key meta.PartitionKey
		copy(key.Topic[:], r.Bytes(16))
		key.Partition = int32(r.Uint32())
		epoch := int32(r.Uvarint())
		if r.Bad {
			return clusterwire.ErrMalformed
		}
		x := k.s.knownSession(key)
		switch item {
		case itemGone:
			if x != nil {
				x.leaderGone(k.node, epoch)
			}
		case itemLead:
			number, open := r.Uvarint(), r.Byte() == 1
			if !k.receiveFor(x, epoch, number, open, &r) {
				return clusterwire.ErrMalformed
			}
		default:
			return clusterwire.ErrMalformed
		}
	}
	if r.Bad {
		return clusterwire.ErrMalformed
	}
	return nil
}

// receiveFor takes in what an answer says of one queue, up to the next item that is no message.
func (k *link) receiveFor(x *session, epoch int32, number uint64, open bool, r *fields.Reader) bool {
	var wake []*member
	if x != nil {
		x.mu.Lock()
		locked := x // x is nil below when the messages are for nobody
		defer func() {
			locked.mu.Unlock()
			for _, c := range wake {
				c.o.Wake()
			}
		}()
		if epoch > x.epoch {
			x.epoch = epoch
			for _, p := range x.parts {
				p.arrived, p.full = 0, false // a new leader counts anew
			}
		}
		if epoch == x.epoch && (x.leader != k.node || x.watch != k.watch) {
			x.leader, x.watch = k.node, k.watch
			x.s.wakeLater(x, k.node)
		}
		if number != x.number {
			x = nil // an earlier session, or one that is just beginning
		} else if !open {
			x.beginLocked(number)
			x.sendLocked(true)
			x = nil
		}
	}
	for len(r.Rest) > 0 && (r.Rest[0] == itemMessage || r.Rest[0] == itemNothing || r.Rest[0] == itemFull) {
		switch r.Byte() {
		case itemNothing:
			if id, number := r.Uvarint(), r.Uvarint(); x != nil {
				if c := x.missLocked(id, number); c != nil {
					wake = append(wake, c)
				}
			}
			continue
		case itemFull:
			if id := r.Uvarint(); x != nil && x.parts[id] != nil {
				x.parts[id].full = true
				x.parts[id].goOnLocked()
			}
			continue
		}
		id, d := readDelivery(r, k.name)
		if r.Bad {
			return false
		}
		if x == nil {
			continue
		}
		if c := x.receiveLocked(id, d); c != nil && (len(wake) == 0 || wake[len(wake)-1] != c) {
			wake = append(wake, c)
		}
	}
	return true
}

// readDelivery reads what appendDelivery wrote. The message aliases it.
func readDelivery(r *fields.Reader, name func([]byte) string) (consumer uint64, d Delivery) {
	consumer = r.Uvarint()
	d = Delivery{Number: r.Uvarint(), Count: uint32(r.Uvarint()), Failed: uint32(r.Uvarint())}
	bytes := func() []byte { return r.Bytes(r.Count(r.Uvarint(), 1)) }
	d.Message = message.Message{Exchange: name(bytes()), RoutingKey: name(bytes()), Properties: bytes(), Body: bytes()}
	return consumer, d
}

// maxNames bounds the names that a link remembers.
const maxNames = 10_000

func (k *link) name(b []byte) string {
	if s, ok := k.names[string(b)]; ok {
		return s
	}
	if k.names == nil || len(k.names) == maxNames {
		k.names = map[string]string{}
	}
	s := string(b)
	k.names[s] = s
	return s
}

// receiveLocked keeps a delivery for its consumer, which it returns. One that came before is dropped.
func (x *session) receiveLocked(id uint64, d Delivery) *member {
	p := x.parts[id]
	if p != nil && d.Number <= p.received { // the leader tells everything again, with a new watch
		p.arrived += d.Message.Size()
		p.goOnLocked()
		return nil
	}
	if p == nil || p.cancel {
		// The consumer has ended. The ledger knows, or hears it now, but first what the client has said of the message.
		x.takeSettledLocked()
		x.addLocked(ledger.Command{Kind: ledger.Settle, Consumer: id, Outcome: ledger.Released, Ranges: []ledger.Range{{First: d.Number, Last: d.Number}}})
		x.sendLocked(false)
		return nil
	}
	p.arrived += d.Message.Size()
	p.received = d.Number
	p.open++
	d.Number += p.base
	d.Number |= uint64(p.index) << numberBits
	p.buffer = append(p.buffer, d)
	x.s.buffered.Add(int64(d.Message.Size()))
	return p.consumer
}

// missLocked takes note of a delivery without a message, which the leader has settled. It returns a consumer that waited for nothing else.
func (x *session) missLocked(id, number uint64) *member {
	p := x.parts[id]
	if p == nil || number <= p.received {
		return nil
	}
	p.received = number
	if !p.once {
		return nil
	}
	p.refused = errNoMessage
	delete(x.parts, id)
	return p.consumer
}

// leaderGone takes note that a broker leads the queue no more.
func (x *session) leaderGone(node, epoch int32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.leader == node && x.epoch <= epoch {
		x.leader = -1
	}
}

// freshLocked says whether deliveries may be written to clients: the leader has just confirmed that this broker's consumers hold them. If not,
// the consumers are woken when it has.
func (x *session) freshLocked() bool {
	if x.leader >= 0 && x.s.isFresh(x.leader, x.watch) {
		return true
	}
	x.s.wakeLater(x, x.leader)
	return false
}

// goOnLocked tells the leader that there is room for more messages, if the client has taken all that came.
func (p *part) goOnLocked() {
	if len(p.buffer) > 0 || p.arrived < goOnBytes && !p.full {
		return
	}
	p.arrived, p.full = 0, false
	x := p.x
	epoch, number, received := x.epoch, x.number, p.received
	x.s.wg.Go(func() { x.goOn(epoch, number, p.id, received) })
}

// goOn has the leader send what a consumer holds behind the last delivery that was received. Only the leader that sent this counts.
func (x *session) goOn(epoch int32, number, consumer, received uint64) {
	payload := append(appendKey(nil, x.key), opGoOn)
	for _, n := range []uint64{uint64(epoch), number, consumer, received} {
		payload = binary.AppendUvarint(payload, n)
	}
	var pause backoff
	for {
		if _, err := x.s.askLeader(x.key, clusterwire.KindLedger, payload, appendTimeout); err == nil {
			return
		}
		x.mu.Lock()
		over := x.deleted || x.epoch != epoch
		x.mu.Unlock()
		if over || x.s.sleep(pause.next()) != nil {
			return
		}
	}
}
