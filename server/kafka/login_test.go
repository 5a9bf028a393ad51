package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// loginNode returns a node with two users: alice with the password "right", and bob with "other".
type loginNode struct {
	*metaNode
	users atomic.Pointer[meta.Users]
}

func newLoginNode(t testing.TB) *loginNode {
	t.Helper()
	n := &loginNode{metaNode: newMetaNode(1)}
	users := &meta.Users{Secret: "secret"}
	for name, password := range map[string]string{"alice": "right", "bob": "other"} {
		users.ByName.Set(name, meta.User{
			meta.ScramSHA256: auth.NewCredential(meta.ScramSHA256, password), meta.ScramSHA512: auth.NewCredential(meta.ScramSHA512, password),
		})
	}
	n.users.Store(users)
	return n
}

func (n *loginNode) image() *meta.Image {
	img := *n.Image()
	img.Users = n.users.Load()
	return &img
}

// startWithLogin serves n on a listener that requires SASL.
func startWithLogin(t testing.TB, n *loginNode, settings map[string]string) (*Server, string) {
	t.Helper()
	all := map[string]string{
		"listener.security.protocol.map": "IN:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN",
		"connection.failed.authentication.delay.ms": "1",
	}
	maps.Copy(all, settings)
	return startServer(t, n, all, func(o *testOptions) {
		o.Guard = auth.New(auth.Options{Config: o.Config, Image: n.image, Logger: o.Logger})
	})
}

func mechanisms(user, password string) []sasl.Mechanism {
	return []sasl.Mechanism{
		scram.Auth{User: user, Pass: password}.AsSha256Mechanism(), scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
		plain.Auth{User: user, Pass: password}.AsMechanism(),
	}
}

func ping(t testing.TB, addr string, m sasl.Mechanism) error {
	t.Helper()
	opts := []kgo.Opt{kgo.SeedBrokers(addr), kgo.RetryTimeout(time.Second), kgo.RequestRetries(0)}
	if m != nil {
		opts = append(opts, kgo.SASL(m))
	}
	c, err := kgo.NewClient(opts...)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return c.Ping(ctx)
}

func TestLogin(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), nil)
	for _, m := range mechanisms("alice", "right") {
		if err := ping(t, addr, m); err != nil {
			t.Errorf("%s: %v", m.Name(), err)
		}
	}
	for _, m := range slices.Concat(mechanisms("alice", "wrong"), mechanisms("nobody", "right")) {
		if err := ping(t, addr, m); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("%s with wrong credentials: %v", m.Name(), err)
		}
	}
	if err := ping(t, addr, nil); err == nil {
		t.Error("a client without login is served")
	}
}

func handshake(mechanism string) *kmsg.SASLHandshakeRequest {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Mechanism = mechanism
	return req
}

func authenticate(message string) *kmsg.SASLAuthenticateRequest {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SASLAuthBytes = []byte(message)
	return req
}

func TestUnknownMechanismIsToldTheOthers(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), nil)
	c := dialRaw(t, addr)
	resp := c.ask(handshake("GSSAPI"), 1).(*kmsg.SASLHandshakeResponse)
	if resp.ErrorCode != protocol.UnsupportedSaslMechanism || !slices.Equal(resp.SupportedMechanisms, []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"}) {
		t.Errorf("%+v", resp)
	}
	c.closed()
}

