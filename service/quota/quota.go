// Package quota measures clients of all protocols against the client quotas in the metadata.
package quota

import (
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// Quotas measures clients against the quotas in the metadata. As in Kafka, each broker enforces a quota separately, so
// a client that uses three brokers gets three times the quota. A client that exceeds its quota receives a throttle
// time, and the broker does not read its connection for that long (KIP-219).
//
// If no quota is set, nothing is measured. Otherwise each user and client to which a quota applies has a meter.
type Quotas struct {
	image    func() *meta.Image
	config   func() *config.Broker
	now      func() time.Time
	log      *slog.Logger // nil disables logging
	warnZero sync.Once    // logs the warning about a quota of 0

	mu     sync.Mutex
	meters map[meterKey]*meter
}

// maxMeters limits the number of meters. At the limit, meters that were idle for a whole window are evicted first, and
// then arbitrary ones.
const maxMeters = 20_000

// meterKey identifies a meter by quota name, user and client ID. A user quota has one meter for all clients of that
// user. A client ID quota has one meter for that ID, whatever the user. A default quota gives each user or client ID
// its own meter. Teams share no meter, even if their clients have the same ID.
type meterKey struct {
	quota, user, client, home string
	ofTeam                    bool
}

// New returns quotas that follow the metadata. log may be nil.
func New(image func() *meta.Image, config func() *config.Broker, now func() time.Time, log *slog.Logger) *Quotas {
	return &Quotas{image: image, config: config, now: now, log: log, meters: map[meterKey]*meter{}}
}

// Client identifies the client to which a quota applies.
type Client struct {
	Principal string // User:NAME
	ID        string // Kafka's client.id, or the connection_name of an AMQP client

	ofTeam bool // selects the quotas of the client's team instead of the operator's; see teams.go
}

// None reports whether no quota is set.
func (q *Quotas) None() bool { return q.image().ClientQuotas == nil }

// limit finds the quota that applies, in Kafka's order of precedence. It tries the named user, then the default user,
// then no user. For each of these it tries the named client ID, then the default client ID, then no client ID.
func (q *Quotas) limit(quota string, r Client) (limit float64, key meterKey, ok bool) {
	set := q.image().ClientQuotas
	if set == nil {
		return 0, key, false
	}
	user, client, home := quotaUser(r.Principal), r.ID, meta.HomeOf(r.Principal)
	localUser := meta.PlainName(user)
	const absent = meta.Absent
	named := func(s string) meta.QuotaName { return meta.QuotaName{Kind: meta.Named, Name: s} }
	deflt := meta.QuotaName{Kind: meta.DefaultName}
	none := meta.QuotaName{Kind: absent}
	for _, e := range [...]meta.QuotaEntity{
		{User: named(localUser), ClientID: named(client)},
		{User: named(localUser), ClientID: deflt},
		{User: named(localUser), ClientID: none},
		{User: deflt, ClientID: named(client)},
		{User: deflt, ClientID: deflt},
		{User: deflt, ClientID: none},
		{User: none, ClientID: named(client)},
		{User: none, ClientID: deflt},
	} {
		// The quota of a named member belongs to its team.
		stored := e
		if r.ofTeam {
			stored = e.Qualified(home)
		} else if home != meta.DefaultVHost && e.User.Kind == meta.Named {
			continue
		}
		if limit = q.of(set, stored, quota); limit == 0 {
			continue
		}

		key = meterKey{quota: quota, ofTeam: r.ofTeam}
		if home != meta.DefaultVHost {
			key.home = home
		}
		if e.User.Kind != absent {
			key.user = "u" + user
		}
		if e.ClientID.Kind != absent {
			key.client = "c" + client
		}
		return limit, key, true
	}
	return 0, key, false
}

// of returns an entity's quota, or 0 if it has none. A stored quota of 0 is ignored, because it would stall the client.
func (q *Quotas) of(set *meta.Quotas, e meta.QuotaEntity, quota string) float64 {
	limit, ok := set.Values.Get(e)[quota]
	if ok && limit <= 0 && q.log != nil {
		q.warnZero.Do(func() { q.log.Warn("client quotas of 0 are ignored, they must be greater", "quota", quota) })
	}
	return max(limit, 0)
}

// quotaUser returns the user name under which the quotas of a principal are stored.
func quotaUser(principal string) string { return strings.TrimPrefix(principal, "User:") }

// record is Record for one meter.
func (q *Quotas) record(quota string, r Client, amount float64) time.Duration {
	limit, key, ok := q.limit(quota, r)
	if !ok {
		return 0
	}
	num, size := q.config().QuotaWindows()
	now := q.now()
	return q.meter(key, now, num, size).record(now, amount, limit, num, size)
}

// recordFetch is RecordFetch for one meter.
func (q *Quotas) recordFetch(r Client, bytes int) (send bool, throttle time.Duration) {
	limit, key, ok := q.limit(meta.QuotaConsumerRate, r)
	if !ok {
		return true, 0
	}
	num, size := q.config().QuotaWindows()
	now := q.now()
	m := q.meter(key, now, num, size)
	m.mu.Lock()
	defer m.mu.Unlock()
	idle := m.total(now, num, size) == 0
	throttle = m.recordLocked(now, float64(bytes), limit, num, size)
	if throttle > 0 && !idle {
		m.recordLocked(now, -float64(bytes), limit, num, size)
		return false, throttle
	}
	return true, throttle
}

// fetchBytes is FetchBytes for one meter.
func (q *Quotas) fetchBytes(r Client, asked int) int {
	limit, key, ok := q.limit(meta.QuotaConsumerRate, r)
	if !ok {
		return asked
	}
	num, size := q.config().QuotaWindows()
	now := q.now()
	m := q.meter(key, now, num, size)
	m.mu.Lock()
	defer m.mu.Unlock()
	left := limit*max(1, float64(num-1))*size.Seconds() - m.total(now, num, size)
	return int(min(float64(asked), max(left, 1))) // the first batch is returned regardless of its size
}

// Connection counts a new connection from an address, and returns its throttle time. A throttled connection is not
// counted.
func (q *Quotas) Connection(ip string) time.Duration { return q.connection(ip, "") }

// HTTPConnection is Connection for the HTTP port. It has its own meter, so that monitoring does not use up the quota of applications.
func (q *Quotas) HTTPConnection(ip string) time.Duration { return q.connection(ip, "http") }

func (q *Quotas) connection(ip, port string) time.Duration {
	set := q.image().ClientQuotas
	if set == nil {
		return 0
	}
	limit := q.of(set, meta.QuotaEntity{IP: meta.QuotaName{Kind: meta.Named, Name: ip}}, meta.QuotaConnectionRate)
	if limit == 0 {
		limit = q.of(set, meta.QuotaEntity{IP: meta.QuotaName{Kind: meta.DefaultName}}, meta.QuotaConnectionRate)
	}
	if limit == 0 {
		return 0
	}
	num, size := q.config().QuotaWindows()
	now := q.now()
	m := q.meter(meterKey{quota: meta.QuotaConnectionRate, user: port, client: ip}, now, num, size)
	m.mu.Lock()
	defer m.mu.Unlock()
	throttle := m.recordLocked(now, 1, limit, num, size)
	if throttle > 0 {
		m.recordLocked(now, -1, limit, num, size)
	}
	return throttle
}

func (q *Quotas) meter(key meterKey, now time.Time, num int, size time.Duration) *meter {
	q.mu.Lock()
	defer q.mu.Unlock()
	m := q.meters[key]
	if m == nil {
		if len(q.meters) >= maxMeters {
			q.evict(now, num, size)
		}
		m = &meter{}
		q.meters[key] = m
	}
	return m
}

func (q *Quotas) evict(now time.Time, num int, size time.Duration) {
	for k, m := range q.meters {
		m.mu.Lock()
		idle := m.total(now, num, size) == 0 && !m.bucketBusy()
		m.mu.Unlock()
		if idle {
			delete(q.meters, k)
		}
	}
	for k := range q.meters {
		if len(q.meters) < maxMeters {
			return
		}
		delete(q.meters, k)
	}
}

// Len is the number of meters.
func (q *Quotas) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.meters)
}

