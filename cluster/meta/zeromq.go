package meta

import (
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/config"
)

// maxEndpoints limits the ZeroMQ endpoints of a cluster. Each takes a socket on every broker.
const maxEndpoints = 1000

// CheckEndpoints checks the ZeroMQ endpoints in the new settings of a topic against those of all other topics.
func (i *Image) CheckEndpoints(topic string, configs map[string]string) error {
	if _, set := configs[config.ZeroMQEndpoints]; !set {
		return nil
	}
	owners := map[string]string{}
	for t := range i.Topics() {
		for _, e := range config.EndpointsOf(t.Configs) {
			if t.Name != topic {
				owners[e.Name()] = t.Name
			}
		}
	}
	for _, e := range config.EndpointsOf(configs) {
		if owner, taken := owners[e.Name()]; taken {
			return refuse(kerr.InvalidConfig, "The ZeroMQ endpoint %s already belongs to topic %s.", e.Name(), owner)
		}
		owners[e.Name()] = topic

		// An older broker would not open a port with an option that it does not know.
		if err := i.NeedsLevel(ClosedLevel, "ZeroMQ endpoints with cleartext=true"); err != nil && e.Cleartext {
			return refuse(kerr.InvalidConfig, "%v", err)
		}
		if err := i.NeedsLevel(KeptLevel, "ZeroMQ endpoints with pull=false"); err != nil && e.NoPull {
			return refuse(kerr.InvalidConfig, "%v", err)
		}
	}
	if len(owners) > maxEndpoints {
		return refuse(kerr.InvalidConfig, "A cluster can have at most %d ZeroMQ endpoints.", maxEndpoints)
	}
	return nil
}

// NeighbourAt returns another broker on the same machine as self that has registered this port.
func (i *Image) NeighbourAt(self int32, port string) (id int32, found bool) {
	own := i.Brokers[self]
	if own == nil {
		return 0, false
	}

	machine, _, _ := net.SplitHostPort(own.ClusterAddr)
	advertised := func(l Listener) bool { return strconv.Itoa(int(l.Port)) == port }
	for _, b := range i.Brokers {
		host, clusterPort, _ := net.SplitHostPort(b.ClusterAddr)
		if b.ID != self && host == machine && (clusterPort == port || slices.ContainsFunc(b.Listeners, advertised)) {
			return b.ID, true
		}
	}
	return 0, false
}

// keepEndpoints adds a topic's endpoints to its next settings, unless the command names them. A client may replace all
// settings without the permission to change this one. An empty list is not stored.
func (c SetTopicConfigs) keepEndpoints(t *Topic, next map[string]string) {
	if _, named := c.Set[config.ZeroMQEndpoints]; !named && t.Configs[config.ZeroMQEndpoints] != "" {
		next[config.ZeroMQEndpoints] = t.Configs[config.ZeroMQEndpoints]
	}
	if next[config.ZeroMQEndpoints] == "" {
		delete(next, config.ZeroMQEndpoints)
	}
}