// What a client may send at each point of a login. Everything else closes the connection, as in Kafka.
func TestOrderOfALogin(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), nil)

	c := dialRaw(t, addr)
	c.send(kmsg.NewPtrApiVersionsRequest(), 99)
	if resp := c.read(kmsg.NewPtrApiVersionsRequest(), 0).(*kmsg.ApiVersionsResponse); resp.ErrorCode != protocol.UnsupportedVersion || len(resp.ApiKeys) == 0 {
		t.Errorf("an unknown version of ApiVersions: %+v", resp)
	}
	if resp := c.ask(apiVersionsRequest(), 3).(*kmsg.ApiVersionsResponse); resp.ErrorCode != 0 {
		t.Error(resp.ErrorCode)
	}
	if resp := c.ask(handshake("PLAIN"), 1).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != 0 {
		t.Error(resp.ErrorCode)
	}
	if resp := c.ask(authenticate("\x00alice\x00right"), 2).(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 0 {
		t.Errorf("%+v", resp)
	}
	// The session does not expire, so re-authentication is rejected.
	if resp := c.ask(handshake("PLAIN"), 1).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != protocol.IllegalSaslState {
		t.Error(resp.ErrorCode)
	}
	if resp := c.ask(authenticate("x"), 1).(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != protocol.IllegalSaslState {
		t.Error(resp.ErrorCode)
	}
	if resp := c.ask(kmsg.NewPtrMetadataRequest(), 9).(*kmsg.MetadataResponse); len(resp.Brokers) == 0 {
		t.Error("the connection does not go on")
	}

	c = dialRaw(t, addr)
	c.ask(handshake("PLAIN"), 1)
	if resp := c.ask(apiVersionsRequest(), 3).(*kmsg.ApiVersionsResponse); resp.ErrorCode != protocol.IllegalSaslState {
		t.Errorf("ApiVersions after the handshake: %d", resp.ErrorCode)
	}
	c.closed()

	for _, req := range []kmsg.Request{kmsg.NewPtrMetadataRequest(), authenticate("\x00alice\x00right"), kmsg.NewPtrProduceRequest()} {
		c = dialRaw(t, addr)
		c.send(req, protocol.Versions[req.Key()].Min)
		c.closed()
		c = dialRaw(t, addr)
		c.ask(handshake("PLAIN"), 1)
		if req.Key() != protocol.SaslAuthenticate {
			c.send(req, protocol.Versions[req.Key()].Min)
			c.closed()
		}
	}
}

// Old clients send the messages of the mechanism without Kafka's headers.
func TestLoginWithoutHeaders(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), nil)
	for message, right := range map[string]bool{"\x00alice\x00right": true, "\x00alice\x00wrong": false, "": false} {
		c := dialRaw(t, addr)
		c.ask(handshake("PLAIN"), 0)
		if _, err := c.Write(append([]byte{0, 0, 0, byte(len(message))}, message...)); err != nil {
			t.Fatal(err)
		}
		if !right {
			c.closed()
			continue
		}
		var answer [4]byte
		if _, err := c.Read(answer[:]); err != nil || answer != [4]byte{} {
			t.Fatalf("%x, %v", answer, err)
		}
		if resp := c.ask(kmsg.NewPtrMetadataRequest(), 9).(*kmsg.MetadataResponse); len(resp.Brokers) == 0 {
			t.Error("no metadata after the login")
		}
	}
}

// Requests pipelined behind a login are not processed until it succeeds, and never if it fails.
func TestNothingBehindAFailedLoginIsCarriedOut(t *testing.T) {
	n := newLoginNode(t)
	s, addr := startWithLogin(t, n, nil)
	create := kmsg.NewPtrMetadataRequest()
	create.AllowAutoTopicCreation = true
	for i, messages := range [][]string{
		{"\x00alice\x00wrong"}, {""}, {"\x00alice"}, {"\x00bob\x00right", "\x00alice\x00right"}, {},
	} {
		c := dialRaw(t, addr)
		packet := frameOf(handshake("PLAIN"), 1, 1)
		for _, m := range messages {
			packet = append(packet, frameOf(authenticate(m), 1, 2)...)
		}
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = new(fmt.Sprintf("topic%d", i))
		create.Topics = []kmsg.MetadataRequestTopic{topic}
		packet = append(packet, frameOf(create, 9, 3)...)
		packet = append(packet, frameOf(kmsg.NewPtrProduceRequest(), 9, 4)...)
		if _, err := c.Write(packet); err != nil {
			t.Fatal(err)
		}
		c.closed()
	}
	for _, key := range []int16{protocol.Metadata, protocol.Produce} {
		if _, handled := s.m.perAPI.Load(key); handled {
			t.Errorf("a %s request was carried out", kmsg.NameForKey(key))
		}
	}

	// The same packet with the right password works.
	c := dialRaw(t, addr)
	packet := append(frameOf(handshake("PLAIN"), 1, 1), frameOf(authenticate("\x00alice\x00right"), 1, 2)...)
	if _, err := c.Write(append(packet, frameOf(kmsg.NewPtrMetadataRequest(), 9, 3)...)); err != nil {
		t.Fatal(err)
	}
	c.read(handshake(""), 1)
	c.read(authenticate(""), 1)
	if resp := c.read(kmsg.NewPtrMetadataRequest(), 9).(*kmsg.MetadataResponse); len(resp.Brokers) == 0 {
		t.Error("no metadata after the login")
	}
}

