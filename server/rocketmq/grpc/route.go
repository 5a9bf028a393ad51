package grpc

import (
	"cmp"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq"
)

// Any broker takes any call, so a route names only the addresses with which the client was started. They work behind
// any translation of ports, and the client never needs a broker that is down.

// maxEndpointBytes limits those addresses, which a route repeats for each queue.
const maxEndpointBytes = 2048

// allTypes are the types of messages that every topic accepts. Java fails on a queue without any.
var allTypes = []messaging.MessageType{messaging.Normal, messaging.FIFO, messaging.Delayed, messaging.Transactional}

// route returns the queues of a topic, and the broker that the client finds them at.
func (x *call) route(topic *messaging.Resource, at *messaging.Endpoints) (rocketmq.Route, *messaging.Broker, error) {
	if err := cmp.Or(checkTopic(topic.Text()), checkEndpoints(topic, at)); err != nil {
		return rocketmq.Route{}, nil, err
	}
	route, err := x.client.Route(x.ctx, topic.Name)
	if err == nil {
		x.client.uses(topic.Name, nil)
	}
	return route, &messaging.Broker{Name: x.client.BrokerName(), Endpoints: at}, err
}

func checkEndpoints(topic *messaging.Resource, at *messaging.Endpoints) error {
	const overhead = 8
	if at == nil || len(at.Addresses) == 0 {
		return refuse(messaging.IllegalAccessPoint, "the request names no endpoint")
	}
	size := len(topic.ResourceNamespace)
	for _, a := range at.Addresses {
		size += len(a.Host) + overhead
	}
	if size > maxEndpointBytes {
		return refuse(messaging.IllegalAccessPoint, "the endpoints and the namespace exceed %d bytes", maxEndpointBytes)
	}
	return nil
}

var permissions = map[int]messaging.Permission{
	0: messaging.NoAccess, wire.PermRead: messaging.ReadOnly, wire.PermWrite: messaging.WriteOnly,
	wire.PermRead | wire.PermWrite: messaging.ReadWrite,
}

// queryRoute serves QueryRoute. The broker chooses the partition of every call, so a route needs only a few queues.
func (x *call) queryRoute(r *messaging.QueryRouteRequest) (messaging.Payload, error) {
	const maxQueues = 64
	route, broker, err := x.route(r.Topic, r.Endpoints)
	if err != nil {
		return nil, err
	}

	response := &messaging.QueryRouteResponse{Status: success}
	for i := range min(route.Read, maxQueues) {
		perm := route.Perm
		if i >= route.Write {
			perm &^= wire.PermWrite
		}
		response.MessageQueues = append(response.MessageQueues, &messaging.Queue{
			Topic: r.Topic, ID: int32(i), Permission: permissions[perm], Broker: broker, AcceptMessageTypes: allTypes,
		})
	}
	return response, nil
}

// queryAssignment serves QueryAssignment. Every push consumer receives from all partitions, also in an ordered group.
func (x *call) queryAssignment(r *messaging.QueryAssignmentRequest) (messaging.Payload, error) {
	if err := checkGroup(r.Group.Text()); err != nil {
		return nil, err
	}
	route, broker, err := x.route(r.Topic, r.Endpoints)
	if err != nil {
		return nil, err
	}
	if _, err := x.client.Group(x.ctx, r.Group.Name); err != nil {
		return nil, err
	}
	if route.Perm&wire.PermRead == 0 {
		return nil, refuse(messaging.Forbidden, "the topic %q has no readable queue", r.Topic.Name)
	}

	all := &messaging.Queue{Topic: r.Topic, ID: -1, Permission: permissions[route.Perm], Broker: broker}
	return &messaging.QueryAssignmentResponse{
		Status:      success,
		Assignments: []*messaging.Assignment{{MessageQueue: all}},
	}, nil
}
