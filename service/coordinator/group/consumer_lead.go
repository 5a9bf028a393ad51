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
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// consumerLeaderState is the in-memory state of a consumer group that only the coordinator keeps. The next coordinator
// does not need it, and starts a fresh session for every member. The group's exclusive lock guards it.
type consumerLeaderState struct {
	seen    uint64 // metadata version at the last check for topic changes
	timers  map[timerKey]*memberTimer
	sees    map[string]func(topic string) bool // see draftInput.sees
	matched map[string]*regexMatches           // see draftInput.matched
	streams streamsLeaderState
}

type timerKey struct {
	member string
	kind   timerKind
}

type timerKind int8

const (
	sessionTimer   timerKind = iota // the member must send a heartbeat
	rebalanceTimer                  // the member must revoke partitions, or rejoin if it is a classic member
	syncTimer                       // a classic member must fetch its assignment
)

func (k timerKind) String() string { return [...]string{"session", "rebalance", "sync"}[k] }

type memberTimer struct {
	alarm
	deadline time.Time
}

// maxHeartbeatBatch limits the heartbeats in one decision, and so the size of its record batch.
const maxHeartbeatBatch = 500

// maxQueuedHeartbeats limits the heartbeats that wait for one group's next decision.
const maxQueuedHeartbeats = 20_000

// ConsumerGroupHeartbeat (versions 0-1) handles a heartbeat of a KIP-848 member. Errors are reported in the response.
func (c *Coordinator) ConsumerGroupHeartbeat(ctx context.Context, client Client, r *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	h := &heartbeat{req: r, client: client}
	err := c.checkConsumerGroups()
	if err == nil {
		err = c.handleHeartbeat(ctx, h)
	}
	if err == nil {
		return h.resp
	}
	resp := response(r)
	resp.ErrorCode, resp.ErrorMessage = code(err), message(err)
	return resp
}

// handleHeartbeat waits for the decision on a heartbeat. After an error, h must not be read.
func (c *Coordinator) handleHeartbeat(ctx context.Context, h *heartbeat) error {
	s, err := c.lead(h.req.Group)
	if err == nil {
		err = s.submitHeartbeat(ctx, h.req.Group, h)
	}
	if err == nil {
		err = h.err
	}
	if code(err) == kerr.RequestTimedOut.Code {
		return kerr.CoordinatorNotAvailable // Java's consumer treats REQUEST_TIMED_OUT as fatal
	}
	return err
}

// checkConsumerGroups returns an error unless both this broker and the cluster have KIP-848 enabled.
func (c *Coordinator) checkConsumerGroups() error {
	if !c.config().ConsumerGroups() || c.image().Feature(meta.FeatureGroup) < 1 {
		return refuse(kerr.UnsupportedVersion, "The consumer group protocol is not enabled (group.coordinator.rebalance.protocols, feature group.version).")
	}
	return nil
}

// message returns an error's message for the client, or nil if it has none.
func message(err error) *string {
	if r, ok := errors.AsType[*apiError](err); ok {
		return &r.message
	}
	return nil
}

// submitHeartbeat queues a heartbeat and waits for its decision. Heartbeats that arrive while a decision is being
// logged are batched, so 200 members that join at once cause two assignments instead of 200. If ctx ends first, it
// returns REQUEST_TIMED_OUT, but the heartbeat is still handled.
func (s *shard) submitHeartbeat(ctx context.Context, id string, h *heartbeat) error {
	s.mu.Lock()
	if len(s.heartbeats[id]) >= maxQueuedHeartbeats {
		s.mu.Unlock()
		return coordinator.ErrLoading
	}
	s.heartbeats[id] = append(s.heartbeats[id], h)
	s.mu.Unlock()
	return s.decide(ctx, id, func(g *group) error {
		s.decideHeartbeats(g)
		return nil
	})
}

// takeHeartbeats dequeues a batch of the group's heartbeats. It takes at most one per member, so that each heartbeat
// sees the effect of the member's previous one.
func (s *shard) takeHeartbeats(id string) []*heartbeat {
	s.mu.Lock()
	defer s.mu.Unlock()
	beats := s.heartbeats[id]
	delete(s.heartbeats, id)
	seen := map[string]bool{}
	for i, h := range beats {
		if member := h.req.MemberID; i == maxHeartbeatBatch || member != "" && seen[member] {
			s.heartbeats[id] = slices.Clone(beats[i:])
			return beats[:i:i]
		}
		seen[h.req.MemberID] = true
	}
	return beats
}

// decideHeartbeats handles all queued heartbeats.
func (s *shard) decideHeartbeats(g *group) {
	for {
		beats := s.takeHeartbeats(g.id)
		if len(beats) == 0 {
			return
		}
		_, err := s.draft(g, beats, func(d *draft) { d.handleHeartbeats(beats) })
		for _, h := range beats {
			if err != nil {
				h.err = err
			}
		}
	}
}

