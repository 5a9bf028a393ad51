package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Limits of the lifetime of a join token.
const (
	MinTokenLifetime = time.Second
	MaxTokenLifetime = 30 * 24 * time.Hour
)

// JoinToken admits new brokers to a cluster until it expires.
type JoinToken struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"expires"`
}

// BrokerCredentials describes the credentials that a cluster has issued to its brokers. It contains no secret.
type BrokerCredentials struct {
	Generation uint64 `json:"generation"`
	// Complete is true once every broker refuses plaintext and all earlier generations.
	Complete bool `json:"complete"`
	// Waiting says what keeps the cluster from completing the generation, if that is known.
	Waiting string `json:"waiting,omitempty"`
}

// Authority is the CA of the certificates that brokers show to clients.
type Authority struct {
	Certificate string `json:"certificate"` // in PEM format
}

// NewJoinToken returns a token that is valid for the given time.
func (c Client) NewJoinToken(ctx context.Context, lifetime time.Duration) (*JoinToken, error) {
	path := "/v1/join-tokens?expires=" + url.QueryEscape(lifetime.String())
	return fetch[JoinToken](ctx, c, http.MethodPost, path, BrokerHeader)
}

// BrokerCredentials returns the state of the brokers' credentials.
func (c Client) BrokerCredentials(ctx context.Context) (*BrokerCredentials, error) {
	return fetch[BrokerCredentials](ctx, c, http.MethodGet, "/v1/broker-credentials", "")
}

// RotateBrokerCredentials begins a new generation of the brokers' credentials, and does not wait for its completion.
func (c Client) RotateBrokerCredentials(ctx context.Context) (*BrokerCredentials, error) {
	return fetch[BrokerCredentials](ctx, c, http.MethodPost, "/v1/broker-credentials", BrokerHeader)
}

// Authority returns the cluster's CA.
func (c Client) Authority(ctx context.Context) (*Authority, error) {
	return fetch[Authority](ctx, c, http.MethodGet, "/v1/ca", "")
}
