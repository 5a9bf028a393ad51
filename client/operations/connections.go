package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
)

// ListConnections returns the client connections of all protocols on all live brokers, sorted by broker and name. If
// some brokers fail, it returns an error together with the connections of the other brokers. It needs Describe on the
// cluster.
func ListConnections(ctx context.Context, adm Client) ([]api.Connection, error) {
	all, err := fromAllBrokers(ctx, adm, "connections", api.Client.Connections)
	slices.SortFunc(all, func(a, b api.Connection) int {
		return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Name, b.Name))
	})
	return all, err
}

// fromAllBrokers joins the lists of all live brokers. The argument `what` names their items in errors.
func fromAllBrokers[T any](
	ctx context.Context, adm Client, what string, list func(api.Client, context.Context) ([]T, error),
) ([]T, error) {
	all := []T{}
	m, err := adm.BrokerMetadata(ctx)
	if err != nil {
		return all, err
	}
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	ids := m.Brokers.NodeIDs()
	lists, failures := make([][]T, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			lists[i], failures[i] = list(adm.API().At(id), ctx)
		})
	}
	wg.Wait()
	for i, err := range failures {
		switch {
		case api.HasStatus(err, http.StatusForbidden): // every broker would return the same error
			return all, err
		case err != nil:
			failures[i] = fmt.Errorf("the %s of broker %d are missing: %w", what, ids[i], err)
		}
		all = append(all, lists[i]...)
	}
	return all, errors.Join(failures...)
}

// CloseConnection closes a client connection of a broker. An AMQP client receives the reason, which may be empty. The error is ErrNotFound if the
// connection has already ended. It needs Alter on the cluster.
func CloseConnection(ctx context.Context, adm Client, broker int32, name, reason string) error {
	err := adm.API().At(broker).CloseConnection(ctx, name, reason)
	if api.HasStatus(err, http.StatusNotFound) {
		return Missing("broker %d has no connection %q", broker, name)
	}
	return err
}