func TestLargeRequestsBeforeALogin(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), map[string]string{"sasl.server.max.receive.size": "40000"})
	c := dialRaw(t, addr)
	c.ask(handshake("PLAIN"), 1)
	if resp := c.ask(authenticate(string(make([]byte, 39_000))), 1).(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != protocol.SaslAuthenticationFailed {
		t.Errorf("%+v", resp)
	}
	c = dialRaw(t, addr)
	c.ask(handshake("PLAIN"), 1)
	c.send(authenticate(string(make([]byte, 41_000))), 1)
	c.closed()
}

func (c *rawConn) login(message string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	if resp := c.ask(handshake("PLAIN"), 1).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != 0 {
		c.t.Fatalf("%+v", resp)
	}
	return c.ask(authenticate(message), 1).(*kmsg.SASLAuthenticateResponse)
}

func TestLoginAgain(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), map[string]string{"connections.max.reauth.ms": "3600000"})
	c := dialRaw(t, addr)
	if resp := c.login("\x00alice\x00right"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis < 1 || resp.SessionLifetimeMillis > 3_600_000 {
		t.Fatalf("%+v", resp)
	}
	// If the login and requests share a packet, all are answered in order.
	packet := slices.Concat(frameOf(kmsg.NewPtrMetadataRequest(), 9, 1), frameOf(handshake("PLAIN"), 1, 2), frameOf(authenticate("\x00alice\x00right"), 1, 3),
		frameOf(kmsg.NewPtrMetadataRequest(), 9, 4))
	if _, err := c.Write(packet); err != nil {
		t.Fatal(err)
	}
	for want := range int32(4) {
		if got, _ := c.frame(); got != want+1 {
			t.Fatalf("answer %d, want %d", got, want+1)
		}
	}
	if resp := c.login("\x00bob\x00other"); resp.ErrorCode != protocol.SaslAuthenticationFailed {
		t.Errorf("another user goes on with the session: %+v", resp)
	}
	c.closed()

	c = dialRaw(t, addr)
	c.login("\x00alice\x00right")
	if resp := c.ask(handshake("SCRAM-SHA-256"), 1).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != protocol.UnsupportedSaslMechanism {
		t.Errorf("another mechanism goes on with the session: %+v", resp)
	}
	c.closed()

	c = dialRaw(t, addr)
	c.login("\x00alice\x00right")
	if resp := c.login("\x00alice\x00wrong"); resp.ErrorCode != protocol.SaslAuthenticationFailed {
		t.Errorf("%+v", resp)
	}
	c.closed()
}

func TestExpiredSession(t *testing.T) {
	_, addr := startWithLogin(t, newLoginNode(t), map[string]string{"connections.max.reauth.ms": "1"})
	c := dialRaw(t, addr)
	for range 3 { // also when it is late
		c.login("\x00alice\x00right")
	}
	for {
		c.next++
		if _, err := c.Write(frameOf(apiVersionsRequest(), 3, c.next)); err != nil {
			break
		}
		if _, err := c.Read(make([]byte, 1<<16)); err != nil {
			break
		}
	}
}

// Deleting a user closes only that user's connections, and so does changing a password.
func TestDeletedUser(t *testing.T) {
	n := newLoginNode(t)
	s, addr := startWithLogin(t, n, nil)
	changed := make(chan chan struct{}, 1)
	changed <- make(chan struct{})
	now := func() <-chan struct{} { c := <-changed; changed <- c; return c }
	var following sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	following.Go(func() { s.guard.Follow(ctx, now) })
	defer following.Wait()
	defer cancel()

	alice, bob := dialRaw(t, addr), dialRaw(t, addr)
	alice.login("\x00alice\x00right")
	bob.login("\x00bob\x00other")
	change := func(name string, u meta.User) {
		users := *n.users.Load()
		users.ByName = users.ByName.Fork()
		users.ByName.Delete(name)
		if u != nil {
			users.ByName.Set(name, u)
		}
		n.users.Store(&users)
		c := <-changed
		changed <- make(chan struct{})
		close(c)
	}
	change("alice", nil)
	alice.closed()
	if resp := bob.ask(kmsg.NewPtrMetadataRequest(), 9).(*kmsg.MetadataResponse); len(resp.Brokers) == 0 {
		t.Error("the deletion of another user ends a connection")
	}
	change("bob", meta.User{meta.ScramSHA256: auth.NewCredential(meta.ScramSHA256, "new")})
	bob.closed()
}

// mistakes counts the connections that were closed because of what their clients sent.
func mistakes(t testing.TB, s *Server) float64 {
	t.Helper()
	r := prometheus.NewRegistry()
	r.MustRegister(s.m.malformed)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return families[0].GetMetric()[0].GetCounter().GetValue()
}

