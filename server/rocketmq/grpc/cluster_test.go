package grpc_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// forever is an invisible time that no test outlasts.
const forever = time.Hour

type broker struct {
	*servertest.Broker
	t testing.TB
}

// settingsWith returns the settings of a broker. Each further setting is NAME=VALUE.
func settingsWith(t testing.TB, more ...string) map[string]string {
	settings := map[string]string{
		"balsa.rocketmq.listen": loopback.Any(t), "balsa.rocketmq.gateway.port": "0",
		"offsets.topic.num.partitions":              "1",
		"connection.failed.authentication.delay.ms": "0",
	}
	for _, setting := range more {
		name, value, _ := strings.Cut(setting, "=")
		settings[name] = value
	}
	return settings
}

func start(t *testing.T, settings ...string) broker {
	t.Parallel()
	return broker{servertest.Start(t, settingsWith(t, settings...)), t}
}

func startCluster(t *testing.T) (brokers []broker) {
	t.Parallel()
	for _, b := range servertest.StartCluster(t, 3, func(int) map[string]string { return settingsWith(t) }) {
		brokers = append(brokers, broker{b, t})
	}
	return brokers
}

func (b broker) kafka(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Address))...)
	testkit.Must(b.t, err)
	b.t.Cleanup(cl.Close)
	return cl
}

func (b broker) admin() *kadm.Client {
	adm := kadm.NewClient(b.kafka())
	adm.SetTimeoutMillis(120_000) // the machine may be busy
	return adm
}

func (b broker) createTopic(name string, partitions int32, settings ...string) {
	b.t.Helper()
	_, err := b.admin().CreateTopic(b.t.Context(), partitions, -1, nil, name)
	testkit.Must(b.t, err)
	b.set(kmsg.ConfigResourceTypeTopic, name, settings...)
}

func (b broker) setGroup(name string, settings ...string) {
	b.t.Helper()
	b.set(kmsg.ConfigResourceTypeGroupConfig, name, settings...)
}

func (b broker) set(kind kmsg.ConfigResourceType, name string, settings ...string) {
	b.t.Helper()
	if len(settings) == 0 {
		return
	}
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		resource.Configs = append(resource.Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	response, err := request.RequestWith(b.t.Context(), b.kafka())
	testkit.Must(b.t, err)
	if r := response.Resources[0]; r.ErrorCode != 0 {
		b.t.Fatalf("changing %v: %s", settings, *r.ErrorMessage)
	}
}

// client fails its test if a call fails.
type client struct {
	*rocketmqtest.GRPC
	t   testing.TB
	ctx context.Context
}

func (b broker) dial() client {
	c := rocketmqtest.DialGRPC(b.RocketMQGRPCAddress())
	b.t.Cleanup(c.Close)
	return client{c, b.t, b.t.Context()}
}

// send sends messages one by one. A body of the form GROUP/TEXT has that message group.
func (c client) send(topic string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		m := rocketmqtest.Message(topic, body)
		if group, _, ordered := strings.Cut(body, "/"); ordered {
			m.SystemProperties.MessageGroup = group
		}
		c.sendMessage(m)
	}
}

func (c client) sendMessage(m ...*messaging.Message) *messaging.SendResult {
	c.t.Helper()
	result, err := c.Send(c.ctx, m...)
	testkit.Must(c.t, err)
	return result
}

// take repeats a request until it has at least n messages.
func (c client) take(r *messaging.ReceiveMessageRequest, n int) (all []*messaging.Message) {
	c.t.Helper()
	testkit.UntilOK(c.t, "receiving", func() error {
		some, err := c.Receive(c.ctx, r)
		if all = append(all, some...); err == nil && len(all) < n {
			err = fmt.Errorf("there are %d messages, want %d", len(all), n)
		}
		return err
	})
	return all
}

// receive returns at least n messages, which stay invisible.
func (c client) receive(group, topic string, n int) []*messaging.Message {
	c.t.Helper()
	return c.take(rocketmqtest.ReceiveRequest(group, topic, forever, time.Second), n)
}

// expectNothing checks that a group has no visible message now.
func (c client) expectNothing(group, topic string) {
	c.t.Helper()
	var messages []*messaging.Message
	testkit.UntilOK(c.t, "receiving", func() (err error) {
		messages, err = c.Receive(c.ctx, rocketmqtest.ReceiveRequest(group, topic, forever, 0))
		return err
	})
	expect(c.t, bodies(messages), "[]")
}

func (c client) ack(group string, messages ...*messaging.Message) {
	c.t.Helper()
	testkit.Must(c.t, c.Ack(c.ctx, group, messages...))
}

// fail makes a message visible again.
func (c client) fail(group string, m *messaging.Message) {
	c.t.Helper()
	testkit.Must(c.t, c.Postpone(c.ctx, group, m, 0))
}

func bodies(messages []*messaging.Message) (list []string) {
	for _, m := range messages {
		list = append(list, string(m.Body))
	}
	return list
}

func expect(t testing.TB, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Fatalf("\n got %v\nwant %s", got, want)
	}
}

func expectCode(t *testing.T, err error, want messaging.Code) {
	t.Helper()
	if rocketmqtest.CodeOf(err) != want {
		t.Errorf("got %v, want status %d", err, want)
	}
}
