package server

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestAllThreeRocketMQPortsServe(t *testing.T) {
	t.Parallel()
	nameServer, gateway, err := harness.FreeRocketMQPorts()
	testkit.Must(t, err)
	settings := map[string]string{
		"balsa.amqp.listen": "", "balsa.rocketmq.listen": fmt.Sprint("127.0.0.1:", nameServer),
		"balsa.rocketmq.gateway.port": fmt.Sprint(gateway), "balsa.rocketmq.advertise": "broker.example",
	}
	_, s := launch(t, settings)
	testkit.Must(t, s.WaitReady(t.Context()))
	for _, port := range []int{nameServer, gateway, gateway - vipOffset} {
		c := rocketmqtest.Dial(t, fmt.Sprint("127.0.0.1:", port))
		route := c.Must(wire.GetRoute, nil, wire.Text("topic", wire.DefaultTopic)).Body
		if !strings.Contains(string(route), fmt.Sprint(`"broker.example:`, gateway, `"`)) {
			t.Errorf("the route at port %d is %s", port, route)
		}
	}

	// Ports that were chosen explicitly must be free.
	settings["log.dirs"], settings["listeners"] = t.TempDir(), "PLAINTEXT://127.0.0.1:0"
	b, err := config.NewBroker(settings)
	testkit.Must(t, err)
	_, err = Start(t.Context(), Options{Config: b})
	if _, ok := errors.AsType[*SettingError](err); !ok || !strings.Contains(err.Error(), "balsa.rocketmq.gateway.port") {
		t.Errorf("a second broker: %v", err)
	}
}

func TestTakenDefaultRocketMQPortIsOnlyAWarning(t *testing.T) {
	t.Parallel()
	// The default ports are mapped to the test's own address, where no other process takes or releases them.
	host := strings.TrimSuffix(loopback.Any(t), "0")
	listen := func(address string) (net.Listener, error) {
		return net.Listen("tcp", strings.Replace(address, "127.0.0.1:", host, 1))
	}
	taken, err := listen("127.0.0.1:9876")
	if err != nil {
		t.Skip("another process has the port, and may release it during the test")
	}
	defer taken.Close()
	_, s := launchIn(t, map[string]string{"balsa.rocketmq.listen": unset}, Environment{Listen: listen})
	testkit.Must(t, s.WaitReady(t.Context()))
	if address := s.RocketMQAddress(); address != "" {
		t.Errorf("the broker claims to be a name server at %s", address)
	}
}
