package server_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

func apiOf(client *kgo.Client) api.Client { return operations.NewClient(client).API() }

func (c company) tryLimit(by *kgo.Client, team, name string, value int64) error {
	limit, err := operations.TeamLimitNamed(name)
	testkit.Must(c.t, err)
	return limit.Set(c.context(), apiOf(by), team, &value, false)
}

func (c company) limit(team, name string, value int64) {
	c.t.Helper()
	testkit.Must(c.t, c.tryLimit(c.operator(), team, name, value))
}

func (c company) usageOf(team string) api.VHostUsage {
	c.t.Helper()
	report, err := apiOf(c.operator()).Usage(c.context(), api.UsageQuery{VHost: team})
	testkit.Must(c.t, err)
	return report.VHosts[0]
}

// await repeats a step until it succeeds.
func (c company) await(what string, step func() error) {
	c.t.Helper()
	for ctx := c.context(); ; {
		err := step()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			c.t.Fatalf("waiting until %s: %v", what, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// publishUntilRefused returns how many messages were confirmed, and why the channel was closed.
func (c company) publishUntilRefused(ch *amqp.Channel, queue string, size int) (confirmed int, _ *amqp.Error) {
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	testkit.Must(c.t, ch.Confirm(false))
	for ctx := c.context(); ctx.Err() == nil; confirmed++ {
		m := amqp.Publishing{Body: make([]byte, size)}
		if sent, err := ch.PublishWithDeferredConfirm("", queue, false, false, m); err != nil || !sent.Wait() {
			return confirmed, <-closed
		}
	}
	c.t.Fatalf("%d messages were confirmed, and none was refused", confirmed)
	return 0, nil
}

// throttleHook is set once a response has had a throttle time.
type throttleHook struct{ atomic.Bool }

func (h *throttleHook) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { h.Store(true) }

func TestAFullTeamIsRefusedAndLosesNothing(t *testing.T) {
	t.Parallel()
	const limit, size = 2 << 20, 50_000
	frequentRetention := func(settings map[string]string) { settings["log.retention.check.interval.ms"] = "200" }
	c := startCompanyWith(t, frequentRetention, "shop", "bank")
	c.limit("shop", "storage", limit)
	if c.tryLimit(c.as("shop-lead"), "shop", "storage", 1<<40) == nil {
		t.Error("a team's administrator raised its limit, want a refusal")
	}
	c.fill(c.as("shop-lead"), "orders", "first")

	// AMQP 0-9-1 closes only the publisher's channel.
	conn, err := amqp.Dial("amqp://shop-lead:secret@" + c.logins)
	testkit.Must(t, err)
	defer func() { _ = conn.Close() }()
	publisher, err := conn.Channel()
	testkit.Must(t, err)
	_, err = publisher.QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(t, err)
	confirmed, closed := c.publishUntilRefused(publisher, "jobs", size)
	if closed == nil || closed.Code != amqp.ContentTooLarge || !strings.Contains(closed.Reason, meta.MaxStorageLimit) {
		t.Errorf("the publisher's channel ended with %v, want code 311 and the name of the limit", closed)
	}
	if stored := c.usageOf("shop").Now.StoredBytes; stored > limit || stored < limit*9/10 {
		t.Errorf("the team stopped at %d bytes, want within a tenth below %d", stored, limit)
	}

	// The other protocols get their own retriable errors.
	large := &kgo.Record{Topic: "orders", Value: make([]byte, 2*size)}
	plain := kgo.ProducerBatchCompression(kgo.NoCompression())
	var throttled throttleHook
	producer := c.as("shop-lead", plain, kgo.RecordRetries(1), kgo.WithHooks(&throttled))
	err = producer.ProduceSync(c.context(), large).FirstErr()
	if !errors.Is(err, kerr.NotEnoughReplicas) || !throttled.Load() {
		t.Errorf("a Kafka producer got %v (throttled: %v), want NOT_ENOUGH_REPLICAS and a pause", err, throttled.Load())
	}
	body := map[string]any{"routing_key": "jobs", "payload": strings.Repeat("x", 2*size)}
	path := api.Path("exchanges", "shop", "amq.default", "publish")
	_, err = apiOf(c.operator()).Do(c.context(), http.MethodPost, path, body, nil)
	if !api.HasStatus(err, http.StatusInsufficientStorage) || !strings.Contains(err.Error(), meta.MaxStorageLimit) {
		t.Errorf("a publish over HTTP got %v, want status 507 and the name of the limit", err)
	}
	refused, ok := errors.AsType[*amqp10.Error](c.sendWithAMQP10("shop-lead", "/queues/jobs", 2*size))
	if !ok || refused.Condition != amqp10.ErrCondResourceLimitExceeded ||
		!strings.Contains(refused.Description, meta.MaxStorageLimit) {
		t.Errorf("an AMQP 1.0 sender got %v, want resource-limit-exceeded and the name of the limit", refused)
	}
	c.fill(c.as("bank-lead", plain), "orders", string(large.Value))

	// Consuming the queue makes room again.
	consumer, err := conn.Channel()
	testkit.Must(t, err)
	for i := range confirmed {
		m, found, err := consumer.Get("jobs", false)
		if err != nil || !found {
			t.Fatalf("getting message %d of the %d confirmed ones: found is %v, error %v", i, confirmed, found, err)
		}
		testkit.Must(t, m.Ack(false))
	}
	again := &kgo.Record{Topic: "orders", Value: large.Value}
	testkit.Must(t, c.as("shop-lead", plain).ProduceSync(c.context(), again).FirstErr())
	if got := c.usageOf("shop").Period; got.MessagesIn != int64(confirmed)+2 || got.MessagesOut != int64(confirmed) {
		t.Errorf("the usage is %+v, want %d messages in and %d out", got, confirmed+2, confirmed)
	}
}

func (c company) sendWithAMQP10(user, address string, size int) error {
	ctx := c.context()
	conn, err := amqp10.Dial(ctx, "amqp://"+c.logins, &amqp10.ConnOptions{
		SASLType: amqp10.SASLTypePlain(user, "secret"), HostName: "vhost:shop",
	})
	testkit.Must(c.t, err)
	defer func() { _ = conn.Close() }()
	session, err := conn.NewSession(ctx, nil)
	testkit.Must(c.t, err)
	sender, err := session.NewSender(ctx, address, nil)
	testkit.Must(c.t, err)
	return sender.Send(ctx, amqp10.NewMessage(make([]byte, size)), nil)
}

func TestATeamsPartitionsAndConnectionsAreLimited(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "shop", "bank")
	c.limit("shop", "partitions", 3)
	lead := c.as("shop-lead")
	shop := kadm.NewClient(lead)
	_, err := shop.CreateTopic(c.context(), 2, -1, nil, "orders")
	testkit.Must(t, err)
	ch := c.amqpAs("shop-lead")
	_, err = ch.QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(t, err)

	_, created := shop.CreateTopic(c.context(), 1, -1, nil, "more")
	grown, _ := shop.CreatePartitions(c.context(), 1, "orders")
	previewed, _ := shop.ValidateCreatePartitions(c.context(), 1, "orders")
	for what, err := range map[string]error{"topic": created, "growth": grown.Error(), "preview": previewed.Error()} {
		if !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("a further %s got %v, want POLICY_VIOLATION", what, err)
		}
	}
	_, err = ch.QueueDeclare("", false, true, true, false, nil)
	if err == nil || !strings.Contains(err.Error(), meta.MaxPartitionsLimit) {
		t.Errorf("a further queue got %v, want the name of the limit", err)
	}
	_, err = kadm.NewClient(c.as("bank-lead")).CreateTopic(c.context(), 5, -1, nil, "orders")
	testkit.Must(t, err)

	// The Kafka client's connections count against the limit that refuses an AMQP client, and the other way round.
	c.limit("shop", "connections", 2)
	if _, err := amqp.Dial("amqp://shop-lead:secret@" + c.logins); err == nil {
		t.Error("an AMQP client connected beyond the limit, want a refusal")
	}
	if c.as("shop-lead").Ping(c.context()) == nil {
		t.Error("a Kafka client connected beyond the limit, want a refusal")
	}
	lead.Close()
	c.await("a connection is free", func() error { return c.as("shop-lead").Ping(c.context()) })
}

func TestAMemberSeesOnlyTheUsageOfItsTeam(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "shop", "bank")
	c.addUser(kadm.NewClient(c.as("shop-lead")), "shop-app")
	c.fill(c.as("shop-lead"), "orders", "one")
	c.read(c.as("shop-lead", kgo.ConsumeTopics("orders")), 1)

	lead := apiOf(c.as("shop-lead"))
	report, err := lead.Usage(c.context(), api.UsageQuery{Daily: true})
	testkit.Must(t, err)
	if v := report.VHosts; len(v) != 1 || v[0].VHost != "shop" || v[0].Period.MessagesOut != 1 || len(v[0].Days) == 0 {
		t.Errorf("a team's administrator got %+v, want only shop, with one message read", v)
	}
	for _, vhost := range []string{"bank", "/", "absent"} {
		if _, err := lead.Usage(c.context(), api.UsageQuery{VHost: vhost}); !api.HasStatus(err, http.StatusForbidden) {
			t.Errorf("asking for the usage of %s got %v, want status 403", vhost, err)
		}
	}
	_, err = apiOf(c.as("shop-app")).Usage(c.context(), api.UsageQuery{})
	if !api.HasStatus(err, http.StatusForbidden) {
		t.Errorf("a member without Describe got %v, want status 403", err)
	}
}

