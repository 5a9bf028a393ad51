package zeromq_test

import (
	"bytes"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/servertest"
)

func listen(t *testing.T) net.Listener {
	socket, err := net.Listen("tcp", loopback.Any(t))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	testkit.Must(t, socket.(*net.TCPListener).SetDeadline(time.Now().Add(testkit.Timeout)))
	return socket
}

func TestEndpointsNeedTheBrokersConfiguration(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]map[string]string{
		"default":   nil,
		"elsewhere": {config.ZeroMQListen: "127.0.0.1:5550-5599", config.ZeroMQHosts: "localhost,::1/128"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, source, address := wrap(t, servertest.Start(t, settings)), listen(t), loopback.Fixed(t)
			_, port, _ := net.SplitHostPort(address)
			remote := "tcp://" + source.Addr().String()
			endpoints := map[string]*string{config.ZeroMQEndpoints: new(port + "," + remote)}
			_, err := b.admin.CreateTopic(t.Context(), 1, 1, endpoints, "events")
			testkit.Must(t, err)
			b.run("produce events < the partition has a leader")
			for name, setting := range map[string]string{port: config.ZeroMQListen, remote: config.ZeroMQHosts} {
				endpoint{broker: b, name: name}.await("the endpoint fails", func(s api.Endpoint) bool {
					return s.State == api.EndpointFailed && strings.Contains(s.Problem, setting)
				})
			}
			expect(t, loopback.Free(address), true)

			// A connection of the broker would be accepted before this one.
			own, err := net.Dial("tcp", source.Addr().String())
			testkit.Must(t, err)
			defer own.Close()
			first, err := source.Accept()
			testkit.Must(t, err)
			defer first.Close()
			expect(t, first.RemoteAddr().String(), own.LocalAddr().String())
		})
	}
}

// awaitSettledLeader waits until every broker names the preferred leader of a topic, with all replicas in sync.
func awaitSettledLeader(t *testing.T, brokers []*servertest.Broker, name string) {
	for _, b := range brokers {
		node := b.Services().Node
		testkit.Until(t, "the broker names the preferred leader", func() bool {
			topic := node.Image().Topic(name)
			if topic == nil {
				return false
			}
			partition := &topic.Partitions[0]
			leader, inSync := node.Leadership(topic, partition)
			return leader.Node == partition.Replicas[0].Node && len(inSync) == len(brokers)
		})
	}
}

func TestOneBrokerDialsAndAnotherTakesOver(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string { return staticSettings(t) })
	b, source := wrap(t, brokers[0]), listen(t)
	b.run("topic create readings -p 1 -r 3")
	awaitSettledLeader(t, brokers, "readings")
	b.run("zeromq connect tcp://" + source.Addr().String() + " --stream readings --confirm")
	store := func() *zmtptest.Peer {
		conn, err := source.Accept()
		testkit.Must(t, err)
		peer, err := zmtptest.Handshake(t, conn, zmtptest.Options{Type: "REQ"})
		testkit.Must(t, err)
		peer.Send("", "reading")
		peer.Expect("", "stored")
		return peer
	}
	store().Close()
	peer := store()
	states, err := operations.ListEndpoints(t.Context(), b.admin)
	testkit.Must(t, err)
	states = slices.DeleteFunc(states, func(s api.Endpoint) bool { return s.State == api.EndpointStandby })
	expect(t, len(states), 1)
	expect(t, states[0].State, api.EndpointConnected)

	go brokers[states[0].Broker-1].Stop() // The test's cleanup waits for it.
	peer.AwaitEnd()
	store()
}

func TestDialledConnectionOutlastsItsBrokersLeadership(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string { return staticSettings(t) })
	b, source := wrap(t, brokers[0]), listen(t)
	b.run("topic create readings -p 1 -r 3")
	awaitSettledLeader(t, brokers, "readings")
	name := "tcp://" + source.Addr().String()
	b.run("zeromq connect " + name + " --stream readings --confirm")
	accept := func() *zmtptest.Peer {
		conn, err := source.Accept()
		testkit.Must(t, err)
		peer, err := zmtptest.Handshake(t, conn, zmtptest.Options{Type: "REQ"})
		testkit.Must(t, err)
		peer.Ping()
		return peer
	}
	on := func(id int32) endpoint { return endpoint{broker: wrap(t, brokers[id-1]), name: name} }
	connected := func(s api.Endpoint) bool { return s.State == api.EndpointConnected }
	peer := accept()

	// Move the leadership, and wait until the dialler knows of it.
	first := b.Services().Node.Image().Topic("readings").Partitions[0].Replicas[0].Node
	next := first%3 + 1
	b.run("partition transfer-leader readings:0 --to " + strconv.Itoa(int(next)))
	node := brokers[first-1].Services().Node
	testkit.Until(t, "the dialler knows the new leader", func() bool {
		leader, _ := node.Leader(node.Image().Topic("readings").ID, 0)
		return leader.Node == next
	})

	on(first).await("the old leader stays connected", connected)
	on(next).await("the new leader waits", func(s api.Endpoint) bool { return s.State == api.EndpointStandby })
	peer.Send("", "reading")
	peer.Expect("", "stored")

	peer.Close()
	accept()
	on(next).await("the new leader connects", connected)
}

