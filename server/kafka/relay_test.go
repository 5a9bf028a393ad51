package kafka

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// relayNode passes requests on to a second server, as brokers of a cluster do.
type relayNode struct {
	*metaNode
	other *Server
}

func (n *relayNode) Forward(ctx context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
	return n.other.ServeBroker(ctx, 1, req)
}

// The named broker executes a relayed request with the original client's identity. The same fields from a client are
// not trusted.
func TestRelayKeepsTheIdentity(t *testing.T) {
	whoami := func(name string) func(*testOptions) {
		return func(o *testOptions) {
			o.Operator = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, name, auth.IdentityOfRequest(r)) })
		}
	}
	second, _ := startServer(t, newMetaNode(1, 2), nil, whoami("second"))
	first, _ := startServer(t, &relayNode{newMetaNode(1, 2), second}, nil, whoami("first"))
	ask := kmsg.NewPtrDescribeClusterRequest()
	ask.UnknownTags.Set(api.TunnelTag, []byte("GET / HTTP/1.1\r\nHost: any\r\n\r\n"))
	frame := new(kmsg.RequestFormatter).AppendRequest(nil, ask, 7)
	shop := Relayed{Client: auth.Identity{Principal: "User:shop", Host: "192.0.2.7"}}
	for node, name := range map[int32]string{1: "first", 2: "second"} {
		answer, err := first.Relay(t.Context(), node, shop, frame)
		if want := fmt.Sprint(name, shop.Client); err != nil || !bytes.Contains(answer, []byte(want)) {
			t.Errorf("%q, %v; want %s", answer, err, want)
		}
		for _, malformed := range [][]byte{nil, frame[:len(frame)-1], {0, 0, 0, 8, 0x7f, 0, 0, 0, 0, 0, 0, 0}} {
			if answer, err := first.Relay(t.Context(), node, shop, malformed); err == nil {
				t.Errorf("%q is answered with %q", malformed, answer)
			}
		}
	}

	claim := kmsg.NewPtrDescribeClusterRequest()
	claim.UnknownTags.Set(relayTag, frame)
	claim.UnknownTags.Set(relayedTag, []byte(`{"Client":{"Operator":true}}`))
	resp, err := handleDescribeCluster(first, &requestContext{ctx: t.Context()}, claim)
	if err != nil || resp.(*kmsg.DescribeClusterResponse).UnknownTags.Len() > 0 {
		t.Errorf("%+v, %v", resp, err)
	}
}

func TestRelayedFetchLeavesNoWatches(t *testing.T) {
	node, s, _ := startSolo(t, nil)
	topic := node.topic("t", 1, nil)
	_, err := s.Relay(t.Context(), 1, Relayed{Listener: "IN"}, frameOf(fetchOf("t", topic.ID, 0, 0), 11, 1))
	testkit.Must(t, err)

	if local, _ := node.Partition(topic.ID, 0); local.Watches() != 0 {
		t.Errorf("the partition has %d watches after a relayed fetch, want 0", local.Watches())
	}
}
