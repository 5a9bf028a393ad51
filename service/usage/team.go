package usage

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// storagePatience is how long a write waits for room that other brokers or unfinished writes have.
	storagePatience = 5 * time.Second
	// joinPatience is how long a new connection waits for the controller, or for the news that another one has ended.
	joinPatience = 3 * reportEvery
)

// Team is one broker's account for a virtual host. Its methods may be called concurrently. A nil Team has no limits and
// counts nothing.
type Team struct {
	s      *Service
	name   string
	cached atomic.Pointer[cachedLimits]

	// The traffic since the broker started.
	bytesIn, bytesOut, messagesIn, messagesOut atomic.Int64

	refusedConnections atomic.Int64 // since the broker started

	changed atomic.Bool     // the team is in Service.changed
	counted api.UsageTotals // the part of its traffic that is in a sheet; guarded by journal.mu
	load    teamLoad

	mu          sync.Mutex // guards the fields below
	grant       grant      // the ledger's last answer
	slice       int64      // the bytes that may still be written without asking; may be negative
	spent       int64      // the bytes that were written since the last report
	wanted      int64      // the bytes of the writes that wait
	gaveUp      bool       // a write has waited in vain, and no room was granted since
	rates       [2]bucket  // by Direction
	connections map[*connection]struct{}
	joining     int64  // the connections that wait for the ledger
	reported    demand // the last demand, without its differences
}

type connection struct{ unstored func() int64 }

// cachedLimits spares each message the search for its parameters.
type cachedLimits struct {
	from *meta.Parameters
	meta.TeamLimits
}

func (t *Team) limits() *meta.TeamLimits {
	if t == nil || t.name == meta.DefaultVHost {
		return &meta.NoTeamLimits
	}

	img, cached := t.s.o.Node.Image(), t.cached.Load()
	if cached == nil || cached.from != img.Parameters {
		cached = &cachedLimits{img.Parameters, img.TeamLimits(t.name)}
		if isActive(img) { // The feature level can rise without a change of the parameters.
			t.cached.Store(cached)
		}
	}
	return &cached.TeamLimits
}

// isMeasured is false in a cluster without virtual hosts.
func (t *Team) isMeasured() bool { return t != nil && len(t.s.o.Node.Image().VHosts) > 0 }

// CountRead counts messages that a client of the team has received.
func (t *Team) CountRead(messages, bytes int) {
	if t.isMeasured() && (messages > 0 || bytes > 0) {
		t.messagesOut.Add(int64(messages))
		t.bytesOut.Add(int64(bytes))
		t.noteTraffic()
	}
}

// StorageFull is the reason why a write was refused. The write can succeed later.
type StorageFull struct {
	VHost string
	Limit int64
	// Unknown is set if the controller has not said how much room is left.
	Unknown bool
}

func (e *StorageFull) Error() string {
	state := "has reached"
	if e.Unknown {
		state = "cannot reach the controller to check"
	}
	return fmt.Sprintf("vhost '%s' %s its storage limit of %s (%s); the message was not stored, try again later",
		e.VHost, state, humanize.Bytes(e.Limit), meta.MaxStorageLimit)
}

// LimitsStorage reports whether writes must call TakeStorage.
func (t *Team) LimitsStorage() bool { return t.limits().Storage != meta.NoLimit }

// TryStorage takes room for a write if this broker has it at hand.
func (t *Team) TryStorage(bytes int64) bool {
	decided, err := t.tryStorage(bytes)
	return decided && err == nil
}

// TakeStorage takes room for a write. It waits for a few seconds if the team may have room that this broker lacks. The
// error is a *StorageFull, or that of ctx.
func (t *Team) TakeStorage(ctx context.Context, bytes int64) error {
	if decided, err := t.tryStorage(bytes); decided {
		return err
	}

	t.want(bytes)
	defer t.want(-bytes)
	patient, cancel := context.WithTimeout(ctx, storagePatience)
	defer cancel()
	for {
		t.s.exchange.await(patient)
		if decided, err := t.tryStorage(bytes); decided {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}

		// The client's acknowledgements may be behind its next writes, so those do not wait again.
		if patient.Err() != nil {
			t.mu.Lock()
			t.gaveUp = true
			t.mu.Unlock()
		}
	}
}

func (t *Team) want(bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted += bytes
}