func TestATeamSetsOnlyItsOwnClientQuotas(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "shop", "bank")
	set := func(by *kgo.Client, kind string, name *string) error {
		key := meta.QuotaProducerRate
		if kind == "ip" {
			key = meta.QuotaConnectionRate
		}
		entity, op := kadm.ClientQuotaEntity{{Type: kind, Name: name}}, kadm.AlterClientQuotaOp{Key: key, Value: 1e6}
		return operations.AlterQuotas(c.context(), kadm.NewClient(by), entity, []kadm.AlterClientQuotaOp{op}, false)
	}
	list := func(by *kgo.Client) string {
		quotas, err := operations.DescribeQuotas(c.context(), kadm.NewClient(by), nil, false)
		testkit.Must(t, err)
		var all []string
		for _, q := range quotas {
			all = append(all, operations.QuotaText(q.Entity))
		}
		return strings.Join(all, "; ")
	}

	shop := c.as("shop-lead")
	testkit.Must(t, set(shop, "user", new("app")))
	testkit.Must(t, set(shop, "user", nil))
	testkit.Must(t, set(shop, "client-id", new("web")))
	testkit.Must(t, set(c.operator(), "user", nil))
	if set(shop, "ip", nil) == nil || set(shop, "user", new("*")) == nil {
		t.Error("a team set a quota for addresses or for the user *, want a refusal")
	}
	c.expect("the team's quotas", list(shop), "client web; each user; user app")
	c.expect("another team's quotas", list(c.as("bank-lead")), "")
	c.expect("the operator's quotas", list(c.operator()),
		"user @shop@, client web; user @shop@*; user @shop@app; each user")
}

