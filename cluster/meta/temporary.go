package meta

// Temporary reports whether a topic is a queue that belongs to one process of one broker: an exclusive queue, or one that is not durable. Its
// only replica stays on that broker, and it is deleted when the process ends.
func (t *Topic) Temporary() bool { return t != nil && t.Queue != nil && t.Queue.Run != 0 }

// InMemory reports whether a topic is a temporary queue whose partitions have no Raft group and no directory. Their
// leader is the process that declared the queue, so there is no election and no announcement.
func (t *Topic) InMemory() bool { return t.Temporary() && t.Queue.InMemory }

// TemporaryOn returns the temporary queues that have a replica on a broker.
func (i *Image) TemporaryOn(node int32) (ids []TopicID) {
	for t := range i.TemporaryQueues() {
		for p := range t.Partitions {
			if _, ok := t.Partitions[p].OnNode(node); ok {
				ids = append(ids, t.ID)
				break
			}
		}
	}
	return ids
}

// PlacesOnDrained reports whether a new partition may have a replica on a drained broker. Older brokers refuse such a command.
func (i *Image) PlacesOnDrained() bool { return i.Feature(FeatureBalsa) >= TrustLevel }

// checkNewNodes checks the brokers of a new partition. If the cluster allows it, drained brokers are accepted, because
// the placement has already decided that they are needed.
func (i *Image) checkNewNodes(nodes []int32) error {
	if i.PlacesOnDrained() {
		return i.checkNodes(nodes, nodes...)
	}
	return i.checkNodes(nodes)
}

// MaxDeletedTopics bounds the topics of one DeleteTopics.
const MaxDeletedTopics = 50_000

// DeleteTopics deletes several topics, such as the temporary queues of a connection or of a broker. It ignores topics
// that do not exist. It needs LightLevel.
type DeleteTopics struct{ IDs []TopicID }

// DeletedTopics returns the topics that the command deletes.
func (c DeleteTopics) DeletedTopics() []TopicID { return c.IDs }

func (DeleteTopics) kind() kind { return kindDeleteTopics }

func (c DeleteTopics) encode(w *writer) { writeList(w, c.IDs, w.topicID) }

func (r *reader) deleteTopics() DeleteTopics {
	return DeleteTopics{IDs: readListOrNil(r, len(TopicID{}), r.topicID)}
}

func (c DeleteTopics) apply(e *edit) (any, error) {
	if err := e.img.NeedsLevel(LightLevel, "commands that delete several topics"); err != nil {
		return nil, err
	}
	for _, id := range c.IDs {
		if t := e.img.TopicByID(id); t != nil {
			e.dropTopic(t)
		}
	}
	return nil, nil
}
