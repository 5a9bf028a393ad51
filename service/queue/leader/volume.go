package leader

import "github.com/balsa-broker/balsa/cluster/meta"

// CountDelivered adds to a topic's Volume the bytes that a front end has read from the log by itself.
func (s *Leaders) CountDelivered(topic meta.TopicID, bytes int) { s.volumes.delivered(topic, bytes) }
