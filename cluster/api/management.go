package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// The files management*.go cover the RabbitMQ-compatible management API below /api.

// Declaration describes a new queue or exchange.
type Declaration struct {
	Name       string         `json:"-"`
	Type       string         `json:"type"`     // only for an exchange
	Internal   bool           `json:"internal"` // only for an exchange
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Arguments  map[string]any `json:"arguments"`
}

// Conditions restricts the deletion of a queue or an exchange. The zero value deletes it in any state.
type Conditions struct{ IfEmpty, IfUnused bool }

func (c Conditions) query() string {
	return fmt.Sprintf("if-empty=%t&if-unused=%t", c.IfEmpty, c.IfUnused)
}

// VHost is a virtual host with the message counts of all its queues.
type VHost struct {
	Name  string `json:"name"`
	Ready int64  `json:"messages_ready"`
	Held  int64  `json:"messages_unacknowledged"`
}

// VHost returns a virtual host.
func (c Client) VHost(ctx context.Context, name string) (VHost, error) {
	return get[VHost](ctx, c, Path("vhosts", name))
}

// CreateVHost creates a virtual host unless it exists.
func (c Client) CreateVHost(ctx context.Context, name string) (created bool, err error) {
	return c.put(ctx, Path("vhosts", name), nil)
}

// DeleteVHost deletes a virtual host with everything in it.
func (c Client) DeleteVHost(ctx context.Context, name string) error {
	return c.delete(ctx, Path("vhosts", name))
}

// DefinitionsPath returns the path of the definitions of a virtual host, or of all if vhost is empty.
func DefinitionsPath(vhost string) string {
	if vhost != "" {
		return Path("definitions", vhost)
	}
	return Path("definitions")
}

// Definitions exports the definitions file at DefinitionsPath.
func (c Client) Definitions(ctx context.Context, vhost string) (json.RawMessage, error) {
	return get[json.RawMessage](ctx, c, DefinitionsPath(vhost))
}

func get[T any](ctx context.Context, c Client, path string) (out T, err error) {
	err = c.Get(ctx, path, &out)
	return out, err
}

func (c Client) put(ctx context.Context, path string, in any) (created bool, err error) {
	status, err := c.Do(ctx, http.MethodPut, path, in, nil)
	return status == http.StatusCreated, err
}

func (c Client) delete(ctx context.Context, path string) error {
	_, err := c.Do(ctx, http.MethodDelete, path, nil, nil)
	return err
}
