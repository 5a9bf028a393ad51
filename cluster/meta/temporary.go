package meta

// Temporary reports whether a topic is a queue that belongs to one process of one broker: an exclusive queue, or one that is not durable. Its
// only replica stays on that broker, and it is deleted when the process ends.
func (t *Topic) Temporary() bool { return t != nil && t.Queue != nil && t.Queue.Run != 0 }

// TemporaryOn returns the temporary queues that have a replica on a broker.
func (i *Image) TemporaryOn(node int32) (ids []TopicID) {
	for _, t := range i.Queues {
		if !t.Temporary() {
			continue
		}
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
