package growth

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// addresses are those of one broker.
type addresses struct{ kafkaAddr, httpAddr, rocketAddr string }

// client sends the requests of one goroutine to a broker, by the protocol that each needs.
type client struct {
	t   *testing.T
	ctx context.Context
	addresses

	// width is how many partitions a request for many partitions covers, at most basePartitions.
	width int32

	kafka   *kgo.Client
	admin   *kadm.Client
	channel *rabbit.Channel      // nil until it is needed
	rocket  *rocketmqtest.Client // likewise
}

func newClient(t *testing.T, at addresses) *client {
	// A listing can be as large as the broker's state.
	kafka, err := kgo.NewClient(kgo.SeedBrokers(at.kafkaAddr), kgo.BrokerMaxReadBytes(1<<30),
		kgo.RequestTimeoutOverhead(2*time.Minute))
	testkit.Must(t, err)
	t.Cleanup(kafka.Close)
	return &client{t: t, ctx: t.Context(), addresses: at, kafka: kafka, admin: kadm.NewClient(kafka), width: 1}
}

// rocketMQ sends a request of RocketMQ's protocol. Only the test's own goroutine may call it.
func (c *client) rocketMQ(code wire.Code, body []byte, fields ...wire.Field) error {
	if c.rocket == nil {
		c.rocket = rocketmqtest.Dial(c.t, c.rocketAddr)
	}
	if r := c.rocket.Do(code, body, fields...); r.Code != wire.Success {
		return fmt.Errorf("code %d: %s", r.Code, r.Remark)
	}
	return nil
}

// amqp calls f with a channel in confirm mode. It connects again after a refusal, which closes the channel.
func (c *client) amqp(f func(*rabbit.Channel) error) error {
	if c.channel == nil || c.channel.IsClosed() {
		conn, err := rabbit.Dial("amqp://" + c.kafkaAddr)
		if err != nil {
			return err
		}
		c.t.Cleanup(func() { _ = conn.Close() })
		if c.channel, err = conn.Channel(); err != nil {
			return err
		}
		if err := c.channel.Confirm(false); err != nil {
			return err
		}
	}
	return f(c.channel)
}

// http sends a request whose body, if it is not nil, is encoded as JSON. It copies a successful response to out.
func (c *client) http(method, path string, body any, out io.Writer) error {
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body) // The tests pass only maps of strings.
	}
	req, err := http.NewRequestWithContext(c.ctx, method, "http://"+c.httpAddr+path, strings.NewReader(string(text)))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(api.BrokerHeader, "yes")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode >= http.StatusMultipleChoices {
		reason, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, reason)
	}
	_, err = io.Copy(out, resp.Body)
	return err
}

func (c *client) put(path string, body any) error {
	return c.http(http.MethodPut, path, body, io.Discard)
}

func (c *client) delete(path string) error { return c.http(http.MethodDelete, path, nil, io.Discard) }

// stateFull returns what the status says about the memory, or an error unless it says that the state has filled it.
func (c *client) stateFull() (detail string, err error) {
	var body strings.Builder
	if err := c.http(http.MethodGet, "/v1/holdups", nil, &body); err != nil {
		return "", err
	}
	var all []api.Holdups
	if err := json.Unmarshal([]byte(body.String()), &all); err != nil {
		return "", err
	}
	for _, h := range all {
		if h.Reason == "state_full" && h.Detail != "" {
			return h.Detail, nil
		}
	}
	return "", fmt.Errorf("the holdups are %s, want state_full with what takes the memory", body.String())
}

// listings are the answers of the HTTP port that grow with the stored state.
var listings = []string{
	"/metrics", "/metrics/kafka", "/v1/cluster", "/v1/traffic", "/api/overview", "/api/queues", "/api/exchanges",
	"/api/bindings", "/api/policies", "/api/vhosts", "/api/users", "/api/permissions", "/api/global-parameters",
	"/api/definitions", "/api/topic-permissions", "/api/operator-policies", "/api/vhost-limits", "/api/user-limits",
	"/api/users/without-permissions", "/api/queue-totals", "/registry/subjects", "/registry/schemas", "/v1/metadata",
	"/v1/zeromq/keys", "/v1/rocketmq/groups",
}

// listAll runs every listing. One may refuse to be so long, if it says how to ask for less.
func (c *client) listAll() {
	check := func(what string, err error) {
		if err != nil && !strings.Contains(err.Error(), "narrow them") {
			c.t.Fatalf("listing %s returned %v, want the list", what, err)
		}
	}
	for _, path := range listings {
		check(path, c.http(http.MethodGet, path, nil, io.Discard))
	}

	_, err := c.admin.ListEndOffsets(c.ctx)
	check("the end offsets", err)
	_, err = c.admin.ListStartOffsets(c.ctx)
	check("the start offsets", err)
	_, err = c.admin.DescribeAllLogDirs(c.ctx, nil)
	check("the log directories", err)
	_, err = c.admin.ListGroups(c.ctx)
	check("the groups", err)
	_, err = c.admin.ListTransactions(c.ctx, nil, nil)
	check("the transactions", err)
	_, err = c.admin.DescribeClientQuotas(c.ctx, false, nil)
	check("the quotas", err)
	_, err = c.admin.DescribeUserSCRAMs(c.ctx)
	check("the users", err)
	_, err = c.admin.DescribeACLs(c.ctx, everyACL())
	check("the ACLs", err)
	_, err = kmsg.NewPtrListConfigResourcesRequest().RequestWith(c.ctx, c.kafka)
	check("the resources with settings", err)

	for _, code := range []wire.Code{wire.GetAllTopics, wire.GetAllTopicConfigs, wire.GetSubscriptionGroups} {
		check(fmt.Sprint("RocketMQ's ", code), c.rocketMQ(code, nil))
	}
}
