package meta

// Totals counts the topics and partitions of an image together with those of commands that it does not include yet. It
// is not safe for concurrent use.
type Totals struct {
	img                *Image
	topics, partitions int
	planned            map[string]int // by name, the partitions of the topics that the commands create or enlarge
}

// Totals returns the totals of the image alone.
func (i *Image) Totals() *Totals {
	return &Totals{img: i, topics: i.TopicCount(), partitions: i.PartitionCount, planned: map[string]int{}}
}

// Creates reports whether a command can add to the Totals.
func Creates(c Command) bool {
	switch c.(type) {
	case CreateTopic, CreateMirroredTopic, CreatePartitions:
		return true
	}
	return false
}

// Add counts a command, unless it would exceed the limits for the cluster. A command adds nothing if the image includes
// it already, or if another one creates the same topic or partitions.
func (t *Totals) Add(c Command, limits Policy) error {
	name, count := t.resultOf(c)
	have := max(t.planned[name], len(t.img.Topic(name).partitions()))
	if count <= have {
		return nil
	}

	limits = limits.withDefaults()
	if have == 0 {
		if err := checkTopicCount(t.topics, limits.MaxTopics); err != nil {
			return err
		}
	}
	if err := checkPartitionCount(t.partitions, count-have, limits.MaxPartitions); err != nil {
		return err
	}

	if have == 0 {
		t.topics++
	}
	t.partitions += count - have
	t.planned[name] = count
	return nil
}

// resultOf returns the topic that a command creates or enlarges, and its number of partitions afterwards.
func (t *Totals) resultOf(c Command) (name string, partitions int) {
	switch c := c.(type) {
	case CreateTopic:
		if t.img.Topic(c.Name) == nil {
			return c.Name, len(c.Partitions)
		}
	case CreateMirroredTopic:
		return t.resultOf(c.CreateTopic)
	case CreatePartitions:
		if topic := t.img.TopicByID(c.Topic); topic != nil {
			return topic.Name, int(c.From) + len(c.Partitions)
		}
	}
	return "", 0
}
