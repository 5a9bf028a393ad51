package wake

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// wakeAttempts is how often a leader tries to send a wake-up.
const wakeAttempts = 5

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

// Want wakes a gateway if the channel is closed within the given time.
func (r *Waker) Want(key meta.PartitionKey, gateway int32, changed <-chan struct{}, wait time.Duration) {
	x, until := &r.wants, time.Now().Add(wait)
	x.mu.Lock()
	defer x.mu.Unlock()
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
		r.h.Go(func() { r.awaitChange(key, w, changed, wait) })
	}
	w.gateways[gateway] = struct{}{}
	if until.After(w.until) {
		w.until = until
	}
}

// Wake wakes a gateway now, for a change that the partition's channel does not report.
func (r *Waker) Wake(key meta.PartitionKey, gateway int32) {
	r.wants.mu.Lock()
	defer r.wants.mu.Unlock()
	r.wakeLocked(gateway, key)
}

func (r *Waker) awaitChange(key meta.PartitionKey, w *want, changed <-chan struct{}, wait time.Duration) {
	x, timer := &r.wants, time.NewTimer(wait)
	defer timer.Stop()
	for {
		select {
		case <-r.h.Ctx.Done():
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

func (r *Waker) wakeLocked(gateway int32, key meta.PartitionKey) {
	due, sending := r.wants.due[gateway]
	r.wants.due[gateway] = rpc.AppendKey(due, key)
	if !sending {
		r.h.Go(func() { r.sendWakes(gateway) })
	}
}

// sendWakes has one wake-up in flight to a gateway. The partitions that change meanwhile form the next one.
func (r *Waker) sendWakes(gateway int32) {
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
			ctx, cancel := context.WithTimeout(r.h.Ctx, attemptTime)
			_, err := r.h.Node.Call(ctx, gateway, clusterwire.KindWake, payload)
			cancel()
			if err == nil || pause.Wait(r.h.Ctx) != nil {
				break
			}
		}
	}
}
