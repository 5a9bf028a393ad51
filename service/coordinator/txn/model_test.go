package txn

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// world is an in-memory cluster around real Coordinators. Its brokers take turns coordinating one log, and its
// partitions hold records and markers. Every step takes a random time and may fail.
type world struct {
	mu     sync.Mutex
	rng    *rand.Rand
	calm   bool // nothing fails any more
	t0     time.Time
	faults int // per cent

	log     []coordinator.Record // committed
	epoch   int32
	leader  int32 // index into brokers
	brokers []*modelBroker
	locks   map[string]chan struct{}

	image *meta.Image
	skew  time.Duration // of the brokers' clocks
	ahead time.Duration // how far the median of the clocks is ahead
	clock error         // why nothing may expire
	// held, if set, blocks the markers that the broker holding sends.
	held    chan struct{}
	holding int32
	parts   map[TopicPartition]*modelPartition
	pid     int64

	rank      map[Identity]int // the order in which identities were created, since epochs restart with each producer id
	newest    map[string]int   // by transactional id: the rank of the last identity that took it over
	prepared  map[string]int   // counts records by content, to verify that faults occur
	conflicts []string
}

type modelBroker struct {
	w    *world
	self int32
	c    *Coordinator
	lead *Lead // nil if another broker leads
	log  *modelLog
}

// modelLog is one leadership.
type modelLog struct {
	w      *world
	epoch  int32
	state  *State
	ctx    context.Context
	cancel context.CancelFunc
}

// modelPartition holds what producers wrote, until a marker decides it.
type modelPartition struct {
	epochs  map[int64]int16
	pending map[int64][]string // by producer: the transactions whose records these are
	coord   map[int64]int32
	voids   int // markers so far; each invalidates earlier verifications
	decided map[string]map[bool]bool
}

func newWorld(seed uint64, faults int) *world {
	w := &world{
		rng: rand.New(rand.NewPCG(seed, 1)), faults: faults, locks: map[string]chan struct{}{}, parts: map[TopicPartition]*modelPartition{},
		rank: map[Identity]int{}, newest: map[string]int{}, prepared: map[string]int{}, pid: 1000, leader: -1, t0: time.Now(),
	}
	id := meta.TopicID{1}
	t := &meta.Topic{ID: id, Name: "t", Partitions: make([]meta.Partition, 4)}
	w.image = (&meta.Image{Version: 5}).WithTopics(t)
	for p := range int32(4) {
		w.parts[TopicPartition{"t", p}] = &modelPartition{
			epochs: map[int64]int16{}, pending: map[int64][]string{}, coord: map[int64]int32{}, decided: map[string]map[bool]bool{},
		}
	}
	for i := range int32(3) {
		b := &modelBroker{w: w, self: i}
		b.c = newCoordinator(Options{Config: func() *config.Broker { return modelConfig }, Now: w.now})
		b.c.logs = b
		w.brokers = append(w.brokers, b)
		b.c.Start(b)
	}
	w.failover()
	return w
}

var modelConfig = func() *config.Broker {
	b, err := config.NewBroker(map[string]string{
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000", "transactional.id.expiration.ms": "3600000",
		"transaction.remove.expired.transaction.cleanup.interval.ms": "60000",
	})
	if err != nil {
		panic(err)
	}
	return b
}()

// chance returns true with the given probability in percent.
func (w *world) chance(percent int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.calm && w.rng.IntN(100) < percent
}

func (w *world) fault() bool { return w.chance(w.faults) }

// pause lets other goroutines run for a while.
func (w *world) pause() {
	if w.faults > 0 && time.Since(w.t0) > time.Hour {
		panic("nothing ends")
	}
	w.mu.Lock()
	d := time.Duration(w.rng.IntN(20_000)) * time.Microsecond
	w.mu.Unlock()
	time.Sleep(d)
}