// meter measures a rate as Kafka does, over a fixed number of time windows (samples), of which the newest is still
// open. For controller_mutation_rate it is a token bucket instead.
type meter struct {
	pause atomic.Pointer[pause] // the pause of an Account that ends last, or nil

	mu      sync.Mutex
	samples []sample // oldest first

	tokens float64
	filled time.Time // when the tokens were last refilled; zero means a full bucket
}

type sample struct {
	start time.Time
	sum   float64
}

// total drops the samples that are too old, and returns the sum of the remaining samples.
func (m *meter) total(now time.Time, num int, size time.Duration) (sum float64) {
	drop := 0
	for drop < len(m.samples) && now.Sub(m.samples[drop].start) >= time.Duration(num)*size {
		drop++
	}
	m.samples = m.samples[:copy(m.samples, m.samples[drop:])]
	for _, s := range m.samples {
		sum += s.sum
	}
	return max(sum, 0)
}

func (m *meter) record(now time.Time, amount, limit float64, num int, size time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.recordLocked(now, amount, limit, num, size)
}

func (m *meter) recordLocked(now time.Time, amount, limit float64, num int, size time.Duration) time.Duration {
	m.total(now, num, size)
	if n := len(m.samples); n == 0 || now.Sub(m.samples[n-1].start) >= size {
		m.samples = append(m.samples, sample{start: now})
	}
	m.samples[len(m.samples)-1].sum += amount
	sum := m.total(now, num, size)
	// The rate of a new client is also averaged over all windows, which allows an initial burst.
	elapsed := now.Sub(m.samples[0].start)
	if full := int(elapsed / size); full < num-1 {
		elapsed += time.Duration(num-1-full) * size
	}
	return throttleTime(sum/max(elapsed, size).Seconds(), limit, max(elapsed, size))
}

