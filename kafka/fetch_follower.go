package kafka

import (
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// Consumers read from a replica in their rack (KIP-392): Fetch from version 11 on, with a rack id, while replica.selector.class
// names the rack-aware selector.
//
// The leader answers with the preferred read replica, and no records, when an in-sync follower on a living broker of the client's
// rack, and none of the leader's own, has everything up to the offset. The follower answers from what it knows to be committed.
// What it cannot answer, as it is not in sync or follows nobody, it sends back to the leader in the same way, without an error: not
// all clients leave a follower because of one.
//
// Deviations from Kafka: followers answer only when the selector says so; one that is out of sync sends its readers back; a client that
// comes back to the leader within sentAwayFor could not read from the follower, and is served by the leader for that long.

const (
	sentAwayFor = 30 * time.Second
	// maxSentAway bounds what a connection remembers; beyond it all is forgotten.
	maxSentAway = maxFetchParts
)

// elsewhere decides about a partition for a client that names its rack: the leader may send it to a follower, a follower reads, or
// sends it to the leader. It returns false when the partition is to be read as without a rack. local may be nil.
func (c *fetchCall) elsewhere(img *meta.Image, t *meta.Topic, r *fetchResult, local *partition.Partition, w *waiter, used int) bool {
	p := r.part
	if local != nil {
		if _, leads := local.Leading(); leads {
			return c.sendAway(img, t, r, local)
		}
	}
	leader, known := c.s.node.Leader(t.ID, p.partition)
	switch {
	case leader.Node == c.s.node.Self():
		return false
	case !known: // this broker may be cut off: another one knows more
		return c.sendOn(img, t, r)
	case p.currentEpoch >= 0 && p.currentEpoch < leader.Epoch: // -1: older clients do not know it
		r.code = protocol.FencedLeaderEpoch
		r.leader, r.hasHint = c.hints.add(t.ID, p.partition)
		return true
	case p.currentEpoch > leader.Epoch:
		r.code = protocol.UnknownLeaderEpoch
		return true
	}
	if local != nil && slices.Contains(c.s.node.InSync(t.ID, p.partition), c.s.node.Self()) {
		w.add(local.Changed()) // before the read: a change between the two is seen
		read, err := local.ReadFollower(c.readRequest(p, used))
		if !errors.Is(err, partition.ErrNotServing) {
			c.took(t, r, local, read, err)
			c.s.m.followerReads.Inc()
			return true
		}
	}
	r.read, r.prefer = nothing, leader.Node
	return true
}

// sendAway chooses a follower for the client, if there is a better one than this leader.
func (c *fetchCall) sendAway(img *meta.Image, t *meta.Topic, r *fetchResult, local *partition.Partition) bool {
	p := r.part
	if self := img.Brokers[c.s.node.Self()]; self != nil && self.Rack == c.req.rack {
		return false
	}
	if c.sentLately(p) {
		return false
	}
	// Brokers first: mostly there is none in the rack, and then nothing else is to be looked at.
	_, mp, ok := img.Lookup(t.ID, p.partition)
	if !ok || !slices.ContainsFunc(mp.Replicas, func(x meta.Replica) bool { return c.inRack(img, x.Node) }) {
		return false
	}
	offsets, readers := local.Readers(p.offset, p.currentEpoch)
	best := partition.Reader{Replica: partition.Replica{Node: -1}}
	for _, x := range readers {
		if c.inRack(img, x.Replica.Node) && (best.Replica.Node < 0 || x.Match > best.Match) {
			best = x
		}
	}
	if best.Replica.Node < 0 {
		return false
	}
	c.send(r, offsets, best.Replica.Node)
	return true
}

// sendOn sends the client to another replica, no matter which: it leads, or knows who does.
func (c *fetchCall) sendOn(img *meta.Image, t *meta.Topic, r *fetchResult) bool {
	_, mp, ok := img.Lookup(t.ID, r.part.partition)
	if !ok || c.sentLately(r.part) {
		return false
	}
	for _, x := range mp.Replicas {
		if b := img.Brokers[x.Node]; x.Node != c.s.node.Self() && b != nil {
			if _, ok := endpointOf(b, c.hints.listener); ok {
				c.send(r, nothing, x.Node)
				return true
			}
		}
	}
	return false
}

// sentLately says whether the client was sent away for the partition, and is back already.
func (c *fetchCall) sentLately(p *fetchPart) bool {
	at, ok := c.k.sentAway[p.fetchKey]
	return ok && c.s.now().Sub(at) < sentAwayFor
}

// send answers with another broker, and no records.
func (c *fetchCall) send(r *fetchResult, offsets partition.ReadResult, to int32) {
	if c.k.sentAway == nil || len(c.k.sentAway) >= maxSentAway {
		c.k.sentAway = map[fetchKey]time.Time{}
	}
	c.k.sentAway[r.part.fetchKey] = c.s.now()
	r.read, r.prefer = offsets, to
}

// nothing is what a broker tells that cannot tell anything of a partition.
var nothing = partition.ReadResult{HighWatermark: -1, LastStableOffset: -1, LogStartOffset: -1}

// inRack says whether a broker is alive in the client's rack, and can be reached by the client's listener.
func (c *fetchCall) inRack(img *meta.Image, node int32) bool {
	b := img.Brokers[node]
	if b == nil || b.Rack != c.req.rack || node == c.s.node.Self() || !c.s.alive(img, node) {
		return false
	}
	_, ok := endpointOf(b, c.hints.listener)
	return ok
}
