// Package lease bounds how long a broker may act on outdated metadata, and lets a change wait until it is in effect on
// every broker (docs/design/lease.md).
package lease

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/retry"
)

// ErrIsolated means that this broker has been without a metadata lease for so long that its clients should use another broker.
var ErrIsolated = errors.New("this broker cannot verify that its metadata is current: it does not reach a majority of the controller's voters, " +
	"or it lags behind them")

// Options connects a Lease to its broker.
type Options struct {
	Self        int32
	Incarnation uint64 // of this broker's data directory
	Logger      *slog.Logger
	Timing      timing.Settings
	Now         func() time.Time // the wall clock
	Tasks       *sync.WaitGroup  // goroutines that the broker waits for when it stops

	Metadata   *metaclient.Client
	Peers      *peers.View
	Controller *controller.Controller
}

// Lease is this broker's permission to route messages and to authorize requests with its own copy of the
// metadata. While the lease is valid, the image includes every change for which Everywhere has returned on any broker.
// docs/design/lease.md explains why.
type Lease struct {
	self        int32
	incarnation uint64
	log         *slog.Logger
	timing      timing.Settings
	now         func() time.Time
	ctx         context.Context // ends when the broker stops
	tasks       *sync.WaitGroup
	metadata    *metaclient.Client
	peers       *peers.View
	ctl         *controller.Controller

	holders  leaseHolders
	onChange atomic.Pointer[func(context.Context)]
	until    atomic.Pointer[leaseEnd] // nil before the first renewal
	tenure   atomic.Uint64            // see Tenure

	mu       sync.Mutex // guards isolated and changed
	isolated bool
	changed  chan struct{} // closed when the lease is renewed or the broker becomes isolated; nil while nobody waits
}

// New returns a lease that is not valid until Run has renewed it. All waits for it end with ctx.
func New(ctx context.Context, o Options) *Lease {
	return &Lease{
		self: o.Self, incarnation: o.Incarnation, log: o.Logger, timing: o.Timing, now: o.Now, ctx: ctx, tasks: o.Tasks,
		metadata: o.Metadata, peers: o.Peers, ctl: o.Controller,
	}
}

// leaseEnd is the end of a lease on both clocks. The first to reach it ends the lease, because the monotonic clock
// stops while the machine is suspended, and the wall clock can be set back.
type leaseEnd struct{ monotonic, wall time.Time }

func (l *Lease) endAfter(d time.Duration) leaseEnd {
	return leaseEnd{monotonic: time.Now().Add(d), wall: l.now().Round(0).Add(d)}
}

func (l *Lease) valid() bool {
	end := l.until.Load()
	return end != nil && time.Until(end.monotonic) > 0 && l.now().Before(end.wall)
}

// extend moves the end of the lease to the given time. It never shortens the lease, because renewals overlap and may
// finish in any order.
func (l *Lease) extend(until leaseEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.valid() {
		l.tenure.Add(1)
	}
	if old := l.until.Load(); old == nil || until.monotonic.After(old.monotonic) {
		l.until.Store(&until)
	}
	if l.valid() {
		l.isolated = false
		l.notifyLocked()
	}
}

// isolate marks the broker as isolated unless its lease is valid. It returns true if that changed the state.
func (l *Lease) isolate() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isolated || l.valid() {
		return false
	}
	l.isolated = true
	l.notifyLocked()
	return true
}

func (l *Lease) notifyLocked() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// Isolated reports whether the broker is isolated (see ErrIsolated). The channel is closed when the answer may have changed.
func (l *Lease) Isolated() (isolated bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.isolated, l.changed
}

// Leased reports whether this broker holds the metadata lease. If it does, an image that is read afterwards includes every change that was
// complete before the call. It takes no lock.
func (l *Lease) Leased() bool {
	return l.valid()
}

// Tenure returns a number that stays the same for as long as the lease is held without interruption, or 0 if it is not
// held. It takes no lock.
func (l *Lease) Tenure() uint64 {
	if !l.valid() {
		return 0
	}
	return l.tenure.Load()
}

