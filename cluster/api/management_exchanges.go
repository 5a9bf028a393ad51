package api

import (
	"context"
	"net/http"
)

// Exchange is an exchange as the management API describes it.
type Exchange struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost"`
	Type       string         `json:"type"`
	AutoDelete bool           `json:"auto_delete"`
	Internal   bool           `json:"internal"`
	Arguments  map[string]any `json:"arguments"`
}

// Exchanges lists the exchanges of a virtual host, including the predeclared ones.
func (c Client) Exchanges(ctx context.Context, vhost string) ([]Exchange, error) {
	return get[[]Exchange](ctx, c, Path("exchanges", vhost))
}

// DeclareExchange is like DeclareQueue for an exchange.
func (c Client) DeclareExchange(ctx context.Context, vhost string, d Declaration) (created bool, err error) {
	return c.put(ctx, Path("exchanges", vhost, d.Name), d)
}

// DeleteExchange deletes an exchange with its bindings.
func (c Client) DeleteExchange(ctx context.Context, vhost, name string, only Conditions) error {
	return c.delete(ctx, Path("exchanges", vhost, name)+"?"+only.query())
}

// Binding routes from an exchange to a queue or to another exchange.
type Binding struct {
	Source     string         `json:"source"`
	Target     string         `json:"destination"`
	TargetType string         `json:"destination_type"` // queue or exchange
	Key        string         `json:"routing_key"`
	Arguments  map[string]any `json:"arguments"`
	ID         string         `json:"properties_key"` // distinguishes bindings with the same ends
}

// path returns the path of all bindings with the source and the destination of b.
func (b Binding) path(vhost string) string {
	kind := "q"
	if b.TargetType == "exchange" {
		kind = "e"
	}
	return Path("bindings", vhost, "e", b.Source, kind, b.Target)
}

// QueueBindings lists the bindings to a queue, including the one from the default exchange.
func (c Client) QueueBindings(ctx context.Context, vhost, queue string) ([]Binding, error) {
	return get[[]Binding](ctx, c, Path("queues", vhost, queue, "bindings"))
}

// BindingsFrom lists the bindings whose source is an exchange.
func (c Client) BindingsFrom(ctx context.Context, vhost, exchange string) ([]Binding, error) {
	return get[[]Binding](ctx, c, Path("exchanges", vhost, exchange, "bindings", "source"))
}

// BindingsTo lists the bindings whose destination is an exchange.
func (c Client) BindingsTo(ctx context.Context, vhost, exchange string) ([]Binding, error) {
	return get[[]Binding](ctx, c, Path("exchanges", vhost, exchange, "bindings", "destination"))
}

// BindingsBetween lists the bindings with the source and the destination of b.
func (c Client) BindingsBetween(ctx context.Context, vhost string, b Binding) ([]Binding, error) {
	return get[[]Binding](ctx, c, b.path(vhost))
}

// Bind creates a binding unless it exists. The broker chooses its ID.
func (c Client) Bind(ctx context.Context, vhost string, b Binding) error {
	_, err := c.Do(ctx, http.MethodPost, b.path(vhost), b, nil)
	return err
}

// Unbind removes the binding with the source, the destination and the ID of b.
func (c Client) Unbind(ctx context.Context, vhost string, b Binding) error {
	return c.delete(ctx, b.path(vhost)+"/"+escapeSegment(b.ID))
}
