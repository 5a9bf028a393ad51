package usage

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// settleTime is how long written bytes count in addition to the sizes of the logs, which show them with a delay.
	settleTime = 4 * reportEvery
	// maxWarmUp is how long a new ledger waits for a live broker that does not report.
	maxWarmUp = 3 * time.Second
	// leaseTime is how long the slices of a silent broker stay reserved. By then its partitions have new leaders, which
	// report what it has written.
	leaseTime = 5 * time.Second
)

// ledger sums up the reports of all brokers, and divides the room of each team among them. The zero value is ready, and
// its methods may be called concurrently.
type ledger struct {
	mu    sync.Mutex // guards books
	books *books     // nil unless the broker is the controller
}

// books is the state of a ledger during one term.
type books struct {
	began, sampled time.Time
	ready          bool

	img     *meta.Image
	live    []int32
	limited limitedTeams
	brokers map[int32]*reporter
	teams   map[string]*account
	sizes   map[meta.TopicID]map[int32]knownSize
}

type reporter struct {
	number uint64
	heard  time.Time
	inStep bool // the ledger has a full report, and all later ones
}

type knownSize struct {
	bytes int64
	from  int32
}

// account is one team in the ledger.
type account struct {
	stored  int64
	writing []recentWrite // oldest first
	rates   [2]bucket
	shares  map[int32]*share
	peaks   api.UsageTotals // since the last sample
}

type recentWrite struct {
	at    time.Time
	bytes int64
}

// share is one team on one broker.
type share struct {
	demand
	granted grant
}

func (l *ledger) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.books = nil
}

// exchange enters a broker's report, and returns its changed grants.
func (l *ledger) exchange(image func() *meta.Image, live []int32, from int32, r report, now time.Time) answer {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.books == nil {
		l.books = &books{
			began: now, sampled: now, brokers: map[int32]*reporter{}, teams: map[string]*account{},
			sizes: map[meta.TopicID]map[int32]knownSize{},
		}
	}
	b := l.books
	b.live = live
	b.follow(image()) // under the lock, so that the images arrive in order
	b.expire(now)

	// A difference is useless without the report before it.
	last := b.brokers[from]
	if !r.Full && (last == nil || !last.inStep || r.Number != last.number+1) {
		return answer{WantsFull: true}
	}
	b.brokers[from] = &reporter{number: r.Number, heard: now, inStep: true}
	if r.Full {
		b.forgetBroker(from, now)
	}
	b.enterSizes(from, r.Sizes)
	for vhost, d := range r.Demands {
		b.enterDemand(vhost, from, d, now)
	}

	// A new ledger does not know the writes that are under way, so it waits until they show in the sizes.
	age := now.Sub(b.began)
	allHeard := !slices.ContainsFunc(live, func(id int32) bool { return b.brokers[id] == nil })
	b.ready = b.ready || age >= maxWarmUp || (age >= settleTime && allHeard)
	if !b.ready {
		return answer{}
	}

	a := answer{Ready: true, Grants: map[string]grant{}}
	for vhost, limits := range b.limited.limits {
		team := b.account(vhost)
		own := team.shareOf(from)
		_, isActive := r.Demands[vhost]
		if g := b.divide(team, limits, own, isActive, now); isActive || g != own.granted {
			own.granted = g
			a.Grants[vhost] = g
		}
	}
	return a
}

// follow forgets what a newer image has deleted.
func (b *books) follow(img *meta.Image) {
	if img == b.img {
		return
	}
	if b.img != nil {
		for _, c := range img.TopicChanges(b.img) {
			if c.New != nil {
				continue
			}
			for _, size := range b.sizes[c.Old.ID] {
				b.account(c.Old.VHost()).stored -= size.bytes
			}
			delete(b.sizes, c.Old.ID)
		}
	}

	maps.DeleteFunc(b.teams, func(vhost string, _ *account) bool { return !img.HasVHost(vhost) })
	b.img = img
	b.limited.follow(img)
}

// expire ends the leases of silent brokers. The others then report in full, which replaces the sizes from those.
func (b *books) expire(now time.Time) {
	for id, r := range b.brokers {
		if now.Sub(r.heard) <= leaseTime {
			continue
		}
		delete(b.brokers, id)
		for _, team := range b.teams {
			delete(team.shares, id)
		}
		for _, other := range b.brokers {
			other.inStep = false
		}
	}
}

// forgetBroker makes room for a full report. The broker may have restarted, and used its slices before that.
func (b *books) forgetBroker(id int32, now time.Time) {
	for _, team := range b.teams {
		if old := team.shares[id]; old != nil && old.granted.Slice > 0 {
			team.writing = append(team.writing, recentWrite{now, old.granted.Slice})
		}
		delete(team.shares, id)
	}
}

func (b *books) account(vhost string) *account {
	if b.teams[vhost] == nil {
		b.teams[vhost] = &account{shares: map[int32]*share{}}
	}
	return b.teams[vhost]
}

func (a *account) shareOf(broker int32) *share {
	if a.shares[broker] == nil {
		a.shares[broker] = &share{}
	}
	return a.shares[broker]
}

