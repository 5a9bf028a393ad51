package amqp10

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
)

// bindingsPath begins the location of a binding: /bindings/src=EXCHANGE;dstq=QUEUE;key=KEY;args=HASH. If the
// destination is an exchange, dste replaces dstq.
const bindingsPath = "/bindings/"

func (c *conn) postBinding(ctx context.Context, body wire.Value) error {
	b := queue.Binding{VHost: c.VHost}
	var toQueue, toExchange string
	err := readBody(body, map[string]any{
		"source": &b.Source, "destination_queue": &toQueue, "destination_exchange": &toExchange,
		"binding_key": &b.Key, "arguments": &b.Arguments,
	})
	if err = cmp.Or(err, setTarget(&b, toQueue, toExchange)); err != nil {
		return err
	}
	return c.Session.Bind(ctx, b)
}

func setTarget(b *queue.Binding, toQueue, toExchange string) error {
	b.Target, b.ToExchange = cmp.Or(toQueue, toExchange), toQueue == ""
	if (toQueue == "") == (toExchange == "") {
		return wire.Errorf(wire.InvalidField, "a binding needs either a queue or an exchange as its destination")
	}
	return nil
}

// parseBinding reads a query with the fields of a location.
func (c *conn) parseBinding(query string) (b queue.Binding, hash string, err error) {
	fields, err := url.ParseQuery(query)
	if err != nil {
		return b, "", wire.Errorf(wire.InvalidField, "invalid binding: %v", err)
	}
	b.VHost = c.VHost
	b.Source, b.Key = fields.Get("src"), fields.Get("key")
	err = setTarget(&b, fields.Get("dstq"), fields.Get("dste"))
	return b, fields.Get("args"), cmp.Or(err, checkLength(b.Source, b.Target, b.Key))
}

// hashOf identifies the arguments of a binding in its location.
func hashOf(arguments fieldtable.Table) string {
	if len(arguments) == 0 {
		return ""
	}
	sum := sha256.Sum256(fieldtable.Append(nil, arguments))
	return hex.EncodeToString(sum[:16])
}

func (c *conn) listBindings(query string) (list []any, err error) {
	b, _, err := c.parseBinding(query)
	if err != nil {
		return nil, err
	}
	// Clients list bindings in order to remove one.
	if err := c.Session.Authorize("bindings", auth.ToUnbind(c.VHost, b.Source, b.Target, b.ToExchange)...); err != nil {
		return nil, err
	}
	long, short := "destination_queue", "dstq"
	if b.ToExchange {
		long, short = "destination_exchange", "dste"
	}
	for _, arguments := range c.engine.BindingArguments(b) {
		converted := map[string]any{}
		for name, v := range arguments {
			converted[name] = wire.FromField(v)
		}
		location := fmt.Sprintf("%ssrc=%s;%s=%s;key=%s;args=%s",
			bindingsPath, wire.Escape(b.Source), short, wire.Escape(b.Target), wire.Escape(b.Key), hashOf(arguments))
		list = append(list, wire.Map{
			"source", b.Source, long, b.Target, "binding_key", b.Key, "arguments", converted, "location", location,
		})
	}
	return list, nil
}

var locationToQuery = strings.NewReplacer(";", "&", "&", "%26", "+", "%2B")

// deleteBinding succeeds if the binding does not exist.
func (c *conn) deleteBinding(ctx context.Context, location string) error {
	b, hash, err := c.parseBinding(locationToQuery.Replace(location))
	if err != nil {
		return err
	}
	if hash == "" {
		return c.Session.Unbind(ctx, b)
	}
	for _, b.Arguments = range c.engine.BindingArguments(b) {
		if hashOf(b.Arguments) == hash {
			return c.Session.Unbind(ctx, b)
		}
	}
	return c.Session.Authorize("bindings", auth.ToUnbind(c.VHost, b.Source, b.Target, b.ToExchange)...)
}
