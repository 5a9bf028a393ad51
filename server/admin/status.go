package admin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/repair"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// Node is the part of *cluster.Node that the status needs.
type Node interface {
	Self() int32
	Image() *meta.Image
	Controller() int32
	Alive(id int32) bool
	Partition(t meta.TopicID, p int32) (*partition.Partition, bool)
	Unwritten(t meta.TopicID, p int32) bool     // the replica is empty, and Partition would load it
	ReplicaError(t meta.TopicID, p int32) error // why the replica is not open
	DiskFull(id int32) bool
	Security(id int32) api.Security
	Voting() peers.Voting
	Fork() error // why this broker and another refuse each other
	Leadership(t *meta.Topic, p *meta.Partition) (leader locate.Leader, inSync []int32)
	Damaged(node int32) []api.ReplicaFailure // the failed replicas that a broker reported
	Clock() (offset time.Duration, distrust error)
}

// maxNamed limits how many affected partitions a status lists by name. The counts still include all affected
// partitions.
const maxNamed = 1000

func replicaStatus(topic string, id int32, st partition.Status) api.ReplicaStatus {
	r := api.ReplicaStatus{
		Topic: topic, Partition: id, State: st.State, Serving: st.Serving, Sleeping: st.Asleep, Epoch: st.Epoch,
		FirstIndex: st.FirstIndex, LastIndex: st.LastIndex, CommitIndex: st.CommitIndex,
		LogStart: st.LogStart, LastStable: st.LastStable, HighWatermark: st.HighWatermark, LogEnd: st.LogEnd,
		SizeBytes: st.Size, LastContactMillis: st.LastContact.Milliseconds(),
		Voters: replicaNames(st.Voters), Learners: replicaNames(st.Learners), InSync: replicaNames(st.InSync), Error: st.Err,
	}
	if st.TieredEnd > 0 {
		r.LocalStart, r.TieredEnd = st.LocalStart, st.TieredEnd
	}
	if st.Leader != (partition.Replica{}) {
		r.Leader = replicaName(st.Leader)
	}
	return r
}

func replicaName(r partition.Replica) string { return fmt.Sprintf("%d/%d", r.Node, r.ID) }

func replicaNames(rs []partition.Replica) []string {
	names := make([]string, len(rs))
	for i, r := range rs {
		names[i] = replicaName(r)
	}
	return names
}

func addAffected(t *api.AffectedPartitions, name func() api.PartitionInfo) {
	t.Count++
	if t.Count <= maxNamed {
		t.Named = append(t.Named, name())
	}
}

// maxLocal limits how many local replicas one status describes.
const maxLocal = 20_000

// StatusQuery selects the parts of a status. The zero value selects everything, up to maxLocal local replicas.
type StatusQuery struct {
	NoPartitions bool   // omit everything that must be counted over all partitions
	NoLocal      bool   // omit the local replicas, which account for most of the cost
	Topic        string // if not empty, describe only the local replicas of this topic
	Offset       int    // the number of local replicas to skip
}

// Status returns the cluster as n sees it. minISR returns a topic's min.insync.replicas. The cost grows with the number
// of partitions.
func Status(n Node, minISR func(*meta.Topic) int, q StatusQuery) *api.ClusterStatus {
	img := n.Image()
	s := brokerStatus(n, img)
	if !q.NoPartitions {
		countPartitions(s, n, img, minISR)
	}
	if !q.NoLocal {
		addLocal(s, n, img, q)
	}
	return s
}

