package meta

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/humanize"
)

func (c RegisterBroker) apply(e *edit) (any, error) {
	b := c.Broker
	b.Fenced = false
	if err := checkBroker(&b); err != nil {
		return nil, err
	}
	if err := e.img.checkSupport(&b); err != nil {
		return nil, err
	}
	if e.img.Features.Epoch == 0 {
		b.Features = nil // the image format cannot store features until they are finalized
	}
	if e.img.retired(b.ID, b.Incarnation) {
		return nil, refuse(kerr.StaleBrokerEpoch,
			"broker %d with incarnation %016x was decommissioned and cannot register again: its data is obsolete; "+
				"with an empty data directory it can join as a new broker",
			b.ID, b.Incarnation)
	}
	old := e.img.Brokers[b.ID]
	b.Drained, b.Leaving = false, false
	if old != nil {
		b.Drained, b.Leaving = old.Drained, old.Leaving
	}
	if old == nil {
		if len(e.img.Brokers) >= maxBrokers {
			return nil, refuse(kerr.PolicyViolation, "the cluster has %d brokers, the limit is %d", len(e.img.Brokers), maxBrokers)
		}
		e.putBroker(&b)
		return nil, nil
	}
	if old.Incarnation != b.Incarnation && !old.Fenced {
		return nil, refuse(kerr.DuplicateBrokerRegistration,
			"broker id %d is taken: by incarnation %016x at %s, which is alive; incarnation %016x at %s is refused",
			b.ID, old.Incarnation, old.ClusterAddr, b.Incarnation, b.ClusterAddr)
	}
	if !sameBroker(old, &b) {
		e.putBroker(&b)
	}
	if old.Incarnation != b.Incarnation {
		e.replaceDisk(b.ID)
	}
	return nil, nil
}

func checkBroker(b *Broker) error {
	if b.ID < 0 || b.Incarnation == 0 || b.Incarnation >= 1<<63 {
		return refuse(kerr.InvalidRequest, "broker id %d, incarnation %016x: the id is at least 0, the incarnation is 1 to 2^63-1", b.ID, b.Incarnation)
	}
	if len(b.Features) > maxFeatures {
		return refuse(kerr.InvalidRequest, "broker %d supports %d features, the limit is %d", b.ID, len(b.Features), maxFeatures)
	}
	if len(b.Listeners) > MaxListeners || max(len(b.Rack), len(b.Version), len(b.ClusterAddr)) > maxStringLength {
		return refuse(kerr.InvalidRequest, "the registration of broker %d is too large", b.ID)
	}
	for _, l := range b.Listeners {
		if len(l.Name) > maxStringLength || len(l.Host) > maxStringLength || l.Port < 0 || l.Port > 65535 {
			return refuse(kerr.InvalidRequest, "broker %d has a bad listener %.100q", b.ID, l.Name)
		}
	}
	return nil
}

// replaceDisk is called when a broker registers with a different disk. It replaces each of the broker's replicas on
// another disk with a new, empty replica.
//
// An earlier disk may return, for example because it was only unmounted. Its replicas are then reinstated if they have
// not yet been removed from their groups, so a partition whose only log is on that disk continues.
//
// Topics are processed in name order, so that replica IDs are allocated deterministically.
func (e *edit) replaceDisk(node int32) {
	incarnation := e.img.Brokers[node].Incarnation
	for _, t := range slices.Collect(e.img.Topics()) { // collected first, because the loop replaces topics
		var next *Topic
		for i := range t.Partitions {
			r, ok := t.Partitions[i].OnNode(node)
			if !ok || r.Incarnation == incarnation {
				continue
			}
			if next == nil {
				c := *t
				c.Partitions = slices.Clone(t.Partitions)
				next = &c
			}
			p := next.Partitions[i]
			back := slices.IndexFunc(p.Removing, func(o Replica) bool { return o.Node == node && o.Incarnation == incarnation })
			if back < 0 {
				next.Partitions[i] = e.replaceReplica(p, r, e.newReplica(node))
				continue
			}
			successor := p.Removing[back]
			p.Removing = slices.Delete(slices.Clone(p.Removing), back, back+1)
			next.Partitions[i] = e.replaceReplica(p, r, successor)
		}
		if next != nil {
			e.putTopic(next)
		}
	}
}

