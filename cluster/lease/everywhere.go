package lease

import (
	"context"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// ChangeEverywhere proposes commands one after the other, and waits until they are in effect on every broker.
func (l *Lease) ChangeEverywhere(ctx context.Context, cmds ...meta.Command) error {
	for _, cmd := range cmds {
		if _, err := l.ctl.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	return l.Everywhere(ctx)
}

// OnChange sets a function that puts the newest metadata into effect. This broker calls f before it confirms a metadata
// change to another broker. f must return when its context ends, and may be called concurrently.
func (l *Lease) OnChange(f func(context.Context)) { l.onChange.Store(&f) }

func (l *Lease) applyChange(ctx context.Context) {
	l.metadata.FollowSettings()
	if f := l.onChange.Load(); f != nil {
		ctx, cancel := context.WithTimeout(ctx, l.timing.MetadataLease/2)
		defer cancel()
		(*f)(ctx)
	}
}

// Everywhere waits until this broker's current metadata is in effect on every broker (rule Q9). When it returns, each
// broker has applied that metadata, is not running, or has lost its metadata lease and so cannot serve requests with
// older metadata. After an error the metadata may still take effect later.
func (l *Lease) Everywhere(ctx context.Context) error {
	img := l.metadata.Image()
	// Changes that shared a commit also share the requests to the other brokers. If those requests fail, this call
	// sends its own.
	if running := l.holders.completing(img.Version); running != nil {
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
	if l.holders.isComplete(img.Version) {
		return nil
	}
	defer l.holders.beginCompleting(img.Version)()
	l.applyChange(ctx)
	if err := l.awaitLeaseExpiry(ctx, img); err != nil {
		return fmt.Errorf("the change is stored, but may not be in effect on all brokers yet: %w", err)
	}
	l.holders.complete(img)
	return nil
}

// EverywhereUnless is Everywhere for a request that may have changed nothing. It returns at once if unchanged reports
// that the request's object has been the same since an image that is in effect on every broker.
func (l *Lease) EverywhereUnless(ctx context.Context, unchanged func(old, now *meta.Image) bool) error {
	if old := l.holders.lastComplete(); old != nil && unchanged(old, l.metadata.Image()) {
		return nil
	}
	return l.Everywhere(ctx)
}

// followCompletion finds out when the newest metadata is in effect on every broker, unless that is known or being
// checked. EverywhereUnless then has a recent image, even if other brokers have made all changes.
func (l *Lease) followCompletion(ctx context.Context) {
	version := l.metadata.Image().Version
	if !l.valid() || l.holders.isComplete(version) || l.holders.completing(version) != nil {
		return
	}
	l.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, 2*l.timing.MetadataLease)
		defer cancel()
		_ = l.Everywhere(ctx) // The next renewal tries again.
	})
}

// expiryWait is how long after its renewal another broker's lease has certainly expired. The margin covers clocks that
// run at different rates.
func (l *Lease) expiryWait() time.Duration { return l.timing.MetadataLease * 21 / 20 }

// removalWait is how long after a broker's removal any broker may still wait for its lease. Each one starts to count at
// its own next renewal.
func (l *Lease) removalWait() time.Duration { return l.expiryWait() + l.timing.LeaseRenewal }

// AwaitsRemoved reports whether changes may still wait for a broker that has been removed from the cluster.
func (l *Lease) AwaitsRemoved(node int32) bool { return l.holders.remembers(node) }

// awaitLeaseExpiry waits for all brokers to apply img. Once a majority of the voters has applied img, no broker can
// renew its metadata lease without applying img too. The wait for unresponsive brokers therefore ends one lease period
// later.
func (l *Lease) awaitLeaseExpiry(ctx context.Context, img *meta.Image) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	waiting, voters := l.holders.candidates(img), l.newQuorum()
	delete(waiting, l.self)
	answers := make(chan versionAnswer, len(waiting))
	for id := range waiting {
		go l.awaitVersion(ctx, id, img.Version, answers)
	}
	var known time.Time // when a majority was first known to have the image
	for len(waiting) > 0 {
		var expired <-chan time.Time
		if voters.majority() {
			if known.IsZero() {
				known = time.Now()
				l.holders.majorityHas(img, l.removalWait())
			}
			end := l.holders.lastRenewal(img, waiting, known).Add(l.expiryWait())
			expired = time.After(time.Until(end))
		}
		isolated, changed := l.Isolated()
		if isolated {
			return ErrIsolated
		}
		select {
		case a := <-answers:
			delete(waiting, a.node)
			voters.add(a)
		case <-expired:
			return nil
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.ctx.Done():
			return ErrIsolated
		}
	}
	return nil
}

// awaitVersion retries until a broker has applied a version or is found not to be running, and then sends the result.
func (l *Lease) awaitVersion(ctx context.Context, node int32, version uint64, answers chan<- versionAnswer) {
	for {
		attempt, cancel := context.WithTimeout(ctx, l.timing.MetadataLease)
		a := l.askVersion(attempt, node, version)
		cancel()
		if a.err == nil || a.stopped {
			answers <- a
			return
		}
		if retry.Sleep(ctx, l.timing.LeaseRenewal/10) != nil {
			return
		}
	}
}
