package meta

import (
	"iter"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// topicTable holds the topics of an image, with the indexes and counts that spare a change from visiting all of them.
// Only the methods put, replacePartition and drop write to it.
type topicTable struct {
	byName    persistent.Sorted[*Topic]
	byID      persistent.Map[TopicID, *Topic]
	queues    persistent.Map[QueueName, *Topic] // the topics whose Queue field is set
	temporary persistent.Sorted[*Topic]         // the temporary queues, by topic name
	dotted    persistent.Sorted[string]         // the names that contain a dot, by their folded form; see collision
	inVHost   persistent.Sorted[int]            // the number of queues in each virtual host
	onBroker  persistent.Map[int32, ReplicaCounts]
	journal   persistent.Journal[TopicID]
	// partitionsIn has the number of partitions in each virtual host, without those of internal topics.
	partitionsIn persistent.Sorted[int]
	tally        tally
	// defaultFactors counts the partitions of topics with DefaultFactor by their number of replicas.
	defaultFactors [HardMaxReplicas + 1]int
}

// maxJournal is how many changes of its topics, or of the bindings of an exchange, an image remembers. A reader that
// has skipped more changes must compare everything.
const maxJournal = 4096

// ReplicaCounts counts the replicas on one broker.
type ReplicaCounts struct {
	Replicas int // listed in Partition.Replicas
	Leaders  int // listed there first, as the preferred leader
	Removing int // listed in Partition.Removing
}

func (s *topicTable) fork() topicTable {
	return topicTable{
		byName: s.byName.Fork(), byID: s.byID.Fork(), queues: s.queues.Fork(), temporary: s.temporary.Fork(),
		dotted: s.dotted.Fork(), inVHost: s.inVHost.Fork(), onBroker: s.onBroker.Fork(), journal: s.journal,
		partitionsIn: s.partitionsIn.Fork(), tally: s.tally.fork(), defaultFactors: s.defaultFactors,
	}
}

// put adds or replaces a topic. The name and the declaration of a topic never change.
func (s *topicTable) put(t *Topic) (old *Topic) {
	if rules := config.SchemaRulesOf(t.Configs); rules != t.Schema { // a topic that is shared already has them
		t.Schema = rules
	}
	old = s.byID.Get(t.ID)
	s.byName.Set(t.Name, t)
	s.byID.Set(t.ID, t)
	if t.Queue != nil {
		s.queues.Set(t.Queue.Key(), t)
	}
	if t.Temporary() {
		s.temporary.Set(t.Name, t)
	}
	if old == nil && folded(t.Name) != t.Name {
		s.dotted.Set(folded(t.Name), t.Name)
	}
	s.record(TopicChange{old, t})
	return old
}

// replacePartition changes a topic in place. The topic must have been put since the table was forked, with its own copy
// of the partitions.
func (s *topicTable) replacePartition(t *Topic, p Partition) {
	s.countReplicas(t, &t.Partitions[p.ID], -1)
	s.countReplicas(t, &p, +1)
	t.Partitions[p.ID] = p
}

// drop removes a topic that is in the table.
func (s *topicTable) drop(t *Topic) {
	s.byName.Delete(t.Name)
	s.byID.Delete(t.ID)
	if t.Queue != nil {
		s.queues.Delete(t.Queue.Key())
	}
	if t.Temporary() {
		s.temporary.Delete(t.Name)
	}
	if folded(t.Name) != t.Name {
		s.dotted.Delete(folded(t.Name))
	}
	s.record(TopicChange{Old: t})
}

// record updates the journal and the counts.
func (s *topicTable) record(c TopicChange) {
	s.journal = s.journal.With(c.ID(), maxJournal)
	s.countQueue(c.Old, -1)
	s.countQueue(c.New, +1)
	s.countSettings(c.Old, -1)
	s.countSettings(c.New, +1)
	if len(c.Old.partitions()) != len(c.New.partitions()) {
		s.countPartitions(c.Old, -1)
		s.countPartitions(c.New, +1)
	}
	steps := []TopicChange{c}
	if c.Old != nil && c.New != nil && c.Old.DefaultFactor != c.New.DefaultFactor {
		steps = []TopicChange{{Old: c.Old}, {New: c.New}} // this affects the unchanged partitions too
	}
	for _, step := range steps {
		for old, next := range step.Partitions() {
			s.countReplicas(step.Old, old, -1)
			s.countReplicas(step.New, next, +1)
		}
	}
}

func (s *topicTable) countQueue(t *Topic, by int) {
	if t == nil || t.Queue == nil {
		return
	}
	vhost := t.Queue.VHost
	if n := s.inVHost.Get(vhost) + by; n > 0 {
		s.inVHost.Set(vhost, n)
	} else {
		s.inVHost.Delete(vhost)
	}
}

func (s *topicTable) countReplicas(t *Topic, p *Partition, by int) {
	if p == nil {
		return
	}
	if t.DefaultFactor {
		s.defaultFactors[min(len(p.Replicas), HardMaxReplicas)] += by
	}
	for k, r := range p.Replicas {
		counts := s.onBroker.Get(r.Node)
		counts.Replicas += by
		if k == 0 {
			counts.Leaders += by
		}
		s.onBroker.Set(r.Node, counts)
	}
	for _, r := range p.Removing {
		counts := s.onBroker.Get(r.Node)
		counts.Removing += by
		s.onBroker.Set(r.Node, counts)
	}
}

// Topic returns the topic with a name, or nil.
func (i *Image) Topic(name string) *Topic { return i.topics.byName.Get(name) }

// TopicByID returns the topic with an ID, or nil.
func (i *Image) TopicByID(id TopicID) *Topic { return i.topics.byID.Get(id) }

// TopicCount is the number of topics, including those of queues.
func (i *Image) TopicCount() int { return i.topics.byName.Len() }

// Topics yields all topics in the order of their names. Code that runs after each change should use TopicChanges.
func (i *Image) Topics() iter.Seq[*Topic] { return i.topics.byName.Values() }

// TopicsFrom is like Topics, but skips the names that sort before first.
func (i *Image) TopicsFrom(first string) iter.Seq[*Topic] { return i.topics.byName.From(first) }

// TopicNames returns the sorted names of all topics.
func (i *Image) TopicNames() []string {
	names := make([]string, 0, i.TopicCount())
	for name := range i.topics.byName.All() {
		names = append(names, name)
	}
	return names
}

// DeclaredQueue returns the topic of a declared queue or stream, or nil. Unlike Queue, it never returns a plain topic.
func (i *Image) DeclaredQueue(name QueueName) *Topic { return i.topics.queues.Get(name) }

// QueueCount is the number of declared queues and streams.
func (i *Image) QueueCount() int { return i.topics.queues.Len() }

// QueueCountIn is the number of declared queues and streams in a virtual host.
func (i *Image) QueueCountIn(vhost string) int { return i.topics.inVHost.Get(vhost) }

// Queues yields the topics of the declared queues and streams, in the order of the topics' names.
func (i *Image) Queues() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		if i.QueueCount() == 0 {
			return
		}
		for t := range i.Topics() {
			if t.Queue != nil && !yield(t) {
				return
			}
		}
	}
}

// TemporaryQueues is like Queues, but visits only the temporary queues.
func (i *Image) TemporaryQueues() iter.Seq[*Topic] { return i.topics.temporary.Values() }

// ReplicaCounts counts the replicas on a broker in constant time.
func (i *Image) ReplicaCounts(node int32) ReplicaCounts { return i.topics.onBroker.Get(node) }

// WithTopics returns a copy of the image with more topics, which replace those with the same name or ID. It validates
// nothing and keeps the version. It is meant for tests and previews.
func (i *Image) WithTopics(topics ...*Topic) *Image {
	e := newEdit(i)
	for _, t := range topics {
		if old := e.img.Topic(t.Name); old != nil && old.ID != t.ID {
			e.dropTopic(old)
		}
		if old := e.img.TopicByID(t.ID); old != nil && old.Name != t.Name {
			e.dropTopic(old)
		}
		e.putTopic(t)
	}
	return e.img
}

// WithoutTopics is the counterpart of WithTopics.
func (i *Image) WithoutTopics(ids ...TopicID) *Image {
	e := newEdit(i)
	for _, id := range ids {
		if t := e.img.TopicByID(id); t != nil {
			e.dropTopic(t)
		}
	}
	return e.img
}