// replaceLost returns the partition with a new replica in place of the replica old. It marks the old replica as lost,
// so that it can never be reinstated.
func (e *edit) replaceLost(p Partition, old Replica) Partition {
	p = e.replaceReplica(p, old, e.newReplica(old.Node))
	p.Removing[len(p.Removing)-1].Incarnation = 0
	return p
}

// replaceReplica returns the partition with the replica successor in place of the replica old. The old replica moves to
// Removing.
func (e *edit) replaceReplica(p Partition, old, successor Replica) Partition {
	p.Replicas = slices.Clone(p.Replicas)
	p.Replicas[slices.Index(p.Replicas, old)] = successor
	if p.Recovery != nil && p.Recovery.Replica == old.ID {
		p.Recovery = nil // the chosen replica is gone, so a log must be chosen again
	}
	if a := p.Reassign; a != nil && slices.Contains(a.Adding, old.ID) {
		adding := slices.Clone(a.Adding)
		adding[slices.Index(adding, old.ID)] = successor.ID
		p.Reassign = &Reassignment{Before: a.Before, Adding: adding}
	}
	p.Removing = append(slices.Clip(p.Removing), old)
	p.Created = false
	p.Epoch++
	return p
}

// sameBroker reports whether two registrations are equal.
func sameBroker(a, b *Broker) bool {
	return a != nil && a.ID == b.ID && a.Incarnation == b.Incarnation && a.Rack == b.Rack && a.Version == b.Version &&
		a.ClusterAddr == b.ClusterAddr && a.Fenced == b.Fenced && a.Drained == b.Drained && a.Leaving == b.Leaving && slices.Equal(a.Listeners, b.Listeners) && maps.Equal(a.Features, b.Features)
}

// sameBroker returns a registered broker if it has the given incarnation.
func (i *Image) sameBroker(id int32, incarnation uint64) (*Broker, error) {
	b := i.Brokers[id]
	if b == nil {
		return nil, i.unknownBroker(id)
	}
	if b.Incarnation != incarnation {
		return nil, refuse(kerr.StaleBrokerEpoch, "broker %d is registered with incarnation %016x, not %016x", id, b.Incarnation, incarnation)
	}
	return b, nil
}

func (e *edit) fence(id int32, incarnation uint64, fenced bool) error {
	b, err := e.img.sameBroker(id, incarnation)
	if err != nil {
		return err
	}
	if b.Fenced != fenced {
		next := *b
		next.Fenced = fenced
		e.putBroker(&next)
	}
	return nil
}

func (c FenceBroker) apply(e *edit) (any, error) { return nil, e.fence(c.ID, c.Incarnation, true) }

func (c UnfenceBroker) apply(e *edit) (any, error) { return nil, e.fence(c.ID, c.Incarnation, false) }

func (c RemoveBroker) apply(e *edit) (any, error) {
	if e.img.Brokers[c.ID] == nil {
		return nil, e.img.unknownBroker(c.ID)
	}
	if held := e.img.ReplicaCounts(c.ID); held.Replicas+held.Removing > 0 {
		return nil, refuse(kerr.InvalidRequest, "broker %d still holds %s", c.ID,
			humanize.Plural(held.Replicas+held.Removing, "replica"))
	}
	brokers := maps.Clone(e.img.Brokers)
	delete(brokers, c.ID)
	e.img.Brokers, e.ownBrokers = brokers, true
	if e.img.BrokerConfig[c.ID] != nil {
		configs := maps.Clone(e.img.BrokerConfig)
		delete(configs, c.ID)
		e.img.BrokerConfig, e.ownConf = configs, true
	}
	return nil, nil
}

