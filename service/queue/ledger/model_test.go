package ledger

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// This file is a model of how messages are delivered and settled: three brokers, each with a gateway and clients, and a
// leader of the queue, which changes. Brokers are cut off or killed, and messages between them are lost or come late.
// The ledgers are real, and all that changes them is a frame in a log. What must hold:
//
//   - A message that was written to a client is written again only with redelivered=true.
//   - A message whose ack was committed is never written again.
//   - When the faults have ended every message is settled.

// Times in ticks of 0.1 s. rule Q3 needs clientFresh + the time of a deliver call < silent.
const (
	lease       = 50  // how long a leader delivers after a majority has confirmed it
	clientFresh = 30  // how long a gateway writes to clients after sending its last answered deliver call
	silent      = 100 // the silence after which a leader ends a gateway's session
	patience    = 20  // the timeout after which a gateway retries
	electAfter  = 15  // the silence after which followers elect a new leader
)

type world struct {
	r           *rand.Rand
	t           int
	clientFresh int
	log         []entry
	leaders     []*leader // the newest is the last
	cutUntil    [3]int    // by broker
	gateways    []*gateway
	messages    []message
	written     map[int64]bool // offsets that a client has got
	acked       map[int64]bool // offsets whose ack was committed
	fail        string
}

// entry is one of the log: records, or a frame.
type entry struct {
	records int64
	frame   []byte
}

// message is one between brokers, or to the same broker.
type message struct {
	at      int
	arrives func()
}

// leader is a broker that leads the queue, or thinks so.
type leader struct {
	broker    int
	ledger    *Ledger
	applied   int
	confirmed int // when a majority last confirmed it
	began     int
	heard     [3]int // when it last had contact with each gateway
	proposed  []proposal
}

type proposal struct {
	entry
	at        int
	committed func()
}

func (w *world) top() *leader { return w.leaders[len(w.leaders)-1] }

// propose hands an entry to the log. Its frame is made now, but it is committed a little later.
func (w *world) propose(l *leader, e entry, committed func()) {
	l.proposed = append(l.proposed, proposal{e, w.t + w.r.IntN(3), committed})
}

func (w *world) frame(l *leader, commands ...Command) entry {
	frame, n := l.ledger.AppendFrame(nil, int64(w.t), commands)
	if n != len(commands) {
		w.fail = "a frame was full"
	}
	return entry{frame: frame}
}

// commit writes to the log what the leader proposed, in order.
func (w *world) commit() {
	l := w.top()
	for len(l.proposed) > 0 && l.proposed[0].at <= w.t && w.cutUntil[l.broker] <= w.t {
		p := l.proposed[0]
		l.proposed = l.proposed[1:]
		w.log = append(w.log, p.entry)
		w.catchUp(l)
		l.confirmed = w.t
		if p.committed != nil {
			p.committed()
		}
	}
}

func (w *world) catchUp(l *leader) {
	for ; l.applied < len(w.log); l.applied++ {
		if e := w.log[l.applied]; e.records > 0 {
			l.ledger.Extend(l.ledger.End() + e.records)
		} else if _, err := l.ledger.Apply(e.frame); err != nil {
			w.fail = err.Error()
		}
	}
}

// elect makes a broker the leader. Its log may have entries of the old leader that are not known to be committed.
func (w *world) elect(broker int) {
	if len(w.leaders) > 0 {
		old := w.top()
		for range w.r.IntN(len(old.proposed) + 1) {
			w.log = append(w.log, old.proposed[0].entry)
			old.proposed = old.proposed[1:]
		}
		old.proposed = nil
	}
	l := &leader{broker: broker, ledger: New(), confirmed: w.t, began: w.t}
	w.leaders = append(w.leaders, l)
	if len(w.leaders) > 1 && w.r.IntN(2) == 0 { // from a checkpoint
		old := w.leaders[len(w.leaders)-2]
		if err := l.ledger.Restore(old.ledger.Snapshot()); err != nil {
			w.fail = err.Error()
		}
		l.applied = old.applied
	}
	w.catchUp(l)
}

// leaderAt returns the leader that runs at a broker. It may be deposed without knowing.
func (w *world) leaderAt(broker int) *leader {
	for _, l := range slices.Backward(w.leaders) {
		if l.broker == broker {
			if w.t-l.confirmed <= lease {
				return l
			}
			return nil
		}
	}
	return nil
}

// send brings a message from one broker to another, perhaps late or never.
func (w *world) send(from, to int, arrives func()) {
	delay := 0
	if from != to {
		delay = 1 + w.r.IntN(3)
		if w.r.IntN(50) == 0 {
			delay = w.r.IntN(400)
		}
		if w.r.IntN(60) == 0 {
			return // lost with its connection
		}
	}
	var try func()
	try = func() {
		if from != to && (w.cutUntil[from] > w.t || w.cutUntil[to] > w.t) {
			w.messages = append(w.messages, message{w.t + 1 + w.r.IntN(20), try})
			return
		}
		arrives()
	}
	w.messages = append(w.messages, message{w.t + delay, try})
}