// limitedCluster has three brokers that can be killed and restarted, and the team shop.
type limitedCluster struct {
	company  // its operator connects to one live broker
	brokers  []*servertest.Broker
	settings []map[string]string
}

func startLimitedCluster(t *testing.T) *limitedCluster {
	c := &limitedCluster{}
	c.brokers = servertest.StartCluster(t, 3, func(id int) map[string]string {
		settings := loopback.Broker(t)
		settings["log.dirs"] = filepath.Join(t.TempDir(), "data")
		settings["node.id"] = fmt.Sprint(id)
		c.settings = append(c.settings, settings)
		return settings
	})
	c.company = company{managed: managed{c.brokers[0], t}}
	_, err := apiOf(c.operator()).Do(c.context(), http.MethodPut, api.Path("vhosts", "shop"), nil, nil)
	testkit.Must(t, err)
	return c
}

// killController kills the controller, and returns the function that starts it again.
func (c *limitedCluster) killController() (restart func()) {
	i := c.brokers[0].Services().Node.Controller() - 1
	c.Broker = c.brokers[(i+1)%3]
	c.brokers[i].Kill()
	return func() {
		c.settings[i]["balsa.join"] = c.GossipAddress()
		c.brokers[i] = servertest.Start(c.t, c.settings[i])
	}
}