// throttleTime returns how long a client must pause until its rate, measured over the given duration, falls to the
// limit.
func throttleTime(rate, limit float64, over time.Duration) time.Duration {
	if rate <= limit {
		return 0
	}
	t := (rate - limit) / limit * float64(over)
	return max(time.Millisecond, time.Duration(min(t, float64(maxThrottle))))
}

// maxThrottle limits the throttle time. Kafka has no such limit.
const maxThrottle = 10 * time.Minute

func (m *meter) bucketBusy() bool { return !m.filled.IsZero() && m.tokens < 0 }

// Mutations limits how many partitions a request may create or delete (KIP-599). The zero value has no limit.
type Mutations struct {
	m      *meter // nil: no quota
	limit  float64
	burst  float64
	now    time.Time
	strict bool // refuse mutations over the quota, instead of only throttling the client
	over   bool
	ofTeam *Mutations // nil unless the client is a member of a team
}

// mutations is Mutations for one meter.
func (q *Quotas) mutations(r Client, strict bool) *Mutations {
	c := &Mutations{strict: strict}
	if q.None() {
		return c
	}
	limit, key, ok := q.limit(meta.QuotaMutationRate, r)
	if !ok {
		return c
	}
	num, size := q.config().ControllerQuotaWindows()
	c.now = q.now()
	c.m, c.limit, c.burst = q.meter(key, c.now, num, size), limit, limit*float64(num)*size.Seconds()
	return c
}

// take is Take for one bucket.
func (c *Mutations) take(n int) bool {
	if c.m == nil {
		return true
	}
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.refill()
	if c.strict && c.m.tokens < 0 {
		c.over = true
		return false
	}
	c.m.tokens -= float64(n)
	return true
}

func (c *Mutations) refill() {
	if c.m.filled.IsZero() {
		c.m.tokens = c.burst
	} else if d := c.now.Sub(c.m.filled); d > 0 {
		c.m.tokens += c.limit * d.Seconds()
	}
	c.m.tokens = min(c.m.tokens, c.burst)
	c.m.filled = c.now
}

// throttle is Throttle for one bucket.
func (c *Mutations) throttle() time.Duration {
	if c.m == nil || c.strict && !c.over {
		return 0
	}
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.refill()
	if c.m.tokens >= 0 {
		return 0
	}
	return max(time.Millisecond, time.Duration(math.Min(-c.m.tokens/c.limit*float64(time.Second), float64(maxThrottle))))
}