// A panic during login closes one connection, and does not stop the broker.
func TestPanicWithinALogin(t *testing.T) {
	var broken atomic.Bool
	n := newLoginNode(t)
	settings := map[string]string{"listener.security.protocol.map": "IN:SASL_PLAINTEXT"}
	s, addr := startServer(t, n, settings, func(o *testOptions) {
		o.Guard = auth.New(auth.Options{Config: o.Config, Image: func() *meta.Image {
			if broken.Load() {
				panic("a fault")
			}
			return n.image()
		}})
	})
	broken.Store(true)
	c := dialRaw(t, addr)
	c.send(handshake("SCRAM-SHA-256"), 1)
	c.closed()
	broken.Store(false)
	if err := ping(t, addr, mechanisms("alice", "right")[0]); err != nil {
		t.Error(err)
	}
	if got := mistakes(t, s); got != 1 {
		t.Errorf("%v connections were closed because of what the client sent, want 1", got)
	}
}

// closeWatcher calls a function before it closes its connection.
type closeWatcher struct {
	net.Conn
	closing func()
}

func (c closeWatcher) Close() error {
	c.closing()
	return c.Conn.Close()
}

// A client's error is counted in the metrics before its connection is closed.
func TestMistakeIsCountedBeforeTheClose(t *testing.T) {
	s, _ := startWithLogin(t, newLoginNode(t), nil)
	ours, theirs := net.Pipe()
	go func() { _, _ = theirs.Write([]byte("this is no request")) }()
	counted := -1.0
	adopt(s, closeWatcher{ours, sync.OnceFunc(func() { counted = mistakes(t, s) })}).serve()
	if counted != 1 {
		t.Errorf("%v mistakes were counted at the close, want 1", counted)
	}
}

// A load balancer's port probe does not count as a client error.
func TestLookingAtThePortIsNoMistake(t *testing.T) {
	s, addr := startWithLogin(t, newLoginNode(t), nil)
	c := dialRaw(t, addr)
	_ = c.Close()
	if err := ping(t, addr, mechanisms("alice", "right")[0]); err != nil {
		t.Error(err)
	}
	for s.listener.Connections() > 0 {
		time.Sleep(time.Millisecond)
	}
	if got := mistakes(t, s); got != 0 {
		t.Errorf("%v connections were closed because of what the client sent, want 0", got)
	}
}

// A throttled request is not processed if its user is deleted meanwhile.
func TestRequestOfADeletedUser(t *testing.T) {
	n := newLoginNode(t)
	held := make(chan struct{}, 1)
	settings := map[string]string{
		"listener.security.protocol.map": "IN:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
	}
	s, addr := startServer(t, n, settings, func(o *testOptions) {
		o.Guard = auth.New(auth.Options{Config: o.Config, Image: n.image})
		o.After = func(time.Duration) <-chan time.Time { held <- struct{}{}; return nil }
	})
	c := dialRaw(t, addr)
	c.login("\x00alice\x00right")
	for k := range s.conns.All() {
		k.muted.Store(math.MaxInt64) // as a quota does
	}
	c.send(kmsg.NewPtrProduceRequest(), 9)
	<-held
	n.users.Store(&meta.Users{Secret: "secret"})
	once, cancel := context.WithCancel(t.Context())
	cancel()
	s.guard.Follow(once, func() <-chan struct{} { return nil })
	c.closed()
	for s.listener.Connections() > 0 {
		time.Sleep(time.Millisecond)
	}
	if _, handled := s.m.perAPI.Load(protocol.Produce); handled {
		t.Error("the request was carried out")
	}
}

// A request must arrive completely before the session expires. Its first bytes do not keep the session open.
func TestRequestThatBeginsBeforeTheSessionEnds(t *testing.T) {
	s, addr := startWithLogin(t, newLoginNode(t), map[string]string{"connections.max.reauth.ms": "300"})
	c := dialRaw(t, addr)
	c.login("\x00alice\x00right")
	frame := frameOf(kmsg.NewPtrProduceRequest(), 9, 4)
	if _, err := c.Write(frame[:10]); err != nil {
		t.Fatal(err)
	}
	time.Sleep(400 * time.Millisecond) // the session
	_, _ = c.Write(frame[10:])         // the connection may be closed already
	c.closed()
	if _, handled := s.m.perAPI.Load(protocol.Produce); handled {
		t.Error("the request was carried out")
	}
}
