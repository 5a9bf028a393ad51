package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// ZeroMQ lists the ZeroMQ endpoints of the cluster, with their states on the broker.
func (c Client) ZeroMQ(ctx context.Context) (all []Endpoint, err error) {
	err = c.Get(ctx, "/v1/zeromq", &all)
	return all, err
}

// ServerKey is the public CURVE key of a cluster, in Z85 notation.
type ServerKey struct {
	Key string `json:"server_key"`
}

// CurveKey is a public key, in Z85 notation, with which a ZeroMQ socket authenticates as a user.
type CurveKey struct {
	User string `json:"user"`
	Key  string `json:"public_key"`
}

const curveKeysPath = "/v1/zeromq/keys"

// ServerKey returns the public CURVE key of the cluster. It needs no permission.
func (c Client) ServerKey(ctx context.Context) (key ServerKey, err error) {
	err = c.Get(ctx, "/v1/zeromq/server-key", &key)
	return key, err
}

// RotateServerKey replaces the CURVE key of the cluster, and returns the new public key.
func (c Client) RotateServerKey(ctx context.Context) (*ServerKey, error) {
	return fetch[ServerKey](ctx, c, http.MethodPost, "/v1/zeromq/server-key", BrokerHeader)
}

// CurveKeys lists the public keys of all users.
func (c Client) CurveKeys(ctx context.Context) (all []CurveKey, err error) {
	err = c.Get(ctx, curveKeysPath, &all)
	return all, err
}

// AddCurveKey gives a user a public key.
func (c Client) AddCurveKey(ctx context.Context, k CurveKey) error {
	return c.changeCurveKey(ctx, http.MethodPost, k)
}

// RemoveCurveKey takes a public key from a user. It also succeeds if the user does not have the key.
func (c Client) RemoveCurveKey(ctx context.Context, k CurveKey) error {
	return c.changeCurveKey(ctx, http.MethodDelete, k)
}

func (c Client) changeCurveKey(ctx context.Context, method string, k CurveKey) error {
	query := url.Values{"user": {k.User}, "key": {k.Key}}
	_, err := c.call(ctx, method, curveKeysPath+"?"+query.Encode(), BrokerHeader, nil, nil)
	return err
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
	// Cleartext is set if the endpoint allows passwords in clear text.
	Cleartext bool `json:"cleartext,omitempty"`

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
