package group

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/pattern"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// testVersions gives each image a higher version than the previous ones.
var testVersions atomic.Uint64

// testImage returns an image with these partition counts. A topic's id is derived from its name and generation.
func testImage(topics map[string]int, generation map[string]byte) *meta.Image {
	img := meta.NewImage()
	img.Version = testVersions.Add(1)
	img.Features.Levels = map[string]int16{meta.FeatureGroup: 1}
	for name, n := range topics {
		t := &meta.Topic{Name: name, ID: meta.TopicID{14: generation[name], 15: 1}, Partitions: make([]meta.Partition, n)}
		copy(t.ID[:14], name)
		img = img.WithTopics(t)
	}
	return img
}

// consumerModel is a group of clients that follow KIP-848. The coordinator may fail at any step, and responses may be
// lost.
type consumerModel struct {
	*rapid.T
	st      *State
	img     *meta.Image
	topics  map[string]int
	ids     map[string]byte
	seen    *meta.Image
	clients []*modelClient
	named   int
	epochs  [2]int32 // of the group and the assignment, the highest seen
}

type modelClient struct {
	id, instance string
	epoch        int32
	topics       []string
	regex        string
	told         assignor.Partitions // the last assignment received
	using        assignor.Partitions // partitions not yet revoked
	sent         assignor.Partitions // the partitions last reported as owned
	full         bool                // the last response was lost, so send a full heartbeat
	in           bool                // it intends to be a member
	crashed      bool
}

func (m *consumerModel) world() draftInput {
	return draftInput{
		image: m.img, now: time.UnixMilli(1), assignors: assignor.Names(), maxSize: 5, refresh: m.seen != m.img,
		group: config.Group{ConsumerHeartbeatInterval: 5 * time.Second},
	}
}

// decide makes a decision. If the append succeeds, the state must equal the draft.
func (m *consumerModel) decide(f func(*draft)) bool {
	g := m.st.Group("g")
	var c *ConsumerGroup
	if g != nil {
		c = g.Consumer
	}
	d := newDraft(m.world(), "g", c)
	f(d)
	if rapid.IntRange(0, 9).Draw(m.T, "failed before the log") == 0 {
		m.failover()
		return false
	}
	for _, r := range d.records {
		m.st.Replay(r, Position{ProducerID: -1})
	}
	m.seen = m.img
	if m.st.ignored > 0 {
		m.Fatal("a record that was not understood")
	}
	return true
}

// failover restores the next coordinator from the log, with or without a snapshot.
func (m *consumerModel) failover() {
	if rapid.Bool().Draw(m.T, "snapshot") {
		was := m.st.Snapshot()
		if err := m.st.Restore(was); err != nil || !bytes.Equal(m.st.Snapshot(), was) {
			m.Fatalf("restoring: %v", err)
		}
	}
	m.seen = nil
}

