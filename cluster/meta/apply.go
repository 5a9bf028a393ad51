package meta

import (
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// Hard limits. They are not configurable, because Apply must give the same result on every broker. The configurable
// limits (Policy) are lower, and are checked before a command is proposed.
const (
	HardMaxTopics             = 200_000
	HardMaxPartitionsPerTopic = 100_000
	HardMaxPartitions         = 1_000_000
	HardMaxReplicas           = 15 // of a partition
	MaxConfigs                = 256
	maxConfigLength           = 32 << 10
	maxStringLength           = 1024
	MaxListeners              = 32
	maxBrokers                = 10_000
)

// Apply returns the image that results from one command of the log. The command's index becomes the image's version. A
// rejected command returns a *Error, and an image that differs only in its version. img is not modified.
func Apply(img *Image, index uint64, c Command) (next *Image, result any, err error) {
	e := newEdit(img)
	result, err = e.apply(index, c)
	return e.img, result, err
}

// Batch applies commands one after another, and copies each changed part of the image only once. It calls the function
// done with each result.
func Batch(img *Image, indexes []uint64, cs []Command, done func(i int, result any, err error)) *Image {
	e := newEdit(img)
	for i, c := range cs {
		result, err := e.apply(indexes[i], c)
		done(i, result, err)
	}
	return e.img
}

// Draft is a private image on which a request tries its commands before proposing them, so that each decision sees the
// earlier ones. It is not safe for concurrent use.
type Draft struct{ e *edit }

// NewDraft returns a draft of img, which is not modified.
func NewDraft(img *Image) Draft { return Draft{newEdit(img)} }

// Image returns the draft's image, which is valid until the next call of Apply.
func (d Draft) Image() *Image { return d.e.img }

func (d Draft) Apply(c Command) (any, error) { return d.e.apply(d.e.img.Version+1, c) }

// edit is an image under construction. It shares memory with the old image. The persistent maps copy the nodes that
// they change, and the small maps of brokers are copied on the first write.
type edit struct {
	img                 *Image
	ownBrokers, ownConf bool
	ownTopics           map[*Topic]bool // the copies that putPartition has made
}

func newEdit(img *Image) *edit {
	next := *img
	next.topics, next.groupConfigs = img.topics.fork(), img.groupConfigs.Fork()
	next.exchanges, next.sources = img.exchanges.Fork(), img.sources.Fork()
	next.epochs, next.tallies = img.epochs.fork(), img.tallies.fork()
	return &edit{img: &next}
}

func (e *edit) apply(index uint64, c Command) (any, error) {
	e.img.Version = index
	return c.apply(e)
}

func (e *edit) putBroker(b *Broker) {
	if !e.ownBrokers {
		e.img.Brokers, e.ownBrokers = maps.Clone(e.img.Brokers), true
	}
	e.img.Brokers[b.ID] = b
}

// putTopic adds or replaces a topic.
func (e *edit) putTopic(t *Topic) {
	old := e.img.topics.put(t)
	e.img.PartitionCount += len(t.Partitions) - len(old.partitions())
	if old == nil {
		e.img.epochs.inherit(t)
	}
}

// newReplica allocates the next replica ID. The broker must be registered.
func (e *edit) newReplica(node int32) Replica {
	r := Replica{Node: node, ID: e.img.NextReplicaID, Incarnation: e.img.Brokers[node].Incarnation}
	e.img.NextReplicaID++
	return r
}

// newPartition creates a partition with its initial replicas.
func (e *edit) newPartition(id int32, nodes []int32) Partition {
	rs := make([]Replica, len(nodes))
	for i, n := range nodes {
		rs[i] = e.newReplica(n)
	}
	return Partition{ID: id, Replicas: rs, Initial: rs, Created: true}
}

// checkNodes validates the brokers of one partition. A drained broker is allowed only if it is listed in the argument
// has.
func (i *Image) checkNodes(nodes []int32, has ...int32) error {
	if len(nodes) == 0 || len(nodes) > HardMaxReplicas {
		return refuse(kerr.InvalidReplicaAssignment, "a partition has 1 to %d replicas, not %d", HardMaxReplicas, len(nodes))
	}
	for k, n := range nodes {
		if i.Brokers[n] == nil {
			return refuse(kerr.InvalidReplicaAssignment, "broker %d is not registered", n)
		}
		if slices.Contains(nodes[:k], n) {
			return refuse(kerr.InvalidReplicaAssignment, "broker %d is named twice for one partition", n)
		}
		if i.Draining(n) && !slices.Contains(has, n) {
			return refuse(kerr.InvalidReplicaAssignment, "broker %d is %s: it gets no new replicas", n, i.Brokers[n].drainState())
		}
	}
	return nil
}

func (i *Image) unknownTopic(id TopicID) error {
	return refuse(kerr.UnknownTopicID, "there is no topic with ID %s", id)
}

func (i *Image) unknownPartition(id TopicID, p int32) error {
	if t := i.TopicByID(id); t != nil {
		return refuse(kerr.UnknownTopicOrPartition, "topic %s has no partition %d", t.Name, p)
	}
	return i.unknownTopic(id)
}

func (c SetClusterID) apply(e *edit) (any, error) {
	switch {
	case c.ClusterID == "" || len(c.ClusterID) > maxStringLength:
		return nil, refuse(kerr.InvalidRequest, "a cluster ID has 1 to %d characters", maxStringLength)
	case e.img.ClusterID != "" && e.img.ClusterID != c.ClusterID:
		return nil, refuse(kerr.InconsistentClusterID, "the cluster ID is %s and cannot become %s", e.img.ClusterID, c.ClusterID)
	}
	e.img.ClusterID = c.ClusterID
	return nil, nil
}

func (c CreateTopic) apply(e *edit) (any, error) {
	if err := e.img.checkNotImporting(c); err != nil {
		return nil, err
	}
	return c.create(e)
}

func (c CreateTopic) create(e *edit) (any, error) {
	img := e.img
	if t := img.TopicByID(c.ID); t != nil && t.Name == c.Name {
		return t, nil // a retry after a lost response
	}
	if err := img.checkNewName(c.Name); err != nil {
		return nil, err
	}
	if c.ID == (TopicID{}) || img.TopicByID(c.ID) != nil {
		return nil, refuse(kerr.InvalidRequest, "topic ID %s is taken", c.ID)
	}
	if err := checkTopicCount(img.TopicCount(), HardMaxTopics); err != nil {
		return nil, err
	}
	if err := img.checkGrowth(c.Name, 0, len(c.Partitions), HardMaxPartitionsPerTopic, HardMaxPartitions); err != nil {
		return nil, err
	}
	for _, nodes := range c.Partitions {
		if err := img.checkNewNodes(nodes); err != nil {
			return nil, err
		}
	}
	if err := checkConfigs(c.Configs); err != nil {
		return nil, err
	}
	if err := CheckRegistryTopic(c.Configs, len(c.Partitions), c.Internal); err != nil {
		return nil, err
	}
	t := &Topic{ID: c.ID, Name: c.Name, Internal: c.Internal, Configs: c.Configs, Partitions: make([]Partition, len(c.Partitions))}
	t.DefaultFactor = c.DefaultFactor && img.Feature(FeatureBalsa) > 0 // older brokers could not decode the flag
	if t.Configs == nil {
		t.Configs = map[string]string{}
	}
	if err := t.declare(img); err != nil {
		return nil, err
	}
	if err := img.checkTeamPartitions(t, len(c.Partitions)); err != nil {
		return nil, err
	}
	if err := img.checkRoom(stockTopics, t.VHost(), amount{1, settingsBytes(t.Configs)}); err != nil {
		return nil, err
	}
	for i, nodes := range c.Partitions {
		t.Partitions[i] = e.newPartition(int32(i), nodes)
	}
	e.putTopic(t)
	return t, nil
}

// checkTopicCount checks that a cluster with so many topics has room for one more.
func checkTopicCount(topics, limit int) error {
	if topics >= limit {
		return refuse(kerr.PolicyViolation, "the cluster has %d topics and queues, the limit is %d (balsa.max.topics)",
			topics, limit)
	}
	return nil
}

// checkPartitionCount checks that a cluster with so many partitions has room for more.
func checkPartitionCount(partitions, more, limit int) error {
	if partitions+more > limit {
		return refuse(kerr.PolicyViolation,
			"the cluster has %s, %d more would exceed the limit of %d (balsa.max.partitions)",
			humanize.Plural(partitions, "partition"), more, limit)
	}
	return nil
}

// checkGrowth checks the limits for adding partitions to a topic. The argument have is the topic's current number of
// partitions, and more is the number to add.
func (i *Image) checkGrowth(name string, have, more, perTopic, perCluster int) error {
	switch {
	case more <= 0:
		return refuse(kerr.InvalidPartitions, "a topic has at least one partition")
	case have+more > perTopic:
		return refuse(kerr.InvalidPartitions,
			"topic %s would have %d partitions, the limit is %d (balsa.max.partitions.per.topic)", name, have+more, perTopic)
	}
	return checkPartitionCount(i.PartitionCount, more, perCluster)
}

func (c DeleteTopic) apply(e *edit) (any, error) {
	t := e.img.TopicByID(c.ID)
	if t == nil {
		return nil, e.img.unknownTopic(c.ID)
	}
	if err := t.CheckDeletion(); err != nil {
		return nil, err
	}
	e.dropTopic(t)
	if e.img.Feature(FeatureBalsa) >= EpochLevel {
		e.img.epochs.remember(t.Name, c.LastEpoch)
	}
	return t, nil
}

// dropTopic removes a topic, and the bindings to it.
func (e *edit) dropTopic(t *Topic) {
	e.img.topics.drop(t)
	e.img.epochs.forget(t.ID)
	e.forgetOwnFactor(t)
	e.endShares(t)
	e.img.PartitionCount -= len(t.Partitions)
	e.unbindTarget(target{topic: t.ID})
}

func (c CreatePartitions) apply(e *edit) (any, error) {
	t := e.img.TopicByID(c.Topic)
	if t == nil {
		return nil, e.img.unknownTopic(c.Topic)
	}
	if c.alreadyApplied(t) {
		return t, nil
	}
	if int(c.From) != len(t.Partitions) {
		return nil, refuse(kerr.InvalidPartitions, "topic %s has %s, not %d: another request changed it", t.Name,
			humanize.Plural(len(t.Partitions), "partition"), c.From)
	}
	if err := CheckRegistryTopic(t.Configs, len(t.Partitions)+len(c.Partitions), t.Internal); err != nil {
		return nil, err
	}
	if err := e.img.checkGrowth(t.Name, len(t.Partitions), len(c.Partitions), HardMaxPartitionsPerTopic, HardMaxPartitions); err != nil {
		return nil, err
	}
	for _, nodes := range c.Partitions {
		if err := e.img.checkNewNodes(nodes); err != nil {
			return nil, err
		}
	}
	if err := e.img.checkTeamPartitions(t, len(c.Partitions)); err != nil {
		return nil, err
	}
	next := *t
	next.Partitions = slices.Grow(slices.Clone(t.Partitions), len(c.Partitions))
	for _, nodes := range c.Partitions {
		next.Partitions = append(next.Partitions, e.newPartition(int32(len(next.Partitions)), nodes))
	}
	e.putTopic(&next)
	return &next, nil
}

// alreadyApplied reports whether this command is a retry of one that has been applied.
func (c CreatePartitions) alreadyApplied(t *Topic) bool {
	if len(c.Partitions) == 0 || c.From < 0 || len(t.Partitions) != int(c.From)+len(c.Partitions) {
		return false
	}
	for i, nodes := range c.Partitions {
		initial := t.Partitions[int(c.From)+i].Initial
		if !slices.EqualFunc(initial, nodes, func(r Replica, n int32) bool { return r.Node == n }) {
			return false
		}
	}
	return true
}

func (c AllocateProducerIDs) apply(e *edit) (any, error) {
	if e.img.NextProducerID > math.MaxInt64-ProducerIDBlock {
		return nil, refuse(kerr.UnknownServerError, "there are no producer ids left")
	}
	ids := ProducerIDs{First: e.img.NextProducerID, Count: ProducerIDBlock}
	e.img.NextProducerID += ProducerIDBlock
	return ids, nil
}

func checkConfigs(m map[string]string) error {
	if len(m) > MaxConfigs {
		return refuse(kerr.InvalidConfig, "%d settings, the limit is %d", len(m), MaxConfigs)
	}
	// Sorted, because the error message must be the same on every broker.
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if k == "" || len(k) > maxStringLength || len(m[k]) > maxConfigLength {
			return refuse(kerr.InvalidConfig, "setting %.100q: the name or the value is empty or too long", k)
		}
	}
	return nil
}

