package operations

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
)

// ExchangeBindings returns the bindings that would be deleted with an exchange. A binding from the exchange to itself
// is only in the first list.
func ExchangeBindings(ctx context.Context, client api.Client, vhost, name string) (from, to []api.Binding, err error) {
	if from, err = client.BindingsFrom(ctx, vhost, name); err != nil {
		return nil, nil, err
	}
	to, err = client.BindingsTo(ctx, vhost, name)
	return from, slices.DeleteFunc(to, func(b api.Binding) bool { return b.Source == name }), err
}
