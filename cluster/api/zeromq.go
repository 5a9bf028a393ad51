package api

import (
	"context"
	"time"
)

// ZeroMQ lists the ZeroMQ endpoints of the cluster, with their states on the broker.
func (c Client) ZeroMQ(ctx context.Context) (all []Endpoint, err error) {
	err = c.Get(ctx, "/v1/zeromq", &all)
	return all, err
}

// The values of Endpoint.State.
const (
	EndpointListening  = "listening"
	EndpointConnected  = "connected"
	EndpointConnecting = "connecting"
	EndpointStandby    = "standby" // another broker is responsible for connecting
	EndpointFailed     = "failed"
)

// Endpoint is the state of a ZeroMQ endpoint on one broker. The counts restart with the broker, and when the endpoint
// is changed.
type Endpoint struct {
	Endpoint string `json:"endpoint"` // a port, or tcp://HOST:PORT
	Topic    string `json:"topic"`
	Confirm  bool   `json:"confirm"`
	User     string `json:"user,omitempty"`

	Broker  int32  `json:"broker"`
	Address string `json:"address,omitempty"` // on which the broker listens, or to which it connects
	State   string `json:"state"`
	Problem string `json:"problem,omitempty"` // why the state is failed or connecting
	Peers   int    `json:"peers"`

	Refused Incidents `json:"refused_peers"`
	Dropped Incidents `json:"dropped_messages"`
}

// Incidents counts events of one kind, and describes the last one.
type Incidents struct {
	Count  int64     `json:"count"`
	Time   time.Time `json:"last_time,omitzero"`
	Peer   string    `json:"last_peer,omitempty"`
	Reason string    `json:"last_reason,omitempty"`
}
