package api

import (
	"context"
	"net/http"
)

// ClosingClientID is the client ID of the command that closes a cluster. Closure does not list its connections.
const ClosingClientID = "balsa-cluster-close"

// Closure says how far a cluster is closed, as one broker sees it.
type Closure struct {
	Broker  int32   `json:"broker"`
	Brokers []int32 `json:"brokers"` // all registered brokers, including those that are down
	Closed  bool    `json:"closed"`  // a login is required somewhere
	// Logins is "offered" or "required" if a command has changed the listeners that are configured without a login.
	Logins        string `json:"logins,omitempty"`
	OwnLogin      bool   `json:"own_login"`      // this broker's settings require a login
	BrokersClosed bool   `json:"brokers_closed"` // this broker admits only brokers that have a credential
	// Refusal says why the cluster cannot be closed yet.
	Refusal string `json:"refusal,omitempty"`
	// Doors describes each way to use this broker without an identity or a rule.
	Doors []string `json:"doors"`
	// Anonymous lists the clients of this broker that have not logged in.
	Anonymous []string `json:"anonymous_clients"`
	// WithoutRules lists the users that have access only because the cluster does not deny by default.
	WithoutRules []string `json:"users_without_rules"`
	// Caller is the user who asks. CallerStays is set if that user could administer the closed cluster.
	Caller      string `json:"caller"`
	CallerStays bool   `json:"caller_stays"`
}

// The values of ClosureChange.Action.
const (
	OfferLogins  = "prepare" // every listener accepts logins, and brokers secure their own ports
	CloseCluster = "close"
	OpenCluster  = "open"
)

// ClosureChange is a request to close or open a cluster.
type ClosureChange struct {
	Action string `json:"action"`
	// Administrator optionally names a stored user who becomes a super user. Opening a cluster ignores it.
	Administrator string `json:"administrator,omitempty"`
}

// Closure returns how far the cluster is closed.
func (c Client) Closure(ctx context.Context) (*Closure, error) {
	return fetch[Closure](ctx, c, http.MethodGet, "/v1/closure", "")
}

// ChangeClosure closes or opens the cluster. It returns when the change is in effect on every broker.
func (c Client) ChangeClosure(ctx context.Context, change ClosureChange) error {
	_, err := c.call(ctx, http.MethodPost, "/v1/closure", BrokerHeader, change, nil)
	return err
}
