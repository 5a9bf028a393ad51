package rocketmq

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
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
	// maxOwed limits the queues with a debt. With as many runs, a gateway widens them instead of adding more,
	// and so also repeats messages that have not failed.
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

// owedRun is a range of consecutive messages to deliver again.
type owedRun struct {
	first, last wire.Position
	due         time.Time
}

// debt is what a gateway owes in one queue.
type debt struct {
	lowest wire.Position // of all messages that have been owed
	runs   []owedRun     // in the order of their failures, so a message that always fails holds up no other
	until  time.Time
}

// owedMessages holds the debts of a gateway. Its methods may be called concurrently, and the zero value is empty.
type owedMessages struct {
	mu    sync.RWMutex // guards the fields below, and the debts
	debts map[owedQueue]*debt
	runs  int // in all debts
	swept time.Time
}

// add records a failed send-back. It returns false if there are too many debts.
func (x *owedMessages) add(group string, p wire.Position) bool {
	key, now := owedQueue{group, p.Queue()}, time.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sweepLocked(now)
	d := x.currentLocked(key)
	if d == nil {
		x.removeLocked(key)
		if len(x.debts) >= maxOwed {
			return false
		}
		d = &debt{lowest: p}
		x.debts[key] = d
	}
	d.lowest, d.until = min(d.lowest, p), now.Add(owedTime)
	if n := len(d.runs); n > 0 && (x.runs >= maxOwed || p == d.runs[n-1].last+1) {
		run := &d.runs[n-1]
		run.first, run.last = min(run.first, p), max(run.last, p)
		return true
	}
	d.runs = append(d.runs, owedRun{p, p, now.Add(owedPause)})
	x.runs++
	return true
}

// sweepLocked removes the expired debts from time to time.
func (x *owedMessages) sweepLocked(now time.Time) {
	if x.debts == nil {
		x.debts = map[owedQueue]*debt{}
	}
	if now.Sub(x.swept) < owedGrace {
		return
	}
	x.swept = now
	for key, d := range x.debts {
		if now.After(d.until) {
			x.removeLocked(key)
		}
	}
}

func (x *owedMessages) currentLocked(key owedQueue) *debt {
	if d := x.debts[key]; d != nil && time.Now().Before(d.until) {
		return d
	}
	return nil
}

func (x *owedMessages) removeLocked(key owedQueue) {
	if d := x.debts[key]; d != nil {
		x.runs -= len(d.runs)
		delete(x.debts, key)
	}
}

// limit returns the offset to commit instead of a consumer's own.
func (x *owedMessages) limit(key owedQueue, offset int64) int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if d := x.currentLocked(key); d != nil {
		return min(offset, max(d.lowest.Near(offset), 0))
	}
	return offset
}

// next returns the run to deliver now, if there is one.
func (x *owedMessages) next(key owedQueue) (owedRun, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	d := x.currentLocked(key)
	if d == nil || len(d.runs) == 0 || time.Now().Before(d.runs[0].due) {
		return owedRun{}, false
	}
	return d.runs[0], true
}

// repay removes a number of offsets from the start of a run, unless another pull has done so.
func (x *owedMessages) repay(key owedQueue, run owedRun, count int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	d := x.debts[key]
	if d == nil || len(d.runs) == 0 || d.runs[0].first != run.first || !d.runs[0].due.Equal(run.due) {
		return
	}
	d.runs[0].first += wire.Position(count)
	if d.runs[0].first > d.runs[0].last {
		d.runs = d.runs[1:]
		x.runs--
	}
	if len(d.runs) == 0 {
		d.runs, d.until = nil, time.Now().Add(owedGrace)
	}
}

// cancel forgets a debt, because an administrator has chosen the group's offset.
func (x *owedMessages) cancel(key owedQueue) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeLocked(key)
}

// read serves a pull with the next owed messages that are due, if there are any. The client then continues where it
// was. Unless repaid is nil, it must be called when the messages are sent.
func (x *owedMessages) read(
	key owedQueue, pulled *reader.Request, read func(*reader.Request) (reader.Result, error),
) (res reader.Result, repaid func(), err error) {
	for {
		run, ok := x.next(key)
		if !ok {
			return reader.Result{}, nil, nil
		}
		q, count := *pulled, int64(run.last-run.first)+1
		q.Offset, q.Wait, q.MaxMessages = run.first.Near(pulled.Offset), 0, int(min(int64(q.MaxMessages), count))
		if q.Offset >= pulled.Offset { // a consumer has started at the committed offset, and reads the messages anyway
			x.repay(key, run, count)
			continue
		}
		res, err = read(&q)
		if err != nil || res.Status == reader.NoNews { // a new leader may not know yet that they are committed
			return reader.Result{}, nil, err
		}
		passed := max(res.Next-q.Offset, 1)
		if res.Count == 0 { // retention or compaction has deleted the messages
			x.repay(key, run, passed)
			return reader.Result{}, nil, nil
		}
		res.Next = pulled.Offset
		return res, func() { x.repay(key, run, passed) }, nil
	}
}
