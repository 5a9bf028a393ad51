package rocketmq

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/rocketmq/reader"
)

// The C++ client before 1.2.5 drops a message and commits its offset even if the send-back has failed or timed out. The
// gateway then owes the message to the group: it keeps the group's offset from passing the message, and delivers it
// again with a later pull (rule R14).

const (
	// owedPause is the time between two deliveries of an owed message.
	owedPause = time.Second
	// owedGrace is how long the offset stays behind a message that was delivered again, while the client processes it.
	owedGrace = time.Minute
	// owedTime is how long a gateway remembers a debt that no pull collects. The committed offset stays behind.
	owedTime = time.Hour
	// maxOwed limits the queues with a debt.
	maxOwed = 100_000
)

// owedQueue is a partition that a group reads. It is known from a position alone, even if that fits several topics.
type owedQueue struct {
	group string
	queue wire.Position
}

func owedIn(group string, t *meta.Topic, partition int32) owedQueue {
	return owedQueue{group, positionIn(t, partition, 0)}
}

// debt is a range of messages that includes all owed messages of a queue, so its size does not depend on their number.
type debt struct {
	first, last wire.Position
	next        wire.Position // the next message to deliver; above last if all have been delivered
	failures    int
	due, until  time.Time
}

// owedMessages holds the debts of a gateway. Its methods may be called concurrently, and the zero value is empty.
type owedMessages struct {
	mu    sync.RWMutex // guards the fields below
	debts map[owedQueue]debt
	swept time.Time
}

// add records a failed send-back. It returns false if there are too many debts.
func (x *owedMessages) add(group string, p wire.Position) bool {
	key, now := owedQueue{group, p.Queue()}, time.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.debts == nil {
		x.debts = map[owedQueue]debt{}
	}
	if now.Sub(x.swept) > owedGrace {
		x.swept = now
		maps.DeleteFunc(x.debts, func(_ owedQueue, d debt) bool { return now.After(d.until) })
	}
	d, known := x.debts[key]
	switch {
	case !known && len(x.debts) >= maxOwed:
		return false
	case now.After(d.until):
		d = debt{first: p, next: p, last: p, due: now.Add(owedPause)}
	case d.next > d.last:
		d.next, d.last, d.due = p, p, now.Add(owedPause)
	case p < d.next:
		d.next, d.due = p, now.Add(owedPause)
	}
	d.first, d.last, d.until = min(d.first, p), max(d.last, p), now.Add(owedTime)
	d.failures++
	x.debts[key] = d
	return true
}

func (x *owedMessages) get(key owedQueue) (debt, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	d, ok := x.debts[key]
	return d, ok && time.Now().Before(d.until)
}

// limit returns the offset to commit instead of a consumer's own.
func (x *owedMessages) limit(key owedQueue, offset int64) int64 {
	if d, ok := x.get(key); ok {
		return min(offset, max(d.first.Near(offset), 0))
	}
	return offset
}

// repay records that a number of offsets from d.next on were delivered, unless the debt has changed meanwhile.
func (x *owedMessages) repay(key owedQueue, d debt, count int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.debts[key] != d {
		return
	}
	d.next += wire.Position(count)
	if d.next > d.last {
		d.until = time.Now().Add(owedGrace)
	}
	x.debts[key] = d
}

// cancel forgets a debt, because an administrator has chosen the group's offset.
func (x *owedMessages) cancel(key owedQueue) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.debts, key)
}

// readOwed returns the next owed messages that are due, if there are any. The client then continues where it was.
func (p *pull) readOwed(ctx context.Context, t *meta.Topic, buf []byte) (reader.Result, error) {
	key := owedIn(p.group, t, p.read.Key.Partition)
	d, ok := p.s.owed.get(key)
	if !ok || d.next > d.last || time.Now().Before(d.due) {
		return reader.Result{}, nil
	}
	q := p.read
	q.Offset, q.Wait = d.next.Near(p.read.Offset), 0
	count := int64(d.last-d.next) + 1
	if q.Offset >= p.read.Offset { // a consumer has started at the committed offset, and reads the messages anyway
		p.s.owed.repay(key, d, count)
		return reader.Result{}, nil
	}
	q.MaxMessages = int(min(int64(q.MaxMessages), count))
	res, err := p.s.reader.TryRead(ctx, &q, buf)
	if err != nil {
		return res, err
	}
	read := max(res.Next-q.Offset, 1)
	p.repaid = func() { p.s.owed.repay(key, d, read) }
	if res.Count == 0 { // retention or compaction has deleted the messages
		p.repaid()
	}
	res.Next = p.read.Offset
	return res, nil
}
