package gateway

import (
	"context"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// BlameIsolation replaces the error of an invalid change by refusal.Unavailable if the broker is cut off from the
// controller. Such a broker sees too few others for a new topic, for example, although the same request may succeed
// later or at another broker.
func BlameIsolation(ctx context.Context, node *cluster.Node, invalid error) error {
	if node.Controller() < 0 || node.Lease.AwaitLease(ctx) != nil {
		return refusal.Errorf(refusal.Unavailable, "this broker is cut off from the controller: %v", invalid)
	}
	return invalid
}
