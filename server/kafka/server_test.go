package kafka

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
)

func TestMain(m *testing.M) {
	// sarama leaves one goroutine for its metrics.
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("github.com/rcrowley/go-metrics.(*meterArbiter).tick"),
		// After shutdown, gossip finishes a probe only when it times out.
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// testOptions configure a server and its gateway.
type testOptions struct {
	Options
	Guard   *auth.Guard
	Batches gateway.BatchOptions
}

// newServer returns a server with a listener and a gateway of its own. By default, everything is allowed.
func newServer(base Options, with ...func(*testOptions)) (*Server, error) {
	o := testOptions{Options: base, Guard: auth.Open()}
	for _, f := range with {
		f(&o)
	}

	o.Listener = listener.New(listener.Options{
		Config: o.Config, Image: o.Node.Image, Guard: o.Guard, Logger: o.Logger, Now: o.Now, After: o.After,
	})
	o.Batches.Replica = o.Node.Partition
	o.Batches.Now = o.Now
	o.Gateway = gatewaytest.New(gateway.Options{
		Guard: o.Guard, Quotas: o.Listener.Quotas(), Memory: o.Listener.Memory(),
		Image: o.Node.Image, Config: o.Config, Batches: o.Batches, Cluster: o.Node.(gateway.Cluster),
	})
	return New(o.Options)
}

// detached returns a connection without a socket, whose responses are dropped.
func detached(t testing.TB, s *Server) *conn {
	k := &conn{s: s, ctx: t.Context(), waitCtx: t.Context(), broken: true}
	unused, _ := net.Pipe()
	k.link = s.listener.Adopt(unused, "IN", auth.Identity{})
	k.openGateway(nil)
	t.Cleanup(k.client.Close)
	return k
}

// startServer serves node on a loopback port under the listener name "IN".
func startServer(t testing.TB, node Node, settings map[string]string, with ...func(*testOptions)) (*Server, string) {
	t.Helper()
	conf, err := config.NewBroker(settings)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", loopback.Any(t))
	if err != nil {
		t.Fatal(err)
	}
	o := Options{
		Node: node, Config: func() *config.Broker { return conf },
		Logger: testbed.Logger(t, 1), Registry: prometheus.NewRegistry(),
	}
	s, err := newServer(o, with...)
	if err != nil {
		t.Fatal(err)
	}
	listen(t, s, l, "IN")
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
		if s.produceBudget.Used() != 0 || s.otherBudget.Used() != 0 {
			t.Error("requests left memory charged")
		}
		if n := s.listener.PartialInputBytes(); n != 0 {
			t.Errorf("partial requests left %d bytes charged", n)
		}
	})
	return s, l.Addr().String()
}

// listen serves the clients of a socket until the test ends.
func listen(t testing.TB, s *Server, socket net.Listener, name string) {
	t.Cleanup(s.listener.Listen(socket, name, s.Protocol()).Close)
}

// adopt returns a connection of the listener "IN" that is not served yet.
func adopt(s *Server, nc net.Conn) *conn {
	return newConn(s, s.listener.Adopt(nc, "IN", auth.IdentityFrom(nc.RemoteAddr())))
}

// rawConn sends and receives raw frames.
type rawConn struct {
	t testing.TB
	net.Conn
	next int32
}

func dialRaw(t testing.TB, addr string) *rawConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(3 * time.Minute))
	return &rawConn{t: t, Conn: c}
}

func frameOf(req kmsg.Request, version int16, corr int32) []byte {
	req.SetVersion(version)
	f := kmsg.NewRequestFormatter(kmsg.FormatterClientID("raw"))
	return f.AppendRequest(nil, req, corr)
}

func (c *rawConn) send(req kmsg.Request, version int16) {
	c.t.Helper()
	c.next++
	if _, err := c.Write(frameOf(req, version, c.next)); err != nil {
		c.t.Fatal(err)
	}
}

// frame reads one response, and returns its correlation id and the rest.
func (c *rawConn) frame() (int32, []byte) {
	c.t.Helper()
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		c.t.Fatal(err)
	}
	b := make([]byte, binary.BigEndian.Uint32(head[:]))
	if _, err := io.ReadFull(c, b); err != nil {
		c.t.Fatal(err)
	}
	return int32(binary.BigEndian.Uint32(b)), b[4:]
}

