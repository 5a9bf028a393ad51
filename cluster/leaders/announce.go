package leaders

import (
	"context"
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Announcer tells all brokers which broker leads each partition. It uses three mechanisms, each of which repairs what
// the previous one missed. It sends changes in batches within milliseconds. It pulls a peer's whole table on each new
// connection. Every few seconds, it sends a digest for peers to compare with their tables.
type Announcer struct {
	// OnChange is called when another broker's announcement has changed the table. It must not block. It may be
	// nil, and must be set before the first use.
	OnChange func(l *Leadership)

	run      uint64 // random; tells the versions of this table from those of an earlier process
	net      caller
	brokers  brokers
	table    *Table
	self     int32
	t        timing.Settings
	resigned func(l *Leadership)
	log      *slog.Logger

	mu    sync.Mutex // guards peers and their fields
	peers map[int32]*announcePeer
	ctx   context.Context
	wg    sync.WaitGroup
}

// caller sends a request to another broker. The transport implements it.
type caller interface {
	Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error)
}

// brokers says which other brokers are alive.
type brokers interface {
	Peers() []int32
	IsAlive(node int32) bool
}

type announcePeer struct {
	pending map[meta.PartitionKey]*Leadership
	running bool
	pulling bool
	again   bool

	cursor pullCursor // how much of the peer's table has been pulled
	// differing holds the two digests of the last comparison if they differed, and repeats counts how often the same
	// two have been seen again.
	differing [2]digest
	repeats   int
}

// pullCursor is a version of the table of one process.
type pullCursor struct{ run, version uint64 }

const (
	maxAnnounce  = 256 << 10 // approximate maximum size of a message
	announceCall = 2 * time.Second
)

// NewAnnouncer returns an announcer that runs until ctx ends. It calls resigned, which must not block, when another
// broker resigns as a partition's leader.
func NewAnnouncer(ctx context.Context, net caller, alive brokers, table *Table, self int32, t timing.Settings, resigned func(*Leadership), logger *slog.Logger) *Announcer {
	return &Announcer{
		run: rand.Uint64(),
		net: net, brokers: alive, table: table, self: self, t: t, resigned: resigned, log: logger, peers: make(map[int32]*announcePeer), ctx: ctx,
	}
}

// Announce puts l into the table and tells every live broker. It does not block.
func (a *Announcer) Announce(l *Leadership) {
	if !a.table.put(l) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, node := range a.brokers.Peers() {
		p := a.peerLocked(node)
		p.pending[l.Key] = l
		if !p.running && a.ctx.Err() == nil {
			p.running = true
			a.wg.Go(func() { a.send(node) })
		}
	}
}

// Wait waits for all requests to finish. The announcer's context must have ended.
func (a *Announcer) Wait() { a.wg.Wait() }

func (a *Announcer) peerLocked(node int32) *announcePeer {
	p := a.peers[node]
	if p == nil {
		p = &announcePeer{pending: make(map[meta.PartitionKey]*Leadership)}
		a.peers[node] = p
	}
	return p
}

// send runs until a peer's queue is empty. If the peer is down, it drops the queue, because the peer pulls the table
// when it returns.
func (a *Announcer) send(node int32) {
	wait := a.t.Announce
	for retry.Sleep(a.ctx, wait) == nil {
		a.mu.Lock()
		p := a.peers[node]
		if len(p.pending) == 0 || !a.brokers.IsAlive(node) {
			clear(p.pending)
			p.running = false
			a.mu.Unlock()
			return
		}
		var batch []*Leadership
		var payload []byte
		for k, l := range p.pending {
			if len(payload) >= maxAnnounce {
				break
			}
			payload = l.encode(payload)
			batch = append(batch, l)
			delete(p.pending, k)
		}
		a.mu.Unlock()
		ctx, cancel := context.WithTimeout(a.ctx, announceCall)
		_, err := a.net.Call(ctx, node, wire.KindAnnounce, payload)
		cancel()
		if wait = a.t.Announce; err == nil {
			continue
		}
		wait = 50 * time.Millisecond
		a.mu.Lock()
		for _, l := range batch {
			if _, newer := p.pending[l.Key]; !newer {
				p.pending[l.Key] = l
			}
		}
		a.mu.Unlock()
	}
}

// Receive handles announcements, and returns an empty response. A new announcement that names this broker as leader
// must come from an earlier process of this broker, so Receive announces a resignation for that partition.
func (a *Announcer) Receive(payload []byte) ([]byte, error) {
	ls, err := decodeLeaderships(payload)
	for _, l := range ls {
		if !a.table.put(l) {
			continue
		}
		switch {
		case l.Resigned:
			a.resigned(l)
		case l.Node == a.self && l.Asleep == nil:
			a.Announce(&Leadership{Key: l.Key, Node: l.Node, Epoch: l.Epoch, Resigned: true})
		}
		if a.OnChange != nil {
			a.OnChange(l)
		}
	}
	return nil, err
}

// AnswerPull returns the entries of as many shards as fit, starting at the requested one. Only 496b4d79 asks
// for it, before it has its metadata.
//
//	request:  shard uvarint
//	response: next shard uvarint | leaderships
func (a *Announcer) AnswerPull(payload []byte) ([]byte, error) {
	r := wire.Reader{Rest: payload}
	shard := r.Uvarint()
	if r.Bad || shard > leaderShards {
		return nil, wire.ErrMalformed
	}
	return a.appendShards(nil, shard, 0), nil
}

