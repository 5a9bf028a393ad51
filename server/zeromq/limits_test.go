package zeromq_test

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/service/queue"
)

func TestConnectionContinuesAfterAnOversizedMessage(t *testing.T) {
	e := start(t).bind("--queue tasks")
	large := strings.Repeat("x", 16<<20)
	sender, worker := e.dial("PUSH"), e.dialWith(oldPuller)
	sender.Send(large)
	sender.Send(make([]string, zmtp.MaxFrames+1)...)
	sender.Send(make([]string, zmtp.MaxFrames)...)
	worker.Expect(make([]string, zmtp.MaxFrames)...)
	e.awaitDropped(2, "too large")

	e.run("topic create events")
	client := e.bind("--stream events --confirm").dial("DEALER")
	client.Send("1", "", large)
	client.Send("2", "", large[:2<<20]) // above the topic's limit only
	client.Send("3", "", "small")
	expectRefusal(t, client, "1", "too large")
	expectRefusal(t, client, "2", "")
	client.Expect("3", "", "stored")
}

func TestCreatedDestinationsAcceptTheLargestMessage(t *testing.T) {
	b := start(t)
	b.declare("declared", map[string]any{"x-queue-type": "stream"})
	largest := strings.Repeat("x", 16<<20-queue.MessageReserve)
	for _, destination := range []string{"--queue tasks", "--stream events", "--stream declared"} {
		client := b.bind(destination + " --confirm").dial("REQ")
		client.Send("", largest)
		client.Expect("", "stored")
	}
}

func TestOversizedReplySettlesItsRequest(t *testing.T) {
	e := start(t).bind("--queue rpc")
	client, worker := e.dial("DEALER"), e.dial("REP")
	client.Send("first")
	client.Send("second")
	worker.Send(append(worker.Receive(), make([]string, zmtp.MaxFrames)...)...)
	worker.Send(worker.Receive()...)
	client.Expect("second")
	e.awaitDropped(1, "too large")
}

func TestEnvelopeLimit(t *testing.T) {
	e := start(t).bind("--queue rpc")
	longest := strings.Repeat("i", 180-2*2) // Each frame has a header of 2 bytes.
	client, worker := e.dial("DEALER"), e.dial("REP")
	client.Send(longest+"i", "", "dropped")
	client.Send(longest, "", "question")
	worker.Send(takeRequest(t, worker, "question"), "", "answer")
	client.Expect(longest, "", "answer")
	e.awaitDropped(1, "180 bytes")

	confirming := e.bind("--queue rpc --confirm")
	client = confirming.dial("DEALER")
	client.Send(longest+"i", "", "cannot be answered")
	client.AwaitEnd()
	confirming.awaitRefused("180 bytes")
}

// subscriptions encodes a command for each of n prefixes.
func subscriptions(command string, n int) (b []byte) {
	for i := range n {
		b = zmtp.Command{Name: command, Data: []byte(strconv.Itoa(i))}.Append(b)
	}
	return b
}

func TestSubscriptionLimits(t *testing.T) {
	e := start(t).bind("--stream events")
	longest := "\x01" + strings.Repeat("p", 1024)
	for excess, allowed := range map[string][]byte{
		longest + "p":              zmtptest.Encode(longest),
		strings.Repeat(longest, 9): nil,
		"\x01one more":             subscriptions(zmtp.Subscribe, 100_000),
	} {
		subscriber := e.dial("SUB")
		subscriber.SendBytes(allowed)
		subscriber.Ping()
		subscriber.Send(excess)
		subscriber.AwaitEnd()
	}
	e.awaitRefused("100000 subscriptions")

	e.Services().Queues.Memory.Deliveries.SetCeiling(1 << 20)
	subscriber := e.dial("SUB")
	subscriber.SendBytes(subscriptions(zmtp.Subscribe, 1000))
	subscriber.AwaitEnd()
	e.awaitRefused("no memory for more subscriptions")
}

func TestPartialMessagesAndSubscriptionsDrawOnTheBudget(t *testing.T) {
	e := start(t).bind("--stream events")
	budget := e.Services().Queues.Memory
	used := func() int64 { return budget.Input.Used() + budget.Publishes.Used() + budget.Deliveries.Used() }
	const part = 256 << 10
	message := zmtptest.Encode(strings.Repeat("x", 3*part))
	for socketType, input := range map[string]struct{ charges, releases []byte }{
		"PUSH": {message[:2*part], message[2*part:]},
		"SUB":  {subscriptions(zmtp.Subscribe, 1000), subscriptions(zmtp.Cancel, 1000)},
	} {
		peer := e.dial(socketType)
		for _, release := range []func(){func() { peer.SendBytes(input.releases) }, func() { peer.Close() }} {
			peer.SendBytes(input.charges)
			testkit.Until(t, socketType+" is charged", func() bool { return used() > part })
			release()
			testkit.Until(t, socketType+" releases its memory", func() bool { return used() == 0 })
		}
	}
}

