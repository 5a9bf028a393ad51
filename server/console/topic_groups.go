package console

import "github.com/balsa-broker/balsa/client/operations"

// TopicGroups is one page of the groups that read a topic.
type TopicGroups struct {
	Partial
	Paging
	Topic  string                  `json:"topic"`
	Queue  *operations.TopicQueue  `json:"queue,omitempty"` // the queue or stream that the topic stores
	Groups []operations.TopicGroup `json:"groups"`
}

var topicGroupSorting = sorting[operations.TopicGroup]{
	descending("lag", func(g operations.TopicGroup) int64 { return orZero(g.Lag) }),
	ascending("name", func(g operations.TopicGroup) string { return g.Group }),
	ascending("state", func(g operations.TopicGroup) string { return g.State }),
	descending("members", func(g operations.TopicGroup) int { return g.Members }),
}

func readTopicGroups(v *visit) (*TopicGroups, error) {
	out := &TopicGroups{Topic: v.query.Get("topic")}
	if _, err := v.topicOf(out.Topic); err != nil {
		return nil, err
	}
	queues, err := operations.QueuesOfTopics(v.ctx, v.adm, out.Topic)
	out.note(err)
	out.Queue = queues[out.Topic]
	all, err := operations.GroupsOfTopic(v.ctx, v.adm, out.Topic)
	out.note(err)
	topicGroupSorting.apply(v, all)
	out.Groups, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}