// failover immediately makes another broker the coordinator, whatever is in progress.
func (w *world) failover() {
	w.mu.Lock()
	if w.leader >= 0 {
		old := w.brokers[w.leader]
		old.log.cancel()
		old.lead = nil
	}
	w.epoch++
	w.leader = (w.leader + 1) % int32(len(w.brokers))
	b := w.brokers[w.leader]
	state := NewState()
	half := w.rng.IntN(len(w.log) + 1)
	for i, r := range w.log {
		if i == half { // a checkpoint, and what follows it
			restored := NewState()
			if err := restored.Restore(state.Snapshot()); err != nil {
				panic(err)
			}
			state = restored
		}
		state.Replay(r, coordinator.Position{ProducerID: -1})
	}
	b.log = &modelLog{w: w, epoch: w.epoch, state: state}
	b.log.ctx, b.log.cancel = context.WithCancel(context.Background())
	lead := b.c.newLead(b.log)
	w.mu.Unlock()
	lead.resume()
	w.mu.Lock()
	if b.log == lead.Log.(*modelLog) && b.log.ctx.Err() == nil {
		b.lead = lead
	}
	w.mu.Unlock()
}

func (l *modelLog) Epoch() int32             { return l.epoch }
func (l *modelLog) Context() context.Context { return l.ctx }

func (l *modelLog) View(f func(*State)) {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	f(l.state)
}

func (l *modelLog) Decide(ctx context.Context, key string, f func() error) error {
	key = fmt.Sprint(key, l.epoch)
	l.w.mu.Lock()
	lock := l.w.locks[key]
	if lock == nil {
		lock = make(chan struct{}, 1)
		l.w.locks[key] = lock
	}
	l.w.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		select {
		case lock <- struct{}{}:
		case <-l.ctx.Done():
			done <- coordinator.ErrNotCoordinator
			return
		}
		defer func() { <-lock }()
		done <- f()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Append: the leadership may end before the records are committed, or after.
func (l *modelLog) Append(records ...coordinator.Record) error {
	l.w.pause()
	if l.w.fault() {
		l.w.failover()
	}
	l.w.mu.Lock()
	if l.ctx.Err() != nil {
		l.w.mu.Unlock()
		return coordinator.ErrNotCoordinator
	}
	for _, r := range records {
		l.w.log = append(l.w.log, r)
		l.state.Replay(r, coordinator.Position{ProducerID: -1})
		if id, _ := decodeKey(r.Key); r.Value != nil {
			t, err := decode(id, r.Value)
			if err != nil {
				panic(err)
			}
			l.w.prepared[t.Status.String()]++
			for _, i := range []Identity{t.Producer, {t.NextProducerID, 0}} {
				if _, ok := l.w.rank[i]; !ok {
					l.w.rank[i] = len(l.w.rank)
				}
			}
		}
	}
	l.w.mu.Unlock()
	l.w.pause()
	if l.w.fault() {
		l.w.failover()
	}
	if l.ctx.Err() != nil {
		return coordinator.ErrNotCoordinator
	}
	return nil
}

func (l *modelLog) Verify(context.Context) error {
	l.w.pause()
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	if l.ctx.Err() != nil {
		return coordinator.ErrNotCoordinator
	}
	return nil
}

// A modelBroker is the Node and the Logs of its coordinator.

func (l *modelLog) CheckRoom(memory.Pressure) error { return nil }

func (b *modelBroker) Self() int32 { return b.self }

func (b *modelBroker) Image() *meta.Image {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.w.image
}

func (b *modelBroker) Leader(meta.TopicID, int32) (locate.Leader, bool) {
	if b.w.fault() {
		return locate.Leader{}, false
	}
	return locate.Leader{Node: 0}, true
}

func (b *modelBroker) Clock() (time.Duration, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.w.ahead - b.w.skew, b.w.clock
}

func (w *world) now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Now().Add(w.skew)
}

// setClock skews the brokers' clocks, and sets the reason why they are not trusted.
func (w *world) setClock(skew time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.skew, w.clock = skew, err
}

// setMedian puts the median of the clocks ahead.
func (w *world) setMedian(ahead time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ahead = ahead
}

func (b *modelBroker) ProducerIDs(context.Context) (int64, int, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	b.w.pid += 10
	return b.w.pid, 10, nil
}

func (b *modelBroker) Find(context.Context, string) (int32, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.w.leader, nil
}

func (b *modelBroker) Lead(string) (*Lead, error) {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	if b.lead == nil {
		return nil, coordinator.ErrNotCoordinator
	}
	return b.lead, nil
}

