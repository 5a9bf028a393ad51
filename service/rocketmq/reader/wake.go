package reader

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A pull waits at its gateway, because a broker serves only a limited number of concurrent calls, and thousands of
// pulls may be waiting. A leader that has no news for a gateway remembers that the gateway wants some. At the
// partition's next change it sends one wake-up, and the gateway reads again. A lost wake-up delays a pull until the end
// of its wait.

const (
	// leaderCheckTime is how often a gateway looks in its own table of leaders for watched partitions that have moved.
	leaderCheckTime = 250 * time.Millisecond
	// wakeAttempts is how often a leader tries to send a wake-up.
	wakeAttempts = 5
)

// watches are the partitions of other leaders for which this gateway's pulls may be waiting. mu guards the other
// fields.
type watches struct {
	mu       sync.Mutex
	byKey    map[meta.PartitionKey]*watch
	checking bool // checkLeaders is running
}

type watch struct {
	changed chan struct{}
	leader  cluster.Leader
	until   time.Time
}

// watch returns a channel that is closed at the partition's next wake-up, or when it no longer has this leader.
func (r *Reader) watch(key meta.PartitionKey, leader cluster.Leader, wait time.Duration) <-chan struct{} {
	x, until := &r.watches, time.Now().Add(wait+attemptTime)
	x.mu.Lock()
	defer x.mu.Unlock()
	w := x.byKey[key]
	if w == nil || w.leader != leader {
		x.fireLocked(key)
		if x.byKey == nil {
			x.byKey = map[meta.PartitionKey]*watch{}
		}
		w = &watch{changed: make(chan struct{}), leader: leader}
		x.byKey[key] = w
	}
	if until.After(w.until) {
		w.until = until
	}
	if !x.checking {
		x.checking = true
		r.spawn(r.checkLeaders)
	}
	return w.changed
}

func (x *watches) fireLocked(key meta.PartitionKey) {
	if w := x.byKey[key]; w != nil {
		close(w.changed)
		delete(x.byKey, key)
	}
}

// checkLeaders ends the watches whose leader has failed, because that leader sends no wake-up. It runs while there are
// watches, and sends no requests.
func (r *Reader) checkLeaders() {
	x := &r.watches
	for more := true; more && retry.Sleep(r.ctx, leaderCheckTime) == nil; {
		now := time.Now()
		x.mu.Lock()
		for key, w := range x.byKey {
			if leader, _ := r.node.Leader(key.Topic, key.Partition); leader != w.leader || now.After(w.until) {
				x.fireLocked(key)
			}
		}
		more = len(x.byKey) > 0
		x.checking = more
		x.mu.Unlock()
	}
}

// serveWake receives a wake-up: a row of topic IDs (16) and partitions (4).
func (r *Reader) serveWake(_ context.Context, _ int32, payload []byte) ([]byte, error) {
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

// wants are the partitions that this broker leads and for which gateways are waiting. mu guards the other fields.
type wants struct {
	mu    sync.Mutex
	byKey map[meta.PartitionKey]*want
	// due has the next wake-up for each gateway. A gateway has an entry while sendWakes is running for it.
	due map[int32][]byte
}

type want struct {
	gateways map[int32]struct{}
	until    time.Time
}

// want wakes a gateway if the channel is closed within the given time.
func (r *Reader) want(key meta.PartitionKey, gateway int32, changed <-chan struct{}, wait time.Duration) {
	x, until := &r.wants, time.Now().Add(wait)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byKey == nil {
		x.byKey, x.due = map[meta.PartitionKey]*want{}, map[int32][]byte{}
	}
	select {
	case <-changed: // an existing want may already be waiting for the change after this one
		r.wakeLocked(gateway, key)
		return
	default:
	}
	w := x.byKey[key]
	if w == nil {
		w = &want{gateways: map[int32]struct{}{}}
		x.byKey[key] = w
		r.spawn(func() { r.awaitChange(key, w, changed, wait) })
	}
	w.gateways[gateway] = struct{}{}
	if until.After(w.until) {
		w.until = until
	}
}

func (r *Reader) awaitChange(key meta.PartitionKey, w *want, changed <-chan struct{}, wait time.Duration) {
	x, timer := &r.wants, time.NewTimer(wait)
	defer timer.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-changed:
			x.mu.Lock()
			delete(x.byKey, key)
			for gateway := range w.gateways {
				r.wakeLocked(gateway, key)
			}
			x.mu.Unlock()
			return
		case <-timer.C:
		}
		x.mu.Lock()
		left := time.Until(w.until)
		if left <= 0 {
			delete(x.byKey, key)
		}
		x.mu.Unlock()
		if left <= 0 {
			return
		}
		timer.Reset(left)
	}
}

func (r *Reader) wakeLocked(gateway int32, key meta.PartitionKey) {
	due, sending := r.wants.due[gateway]
	r.wants.due[gateway] = rpc.AppendKey(due, key)
	if !sending {
		r.spawn(func() { r.sendWakes(gateway) })
	}
}

// sendWakes has one wake-up in flight to a gateway. The partitions that change meanwhile form the next one.
func (r *Reader) sendWakes(gateway int32) {
	x := &r.wants
	for {
		x.mu.Lock()
		payload := x.due[gateway]
		x.due[gateway] = nil
		if len(payload) == 0 {
			delete(x.due, gateway)
			x.mu.Unlock()
			return
		}
		x.mu.Unlock()
		pause := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
		for range wakeAttempts {
			ctx, cancel := context.WithTimeout(r.ctx, attemptTime)
			_, err := r.node.Call(ctx, gateway, clusterwire.KindRocketMQWake, payload)
			cancel()
			if err == nil || pause.Wait(r.ctx) != nil {
				break
			}
		}
	}
}