// faults isolates and kills brokers, and holds elections. With calm, it injects no new faults.
func (w *world) faults(calm bool) {
	if !calm && w.r.IntN(300) == 0 {
		if b := w.r.IntN(3); w.cutUntil[(b+1)%3] <= w.t && w.cutUntil[(b+2)%3] <= w.t {
			w.cutUntil[b] = w.t + w.r.IntN(300)
		}
	}
	if !calm && w.r.IntN(400) == 0 { // killed, and started again
		g := w.gateways[w.r.IntN(3)]
		for _, l := range w.leaders {
			if l.broker == g.broker {
				l.confirmed = -1000
			}
		}
		w.open(g)
	}
	l := w.top()
	if w.cutUntil[l.broker] <= w.t && l.confirmed >= 0 {
		l.confirmed = w.t
	}
	if w.t-l.confirmed > electAfter && w.r.IntN(5) == 0 || !calm && w.r.IntN(500) == 0 {
		if b := w.r.IntN(3); w.cutUntil[b] <= w.t {
			w.elect(b)
		}
	}
}

// run returns what went wrong, or nothing.
func run(seed uint64, ticks, clientFresh int) string {
	w := &world{r: rand.New(rand.NewPCG(seed, 0)), clientFresh: clientFresh, written: map[int64]bool{}, acked: map[int64]bool{}}
	w.elect(0)
	for b := range 3 {
		w.gateways = append(w.gateways, &gateway{broker: b})
		w.open(w.gateways[b])
	}
	for w.t = 1; w.t < ticks && w.fail == ""; w.t++ {
		w.faults(w.t > ticks/2)
		l := w.top()
		if w.t < ticks/2 && w.r.IntN(4) == 0 {
			w.propose(l, entry{records: 1 + w.r.Int64N(3)}, nil)
		}
		for b := range 3 {
			number, _, open := l.ledger.Session(int32(b))
			if open && w.t-max(l.began, l.heard[b]) > silent {
				w.propose(l, w.frame(l, Command{Kind: Detach, Session: Session{int32(b), number}, Outcome: Released}), nil)
			}
		}
		if _, delayed := l.ledger.NextDue(); delayed && w.r.IntN(10) == 0 {
			w.propose(l, w.frame(l), nil)
		}
		w.commit()
		for _, g := range w.gateways {
			w.gateway(g)
		}
		messages := w.messages
		w.messages = nil
		for _, m := range messages {
			if m.at <= w.t {
				m.arrives()
			} else {
				w.messages = append(w.messages, m)
			}
		}
	}
	l := w.top().ledger
	if w.fail == "" && (l.Start() < l.End() || l.End() == 0) {
		return fmt.Sprintf("not settled: %d held, %d delayed, start %d, next %d, end %d", l.Unacked(), l.Delayed(), l.Start(), l.Next(), l.End())
	}
	if w.fail == "" { // a replica that has seen only the log
		replica := &leader{ledger: New()}
		w.catchUp(replica)
		if !bytes.Equal(replica.ledger.Snapshot(), l.Snapshot()) {
			return "two replicas differ"
		}
	}
	return w.fail
}

func TestDeliveriesUnderFaults(t *testing.T) {
	for seed := range seeds(t, 20) {
		if s := run(seed, 7000, clientFresh); s != "" {
			t.Errorf("seed %d: %s", seed, s)
		}
	}
}

// If a gateway writes to its clients without a time limit, it delivers a message as new that another consumer has had
// meanwhile. This shows that the model detects a violation of rule Q3.
func TestRuleQ3ClientsOfACutBroker(t *testing.T) {
	for seed := range uint64(400) {
		if run(seed, 7000, 1<<30) != "" {
			return
		}
	}
	t.Error("nobody noticed that gateways deliver late")
}

// gateway is the part of a broker to which clients are connected.
type gateway struct {
	broker  int
	session Session
	seq     uint64
	pending []Command // not known to be committed (rule Q4)
	ids     uint64
	last    map[uint64]uint64     // by consumer: the last delivery that came
	unread  []modelDelivery       // not written to the client
	unacked map[uint64][]Delivery // written to the client
	acks    map[uint64][]int64    // by command: the offsets that it acks

	commandSent, deliverSent int // when, if an answer is awaited
	answered                 int // when the last deliver call that was answered was sent
	leader                   int // as the gateway believes
}

type modelDelivery struct {
	consumer uint64
	Delivery
}

func (g *gateway) add(c Command) uint64 {
	g.seq++
	c.Session, c.Seq = g.session, g.seq
	g.pending = append(g.pending, c)
	return c.Seq
}

func (w *world) open(g *gateway) {
	*g = gateway{
		broker: g.broker, session: Session{int32(g.broker), g.session.Number + 1}, leader: g.leader, answered: g.answered,
		last: map[uint64]uint64{}, unacked: map[uint64][]Delivery{}, acks: map[uint64][]int64{},
	}
	g.add(Command{Kind: Open})
	for range 1 + w.r.IntN(2) {
		w.consume(g, Command{Prefetch: 1 + w.r.Uint32N(4)})
	}
}

