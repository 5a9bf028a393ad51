package cluster

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Topics of one request are placed beside each other and led on all brokers when it returns.
func TestTopicsOfOneRequest(t *testing.T) { testbed.Simulate(t, testTopicsOfOneRequest) }

func testTopicsOfOneRequest(t *testing.T) {
	nodes, _ := testCluster(t)
	specs := []admin.TopicSpec{
		{Name: "twice", Partitions: 1, ReplicationFactor: 1},
		{Name: "twice", Partitions: 1, ReplicationFactor: 1},
	}
	for i := range 9 {
		specs = append(specs, admin.TopicSpec{Name: fmt.Sprint("topic-", i), Partitions: 1, ReplicationFactor: 3})
	}
	var topics []*meta.Topic
	accepted(t, func() error {
		var errs []error
		topics, errs = nodes[0].Admin.CreateTopics(ctxFor(t), specs, false)
		if errs[0] == nil && !errors.Is(errs[1], meta.ErrTopicExists) {
			t.Fatalf("the second of two topics with one name: %v", errs[1])
		}
		return errors.Join(append(errs[2:], errs[0])...)
	})
	leads := map[int32]int{}
	for _, topic := range topics[2:] {
		leads[topic.Partitions[0].Replicas[0].Node]++
		testkit.Until(t, topic.Name+" is led", func() bool { return led(topic, nodes...) }) // a broker that is silent for two seconds is skipped
	}
	for _, n := range nodes {
		if leads[n.self] < 2 || leads[n.self] > 4 { // one has the topic with one replica, too
			t.Errorf("preferred leaders of nine topics: %v", leads)
		}
	}

	// A broker tells another how many leaders of each topic it knows.
	unknown := &meta.Topic{ID: meta.TopicID{1}, Partitions: make([]meta.Partition, 1)}
	var question, want []byte
	for _, topic := range []*meta.Topic{topics[2], unknown, topics[3], topics[4]} {
		partitions := byte(len(topic.Partitions))
		question = append(append(question, topic.ID[:]...), partitions)
		if topic == unknown {
			partitions = 0
		}
		want = append(want, partitions)
	}
	if got, err := nodes[1].locator.AnswerConfirm(question); err != nil || !slices.Equal(got, want) {
		t.Errorf("a request for the known leaders returned %v and %v, want %v", got, err, want)
	}
}
