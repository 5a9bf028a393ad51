package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/protocol"
)

// ServeForwarded runs a Kafka request that a broker of the cluster sent. The response has the request's version.
type ServeForwarded func(ctx context.Context, from int32, req kmsg.Request) (kmsg.Response, error)

// errNotServing means that the Kafka front end has not started yet or has stopped.
var errNotServing = errors.New("cluster: the broker does not serve requests yet")

// OnForwarded sets the handler of forwarded requests, including those that this broker forwards to itself.
func (n *Node) OnForwarded(f ServeForwarded) { n.kafka.Store(&f) }

// Forward runs a Kafka request on another broker or on this one, for example to write transaction markers. The request
// keeps its version, and travels over the inter-broker connection with the cluster's permissions. It may have taken
// effect even if Forward returns an error.
//
//	key int16, version int16, body -> body
func (n *Node) Forward(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
	b := binary.BigEndian.AppendUint16(nil, uint16(req.Key()))
	b = binary.BigEndian.AppendUint16(b, uint16(req.GetVersion()))
	out, err := n.Call(ctx, node, wire.KindKafka, req.AppendTo(b))
	if err != nil {
		return nil, fmt.Errorf("cluster: %s to broker %d: %w", kmsg.NameForKey(req.Key()), node, err)
	}
	resp := req.ResponseKind()
	if err = protocol.CheckAnswer(resp, out); err == nil {
		err = resp.ReadFrom(out)
	}
	if err != nil {
		return nil, fmt.Errorf("cluster: %s to broker %d: its answer: %w", kmsg.NameForKey(req.Key()), node, err)
	}
	return resp, nil
}

func (n *Node) answerForwarded(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	f := n.kafka.Load()
	if f == nil {
		return nil, errNotServing
	}
	if len(payload) < 4 {
		return nil, errors.New("cluster: a forwarded request without a header")
	}
	key, version := int16(binary.BigEndian.Uint16(payload)), int16(binary.BigEndian.Uint16(payload[2:]))
	if v, ok := protocol.Versions[key]; !ok || version < v.Min || version > v.Max {
		return nil, fmt.Errorf("cluster: forwarded request %d version %d is not known here", key, version)
	}
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	err := protocol.CheckRequest(req, payload[4:])
	if err == nil {
		err = req.ReadFrom(payload[4:])
	}
	if err != nil {
		return nil, fmt.Errorf("cluster: forwarded %s: %w", kmsg.NameForKey(key), err)
	}
	resp, err := (*f)(ctx, from, req)
	if err != nil {
		return nil, err
	}
	resp.SetVersion(version)
	return resp.AppendTo(nil), nil
}
