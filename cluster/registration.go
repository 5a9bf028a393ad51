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

// A registration completes when a majority has synced it. The timeout doubles with each attempt, because with slow
// disks every attempt would otherwise time out.
const (
	registerLimit    = 2 * time.Second
	registerLimitMax = 30 * time.Second
)

// registerLoop keeps this broker's registration up to date. It registers once after every start, even if the stored
// registration is correct: the metadata on disk may be stale, and the proposal returns only when this broker's image
// includes it.
func (n *Node) registerLoop(ctx context.Context) {
	pause, limit := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}, registerLimit
	last := ""
	asked := false // true once the controller has required this broker's feature ranges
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
				n.replicas.reconcileSoon() // new replicas may be created now
				pause.Reset()
				limit, last = registerLimit, ""
			case ctx.Err() != nil:
				return
			case errors.Is(err, meta.ErrUnsupported) && cmd.Broker.Features == nil:
				asked = true // the local image predates the finalized features
				continue
			default:
				if err.Error() != last {
					last = err.Error()
					n.logRefusal(err)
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

// registeredAs reports whether a registration matches this broker. Supported features are compared only once features
// are finalized, because older brokers could not decode them.
func (n *Node) registeredAs(a *meta.Broker, img *meta.Image) bool {
	b := &n.registration
	if img.Features.Epoch > 0 && !maps.Equal(a.Features, n.features) {
		return false
	}
	return a.ID == b.ID && a.Incarnation == b.Incarnation && a.Rack == b.Rack && a.Version == b.Version &&
		a.ClusterAddr == b.ClusterAddr && slices.Equal(a.Listeners, b.Listeners)
}

// logRefusal logs a failed registration. A refusal is the expected end of a running broker's decommission.
func (n *Node) logRefusal(err error) {
	stale := errors.Is(err, meta.ErrStaleBroker)
	switch {
	case stale && n.registered.Load() && n.decommissioned():
		n.log.Info("This broker was decommissioned and can be stopped")
	case stale, errors.Is(err, meta.ErrDuplicateBroker), errors.Is(err, meta.ErrUnsupported):
		n.log.Error("Registering this broker", "err", err)
	default:
		n.log.Debug("Registering this broker", "err", err)
	}
}

// decommissioned reports whether this broker has been removed from the cluster.
func (n *Node) decommissioned() bool {
	img := n.Image()
	return img.Brokers[n.self] == nil && wasRetired(img, n.self)
}