// addLocal describes the selected replicas of this broker.
func addLocal(s *api.ClusterStatus, n Node, img *meta.Image, q StatusQuery) {
	skip := q.Offset
	for t := range img.TopicsFrom(q.Topic) {
		name := t.Name
		if q.Topic != "" && name != q.Topic {
			return
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if _, here := p.OnNode(n.Self()); !here {
				continue
			}
			if skip > 0 {
				skip--
				continue
			}
			if len(s.Local) == maxLocal {
				s.MoreLocal++
				continue
			}
			r := api.ReplicaStatus{Topic: name, Partition: p.ID, State: "missing"}
			if n.Unwritten(t.ID, p.ID) {
				r = replicaStatus(name, p.ID, unwrittenStatus(n, t, p))
			} else if local, ok := n.Partition(t.ID, p.ID); ok {
				r = replicaStatus(name, p.ID, local.Status())
			} else if err := n.ReplicaError(t.ID, p.ID); err != nil {
				r.State, r.Error = "failed", err.Error()
				switch {
				case errors.Is(err, replica.ErrNeedsRecovery):
					r.State = "needs-recovery"
				case partition.IsDamage(err):
					r.State = "damaged"
				}
			}
			s.Local = append(s.Local, r)
		}
	}
}

// unwrittenStatus returns the status that the local replica of a partition that was never written would have if it were
// loaded. Loading it would cost several times the memory.
func unwrittenStatus(n Node, t *meta.Topic, p *meta.Partition) partition.Status {
	s := partition.Status{State: "follower", Asleep: true, Term: partition.UnwrittenEpoch, Epoch: -1}
	leader, inSync := n.Leadership(t, p)
	for _, r := range p.Initial {
		voter := partition.Replica{Node: r.Node, ID: r.ID}
		s.Voters = append(s.Voters, voter)
		if leader.Node == n.Self() && slices.Contains(inSync, r.Node) {
			s.InSync = append(s.InSync, voter)
		}
		if leader.Node == n.Self() && r.Node == leader.Node {
			s.State, s.Serving, s.Epoch, s.Leader = "leader", true, partition.UnwrittenEpoch, voter
		}
	}
	return s
}

// brokerStatus returns the parts of a status that do not depend on partitions.
func brokerStatus(n Node, img *meta.Image) *api.ClusterStatus {
	s := &api.ClusterStatus{
		ClusterID: img.ClusterID, Broker: n.Self(), Controller: n.Controller(), MetadataVersion: img.Version,
		Topics: img.TopicCount(), Local: []api.ReplicaStatus{},
	}
	offset, distrust := n.Clock()
	s.Clock.OffsetMillis = offset.Milliseconds()
	if distrust != nil {
		s.Clock.Suspended = distrust.Error()
	}
	if fork := n.Fork(); fork != nil {
		s.Fork = fork.Error()
	}
	voting := n.Voting()
	voters := voting.Voters
	// If this broker has restarted and there is no controller, it knows only the voters of the controller quorum.
	ids := slices.Concat(slices.Collect(maps.Keys(img.Brokers)), voters)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		b := img.Brokers[id]
		if b == nil {
			b = &meta.Broker{}
		}
		s.Brokers = append(s.Brokers, api.BrokerStatus{
			ID: id, Alive: isAlive(n, id), Fenced: b.Fenced, Drained: b.Drained, Leaving: b.Leaving, Rack: b.Rack, Version: b.Version, Address: b.ClusterAddr, Kafka: b.Listeners,
			Damaged: n.Damaged(id), Voter: slices.Contains(voters, id), DiskFull: n.DiskFull(id), Security: n.Security(id),
			EmptyDisk: slices.Contains(voting.EmptyDisks, id),
		})
	}
	return s
}