func (c *modelClient) request(full bool) *kmsg.ConsumerGroupHeartbeatRequest {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.MemberEpoch = 1, "g", c.id, c.epoch
	if c.instance != "" {
		r.InstanceID = &c.instance
	}
	if full || c.epoch == 0 {
		r.RebalanceTimeoutMillis = 60_000
		r.SubscribedTopicNames = append([]string{}, c.topics...)
		r.SubscribedTopicRegex = &c.regex
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	if r.Topics != nil || !equalPartitions(c.using, c.sent) {
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, id := range sortedTopics(c.using) {
			t := kmsg.NewConsumerGroupHeartbeatRequestTopic()
			t.TopicID, t.Partitions = id, c.using[id]
			r.Topics = append(r.Topics, t)
		}
	}
	return r
}

// heartbeats sends the heartbeats of some clients as one batch. Responses may be lost.
func (m *consumerModel) heartbeats(clients []*modelClient, lossy bool) (records int) {
	var all []*heartbeat
	for _, c := range clients {
		full := c.full || lossy && rapid.Bool().Draw(m.T, "full")
		all = append(all, &heartbeat{req: c.request(full), client: Client{ID: "client", Host: "/host"}})
	}
	logged := m.decide(func(d *draft) {
		d.handleHeartbeats(all)
		records = len(d.records)
	})
	for i, c := range clients {
		h := all[i]
		switch {
		case !logged || lossy && rapid.IntRange(0, 3).Draw(m.T, "lost") == 0:
			c.full = true
		case h.err != nil:
			switch name := h.err.(*apiError).code.Message; name { //nolint:errorlint // never wrapped
			case "FENCED_MEMBER_EPOCH": // it rejoins with the same identity
				c.reset(c.id)
			case "UNKNOWN_MEMBER_ID", "GROUP_ID_NOT_FOUND":
				c.reset(m.name())
			case "GROUP_MAX_SIZE_REACHED", "UNRELEASED_INSTANCE_ID", "FENCED_INSTANCE_ID":
				c.reset(m.name())
				c.in = false
			default:
				m.Fatalf("%s: %v", c.id, h.err)
			}
		default:
			c.hear(m, h.resp)
		}
	}
	return records
}

func (c *modelClient) hear(m *consumerModel, r *kmsg.ConsumerGroupHeartbeatResponse) {
	if r.MemberEpoch < c.epoch {
		m.Fatalf("%s: epoch %d, then %d", c.id, c.epoch, r.MemberEpoch)
	}
	c.epoch, c.full, c.sent = r.MemberEpoch, false, maps.Clone(c.using)
	if r.Assignment == nil {
		return
	}
	c.told = assignor.Partitions{}
	for _, t := range r.Assignment.Topics {
		c.told[t.TopicID] = t.Partitions
		// The worst case: the client uses its new partitions before revoking the old ones.
		all := slices.Concat(c.using[t.TopicID], t.Partitions)
		slices.Sort(all)
		c.using[t.TopicID] = slices.Compact(all)
	}
}

// revoke releases the partitions that are no longer assigned. The next heartbeats report that.
func (c *modelClient) revoke() {
	c.using = maps.Clone(c.told)
	if c.using == nil {
		c.using = assignor.Partitions{}
	}
}

func (c *modelClient) reset(id string) {
	c.id, c.epoch, c.full = id, 0, true
	c.told, c.using = assignor.Partitions{}, assignor.Partitions{}
}

func (m *consumerModel) name() string {
	m.named++
	return fmt.Sprintf("m%03d", m.named)
}

func (m *consumerModel) check() {
	owners := map[topicPartition]string{}
	for _, c := range m.clients {
		for id, partitions := range c.using {
			for _, p := range partitions {
				tp := topicPartition{id, p}
				if other, taken := owners[tp]; taken {
					m.Fatalf("%s and %s both use partition %d", other, c.id, p)
				}
				owners[tp] = c.id
			}
		}
	}
	g := m.st.Group("g")
	if g == nil || g.Consumer == nil {
		return
	}
	c := g.Consumer
	if c.Epoch < m.epochs[0] || c.AssignmentEpoch < m.epochs[1] || c.AssignmentEpoch > c.Epoch {
		m.Fatalf("epochs %v, then %d, %d", m.epochs, c.Epoch, c.AssignmentEpoch)
	}
	m.epochs = [2]int32{c.Epoch, c.AssignmentEpoch}
	held := map[topicPartition]string{}
	for _, member := range c.Members {
		if !member.hasMetadata || !member.hasCurrent {
			m.Fatalf("half a member: %+v", member)
		}
		for _, h := range []assignor.Partitions{member.Assigned.partitions(), member.Revoking.partitions()} {
			for id, partitions := range h {
				for _, p := range partitions {
					tp := topicPartition{id, p}
					if other, taken := held[tp]; taken {
						m.Fatalf("%s and %s both hold partition %d", other, member.ID, p)
					}
					held[tp] = member.ID
				}
			}
		}
	}
	if !maps.Equal(held, c.owners) {
		m.Fatalf("owners %v, held %v", c.owners, held)
	}
}

func (m *consumerModel) alive(in bool) (clients []*modelClient) {
	for _, c := range m.clients {
		if c.in == in && !c.crashed {
			clients = append(clients, c)
		}
	}
	return clients
}

// subscribe draws the topics that a client subscribes to.
func (m *consumerModel) subscribe(c *modelClient) {
	c.topics, c.regex = nil, ""
	for _, name := range []string{"a", "b", "c"} {
		if rapid.IntRange(0, 2).Draw(m.T, "subscribed") > 0 {
			c.topics = append(c.topics, name)
		}
	}
	c.regex = rapid.SampledFrom([]string{"", "", "[ab]", "c.*"}).Draw(m.T, "regex")
	c.full = true
}

// Under any loss or failure, no partition has two owners and epochs only increase. Once the faults stop, every member
// reaches the target assignment, which covers all partitions.
func TestConsumerGroupModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &consumerModel{T: t, st: NewState(), topics: map[string]int{"a": 3, "b": 2}, ids: map[string]byte{}}
		m.img = testImage(m.topics, m.ids)
		for i := range rapid.IntRange(1, 4).Draw(t, "clients") {
			c := &modelClient{}
			c.reset(m.name())
			if rapid.Bool().Draw(t, "static") {
				c.instance = fmt.Sprintf("i%d", i)
			}
			m.subscribe(c)
			m.clients = append(m.clients, c)
		}
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { m.check() },
			"join": func(t *rapid.T) {
				m.T = t
				if out := m.alive(false); len(out) > 0 {
					rapid.SampledFrom(out).Draw(t, "client").in = true
				}
			},
			"heartbeat": func(t *rapid.T) {
				m.T = t
				if in := m.alive(true); len(in) > 0 {
					m.heartbeats(rapid.SliceOfNDistinct(rapid.SampledFrom(in), 1, len(in), func(c *modelClient) string { return c.id }).Draw(t, "clients"), true)
				}
			},
			"round": func(t *rapid.T) {
				m.T = t
				for _, c := range m.alive(true) {
					m.heartbeats([]*modelClient{c}, false)
					m.check()
				}
			},
			"all join": func(t *rapid.T) {
				m.T = t
				for _, c := range m.alive(false) {
					c.in = true
				}
			},
			"revoke": func(t *rapid.T) {
				m.T = t
				if in := m.alive(true); len(in) > 0 {
					rapid.SampledFrom(in).Draw(t, "client").revoke()
				}
			},
			"subscribe": func(t *rapid.T) {
				m.T = t
				if in := m.alive(true); len(in) > 0 {
					m.subscribe(rapid.SampledFrom(in).Draw(t, "client"))
				}
			},
			"leave": func(t *rapid.T) {
				m.T = t
				in := m.alive(true)
				if len(in) == 0 {
					return
				}
				c := rapid.SampledFrom(in).Draw(t, "client")
				c.using = assignor.Partitions{}
				r := c.request(false)
				r.MemberEpoch, r.Topics = -1, nil
				if c.instance != "" && rapid.Bool().Draw(t, "for now") {
					r.MemberEpoch = -2
				}
				if m.decide(func(d *draft) { d.handleHeartbeats([]*heartbeat{{req: r}}) }) {
					c.reset(m.name())
					c.in = false
				} else {
					c.crashed = true // it does not come back either
				}
			},
			"crash": func(t *rapid.T) {
				m.T = t
				if in := m.alive(true); len(in) > 0 {
					c := rapid.SampledFrom(in).Draw(t, "client")
					c.crashed, c.using = true, assignor.Partitions{}
				}
			},
			"session ends": func(t *rapid.T) {
				m.T = t
				for _, c := range m.clients {
					if c.crashed && m.decide(func(d *draft) { d.expire(timerKey{c.id, sessionTimer}); d.updateTarget() }) {
						c.crashed, c.in = false, false
						c.reset(m.name())
						return
					}
				}
			},
			"topics change": func(t *rapid.T) {
				m.T = t
				name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic")
				switch n, exists := m.topics[name]; {
				case !exists:
					m.topics[name] = rapid.IntRange(1, 3).Draw(t, "partitions")
					m.ids[name]++
				case n < 5 && rapid.Bool().Draw(t, "grows"):
					m.topics[name]++
				default:
					delete(m.topics, name)
				}
				m.img = testImage(m.topics, m.ids)
			},
			"failover": func(t *rapid.T) {
				m.T = t
				m.failover()
			},
		})
		m.T = t
		m.quiet()
	})
}

