package operations

import (
	"context"
	"net/http"
	"net/url"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/api"
)

// Temporary names for package cli, until it uses package api.

var APIPath = api.Path

type HTTPError = api.Error

var ErrNoOperator = api.ErrUnsupported

const OperatorTimeout = api.Timeout

type Connection = api.Connection

const ConnectionsPath = "/v1/clients"

func CloseConnectionPath(name, reason string) string {
	return ConnectionsPath + "/" + url.PathEscape(name) + "?reason=" + url.QueryEscape(reason)
}

type Transport struct{ Kafka *kgo.Client }

func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	return Client{Kafka: t.Kafka}.API().Transport.RoundTrip(r)
}

func (a Client) Get(ctx context.Context, path string, out any) error {
	return a.API().Get(ctx, path, out)
}
