package zeromq

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

func TestPortMustNotCollideThroughTheOffsets(t *testing.T) {
	existing := []api.Endpoint{
		{Endpoint: "6000", Broker: 1, Address: "127.0.0.1:6000"},
		{Endpoint: "6000", Broker: 2, Address: "127.0.0.1:6100"},
		{Endpoint: "6000", Broker: 3, Address: "127.0.0.1:6200"},
		{Endpoint: "tcp://sensor:7000", Broker: 1, Address: "sensor:7000"},
	}
	hosts := map[int32]string{1: "shared", 2: "shared", 3: "other"}
	for port, want := range map[int]bool{5900: true, 6100: true, 6000: false, 6001: false, 6200: false, 7000: false} {
		if err := findCollision(config.Endpoint{Port: port}, existing, hosts); (err != nil) != want {
			t.Errorf("checking port %d returned %v, want a collision: %t", port, err, want)
		}
	}
}
