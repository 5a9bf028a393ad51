package consumer

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

const (
	// streamCalls is how many long polls all gateways together may have at one leader. They may have as many other
	// reads, which leaves three quarters of the transport's calls to everything else.
	streamCalls = 128
	// minStreamCalls is the share of one gateway in a large cluster.
	minStreamCalls = 8
)

// streamLane limits a gateway's requests to one leader. The lock of streamReads guards it.
//
// A long poll delivers a message one round trip sooner than a wake-up, but takes a call while it waits. A read is
// therefore a long poll while there are few of them. Quiet partitions get only half, so that busy ones find room.
type streamLane struct {
	polls, reads int // in flight
	size         rpc.AnswerSize

	// Streams take turns, so that thousands of reads of one stream do not delay those of another.
	waiting map[meta.TopicID][]*streamRead
	turns   []meta.TopicID
}

// streamCall is a read that has its place in a lane.
type streamCall struct {
	*streamRead
	lane  *streamLane
	polls bool           // it is a long poll
	size  rpc.AnswerSize // the lane's when the call began
}

// count returns the lane's counter for calls like this one.
func (c streamCall) count() *int {
	if c.polls {
		return &c.lane.polls
	}
	return &c.lane.reads
}

// queueLocked starts a read when its leader's lane has room.
func (x *streamReads) queueLocked(r *streamRead) { x.startLocked(x.pushLocked(r)) }

// pushLocked adds a read to the lane of its leader, and returns that lane.
func (x *streamReads) pushLocked(r *streamRead) *streamLane {
	// Partitions without a leader share one lane, in which each read fails at once.
	leader, _ := x.Node.Leader(r.key.Topic, r.key.Partition)
	l := x.lanes[leader.Node]
	if l == nil {
		l = &streamLane{waiting: map[meta.TopicID][]*streamRead{}}
		x.lanes[leader.Node] = l
	}

	if len(l.waiting[r.key.Topic]) == 0 {
		l.turns = append(l.turns, r.key.Topic)
	}
	l.waiting[r.key.Topic] = append(l.waiting[r.key.Topic], r)
	return l
}

// startLocked starts the waiting reads for which a lane has room.
func (x *streamReads) startLocked(l *streamLane) {
	for c, ok := x.admitLocked(l); ok; c, ok = x.admitLocked(l) {
		x.Go(func() { x.work(c) })
	}
}

// work runs a call, and then the next one that may start. A busy consumer thus stays on one goroutine.
func (x *streamReads) work(c streamCall) {
	for more := true; more && x.Ctx.Err() == nil; {
		next := x.run(c)

		x.mu.Lock()
		*c.count()--
		freed, queued := c.lane, c.lane
		if next != nil {
			queued = x.pushLocked(next)
		}
		c, more = x.admitLocked(queued)
		x.startLocked(queued)
		x.startLocked(freed)
		x.mu.Unlock()
	}
}

// observe adapts the size of a lane's answers to a call that has ended.
func (x *streamReads) observe(l *streamLane, bytes int, err error, took, roundTrip time.Duration) {
	if err != nil {
		bytes = rpc.MinAnswerBytes // A slow failure counts, because the answer may have been too large.
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	l.size.Observe(bytes, took, roundTrip)
}

// admitLocked returns the next read of a lane, if there is room for it.
func (x *streamReads) admitLocked(l *streamLane) (_ streamCall, ok bool) {
	img := x.Node.Image()
	share := max(streamCalls/max(len(img.Brokers)-1, 1), minStreamCalls)
	for len(l.turns) > 0 && l.reads < share {
		r := l.pop()

		// The end of a partition moves, so an answer about it is too old for a member that comes after the request.
		if len(r.members) == 0 || r.where == rpc.FromNext || r.where == rpc.FromLast {
			x.closeLocked(r)
		}
		if len(r.members) == 0 {
			continue
		}

		hasRoom := l.polls < share/2 || (l.polls < share && !r.quiet)
		polls := r.where != rpc.FromNext && hasRoom
		c := streamCall{r, l, polls, l.size}
		*c.count()++
		return c, true
	}
	return streamCall{}, false
}

// pop removes the oldest read of the stream whose turn it is.
func (l *streamLane) pop() *streamRead {
	topic := l.turns[0]
	l.turns = l.turns[1:]

	reads := l.waiting[topic]
	r := reads[0]
	reads[0] = nil
	if len(reads) == 1 {
		delete(l.waiting, topic)
		return r
	}
	l.waiting[topic] = reads[1:]
	l.turns = append(l.turns, topic)
	return r
}
