package meta

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Policy holds the configured defaults and limits for new topics.
type Policy struct {
	DefaultPartitions        int32 // default 1
	DefaultReplicationFactor int16 // default 1
	MaxTopics                int   // default 110,000
	MaxPartitionsPerTopic    int   // default 10,000
	MaxPartitions            int   // in the whole cluster; default 110,000

	Disks capacity.Disks // default: equal disks with room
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
	if err := checkTopicCount(img.TopicCount(), policy.MaxTopics); err != nil {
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
		return Place(img, count, factor, alive, policy.Disks)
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
		return c, img.checkTarget(p, c.Nodes)
	}
	if err := img.checkTarget(p, nodes); err != nil {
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
		return nil, refuse(kerr.InvalidReplicationFactor, "%s-%d has %s and would get %d", t.Name, p.ID,
			humanize.Plural(have, "replica"), len(nodes))
	}
	return c, nil
}

// checkTarget checks the brokers that a client requests for a partition. A replica cannot return to a leaving broker:
// that would end the move and its throttle, and the controller would start another move at once.
func (i *Image) checkTarget(p *Partition, nodes []int32) error {
	for _, id := range nodes {
		if b := i.Brokers[id]; b != nil && b.Leaving && slices.Contains(p.RemovingNodes(), id) {
			return refuse(kerr.InvalidReplicaAssignment, "%s", LeavingReason(id))
		}
	}
	return i.checkNodes(nodes, i.replicaHolders(p)...)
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
	case more == 0:
		return nil, refuse(kerr.InvalidPartitions, "Topic already has %d partition(s).", have)
	case more < 0:
		return nil, refuse(kerr.InvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.", topic, have, count)
	}
	if t.HasLedger() {
		if err := img.checkQueueGrowth(t, count); err != nil {
			return nil, err
		}
	}
	if err := CheckRegistryTopic(t.Configs, int(count), t.Internal); err != nil {
		return nil, err
	}
	if err := img.checkGrowth(topic, have, more, policy.MaxPartitionsPerTopic, policy.MaxPartitions); err != nil {
		return nil, err
	}
	if err := img.checkTeamPartitions(t, more); err != nil {
		return nil, err
	}
	factor := len(t.Partitions[0].Replicas)
	if assignment == nil {
		return place(img, t.Partitions, more, factor, alive, policy.Disks)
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

	topicReplicas, topicLeaders int // the same, for the topic that is being placed
	topicTotal                  int // the replicas that this topic will have on all brokers

	disk    capacity.Disk // less the replicas that were chosen for it
	share   capacity.Share
	cramped bool // the disk has no room for the replica that is being placed
}

// addDisks gives the loads their disks and shares, and reports whether the shares are equal.
func addDisks(loads []load, disks capacity.Disks) (equal bool) {
	var living []int32
	for n := range loads {
		if loads[n].alive {
			living = append(living, loads[n].id)
		}
	}
	shares := capacity.NewShares(disks, living)
	for n := range loads {
		l := &loads[n]
		l.disk = disks[l.id]
		l.share = shares.Of(l.id)
		l.cramped = !l.disk.Fits(0)
	}
	return shares.Equal()
}

// cost orders the brokers for one replica. The lowest is the best, and earlier elements take precedence.
type cost [5]int

func (c cost) less(other cost) bool { return slices.Compare(c[:], other[:]) < 0 }

// handicap ranks the reasons to avoid a broker. It is 0 if there is none.
func (l *load) handicap() int {
	switch {
	case !l.alive:
		return 4
	case l.drained:
		return 3
	case l.disk.Full:
		return 2
	case l.cramped:
		return 1
	}
	return 0
}

// costOf returns the cost of a leader or a follower on this broker. racks counts the partition's other replicas.
func (l *load) costOf(leader bool, racks map[string]int) cost {
	ofTopic, ofAll := l.share.TopicCost(l.topicReplicas, l.topicTotal), l.share.Cost(l.replicas)
	if leader {
		return cost{l.handicap(), l.topicLeaders, l.leaders, ofTopic, ofAll}
	}
	return cost{l.handicap(), racks[l.rack], ofTopic, ofAll, l.leaders}
}

func (l *load) addReplicas(n int) {
	l.replicas += n
	l.topicReplicas += n
}

func (l *load) addLeaders(n int) {
	l.leaders += n
	l.topicLeaders += n
}

// loadOf returns the load of a broker, or nil. loads is sorted by ID.
func loadOf(loads []load, id int32) *load {
	if n, ok := slices.BinarySearchFunc(loads, id, func(l load, id int32) int { return cmp.Compare(l.id, id) }); ok {
		return &loads[n]
	}
	return nil
}

// countTopic begins the placement of a topic that already has the given partitions, and will have total replicas.
func countTopic(loads []load, existing []Partition, total int) {
	for n := range loads {
		loads[n].topicReplicas, loads[n].topicLeaders = 0, 0
		loads[n].topicTotal = total
	}
	for i := range existing {
		for k, r := range existing[i].Replicas {
			if l := loadOf(loads, r.Node); l != nil {
				l.topicReplicas++
				if k == 0 {
					l.topicLeaders++
				}
			}
		}
	}
}

// Place deterministically chooses the brokers of a new topic's partitions. Each partition is spread over as many racks
// as possible. Subject to that, the topic's preferred leaders and replicas are spread evenly, and the brokers' totals
// break ties. Dead brokers are used only if there are no others, and never for a majority of a partition's replicas.
// Drained brokers are used only if there are too few others. Leaving brokers are never used.
//
// Brokers whose disks have no room are also used only if there are too few others. Disks of different sizes get
// replicas in proportion to their sizes.
func Place(img *Image, count, factor int, alive func(int32) bool, disks capacity.Disks) ([][]int32, error) {
	return place(img, nil, count, factor, alive, disks)
}

// place is Place for a topic that already has some partitions.
func place(
	img *Image, existing []Partition, count, factor int, alive func(int32) bool, disks capacity.Disks,
) ([][]int32, error) {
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

	// With equal disks, the leader is chosen first. That would give a small disk too many replicas, so with unequal
	// disks the leader is chosen among the replicas.
	leaderFirst := addDisks(loads, disks)
	countTopic(loads, existing, (len(existing)+count)*factor)
	parts := make([][]int32, count)
	for i := range parts {
		nodes := placeOne(loads, nil, map[string]int{}, factor, leaderFirst)
		if !leaderFirst {
			slices.Sort(nodes)
			k := chooseLeader(loads, nodes, loadOf(loads, nodes[0]))
			nodes = slices.Concat(nodes[k:], nodes[:k])
		}
		parts[i] = nodes
	}

	for range reviewPasses {
		for _, nodes := range parts {
			reviewFollowers(loads, nodes)
		}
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
// count per rack in racks. Each replica goes to the broker with the lowest cost. Ties are broken round-robin from the
// previous choice, so that the same brokers do not always share partitions. With leaderFirst, the first broker of a
// new partition is chosen and counted as its leader.
func placeOne(loads []load, nodes []int32, racks map[string]int, factor int, leaderFirst bool) []int32 {
	taken := make([]bool, len(loads))
	last := len(loads) - 1
	for n := range loads {
		if taken[n] = slices.Contains(nodes, loads[n].id); taken[n] {
			last = n
		}
	}
	for len(nodes) < factor {
		leads := leaderFirst && len(nodes) == 0
		best, bestCost := -1, cost{}
		for k := range loads {
			n := (last + 1 + k) % len(loads)
			if taken[n] {
				continue
			}
			if c := loads[n].costOf(leads, racks); best < 0 || c.less(bestCost) {
				best, bestCost = n, c
			}
		}
		l := &loads[best]
		if leads {
			l.addLeaders(1)
		}
		l.addReplicas(1)
		taken[best] = true
		racks[l.rack]++
		last = best
		nodes = append(nodes, l.id)
	}
	return nodes
}

// chooseLeader counts the replica that balances leadership best as the leader, and returns its position in nodes. The
// broker best wins ties.
func chooseLeader(loads []load, nodes []int32, best *load) int {
	for n := range loads {
		l := &loads[n]
		order := cmp.Or(l.handicap()-best.handicap(), l.topicLeaders-best.topicLeaders, l.leaders-best.leaders)
		if order < 0 && slices.Contains(nodes, l.id) {
			best = l
		}
	}
	best.addLeaders(1)
	return slices.Index(nodes, best.id)
}

// reviewPasses is constant, so that the cost of a placement stays linear in the number of partitions.
const reviewPasses = 2

// reviewFollowers moves each follower of a new partition to a broker with a lower cost, if there is one. The followers
// were chosen before the leaders of the later partitions, which may have landed on the same brokers.
func reviewFollowers(loads []load, nodes []int32) {
	racks := map[string]int{}
	for _, id := range nodes {
		racks[loadOf(loads, id).rack]++
	}
	for k := 1; k < len(nodes); k++ {
		best := loadOf(loads, nodes[k])
		best.addReplicas(-1)
		racks[best.rack]--
		for n := range loads {
			l := &loads[n]
			if !slices.Contains(nodes, l.id) && l.costOf(false, racks).less(best.costOf(false, racks)) {
				best = l
			}
		}
		best.addReplicas(1)
		racks[best.rack]++
		nodes[k] = best.id
	}
}
