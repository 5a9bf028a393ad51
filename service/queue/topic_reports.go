package queue

import "github.com/balsa-broker/balsa/cluster/meta"

// TopicReports returns the state of the partitions of one queue that this broker leads. It wakes none of them.
func (s *Service) TopicReports(t *meta.Topic) (reports []Report) {
	for i := range t.Partitions {
		if r, leads := s.Report(meta.PartitionKey{Topic: t.ID, Partition: t.Partitions[i].ID}); leads {
			reports = append(reports, r)
		}
	}
	return reports
}
