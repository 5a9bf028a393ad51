package sleep

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// offerTable holds the brokers' offers to stand in.
type offerTable struct {
	mu      sync.Mutex // guards the fields below, and orders the updates of the view and of the pings' offer
	offers  map[int32]locate.Offer
	enabled bool // whether replicas could sleep at the last refresh
}

// ownOffer returns what this broker should offer now.
func (s *Sleeper) ownOffer(enabled bool) locate.Offer {
	switch {
	case !s.serving.Load(), !enabled && s.replicas.Sleeping() == 0:
		return locate.OfferNone
	case !enabled || !s.loaded.Load() || s.stopping.Load() || s.starts.stalled() || s.peers.Broker(s.self).Sick():
		return locate.OfferReluctant
	case s.peers.AvoidsOwnName():
		return locate.OfferUnresolved
	}
	return locate.OfferReady
}

// Refresh rebuilds the view of the brokers. If the view has changed, all replicas are settled again. It does not block.
func (s *Sleeper) Refresh() {
	b := &s.brokers
	b.mu.Lock()
	defer b.mu.Unlock()
	enabled := s.IdleTime() > 0
	own := s.ownOffer(enabled)
	b.offers[s.self] = own
	if s.locator.UpdateBrokers(b.offers) || enabled != b.enabled {
		b.enabled = enabled
		s.ChangedAll()
	}
	s.peers.SetOffer(uint8(own))
}

// offer makes this broker available as a stand-in, and ends its start.
func (s *Sleeper) offer() {
	s.serving.Store(true)
	s.Refresh()
	s.started.Store(true)
}

// RecordOffer stores the offer of another broker.
func (s *Sleeper) RecordOffer(node int32, o locate.Offer) {
	b := &s.brokers
	b.mu.Lock()
	changed := b.offers[node] != o
	b.offers[node] = o
	b.mu.Unlock()
	if changed {
		s.Refresh()
	}
}

// HandOver makes the other brokers stand in for this one wherever they can, and waits until they know.
func (s *Sleeper) HandOver(ctx context.Context) {
	s.stopping.Store(true)
	s.Refresh()
	if s.replicas.Sleeping() == 0 {
		return
	}
	pings := map[int32][]byte{}
	for _, id := range s.peers.Liveness().Peers() {
		pings[id] = s.peers.Ping()
	}
	s.peers.AskEach(ctx, s.timing.RoundTimeout, wire.KindPing, pings, func(int32, []byte) {})
}
