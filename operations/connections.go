package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"

	"github.com/balsa-broker/balsa/admin"
)

// Connection is the connection of a Kafka or AMQP client to one broker.
type Connection = admin.Connection

// ConnectionsPath is where a broker lists its own client connections.
const ConnectionsPath = "/v1/clients"

// ListConnections returns the client connections of all protocols on all brokers that are up, sorted by broker and name. With an error, the list is
// that of the brokers that answered. It needs Describe on the cluster.
func ListConnections(ctx context.Context, adm Client) ([]Connection, error) {
	all := []Connection{}
	m, err := adm.BrokerMetadata(ctx)
	if err != nil {
		return all, err
	}
	ctx, cancel := context.WithTimeout(ctx, adm.patience())
	defer cancel()
	ids := m.Brokers.NodeIDs()
	lists, failures := make([][]Connection, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			failures[i] = adm.Call(ctx, http.MethodGet, strconv.Itoa(int(id)), ConnectionsPath, nil, &lists[i])
		})
	}
	wg.Wait()
	for i, err := range failures {
		switch {
		case hasStatus(err, http.StatusForbidden): // every broker says the same
			return all, err
		case hasStatus(err, http.StatusNotFound):
			failures[i] = fmt.Errorf("broker %d has an older version, which does not list its connections", ids[i])
		case err != nil:
			failures[i] = fmt.Errorf("the connections of broker %d are missing: %w", ids[i], err)
		}
		all = append(all, lists[i]...)
	}
	slices.SortFunc(all, func(a, b Connection) int { return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Name, b.Name)) })
	return all, errors.Join(failures...)
}

// CloseConnection closes a client connection of a broker. An AMQP client receives the reason, which may be empty. The error is ErrNotFound if the
// connection has already ended. It needs Alter on the cluster.
func CloseConnection(ctx context.Context, adm Client, broker int32, name, reason string) error {
	err := adm.Call(ctx, http.MethodDelete, strconv.Itoa(int(broker)), CloseConnectionPath(name, reason), nil, nil)
	if hasStatus(err, http.StatusNotFound) {
		return Missing("broker %d has no connection %q", broker, name)
	}
	return err
}

// CloseConnectionPath is the path of the DELETE request that closes a connection.
func CloseConnectionPath(name, reason string) string {
	return ConnectionsPath + "/" + url.PathEscape(name) + "?reason=" + url.QueryEscape(reason)
}

// hasStatus reports whether err is an answer of the HTTP API with this status.
func hasStatus(err error, status int) bool {
	e, ok := errors.AsType[*HTTPError](err)
	return ok && e.Status == status
}
