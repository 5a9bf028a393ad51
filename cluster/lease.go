package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// ErrIsolated means that this broker has been without a metadata lease for so long that its clients should use another broker.
var ErrIsolated = errors.New("this broker cannot verify that its metadata is current: it does not reach a majority of the controller's voters, " +
	"or it lags behind them")

// metadataLease is this broker's permission to route messages and to authorize requests with its own copy of the
// metadata. While the lease is valid, the image includes every change for which Everywhere has returned on any broker.
// docs/design/lease.md explains why.
type metadataLease struct {
	wallClock func() time.Time
	until     atomic.Pointer[leaseEnd] // nil before the first renewal

	mu       sync.Mutex // guards isolated and changed
	isolated bool
	changed  chan struct{} // closed when the lease is renewed or the broker becomes isolated; nil while nobody waits
}

// leaseEnd is the end of a lease on both clocks. The first to reach it ends the lease, because the monotonic clock
// stops while the machine is suspended, and the wall clock can be set back.
type leaseEnd struct{ monotonic, wall time.Time }

func (l *metadataLease) endAfter(d time.Duration) leaseEnd {
	return leaseEnd{monotonic: time.Now().Add(d), wall: l.wallClock().Round(0).Add(d)}
}

func (l *metadataLease) valid() bool {
	end := l.until.Load()
	return end != nil && time.Until(end.monotonic) > 0 && l.wallClock().Before(end.wall)
}

// extend moves the end of the lease to the given time. It never shortens the lease, because renewals overlap and may
// finish in any order.
func (l *metadataLease) extend(until leaseEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.until.Load(); old == nil || until.monotonic.After(old.monotonic) {
		l.until.Store(&until)
	}
	if l.valid() {
		l.isolated = false
		l.notifyLocked()
	}
}

// isolate marks the broker as isolated unless its lease is valid. It returns true if that changed the state.
func (l *metadataLease) isolate() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isolated || l.valid() {
		return false
	}
	l.isolated = true
	l.notifyLocked()
	return true
}

func (l *metadataLease) notifyLocked() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// Isolated reports whether the broker is isolated (see ErrIsolated). The channel is closed when the answer may have changed.
func (n *Node) Isolated() (isolated bool, changed <-chan struct{}) {
	l := &n.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.isolated, l.changed
}

// usesLeases reports whether all brokers support metadata leases and relayed connections. Older brokers neither renew a
// lease nor wait for a lease to expire. Leases are used even before the feature level is raised. Otherwise a broker
// that is cut off during the upgrade would never learn that it needs a lease.
func usesLeases(img *meta.Image) bool {
	for _, b := range img.Brokers {
		if b.Features[meta.FeatureBalsa].Max < meta.TrustLevel {
			// The first registration of an initial member lists no features, so use the cluster's feature level.
			return img.Feature(meta.FeatureBalsa) >= meta.TrustLevel
		}
	}
	return len(img.Brokers) > 0
}

// Leased reports whether this broker holds the metadata lease. If it does, an image that is read afterwards includes every change that was
// complete before the call. It takes no lock.
func (n *Node) Leased() bool {
	return n.lease.valid() || (n.registered.Load() && !usesLeases(n.Image()))
}

// AwaitLease waits until Leased is true. Once the broker has been without a lease for a few seconds, AwaitLease returns
// ErrIsolated without waiting.
func (n *Node) AwaitLease(ctx context.Context) error {
	if n.Leased() {
		return nil
	}
	for {
		isolated, changed := n.Isolated()
		switch {
		case n.Leased():
			return nil
		case isolated, !n.registered.Load():
			return ErrIsolated
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-n.ctx.Done():
			return ErrIsolated
		}
	}
}

// leaseLoop renews the lease. It measures the time without a lease by counting its own sleeps, so that a process that
// was paused does not conclude that it is isolated.
func (n *Node) leaseLoop(ctx context.Context) {
	var without time.Duration
	for {
		step := n.timing.LeaseRenewal
		switch registered := n.registered.Load(); {
		case n.Leased():
			without = 0
		case without < n.timing.Isolation:
			step /= 10 // retry sooner, because clients are waiting
			if registered {
				without += step
			}
		case n.lease.isolate():
			if !n.decommissioned() {
				n.log.Error("This broker is isolated: it closes its AMQP connections and is not ready",
					"err", ErrIsolated)
			}
		}
		if n.registered.Load() && usesLeases(n.Image()) {
			// Each attempt has its own goroutine, so that a dead connection does not delay the next attempt.
			n.wg.Go(func() { n.renewLease(ctx) })
		}
		if retry.Sleep(ctx, step) != nil {
			return
		}
	}
}

// renewLease asks all brokers for their metadata versions. It extends the lease once this broker has applied the
// versions that enough of them reported.
func (n *Node) renewLease(ctx context.Context) {
	until := n.lease.endAfter(n.timing.MetadataLease)
	ctx, cancel := context.WithDeadline(ctx, until.monotonic)
	defer cancel()
	img, voters := n.Image(), n.newQuorum()
	answers, pending := make(chan versionAnswer, len(img.Brokers)), 0
	for id := range img.Brokers {
		if id == n.self {
			continue
		}
		pending++
		go func() {
			a := n.askVersion(ctx, id, 0)
			if a.err == nil {
				a.err = n.ctl.WaitVersion(ctx, a.version)
			}
			answers <- a
		}()
	}
	// The variable accounted stays true while each broker has either answered or is not running. The variable oldest is
	// the lowest version that a counted voter reported.
	accounted, oldest := true, img.Version
	for ; pending > 0 && !voters.majority(); pending-- {
		a := <-answers
		accounted = accounted && (a.err == nil || a.stopped)
		if voters.add(a) {
			oldest = min(oldest, a.version)
		}
	}
	// If no majority answered, this broker may have missed a change that was completed by a broker that has since
	// stopped. Only a lease that has not expired rules that out.
	if !voters.majority() && (!accounted || !n.lease.valid()) {
		return
	}
	if voters.majority() && oldest == img.Version {
		n.holders.majorityHas(img, n.timing.MetadataLease)
	}
	// A fenced or removed broker must not extend its lease, because metadata changes do not wait for such a broker.
	if b := n.Image().Brokers[n.self]; b != nil && !b.Fenced && b.Incarnation == n.identity.Incarnation {
		n.followSettings()
		n.lease.extend(until)
	}
}
