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

	exempt atomic.Pointer[meta.Quotas] // the version of the quotas that has none for the client
	clear  atomic.Bool                 // the last charge has asked for no pause
	until  atomic.Pointer[time.Time]   // when the last pause ends
}

// Account returns a new account for the quota with the given name.
func (q *Quotas) Account(name string, client Client) *Account {
	return &Account{quotas: q, name: name, client: client}
}

func (a *Account) applies() bool {
	set := a.quotas.image().ClientQuotas
	if set == nil || set == a.exempt.Load() || a.client.Principal == "" { // The broker itself has no principal.
		return false
	}
	_, _, applies := a.quotas.limit(a.name, quotaUser(a.client.Principal), a.client.ID)
	if !applies {
		a.exempt.Store(set)
	}
	return applies
}

// Charge counts bytes, and returns how long the client must now pause.
func (a *Account) Charge(bytes int) time.Duration {
	if !a.applies() {
		return 0
	}

	pause := a.quotas.Record(a.name, a.client, float64(bytes))
	if pause > 0 {
		a.until.Store(new(a.quotas.now().Add(pause)))
	}
	a.clear.Store(pause == 0)
	return pause
}

// Pause returns what is left of the client's pause. A new account begins with the pause that other connections have
// caused, so that a client gains nothing by reconnecting.
func (a *Account) Pause() time.Duration {
	if a.clear.Load() || !a.applies() {
		return 0
	}
	until := a.until.Load()
	if until == nil {
		return a.Charge(0)
	}
	return max(until.Sub(a.quotas.now()), 0)
}
