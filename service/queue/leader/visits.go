package leader

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// Maintain visits only busy queues. A queue becomes idle when it sleeps and has nothing left to do. A temporary queue
// never sleeps, and becomes idle when it was unused for a while. An idle queue becomes busy when its ledger changes,
// its timer fires, the policies change, or a gateway is lost.

const (
	// unvisited is the value of Leadership.quietVisits for an idle queue.
	unvisited = -1
	// temporaryVisits is how many visits without activity make a temporary queue idle. By then its rates are zero.
	temporaryVisits = 24
	// sleepingChecks bounds the sleeping queues whose maintenance one call of Maintain starts. Each may read a message.
	sleepingChecks = 2000
)

// visits lists the queues that Maintain visits.
type visits struct {
	mu      sync.Mutex // guards busy and holding
	busy    map[*Leadership]struct{}
	holding map[*Leadership]struct{} // the idle queues that have unacknowledged messages

	// Only Maintain uses the fields below.
	policies *meta.Policies
	image    *meta.Image // that followHolds saw last
	gateways map[int32]gatewayState
}

func (v *visits) list() []*Leadership {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Collect(maps.Keys(v.busy))
}

// inUse returns the queues that are busy or have unacknowledged messages.
func (v *visits) inUse() []*Leadership {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(v.busy)), maps.Keys(v.holding))
}

// remove forgets a leadership whose context has ended.
func (v *visits) remove(l *Leadership) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.busy, l)
	delete(v.holding, l)
}

// touch records activity, and makes an idle queue busy. It writes nothing if it was called since the last visit.
func (l *Leadership) touch() {
	if l.quietVisits.Load() == 0 || l.quietVisits.Swap(0) != unvisited {
		return
	}
	v := &l.s.visits
	v.mu.Lock()
	defer v.mu.Unlock()
	if l.ctx.Err() == nil {
		v.busy[l] = struct{}{}
		delete(v.holding, l)
	}
}

// Maintain does the periodic work for the busy partitions that this broker leads. Calls must not overlap.
func (s *Leaders) Maintain() {
	img := s.Node.Image()
	r := round{
		now: time.Now(), img: img, policies: policiesOf(img), leased: s.Node.Lease.Leased(),
		checks: sleepingChecks,
	}
	if !r.leased {
		s.sleepers.unleased.Store(new(r.now))
	}
	if img.Feature(meta.FeatureBalsa) < meta.KeptLevel {
		s.policiesBeforeKept.Store(r.policies)
	}
	if lost := s.gatewayLost(r.now); lost || r.policies != s.visits.policies {
		s.visits.policies = r.policies
		for _, l := range s.all() {
			l.touch()
		}
	}
	s.followHolds(img)
	for _, l := range s.visits.list() {
		if l.Active() {
			l.visit(&r)
		} else if l.ctx.Err() == nil {
			// Tell the gateways now that this broker is no longer the leader, because a hung disk can delay
			// Replica.Leads.
			l.notifyFeeds()
		}
	}
}

// round is the state of one call of Maintain.
type round struct {
	now      time.Time
	img      *meta.Image
	policies *meta.Policies
	leased   bool
	checks   int // what remains of sleepingChecks
}

// visit does the periodic work for one partition, and makes it idle if nothing is left.
func (l *Leadership) visit(r *round) {
	// Count the visit first. A later call of l.touch then prevents the queue from becoming idle.
	quiet := l.quietVisits.Add(1)
	asleep := l.log.Sleep().Asleep()
	if asleep && !r.leased {
		return // this broker may be cut off, and could wake nothing
	}
	pending := l.detachSilent(r.now, false)
	t := &l.maintenance
	switch {
	case !l.stale(r.policies):
	case !asleep:
		l.schedule(0)
		pending = pending || t.maintained.Load() != r.policies || t.closed.Load() > 0
	case l.needsNoMaintenance(r.img):
		t.maintained.Store(r.policies)
	default:
		pending = true
		if r.checks > 0 {
			r.checks--
			l.schedule(0)
		}
	}
	l.measure(r.now)
	l.relocateIfDue(r.now)
	if l.messages.idle.Load() >= 0 {
		pending = true
		l.s.Go(l.messages.evictIdle)
	}
	if !pending && (asleep || (l.temporary && quiet >= temporaryVisits)) {
		l.becomeIdle(quiet)
	}
}

// needsNoMaintenance reports whether the queue sleeps, is empty, and cannot be due for deletion.
func (l *Leadership) needsNoMaintenance(img *meta.Image) bool {
	closed := l.maintenance.closed.Load() > 0
	l.View(func(state *ledger.Ledger) { closed = closed || state.Closed() })
	if closed || l.autoDeleting() || !l.asleepAndEmpty() {
		return false
	}
	if known := l.maintenance.limits.Load(); known != nil && known.Expires >= 0 {
		return false // it must notice the removal of x-expires, so that a later policy starts the time again
	}
	limits := options.ForQueue(img, l.key.Topic)
	return limits == nil || limits.Expires < 0
}

// becomeIdle stops the visits, unless l.quietVisits no longer has the given value.
func (l *Leadership) becomeIdle(quiet int32) {
	l.shrinkLedger()
	l.meter.stop()
	l.maintenance.dropTimer()
	holding := false
	l.View(func(state *ledger.Ledger) { holding = state.Unacked() > 0 })
	v := &l.s.visits
	v.mu.Lock()
	defer v.mu.Unlock()
	if l.ctx.Err() != nil || !l.quietVisits.CompareAndSwap(quiet, unvisited) {
		return
	}
	delete(v.busy, l)
	if holding {
		v.holding[l] = struct{}{}
	}
}
