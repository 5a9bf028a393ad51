package gateway

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/quota"
	"github.com/balsa-broker/balsa/service/usage"
)

// This file applies the limits of a team. Storage counts against the owner of a topic, whoever writes to it.
// Connections, rates and reads count against the virtual host in which the client works.

// presence is a session's place among the connections of its team.
type presence struct {
	entered atomic.Bool

	mu     sync.Mutex // guards the fields below
	leave  func()     // nil unless the connection is counted
	closed bool
}

// Connect counts the session as a connection of a virtual host until Close, or refuses it at that host's limit. Each
// front end that has connections calls it before it serves the first request. Later calls do nothing. Only Close may
// overlap with the first one. The cause of a refusal is a *usage.TooManyConnections.
func (s *Session) Connect(ctx context.Context, vhost string) error {
	p := &s.presence
	if p.entered.Load() {
		return nil
	}
	team := s.g.o.Usage.Team(vhost)
	leave, err := team.Join(ctx, s.Unstored)
	if err != nil {
		return refusal.Wrap(refusal.Full, err)
	}
	if team != s.team {
		s.team = team
		s.SetClientID(s.clientID)
	}

	p.entered.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		leave()
	} else {
		p.leave = leave
	}
	return nil
}

func (p *presence) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.leave != nil {
		p.leave()
	}
}

// CountFetched adds the records of a response to the usage of the client's team. It is for a front end that reads
// through a BatchLog or a SharedLog, and may leave out what it has read.
func (s *Session) CountFetched(records, bytes int) { s.team.CountRead(records, bytes) }

// rateAccount follows a session's use of a byte rate, against both its client quotas and the limit of its team.
type rateAccount struct {
	client    *quota.Account
	team      *usage.Team
	direction usage.Direction
	pause     atomic.Pointer[teamPause] // the result of the last charge, or nil before the first
	pace      usage.Pace                // only for writes
	foundFull atomic.Bool               // a storage limit has refused a write; see ChargeProducedFor
}

// teamPause applies only while the team has the same rate. It is fixed when the client is charged, so that the team's
// other clients cannot prolong it.
type teamPause struct {
	until time.Time
	rate  int64
}

func (s *Session) newRateAccount(name string, d usage.Direction) *rateAccount {
	return &rateAccount{client: s.g.o.Quotas.Account(name, s.quotaClient()), team: s.team, direction: d}
}

// Charge is quota.Account.Charge.
func (a *rateAccount) Charge(bytes int) time.Duration {
	pause := max(a.client.Charge(bytes), a.chargeTeam(bytes))
	if a.direction == usage.Produced {
		pause = max(pause, a.pace.Charge(a.team, bytes+usage.MessageLoad))
	}
	return pause
}

func (a *rateAccount) chargeTeam(bytes int) time.Duration {
	rate := a.team.Rate(a.direction)
	if rate == meta.NoLimit {
		return 0
	}

	wait := a.team.Charge(a.direction, bytes)
	if last := a.pause.Load(); wait > 0 || last == nil || last.rate != rate {
		a.pause.Store(&teamPause{time.Now().Add(wait), rate})
	}
	return wait
}

// Pause is quota.Account.Pause.
func (a *rateAccount) Pause() time.Duration {
	pause, rate := max(a.client.Pause(), a.pace.Pause()), a.team.Rate(a.direction)
	if rate == meta.NoLimit {
		return pause
	}
	if last := a.pause.Load(); last != nil && last.rate == rate {
		return max(pause, time.Until(last.until))
	}
	return max(pause, a.chargeTeam(0))
}

// storedOverhead is about what a message adds to its log if it gets a batch of its own.
const storedOverhead = 100

// storageClaim is a Writer's dealing with the storage limits.
type storageClaim struct {
	topic meta.TopicID // of the last write
	team  *usage.Team  // that owns the topic

	// A transaction takes the room for all its messages with the first, so that the limit cannot split it.
	checked int64 // the bytes of the messages that have passed Check
	prepaid bool
}

// limitedOwner returns the team that owns the targets if it has a storage limit, and otherwise nil. A message never has
// targets in several virtual hosts.
func (w *Writer) limitedOwner(to []router.Target) *usage.Team {
	if len(to) == 0 {
		return nil
	}
	c, t := &w.storage, to[0].Topic
	if c.topic != t.ID {
		c.topic = t.ID
		c.team = w.s.g.o.Usage.Team(t.VHost())
	}
	if !c.team.LimitsStorage() {
		return nil
	}
	return c.team
}

func storedSize(p payload, to []router.Target) int64 {
	return int64(p.size()+storedOverhead) * int64(len(to))
}

// storeWithinLimit stores a payload if the owner of its targets has room for it.
func (w *Writer) storeWithinLimit(ctx context.Context, p payload, to []router.Target) error {
	team := w.limitedOwner(to)
	if team == nil || w.storage.prepaid {
		return p.store(to)
	}

	bytes := storedSize(p, to) + w.storage.checked
	if err := w.takeStorage(ctx, team, p, bytes); err != nil {
		if IsStorageFull(err) {
			w.s.produced.foundFull.Store(true)
			return refusal.Wrap(refusal.Full, err)
		}
		return err
	}
	w.storage.prepaid = w.commits

	// A topic's compression.type can make a batch larger.
	err := p.store(to)
	if err != nil {
		team.AdjustStorage(-bytes)
	} else if batch, ok := p.(*wholeBatch); ok && batch.result.Bytes > p.size() {
		team.AdjustStorage(int64(batch.result.Bytes - p.size()))
	}
	return err
}

func (w *Writer) takeStorage(ctx context.Context, team *usage.Team, p payload, bytes int64) error {
	if p, ok := p.(exempted); ok && p.exemptions() != 0 {
		return team.TakeReserve(bytes)
	}
	if team.TryStorage(bytes) {
		return nil
	}

	if w.input != nil {
		w.input.Pause(true)
		defer w.input.Pause(false)
	}
	return team.TakeStorage(ctx, bytes)
}

// IsStorageFull reports whether a write was refused because its team is at its storage limit.
func IsStorageFull(err error) bool {
	_, isFull := errors.AsType[*usage.StorageFull](err)
	return isFull
}