// inputFor collects the input of a decision on the group.
func (s *shard) inputFor(g *group) draftInput {
	b := s.c.config()
	w := draftInput{
		image: s.c.image(), now: s.c.now(), assignors: b.ConsumerGroupAssignors(), maxSize: b.ConsumerGroupMaxSize(),
	}
	w.mayUpgrade, w.mayDowngrade, w.classicSize = b.ConsumerGroupUpgrade(), b.ConsumerGroupDowngrade(), b.GroupMaxSize()
	w.group, _ = config.ResolveGroup(w.image.GroupConfig(g.id), b) // invalid overrides are ignored
	w.refresh = w.image.Version != g.consumer.seen
	if g.consumer.sees == nil {
		g.consumer.sees = map[string]func(string) bool{}
	}
	if g.consumer.matched == nil {
		g.consumer.matched = map[string]*regexMatches{}
	}
	w.sees, w.matched = g.consumer.sees, g.consumer.matched
	w.streams, w.maxStreamsSize = &g.consumer.streams, b.StreamsGroupMaxSize()
	return w
}

// draft runs f on a new draft of the group, logs the result and updates the timers. It requires the group's exclusive
// lock.
func (s *shard) draft(g *group, beats []*heartbeat, f func(*draft)) (*draft, error) {
	w := s.inputFor(g)
	w.noRoom, w.noMember = s.lead.CheckRoom(memory.Short), s.checkNewMember()
	var d *draft
	s.lead.View(func(st *State) {
		var c *ConsumerGroup
		in := st.Group(g.id)
		if in != nil {
			c = in.Consumer
		}
		if c == nil && (in != nil && in.Classic != nil || !g.classic.idle()) {
			w.classic = g.classic
		}
		w.groups, w.share = st.census(g.id), in != nil && in.Share != nil
		d = newDraft(w, g.id, c)
		f(d)
		for _, h := range beats {
			// Read the member inside View. If d.c is not a private copy, a new leader's records may change it later.
			h.after = d.c.Members[h.member]
		}
	})
	if err := s.commitDraft(d); err != nil {
		return d, err
	}
	if d.assigned {
		s.c.rebalances.Add(1)
	}
	if !d.refresh { // the draft has checked the topics
		g.consumer.seen = w.image.Version
	}
	s.switchProtocol(g, d)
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

// commitDraft appends the draft's records. If there are no records but d.final is set, it instead asks a majority to
// confirm that this broker is still the leader (safety rule 16).
func (s *shard) commitDraft(d *draft) error {
	switch {
	case len(d.records) > 0:
		return s.lead.Append(d.records...)
	case d.final:
		return s.lead.Verify(s.lead.Context())
	}
	return nil
}

// expire removes the member whose timer has expired, unless the timer no longer applies.
func (d *draft) expire(k timerKey) {
	m := d.c.Members[k.member]
	if m == nil || k.kind == rebalanceTimer && m.Classic == nil && m.State != unrevoked {
		return
	}
	d.remove(m)
}

// setTimers restarts a member's session timer after a heartbeat. It also starts the rebalance timeout when the member
// is told to revoke partitions. The argument before is the member's previous state, or nil.
func (s *shard) setTimers(g *group, d *draft, before, m *Member) {
	if m.Epoch != leaveStaticEpoch { // the session of an absent static member keeps running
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

// session returns the member's session timeout.
func (m *Member) session(c config.Group) time.Duration {
	if m.Classic != nil {
		return millis(m.Classic.SessionTimeoutMillis)
	}
	if m.Streams.Present {
		return c.Streams.SessionTimeout
	}
	return c.ConsumerSessionTimeout
}

// setTimer starts or restarts a timer.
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

// timeOut removes a member whose timer has expired, unless a queued heartbeat resets the timer.
func (s *shard) timeOut(g *group, k timerKey) {
	s.decideHeartbeats(g)
	if t := g.consumer.timers[k]; t == nil || time.Now().Before(t.deadline) {
		return
	}
	s.c.log.Info("Removing a group member that timed out", "group", g.id, "member", k.member, "timer", k.kind)
	if _, err := s.draft(g, nil, func(d *draft) { d.expire(k); d.finish() }); err != nil {
		s.setTimer(g, k, timeOutRetry) // the append failed, so retry later
		return
	}
	g.consumer.stop(k)
}

// timeOutRetry is the delay before a failed removal of a member is retried.
const timeOutRetry = time.Second

func (c *consumerLeaderState) stop(k timerKey) {
	if t := c.timers[k]; t != nil {
		t.stop()
		delete(c.timers, k)
	}
}

func (c *consumerLeaderState) stopAll() {
	for k := range c.timers {
		c.stop(k)
	}
}

// beginConsumers starts fresh timers for all members when this broker becomes the coordinator.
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
		s.withExclusive(s.group(id), func(g *group) {
			w := s.inputFor(g)
			w.streams.takeOver()
			for _, m := range list {
				s.setTimer(g, timerKey{m.ID, sessionTimer}, m.session(w.group))
				if m.Classic == nil && m.State == unrevoked {
					s.setTimer(g, timerKey{m.ID, rebalanceTimer}, millis(m.RebalanceTimeoutMillis))
				}
			}
		})
	}
}
