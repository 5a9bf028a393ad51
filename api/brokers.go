package api

import (
	"context"
	"fmt"
	"net/http"
)

// BrokerAction is an operation below /v1/brokers/{node}.
type BrokerAction uint8

// The actions on a broker. Inspect changes nothing.
const (
	Inspect BrokerAction = iota
	Drain
	Undrain
	Decommission
	CancelDecommission
)

// BrokerRoutes has the method and the path suffix of each BrokerAction.
var BrokerRoutes = [...]struct{ Method, Suffix string }{
	Inspect:            {http.MethodGet, ""},
	Drain:              {http.MethodPost, "/drain"},
	Undrain:            {http.MethodDelete, "/drain"},
	Decommission:       {http.MethodPost, "/decommission"},
	CancelDecommission: {http.MethodDelete, "/decommission"},
}

// Broker applies an action to any broker of the cluster and returns that broker's state afterwards.
func (c Client) Broker(ctx context.Context, id int32, action BrokerAction) (*BrokerState, error) {
	route := BrokerRoutes[action]
	return fetch[BrokerState](ctx, c, route.Method, fmt.Sprintf("/v1/brokers/%d%s", id, route.Suffix), BrokerHeader)
}
