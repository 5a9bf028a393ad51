package meta

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Policy holds the configured defaults and limits for new topics.
type Policy struct {
	DefaultPartitions        int32 // default 1
	DefaultReplicationFactor int16 // default 1
	MaxTopics                int   // default 110,000
	MaxPartitionsPerTopic    int   // default 10,000
	MaxPartitions            int   // in the whole cluster; default 110,000
}

func (p Policy) withDefaults() Policy {
	p.DefaultPartitions = cmp.Or(p.DefaultPartitions, 1)
	p.DefaultReplicationFactor = cmp.Or(p.DefaultReplicationFactor, 1)
	p.MaxTopics = cmp.Or(p.MaxTopics, 110_000)
	p.MaxPartitionsPerTopic = cmp.Or(p.MaxPartitionsPerTopic, 10_000)
	p.MaxPartitions = cmp.Or(p.MaxPartitions, 110_000)
	return p
}

// TopicSpec describes a topic to create. A Partitions or ReplicationFactor of -1 selects the default. If Assignment
// (partition to brokers) is set, both must be -1.
type TopicSpec struct {
	Name              string
	Partitions        int32
	ReplicationFactor int16
	Assignment        map[int32][]int32
	Configs           map[string]string
	// Temporary means that the topic is a temporary queue, whose assignment may name a drained broker.
	Temporary bool
}