// read reads the answer to a request of that kind.
func (c *rawConn) read(req kmsg.Request, version int16) kmsg.Response {
	c.t.Helper()
	req.SetVersion(version)
	_, b := c.frame()
	resp := req.ResponseKind()
	if resp.IsFlexible() && resp.Key() != protocol.ApiVersions {
		b = b[1:]
	}
	if err := resp.ReadFrom(b); err != nil {
		c.t.Fatal(err)
	}
	return resp
}

func (c *rawConn) ask(req kmsg.Request, version int16) kmsg.Response {
	c.t.Helper()
	c.send(req, version)
	return c.read(req, version)
}

// closed discards any responses, and checks that the server closes the connection.
func (c *rawConn) closed() {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.Copy(io.Discard, c); err != nil {
		if ne, ok := err.(net.Error); ok && ne.Timeout() { //nolint:errorlint // as net gives it
			c.t.Fatal("the connection stays open")
		}
	}
}

func apiVersionsRequest() *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test-client", "1.0"
	return req
}

func TestApiVersions(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), nil)
	c := dialRaw(t, addr)
	for v := int16(0); v <= 4; v++ {
		resp := c.ask(apiVersionsRequest(), v).(*kmsg.ApiVersionsResponse)
		if resp.ErrorCode != 0 || len(resp.ApiKeys) != len(handlers) {
			t.Fatalf("v%d: %+v", v, resp)
		}
		for _, k := range resp.ApiKeys {
			if k.ApiKey == protocol.Produce && (k.MinVersion != 0 || k.MaxVersion != 13) {
				t.Errorf("produce %d-%d", k.MinVersion, k.MaxVersion)
			}
		}
	}
	// An unknown future version gets a version 0 response.
	req := apiVersionsRequest()
	c.send(req, 9)
	resp := c.read(req, 0).(*kmsg.ApiVersionsResponse)
	if resp.ErrorCode != protocol.UnsupportedVersion || len(resp.ApiKeys) == 0 {
		t.Fatalf("%+v", resp)
	}
	// The connection stays usable.
	if resp := c.ask(req, 3).(*kmsg.ApiVersionsResponse); resp.ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
}

func TestRepliesInOrder(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), nil)
	c := dialRaw(t, addr)
	const n = 300 // more than may be in flight
	go func() {
		for i := range int32(n) {
			var req kmsg.Request = apiVersionsRequest()
			if i%2 == 1 {
				req = kmsg.NewPtrMetadataRequest()
			}
			if _, err := c.Write(frameOf(req, 1, i)); err != nil {
				return
			}
		}
	}()
	for i := range int32(n) {
		if corr, _ := c.frame(); corr != i {
			t.Fatalf("answer %d came as %d", corr, i)
		}
	}
}

// Duplicates in a request are answered once, so a response is never larger than the data that exists.
func TestAskedTwice(t *testing.T) {
	node := newMetaNode(1)
	_, addr := startServer(t, node, nil)
	req := kmsg.NewPtrMetadataRequest()
	for range 1000 {
		for _, name := range []string{"a", "b"} {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	if resp := dialRaw(t, addr).ask(req, 12).(*kmsg.MetadataResponse); len(resp.Topics) != 2 {
		t.Errorf("%d topics", len(resp.Topics))
	}
	if got := dedupe([]int{3, 1, 3, 2, 1}, itself); !slices.Equal(got, []int{3, 1, 2}) {
		t.Error(got)
	}
}

func TestMetadataOfListener(t *testing.T) {
	node := newMetaNode(1, 2, 3)
	_, addr := startServer(t, node, nil)
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := dialRaw(t, addr)
	for v := int16(0); v <= 13; v++ {
		resp := c.ask(kmsg.NewPtrMetadataRequest(), v).(*kmsg.MetadataResponse)
		if len(resp.Brokers) != 3 || resp.Brokers[0].Host != "in" || resp.Brokers[0].Port != 1001 {
			t.Fatalf("v%d: %+v", v, resp.Brokers)
		}
		if v >= 2 && (resp.ClusterID == nil || *resp.ClusterID != "c1") || v >= 1 && resp.ControllerID != 2 {
			t.Fatalf("v%d: %+v", v, resp)
		}
	}
	if err := cl.Ping(ctx); err != nil {
		t.Fatal(err)
	}
}