func (b *modelBroker) Leads() ([]*Lead, bool) {
	l, err := b.Lead("")
	if err != nil {
		return nil, true
	}
	return []*Lead{l}, true
}

var errLost = errors.New("lost on its way")

// Forward: requests and answers get lost, and requests arrive twice.
func (b *modelBroker) Forward(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
	w := b.w
	w.pause()
	if w.fault() {
		return nil, errLost
	}
	times := 1
	if w.fault() {
		times = 2
	}
	var resp kmsg.Response
	for range times {
		switch req := req.(type) {
		case *kmsg.WriteTxnMarkersRequest:
			w.mu.Lock()
			held := w.held
			if w.holding != b.self {
				held = nil
			}
			w.mu.Unlock()
			if held != nil {
				<-held
			}
			resp = w.mark(req)
		case *kmsg.AddPartitionsToTxnRequest:
			r := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
			for i := range req.Transactions {
				r.Transactions = append(r.Transactions, w.brokers[node].c.AddTransaction(ctx, &req.Transactions[i]))
			}
			resp = r
		}
		w.pause()
	}
	if w.fault() {
		return nil, errLost
	}
	return resp, nil
}

// mark writes markers into the partitions, some of which may fail.
func (w *world) mark(req *kmsg.WriteTxnMarkersRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	for _, m := range req.Markers {
		out := kmsg.NewWriteTxnMarkersResponseMarker()
		out.ProducerID = m.ProducerID
		for _, t := range m.Topics {
			rt := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			rt.Topic = t.Topic
			for _, n := range t.Partitions {
				code := int16(0)
				if w.fault() {
					code = protocol.NotLeaderOrFollower
				} else {
					code = w.markOne(TopicPartition{t.Topic, n}, &m)
				}
				rt.Partitions = append(rt.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: n, ErrorCode: code})
			}
			out.Topics = append(out.Topics, rt)
		}
		resp.Markers = append(resp.Markers, out)
	}
	return resp
}

func (w *world) markOne(tp TopicPartition, m *kmsg.WriteTxnMarkersRequestMarker) int16 {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.parts[tp]
	switch {
	case m.CoordinatorEpoch < p.coord[m.ProducerID]:
		return protocol.TransactionCoordinatorFenced
	case m.ProducerEpoch < p.epochs[m.ProducerID]:
		return protocol.InvalidProducerEpoch
	case m.TransactionVersion >= 2 && m.ProducerEpoch == p.epochs[m.ProducerID] && len(p.pending[m.ProducerID]) > 0:
		return protocol.InvalidProducerEpoch // it is late: this is the next transaction
	}
	p.coord[m.ProducerID], p.epochs[m.ProducerID] = m.CoordinatorEpoch, m.ProducerEpoch
	p.voids++
	for _, tag := range p.pending[m.ProducerID] {
		if p.decided[tag] == nil {
			p.decided[tag] = map[bool]bool{}
		}
		p.decided[tag][m.Committed] = true
	}
	delete(p.pending, m.ProducerID)
	return 0
}

// write models a transactional Produce. The batch is verified with the coordinator, and appended unless a marker
// arrived meanwhile.
func (w *world) write(via *Coordinator, id string, who Identity, p TopicPartition, tag string, add bool) int16 {
	w.mu.Lock()
	part := w.parts[p]
	before := part.voids
	w.mu.Unlock()
	code := via.AddPartitions(context.Background(), id, who.ID, who.Epoch, !add, map[string][]int32{p.Topic: {p.Partition}})[p.Topic][p.Partition]
	w.pause()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case code != 0:
		return code
	case part.voids != before:
		return protocol.InvalidTxnState
	case who.Epoch < part.epochs[who.ID]:
		return protocol.InvalidProducerEpoch
	}
	part.epochs[who.ID] = who.Epoch
	part.pending[who.ID] = append(part.pending[who.ID], tag)
	return 0
}

func (w *world) conflict(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conflicts = append(w.conflicts, fmt.Sprintf(format, args...))
}

