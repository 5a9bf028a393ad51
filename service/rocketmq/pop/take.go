package pop

import (
	"context"
	"hash/fnv"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

const (
	// MaxOpen limits the messages of a group in one partition that are read but not settled. tightOpen applies instead
	// while the broker is short of memory.
	MaxOpen   = 100_000
	tightOpen = 2000
	// maxWaiting limits how many of them wait for earlier messages of their lanes.
	maxWaiting = 10_000
	// maxReads limits the reads of new messages in one attempt, which holds the group's lock.
	maxReads = 16
	// idleTime is how long a gateway waits for a wake-up before it asks again.
	idleTime = 5 * time.Second
)

// taken is the leader's answer to one attempt.
type taken struct {
	body   []byte // the encoded messages
	stamps []Stamp
	// idle is how long the group has no further message, unless the gateway is woken. It is 0 if there may be some.
	idle time.Duration
}

// take delivers messages to a gateway. It returns when their new state is committed (rule S2).
func (p *progress) take(ctx context.Context, q *Request, gateway int32) (taken, error) {
	if err := p.prepare(ctx, q.Started); err != nil {
		return taken{}, err
	}

	p.mu.Lock()
	if p.schedule == nil { // A report has just dropped it.
		p.mu.Unlock()
		return taken{}, nil
	}
	p.used()

	// The channel comes before the reads, so that no message is missed.
	changed := p.l.Log().Changed()
	a := attempt{progress: p, q: q, now: p.l.s.now()}
	err := a.run()
	if a.idle > 0 && !slices.Contains(p.gateways, gateway) {
		p.gateways = append(p.gateways, gateway)
	}
	if a.idle > 0 {
		p.l.s.o.Waker.Want(p.l.key, gateway, changed, idleTime)
	}
	if !p.schedule.changed() {
		p.mu.Unlock()
		return a.taken, err
	}
	committed := p.flush()
	p.mu.Unlock()

	// After a failed read, the messages before it are still delivered. The next attempt meets the error again.
	if len(a.stamps) > 0 {
		err = committed(ctx)
	}
	return a.taken, err
}

// attempt is the state of one call of take, which holds the group's lock.
type attempt struct {
	*progress
	taken
	q   *Request
	now int64
	// fresh has the offsets that this attempt has delivered for the first time. Their lanes may continue in it.
	fresh map[int64]bool
}

func (a *attempt) room() int {
	if len(a.body) >= a.q.MaxBytes {
		return 0
	}
	return a.q.MaxMessages - len(a.stamps)
}

// run takes the messages that are due, and then new ones.
func (a *attempt) run() error {
	s, later := a.schedule, int64(0)
	a.renewals.allowForElection(s, a.now+a.l.s.scaled(2*renewEvery).Milliseconds())
	for a.room() > 0 && later == 0 {
		var offsets []int64
		offsets, later = s.firstDue(a.now, a.room())
		for _, offset := range offsets {
			if a.room() == 0 {
				break
			}
			if err := a.takeOpen(offset); err != nil {
				return err
			}
		}
	}

	for range maxReads {
		if a.room() == 0 {
			return nil
		}
		more, err := a.takeNew()
		if err != nil {
			return err
		}
		if !more {
			if len(a.stamps) > 0 {
				later = min(later, a.now+a.q.Invisible.Milliseconds())
			}
			a.idle = time.Duration(min(later-a.now, idleTime.Milliseconds())) * time.Millisecond
			return nil
		}
	}
	return nil
}

// takeOpen delivers a message of the ledger. The filter has been applied to it before.
func (a *attempt) takeOpen(offset int64) error {
	log, before := a.l.Log(), len(a.body)
	if offset < log.LogStart() { // Retention has deleted it.
		a.schedule.settle(offset)
		return nil
	}

	read := reader.Request{Key: a.l.key, Topic: a.q.Topic, Host: a.q.Host, Offset: offset, MaxMessages: 1}
	res, err := a.l.s.o.Reader.Scan(log, &read, a.body)
	if err != nil {
		return err
	}
	if res.Count == 0 || res.Next != offset+1 { // Compaction or a purge has removed it.
		a.body = res.Body[:before]
		a.schedule.settle(offset)
		return nil
	}

	a.body = res.Body
	a.deliver(offset, a.schedule.open[offset])
	return nil
}

// takeNew reads once beyond the ledger, and reports whether another read may find more.
func (a *attempt) takeNew() (more bool, _ error) {
	s, log, before := a.schedule, a.l.Log(), len(a.body)
	s.next = max(s.next, log.LogStart())
	if s.next >= log.LastStableOffset() {
		return false, nil
	}

	// The messages from before the group was ordered have no lanes, so all new ones wait for them.
	if a.full() || (a.q.Ordered && s.inLanes < len(s.open)) {
		a.crowded = true
		return false, nil
	}

	read := reader.Request{
		Key: a.l.key, Topic: a.q.Topic, Host: a.q.Host, Offset: s.next, Filter: a.q.Filter, OnlyDue: a.q.OnlyDue,
		MaxMessages: a.room(), MaxBytes: a.q.MaxBytes,
	}
	res, err := a.l.s.o.Reader.Scan(log, &read, a.body)
	if err != nil {
		return false, err
	}
	if res.Status == reader.TooLarge {
		return false, refusal.Errorf(refusal.TooLarge,
			"the message at offset %d has more than %d bytes, which RocketMQ clients cannot receive",
			res.Next, wire.MaxBody)
	}

	// The messages that must wait for their lanes are removed from the body.
	a.body = res.Body[:before]
	for rest := res.Body[before:]; len(rest) > 0; {
		m, after, err := wire.ReadMessage(rest)
		if err != nil {
			return false, err
		}
		s.next = m.Offset + 1
		if st := (state{lane: a.laneOf(&m)}); a.mayContinue(st.lane) {
			a.deliver(m.Offset, st)
			a.body = append(a.body, rest[:len(rest)-len(after)]...)
		} else {
			s.put(m.Offset, st)
		}
		rest = after
	}
	s.next = res.Next
	return res.Next > read.Offset, nil
}

// full reports whether the ledger has no room for new messages.
func (a *attempt) full() bool {
	open := len(a.schedule.open)
	return open >= MaxOpen || a.schedule.waiting >= maxWaiting ||
		(open >= tightOpen && a.l.Log().CheckRoom(memory.Tight) != nil)
}

// laneOf returns the lane of a new message. In an ordered group, the messages without a message group share a lane.
func (a *attempt) laneOf(m *wire.Message) uint64 {
	if !a.q.Ordered {
		return 0
	}
	h := fnv.New64a()
	h.Write(m.Properties.Get(wire.PropertyGroup))
	return max(h.Sum64(), 1)
}

// mayContinue reports whether a new message may be delivered, because this attempt has all earlier ones of its lane.
func (a *attempt) mayContinue(lane uint64) bool {
	last, busy := a.schedule.lastOf(lane)
	return !busy || a.fresh[last]
}

func (a *attempt) deliver(offset int64, st state) {
	st.due = a.now + max(a.q.Invisible.Milliseconds(), 1)
	st.holder = a.q.Holder
	st.deliveries = min(st.deliveries, math.MaxUint16-1) + 1
	a.schedule.put(offset, st)
	a.stamps = append(a.stamps, a.schedule.stamp(st))
	a.renewals.forget(offset)

	if st.lane != 0 && st.deliveries == 1 {
		if a.fresh == nil {
			a.fresh = map[int64]bool{}
		}
		a.fresh[offset] = true
	}
}
