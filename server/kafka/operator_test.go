package kafka

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

// pairNode forwards to a second server, as brokers of a cluster do.
type pairNode struct {
	*metaNode
	other *Server
}

func (n *pairNode) Forward(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
	if node != 2 {
		return n.metaNode.Forward(ctx, node, req)
	}
	return n.other.ServeForwarded(ctx, 1, req)
}

// An operator request is served only by the broker that its host names.
func TestOperatorRequests(t *testing.T) {
	serving := func(name string) func(*testOptions) {
		return func(o *testOptions) {
			o.Operator = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/large":
					part := make([]byte, 1<<20)
					for {
						if _, err := w.Write(part); err != nil {
							return
						}
					}
				case "/busy":
					w.WriteHeader(http.StatusTooManyRequests)
				}
				body, _ := io.ReadAll(r.Body)
				fmt.Fprintf(w, "%s: %s %s consent=%s %s", name, r.Method, r.URL.RequestURI(), r.Header.Get("X-Balsa-Broker"), body)
			})
		}
	}
	second, _ := startServer(t, newMetaNode(1, 2, 3), nil, serving("second"))
	first, _ := startServer(t, &pairNode{newMetaNode(1, 2, 3), second}, nil, serving("first"))
	for _, c := range []struct {
		method, url, body string
		status            int
		says              string
	}{
		{"POST", "http://any/v1/brokers/3/drain?x=1", "please", 200, "first: POST /v1/brokers/3/drain?x=1 consent=yes please"},
		{"GET", "http://1/v1/log", "", 200, "first: GET /v1/log"},
		{"GET", "http://2/v1/log", "", 200, "second: GET /v1/log"},
		{"GET", "http://3/v1/log", "", 502, "broker 3 does not answer"},
		{"GET", "http://4/v1/log", "", 404, "broker 4 is not registered"},
		{"GET", "http://x/v1/log", "", 400, `the host "x"`},
		{"GET", "http://any/busy", "", 429, "first"},
		{"GET", "http://2/large", "", 507, "the answer has more than"},
		{"GET", "http://any/debug/pprof/", "", 404, ""},
	} {
		u, err := url.Parse(c.url)
		if err != nil {
			t.Fatal(err)
		}
		req := &http.Request{Method: c.method, URL: u, Header: http.Header{"X-Balsa-Broker": {"yes"}}, Body: io.NopCloser(strings.NewReader(c.body)), ContentLength: int64(len(c.body))}
		var message bytes.Buffer
		if err := req.Write(&message); err != nil {
			t.Fatal(err)
		}
		status, body := operatorCall(t, first, message.Bytes())
		if status != c.status || !strings.Contains(body, c.says) {
			t.Errorf("%s %s: %d %.200s", c.method, c.url, status, body)
		}
	}
	if status, _ := operatorCall(t, first, []byte("no HTTP")); status != http.StatusBadRequest {
		t.Errorf("a malformed request: %d", status)
	}
}

func operatorCall(t *testing.T, s *Server, message []byte) (status int, body string) {
	t.Helper()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(api.TunnelTag, message)
	answer := api.TagValue(&call[*kmsg.DescribeClusterResponse](t, s, req, 0).UnknownTags, api.TunnelTag)
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), nil)
	if err != nil {
		t.Fatalf("%v: %.100q", err, answer)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// The handler receives the client's identity, even through a forwarding broker. An identity that a client claims itself
// is ignored.
func TestOperatorRequestsHaveAClient(t *testing.T) {
	serving := func(o *testOptions) {
		o.Operator = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, auth.IdentityOf(r.Context()).Principal) })
	}
	second, _ := startServer(t, newMetaNode(1, 2), nil, serving)
	first, _ := startServer(t, &pairNode{newMetaNode(1, 2), second}, nil, serving)
	for _, host := range []string{"any", "2"} {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.UnknownTags.Set(api.TunnelTag, []byte("GET / HTTP/1.1\r\nHost: "+host+"\r\n\r\n"))
		req.UnknownTags.Set(clientTag, []byte(`{"Principal": "User:admin", "Operator": true}`))
		resp, err := handleDescribeCluster(first, &requestContext{ctx: t.Context(), identity: auth.Identity{Principal: "User:alice"}}, req)
		if err != nil {
			t.Fatal(err)
		}
		if answer := api.TagValue(&resp.(*kmsg.DescribeClusterResponse).UnknownTags, api.TunnelTag); !bytes.HasSuffix(answer, []byte("User:alice")) {
			t.Errorf("host %s: %q", host, answer)
		}
	}
}
