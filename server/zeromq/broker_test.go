package zeromq_test

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// broker is a whole broker that allows ZeroMQ endpoints on its test's own loopback address.
type broker struct {
	*servertest.Broker
	t     *testing.T
	admin operations.Client
}

// start marks the test as parallel, and starts a broker with settings of the form NAME=VALUE.
func start(t *testing.T, settings ...string) *broker {
	t.Parallel()
	return wrap(t, servertest.Start(t, staticSettings(t, settings...)))
}

func staticSettings(t *testing.T, settings ...string) map[string]string {
	host, _, _ := net.SplitHostPort(loopback.Any(t))
	static := map[string]string{config.ZeroMQListen: host + ":1024-65535", config.ZeroMQHosts: host}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		static[name] = value
	}
	return static
}

func wrap(t *testing.T, running *servertest.Broker) *broker {
	b := &broker{Broker: running, t: t}
	b.admin = operations.NewClient(b.kafka())
	return b
}

func (b *broker) kafka(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Address), kgo.DisableIdempotentWrite())...)
	testkit.Must(b.t, err)
	b.t.Cleanup(client.Close)
	return client
}

func (b *broker) channel() *amqp.Channel {
	conn, err := amqp.Dial("amqp://" + b.Address)
	testkit.Must(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	testkit.Must(b.t, err)
	return channel
}

// run runs a balsa command of the form "COMMAND [< INPUT]", which must succeed.
func (b *broker) run(line string) string {
	b.t.Helper()
	line, input, _ := strings.Cut(line, " < ")
	var stdout, stderr strings.Builder
	args := strings.Fields("balsa " + line + " --brokers " + b.Address)
	if code := cli.Run(b.t.Context(), args, strings.NewReader(input), &stdout, &stderr); code != 0 {
		b.t.Fatalf("balsa %s: exit code %d\n%s%s", line, code, &stdout, &stderr)
	}
	return stdout.String()
}

func (b *broker) declare(queue string, arguments map[string]any) {
	b.t.Helper()
	declaration := api.Declaration{Name: queue, Durable: true, Arguments: arguments}
	_, err := b.admin.API().DeclareQueue(b.t.Context(), "/", declaration)
	testkit.Must(b.t, err)
}

// awaitQueue waits until a queue has these numbers of messages.
func (b *broker) awaitQueue(name string, ready, unacknowledged int64) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the messages of "+name, func() error {
		q, err := b.admin.API().Queue(b.t.Context(), "/", name)
		if err != nil || q.Ready == nil {
			return cmp.Or(err, errors.New("the queue has no counts"))
		}
		if *q.Ready != ready || *q.Held != unacknowledged {
			return fmt.Errorf("%d are ready and %d unacknowledged", *q.Ready, *q.Held)
		}
		return nil
	})
}

// endpoint is an endpoint on one broker.
type endpoint struct {
	*broker
	name, address string
}

// bind runs balsa zeromq bind with a free port, and allows all types of sockets.
func (b *broker) bind(flags string) endpoint {
	b.t.Helper()
	return b.bindOnly("--pull " + flags)
}

func (b *broker) bindOnly(flags string) endpoint {
	b.t.Helper()
	address := loopback.Fixed(b.t)
	_, port, _ := net.SplitHostPort(address)
	b.run("zeromq bind " + port + " " + flags)
	return endpoint{b, port, address}
}

func (e endpoint) dial(socketType string) *zmtptest.Peer {
	e.t.Helper()
	return e.dialWith(zmtptest.Options{Type: socketType})
}

func (e endpoint) dialWith(o zmtptest.Options) *zmtptest.Peer {
	e.t.Helper()
	peer, err := zmtptest.Dial(e.t, e.address, o)
	testkit.Must(e.t, err)
	return peer
}

// refuses checks that a handshake fails without ERROR, after which a real socket would never reconnect.
func (e endpoint) refuses(o zmtptest.Options, reason string) {
	e.t.Helper()
	if _, err := zmtptest.Dial(e.t, e.address, o); err == nil || strings.Contains(err.Error(), "ERROR") {
		e.t.Fatalf("%+v: the handshake ends with %v", o, err)
	}
	e.awaitRefused(reason)
}

func (e endpoint) await(what string, condition func(api.Endpoint) bool) {
	e.t.Helper()
	testkit.UntilOK(e.t, what, func() error {
		all, err := e.admin.API().At(e.Config.NodeID()).ZeroMQ(e.t.Context())
		for _, state := range all {
			if state.Endpoint == e.name && condition(state) {
				return nil
			}
		}
		return cmp.Or(err, fmt.Errorf("%+v", all))
	})
}

func (e endpoint) awaitRefused(reason string) {
	e.t.Helper()
	e.await("refused: "+reason, func(s api.Endpoint) bool { return strings.Contains(s.Refused.Reason, reason) })
}

// awaitGone waits until the broker has finished with its only peer. It records a refusal after it has closed the
// socket, and keeps only the last one, so that record could otherwise replace the next peer's.
func (e endpoint) awaitGone(peer *zmtptest.Peer) {
	e.t.Helper()
	peer.AwaitEnd()
	testkit.Until(e.t, "the connection is no longer listed", func() bool {
		all, err := operations.ListConnections(e.t.Context(), e.admin)
		isZeroMQ := func(c api.Connection) bool { return c.Protocol == api.ProtocolZeroMQ }
		return err == nil && !slices.ContainsFunc(all, isZeroMQ)
	})
}

func (e endpoint) awaitDropped(count int64, reason string) {
	e.t.Helper()
	e.await("dropped: "+reason, func(s api.Endpoint) bool {
		return s.Dropped.Count == count && strings.Contains(s.Dropped.Reason, reason)
	})
}

// takeRequest receives a request as a REP socket, and returns the ID in its envelope.
func takeRequest(t *testing.T, worker *zmtptest.Peer, body ...string) string {
	t.Helper()
	frames := worker.Receive()
	expect(t, fmt.Sprintf("%q", frames[1:]), fmt.Sprintf("%q", append([]string{""}, body...)))
	return frames[0]
}

// expectRefusal receives the answer "refused" after the envelope of a DEALER socket.
func expectRefusal(t *testing.T, dealer *zmtptest.Peer, id, reason string) {
	t.Helper()
	got := strings.Join(dealer.Receive(), "|")
	if !strings.HasPrefix(got, id+"||refused: ") || !strings.Contains(got, reason) {
		t.Fatalf("received %q, want a refusal of %q with %q", got, id, reason)
	}
}

func nextDelivery(t *testing.T, from <-chan amqp.Delivery) (d amqp.Delivery) {
	t.Helper()
	select {
	case d = <-from:
	case <-time.After(testkit.Timeout):
		t.Fatal("the AMQP client receives no message")
	}
	return d
}

func expect[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}