func (w *world) consume(g *gateway, c Command) {
	g.ids++
	g.last[g.ids] = 0
	c.Kind, c.Consumer = Attach, g.ids
	g.add(c)
}

func (w *world) gateway(g *gateway) {
	if w.r.IntN(5) == 0 {
		g.leader = w.top().broker // learns the current leader
	}
	if len(g.pending) > 0 && (g.commandSent == 0 || w.t-g.commandSent > patience) {
		g.commandSent = w.t
		w.command(g, g.leader)
	}
	if g.deliverSent == 0 || w.t-g.deliverSent > patience {
		g.deliverSent = w.t
		w.deliver(g, g.leader)
	}
	w.clients(g)
}

// command sends the pending commands to the leader. The answer comes when they are committed.
func (w *world) command(g *gateway, to int) {
	session, sent := g.session, AppendCommands(nil, g.pending)
	w.send(g.broker, to, func() {
		l := w.leaderAt(to)
		if l == nil {
			return
		}
		l.heard[g.broker] = w.t
		commands, err := ReadCommands(sent)
		if err != nil {
			w.fail = err.Error()
			return
		}
		w.propose(l, w.frame(l, commands...), func() {
			number, last, open := l.ledger.Session(int32(g.broker))
			w.send(to, g.broker, func() {
				switch {
				case session != g.session:
				case number != session.Number || !open:
					w.open(g)
				default:
					g.commandSent = 0
					for len(g.pending) > 0 && g.pending[0].Seq <= last {
						for _, offset := range g.acks[g.pending[0].Seq] {
							w.acked[offset] = true
						}
						g.pending = g.pending[1:]
					}
				}
			})
		})
	})
}

// deliver asks the leader what is new for the consumers.
func (w *world) deliver(g *gateway, to int) {
	session, sent, received := g.session, w.t, maps.Clone(g.last)
	w.send(g.broker, to, func() {
		l := w.leaderAt(to)
		if l == nil {
			return
		}
		l.heard[g.broker] = w.t
		number, _, open := l.ledger.Session(int32(g.broker))
		gone := number > session.Number || number == session.Number && !open
		var answer []modelDelivery
		for _, id := range slices.Sorted(maps.Keys(received)) {
			l.ledger.EachUnacked(Consumer{session, id}, received[id], func(d Delivery) bool {
				answer = append(answer, modelDelivery{id, d})
				return true
			})
		}
		w.send(to, g.broker, func() {
			if session != g.session {
				return
			}
			if gone {
				w.open(g)
				return
			}
			g.deliverSent, g.answered = 0, max(g.answered, sent)
			for _, d := range answer {
				if d.Number > g.last[d.consumer] {
					g.last[d.consumer] = d.Number
					g.unread = append(g.unread, d)
				}
			}
		})
	})
}

// clients read, slowly, and settle what they have read, in any order.
func (w *world) clients(g *gateway) {
	for len(g.unread) > 0 && w.t-g.answered <= w.clientFresh && w.r.IntN(3) > 0 {
		d := g.unread[0]
		g.unread = g.unread[1:]
		if w.written[d.Offset] && d.Count == 1 {
			w.fail = fmt.Sprintf("tick %d: offset %d again without the flag, by broker %d", w.t, d.Offset, g.broker)
		}
		if w.acked[d.Offset] {
			w.fail = fmt.Sprintf("tick %d: offset %d after its ack, by broker %d", w.t, d.Offset, g.broker)
		}
		w.written[d.Offset] = true
		g.unacked[d.consumer] = append(g.unacked[d.consumer], d.Delivery)
	}
	for _, id := range slices.Sorted(maps.Keys(g.unacked)) {
		held := g.unacked[id]
		if len(held) == 0 || w.r.IntN(4) > 0 {
			continue
		}
		i := w.r.IntN(len(held)) * w.r.IntN(2)
		c := Command{Kind: Settle, Consumer: id, Ranges: []Range{{held[i].Number, held[i].Number}}}
		switch w.r.IntN(12) {
		case 0:
			c.Outcome = Released
		case 1:
			c.Outcome, c.Due = Modified, int64(w.t+w.r.IntN(100))
		}
		seq := g.add(c)
		if c.Outcome == Acked {
			g.acks[seq] = []int64{held[i].Offset}
		}
		g.unacked[id] = slices.Delete(held, i, i+1)
	}
	switch w.r.IntN(400) {
	case 0:
		w.consume(g, Command{Prefetch: 1, Once: true}) // basic.get
	case 1:
		if w.t < 3000 { // a consumer goes, and another one comes
			g.add(Command{Kind: Attach, Consumer: 1 + w.r.Uint64N(g.ids), Once: true})
			w.consume(g, Command{Prefetch: 1 + w.r.Uint32N(4)})
		}
	}
}
