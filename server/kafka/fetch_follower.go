package kafka

import (
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

// Fetching from followers (KIP-392)
//
// It applies to Fetch version 11 and later with a rack id, if replica.selector.class is the rack-aware selector.
//
// A leader outside the client's rack looks for a live, in-sync follower in that rack that has the log up to the fetch
// offset. If there is one, the leader names it as the preferred read replica and sends no records. The follower serves
// the records that it knows are committed. If the follower is out of sync or has no leader, it redirects the client in
// the same way. It returns no error, because some clients stay with a follower despite errors.
//
// Deviations from Kafka: followers serve fetches only if the selector is set. An out-of-sync follower redirects its
// consumers. For the time redirectCooldown after a redirect, the leader serves a returning client itself.

const (
	redirectCooldown = 30 * time.Second
	// maxRedirected limits the redirects that a connection remembers. At the limit, all are forgotten.
	maxRedirected = maxFetchParts
)

// routeByRack handles a partition for a client that names its rack. A leader may redirect the client to a follower. A
// follower serves the read or redirects the client to the leader. It returns false if the partition should be read
// normally.
func (c *fetchCall) routeByRack(
	img *meta.Image, t *meta.Topic, r *fetchResult, log *gateway.BatchLog, used int,
) bool {
	local := log.Replica()
	p := r.part
	if local != nil {
		if _, leads := local.Leading(); leads {
			return c.redirectToFollower(img, t, r, local)
		}
	}
	leader, known := c.s.node.Leader(t.ID, p.partition)
	switch {
	case leader.Node == c.s.node.Self():
		return false
	case !known: // this broker may be isolated, and another replica may know the leader
		return c.redirectToAnyReplica(img, t, r)
	}
	key := meta.PartitionKey{Topic: t.ID, Partition: p.partition}
	if err := checkFollowerEpoch(img, key, local, p.currentEpoch, leader.Epoch); err != nil {
		r.code = codeOf(err)
		if r.code == protocol.FencedLeaderEpoch {
			r.leader, r.hasHint = c.hints.add(t.ID, p.partition)
		}
		return true
	}
	if local != nil && slices.Contains(c.s.node.InSync(t.ID, p.partition), c.s.node.Self()) {
		c.watch(r, local)
		read, err := log.ReadFollower(c.readRequest(t, p, used))
		if !errors.Is(err, partition.ErrNotServing) {
			c.setResult(t, r, local, read, err)
			c.s.m.followerReads.Inc()
			return true
		}
	}
	r.read, r.prefer = unknownOffsets, leader.Node
	return true
}

// checkFollowerEpoch compares the epoch in a request with the leader's, on a broker that does not lead the partition.
// The argument local is nil if the broker has no replica.
func checkFollowerEpoch(img *meta.Image, key meta.PartitionKey, local *partition.Partition, asked, leader int32) error {
	switch {
	case asked < 0: // older clients send -1
	case asked < leader && (local == nil || !local.Sleep().OnlyWokenSince(asked, leader)):
		return partition.ErrFencedEpoch
	case asked > leader && asked > img.Appointment(key).Epoch:
		return partition.ErrUnknownEpoch
	}
	return nil
}

// mayRedirect reports whether the metadata places a replica in the client's rack, and this broker outside it.
func (c *fetchCall) mayRedirect(img *meta.Image, t *meta.Topic, p *fetchPart) bool {
	near := func(node int32) bool {
		b := img.Brokers[node]
		return b != nil && b.Rack == c.req.rack
	}
	if near(c.s.node.Self()) {
		return false
	}
	_, mp, ok := img.Lookup(t.ID, p.partition)
	return ok && slices.ContainsFunc(mp.Replicas, func(x meta.Replica) bool { return near(x.Node) })
}

// redirectToFollower redirects the client to a follower in its rack, if one is suitable.
func (c *fetchCall) redirectToFollower(img *meta.Image, t *meta.Topic, r *fetchResult, local *partition.Partition) bool {
	p := r.part
	if !c.mayRedirect(img, t, p) || c.recentlyRedirected(p) {
		return false
	}
	offsets, readers := local.ReadReplicas(p.offset, p.currentEpoch)
	best := partition.ReadReplica{Replica: partition.Replica{Node: -1}}
	for _, x := range readers {
		if c.inRack(img, x.Replica.Node) && (best.Replica.Node < 0 || x.Match > best.Match) {
			best = x
		}
	}
	if best.Replica.Node < 0 {
		return false
	}
	c.redirect(r, offsets, best.Replica.Node)
	return true
}

// redirectToAnyReplica redirects the client to any other replica, which is the leader or may know it.
func (c *fetchCall) redirectToAnyReplica(img *meta.Image, t *meta.Topic, r *fetchResult) bool {
	_, mp, ok := img.Lookup(t.ID, r.part.partition)
	if !ok || c.recentlyRedirected(r.part) {
		return false
	}
	for _, x := range mp.Replicas {
		if b := img.Brokers[x.Node]; x.Node != c.s.node.Self() && b != nil {
			if _, ok := endpointOf(b, c.hints.listener); ok {
				c.redirect(r, unknownOffsets, x.Node)
				return true
			}
		}
	}
	return false
}

// recentlyRedirected reports whether the client has come back soon after a redirect for the partition.
func (c *fetchCall) recentlyRedirected(p *fetchPart) bool {
	at, ok := c.k.redirected[p.fetchKey]
	return ok && c.s.now().Sub(at) < redirectCooldown
}

// redirect responds with a preferred read replica and no records.
func (c *fetchCall) redirect(r *fetchResult, offsets partition.ReadResult, to int32) {
	if c.k.redirected == nil || len(c.k.redirected) >= maxRedirected {
		c.k.redirected = map[fetchKey]time.Time{}
	}
	c.k.redirected[r.part.fetchKey] = c.s.now()
	r.read, r.prefer = offsets, to
}

// unknownOffsets is the result from a broker that has no information about a partition.
var unknownOffsets = partition.ReadResult{HighWatermark: -1, LastStableOffset: -1, LogStartOffset: -1}

// inRack reports whether another broker is alive, is in the client's rack and has the client's listener.
func (c *fetchCall) inRack(img *meta.Image, node int32) bool {
	b := img.Brokers[node]
	if b == nil || b.Rack != c.req.rack || node == c.s.node.Self() || !c.s.alive(img, node) {
		return false
	}
	_, ok := endpointOf(b, c.hints.listener)
	return ok
}
