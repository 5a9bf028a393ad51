package growth

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// These tests take seconds, because they only tell a broker that its memory is short. See full_test.go for the real
// thing.

// settings make a broker store ACLs although its clients are anonymous, and create the topics that they name.
var settings = map[string]string{
	"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
	"auto.create.topics.enable": "true",
}

// with returns the settings of a broker with ports for HTTP and RocketMQ, and more of them.
func with(more map[string]string) map[string]string {
	all := map[string]string{
		"balsa.http.listen": "127.0.0.1:0", "balsa.rocketmq.listen": "127.0.0.1:0", "balsa.rocketmq.gateway.port": "0",
	}
	maps.Copy(all, more)
	return all
}

func connect(t *testing.T, b *servertest.Broker) *client {
	return newClient(t, addresses{b.KafkaAddress(), b.HTTPAddress(), b.RocketMQAddress()})
}

// measure reports collections that find a share of the broker's memory in use.
func measure(b *servertest.Broker, percent int64) {
	budget := b.Services().Node.Memory()
	for cycle := range uint64(3) {
		budget.Observe(memory.Measurement{Cycle: cycle + 1, Live: budget.Heap() / 100 * percent})
	}
}

// namesTheCause reports whether an error is a refusal for lack of memory, as far as the protocol can say so.
func (k creator) namesTheCause(err error) bool {
	if k.codeOnly {
		return errors.Is(err, kerr.PolicyViolation)
	}
	return err != nil && strings.Contains(err.Error(), memory.ErrShort.Error())
}

func nameOf(kind Kind, n int) string { return fmt.Sprintf("%s-%d", kind, n) }

func TestShortMemoryRefusesOnlyNewState(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, with(settings))
	c := connect(t, b)
	testkit.Must(t, c.prepare())
	kinds := slices.Sorted(maps.Keys(creators))
	for _, kind := range kinds {
		for n := range max(creators[kind].free, 1) {
			if err := creators[kind].create(c, nameOf(kind, n)); err != nil {
				t.Fatalf("with ample memory, creating %s returned %v", kind, err)
			}
		}
	}

	requests := slices.Sorted(maps.Keys(others))
	for n, request := range requests {
		if err := others[request].create(c, nameOf("other", n)); err != nil {
			t.Errorf("with ample memory, %s returned %v", request, err)
		}
	}

	measure(b, 50)
	testkit.Until(t, "the status names what takes the memory", func() bool {
		_, err := c.stateFull()
		return err == nil
	})
	c = connect(t, b)
	c.listAll()
	for n, request := range requests {
		if err := others[request].create(c, nameOf("refused", n)); !others[request].namesTheCause(err) {
			t.Errorf("%s returned %v, want a refusal for lack of memory", request, err)
		}
	}
	for _, kind := range kinds {
		k := creators[kind]
		if err := k.create(c, nameOf(kind, -1)); !k.namesTheCause(err) {
			t.Errorf("creating more %s returned %v, want a refusal for lack of memory", kind, err)
		}
		if k.repeats {
			if err := k.create(c, nameOf(kind, 0)); err != nil {
				t.Errorf("repeating the request for existing %s returned %v, want success", kind, err)
			}
		}
		if k.remove != nil {
			if err := k.remove(c, nameOf(kind, 0)); err != nil {
				t.Errorf("removing %s returned %v, want success", kind, err)
			}
		}
	}

	measure(b, 10)
	for _, kind := range kinds {
		if err := creators[kind].create(c, nameOf(kind, -1)); err != nil {
			t.Errorf("after memory was freed, creating %s returned %v, want success", kind, err)
		}
	}
}

func TestShortMemoryOfAnotherBrokerRefusesMetadata(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string { return nil })
	c := connect(t, brokers[0])
	exchanges := creators[Exchanges]
	testkit.Until(t, "exchanges can be declared", func() bool { return exchanges.create(c, "old") == nil })
	testkit.Until(t, "the topic is created", func() bool {
		_, errs := brokers[0].Services().Node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
			Name: baseTopic, Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1}},
		}}, false)
		return errs[0] == nil || errors.Is(errs[0], meta.ErrTopicExists)
	})

	measure(brokers[2], 50)
	testkit.Until(t, "broker 1 has the report", func() bool { return brokers[0].Services().Node.CheckRoom() != nil })
	if err := exchanges.create(c, "new"); !exchanges.namesTheCause(err) || !strings.Contains(err.Error(), "broker 3") {
		t.Errorf("declaring an exchange on broker 1 returned %v, want a refusal that names broker 3", err)
	}
	testkit.Must(t, exchanges.remove(c, "old"))

	// A replica can still move, but not to that broker.
	moveTo := func(broker int32) error {
		results, err := c.admin.AlterPartitionAssignments(c.ctx,
			kadm.AlterPartitionAssignmentsReq{baseTopic: {0: {broker}}})
		return cmp.Or(err, refusal(results[baseTopic][0].Err, results[baseTopic][0].ErrMessage))
	}
	if err := moveTo(3); !exchanges.namesTheCause(err) {
		t.Errorf("moving a replica to broker 3 returned %v, want a refusal for lack of memory", err)
	}
	testkit.Must(t, moveTo(2))
}