// countPartitions adds the health of all partitions to a status.
func countPartitions(s *api.ClusterStatus, n Node, img *meta.Image, minISR func(*meta.Topic) int) {
	at := map[int32]int{}
	for i, b := range s.Brokers {
		at[b.ID] = i
	}
	for t := range img.Topics() {
		name := t.Name
		s.Partitions += len(t.Partitions)
		need := minISROf(minISR, t)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			h := healthOf(n, t, p)
			if l := p.Loss; l != nil && len(s.DataLosses) < maxNamed {
				s.DataLosses = append(s.DataLosses, api.LossStatus{
					Topic: name, Partition: p.ID, Events: p.Losses, At: time.UnixMilli(l.At).UTC(), Broker: l.Node,
					RecoveryLoss: repair.DescribeLoss(l),
				})
			}
			named := func() api.PartitionInfo {
				f := api.PartitionInfo{Topic: name, Internal: t.Internal, Partition: p.ID, Leader: h.leader}
				_, inSync := n.Leadership(t, p)
				for _, id := range inSync {
					if isAlive(n, id) {
						f.InSync = append(f.InSync, id)
					}
				}
				for _, r := range p.Replicas {
					f.Replicas = append(f.Replicas, r.Node)
				}
				return f
			}
			for _, r := range p.Replicas {
				if k, ok := at[r.Node]; ok {
					s.Brokers[k].Replicas++
				}
			}
			if k, ok := at[h.leader]; ok {
				s.Brokers[k].Leads++
			}
			if h.leader < 0 {
				addAffected(&s.Leaderless, named)
			}
			if h.offline() {
				addAffected(&s.Offline, named)
			}
			if h.inSync < h.replicas {
				addAffected(&s.UnderReplicated, named)
			}
			if h.inSync < min(need, p.ReplicationFactor()) {
				addAffected(&s.UnderMinISR, named)
			}
			if p.Reassign != nil {
				s.Reassigning++
			}
		}
	}
}

// health is the state of a partition as one broker sees it.
type health struct {
	leader int32 // -1 if there is none
	// living counts the replicas on live brokers, and inSync counts those of them that the leader considers in sync.
	replicas, living, inSync int
}

// offline reports whether too few replicas are alive to elect a leader.
func (h health) offline() bool { return h.leader < 0 && h.living <= h.replicas/2 }

// healthOf returns the health of a partition. Every scrape calls it for every partition.
func healthOf(n Node, t *meta.Topic, p *meta.Partition) health {
	leader, inSync := n.Leadership(t, p)
	h := health{leader: leader.Node, replicas: len(p.Replicas)}
	for i := range p.Replicas {
		if isAlive(n, p.Replicas[i].Node) {
			h.living++
		}
	}
	for _, id := range inSync {
		if isAlive(n, id) {
			h.inSync++
		}
	}
	return h
}

func isAlive(n Node, id int32) bool { return id == n.Self() || n.Alive(id) }

func minISROf(minISR func(*meta.Topic) int, t *meta.Topic) int {
	if minISR == nil {
		return 1
	}
	return minISR(t)
}

// MinISR returns a function that resolves a topic's min.insync.replicas under the current broker configuration. The
// result is cached for topics that do not set it.
func MinISR(b func() *config.Broker) func(*meta.Topic) int {
	type resolved struct {
		of       *config.Broker // the configuration that replicas was resolved from; any change yields a new pointer
		replicas int
	}
	var usual atomic.Pointer[resolved]
	return func(t *meta.Topic) int {
		now := b()
		if _, own := t.Configs["min.insync.replicas"]; own {
			c, _ := config.ResolveTopic(t.Configs, now) // the result is usable even with an error
			return c.MinInsyncReplicas
		}
		u := usual.Load()
		if u == nil || u.of != now {
			c, _ := config.ResolveTopic(nil, now)
			u = &resolved{now, c.MinInsyncReplicas}
			usual.Store(u)
		}
		return u.replicas
	}
}

// Settings lists the effective settings, for Options.Config.
func Settings(b *config.Broker) []api.SettingStatus {
	sources := map[config.Source]string{
		config.SourceBroker: "dynamic, this broker", config.SourceClusterDefault: "dynamic, all brokers", config.SourceStatic: "static",
		config.SourceDefault: "default",
	}
	var out []api.SettingStatus
	for _, e := range config.DescribeBroker(b) {
		if !e.Listed() {
			continue
		}
		s := api.SettingStatus{Name: e.Name, Secret: e.Sensitive, Source: sources[e.Source], ReadOnly: e.ReadOnly}
		if !e.Null && !e.Sensitive {
			s.Value = &e.Value
		}
		out = append(out, s)
	}
	return out
}
