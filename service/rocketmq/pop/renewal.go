package pop

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	// heldTime is the invisible time of a message with a holder, and of each renewal.
	heldTime = time.Minute
	// renewEvery is the interval at which a leader looks for such messages.
	renewEvery = 10 * time.Second
	// arrivalTime is how long a connection must outlive a delivery to show that the message has arrived.
	arrivalTime = 5 * time.Second
	// maxHeld limits the renewals of one delivery, as in RocketMQ. The time starts again with each leader.
	maxHeld = 3 * time.Hour
	// releaseTime lets a consumer that stops finish its last acknowledgements.
	releaseTime = time.Second
)

// Invisible is the invisible time for the holder's requests.
func (h *Holder) Invisible() time.Duration { return h.s.scaled(heldTime) }

// renewals is what only the leader knows about the held messages of a group.
type renewals struct {
	since   map[int64]int64 // the time of the first renewal, by offset
	allowed bool            // allowForElection has run
}

func (r *renewals) forget(offset int64) { delete(r.since, offset) }

// allowForElection postpones held messages until a new leader has had time to renew them.
func (r *renewals) allowForElection(s *schedule, until int64) {
	if r.allowed {
		return
	}
	r.allowed = true
	for offset, st := range s.open {
		if st.holder != 0 && st.due < until {
			st.due = until
			s.put(offset, st)
		}
	}
}

// renew extends the invisible time of all messages whose holders are alive.
func (s *Service) renew() {
	// Find the holders that matter. Most messages are settled before their first renewal, so there are usually none.
	wanted := map[HolderID]bool{}
	s.eachProgress(func(p *progress) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.eachRenewable(func(_ int64, st state) { wanted[st.holder] = true })
	})
	if len(wanted) == 0 {
		return
	}

	// A gateway that does not answer costs one round, of which a message can miss several.
	ctx, cancel := context.WithTimeout(s.ctx, askTime)
	defer cancel()
	alive := map[HolderID]bool{}
	for _, o := range methodAlive.CallAll(ctx, s.o.Node, s.o.Node.LiveBrokers(), slices.Collect(maps.Keys(wanted))) {
		for _, id := range o.Result {
			alive[id] = true
		}
	}
	s.eachProgress(func(p *progress) { p.renew(alive) })
}

// eachRenewable calls f with the messages whose renewal is due. p.mu must be held.
func (p *progress) eachRenewable(f func(offset int64, st state)) {
	if p.schedule == nil {
		return
	}
	s := p.l.s
	now := s.now()
	for offset, st := range p.schedule.open {
		// A first renewal comes early, because only the connection of the delivery can ask for it.
		left := heldTime - arrivalTime
		if st.holder == st.holder.consumer() {
			left = heldTime - 2*renewEvery
		}
		since, renewed := p.renewals.since[offset]
		if st.holder != 0 && st.due-now < s.scaled(left).Milliseconds() &&
			(!renewed || now-since < s.scaled(maxHeld).Milliseconds()) {
			f(offset, st)
		}
	}
}

func (p *progress) renew(alive map[HolderID]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.l.s.now()
	p.eachRenewable(func(offset int64, st state) {
		if !alive[st.holder] {
			return
		}
		st.due, st.holder = now+p.l.s.scaled(heldTime).Milliseconds(), st.holder.consumer()
		p.schedule.put(offset, st)

		if p.renewals.since == nil {
			p.renewals.since = map[int64]int64{}
		}
		if _, renewed := p.renewals.since[offset]; !renewed {
			p.renewals.since[offset] = now
		}
	})
	if p.schedule != nil && p.schedule.changed() {
		p.flush()
	}
}

// release asks a leader to give back the messages of a consumer.
type release struct {
	Group      string              `json:"group"`
	Consumer   HolderID            `json:"consumer"`
	Partitions []meta.PartitionKey `json:"partitions"`
}

var methodRelease = method[release, struct{}]("release")

func (s *Service) serveRelease(_ context.Context, r release) (struct{}, error) {
	for _, key := range r.Partitions {
		if l, err := s.leader(key); err == nil {
			l.with(r.Group, func(p *progress) { p.release(r.Consumer) })
		}
	}
	return struct{}{}, nil
}

func (p *progress) release(consumer HolderID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.schedule == nil {
		return
	}

	due := p.l.s.now() + releaseTime.Milliseconds()
	for offset, st := range p.schedule.open {
		if st.holder.consumer() == consumer {
			st.due, st.holder = due, 0
			p.schedule.put(offset, st)
			p.renewals.forget(offset)
		}
	}
	if p.schedule.changed() {
		p.flush()
		p.wake()
	}
}