// Altered returns a copy of m with the changes in the map set. A nil value removes its key. If replaceAll is true, keys
// that are not in that map are removed too.
func Altered[V any](m map[string]V, set map[string]*V, replaceAll bool) map[string]V {
	next := map[string]V{}
	if !replaceAll {
		maps.Copy(next, m)
	}
	for k, v := range set {
		if v == nil {
			delete(next, k)
		} else {
			next[k] = *v
		}
	}
	return next
}

// alterConfigs is Altered with a check of the limits.
func alterConfigs(m map[string]string, set map[string]*string, replaceAll bool) (map[string]string, error) {
	next := Altered(m, set, replaceAll)
	return next, checkConfigs(next)
}

// cloneMap is like maps.Clone, but never returns nil.
func cloneMap[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return map[K]V{}
	}
	return maps.Clone(m)
}

func (c SetTopicConfigs) apply(e *edit) (any, error) {
	t := e.img.TopicByID(c.Topic)
	if t == nil {
		return nil, e.img.unknownTopic(c.Topic)
	}
	configs, err := alterConfigs(t.Configs, c.Set, c.ReplaceAll)
	if err == nil {
		err = KeepQueue(t.Configs, configs, c.ReplaceAll)
	}
	if err != nil {
		return nil, err
	}
	c.keepEndpoints(t, configs)
	if err := CheckRegistryTopic(configs, len(t.Partitions), t.Internal); err != nil {
		return nil, err
	}
	more := amount{bytes: settingsBytes(configs) - settingsBytes(t.Configs)}
	if err := e.img.checkRoom(stockTopics, t.VHost(), more); err != nil && settingsBytes(configs) > smallValue {
		return nil, err // A full team can still shorten a retention.
	}
	if !maps.Equal(configs, t.Configs) {
		next := *t
		next.Configs = configs
		e.putTopic(&next)
	}
	return nil, nil
}

func (c SetBrokerConfigs) apply(e *edit) (any, error) {
	if c.Node < -1 {
		return nil, refuse(kerr.InvalidRequest, "there is no broker %d", c.Node)
	}
	if c.Node == -1 {
		configs, err := alterConfigs(e.img.ClusterConfig, c.Set, c.ReplaceAll)
		if err != nil {
			return nil, err
		}
		e.img.ClusterConfig = configs
		return nil, nil
	}
	if e.img.Brokers[c.Node] == nil {
		return nil, e.img.unknownBroker(c.Node)
	}
	configs, err := alterConfigs(e.img.BrokerConfig[c.Node], c.Set, c.ReplaceAll)
	if err != nil {
		return nil, err
	}
	if !e.ownConf {
		e.img.BrokerConfig, e.ownConf = maps.Clone(e.img.BrokerConfig), true
	}
	if len(configs) == 0 {
		delete(e.img.BrokerConfig, c.Node)
	} else {
		e.img.BrokerConfig[c.Node] = configs
	}
	return nil, nil
}
