package amqp10

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// statuses maps errors to the status of a reply. Any other error is a bad request.
var statuses = map[wire.Symbol]int{
	wire.NotFound:           http.StatusNotFound,
	wire.PreconditionFailed: http.StatusConflict,
	wire.UnauthorizedAccess: http.StatusForbidden, // a reserved name
	wire.InternalError:      http.StatusServiceUnavailable,
	wire.ConnectionForced:   http.StatusServiceUnavailable,
}

// serveRequest returns the reply to a management request. An error ends the session, which is how RabbitMQ's clients
// expect to learn of a missing permission.
func (c *conn) serveRequest(ctx context.Context, encoded []byte) ([]byte, error) {
	var m wire.Message
	if err := cmp.Or(ctx.Err(), m.Read(bodyLast(encoded))); err != nil {
		return nil, err
	}
	status, body, err := c.route(ctx, m.Properties[wire.Subject].Text(), m.Properties[wire.To].Text(), m.Value())
	if refusal.KindOf(err) == refusal.Denied {
		return nil, err
	}
	if err != nil {
		e := c.failure(err)
		status, body = cmp.Or(statuses[e.Condition], http.StatusBadRequest), e.Description
	}
	var properties [wire.CorrelationID + 1]any
	properties[wire.Subject], properties[wire.CorrelationID] = strconv.Itoa(status), m.Properties[wire.MessageID]
	reply := wire.Append(nil, wire.Composite(wire.DescribesProperties, properties[:]...))
	reply = wire.Append(reply,
		wire.Described{Descriptor: wire.DescribesApplicationProperties, Value: wire.Map{"http:response", "1.1"}})
	return wire.Append(reply, wire.Described{Descriptor: wire.DescribesAMQPValue, Value: body}), nil
}

// bodyLast repairs the requests of RabbitMQ's Python client, which puts an empty body before the properties.
func bodyLast(encoded []byte) []byte {
	first, rest, _ := wire.ReadValue(encoded) // Message.Read reports the error
	if kind, _ := first.Descriptor(); kind == wire.DescribesAMQPValue {
		return slices.Concat(rest, []byte(first))
	}
	return encoded
}

func (c *conn) route(ctx context.Context, method, target string, body wire.Value) (status int, reply any, err error) {
	target, query, _ := strings.Cut(target, "?")
	path, err := splitPath(target)
	if err != nil {
		return 0, nil, err
	}
	name := ""
	if len(path) > 1 && path[1] != "" && path[0] != "auth" {
		name, path[1] = path[1], "*"
	}
	switch method + " " + strings.Join(path, "/") {
	case "GET queues/*":
		return c.declareQueue(ctx, queue.Declare{VHost: c.VHost, Name: name, Passive: true})
	case "PUT queues/*":
		return c.putQueue(ctx, name, body)
	case "DELETE queues/*":
		return countReply(c.deleteQueue(ctx, name))
	case "DELETE queues/*/messages":
		return countReply(c.Session.PurgeQueue(ctx, c.VHost, name))
	case "PUT exchanges/*":
		err = c.putExchange(ctx, name, body)
	case "DELETE exchanges/*":
		err = c.Session.DeleteExchange(ctx, c.VHost, name, false)
	case "POST bindings":
		err = c.postBinding(ctx, body)
	case "GET bindings":
		reply, err = c.listBindings(query)
		return http.StatusOK, reply, err
	case "DELETE bindings/*":
		err = c.deleteBinding(ctx, strings.TrimPrefix(target, bindingsPath))
	case "PUT auth/tokens":
		if err = c.UpdateSecret(body.Text()); err != nil {
			c.Stop(wire.Errorf(wire.UnauthorizedAccess, "%v", err))
		}
	default:
		err = wire.Errorf(wire.InvalidField, "unknown management request %.20q %.100q", method, target)
	}
	return http.StatusNoContent, nil, err
}

func (c *conn) deleteQueue(ctx context.Context, name string) (messages int64, err error) {
	messages, err = c.Session.DeleteQueue(ctx, c.VHost, name, false, false)
	if err == nil {
		c.detachSenders(name)
	}
	return messages, err
}