// quiet removes the crashed members, and lets the others continue without faults.
func (m *consumerModel) quiet() {
	send := func() (records int) {
		for _, c := range m.clients {
			if !c.crashed && !c.in {
				continue
			}
			var beats []*heartbeat
			d := newDraft(m.world(), "g", m.consumer())
			if c.crashed {
				d.expire(timerKey{c.id, sessionTimer})
				d.updateTarget()
				c.crashed, c.in = false, false
			} else {
				beats = []*heartbeat{{req: c.request(c.full || len(c.using) == 0), client: Client{ID: "client", Host: "/host"}}}
				d.handleHeartbeats(beats)
			}
			records += len(d.records)
			for _, r := range d.records {
				m.st.Replay(r, Position{ProducerID: -1})
			}
			m.seen = m.img
			for _, h := range beats {
				if h.err == nil {
					c.hear(m, h.resp)
					c.revoke()
				} else {
					c.reset(c.id)
				}
			}
			m.check()
		}
		return records
	}
	// Static members that left temporarily or never returned are removed when their sessions expire.
	known := map[string]bool{}
	for _, c := range m.clients {
		known[c.id] = c.in && !c.crashed
	}
	if c := m.consumer(); c != nil {
		for _, id := range slices.Sorted(maps.Keys(c.Members)) {
			if !known[id] {
				d := newDraft(m.world(), "g", m.consumer())
				d.expire(timerKey{id, sessionTimer})
				d.updateTarget()
				for _, r := range d.records {
					m.st.Replay(r, Position{ProducerID: -1})
				}
			}
		}
	}
	for rounds, silent := 0, 0; silent < 3; rounds++ { // one heartbeat may only repeat an answer that was lost
		if silent++; send() > 0 {
			silent = 0
		}
		if rounds > 20 {
			m.Fatal("it does not come to rest")
		}
	}
	c := m.consumer()
	if c == nil {
		return
	}
	if len(c.Members) > 0 && c.stateName() != "Stable" {
		m.Fatalf("at rest it is %s", c.stateName())
	}
	owned := map[topicPartition]bool{}
	for _, client := range m.clients {
		if !client.in {
			continue
		}
		if !equalPartitions(client.using, c.Target[client.id]) {
			m.Fatalf("%s has %v, the target is %v", client.id, client.using, c.Target[client.id])
		}
		for id, partitions := range client.using {
			for _, p := range partitions {
				owned[topicPartition{id, p}] = true
			}
		}
	}
	for _, client := range m.clients {
		if !client.in {
			continue
		}
		for name, n := range m.topics {
			re, _ := pattern.Compile(client.regex)
			if slices.Contains(client.topics, name) || client.regex != "" && re.MatchString(name) {
				for p := range n {
					if !owned[topicPartition{assignor.TopicID(m.img.Topic(name).ID), int32(p)}] {
						m.Fatalf("nobody has partition %d of %s", p, name)
					}
				}
			}
		}
	}
}

