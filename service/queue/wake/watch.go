package wake

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// leaderCheckTime is how often a gateway looks in its own table of leaders for watched partitions that have moved.
const leaderCheckTime = 250 * time.Millisecond

// watches are the partitions for which this gateway's readers may be waiting. mu guards the other
// fields.
type watches struct {
	mu       sync.Mutex
	byKey    map[meta.PartitionKey]*watch
	checking bool // checkLeaders is running
}

type watch struct {
	changed context.Context
	fire    context.CancelFunc
	leader  locate.Leader
	until   time.Time
}

// Watch returns a context that ends at the partition's next wake-up, or when the partition no longer has this leader.
// Call it before sending the read, because the wake-up can overtake the answer.
func (r *Waker) Watch(key meta.PartitionKey, leader locate.Leader, wait time.Duration) context.Context {
	x, until := &r.watches, time.Now().Add(wait+attemptTime)
	x.mu.Lock()
	defer x.mu.Unlock()
	w := x.byKey[key]
	if w == nil || w.leader != leader {
		x.fireLocked(key)
		if x.byKey == nil {
			x.byKey = map[meta.PartitionKey]*watch{}
		}
		w = &watch{leader: leader}
		w.changed, w.fire = context.WithCancel(context.Background())
		x.byKey[key] = w
	}
	if until.After(w.until) {
		w.until = until
	}
	if !x.checking {
		x.checking = true
		r.h.Go(r.checkLeaders)
	}
	return w.changed
}

func (x *watches) fireLocked(key meta.PartitionKey) {
	if w := x.byKey[key]; w != nil {
		w.fire()
		delete(x.byKey, key)
	}
}

// checkLeaders ends the watches whose leader has failed, because that leader sends no wake-up. It runs while there are
// watches, and sends no requests.
func (r *Waker) checkLeaders() {
	x := &r.watches
	for more := true; more && r.h.Sleep(leaderCheckTime) == nil; {
		now := time.Now()
		x.mu.Lock()
		for key, w := range x.byKey {
			if leader, _ := r.h.Node.Leader(key.Topic, key.Partition); leader != w.leader || now.After(w.until) {
				x.fireLocked(key)
			}
		}
		more = len(x.byKey) > 0
		x.checking = more
		x.mu.Unlock()
	}
}

// serveWake receives a wake-up: a row of topic IDs (16) and partitions (4).
func (r *Waker) serveWake(_ context.Context, _ int32, payload []byte) ([]byte, error) {
	r.watches.mu.Lock()
	defer r.watches.mu.Unlock()
	for len(payload) > 0 {
		key, rest, err := rpc.ReadKey(payload)
		if err != nil {
			return nil, err
		}
		r.watches.fireLocked(key)
		payload = rest
	}
	return nil, nil
}