func TestStorageLimitAndUsageHoldAcrossAKill(t *testing.T) {
	t.Parallel()
	const limit, size = 24 << 20, 10_000
	c := startLimitedCluster(t)
	c.limit("shop", "storage", limit)
	producer := c.client(
		kgo.SeedBrokers(c.brokers[0].Address, c.brokers[1].Address), kgo.ClientID("@shop@load"),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(128<<10),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.MaxBufferedRecords(100),
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	_, err := kadm.NewClient(producer).CreateTopic(c.context(), 6, 3, nil, "orders")
	testkit.Must(t, err)

	// The load writes at full speed, and tries again for ever.
	var acked atomic.Int64
	var load sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer load.Wait()
	defer stop()
	load.Go(func() {
		for ctx.Err() == nil {
			record := &kgo.Record{Topic: "orders", Value: make([]byte, size)}
			producer.Produce(ctx, record, func(_ *kgo.Record, err error) {
				if err == nil {
					acked.Add(size)
				}
			})
		}
	})
	awaitAcked := func(bytes int64) {
		c.await("the load has advanced", func() error {
			if got := acked.Load(); got < bytes {
				return fmt.Errorf("%d of %d bytes are acknowledged", got, bytes)
			}
			return nil
		})
	}
	awaitAcked(limit / 5)
	restart := c.killController()
	awaitAcked(limit * 9 / 10)
	restart()

	// The load has stopped once two reports agree.
	var last api.VHostUsage
	c.await("the load has stopped", func() error {
		before := last
		if last = c.usageOf("shop"); last.Now == nil || before.Now == nil || limit-last.Now.StoredBytes > 128<<10 ||
			before.Period.BytesIn != last.Period.BytesIn {
			return fmt.Errorf("the usage is %+v, %+v", last.Now, last.Period)
		}
		return nil
	})
	if last.Now.StoredBytes > limit*11/10 || acked.Load() > limit*11/10 {
		t.Errorf("%d bytes are stored and %d acknowledged, want at most a tenth above %d",
			last.Now.StoredBytes, acked.Load(), limit)
	}
	if got, want := last.Period.BytesIn, acked.Load(); got < want*99/100 || got > want*101/100 {
		t.Errorf("the usage has %d bytes in, want the load's %d within 1 %%", got, want)
	}
}

func TestConnectionsAndRatesAreLimitedForTheWholeCluster(t *testing.T) {
	t.Parallel()
	const rate, size, each = 300_000, 30_000, 15
	c := startLimitedCluster(t)
	c.limit("shop", "connections", 3)
	c.limit("shop", "producer_byte_rate", rate)

	var channels []*amqp.Channel
	for _, b := range c.brokers {
		conn, err := amqp.Dial("amqp://" + b.Address + "/shop")
		testkit.Must(t, err)
		defer func() { _ = conn.Close() }()
		ch, err := conn.Channel()
		testkit.Must(t, err)
		testkit.Must(t, ch.Confirm(false))
		_, err = ch.QueueDeclare("jobs", true, false, false, false, nil)
		testkit.Must(t, err)
		channels = append(channels, ch)
	}
	c.await("a fourth connection is refused", func() error {
		conn, err := amqp.Dial("amqp://" + c.Address + "/shop")
		if err != nil {
			return nil //nolint:nilerr // The refusal is the goal.
		}
		return errors.Join(errors.New("it was accepted"), conn.Close())
	})

	// Each broker alone would allow its 1.5 seconds' worth in half a second. A slow machine only takes longer.
	var all sync.WaitGroup
	began := time.Now()
	for _, ch := range channels {
		all.Go(func() {
			for range each {
				m := amqp.Publishing{Body: make([]byte, size)}
				if sent, err := ch.PublishWithDeferredConfirm("", "jobs", false, false, m); err != nil || !sent.Wait() {
					t.Errorf("a message was not confirmed: %v", err)
				}
			}
		})
	}
	all.Wait()
	if took := time.Since(began); took < time.Second {
		t.Errorf("three brokers accepted %d bytes in %v at a rate of %d, want a longer time", 3*each*size, took, rate)
	}
}