// putPartition replaces one partition of a topic. If the partition's reassignment has ended, its replication throttle
// is removed. An edit copies a topic's partitions only once, so the call may change t.
func (e *edit) putPartition(t *Topic, p Partition) {
	if !e.ownTopics[t] {
		t = new(*t)
		t.Partitions = slices.Clone(t.Partitions)
		e.putTopic(t)
		if e.ownTopics == nil {
			e.ownTopics = map[*Topic]bool{}
		}
		e.ownTopics[t] = true
	}
	if t.Partitions[p.ID].Reassign != nil && p.Reassign == nil {
		t.Configs = unthrottled(t.Configs, p.ID)
	}
	e.img.topics.replacePartition(t, p)
}

// throttledLists are the settings that list throttled replicas, as partition:broker pairs or "*".
var throttledLists = []string{"leader.replication.throttled.replicas", "follower.replication.throttled.replicas"}

// unthrottled returns configs without a partition's entries in throttledLists. configs is not modified.
func unthrottled(configs map[string]string, part int32) map[string]string {
	prefix := strconv.Itoa(int(part)) + ":"
	next := configs
	for _, name := range throttledLists {
		list, ok := configs[name]
		if !ok {
			continue
		}
		elems := strings.Split(list, ",")
		left := slices.DeleteFunc(slices.Clone(elems), func(e string) bool { return strings.HasPrefix(strings.TrimSpace(e), prefix) })
		if len(left) == len(elems) {
			continue
		}
		if next = maps.Clone(next); len(left) == 0 {
			delete(next, name)
		} else {
			next[name] = strings.Join(left, ",")
		}
	}
	return next
}

func (c SetReplicas) apply(e *edit) (any, error) { return nil, e.setReplicas(c, false) }

func (c RaiseFactor) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	switch {
	case !ok:
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	case !t.DefaultFactor || len(c.Nodes) <= len(p.Replicas):
		return nil, refuse(kerr.InvalidReplicationFactor, "the replication factor of %s cannot be raised from %d to %d",
			t.Name, len(p.Replicas), len(c.Nodes))
	}
	return nil, e.setReplicas(SetReplicas(c), true)
}

// setReplicas sets a partition's target replicas. Changing their number clears the topic's DefaultFactor flag, unless
// the change comes from RaiseFactor (raised is true), and leaves the topic below any factor of its own.
func (e *edit) setReplicas(c SetReplicas, raised bool) error {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return e.img.unknownPartition(c.Topic, c.Partition)
	}
	if err := e.img.checkNodes(c.Nodes, e.img.replicaHolders(p)...); err != nil {
		return err
	}
	if slices.Equal(p.Nodes(), c.Nodes) {
		return nil
	}
	if err := p.checkEpoch(t, c.Epoch); err != nil {
		return err
	}
	next := *p
	next.Replicas = make([]Replica, 0, len(c.Nodes))
	next.Reassign = p.reassignment(c.Nodes)
	leaving := append(slices.Clone(p.Replicas), p.Removing...)
	first := e.img.NextReplicaID // the first ID that this command allocates
	for _, node := range c.Nodes {
		// Reuse a replica that exists on the broker, even one that is being removed, unless it was lost.
		i := slices.IndexFunc(leaving, func(r Replica) bool {
			return r.Node == node && r.Incarnation == e.img.Brokers[node].Incarnation
		})
		var r Replica
		if i < 0 {
			r = e.newReplica(node)
		} else {
			r = leaving[i]
			leaving = slices.Delete(leaving, i, i+1)
		}
		next.Replicas = append(next.Replicas, r)
		_, voted := p.OnNode(node)
		if a := next.Reassign; a != nil && (!voted || p.Reassign != nil && slices.Contains(p.Reassign.Adding, r.ID)) {
			a.Adding = append(a.Adding, r.ID)
		}
	}
	// The reassignment was cancelled after some of the original replicas had been removed, so those replicas must be
	// added again.
	if next.Reassign == nil && e.img.NextReplicaID > first {
		next.Reassign = &Reassignment{Before: slices.Clone(c.Nodes)}
		for _, r := range next.Replicas {
			if r.ID >= first {
				next.Reassign.Adding = append(next.Reassign.Adding, r.ID)
			}
		}
	}
	next.Removing = leaving
	next.Created = false
	next.Epoch++
	next.endReassignment()
	chosen := !raised || e.img.growsBackWith(t, p.ID, len(c.Nodes))
	if t.DefaultFactor && chosen && len(c.Nodes) != len(p.Replicas) {
		e.forgetOwnFactor(t)
		asked := *t
		asked.DefaultFactor = false
		t = &asked
	}
	e.putPartition(t, next)
	return nil
}

