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
	EndpointStandby    = "standby" // another broker connects, or this one is leaving the cluster
	EndpointFailed     = "failed"
)

// Endpoint is the state of a ZeroMQ endpoint on one broker. The counts restart with the broker, and when the endpoint
// is added.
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
	// Lagging is nil unless the broker is holding back messages for subscribers.
	Lagging *Lagging `json:"lagging_subscribers,omitempty"`
	// Blocked counts the PUSH sockets that wait for room in a full queue.
	Blocked int `json:"blocked_senders,omitempty"`
}

// Lagging counts the subscribers whose messages wait, and describes the one that has waited longest.
type Lagging struct {
	Count   int    `json:"count"`
	Peer    string `json:"longest_peer"`
	Seconds int64  `json:"longest_seconds"`
	Reason  string `json:"longest_reason"` // not_reading or memory, as in Holdups
}

// Incidents counts events of one kind, and describes the last one.
type Incidents struct {
	Count  int64     `json:"count"`
	Time   time.Time `json:"last_time,omitzero"`
	Peer   string    `json:"last_peer,omitempty"`
	Reason string    `json:"last_reason,omitempty"`
}
