package group

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/coordinator"
)

// consumerSide is what only the leader keeps of a consumer group: the timers of its members, and how it saw the topics
// last. Nothing of it is needed by the next leader, which gives every member a session of its own. Held by who decides.
type consumerSide struct {
	seen   uint64 // version of the metadata
	timers map[timerKey]*memberTimer
	sees   map[string]func(topic string) bool // see world
}

type timerKey struct {
	member string
	kind   timerKind
}

type timerKind int8

const (
	sessionTimer   timerKind = iota // the member is to be heard of
	rebalanceTimer                  // it is to give up partitions, or, of the classic protocol, to join again
	syncTimer                       // it has joined by the classic protocol and is to fetch its assignment
)

func (k timerKind) String() string { return [...]string{"session", "rebalance", "sync"}[k] }

type memberTimer struct {
	alarm
	deadline time.Time
}

// maxTogether bounds the heartbeats of one decision, and with them the size of its batch.
const maxTogether = 500

// maxBeats bounds the heartbeats that wait for the decision before them, in one group.
const maxBeats = 20_000

// ConsumerGroupHeartbeat serves API 68: the answer, with its error inside.
func (c *Coordinator) ConsumerGroupHeartbeat(ctx context.Context, client Client, r *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	h := &heartbeat{req: r, client: client}
	err := c.checkConsumerGroups()
	if err == nil {
		var s *shard
		if s, err = c.lead(r.Group); err == nil {
			if err = s.consume(ctx, r.Group, h); err == nil {
				if err = h.err; err == nil {
					return h.resp
				}
			}
		}
	}
	resp := response(r)
	if resp.ErrorCode, resp.ErrorMessage = coordinator.Code(err), message(err); resp.ErrorCode == kerr.RequestTimedOut.Code {
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code // Java's consumers end at the other
	}
	return resp
}

// checkConsumerGroups says whether groups of KIP-848 are served: by this broker, and by the cluster.
func (c *Coordinator) checkConsumerGroups() error {
	if !c.config().ConsumerGroups() || c.image().Feature(meta.FeatureGroup) < 1 {
		return refuse(kerr.UnsupportedVersion, "The consumer group protocol is not enabled (group.coordinator.rebalance.protocols, feature group.version).")
	}
	return nil
}

// message is what a client is told beside the code of an error; nil for nothing.
func message(err error) *string {
	if r, ok := errors.AsType[*refusal](err); ok {
		return &r.message
	}
	return nil
}

// consume has a heartbeat decided on. Those that come while a decision is on its way to the log are decided together: a
// group of 200 that all join at once is divided twice, not 200 times. When ctx ends first it is decided all the same,
// and consume returns REQUEST_TIMED_OUT.
func (s *shard) consume(ctx context.Context, id string, h *heartbeat) error {
	s.mu.Lock()
	if len(s.beats[id]) >= maxBeats {
		s.mu.Unlock()
		return coordinator.ErrLoading
	}
	s.beats[id] = append(s.beats[id], h)
	s.mu.Unlock()
	return s.decide(ctx, id, func(g *group) error {
		s.decideBeats(g)
		return nil
	})
}

// takeBeats takes what waits for a decision on the group; of one member one heartbeat, so that each sees what the one
// before it has left.
func (s *shard) takeBeats(id string) []*heartbeat {
	s.mu.Lock()
	defer s.mu.Unlock()
	beats := s.beats[id]
	delete(s.beats, id)
	seen := map[string]bool{}
	for i, h := range beats {
		if member := h.req.MemberID; i == maxTogether || member != "" && seen[member] {
			s.beats[id] = slices.Clone(beats[i:])
			return beats[:i:i]
		}
		seen[h.req.MemberID] = true
	}
	return beats
}

// decideBeats decides on all heartbeats that wait.
func (s *shard) decideBeats(g *group) {
	for {
		beats := s.takeBeats(g.id)
		if len(beats) == 0 {
			return
		}
		_, err := s.draft(g, beats, func(d *draft) { d.beat(beats) })
		for _, h := range beats {
			if err != nil {
				h.err = err
			}
		}
	}
}

// look is what a decision on the group looks at.
func (s *shard) look(g *group) world {
	b := s.c.config()
	w := world{
		image: s.c.image(), now: s.c.now(), assignors: b.ConsumerGroupAssignors(), maxSize: b.ConsumerGroupMaxSize(),
	}
	w.mayUpgrade, w.mayDowngrade, w.classicSize = b.ConsumerGroupUpgrade(), b.ConsumerGroupDowngrade(), b.GroupMaxSize()
	w.group, _ = config.ResolveGroup(w.image.GroupConfig[g.id], b) // what is not valid is as if it were not set
	w.refresh = w.image.Version != g.consumer.seen
	if g.consumer.sees == nil {
		g.consumer.sees = map[string]func(string) bool{}
	}
	w.sees = g.consumer.sees
	return w
}