// appendShards appends the number of the next shard, and the entries from the given shard on that are newer than a
// version.
func (a *Announcer) appendShards(b []byte, shard, since uint64) []byte {
	var body []byte
	for ; shard < leaderShards && len(body) < maxAnnounce; shard++ {
		for _, l := range a.table.shards[shard].list() {
			if l.version > since {
				body = l.encode(body)
			}
		}
	}
	return append(binary.AppendUvarint(b, shard), body...)
}

// AnswerChanges is AnswerPull for the entries that have changed since a version of this table. The version does not
// count if it belongs to another run.
//
//	request:  shard uvarint | run uvarint | version uvarint
//	response: run uvarint | current version uvarint | next shard uvarint | leaderships
func (a *Announcer) AnswerChanges(payload []byte) ([]byte, error) {
	r := wire.Reader{Rest: payload}
	shard, since := r.Uvarint(), pullCursor{r.Uvarint(), r.Uvarint()}
	if r.Bad || shard > leaderShards {
		return nil, wire.ErrMalformed
	}
	if since.run != a.run {
		since.version = 0
	}
	head := binary.AppendUvarint(binary.AppendUvarint(nil, a.run), a.table.version.Load())
	return a.appendShards(head, shard, since.version), nil
}

// Pulling reports whether a peer's table is being fetched.
func (a *Announcer) Pulling() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range a.peers {
		if p.pulling {
			return true
		}
	}
	return false
}

// Pull fetches a peer's table. It does not block. If a pull is already running, a second pull follows it.
func (a *Announcer) Pull(node int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peerLocked(node)
	if p.pulling || a.ctx.Err() != nil {
		p.again = true
		return
	}
	p.pulling = true
	a.wg.Go(func() {
		for {
			err := a.pullAll(node)
			a.mu.Lock()
			again := p.again || err != nil && a.brokers.IsAlive(node)
			p.again = false
			if !again || a.ctx.Err() != nil {
				p.pulling = false
				a.mu.Unlock()
				return
			}
			a.mu.Unlock()
			_ = retry.Sleep(a.ctx, 100*time.Millisecond)
		}
	})
}

// pullAll fetches the part of a peer's table that has changed since the last pull.
func (a *Announcer) pullAll(node int32) error {
	a.mu.Lock()
	peer := a.peerLocked(node)
	since := peer.cursor
	a.mu.Unlock()
	var reached pullCursor
	for shard := uint64(0); shard < leaderShards; {
		request := binary.AppendUvarint(nil, shard)
		request = binary.AppendUvarint(binary.AppendUvarint(request, since.run), since.version)
		ctx, cancel := context.WithTimeout(a.ctx, announceCall)
		b, err := a.net.Call(ctx, node, wire.KindChanges, request)
		cancel()
		if err != nil {
			return err
		}
		r := wire.Reader{Rest: b}
		at := pullCursor{r.Uvarint(), r.Uvarint()}
		if shard == 0 {
			reached = at
		}
		next := r.Uvarint()
		if r.Bad || next <= shard {
			return wire.ErrMalformed
		}
		if _, err := a.Receive(r.Rest); err != nil {
			return err
		}
		shard = next
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if peer.cursor == since { // otherwise a full pull has been requested meanwhile
		peer.cursor = reached
	}
	return nil
}

// Compare sends every live peer a digest of the partitions that this broker leads. A peer whose table differs pulls
// this broker's table. If some live peer is unreachable, this broker pulls the table of a reachable peer, to learn
// which partitions the unreachable peer leads.
func (a *Announcer) Compare() {
	count, sum := a.table.digest(a.self)
	payload := binary.LittleEndian.AppendUint64(nil, count)
	payload = binary.LittleEndian.AppendUint64(payload, sum)
	peers := a.brokers.Peers()
	answered := make(chan int32, len(peers))
	var calls sync.WaitGroup
	for _, node := range peers {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(a.ctx, announceCall)
			defer cancel()
			if _, err := a.net.Call(ctx, node, wire.KindDigest, payload); err == nil {
				answered <- node
			}
		})
	}
	a.wg.Go(func() {
		calls.Wait()
		if n := len(answered); n > 0 && n < len(peers) {
			// Choose a random peer, because the first to answer may also be cut off from the unreachable peer.
			for range rand.IntN(n) {
				<-answered
			}
			a.Pull(<-answered)
		}
	})
}

// AnswerDigest pulls a peer's table if its digest differs. If pulling the changes does not help, this broker has pruned
// an entry too early, and pulls the whole table once.
func (a *Announcer) AnswerDigest(from int32, payload []byte) ([]byte, error) {
	if len(payload) != 16 {
		return nil, wire.ErrMalformed
	}
	var own digest
	own.count, own.sum = a.table.digest(from)
	theirs := digest{binary.LittleEndian.Uint64(payload), binary.LittleEndian.Uint64(payload[8:])}
	a.mu.Lock()
	p := a.peerLocked(from)
	if pair := [2]digest{own, theirs}; pair != p.differing {
		p.differing, p.repeats = pair, 0
	} else if own != theirs {
		p.repeats++
	}
	if p.repeats == 1 {
		p.cursor = pullCursor{}
	}
	a.mu.Unlock()
	if own != theirs {
		a.Pull(from)
	}
	return nil, nil
}
