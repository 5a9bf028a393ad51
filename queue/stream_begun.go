package queue

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
)

// begunBatches keeps batches of streams of which an answer has taken only a part. A batch may have sixteen answers' worth of messages, and
// the next question would read all of it again. Its methods may be called concurrently.
type begunBatches struct {
	mu      sync.Mutex // guards the following
	batches map[streamPlace]begun
	bytes   int
}

// streamPlace is where a reader goes on. Another leader may have other records there, after a recovery.
type streamPlace struct {
	key    meta.PartitionKey
	epoch  int32
	offset int64
}

type begun struct {
	batch  record.Batch
	expiry *time.Timer
}

const (
	// begunBytes bounds the batches that a broker keeps. Further readers read theirs again.
	begunBytes = 32 << 20
	// begunTime is how long a batch waits for the next question.
	begunTime = 2 * time.Second
)

// keep takes a batch over.
func (x *begunBatches) keep(at streamPlace, b record.Batch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, there := x.batches[at]; there || x.bytes+cap(b) > begunBytes {
		return
	}
	if x.batches == nil {
		x.batches = map[streamPlace]begun{}
	}
	x.bytes += cap(b)
	x.batches[at] = begun{b, time.AfterFunc(begunTime, func() { x.take(at) })}
}

// take gives a batch to the caller; nil: there is none.
func (x *begunBatches) take(at streamPlace) record.Batch {
	x.mu.Lock()
	defer x.mu.Unlock()
	b, there := x.batches[at]
	if there {
		b.expiry.Stop()
		x.bytes -= cap(b.batch)
		delete(x.batches, at)
	}
	return b.batch
}
