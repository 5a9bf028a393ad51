//go:build integration

package integration

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

func expectForcedClose(t *testing.T, c *amqpclient.Client) {
	t.Helper()
	select {
	case <-c.Ended():
	case <-deadline(t, time.Minute).Done():
		t.Fatal("the connection stays open")
	}
	if e, ok := errors.AsType[*amqpclient.Error](c.Err()); !ok || e.Code != wire.ConnectionForced {
		t.Errorf("the connection ended with %v, want CONNECTION_FORCED", c.Err())
	}
}

func httpStatus(ctx context.Context, n *harness.Node, path string) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr+path, nil)
	if err != nil {
		return 0, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}

// Two of three brokers fall silent. The third cannot know whether its ACLs and bindings are current, so it serves no protocol by them.
func TestIsolatedBrokerSendsItsClientsAway(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true",
	}})
	n := c.Nodes[0]
	idle, err := c.DialAMQP(deadline(t, time.Minute), n, amqpclient.Options{})
	testkit.Must(t, err)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr), kgo.RequestRetries(0))
	testkit.Must(t, err)
	defer kafka.Close()

	testkit.Must(t, errors.Join(c.Nodes[1].Pause(), c.Nodes[2].Pause()))
	expectForcedClose(t, idle)
	if _, err := c.DialAMQP(deadline(t, time.Minute), n, amqpclient.Options{}); err == nil {
		t.Error("a new AMQP connection is accepted")
	}
	if err := kafka.Ping(deadline(t, time.Minute)); err == nil {
		t.Error("a Kafka request is served")
	}
	for path, want := range map[string]int{"/readyz": 503, "/api/queues": 503, "/healthz": 200, "/metrics": 200} {
		if got, err := httpStatus(deadline(t, time.Minute), n, path); got != want {
			t.Errorf("%s: %d, want %d: %v", path, got, want, err)
		}
	}

	testkit.Must(t, errors.Join(c.Nodes[1].Resume(), c.Nodes[2].Resume()))
	until(t, "the broker serves again", func(ctx context.Context) error {
		again, err := c.DialAMQP(ctx, n, amqpclient.Options{})
		if err != nil {
			return err
		}
		return errors.Join(again.Close(ctx), kafka.Ping(ctx))
	})
}

// A client of another broker can take over the exclusive queue of a paused one. The former owner's connection is closed
// when its broker resumes.
func TestConnectionEndsWithItsLostExclusiveQueue(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	paused, other := c.Nodes[0], c.Nodes[1]
	owner, err := c.DialAMQP(deadline(t, time.Minute), paused, amqpclient.Options{})
	testkit.Must(t, err)
	_, err = amqpclient.Call[*wire.QueueDeclareOk](deadline(t, time.Minute), owner,
		&wire.QueueDeclare{Queue: "mine", Exclusive: true})
	testkit.Must(t, err)
	testkit.Must(t, paused.Pause())
	until(t, "another client owns the queue", func(ctx context.Context) error {
		next, err := c.DialAMQP(ctx, other, amqpclient.Options{})
		if err != nil {
			return err
		}
		defer next.Close(ctx)
		_, err = amqpclient.Call[*wire.QueueDeclareOk](ctx, next, &wire.QueueDeclare{Queue: "mine", Exclusive: true})
		return err
	})
	testkit.Must(t, paused.Resume())
	expectForcedClose(t, owner)
}