// reassignment returns the reassignment that moves the partition to the given brokers. It returns nil if they are the
// brokers that the partition had before the reassignment in progress.
func (p *Partition) reassignment(nodes []int32) *Reassignment {
	before := p.Nodes()
	if p.Reassign != nil {
		before = p.Reassign.Before
	}
	if slices.Equal(before, nodes) {
		return nil
	}
	return &Reassignment{Before: before}
}

// endReassignment clears Reassign once all new replicas are voters and all old ones are removed. p must be a private
// copy.
func (p *Partition) endReassignment() {
	if p.Reassign != nil && len(p.Reassign.Adding) == 0 && len(p.RemovingNodes()) == 0 {
		p.Reassign = nil
	}
}

// checkEpoch rejects a command that is based on a different partition epoch. An epoch of -1 matches every epoch.
func (p *Partition) checkEpoch(t *Topic, epoch int32) error {
	if epoch >= 0 && epoch != p.Epoch {
		return refuse(kerr.InvalidReplicaAssignment, "the replicas of %s-%d changed meanwhile (epoch %d, not %d)", t.Name, p.ID, p.Epoch, epoch)
	}
	return nil
}

// checkReport rejects a leader's report from another partition epoch. An epoch of 0 means that the report has no epoch,
// and is accepted.
func (p *Partition) checkReport(t *Topic, epoch int32) error {
	if epoch == 0 {
		return nil
	}
	return p.checkEpoch(t, epoch)
}

func (c ReplaceReplica) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	}
	old, removing, ok := p.Find(c.ID)
	if !ok || removing {
		return nil, refuse(kerr.InvalidReplicaAssignment, "%s-%d has no replica %d", t.Name, p.ID, c.ID)
	}
	if err := p.checkEpoch(t, c.Epoch); err != nil {
		return nil, err
	}
	next := e.replaceLost(*p, old)
	e.putPartition(t, next)
	r, _ := next.OnNode(old.Node)
	return r, nil
}

func (c ReplicasRemoved) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	}
	gone := func(r Replica) bool { return slices.Contains(c.IDs, r.ID) }
	if !slices.ContainsFunc(p.Removing, gone) {
		return nil, nil
	}
	if err := p.checkReport(t, c.Epoch); err != nil {
		return nil, err
	}
	next := *p
	next.Removing = slices.DeleteFunc(slices.Clone(p.Removing), gone)
	next.endReassignment()
	e.putPartition(t, next)
	return nil, nil
}

func (c ReplicasAdded) apply(e *edit) (any, error) {
	t, p, ok := e.img.Lookup(c.Topic, c.Partition)
	if !ok {
		return nil, e.img.unknownPartition(c.Topic, c.Partition)
	}
	votes := func(id uint64) bool { return slices.Contains(c.IDs, id) }
	if p.Reassign == nil || !slices.ContainsFunc(p.Reassign.Adding, votes) {
		return nil, nil
	}
	if err := p.checkReport(t, c.Epoch); err != nil {
		return nil, err
	}
	next := *p
	next.Reassign = &Reassignment{Before: p.Reassign.Before, Adding: slices.DeleteFunc(slices.Clone(p.Reassign.Adding), votes)}
	next.endReassignment()
	e.putPartition(t, next)
	return nil, nil
}
