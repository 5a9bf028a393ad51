package zeromq

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
)

// checkPorts refuses a new port that collides with another endpoint, because brokers on one machine add different
// offsets. Messages could then reach the other endpoint's destination.
func checkPorts(ctx context.Context, adm operations.Client, e config.Endpoint) error {
	if e.Dials() {
		return nil
	}
	m, err := adm.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	hosts := map[int32]string{}
	for _, b := range m.Brokers {
		hosts[b.NodeID] = b.Host
	}

	// The later steps report a broker that does not answer.
	all, _ := operations.ListEndpoints(ctx, adm)
	return findCollision(e, all, hosts)
}

// findCollision compares a port with the states of the existing endpoints. The brokers' hosts are listed by their IDs.
func findCollision(e config.Endpoint, all []api.Endpoint, hosts map[int32]string) error {
	type socket struct {
		host string
		port int
	}

	// The existing ports reveal each broker's offset.
	owners := map[socket]api.Endpoint{}
	offsets := map[int32]int{}
	for _, state := range all {
		if state.Endpoint == e.Name() { // Only its options change.
			return nil
		}
		other, _ := config.ParseEndpoint(state.Endpoint)
		_, text, _ := net.SplitHostPort(state.Address)
		if port, err := strconv.Atoi(text); err == nil && !other.Dials() {
			owners[socket{hosts[state.Broker], port}] = state
			offsets[state.Broker] = port - other.Port
		}
	}

	for id, offset := range offsets {
		if owner, taken := owners[socket{hosts[id], e.Port + offset}]; taken {
			return fmt.Errorf("broker %d would open port %d, which broker %d needs for the endpoint %s of topic %s "+
				"(see %s); choose another port",
				id, e.Port+offset, owner.Broker, owner.Endpoint, owner.Topic, config.ZeroMQOffset)
		}
	}
	return nil
}

// cannotBePublished reports whether the broker's settings keep a port from peers outside its container, because they
// allow it only on a loopback address, or not at all.
func cannotBePublished(e api.Endpoint) bool {
	if e.State != api.EndpointListening {
		return strings.Contains(e.Problem, config.ZeroMQListen)
	}
	return hostaddr.IsLoopback(e.Address)
}
