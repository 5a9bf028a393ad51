package kubernetes

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A single broker is down while pods are added. They must wait for it, and then hold copies of its data.
func TestAddedPodsNeverFormASecondCluster(t *testing.T) {
	for name, c := range map[string]struct{ values, waiting string }{
		"three":  {"replicaCount=3", "2 of 3 brokers"},
		"four":   {"replicaCount=4", "3 of 4 brokers"},
		"pinned": {"replicaCount=3,initialReplicaCount=1", "1 of 2 brokers"}, // the same as `kubectl scale`
	} {
		t.Run(name, func(t *testing.T) { withPods(t, func(p pods) { grow(t, p, c.values, c.waiting) }) })
	}
}

func grow(t *testing.T, p pods, values, waiting string) {
	const direct = `external: {enabled: true, allowAnonymous: true, type: None, host: "10.244.0.{id}",
  protocols: [kafka], ports: {kafka: 9094}}
config: {balsa.create.topics: [orders], auto.create.topics.enable: false}`
	one, more := render(t, direct, "--set=replicaCount=1"), render(t, direct, "--set="+values)
	first := podIP(1) + ":9094"
	command := program{balsa(t), []string{"BALSA_BROKERS=" + first}}
	kill := p.start(one, 1)
	p.awaitReady(one)
	command.must(t, "tea\n", "produce", "orders")
	kill()

	for id := 2; id <= int(*more.set.Spec.Replicas); id++ {
		p.start(more, id)
	}
	testkit.UntilOK(t, "the new pods wait", func() error {
		if err := p.probe(more, 2); !strings.Contains(fmt.Sprint(err), waiting) {
			return fmt.Errorf("the probe returns %v", err)
		}
		return nil
	})
	kill = p.start(more, 1)
	p.awaitReady(more)
	client, err := kgo.NewClient(kgo.SeedBrokers(first))
	testkit.Must(t, err)
	defer client.Close()
	testkit.Until(t, "the topic has three replicas", func() bool {
		request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
		r, err := request.RequestWith(t.Context(), client)
		return err == nil && len(r.Topics[0].Partitions) > 0 && len(r.Topics[0].Partitions[0].ISR) == 3
	})
	command.must(t, "", "cluster", "status", "--check", "--wait", "--timeout=1m")

	// The first broker must not bootstrap again after it has lost its volume.
	kill()
	testkit.Must(t, os.RemoveAll(p.volume(1)))
	p.start(more, 1)
	p.awaitReady(more)
	contains(t, command.must(t, "", "consume", "orders"), "tea")
}
