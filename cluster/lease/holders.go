package lease

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// leaseHolders tracks which other brokers may hold a metadata lease. A broker cannot renew its lease once a majority of
// the voters knows that the broker is fenced or removed. A broker that stays down therefore delays metadata changes
// only until its last lease has ended.
type leaseHolders struct {
	mu        sync.Mutex // guards all fields
	version   uint64     // version of the newest image that a majority is known to have
	brokers   map[int32]leaseHolder
	completed *meta.Image // the newest image for which Everywhere has returned, or nil
	// running is the call of Everywhere with the newest version among those in progress, or nil.
	running *completion
}

// completion is a call of Everywhere.
type completion struct {
	version uint64
	done    chan struct{} // closed when the call returns
}

// leaseHolder is a broker's registration, and the time at which a majority of the voters was first known to have
// applied that registration.
type leaseHolder struct {
	broker *meta.Broker // nil if the broker was removed
	since  time.Time
}

// majorityHas records that a majority of the voters has applied an image. It forgets the brokers that were removed more
// than keep ago.
func (h *leaseHolders) majorityHas(img *meta.Image, keep time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if img.Version < h.version {
		return
	}
	if h.brokers == nil {
		h.brokers = map[int32]leaseHolder{}
	}
	h.version = img.Version
	now := time.Now()
	for id, known := range h.brokers {
		switch {
		case img.Brokers[id] != known.broker:
			h.brokers[id] = leaseHolder{img.Brokers[id], now}
		case known.broker == nil && now.Sub(known.since) > keep:
			delete(h.brokers, id)
		}
	}
	for id, b := range img.Brokers {
		if _, known := h.brokers[id]; !known {
			h.brokers[id] = leaseHolder{b, now}
		}
	}
}

// candidates returns the brokers that may hold a lease: the brokers in img, and any that were removed recently.
func (h *leaseHolders) candidates(img *meta.Image) map[int32]bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	ids := make(map[int32]bool, len(img.Brokers))
	for id := range img.Brokers {
		ids[id] = true
	}
	for id := range h.brokers {
		ids[id] = true
	}
	return ids
}

// remembers reports whether a broker is among the candidates even if it is not in the image.
func (h *leaseHolders) remembers(id int32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, ok := h.brokers[id]
	return ok
}

// lastRenewal returns the latest time at which one of the given brokers could have started a lease renewal without
// receiving img. The argument known is the time since which a majority of the voters has had img.
func (h *leaseHolders) lastRenewal(img *meta.Image, ids map[int32]bool, known time.Time) (last time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range ids {
		b := img.Brokers[id]
		holder, ok := h.brokers[id]
		if !ok && b == nil {
			continue // It was a candidate, and has been forgotten because its last lease has expired.
		}
		if !ok || holder.broker != b || (b != nil && !b.Fenced) {
			return known
		}
		if holder.since.After(last) {
			last = holder.since
		}
	}
	return last
}

// beginCompleting records that Everywhere is waiting for a version, until the returned function is called.
func (h *leaseHolders) beginCompleting(version uint64) (end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &completion{version, make(chan struct{})}
	if h.running == nil || h.running.version < version {
		h.running = c
	}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.running == c {
			h.running = nil
		}
		close(c.done)
	}
}

// completing returns a channel that is closed when a call of Everywhere that covers the version returns. It returns nil
// if there is no such call, or if the version is complete.
func (h *leaseHolders) completing(version uint64) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == nil || h.running.version < version || h.isCompleteLocked(version) {
		return nil
	}
	return h.running.done
}

func (h *leaseHolders) complete(img *meta.Image) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isCompleteLocked(img.Version) {
		h.completed = img
	}
}

// lastComplete returns the newest image that is known to be in effect on every broker, or nil.
func (h *leaseHolders) lastComplete() *meta.Image {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.completed
}

func (h *leaseHolders) isComplete(version uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.isCompleteLocked(version)
}

func (h *leaseHolders) isCompleteLocked(version uint64) bool {
	return h.completed != nil && version <= h.completed.Version
}
