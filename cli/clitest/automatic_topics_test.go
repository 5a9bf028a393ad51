package clitest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// askFor requests the metadata of a topic as a producer does, and returns the topic's error.
func (c commands) askFor(topic string) error {
	c.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(c.t.Context(), c.client())
	testkit.Must(c.t, err)
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func TestDeletedTopicDoesNotReturnInAnotherShape(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	for i, test := range []struct {
		shape string
		want  error
	}{
		{"-p 6", kerr.UnknownTopicOrPartition},
		{"-p 1 -c cleanup.policy=compact", kerr.UnknownTopicOrPartition},
		{"-p 1", nil},
	} {
		name := fmt.Sprint("topic", i)
		c.must("topic create " + name + " " + test.shape)
		c.must("topic delete --yes " + name)
		if err := c.askFor(name); !errors.Is(err, test.want) {
			t.Errorf("after the deletion of a topic with %s, a producer gets %v, want %v", test.shape, err, test.want)
		}
	}

	// An explicit creation works, and only the last deletion counts.
	c.must("topic create topic0 -p 1")
	c.must("topic delete --yes topic0")
	testkit.Must(t, c.askFor("topic0"))
}

func TestUnusedAutomaticTopicGivesWayToAQueue(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	for _, name := range []string{"jobs", "written", "changed"} {
		testkit.Must(t, c.askFor(name))
	}
	c.produce("written", 0, 1)
	c.must("topic alter changed -c retention.ms=1d")
	c.must("topic create explicit")

	c.must("queue declare jobs", "jobs: declared")
	c.feed("publish --queue jobs", "a\n")
	c.must("get jobs --ack", "a")
	for _, name := range []string{"written", "changed", "explicit"} {
		c.fails("queue declare "+name, 1, "is already the Kafka topic")
	}
}

// A first record races with the declaration. Whichever wins, an acknowledged record is stored under that name.
func TestDeclarationLosesNoFirstRecord(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	for i := range 20 {
		name := fmt.Sprint("race", i)
		testkit.Must(t, c.askFor(name))
		producer := c.client(kgo.DefaultProduceTopic(name), kgo.RecordRetries(1), kgo.DisableIdempotentWrite())
		acknowledged := make(chan error, 1)
		go func() { acknowledged <- producer.ProduceSync(t.Context(), kgo.StringRecord("first")).FirstErr() }()
		c.run("queue declare " + name)
		if <-acknowledged != nil {
			continue
		}
		if out := c.must("consume " + name); !strings.Contains(out, "first") {
			t.Fatalf("%s has %q after a declaration, want the acknowledged record", name, out)
		}
	}
}
