package meta

import "testing"

func TestPoliciesSpareOnlyRocketMQsQueuesInATeam(t *testing.T) {
	spared := map[*Topic]bool{
		{Queue: &Queue{Name: "%RETRY%group", Stream: true}}: true,
		{Queue: &Queue{Name: "%DELAY%%RETRY%group"}}:        true,
		{Queue: &Queue{Name: "%DLQ%group"}}:                 true,
		{Queue: &Queue{Name: "%DELAY%orders"}}:              true,

		// AMQP clients may have had these before there were teams.
		{Queue: &Queue{Name: "%RETRY%jobs"}}:   false,
		{Queue: &Queue{Name: "%DLQ%jobs"}}:     false,
		{Queue: &Queue{Name: "%DELAY%clicks"}}: false,
		{Queue: &Queue{Name: "a%b", Stream: true}, Configs: map[string]string{"cleanup.policy": "delete"}}: false,
	}
	topics := []*Topic{{ID: TopicID{1}, Name: "@shop@orders"}, {ID: TopicID{2}, Name: "shop.clicks"}}
	for topic := range spared {
		topic.ID = TopicID{byte(len(topics) + 1)}
		topic.Name = topic.ID.String()
		topic.Queue.VHost = "shop"
		topics = append(topics, topic)
	}

	img := NewImage().WithTopics(topics...)
	for topic, want := range spared {
		if got := img.servesRocketMQ(topic); got != want {
			t.Errorf("policies for all queues spare %s: %v, want %v", topic.Queue.Name, got, want)
		}
	}
}
