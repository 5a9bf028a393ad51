package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// A registration is answered when the disks of a majority have it. Slow ones get more time with each attempt: with the same the next
// one would end as the last did.
const (
	registerLimit    = 2 * time.Second
	registerLimitMax = 30 * time.Second
)

// registerLoop keeps this broker's entry in the metadata true: at the start, when its addresses changed, and after
// someone took it for dead. It registers once in every run, also when the entry is right: the metadata on disk may be
// old, and a proposal is answered when this broker's image includes it.
func (n *Node) registerLoop(ctx context.Context) {
	pause, limit := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}, registerLimit
	last := ""
	asked := false // the cluster wants to know what this broker supports
	for {
		img := n.Image()
		if b := img.Brokers[n.self]; b == nil || !n.registeredAs(b, img) || !n.registered.Load() {
			cmd := meta.RegisterBroker{Broker: n.registration}
			if asked || img.Features.Epoch > 0 {
				cmd.Broker.Features = n.features
			}
			err := n.propose(ctx, limit, cmd)
			switch {
			case err == nil:
				n.registered.Store(true)
				n.replicas.reconcileSoon() // from now on replicas are made
				pause.Reset()
				limit, last = registerLimit, ""
			case ctx.Err() != nil:
				return
			case errors.Is(err, meta.ErrUnsupported) && cmd.Broker.Features == nil:
				asked = true // this broker's image is older than the cluster's features
				continue
			default:
				if err.Error() != last {
					last = err.Error()
					level := n.log.Debug
					if errors.Is(err, meta.ErrDuplicateBroker) || errors.Is(err, meta.ErrUnsupported) || errors.Is(err, meta.ErrStaleBroker) {
						level = n.log.Error
					}
					level("Registering this broker", "err", err)
				}
				n.setRefused(err)
				if pause.Wait(ctx) != nil {
					return
				}
				limit = min(2*limit, registerLimitMax)
				continue
			}
			n.setRefused(nil)
		} else {
			n.registered.Store(true)
			n.setRefused(nil)
		}
		changed := n.ctl.Changed()
		if n.Image() != img {
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// registeredAs says that a broker's entry is this one's. What it supports stands there only where features are finalized:
// older brokers could not read it.
func (n *Node) registeredAs(a *meta.Broker, img *meta.Image) bool {
	b := &n.registration
	if img.Features.Epoch > 0 && !maps.Equal(a.Features, n.features) {
		return false
	}
	return a.ID == b.ID && a.Incarnation == b.Incarnation && a.Rack == b.Rack && a.Version == b.Version &&
		a.ClusterAddr == b.ClusterAddr && slices.Equal(a.Listeners, b.Listeners)
}