func countReply(messages int64, err error) (int, any, error) {
	return http.StatusOK, wire.Map{"message_count", uint64(messages)}, err
}

// readBody stores the entries of a map in the variables that the argument `into` has for them.
func readBody(body wire.Value, into map[string]any) (err error) {
	if body.Type() != wire.TypeMap {
		return wire.Errorf(wire.InvalidField, "the body of the request is not a map")
	}
	for key, v := range body.Entries() {
		valid := v.IsNull()
		if valid {
			continue
		}
		switch to := into[key.Text()].(type) {
		case *bool:
			*to, valid = v.IsTrue(), v.Type() == wire.TypeBool
		case *string:
			*to, valid = v.Text(), v.Bytes() != nil
			err = checkLength(*to)
		case *fieldtable.Table:
			*to, err = v.Table()
			valid = v.Type() == wire.TypeMap
		}
		if !valid {
			return wire.Errorf(wire.InvalidField, "the field %.100q is unknown or has the wrong type", key.Text())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) putQueue(ctx context.Context, name string, body wire.Value) (int, any, error) {
	d := queue.Declare{VHost: c.VHost, Name: name, Durable: true}
	err := readBody(body, map[string]any{
		"durable": &d.Durable, "exclusive": &d.Exclusive, "auto_delete": &d.AutoDelete, "arguments": &d.Arguments,
	})
	if err != nil {
		return 0, nil, err
	}
	// The engine lets a classic queue stand for a quorum queue and the reverse, on which 0-9-1 programs may rely.
	status, reply, err := c.declareQueue(ctx, d)
	q, _ := c.Queues.Queue(c.VHost, name)
	asked, _ := d.Arguments["x-queue-type"].(string)
	if current, _ := q.Arguments["x-queue-type"].(string); err == nil && asked != "" && current != "" && asked != current {
		err = wire.Errorf(wire.PreconditionFailed,
			"inequivalent arg 'x-queue-type' for queue '%s' in vhost '%s': received '%s' but current is '%s'",
			name, c.VHost, asked, current)
	}
	return status, reply, err
}

func (c *conn) declareQueue(ctx context.Context, d queue.Declare) (status int, reply any, err error) {
	status = http.StatusOK
	if _, existed := c.Queues.Queue(c.VHost, d.Name); !existed && !d.Passive {
		status = http.StatusCreated
	}
	info, err := c.Session.DeclareQueue(ctx, d)
	if err != nil {
		return 0, nil, err
	}
	q, exists := c.Queues.Queue(c.VHost, d.Name)
	leader, hasLeader := rpc.MailboxBroker(d.Name)
	var replicas wire.Strings
	switch {
	case rpc.IsMailbox(d.Name):
		q.Type, q.Exclusive, q.AutoDelete = "rabbit_volatile_queue", true, true
		replicas = wire.Strings{nodeName(leader)}
	case !exists:
		return 0, nil, refusal.NoQueue(c.VHost, d.Name)
	default:
		l, known := c.node.Leader(q.Topic.ID, 0)
		leader, hasLeader = l.Node, known
		for _, r := range q.Topic.Partitions[0].Replicas {
			replicas = append(replicas, nodeName(r.Node))
		}
	}
	described := map[string]any{
		"name": d.Name, "vhost": c.VHost, "type": q.Type, "arguments": q.Arguments, "replicas": replicas,
		"durable": q.Durable, "exclusive": q.Exclusive, "auto_delete": q.AutoDelete,
		"message_count": uint64(info.Messages), "consumer_count": uint32(info.Consumers),
	}
	if hasLeader {
		described["leader"] = nodeName(leader)
	}
	return status, described, nil
}

func (c *conn) putExchange(ctx context.Context, name string, body wire.Value) error {
	e := queue.Exchange{VHost: c.VHost, Name: name, Type: "direct", Durable: true}
	err := readBody(body, map[string]any{
		"type": &e.Type, "durable": &e.Durable, "auto_delete": &e.AutoDelete, "internal": &e.Internal,
		"arguments": &e.Arguments,
	})
	if err != nil {
		return err
	}
	return c.Session.DeclareExchange(ctx, e)
}