func (m *consumerModel) consumer() *ConsumerGroup {
	if g := m.st.Group("g"); g != nil {
		return g.Consumer
	}
	return nil
}

// Measures the coordinator's work from the moment that one member joins a group of 200 on 400 partitions until the
// group is stable.
func BenchmarkConsumerRebalance(b *testing.B) {
	const members = 200
	img := testImage(map[string]int{"a": 400}, map[string]byte{})
	st := NewState()
	w := draftInput{image: img, now: time.UnixMilli(1), assignors: assignor.Names(), maxSize: 1000}
	decide := func(f func(*draft)) {
		var c *ConsumerGroup
		if g := st.Group("g"); g != nil {
			c = g.Consumer
		}
		d := newDraft(w, "g", c)
		f(d)
		for _, r := range d.records {
			st.Replay(r, Position{ProducerID: -1})
		}
	}
	clients := map[string]*modelClient{}
	add := func(id string) {
		c := &modelClient{topics: []string{"a"}}
		c.reset(id)
		clients[id] = c
	}
	beat := func(c *modelClient) {
		h := &heartbeat{req: c.request(false)}
		decide(func(d *draft) { d.handleHeartbeats([]*heartbeat{h}) })
		if h.err != nil {
			b.Fatal(h.err)
		}
		c.hear(nil, h.resp)
		c.revoke()
	}
	rest := func() {
		for st.Group("g") == nil || st.Group("g").Consumer.stateName() != "Stable" {
			for _, id := range slices.Sorted(maps.Keys(clients)) {
				beat(clients[id])
			}
		}
	}
	for i := range members {
		add(fmt.Sprintf("m%03d", i))
	}
	rest()
	for b.Loop() {
		add("new")
		beat(clients["new"])
		rest()
		decide(func(d *draft) { d.expire(timerKey{"new", sessionTimer}); d.finish() })
		delete(clients, "new")
		rest()
	}
}
