package api

import (
	"context"
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/meta"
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

// The values of BrokerState.State.
const (
	StateActive          = "active"
	StateDraining        = "draining" // the broker still leads partitions
	StateDrained         = "drained"
	StateDecommissioning = "decommissioning"
	StateDecommissioned  = "decommissioned" // the broker is no longer registered, and nothing waits for it
)

// BrokerState is the progress of a drain or decommission, as the responding broker sees it.
type BrokerState struct {
	Broker     int32  `json:"broker"`
	State      string `json:"state"`
	Alive      bool   `json:"alive"`
	Leads      int    `json:"leads"`
	Replicas   int    `json:"replicas"`         // the number of partitions with a replica on the broker
	Moving     int    `json:"moving,omitempty"` // the number of replicas that are being moved off the broker
	Voter      bool   `json:"controller_voter"`
	Controller bool   `json:"controller"`
	// Temporary counts the exclusive and non-durable queues on the broker. These queues cannot be moved, so the fields
	// Leads and Replicas do not count them.
	Temporary int `json:"temporary_queues,omitempty"`
	// Waiting counts the steps of the drain or decommission that are blocked. Waits lists the first few of these steps,
	// each with its reason.
	Waiting int            `json:"waiting"`
	Waits   []meta.Waiting `json:"waits,omitempty"`
	// Safety says whether the broker can stop. It is set only while the broker is drained and alive.
	Safety *BrokerSafety `json:"safety,omitempty"`
}

// Done reports whether the broker has no drain or decommission in progress. The operation may have finished, or another
// operator may have canceled it. A drain is finished when the broker can stop.
func (s *BrokerState) Done() bool {
	if s.Safety != nil && !s.Safety.CanStop {
		return false
	}
	return s.State == StateActive || s.State == StateDrained || s.State == StateDecommissioned
}
