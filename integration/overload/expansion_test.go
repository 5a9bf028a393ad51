//go:build integration

package overload

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/zlib"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// Many RocketMQ clients each send a small request for which the broker must hold megabytes. All are served.
func TestRequestsForLargeMessagesFit(t *testing.T) {
	const limit, topic = 256 << 20, "large"
	body := make([]byte, 4_000_000)
	var compressed bytes.Buffer
	w := zlib.NewWriter(&compressed)
	_, err := w.Write(body)
	testkit.Must(t, err)
	testkit.Must(t, w.Close())
	send := rocketmqtest.SendFields(topic, 0, wire.PropertyDelaySeconds, "3600")
	for i := range send {
		if string(send[i].Name) == "f" {
			send[i] = wire.Int("f", wire.SysCompressed)
		}
	}

	binary := faultyBinary(t)
	for name, r := range map[string]struct {
		clients  int
		code     wire.Code
		body     []byte
		fields   []wire.Field
		messages int // in the response
	}{
		"compressed send": {70, wire.SendMessageV2, compressed.Bytes(), send, 0},
		"send-back":       {40, wire.ConsumerSendBack, nil, []wire.Field{wire.Text("group", "g"), wire.Int("delayLevel", 18)}, 0},
		"view":            {60, wire.ViewMessageByID, nil, nil, 1},
		"query":           {12, wire.QueryMessage, nil, []wire.Field{wire.Text("topic", topic), wire.Text("key", "k")}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			options := harness.Options{Nodes: 1, Binary: binary, RocketMQ: true}
			n := harness.StartForTest(t, options, func(c *harness.Cluster) { confine(t, c.Nodes[0], limit) }).Nodes[0]
			first := rocketmqtest.Dial(t, gateway(n))
			for i := range 12 {
				first.Send(topic, i%4, string(body), wire.PropertyKeys, "k")
			}
			position := wire.Int("offset", int64(first.Pull("g", topic, 0, 0)[0].Position))

			pending := map[*rocketmqtest.Client]<-chan *wire.Command{}
			for range r.clients {
				c := rocketmqtest.Dial(t, gateway(n))
				pending[c] = c.Start(r.code, r.body, append([]wire.Field{position}, r.fields...)...)
			}
			for c, responses := range pending {
				if got := c.Await(responses); got.Code != wire.Success || len(c.Messages(got)) != r.messages {
					t.Errorf("code %d with %d bytes: %s", got.Code, len(got.Body), got.Remark)
				}
			}
			checkPeak(t, n, limit)
		})
	}
}
