package quota

import (
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Account follows one connection's use of a byte-rate quota, which it may share with other connections. It is cheap
// enough to be called for each message, and may be used concurrently.
type Account struct {
	quotas *Quotas
	name   string
	client Client
	ofTeam *Account // nil unless the client is a member of a team

	exempt atomic.Pointer[meta.Quotas] // the version of the quotas that has none for the client
	pause  atomic.Pointer[pause]       // the result of the last charge, or nil before the first
}

// pause is a time for which a client must wait. It applies only while its quota has the same limit.
type pause struct {
	until time.Time
	limit float64
}

var noPause = &pause{}

// limit returns the client's quota, or false if it has none.
func (a *Account) limit() (limit float64, key meterKey, ok bool) {
	set := a.quotas.image().ClientQuotas
	if set == nil || set == a.exempt.Load() || a.client.Principal == "" { // The broker itself has no principal.
		return 0, key, false
	}
	limit, key, ok = a.quotas.limit(a.name, a.client)
	if !ok {
		a.exempt.Store(set)
	}
	return limit, key, ok
}

// charge is Charge for one meter.
func (a *Account) charge(bytes int) time.Duration {
	limit, key, ok := a.limit()
	if !ok {
		return 0
	}

	num, size := a.quotas.config().QuotaWindows()
	now := a.quotas.now()
	m := a.quotas.meter(key, now, num, size)
	wait := m.record(now, float64(bytes), limit, num, size)

	// The meter forgets bytes after a few seconds, so a new account also takes over what is left of a longer pause.
	var left time.Duration
	if longest := m.pause.Load(); longest != nil && longest.limit == limit {
		left = longest.until.Sub(now)
	}
	if a.pause.Load() == nil {
		wait = max(wait, left)
	}

	next := noPause
	if wait > 0 {
		next = &pause{until: now.Add(wait), limit: limit}
	}
	if bytes > 0 && wait > max(left, 0) {
		m.pause.Store(next)
	}
	a.pause.Store(next)
	return wait
}

// remaining is Pause for one meter.
func (a *Account) remaining() time.Duration {
	last := a.pause.Load()
	if last == noPause {
		return 0
	}

	switch limit, _, ok := a.limit(); {
	case !ok:
		return 0
	case last == nil || last.limit != limit:
		return a.charge(0)
	}
	return max(last.until.Sub(a.quotas.now()), 0)
}