// enterSizes counts each partition once. Its leader knows best, but a follower can raise the size, because the leader
// may have died before its report.
func (b *books) enterSizes(from int32, sizes []partitionSize) {
	for _, size := range sizes {
		t := b.img.TopicByID(meta.TopicIDOf(size.Topic))
		if t == nil {
			continue
		}
		old := b.sizes[t.ID][size.Partition]
		if !size.Leading && old.from != from && size.Bytes <= old.bytes {
			continue
		}

		if b.sizes[t.ID] == nil {
			b.sizes[t.ID] = map[int32]knownSize{}
		}
		b.sizes[t.ID][size.Partition] = knownSize{size.Bytes, from}
		team := b.account(t.VHost())
		team.stored += size.Bytes - old.bytes
		team.peaks.PeakStoredBytes = max(team.peaks.PeakStoredBytes, team.stored)
	}
}

func (b *books) enterDemand(vhost string, from int32, d demand, now time.Time) {
	if !b.img.HasVHost(vhost) {
		return
	}
	team := b.account(vhost)
	own := team.shareOf(from)
	own.demand = d
	if d.Slice > 0 {
		own.granted.Slice = d.Slice
	}
	team.peaks.PeakConnections = max(team.peaks.PeakConnections, b.connections(team))

	limits := b.limited.limits[vhost]
	if limits == nil {
		return
	}
	if d.Spent > 0 && limits.Storage != meta.NoLimit {
		team.writing = append(team.writing, recentWrite{now, d.Spent})
	}
	for i, bytes := range d.Charged {
		if rate := rateOf(limits, Direction(i)); rate != meta.NoLimit {
			team.rates[i].add(bytes, rate, now)
		}
	}
}

// connections omits those of a broker that is down, whose clients are about to connect elsewhere.
func (b *books) connections(team *account) (sum int64) {
	for id, s := range team.shares {
		if slices.Contains(b.live, id) {
			sum += s.Connections
		}
	}
	return sum
}

// divide computes a team's grant for the broker that has the share own.
func (b *books) divide(team *account, limits *meta.TeamLimits, own *share, isActive bool, now time.Time) grant {
	g := grant{Limits: limits}
	if limits.Storage != meta.NoLimit {
		g.Free = limits.Storage - team.stored
		g.Slice = b.slice(team, limits.Storage, own, isActive, now)
	}

	// A connection counts from its grant on, so that two brokers cannot both admit the last one.
	if limits.Connections != meta.NoLimit {
		for id, other := range team.shares {
			if other != own && slices.Contains(b.live, id) {
				g.ConnectedElsewhere += max(other.Connections, other.granted.Connections)
			}
		}
		g.Connections = max(min(own.Connections+own.Joining, limits.Connections-g.ConnectedElsewhere), 0)
	}

	for i := range team.rates {
		if rate := rateOf(limits, Direction(i)); rate != meta.NoLimit {
			team.rates[i].add(0, rate, now)
			g.Backlog[i] = int64(team.rates[i].backlog)
		}
	}
	return g
}

// slice returns the bytes that a broker may write. The slices of all brokers together never exceed the team's room.
func (b *books) slice(team *account, limit int64, own *share, isActive bool, now time.Time) int64 {
	team.writing = slices.DeleteFunc(team.writing, func(w recentWrite) bool { return now.Sub(w.at) >= settleTime })
	room := limit - team.stored
	for _, w := range team.writing {
		room -= w.bytes
	}
	for _, s := range team.shares {
		room -= s.Unstored
		if s != own {
			room -= s.granted.Slice
		}
	}

	// Each broker gets a part in advance, so that writes far from the limit never wait. The last twentieth is only for
	// brokers that write, so that idle ones cannot strand it.
	slice := (room - limit/20) / int64(len(b.brokers))
	if own.Wanted > 0 || (isActive && own.Spent > 0) {
		slice = max(slice, own.Wanted, limit/200)
	}
	slice = max(min(slice, room), 0)

	// A small increase is not worth a message.
	if old := own.granted.Slice; !isActive && own.Wanted == 0 && old <= room && (slice-old) <= old/8 &&
		(old-slice) <= old/8 {
		return old
	}
	return slice
}

// now returns the present use of each virtual host, or nil unless the ledger is ready.
func (l *ledger) now() map[string]api.UsageNow {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.books
	if b == nil || !b.ready {
		return nil
	}

	all := map[string]api.UsageNow{}
	for _, vhost := range b.img.VHostNames() {
		team := b.account(vhost)
		all[vhost] = api.UsageNow{
			StoredBytes: team.stored, Partitions: int64(b.img.PartitionCountIn(vhost)),
			Connections: b.connections(team),
		}
	}
	return all
}

// sample returns the peaks and the byte-hours since the last call. It omits the virtual hosts that have nothing.
func (l *ledger) sample(now time.Time) map[string]api.UsageTotals {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, all := l.books, map[string]api.UsageTotals{}
	if b == nil || !b.ready {
		return all
	}

	hours := min(now.Sub(b.sampled), 2*archiveEvery).Hours() // Nothing is measured without virtual hosts.
	b.sampled = now
	for _, vhost := range b.img.VHostNames() {
		team := b.account(vhost)
		totals := team.peaks.Plus(api.UsageTotals{
			StoredByteHours: float64(team.stored) * hours, PeakStoredBytes: team.stored,
			PeakPartitions: int64(b.img.PartitionCountIn(vhost)), PeakConnections: b.connections(team),
		})
		team.peaks = api.UsageTotals{}
		if totals != (api.UsageTotals{}) {
			all[vhost] = totals
		}
	}
	return all
}
