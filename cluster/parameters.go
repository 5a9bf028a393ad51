package cluster

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// SetParameters sets runtime parameters atomically. An empty value deletes a parameter. It returns when the change is
// in effect on every broker.
func (n *Node) SetParameters(ctx context.Context, changes ...meta.Parameter) error {
	if err := n.Image().NeedsLevel(meta.TrustLevel, "Runtime parameters"); err != nil {
		return err // an older controller could not read the command
	}
	return n.changeEverywhere(ctx, meta.SetParameters{Changes: changes})
}