// AwaitLease waits until Leased is true. Once the broker has been without a lease for a few seconds, AwaitLease returns
// ErrIsolated without waiting.
func (l *Lease) AwaitLease(ctx context.Context) error {
	if l.Leased() {
		return nil
	}
	for {
		isolated, changed := l.Isolated()
		switch {
		case l.Leased():
			return nil
		case isolated, !l.metadata.Registered():
			return ErrIsolated
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.ctx.Done():
			return ErrIsolated
		}
	}
}

// Run renews the lease. It measures the time without a lease by counting its own sleeps, so that a process that
// was paused does not conclude that it is isolated.
func (l *Lease) Run(ctx context.Context) {
	var without time.Duration
	for {
		step := l.timing.LeaseRenewal
		registered := l.metadata.Registered()
		switch {
		case l.Leased():
			without = 0
		case without < l.timing.Isolation:
			step /= 10 // retry sooner, because clients are waiting
			if registered {
				without += step
			}
		case l.isolate():
			if !l.metadata.Decommissioned() {
				l.log.Error("This broker is isolated: it closes its AMQP connections and is not ready",
					"err", ErrIsolated)
			}
		}
		if l.metadata.Registered() {
			// Each attempt has its own goroutine, so that a dead connection does not delay the next attempt.
			l.tasks.Go(func() { l.renewLease(ctx) })
			l.followCompletion(ctx)
		}
		if retry.Sleep(ctx, step) != nil {
			return
		}
	}
}

// renewLease asks all brokers for their metadata versions. It extends the lease once this broker has applied the
// versions that enough of them reported.
func (l *Lease) renewLease(ctx context.Context) {
	until := l.endAfter(l.timing.MetadataLease)
	ctx, cancel := context.WithDeadline(ctx, until.monotonic)
	defer cancel()
	img, voters := l.metadata.Image(), l.newQuorum()
	answers, pending := make(chan versionAnswer, len(img.Brokers)), 0
	for id := range img.Brokers {
		if id == l.self {
			continue
		}
		pending++
		go func() {
			a := l.askVersion(ctx, id, 0)
			if a.err == nil {
				a.err = l.ctl.WaitVersion(ctx, a.version)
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
	if !voters.majority() && (!accounted || !l.valid()) {
		return
	}
	if voters.majority() && oldest == img.Version {
		l.holders.majorityHas(img, l.removalWait())
	}
	// A fenced or removed broker must not extend its lease, because metadata changes do not wait for such a broker.
	if b := l.metadata.Image().Brokers[l.self]; b != nil && !b.Fenced && b.Incarnation == l.incarnation {
		l.metadata.FollowSettings()
		l.extend(until)
	}
}

// Outdated reports whether another broker may know newer topics and leaders, because this one is sick or cut off. An
// isolated broker that reaches most brokers is not outdated: the controller then has no majority anywhere.
func (l *Lease) Outdated() bool {
	brokers := l.metadata.Image().Brokers
	if l.peers.Broker(l.self).Sick() {
		return len(brokers) > 1
	}
	if isolated, _ := l.Isolated(); !isolated {
		return false
	}
	working := 0
	for id := range brokers {
		working += int(boolean.Number[int64](l.peers.Broker(id).Works()))
	}
	return working <= len(brokers)/2
}

// Fault returns an error if this broker is sick, or is cut off from brokers that are alive.
func (l *Lease) Fault() error {
	if l.peers.Broker(l.self).Sick() {
		return fmt.Errorf("broker %d does not work: %s", l.self, l.peers.FaultOf(l.self))
	}
	if !l.Outdated() {
		return nil
	}
	brokers, unreachable := l.metadata.Image().Brokers, 0
	for id := range brokers {
		unreachable += int(boolean.Number[int64](l.peers.Alive(id) && l.peers.Broker(id).State == health.Unreachable))
	}
	if 2*unreachable < len(brokers) {
		return nil
	}
	return fmt.Errorf("broker %d is cut off: other brokers run, but it cannot reach them on the cluster port", l.self)
}