// client is a producer that believes it owns the transactional id.
type client struct {
	w    *world
	name string
	id   string
	bump bool // speaks KIP-890
	rng  *rand.Rand
	who  Identity
	n    int

	wrote map[string][]TopicPartition // tag -> where records were acknowledged
	told  map[string]bool             // tag -> what EndTxn acknowledged
}

func (c *client) broker() *Coordinator {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return c.w.brokers[c.w.leader].c
}

// transientCode reports whether a request should be retried.
func transientCode(code int16) bool {
	return transient(code) || code == protocol.ConcurrentTransactions || code == protocol.RequestTimedOut || code == protocol.UnknownServerError
}

// run performs transactions until it is permanently fenced or has done enough.
func (c *client) run(transactions int) {
	ctx := context.Background()
	for again := true; again; {
		who, code := c.broker().InitProducerID(ctx, c.id, 5000, None)
		if again = code != 0; again {
			if !transientCode(code) {
				c.w.conflict("%s: InitProducerId: %s", c.name, protocol.ErrorName(code))
				return
			}
			c.w.pause()
			continue
		}
		c.who = who
		c.w.mu.Lock()
		c.w.newest[c.id] = max(c.w.newest[c.id], c.w.rank[who])
		c.w.mu.Unlock()
	}
	for range transactions {
		if !c.transaction() {
			return
		}
	}
}

// try calls f, which must fail if the client was already fenced.
func (c *client) try(what string, f func() int16) int16 {
	c.w.mu.Lock()
	newest, mine := c.w.newest[c.id], c.w.rank[c.who]
	c.w.mu.Unlock()
	code := f()
	if code == 0 && mine < newest {
		c.w.conflict("%s: %s with %v after another took over", c.name, what, c.who)
	}
	return code
}

// transaction performs one transaction. It returns false if the client is fenced.
func (c *client) transaction() bool {
	ctx := context.Background()
	c.n++
	tag := fmt.Sprintf("%s/%d", c.name, c.n)
	added := false
	for range c.rng.IntN(4) {
		p := TopicPartition{"t", c.rng.Int32N(4)}
		for try := 0; ; try++ {
			code := int16(0)
			if !c.bump {
				code = c.try("add", func() int16 { return c.broker().Add(ctx, c.id, c.who, []TopicPartition{p}, 0) })
				added = added || code == 0
			}
			if code == 0 {
				code = c.try("write", func() int16 { return c.w.write(c.broker(), c.id, c.who, p, tag, c.bump) })
			}
			if code == 0 {
				c.wrote[tag] = append(c.wrote[tag], p)
				added = true
				break
			}
			if !transientCode(code) && code != protocol.TransactionAbortable && code != protocol.InvalidTxnState {
				return c.recover()
			}
			if try > 8 {
				break
			}
			c.w.pause()
		}
	}
	if !added && !c.bump {
		return true
	}
	if c.w.chance(10) {
		time.Sleep(time.Duration(c.rng.IntN(8)) * time.Second) // it may time out meanwhile
	}
	commit := c.rng.IntN(3) > 0 && added
	for {
		next := None
		code := c.try("end", func() (code int16) {
			next, code = c.broker().End(ctx, c.id, c.who, commit, c.bump)
			return code
		})
		lost := c.w.fault() // the answer
		switch {
		case code == 0 && lost:
		case code == 0:
			c.told[tag] = commit
			if c.bump {
				c.who = next
			}
			return true
		case !transientCode(code):
			return c.recover()
		}
		c.w.pause()
	}
}

// recover obtains the next epoch after a non-retriable error, by requesting it (KIP-360) or by aborting (KIP-890).
func (c *client) recover() bool {
	for c.bump && c.rng.IntN(2) == 0 {
		next := None
		code := c.try("abort", func() (code int16) {
			next, code = c.broker().End(context.Background(), c.id, c.who, false, true)
			return code
		})
		if code == 0 {
			c.who = next
			return true
		}
		c.w.pause()
	}
	for {
		who := None
		code := c.try("init", func() (code int16) {
			who, code = c.broker().InitProducerID(context.Background(), c.id, 5000, c.who)
			return code
		})
		switch {
		case code == 0:
			c.who = who
			return true
		case !transientCode(code):
			return false
		}
		c.w.pause()
	}
}

