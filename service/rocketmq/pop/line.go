package pop

import (
	"container/list"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// lineKey identifies a line.
type lineKey struct {
	group          string
	topic, retries meta.TopicID
}

// lines has the lines of a gateway.
type lines struct {
	mu    sync.Mutex // guards byKey and all lines
	byKey map[lineKey]*line
}

// line has the consumers of one group that wait for one topic at this gateway, and knows which partitions may have
// messages for them. A wake-up therefore costs one attempt, however many consumers and partitions there are.
type line struct {
	all *lines
	key lineKey

	users   int       // the requests, and the partitions that rest
	waiters list.List // of chan struct{}, with capacity 1
	queues  map[meta.PartitionKey]*queue
	known   int                 // the partitions of the topic that are in queues
	ready   []meta.PartitionKey // the partitions that do not rest, in the order of their turns
}

// queue is what a line knows about a partition.
type queue struct {
	rests bool
	err   error // of its last attempt
}

// enter returns the line of a group. The topic retries may be nil. The caller must call leave.
func (x *lines) enter(group string, t, retries *meta.Topic) *line {
	key := lineKey{group: group, topic: t.ID}
	if retries != nil {
		key.retries = retries.ID
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	l := x.byKey[key]
	if l == nil {
		l = &line{all: x, key: key, queues: map[meta.PartitionKey]*queue{}}
		x.byKey[key] = l
	}
	l.users++

	// The order of the first turns is random, because a line that is used only now and then begins anew each time.
	if retries != nil && l.known == 0 {
		l.add(meta.PartitionKey{Topic: retries.ID})
	}
	if l.known < len(t.Partitions) {
		for ; l.known < len(t.Partitions); l.known++ {
			l.add(meta.PartitionKey{Topic: t.ID, Partition: int32(l.known)})
		}
		rand.Shuffle(len(l.ready), func(i, j int) { l.ready[i], l.ready[j] = l.ready[j], l.ready[i] })
	}
	return l
}

func (l *line) add(partition meta.PartitionKey) {
	l.queues[partition] = &queue{}
	l.ready = append(l.ready, partition)
}

func (l *line) leave() {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	l.leaveLocked()
}

// leaveLocked passes the turn on if there may be more messages.
func (l *line) leaveLocked() {
	if len(l.ready) > 0 && l.waiters.Len() > 0 {
		l.waiters.Remove(l.waiters.Front()).(chan struct{}) <- struct{}{}
	}
	if l.users--; l.users == 0 {
		delete(l.all.byKey, l.key)
	}
}

// next returns the partition to ask. If all rest, it waits for one until ctx ends, and then returns false.
func (l *line) next(ctx context.Context) (partition meta.PartitionKey, ok bool) {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	for len(l.ready) == 0 {
		if ctx.Err() != nil {
			return partition, false
		}
		woken := make(chan struct{}, 1)
		place := l.waiters.PushBack(woken)
		l.all.mu.Unlock()
		select {
		case <-woken:
		case <-ctx.Done():
		}
		l.all.mu.Lock()
		l.waiters.Remove(place)
	}

	// The partition stays ready, so that the attempts of several consumers can share a commit.
	partition = l.ready[0]
	l.ready = append(l.ready[1:], partition)
	return partition, true
}

// rest notes the result of an attempt. The partition is left alone until the time has passed or woken ends.
func (l *line) rest(woken context.Context, partition meta.PartitionKey, d time.Duration, err error) {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	q := l.queues[partition]
	q.err = err
	if d == 0 {
		return
	}
	if !q.rests {
		q.rests = true
		l.ready = slices.DeleteFunc(l.ready, func(p meta.PartitionKey) bool { return p == partition })
	}

	// Concurrent attempts each set their own end, and the first one counts.
	l.users++
	resting, cancel := context.WithTimeout(woken, d)
	context.AfterFunc(resting, func() {
		cancel()
		l.all.mu.Lock()
		defer l.all.mu.Unlock()
		if q.rests {
			q.rests = false
			l.ready = append(l.ready, partition)
		}
		l.leaveLocked()
	})
}

// failure returns the error of a partition whose last attempt has failed, or nil.
func (l *line) failure() error {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	for _, q := range l.queues {
		if q.err != nil {
			return q.err
		}
	}
	return nil
}
