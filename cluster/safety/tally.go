package safety

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// verdict is the result of a survey. It is immutable.
type verdict struct {
	api.Safety
	partitions int
	// unproven says what this broker has yet to show before the others can rely on it. It is empty if there is nothing.
	unproven string
	// firstLagging is set if this broker is the first of the working brokers that are known to lack a log.
	firstLagging bool
}

// stopTally derives a verdict from the positions of all groups. It does no I/O.
type stopTally struct {
	verdict
	img       *meta.Image
	config    *config.Broker
	self      int32
	brokers   map[int32]*brokerTally
	minInSync int              // of the topics that do not set it
	awaited   api.PartitionSet // the partitions that cannot rely on this broker yet
}

type brokerTally struct {
	api.BrokerSafety
	full, lagging bool
	unlisted      bool // a lagging replica has also left its in-sync set, so that the broker's own probe fails
}

func newStopTally(
	img *meta.Image, c *config.Broker, self int32, working map[int32]bool, full func(int32) bool,
) *stopTally {
	usual, _ := config.ResolveTopic(nil, c) // the result is usable even with an error
	t := &stopTally{
		img: img, config: c, self: self, brokers: map[int32]*brokerTally{}, minInSync: usual.MinInsyncReplicas,
	}
	for id := range img.Brokers {
		t.brokers[id] = &brokerTally{ID: id, Up: working[id], full: full(id)}
	}
	return t
}

// mustRemain returns how many confirmed voters a group needs beside one that stops. A group that is meant to be too
// small for that needs all others, because waiting for more would never end.
func mustRemain(voters, wanted, minInSync int) int {
	return min(max(voters/2+1, minInSync), max(voters, wanted)-1)
}

// wantedVoters returns the size to which the controller group grows on the selected brokers.
func (t *stopTally) wantedVoters(selected func(*brokerTally) bool) int {
	n := 0
	for id, b := range t.brokers {
		if !t.img.Brokers[id].Leaving && selected(b) {
			n++
		}
	}
	return min(t.config.ControllerVoters(), n-1+n%2)
}

// addController counts the controller group. The argument confirmed has the brokers whose members have the log.
func (t *stopTally) addController(members []controller.MemberStatus, confirmed map[int32]bool) {
	var voters []int32
	ready := 0
	for _, m := range members {
		if m.Voter {
			voters = append(voters, m.Node)
			ready += int(boolean.Number[int64](confirmed[m.Node]))
		}
	}
	needed := mustRemain(len(voters), t.wantedVoters(func(*brokerTally) bool { return true }), 0)
	for id, b := range t.brokers {
		b.HasMetadata = confirmed[id]
		votes := slices.Contains(voters, id)
		if !votes && ready > len(voters)/2 { // without a majority, even the list of voters is uncertain
			continue
		}
		others := ready - int(boolean.Number[int64](votes && confirmed[id]))
		b.StopsController = others <= len(voters)/2
		if others < needed {
			b.Reason = "the controller would have no majority"
		}
	}
	alive := t.wantedVoters(func(b *brokerTally) bool { return t.img.Unfenced(b.ID) })
	switch {
	case ready <= len(voters)/2:
		t.unproven = "no majority of the controller's voters has confirmed the metadata"
	case len(voters) < alive && !slices.Contains(voters, t.self):
		t.unproven = "this broker is not a voter of the controller yet"
	}
}

// addPartition counts one partition.
func (t *stopTally) addPartition(g *groupPositions) {
	t.partitions++
	name, wanted, minInSync := g.topic.Name, len(g.partition.Replicas), t.minInSyncOf(g.topic)
	tooFew := wanted-1 < max(wanted/2+1, minInSync)
	if tooFew {
		t.TooFewReplicas.Add(name)
	}
	if minInSync > g.partition.ReplicationFactor() {
		t.MinISRCapped.Add(name)
	}
	usable := func(r *replicaPosition) bool { return g.confirmed(r) && !t.brokers[r.Node].full }
	ready, needed := g.count(usable), mustRemain(len(g.voters), wanted, minInSync)
	for i := range g.replicas {
		r := &g.replicas[i]
		b := t.brokers[r.Node]
		if (g.votes(r) || !g.known) && ready-int(boolean.Number[int64](usable(r))) < needed {
			b.NeededBy.Add(name)
		}
		if !g.expected(r) {
			continue
		}
		if tooFew {
			b.TooFewReplicas.Add(name)
		}
		if !g.confirmed(r) {
			b.Unconfirmed.Add(name)
			b.lagging = b.lagging || (g.known && r.heard)
			b.unlisted = b.unlisted || (g.known && r.heard && !locate.ListsInSync(g.entry, r.Replica))
		}
		if r.Node == t.self && wanted > 1 && !t.reliable(g, r) {
			t.awaited.Add(name)
		}
	}
}

func (t *stopTally) minInSyncOf(topic *meta.Topic) int {
	if _, own := topic.Configs["min.insync.replicas"]; !own {
		return t.minInSync
	}
	c, _ := config.ResolveTopic(topic.Configs, t.config) // the result is usable even with an error
	return c.MinInsyncReplicas
}

// reliable reports whether a replica has all that it can get from the others. Unlike confirmed, it can be true in a
// group without a majority, which must not keep a healthy broker out of service.
func (t *stopTally) reliable(g *groupPositions, own *replicaPosition) bool {
	none := func(f func(*replicaPosition) bool) bool { return g.count(f) == 0 }
	switch {
	case len(g.voters) == 0: // no replica has reported a log, but one that was not heard may have it
		return own.unclean || none(func(r *replicaPosition) bool { return !r.heard })
	case !g.reached(own):
		return false
	case g.known: // the other voters must know of its promotion
		return none(func(r *replicaPosition) bool {
			return r.intact && g.votes(r) && !slices.Contains(r.voters, own.Replica)
		})
	}
	// Each of two voters has all committed entries.
	return len(g.voters) == 2 || none(func(r *replicaPosition) bool { return !r.heard && t.img.Unfenced(r.Node) })
}

func (t *stopTally) finish() *verdict {
	v := t.verdict
	v.firstLagging = t.brokers[t.self] != nil && t.brokers[t.self].lagging
	for id, b := range t.brokers {
		if n := b.NeededBy.Partitions; n > 0 {
			b.Reason = fmt.Sprintf("%s of %s would have too few confirmed replicas with disk space",
				humanize.Plural(n, "partition"), b.NeededBy.Names())
		}
		b.CanStop = b.Reason == ""
		v.Brokers = append(v.Brokers, b.BrokerSafety)
		if b.unlisted && id < t.self {
			v.firstLagging = false
		}
	}
	slices.SortFunc(v.Brokers, func(a, b api.BrokerSafety) int { return cmp.Compare(a.ID, b.ID) })
	if n := t.awaited.Partitions; n > 0 { // the probe needs no authentication, so it names no topic
		v.unproven = "this broker has not caught up with " + humanize.Plural(n, "partition")
	}
	return &v
}