// draft has f decide on the group, logs what it decided and lets the timers follow. With the whole lock of the group.
func (s *shard) draft(g *group, beats []*heartbeat, f func(*draft)) (*draft, error) {
	w := s.look(g)
	var d *draft
	divided := false
	s.lead.View(func(st *State) {
		var c *ConsumerGroup
		in := st.Group(g.id)
		if in != nil {
			c = in.Consumer
		}
		if c == nil && (in != nil && in.Classic != nil || !g.classic.idle()) {
			w.classic = g.classic
		}
		w.groups, w.share = st.Len(), in != nil && in.Share != nil
		d = newDraft(w, g.id, c)
		f(d)
		for _, h := range beats {
			h.after = d.c.Members[h.member] // behind View only a private d.c may be looked at: a new leader's records come any time
		}
		if c == nil && d.c.AssignmentEpoch > 0 || c != nil && d.c.AssignmentEpoch > c.AssignmentEpoch {
			divided = true
		}
	})
	if err := s.settle(d); err != nil {
		return d, err
	}
	if divided {
		s.c.rebalances.Add(1)
	}
	if !d.refresh { // it has looked at the topics
		g.consumer.seen = w.image.Version
	}
	s.follow(g, d)
	for k := range g.consumer.timers {
		if d.private && d.c.Members[k.member] == nil {
			g.consumer.stop(k)
		}
	}
	for _, h := range beats {
		if h.err == nil && h.after != nil {
			s.setTimers(g, d, h.before, h.after)
		}
	}
	return d, nil
}

// settle logs what was decided. What is answered without a record is confirmed by a majority first where it cannot be
// taken back (safety rule 16).
func (s *shard) settle(d *draft) error {
	switch {
	case len(d.records) > 0:
		return s.lead.Append(d.records...)
	case d.final:
		return s.lead.Verify(s.lead.Context())
	}
	return nil
}

// expire decides on a timer that has run out: the member is out of the group.
func (d *draft) expire(k timerKey) {
	m := d.c.Members[k.member]
	if m == nil || k.kind == rebalanceTimer && m.Classic == nil && m.State != unrevoked {
		return
	}
	d.remove(m)
}

// setTimers follows what was decided about a member that was heard of, which was before (nil: it is new): its session begins
// anew, and it has its rebalance timeout to give up the partitions that it must, from when it is told of them.
func (s *shard) setTimers(g *group, d *draft, before, m *Member) {
	if m.Epoch != leftForNow { // else the session goes on from where it was
		s.setTimer(g, timerKey{m.ID, sessionTimer}, m.session(d.group))
	}
	if m.Classic != nil {
		return
	}
	if k := (timerKey{m.ID, rebalanceTimer}); m.State != unrevoked {
		g.consumer.stop(k)
	} else if g.consumer.timers[k] == nil || before != nil && !before.Revoking.equal(m.Revoking) {
		s.setTimer(g, k, millis(m.RebalanceTimeoutMillis))
	}
}

// session is how long the member need not be heard of.
func (m *Member) session(c config.Group) time.Duration {
	if m.Classic != nil {
		return millis(m.Classic.SessionTimeoutMillis)
	}
	return c.ConsumerSessionTimeout
}

// setTimer starts a timer, or starts it anew.
func (s *shard) setTimer(g *group, k timerKey, after time.Duration) {
	t := g.consumer.timers[k]
	if t == nil {
		if g.consumer.timers == nil {
			g.consumer.timers = map[timerKey]*memberTimer{}
		}
		t = &memberTimer{}
		g.consumer.timers[k] = t
	}
	t.deadline = time.Now().Add(after)
	s.arm(g, &t.alarm, after, func() { s.timeOut(g, k) })
}

// timeOut takes a member out whose time is up, unless it is heard of at this very moment.
func (s *shard) timeOut(g *group, k timerKey) {
	s.decideBeats(g)
	if t := g.consumer.timers[k]; t == nil || time.Now().Before(t.deadline) {
		return
	}
	s.c.log.Info("Group drops a member whose time is up", "group", g.id, "member", k.member, "timer", k.kind)
	if _, err := s.draft(g, nil, func(d *draft) { d.expire(k); d.finish() }); err != nil {
		s.setTimer(g, k, timeOutRetry) // the log did not take it
		return
	}
	g.consumer.stop(k)
}

// timeOutRetry is when it is tried again to take a member out.
const timeOutRetry = time.Second

func (c *consumerSide) stop(k timerKey) {
	if t := c.timers[k]; t != nil {
		t.stop()
		delete(c.timers, k)
	}
}

func (c *consumerSide) stopAll() {
	for k := range c.timers {
		c.stop(k)
	}
}

// beginConsumers gives all members a session from now on: the leadership has just begun, and knows nothing of the ones
// before.
func (s *shard) beginConsumers() {
	members := map[string][]*Member{}
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			if g.Consumer != nil && len(g.Consumer.Members) > 0 {
				members[g.ID] = slices.Collect(maps.Values(g.Consumer.Members))
			}
		})
	})
	for id, list := range members {
		s.alone(s.group(id), func(g *group) {
			w := s.look(g)
			for _, m := range list {
				s.setTimer(g, timerKey{m.ID, sessionTimer}, m.session(w.group))
				if m.Classic == nil && m.State == unrevoked {
					s.setTimer(g, timerKey{m.ID, rebalanceTimer}, millis(m.RebalanceTimeoutMillis))
				}
			}
		})
	}
}