func TestSocketTypesFitTheirDestination(t *testing.T) {
	b := start(t)
	queue, stream := b.bind("--queue q"), b.bind("--stream s")
	for socketType, partner := range map[string]string{
		"PUSH": "PULL", "PULL": "PUSH", "REQ": "ROUTER", "DEALER": "ROUTER", "REP": "DEALER",
	} {
		peer := queue.dialWith(asAlice(socketType)) // Without security, any login is accepted.
		expect(t, peer.Partner, partner)
		peer.Ping()
	}
	queue.refuses(zmtptest.Options{Type: "SUB"}, "needs a stream")
	queue.refuses(zmtptest.Options{Type: "ROUTER"}, "not supported")
	stream.refuses(zmtptest.Options{Type: "PULL"}, "needs a queue")
	stream.refuses(zmtptest.Options{Type: "REQ"}, "without --confirm")
	stream.refuses(zmtptest.Options{Type: "REP"}, `"REP" socket: it needs a queue`)
}

func TestEndpointEndsWithItsTopic(t *testing.T) {
	e := start(t).bind("--stream events")
	sender, subscriber := e.dial("PUSH"), e.subscribe()
	e.bind("--stream events --confirm") // Other changes keep the connections.
	sender.Send("event")
	subscriber.Expect("event")

	e.run("topic delete events --yes")
	e.run("topic create events")
	sender.AwaitEnd()
	subscriber.AwaitEnd()
	testkit.Until(t, "the port is closed", func() bool { return loopback.Free(e.address) })
}

func TestGracefulStopStoresWhatIsInTransit(t *testing.T) {
	t.Parallel()
	settings := loopback.Broker(t)
	maps.Copy(settings, staticSettings(t, "log.dirs="+t.TempDir()))
	e := wrap(t, servertest.Start(t, settings)).bind("--queue tasks")
	sender, worker := e.dial("PUSH"), e.dial("PULL")
	sender.Send("received")
	worker.Expect("received")

	// These messages and the receipt cross the broker's end of the connection.
	go e.Stop()
	_, err := io.ReadAll(sender)
	testkit.Must(t, err)
	sender.SendBytes(bytes.Repeat(zmtptest.Encode("in transit"), 100))
	sender.Close()
	worker.AnswerPing()
	worker.AwaitEnd()
	e.Stop()

	e.broker = wrap(t, servertest.Start(t, settings))
	e.awaitQueue("tasks", 100, 0)
	e.dial("PULL").Expect("in transit")
}

func TestConcurrentChangesAllTakeEffect(t *testing.T) {
	b := start(t)
	b.declare("q", nil)
	for _, wanted := range []int{8, 0} {
		var changes sync.WaitGroup
		for port := 1; port <= 8; port++ { // The broker does not allow these ports.
			name, replacement := strconv.Itoa(port), ""
			if wanted > 0 {
				replacement = name
			}
			changes.Go(func() {
				if err := operations.SetEndpoint(t.Context(), b.admin, "q", name, replacement); err != nil {
					t.Error(err)
				}
			})
		}
		changes.Wait()
		all, err := operations.ListEndpoints(t.Context(), b.admin)
		testkit.Must(t, err)
		expect(t, len(all), wanted)
	}
}

func TestTemporaryQueueGetsNoPort(t *testing.T) {
	b := start(t)
	_, err := b.channel().QueueDeclare("q", false, false, true, false, nil)
	testkit.Must(t, err)
	_, port, _ := net.SplitHostPort(loopback.Fixed(t))
	testkit.Must(t, operations.SetEndpoint(t.Context(), b.admin, "q", port, port))
	e := endpoint{broker: b, name: port}
	e.await("the problem", func(s api.Endpoint) bool { return strings.Contains(s.Problem, "temporary") })
}

func TestStreamIsCreatedInAVirtualHost(t *testing.T) {
	b := start(t)
	b.run("vhost create shop")
	e := b.bind("--stream events --vhost shop")
	e.await("the topic", func(s api.Endpoint) bool { return s.Topic == "shop.events" })
}

func TestEndpointLeavesAStoppedBrokerItsPort(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string { return staticSettings(t) })
	b := wrap(t, brokers[0])
	b.run("topic create events -p 1 -r 3")
	_, port, _ := net.SplitHostPort(brokers[2].Address)
	brokers[2].Stop()

	testkit.UntilOK(t, "the endpoint is stored", func() error {
		return operations.SetEndpoint(t.Context(), b.admin, "events", port, port)
	})
	e := endpoint{broker: b, name: port}
	e.await("the problem", func(s api.Endpoint) bool { return strings.Contains(s.Problem, "belongs to broker 3") })
}

func TestStatusSaysThatBrokersCannotConnectToEachOther(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the time limit of a handshake")
	}
	b := start(t)
	e := endpoint{broker: b, name: "tcp://" + b.bind("--stream source").address}
	b.run("zeromq connect " + e.name + " --stream copy")
	e.await("the problem", func(s api.Endpoint) bool { return strings.Contains(s.Problem, "port of a Balsa broker") })
}