// tryStorage returns false if the write must wait for the ledger.
func (t *Team) tryStorage(bytes int64) (decided bool, _ error) {
	limit := t.limits().Storage
	if limit == meta.NoLimit {
		return true, nil
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	isCurrent := t.grant.Limits != nil && t.grant.Limits.Storage == limit
	switch {
	case isCurrent && bytes <= t.slice:
		t.slice -= bytes
		t.spent += bytes
		return true, nil
	case isCurrent && bytes > t.grant.Free:
		return true, &StorageFull{VHost: t.name, Limit: limit}
	case t.gaveUp:
		return true, &StorageFull{VHost: t.name, Limit: limit, Unknown: !t.s.exchange.inTouch.Load()}
	}
	return false, nil
}

// TakeReserve is TakeStorage for a write that a consumer causes, such as a retry. It does not wait, and may exceed the
// limit by a twentieth, so that a full team can still work off its messages.
func (t *Team) TakeReserve(bytes int64) error {
	limit := t.limits().Storage
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.grant.Limits != nil && t.spent+bytes > t.grant.Free+limit/20 {
		return &StorageFull{VHost: t.name, Limit: limit}
	}
	t.slice -= bytes
	t.spent += bytes
	return nil
}

// AdjustStorage corrects what TakeStorage has taken. The argument is negative for a write that has failed.
func (t *Team) AdjustStorage(bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slice -= bytes
	t.spent += bytes
}

// TooManyConnections is the reason why a connection was refused.
type TooManyConnections struct {
	VHost string
	Limit int64
}

func (e *TooManyConnections) Error() string {
	return fmt.Sprintf("vhost '%s' has reached its limit of %d connections (%s)",
		e.VHost, e.Limit, meta.MaxConnectionsLimit)
}

// Join counts a connection until the caller calls leave. The function unstored returns the bytes of its messages that
// are accepted but not stored yet, and must not block. The error is a *TooManyConnections.
func (t *Team) Join(ctx context.Context, unstored func() int64) (leave func(), _ error) {
	if t == nil {
		return func() {}, nil
	}
	c := &connection{unstored}
	leave = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.connections, c)
	}

	t.mu.Lock()
	t.joining++
	t.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, joinPatience)
	defer cancel()
	for {
		limit := t.limits().Connections
		answered := limit != meta.NoLimit && t.s.exchange.await(ctx)
		if t.admit(c, limit, answered) {
			return leave, nil
		}

		// The client may just have closed a connection to another broker, which has not reported that yet.
		if retry.Sleep(ctx, reportEvery/2) != nil {
			t.mu.Lock()
			t.joining--
			t.mu.Unlock()
			t.refusedConnections.Add(1)
			return nil, &TooManyConnections{VHost: t.name, Limit: limit}
		}
	}
}

// admit adds a joining connection if there is room for it.
func (t *Team) admit(c *connection, limit int64, answered bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	// Without the controller, the last known count of the other brokers applies, so that clients can still connect.
	allowed := limit - t.grant.ConnectedElsewhere
	if answered && t.grant.Limits != nil && t.grant.Limits.Connections == limit {
		allowed = t.grant.Connections
	}
	if limit != meta.NoLimit && int64(len(t.connections)) >= allowed {
		return false
	}

	if t.connections == nil {
		t.connections = map[*connection]struct{}{}
	}
	t.connections[c] = struct{}{}
	t.joining--
	return true
}

func (t *Team) openConnections() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.connections)
}

// takeDemand returns what the next report says about the team, and whether the ledger knows that already.
func (t *Team) takeDemand(full bool) (d demand, known bool) {
	limitsStorage := t.LimitsStorage()
	t.mu.Lock()
	defer t.mu.Unlock()

	d = demand{Connections: int64(len(t.connections)), Joining: t.joining, Wanted: t.wanted}
	if limitsStorage {
		for c := range t.connections {
			d.Unstored += c.unstored()
		}
		if t.gaveUp {
			d.Wanted++ // keeps asking for the writes that no longer wait
		}
	}
	before := t.reported
	t.reported = d

	if full && limitsStorage {
		d.Slice = max(t.slice, 0)
	}
	d.Spent = t.spent
	t.spent = 0
	for i := range t.rates {
		d.Charged[i] = t.rates[i].unreported
		t.rates[i].unreported = 0
	}
	return d, d == before
}

// follow applies the ledger's answer to the last demand.
func (t *Team) follow(g grant, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grant = g
	t.slice = g.Slice - t.spent
	t.gaveUp = t.gaveUp && g.Slice == 0 && g.Free > 0
	for i := range t.rates {
		b := &t.rates[i]
		b.backlog = float64(g.Backlog[i] + b.unreported)
		b.at = now
	}
}

// keepUnreported takes back the written bytes of a demand that may not have arrived.
func (t *Team) keepUnreported(d demand) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spent += d.Spent
}
