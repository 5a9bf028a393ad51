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

// errNotServing: the broker's front door is not open yet, or no more.
var errNotServing = errors.New("cluster: the broker does not serve requests yet")

// OnForwarded sets what runs the requests that other brokers forward, and those that this one forwards to itself.
func (n *Node) OnForwarded(f ServeForwarded) { n.kafka.Store(&f) }

// Forward runs a Kafka request, in the version that is set in it, on another broker or on this one: markers to the
// leaders, partitions of a transaction to its coordinator. The request may have been carried out when it returns an error. It
// travels on the connection between the brokers, with the cluster's authority.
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
