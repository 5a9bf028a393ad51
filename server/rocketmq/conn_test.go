package rocketmq_test

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func (b *broker) sendRaw(bytes string) net.Conn {
	b.t.Helper()
	nc, err := net.Dial("tcp", b.RocketMQAddress())
	testkit.Must(b.t, err)
	b.t.Cleanup(func() { nc.Close() })
	nc.Write([]byte(bytes))
	return nc
}

func expectClosed(t *testing.T, nc net.Conn) {
	t.Helper()
	nc.SetReadDeadline(time.Now().Add(testkit.Timeout))
	if rest, err := io.ReadAll(nc); len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the broker sent %q, %v", rest, err)
	}
}

func TestBadFramesCostLittle(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	for _, start := range []string{
		"\x7f\xff\xff\xff\x00\x00\x00\x02", "\x00\xf0\x00\x00\x00\x80\x00\x00", "\x00\x00\x00\x05\x00\x00\x00\x09",
		"\x00\x00\x00\x06\x00\x00\x00\x02[]", "GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01",
	} {
		expectClosed(t, b.sendRaw(start))
	}
	// A client that announces 15 MiB and sends nothing gets only the first buffer, less the uncharged 16 KiB.
	silent := b.sendRaw("\x00\xf0\x00\x00\x00\x00\x00\x02{}")
	b.awaitMetric("balsa_listener_partial_input_bytes", 240<<10)
	c := b.dial()
	c.Send("orders", 0, strings.Repeat("x", 5<<20))
	expectCode(t, c.Do(wire.SendHeartbeat, make([]byte, 3<<20)), wire.SystemError, "the limit is")
	silent.Close()
	b.awaitMetric("balsa_listener_partial_input_bytes", 0)
	b.awaitMetric("balsa_rocketmq_unconfirmed_bytes", 0)
	b.awaitMetric("balsa_rocketmq_connections", 1)
}

func TestConnectionLimitsApply(t *testing.T) {
	t.Parallel()
	b := start(t, 1, "max.connections.per.ip=1")[0]
	routeOf(t, b.dial(), wire.DefaultTopic)
	expectClosed(t, b.sendRaw(""))
	b.awaitMetric("balsa_rocketmq_connections_refused_total", 1)
}

func TestQuotasDelayTheGroup(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	c.Send("orders", 0, strings.Repeat("x", 100_000))
	limit := func(group, quota string) kadm.AlterClientQuotaEntry {
		return kadm.AlterClientQuotaEntry{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &group}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: quota, Value: 1}},
		}
	}
	_, err := b.admin().AlterClientQuotas(t.Context(),
		[]kadm.AlterClientQuotaEntry{
			limit("slow", "consumer_byte_rate"),
			limit(rocketmqtest.ProducerGroup, "producer_byte_rate"),
		})
	testkit.Must(t, err)

	const longestDelay = 600 // seconds
	c.Pull("fast", "orders", 0, 0)
	c.Pull("slow", "orders", 0, 0)
	b.awaitMetric("balsa_rocketmq_throttled_seconds_total", longestDelay)
	expectCode(t, c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("slow", "orders", 0, 0, noWait)...),
		wire.PullNotFound, "")

	c.Send("orders", 0, strings.Repeat("x", 1000))
	unread := c.Start(wire.SendMessageV2, nil, rocketmqtest.SendFields("orders", 0)...)
	b.awaitMetric("balsa_rocketmq_throttled_seconds_total", 2*longestDelay)
	expectText(t, b.dial().Must(wire.GetMaxOffset, nil, rocketmqtest.QueueFields("", "orders", 0)...).Text("offset"),
		"2")
	expectText(t, len(unread), "0")
}
