package transport

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/stopwatch"
)

// tryFastHeartbeat passes a heartbeat directly to Raft's heartbeat handler, so that a follower that is busy with its
// disk still responds. It returns false if the heartbeat must go through Raft's channel.
//
// The handler runs concurrently with Raft's main goroutine. If both changed the term, the term could go backwards. The
// fast path is therefore used only in a term in which the main goroutine has accepted an AppendEntries. See also the
// type terms.
func (e *Endpoint) tryFastHeartbeat(it *inbound) bool {
	if e.heartbeat.Load() == nil || it.part.term != e.term.Load() || it.part.term < e.saved.Load() {
		it.call = &appendCall{}
		it.h.flags |= flagLastPart
		return false
	}
	if !e.m.beats.submit(beat{e, it}) {
		it.c.refuse(it.h, fmt.Errorf("%w: too many heartbeats wait on broker %d", ErrOverloaded, e.m.o.Node))
	}
	return true
}

type beat struct {
	e  *Endpoint
	it *inbound
}

// terms is a stable store that serializes term changes with Raft's heartbeat handler.
//
// On a candidate, the handler rewrites the current term, first in the store and then in memory. If the replica voted in
// a newer term between these two writes, it would forget the vote and accept the deposed leader's entries. Storing a
// newer term therefore waits for the handler to finish, and afterwards no heartbeat of an older term reaches the
// handler.
type terms struct {
	raft.StableStore
	e *Endpoint
}

// Stable wraps a stable store, so that term changes do not race with the heartbeat handler. Pass the result to Raft.
func (e *Endpoint) Stable(s raft.StableStore) raft.StableStore { return terms{s, e} }

func (t terms) SetUint64(key []byte, v uint64) error {
	if string(key) == "CurrentTerm" && v > t.e.saved.Load() { // the handler never raises the term
		t.e.beating.Lock()
		t.e.saved.Store(v)
		t.e.beating.Unlock()
	}
	return t.e.election.save(func() error { return t.StableStore.SetUint64(key, v) })
}

func (t terms) Set(key, v []byte) error {
	return t.e.election.save(func() error { return t.StableStore.Set(key, v) })
}

// workers run heartbeat handlers outside the connections' readers. One worker is enough for thousands of groups. More
// are started when the queue grows or a handler blocks.
type workers struct {
	m     *Mux
	queue chan beat
	slots chan struct{}   // one per worker beyond the first
	beat  stopwatch.Watch // times the first worker's current heartbeat
}

const (
	maxBeats      = 16 << 10
	manyBeats     = 64
	slowHeartbeat = 2 * time.Millisecond
)

func (w *workers) start(m *Mux, n int) {
	w.m, w.queue, w.slots = m, make(chan beat, maxBeats), make(chan struct{}, n-1)
	m.wg.Go(func() {
		for {
			select {
			case b := <-w.queue:
				w.beat.Begin()
				b.run()
				w.beat.End()
			case <-m.ctx.Done():
				return
			}
		}
	})
}

// submit is called by the readers of connections only.
func (w *workers) submit(b beat) bool {
	select {
	case w.queue <- b:
	default:
		return false
	}
	if len(w.queue) > manyBeats || w.beat.Longer(slowHeartbeat) {
		select {
		case w.slots <- struct{}{}:
			w.m.wg.Go(w.help)
		default:
		}
	}
	return true
}

// help runs heartbeats until the queue is empty.
func (w *workers) help() {
	defer func() { <-w.slots }()
	for {
		select {
		case b := <-w.queue:
			b.run()
		case <-w.m.ctx.Done():
			return
		default:
			return
		}
	}
}

func (b beat) run() {
	h := b.it.rpcHeader()
	resp := make(chan raft.RPCResponse, 1)
	b.handle(raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: h, Term: b.it.part.term, Leader: h.Addr}, //nolint:staticcheck // deprecated, and raft's handlers still read it
		RespChan: resp,
	})
	select {
	case r := <-resp:
		b.it.reply(r)
	default: // Raft is shut down, or in a newer term
		b.it.c.refuse(b.it.h, fmt.Errorf("%w: replica %s", ErrClosed, b.e.addr))
	}
}

// handle runs Raft's heartbeat handler, unless a newer term has been stored. Raft panics if the store rejects a term.
// handle recovers from that panic, so only this heartbeat is lost.
func (b beat) handle(rpc raft.RPC) {
	b.e.beating.Lock()
	defer b.e.beating.Unlock()
	if b.it.part.term < b.e.saved.Load() {
		return
	}
	defer func() {
		if v := recover(); v != nil {
			b.e.m.log.Error("heartbeat handler panicked", "replica", b.e.addr, "panic", v, "stack", string(debug.Stack()))
		}
	}()
	(*b.e.heartbeat.Load())(rpc)
}