// ValidateCreate checks a request and returns the brokers of each partition, preferred leader first. If the function
// alive is nil, unfenced brokers count as alive. ValidateCreate changes nothing. Of the topic's settings, it checks
// only their number and size.
func ValidateCreate(img *Image, spec TopicSpec, alive func(int32) bool, policy Policy) ([][]int32, error) {
	policy = policy.withDefaults()
	if alive == nil {
		alive = img.Unfenced
	}
	if err := img.checkNewName(spec.Name); err != nil {
		return nil, err
	}
	if err := img.checkTopicLimit(policy.MaxTopics); err != nil {
		return nil, err
	}
	if err := checkConfigs(spec.Configs); err != nil {
		return nil, err
	}
	count, factor := int(spec.Partitions), int(spec.ReplicationFactor)
	if len(spec.Assignment) > 0 {
		if count != -1 || factor != -1 {
			return nil, refuse(kerr.InvalidRequest, "a topic with an assignment takes neither a number of partitions nor a replication factor")
		}
		count = len(spec.Assignment)
	} else if count == -1 {
		count = int(policy.DefaultPartitions)
	}
	if factor == -1 {
		factor = int(policy.DefaultReplicationFactor)
	}
	if count <= 0 {
		return nil, refuse(kerr.InvalidPartitions, "Number of partitions must be larger than 0.")
	}
	if err := img.checkGrowth(spec.Name, 0, count, policy.MaxPartitionsPerTopic, policy.MaxPartitions); err != nil {
		return nil, err
	}
	if len(spec.Assignment) == 0 {
		return Place(img, count, factor, alive)
	}
	parts := make([][]int32, count)
	for i := range parts {
		nodes, ok := spec.Assignment[int32(i)]
		if !ok {
			return nil, refuse(kerr.InvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence: %d is missing", i)
		}
		parts[i] = slices.Clone(nodes)
	}
	return parts, img.checkAssignment(parts, len(parts[0]), alive, spec.Temporary)
}

// ValidateReassign checks a reassignment request (KIP-455) and returns its command. The argument nodes lists the
// preferred leader first; nil cancels the reassignment in progress. An existing replica may stay on a broker that is
// down, but a new replica cannot be placed there. Unless factorMayChange is set, the number of replicas must stay the
// same.
func ValidateReassign(img *Image, topic string, part int32, nodes []int32, factorMayChange bool, alive func(int32) bool) (Command, error) {
	t := img.Topic(topic)
	if t == nil || part < 0 || int(part) >= len(t.Partitions) {
		return nil, refuse(kerr.UnknownTopicOrPartition, "there is no partition %d of a topic %.300q", part, topic)
	}
	p := &t.Partitions[part]
	if p.Recovery != nil {
		return nil, refuse(kerr.InvalidReplicaAssignment, "%s-%d is being recovered after a power loss", t.Name, p.ID)
	}
	if t.Temporary() && nodes != nil && !slices.Equal(nodes, []int32{t.Queue.Broker}) {
		return nil, refuse(kerr.InvalidReplicaAssignment, "queue '%s' is exclusive or not durable, so it stays on broker %d", t.Queue.Name, t.Queue.Broker)
	}
	c := SetReplicas{Topic: t.ID, Partition: part, Epoch: p.Epoch, Nodes: nodes}
	if nodes == nil {
		if p.Reassign == nil {
			return nil, refuse(kerr.NoReassignmentInProgress, "no reassignment of %s-%d is under way", t.Name, p.ID)
		}
		c.Nodes = p.Reassign.Before
		return c, img.checkNodes(c.Nodes, img.replicaHolders(p)...)
	}
	if err := img.checkNodes(nodes, img.replicaHolders(p)...); err != nil {
		return nil, err
	}
	for _, id := range nodes {
		if _, has := p.OnNode(id); !has && !alive(id) {
			return nil, refuse(kerr.InvalidReplicaAssignment, "broker %d is not alive: a new replica on it would not catch up", id)
		}
	}
	have := len(p.Replicas)
	if p.Reassign != nil {
		have = len(p.Reassign.Before)
	}
	if !factorMayChange && len(nodes) != have {
		return nil, refuse(kerr.InvalidReplicationFactor, "%s-%d has %d replicas and would get %d", t.Name, p.ID, have, len(nodes))
	}
	return c, nil
}

// ValidateGrow is like ValidateCreate for the new partitions of a topic. count is the new total.
func ValidateGrow(img *Image, topic string, count int32, assignment [][]int32, alive func(int32) bool, policy Policy) ([][]int32, error) {
	policy = policy.withDefaults()
	if alive == nil {
		alive = img.Unfenced
	}
	t := img.Topic(topic)
	if t == nil {
		return nil, refuse(kerr.UnknownTopicOrPartition, "there is no topic %.300q", topic)
	}
	have := len(t.Partitions)
	more := int(count) - have
	switch {
	case t.HasLedger(): // consumers hold messages of the existing partitions
		return nil, refuse(kerr.InvalidPartitions, "queue '%s' keeps the %d partition(s) that it was declared with: x-partitions", t.Queue.Name, have)
	case more == 0:
		return nil, refuse(kerr.InvalidPartitions, "Topic already has %d partition(s).", have)
	case more < 0:
		return nil, refuse(kerr.InvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.", topic, have, count)
	}
	if err := img.checkGrowth(topic, have, more, policy.MaxPartitionsPerTopic, policy.MaxPartitions); err != nil {
		return nil, err
	}
	factor := len(t.Partitions[0].Replicas)
	if assignment == nil {
		return Place(img, more, factor, alive)
	}
	if len(assignment) != more {
		return nil, refuse(kerr.InvalidReplicaAssignment, "Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", more, len(assignment))
	}
	parts := make([][]int32, more)
	for i, nodes := range assignment {
		parts[i] = slices.Clone(nodes)
	}
	return parts, img.checkAssignment(parts, factor, alive, false)
}

// checkAssignment validates a manual replica assignment.
func (i *Image) checkAssignment(parts [][]int32, factor int, alive func(int32) bool, temporary bool) error {
	for p, nodes := range parts {
		var mayBeDrained []int32
		if temporary {
			mayBeDrained = nodes
		}
		if err := i.checkNodes(nodes, mayBeDrained...); err != nil {
			return err
		}
		if len(nodes) != factor {
			return refuse(kerr.InvalidReplicaAssignment, "The manual partition assignment includes a partition with %d replica(s), but this is not consistent with previous partitions, which have %d replica(s).", len(nodes), factor)
		}
		living := 0
		for _, n := range nodes {
			if alive(n) {
				living++
			}
		}
		if living <= len(nodes)/2 {
			return refuse(kerr.InvalidReplicaAssignment, "partition %d of the assignment has %d of %d brokers alive: it could have no leader", p, living, len(nodes))
		}
	}
	return nil
}

// load counts a broker's replicas during placement, and how many of them are preferred leaders.
type load struct {
	id       int32
	rack     string
	alive    bool
	drained  bool
	replicas int
	leaders  int
}

// Place deterministically chooses the brokers of count new partitions. Each partition is spread over as many racks as
// possible. Subject to that, replicas go to the brokers with the fewest replicas, and preferred leaders to the brokers
// with the fewest leaders. Dead brokers are used only if there are no others, and never for a majority of a partition's
// replicas. Drained brokers are used only if there are too few others. Leaving brokers are never used.
func Place(img *Image, count, factor int, alive func(int32) bool) ([][]int32, error) {
	if factor <= 0 || factor > HardMaxReplicas {
		return nil, refuse(kerr.InvalidReplicationFactor, "Replication factor must be between 1 and %d.", HardMaxReplicas)
	}
	loads, living := img.loads(alive)
	if (len(loads) < factor || living <= factor/2) && img.PlacesOnDrained() {
		loads, living = img.loadsOf(alive, func(b *Broker) bool { return !b.Leaving })
	}
	if drained := len(img.Brokers) - len(loads); len(loads) < factor && drained > 0 {
		return nil, refuse(kerr.InvalidReplicationFactor,
			"The target replication factor of %d cannot be reached because only %d broker(s) are registered and not drained; %d are drained.", factor, len(loads), drained)
	}
	if len(loads) < factor || living <= factor/2 {
		return nil, refuse(kerr.InvalidReplicationFactor,
			"The target replication factor of %d cannot be reached because only %d broker(s) are registered, and %d of them are alive.", factor, len(loads), living)
	}
	parts := make([][]int32, count)
	for i := range parts {
		parts[i] = placeOne(loads, nil, map[string]int{}, factor)
	}
	return parts, nil
}

// loads returns the load of every undrained broker, sorted by ID.
func (i *Image) loads(alive func(int32) bool) (loads []load, living int) {
	return i.loadsOf(alive, func(b *Broker) bool { return !b.draining() })
}

func (i *Image) loadsOf(alive func(int32) bool, usable func(*Broker) bool) (loads []load, living int) {
	for _, id := range slices.Sorted(maps.Keys(i.Brokers)) {
		if !usable(i.Brokers[id]) {
			continue
		}
		l := load{id: id, rack: i.Brokers[id].Rack, alive: alive(id), drained: i.Draining(id)}
		if l.alive {
			living++
		}
		counts := i.ReplicaCounts(id)
		l.replicas, l.leaders = counts.Replicas, counts.Leaders
		loads = append(loads, l)
	}
	return loads, living
}

// placeOne adds brokers to nodes until the partition has factor replicas. It updates loads, and the partition's replica
// count per rack in racks. The leader goes to the broker with the fewest leaders. Each follower goes to the rack with
// the fewest replicas of this partition, and within that rack to the broker with the fewest replicas. Ties are broken
// round-robin from the previous choice, so that the same brokers do not always share partitions.
func placeOne(loads []load, nodes []int32, racks map[string]int, factor int) []int32 {
	taken := make([]bool, len(loads))
	last := len(loads) - 1
	for n := range loads {
		if taken[n] = slices.Contains(nodes, loads[n].id); taken[n] {
			last = n
		}
	}
	for len(nodes) < factor {
		best, bestCost := -1, [4]int{math.MaxInt}
		for k := range loads {
			n := (last + 1 + k) % len(loads)
			if taken[n] {
				continue
			}
			l := &loads[n]
			cost := [4]int{0, racks[l.rack], l.replicas, l.leaders}
			if len(nodes) == 0 {
				cost = [4]int{0, l.leaders, l.replicas, 0}
			}
			switch {
			case !l.alive:
				cost[0] = 2
			case l.drained:
				cost[0] = 1
			}
			if best < 0 || slices.Compare(cost[:], bestCost[:]) < 0 {
				best, bestCost = n, cost
			}
		}
		l := &loads[best]
		if len(nodes) == 0 {
			l.leaders++
		}
		l.replicas++
		taken[best] = true
		racks[l.rack]++
		last = best
		nodes = append(nodes, l.id)
	}
	return nodes
}
