package consumer

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/wake"
)

// streamReads sends a gateway's requests to the leaders of streams. All who want the same answer share one request. Its
// methods may be called concurrently, and join and leave also under a consumer's lock.
type streamReads struct {
	*rpc.Client
	waker    *wake.Waker
	replicas Replicas

	mu    sync.Mutex                     // guards the maps, the lanes and the reads
	open  map[streamPosition]*streamRead // the reads that accept members
	lanes map[int32]*streamLane          // by leader
}

// streamPosition is the content of a request.
type streamPosition struct {
	key    meta.PartitionKey
	where  byte
	at     int64
	filter string
	only   *streamConsumer // if set, other consumers do not share the read
}

// streamRead is one request and those who wait for its answer. It may first wait for a wake-up or after an error, and
// then waits for its turn in a lane. It has a goroutine only while the request is in flight.
type streamRead struct {
	streamPosition
	members map[streamMember]struct{}
	quiet   bool          // the previous read at this position found nothing, and no wake-up has come since
	pause   retry.Backoff // after errors
	stop    func()        // ends the wait before the lane; nil if there is none
}

// streamMember waits for a read.
type streamMember interface {
	// receive is called once, without a lock, and must not change the answer. It returns how many of the messages the
	// member has kept. To continue, the member joins another read.
	receive(from *streamRead, a *streamAnswer) int
}

// streamAnswer is the result of a read. The messages share memory with the response.
type streamAnswer struct {
	next  int64
	list  []rpc.Delivery
	bytes int // of the encoded messages
	err   error
}

// join adds a member to the read at a position, which it starts if there is none.
func (x *streamReads) join(at streamPosition, m streamMember) *streamRead {
	x.mu.Lock()
	defer x.mu.Unlock()
	r, isNew := x.openLocked(at)
	r.members[m] = struct{}{}
	if isNew {
		x.queueLocked(r)
	}
	return r
}

func (x *streamReads) openLocked(at streamPosition) (r *streamRead, isNew bool) {
	if r := x.open[at]; r != nil {
		return r, false
	}
	r = &streamRead{streamPosition: at, members: map[streamMember]struct{}{}, pause: host.Backoff()}
	x.open[at] = r
	return r, true
}

// leave removes a member. It may still receive the answer, if that has already arrived.
func (x *streamReads) leave(r *streamRead, m streamMember) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(r.members, m)
	if r.stop != nil && len(r.members) == 0 {
		r.endWaitLocked()
		x.closeLocked(r)
	}
}

// closeLocked lets no more members join a read.
func (x *streamReads) closeLocked(r *streamRead) {
	if x.open[r.streamPosition] == r {
		delete(x.open, r.streamPosition)
	}
}

// run sends the request of a read, and passes the answer to the members. It returns the read that follows, if the
// caller must queue it now.
func (x *streamReads) run(c streamCall) *streamRead {
	r := c.streamRead
	a, changed := x.ask(c)
	following := r.streamPosition
	if a.err == nil {
		following.where = rpc.FromOffset
		following.at = a.next
	}

	// Open the next read without starting it, so that the members stay together.
	x.mu.Lock()
	x.closeLocked(r)
	members := r.members
	r.members = nil
	next, isNew := x.openLocked(following)
	x.mu.Unlock()

	// The replica has counted the traffic of one member.
	kept := 0
	for m := range members {
		kept += m.receive(r, &a)
	}
	if kept > len(a.list) {
		x.replicas.CountDelivered(r.key, (kept-len(a.list))*a.bytes/len(a.list))
	}
	if !isNew {
		return nil
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	next.quiet = following == r.streamPosition
	switch {
	case len(next.members) == 0:
		x.closeLocked(next)
	case a.err != nil:
		next.pause = r.pause
		x.waitLocked(context.Background(), next, next.pause.Next())
	case next.quiet && changed != nil:
		x.waitLocked(changed, next, rpc.WatchTime)
	default:
		return next
	}
	return nil
}

// ask gets the answer of a read, if possible from this broker's replica. If the context is not nil, it ends when a read
// without news should be repeated.
func (x *streamReads) ask(c streamCall) (a streamAnswer, changed context.Context) {
	// Only the leader knows where a consumer starts, and has news before any follower.
	if c.where == rpc.FromOffset && !c.quiet {
		if response, ok := x.replicas.ReadOwnReplica(x.Ctx, c.key, c.at, []byte(c.filter)); ok {
			return x.decode(c.key, response), nil
		}
	}
	return x.askLeader(c)
}

// askLeader sends a request. It returns a context unless the request is a long poll.
func (x *streamReads) askLeader(c streamCall) (a streamAnswer, changed context.Context) {
	r, where := c.streamRead, c.where
	leader, _ := x.Node.Leader(r.key.Topic, r.key.Partition)
	if !c.polls && where != rpc.FromNext {
		where |= rpc.NoWait
		changed = x.waker.Watch(r.key, leader, rpc.WatchTime)
	}

	// Ask a distant leader for a larger answer, if there is room for it.
	var size []byte
	bytes := c.size.Bytes(windowIn(&x.Memory.Deliveries, rpc.MaxWindowBytes) / 2)
	if bytes > rpc.MinAnswerBytes {
		where |= rpc.Sized
		size = binary.AppendUvarint(nil, uint64(bytes))
	}
	request := slices.Concat(binary.AppendVarint(rpc.Request(r.key, where), r.at), size, []byte(r.filter))

	sent := time.Now()
	response, err := x.Ask(x.Ctx, clusterwire.KindStream, request, rpc.LongPoll)
	x.observe(c.lane, len(response), err, time.Since(sent), x.Node.RoundTrip(leader.Node))
	if err != nil {
		return streamAnswer{err: err}, nil
	}
	return x.decode(r.key, response), changed
}

func (x *streamReads) decode(key meta.PartitionKey, response []byte) streamAnswer {
	in := binfields.Reader{Rest: response}
	next := int64(in.Uvarint())
	bytes := len(in.Rest)
	list, err := rpc.ReadDeliveries(&in)
	if err != nil || in.Bad {
		x.Log.Error("A stream cannot be read", "topic_id", key.Topic, "partition", key.Partition, "err", err)
		return streamAnswer{err: clusterwire.ErrMalformed}
	}
	return streamAnswer{next: next, list: list, bytes: bytes}
}

// waitLocked queues a read when changed ends, or at the latest after the given time.
func (x *streamReads) waitLocked(changed context.Context, r *streamRead, longest time.Duration) {
	resume := func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if r.stop != nil {
			r.endWaitLocked()
			r.quiet = changed.Err() == nil
			x.queueLocked(r)
		}
	}
	timer, unwatch := time.AfterFunc(longest, resume), context.AfterFunc(changed, resume)
	r.stop = func() {
		timer.Stop()
		unwatch()
	}
}

func (r *streamRead) endWaitLocked() {
	r.stop()
	r.stop = nil
}