// inWorld runs f with a world and a fake clock.
func inWorld(t *testing.T, seed uint64, faults int, f func(w *world)) {
	synctest.Test(t, func(*testing.T) {
		w := newWorld(seed, faults)
		f(w)
		for _, b := range w.brokers {
			if b.log != nil {
				b.log.cancel()
			}
			b.c.Close()
		}
	})
}

// play lets clients that share two transactional ids run some transactions each, and waits for all of them to complete.
func (w *world) play(seed uint64, n, transactions int) (clients []*client) {
	// Start with high epochs, so that the producers soon exhaust them.
	w.mu.Lock()
	for i := range int64(2) {
		t := Txn{
			ID: fmt.Sprintf("id%d", i), Producer: Identity{i, lastEpoch - int16(w.rng.IntN(12))}, LastEpoch: -1, PrevProducerID: -1,
			NextProducerID: -1, Started: -1,
		}
		w.log = append(w.log, coordinator.Record{Key: encodeKey(t.ID), Value: t.encode()})
	}
	w.mu.Unlock()
	w.failover()
	var wg sync.WaitGroup
	for i := range n {
		c := &client{
			w: w, name: fmt.Sprintf("c%d", i), id: fmt.Sprintf("id%d", i%2), bump: i%3 != 0, rng: rand.New(rand.NewPCG(seed, uint64(i))),
			wrote: map[string][]TopicPartition{}, told: map[string]bool{},
		}
		clients = append(clients, c)
		wg.Go(func() {
			time.Sleep(time.Duration(c.rng.IntN(3000)) * time.Millisecond)
			c.run(transactions)
		})
	}
	wg.Wait()
	w.mu.Lock()
	w.calm = true
	w.mu.Unlock()
	w.failover() // the next coordinator must finish the rest alone
	time.Sleep(30 * time.Second)
	return clients
}

// check verifies the invariants.
func (w *world) check(clients []*client) {
	w.mu.Lock()
	defer w.mu.Unlock()
	bad := func(format string, args ...any) { w.conflicts = append(w.conflicts, fmt.Sprintf(format, args...)) }
	outcome := map[string]bool{}
	for tp, p := range w.parts {
		for id, tags := range p.pending {
			bad("partition %v: producer %d has a transaction without an end: %v", tp, id, tags)
		}
		for tag, how := range p.decided {
			commit := how[true]
			if before, ok := outcome[tag]; len(how) != 1 || ok && before != commit {
				bad("transaction %s is both committed and aborted", tag)
			}
			outcome[tag] = commit
		}
	}
	for _, c := range clients {
		for tag, commit := range c.told {
			if len(c.wrote[tag]) > 0 && outcome[tag] != commit {
				bad("%s was told commit=%v, and it is %v", tag, commit, outcome[tag])
			}
			for _, p := range c.wrote[tag] {
				if w.parts[p].decided[tag] == nil {
					bad("%s: acknowledged in %v, and not decided there", tag, p)
				}
			}
		}
	}
	for id, t := range w.brokers[w.leader].log.state.txns {
		if t.open() {
			bad("%s stays %s", id, t.Status)
		}
	}
}

// Clients fence each other, coordinators lose leadership between any two steps, requests and responses are lost, and
// transactions time out. The invariants are:
//
//   - No transaction is both committed and aborted, in one partition or across several.
//   - A request fails if its producer was fenced before sending it.
//   - The outcome reported to a client matches its partitions.
//   - Every transaction eventually ends in all partitions.
func TestTransactionsUnderFaults(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		faults := rapid.IntRange(0, 15).Draw(rt, "faults")
		rivals := rapid.IntRange(1, 3).Draw(rt, "rivals")
		var conflicts []string
		inWorld(t, seed, faults, func(w *world) {
			w.check(w.play(seed, rivals*2, 8))
			for k, n := range w.prepared {
				seen[k] += n
			}
			conflicts = slices.Clone(w.conflicts)
		})
		if len(conflicts) > 0 {
			rt.Fatalf("%d conflicts, the first: %s", len(conflicts), conflicts[0])
		}
	})
	for _, s := range []Status{Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort} {
		if seen[s.String()] == 0 {
			t.Errorf("no transaction was ever %s", s)
		}
	}
}