func TestMaxConnectionsCountsPeers(t *testing.T) {
	const limit = 20
	e := start(t, "max.connections="+strconv.Itoa(limit)).bind("--queue tasks")
	var peers []*zmtptest.Peer
	for range limit + 1 {
		if peer, err := zmtptest.Dial(t, e.address, zmtptest.Options{Type: "PUSH"}); err == nil {
			peers = append(peers, peer)
		}
	}
	for _, peer := range peers {
		peer.Close()
	}
	testkit.UntilOK(t, "there is room again", func() error {
		_, err := zmtptest.Dial(t, e.address, zmtptest.Options{Type: "PUSH"})
		return err
	})
	e.awaitRefused("limit on connections")
}

// At one byte a second, the pause after one message outlasts the test. The other user shows how far a peer would get.
func TestProducerQuota(t *testing.T) {
	b := start(t)
	b.run("quota set producer_byte_rate=1 --user alice")
	limited, free := b.bind("--queue tasks --as alice"), b.bind("--queue tasks --as bob")
	slow, sender, worker := limited.dial("PUSH"), free.dial("PUSH"), free.dialWith(oldPuller)
	large := strings.Repeat("x", 64<<10)
	slow.Send(large)
	worker.Expect(large)

	slow.Send("paused")
	limited.dial("PUSH").Send("paused on a new connection too")
	for range 3 {
		sender.Ping()
		sender.Send("free")
		worker.Expect("free")
	}
}

func TestConsumerQuota(t *testing.T) {
	b := start(t)
	b.run("quota set consumer_byte_rate=1 --user alice")
	limited, free := b.bind("--stream events --as alice"), b.bind("--stream events --as bob")
	slow, fast, sender := limited.subscribe(), free.subscribe(), free.dial("PUSH")
	large := strings.Repeat("x", 64<<10)
	sender.Send(large)
	slow.Expect(large)
	reconnected := limited.subscribe()
	sender.Send("next")
	fast.Expect(large)
	fast.Expect("next")
	slow.Ping() // The PONG arrives instead of the message.
	reconnected.Ping()
}

func TestFullQueueBlocksAPushSocket(t *testing.T) {
	b := start(t)
	b.declare("tasks", map[string]any{"x-max-length": 5, "x-overflow": "reject-publish"})
	e := b.bind("--queue tasks")
	sender, large := e.dial("PUSH"), strings.Repeat("x", 2*zmtp.MaxCommand)
	missing := map[string]bool{large: true}
	var batch []byte
	for i := range 30 {
		missing[strconv.Itoa(i)] = true
		batch = append(batch, zmtptest.Encode(strconv.Itoa(i))...)
	}
	sender.SendBytes(append(batch, zmtptest.Encode(large)...))
	e.awaitQueue("tasks", 5, 0)

	testkit.Until(t, "the status names the blocked sender", func() bool {
		return strings.Contains(e.run("zeromq status"), "blocks 1 PUSH socket, because the queue tasks is full")
	})

	e.dial("PUB").Send("never blocks")
	e.awaitDropped(1, "full")

	for worker := e.dialWith(oldPuller); len(missing) > 0; {
		body := worker.Receive()[0]
		if !missing[body] {
			t.Fatalf("the worker received %.20q, want one of the %d missing messages", body, len(missing))
		}
		delete(missing, body)
	}
	sender.Ping()
	e.awaitQueue("tasks", 0, 0)
	e.awaitDropped(1, "full")
	e.await("no sender is blocked", func(s api.Endpoint) bool { return s.Blocked == 0 })
}

func TestStatusCountsRepliesThatAClientDoesNotRead(t *testing.T) {
	e := start(t).bind("--queue rpc")
	e.Services().Queues.Memory.Deliveries.SetCeiling(2 << 20)
	client, worker := e.dial("DEALER"), e.dial("REP")
	reply := strings.Repeat("x", 256<<10)
	for range 100 { // The replies exceed the TCP buffers too.
		client.Send("request")
		worker.Send(takeRequest(t, worker, "request"), "", reply)
	}
	e.await("dropped replies", func(s api.Endpoint) bool { return strings.Contains(s.Dropped.Reason, "not reading") })
}

func TestManyPeersCanConnectAtOnceWithoutSecurity(t *testing.T) {
	e := start(t).bind("--queue tasks")
	var conns []net.Conn
	for range 150 { // An address can have 100 pending logins.
		conn, err := net.Dial("tcp", e.address)
		testkit.Must(t, err)
		defer conn.Close()
		conns = append(conns, conn)
	}
	e.dial("PUSH") // The broker has accepted the others before.

	for _, conn := range conns {
		_, err := zmtptest.Handshake(t, conn, zmtptest.Options{Type: "PUSH"})
		testkit.Must(t, err)
	}
}
