package consumer

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/wake"
)

// streams has the stream consumers of a gateway, and does the periodic work of all of them. Its methods may be called
// concurrently.
type streams struct {
	*host.Host
	reads *streamReads
	bytes atomic.Int64 // the sum of streamConsumer.stateBytes

	mu       sync.Mutex // guards the fields below
	byTopic  map[meta.TopicID]*consumedStream
	visiting bool // visit is running
}

// consumedStream is a stream that has consumers.
type consumedStream struct {
	consumers  map[*streamConsumer]struct{}
	partitions int // how many it had at the last visit
}

func newStreams(c *rpc.Client, waker *wake.Waker, replicas Replicas) *streams {
	return &streams{
		Host: c.Host, byTopic: map[meta.TopicID]*consumedStream{},
		reads: &streamReads{
			Client: c, waker: waker, replicas: replicas,
			open: map[streamPosition]*streamRead{}, lanes: map[int32]*streamLane{},
		},
	}
}

// charge counts the state of a new consumer, unless that would exceed the budget.
func (x *streams) charge(bytes int64) bool {
	if x.bytes.Add(bytes) > x.Memory.StreamCursors() {
		x.bytes.Add(-bytes)
		return false
	}
	return true
}

// add registers a consumer for the later changes of its stream.
func (x *streams) add(f *streamConsumer) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byTopic[f.topic] == nil {
		x.byTopic[f.topic] = &consumedStream{consumers: map[*streamConsumer]struct{}{}}
	}
	x.byTopic[f.topic].consumers[f] = struct{}{}

	if !x.visiting {
		x.visiting = true
		x.Go(x.visit)
	}
}

func (x *streams) remove(f *streamConsumer) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if stream := x.byTopic[f.topic]; stream != nil {
		delete(stream.consumers, f)
		if len(stream.consumers) == 0 {
			delete(x.byTopic, f.topic)
		}
	}
}

// visit follows the deletions and the new partitions of streams, and takes memory back from stuck clients. It runs
// while there are consumers.
func (x *streams) visit() {
	for more := true; more && x.Sleep(memory.Untouched/2) == nil; {
		var due []*streamConsumer
		due, more = x.due()

		img, now := x.Node.Image(), time.Now()
		for _, f := range due {
			t := img.TopicByID(f.topic)
			if t == nil {
				f.deleted()
				continue
			}
			f.follow(t)
			if x.Memory.Deliveries.Crowded() {
				f.dropIfStuck(now)
			}
		}
	}
}

// due returns the consumers of the streams that have changed, and all consumers while memory is short. more is false
// if there are none at all.
func (x *streams) due() (due []*streamConsumer, more bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	img, crowded := x.Node.Image(), x.Memory.Deliveries.Crowded()
	for id, stream := range x.byTopic {
		t := img.TopicByID(id)
		if crowded || t == nil || len(t.Partitions) != stream.partitions {
			due = slices.AppendSeq(due, maps.Keys(stream.consumers))
		}
		if t != nil {
			stream.partitions = len(t.Partitions)
		}
	}

	x.visiting = len(x.byTopic) > 0
	return due, x.visiting
}
