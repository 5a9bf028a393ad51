package operations

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAddressesInTheStatusCanBePasted(t *testing.T) {
	for host, want := range map[string]string{"fd00:7::1": "[fd00:7::1]:9092", "10.0.0.1": "10.0.0.1:9092"} {
		m := &kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: host, Port: 9092}}}
		if got := statusFromMetadata(m, nil).Brokers[0].Address; got != want {
			t.Errorf("the status shows the host %s as %s; want %s", host, got, want)
		}
	}
}
