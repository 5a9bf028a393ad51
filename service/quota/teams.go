package quota

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// A member of a team is measured twice: against the operator's quotas for all users and client IDs, and against those
// of its team. The longer pause applies, so a team can only lower what the operator allows.

// inTeam returns the client as its team's quotas see it, and false if it is no member.
func (r Client) inTeam() (Client, bool) {
	r.ofTeam = true
	return r, meta.HomeOf(r.Principal) != meta.DefaultVHost
}

// Record adds an amount to a client's meters, and returns how long the client must be throttled.
func (q *Quotas) Record(quota string, r Client, amount float64) time.Duration {
	if q.None() {
		return 0
	}
	throttle := q.record(quota, r, amount)
	if member, ok := r.inTeam(); ok {
		throttle = max(throttle, q.record(quota, member, amount))
	}
	return throttle
}

// RecordFetch is Record for the bytes of a fetch response. If send is false, the bytes are not counted and the client
// must fetch again. The first response after an idle window is always sent, so that a batch larger than the whole quota
// can be delivered.
func (q *Quotas) RecordFetch(r Client, bytes int) (send bool, throttle time.Duration) {
	if q.None() {
		return true, 0
	}
	send, throttle = q.recordFetch(r, bytes)
	member, ok := r.inTeam()
	if !ok || !send {
		return send, throttle
	}

	send, ownThrottle := q.recordFetch(member, bytes)
	if !send {
		q.record(meta.QuotaConsumerRate, r, -float64(bytes))
	}
	return send, max(throttle, ownThrottle)
}

// FetchBytes limits the size of a fetch response to what is left of the client's quotas in the current window.
func (q *Quotas) FetchBytes(r Client, asked int) int {
	if q.None() {
		return asked
	}
	if member, ok := r.inTeam(); ok {
		asked = q.fetchBytes(member, asked)
	}
	return q.fetchBytes(r, asked)
}

// Mutations returns the quota of a request that creates or deletes partitions. The argument strict must be false for
// request versions before KIP-599, whose clients do not know THROTTLING_QUOTA_EXCEEDED.
func (q *Quotas) Mutations(r Client, strict bool) *Mutations {
	c := q.mutations(r, strict)
	if member, ok := r.inTeam(); ok {
		c.ofTeam = q.mutations(member, strict)
	}
	return c
}

// Take takes n tokens, and returns false if the mutation is refused. As in Kafka, the last accepted mutation may
// overdraw the bucket.
func (c *Mutations) Take(n int) bool {
	if c.ofTeam == nil {
		return c.take(n)
	}

	// A mutation that one quota refuses must not use up the other.
	return c.ofTeam.take(0) && c.take(n) && c.ofTeam.take(n)
}

// Throttle returns the time until no bucket is overdrawn. A strict request is throttled only if one of its mutations
// was refused.
func (c *Mutations) Throttle() time.Duration {
	if c.ofTeam == nil {
		return c.throttle()
	}
	return max(c.throttle(), c.ofTeam.throttle())
}

// Account returns a new account for the quota with the given name.
func (q *Quotas) Account(name string, client Client) *Account {
	a := &Account{quotas: q, name: name, client: client}
	if member, ok := client.inTeam(); ok {
		a.ofTeam = &Account{quotas: q, name: name, client: member}
	}
	return a
}

// Charge counts bytes, and returns how long the client must now pause.
func (a *Account) Charge(bytes int) time.Duration {
	if a.ofTeam == nil {
		return a.charge(bytes)
	}
	return max(a.charge(bytes), a.ofTeam.charge(bytes))
}

// Pause returns what is left of the client's pause. A new account begins with the pause that other connections have
// caused, so that a client gains nothing by reconnecting.
func (a *Account) Pause() time.Duration {
	if a.ofTeam == nil {
		return a.remaining()
	}
	return max(a.remaining(), a.ofTeam.remaining())
}
