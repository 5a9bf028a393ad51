//go:build integration

package parity

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

var (
	moveQueues   = flag.Int("move.queues", 10, "the number of queues that TestMove moves")
	moveMessages = flag.Int("move.messages", 50_000, "their backlog")
	movePatience = flag.Duration("move.patience", patience, "the longest wait for a status")
	moveNodes    = flag.Int("move.nodes", 1, "the number of RabbitMQ's nodes")
)

// numbers publishes numbered messages to the queues q0, q1 and so on, and remembers which of them were confirmed.
type numbers struct {
	queues, bytes int

	mu        sync.Mutex
	confirmed []bool // by number
}

func connect(ctx context.Context, address string, o amqpclient.Options) (*amqpclient.Client, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return amqpclient.New(ctx, socket, o)
}

// publish sends up to count messages on one connection, and waits for their outcomes.
func (n *numbers) publish(ctx context.Context, address string, count int) error {
	n.mu.Lock()
	first := len(n.confirmed)
	n.confirmed = append(n.confirmed, make([]bool, count)...)
	n.mu.Unlock()

	window := make(chan struct{}, 2000)
	client, err := connect(ctx, address, amqpclient.Options{Name: "shop", Confirmed: func(tag uint64, ok bool) {
		n.mu.Lock()
		n.confirmed[first+int(tag)-1] = ok
		n.mu.Unlock()
		<-window
	}})
	if err != nil {
		return err
	}
	defer func() { _ = client.Close(ctx) }()
	if err := client.Confirm(ctx); err != nil {
		return err
	}

	properties, body := (&wire.Properties{DeliveryMode: 2, AppID: "shop"}).Append(nil), make([]byte, n.bytes)
	for i := range count + cap(window) { // the last turns only wait
		select {
		case window <- struct{}{}:
		case <-client.Ended():
			return client.Err()
		}
		if i < count {
			binary.BigEndian.PutUint64(body, uint64(first+i))
			key := fmt.Sprint("q", (first+i)%n.queues)
			_, _ = client.Publish("amq.direct", key, true, properties, body) // see Ended
		}
	}
	return nil
}

// drain takes a number of messages from a queue.
func drain(t testing.TB, address, queue string, count int, each func(*amqpclient.Delivery)) {
	t.Helper()
	var client *amqpclient.Client
	var received, acked uint64
	done := make(chan struct{})
	client, err := connect(t.Context(), address, amqpclient.Options{
		Delivered: func(d *amqpclient.Delivery) {
			each(d)
			received++
		},
		Read: func() {
			if received > acked {
				acked = received
				client.Ack(acked, true)
				if acked == uint64(count) {
					close(done)
				}
			}
		},
	})
	testkit.Must(t, err)
	defer func() { _ = client.Close(t.Context()) }()
	_, err = amqpclient.Call[any](t.Context(), client, &wire.BasicQos{PrefetchCount: 2000})
	testkit.Must(t, err)
	_, err = amqpclient.Call[any](t.Context(), client, &wire.BasicConsume{Queue: queue})
	testkit.Must(t, err)

	select {
	case <-done:
	case <-client.Ended():
		t.Fatalf("%s: %v", queue, client.Err())
	}
}

// lengthOf returns the number of ready messages in a queue.
func lengthOf(t testing.TB, address, queue string) int {
	t.Helper()
	client, err := connect(t.Context(), address, amqpclient.Options{})
	testkit.Must(t, err)
	defer func() { _ = client.Close(t.Context()) }()
	passive := &wire.QueueDeclare{Queue: queue, Passive: true}
	q, err := amqpclient.Call[*wire.QueueDeclareOk](t.Context(), client, passive)
	testkit.Must(t, err)
	return int(q.MessageCount)
}

// check drains the queues. Each confirmed message must be there, with its exchange and routing key, and in order.
func (n *numbers) check(t *testing.T, address string) {
	arrived, duplicates, confirmed := make([]bool, len(n.confirmed)), 0, 0
	for q := range n.queues {
		queue, last := fmt.Sprint("q", q), -1
		drain(t, address, queue, lengthOf(t, address, queue), func(d *amqpclient.Delivery) {
			number := int(binary.BigEndian.Uint64(d.Body))
			switch {
			case arrived[number]:
				duplicates++
				return
			case number < last || string(d.Exchange) != "amq.direct" || string(d.RoutingKey) != queue:
				t.Errorf("%s has %d after %d, from %q with the key %q", queue, number, last, d.Exchange, d.RoutingKey)
			}
			arrived[number], last = true, number
		})
	}

	for number, ok := range n.confirmed {
		if ok && !arrived[number] {
			t.Fatalf("message %d was confirmed, and is lost", number)
		}
		if ok {
			confirmed++
		}
	}
	t.Logf("%d confirmed messages have arrived, with %d duplicates", confirmed, duplicates)
}

// declareNumbered declares the queues of numbers. Every fifth is a quorum queue.
func (p product) declareNumbered(t testing.TB, count int) {
	var queues, bindings []map[string]any
	for q := range count {
		name, kind := fmt.Sprint("q", q), map[bool]string{false: "classic", true: "quorum"}[q%5 == 4]
		queues = append(queues, map[string]any{
			"vhost": "/", "name": name, "durable": true, "auto_delete": false,
			"arguments": map[string]any{"x-queue-type": kind},
		})
		bindings = append(bindings, map[string]any{
			"vhost": "/", "source": "amq.direct", "destination": name, "destination_type": "queue", "routing_key": name,
			"arguments": map[string]any{},
		})
	}
	file, _ := json.Marshal(map[string]any{"queues": queues, "bindings": bindings})
	p.request(t, http.MethodPost, "definitions", string(file))
}

// command runs balsa with the words of a line.
func command(t testing.TB, c *harness.Cluster, line string) (string, error) {
	t.Helper()
	words := c.CommandLine(strings.Fields(line)...)
	out, err := exec.CommandContext(t.Context(), words[0], words[1:]...).CombinedOutput()
	return string(out), err
}

func succeeds(t testing.TB, c *harness.Cluster, line, says string) {
	t.Helper()
	if out, err := command(t, c, line); err != nil || !strings.Contains(out, says) {
		t.Fatalf("balsa %s: %v, want %q in:\n%s", line, err, says, out)
	}
}

// awaitStatus polls the status of the mirror old.
func awaitStatus(t *testing.T, c *harness.Cluster, what string, holds func(*api.Move) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), *movePatience)
	defer cancel()
	testkit.Must(t, harness.Until(ctx, 500*time.Millisecond, what, func() error {
		var m api.Move
		out, err := command(t, c, "mirror status old -o json")
		if err != nil || json.Unmarshal([]byte(out), &m) != nil || !holds(&m) {
			return fmt.Errorf("the status is %.3000s", strings.Join(strings.Fields(out), " "))
		}
		return nil
	}))
}

// sourceFlags name all nodes of a RabbitMQ.
func sourceFlags(rabbit *peers.RabbitMQ) string {
	var uris, urls []string
	for _, n := range rabbit.Nodes {
		uris, urls = append(uris, "amqp://guest:guest@"+n.Addr), append(urls, "http://"+n.HTTPAddr)
	}
	return " --from " + strings.Join(uris, ",") + " --management " + strings.Join(urls, ",")
}

// TestMove follows the manual's steps, while a publisher runs and brokers on both sides are killed.
func TestMove(t *testing.T) {
	rabbit, err := peers.NewRabbitMQ(t.Context(), peers.RabbitMQOptions{
		Dir: t.TempDir(), Nodes: *moveNodes, Management: true,
	})
	skipIfUnavailable(t, err)
	t.Cleanup(rabbit.Close)
	own := harness.StartForTest(t, harness.Options{Nodes: 3})
	old := product{"RabbitMQ", rabbit.Nodes[0].HTTPAddr, rabbit.Nodes[0].Addr}
	old.declareNumbered(t, *moveQueues)
	sent := &numbers{queues: *moveQueues, bytes: 1024}
	testkit.Must(t, sent.publish(t.Context(), old.amqp, *moveMessages))

	// The publisher connects again after each failure.
	publishing, stopPublisher := context.WithCancel(t.Context())
	var publisher sync.WaitGroup
	var batches atomic.Int64
	publisher.Go(func() {
		for retry.Sleep(publishing, 200*time.Millisecond) == nil {
			if sent.publish(t.Context(), old.amqp, 100) == nil {
				batches.Add(1)
			}
		}
	})
	defer publisher.Wait()
	defer stopPublisher()

	succeeds(t, own, "mirror check old"+sourceFlags(rabbit), fmt.Sprintf("would move %d queues", *moveQueues))
	succeeds(t, own, "mirror create old"+sourceFlags(rabbit), "old: moving")

	// A count starts again with its link, so each kill needs only a tenth of the backlog.
	for i, kill := range []func() error{
		own.Nodes[0].Kill, own.Nodes[0].Start, func() error { return rabbit.Restart(t.Context(), 0) },
		own.Nodes[1].Kill, own.Nodes[1].Start,
	} {
		awaitStatus(t, own, "some messages have moved", func(m *api.Move) bool {
			t.Logf("before step %d, %d messages are left, and the links have moved %d", i, m.Left, m.Moved)
			return m.Moved >= int64(*moveMessages/10) || (m.Error == "" && m.Moved > 0 && m.Left < 1000)
		})
		testkit.Must(t, kill())
	}

	// The source is needed for as long as the publisher uses it.
	before := batches.Load()
	awaitStatus(t, own, "the backlog has moved", func(m *api.Move) bool {
		if m.State == api.MoveComplete {
			t.Error("the move is complete, although a publisher runs")
		}
		return m.Error == "" && m.Failing == 0 && m.Left < 1000 && batches.Load() > before+20
	})
	stopPublisher()
	publisher.Wait()
	succeeds(t, own, "mirror status old --wait --timeout "+movePatience.String(), "can be turned off")

	rabbit.Close()
	succeeds(t, own, "mirror delete old --yes", "deleted")
	sent.check(t, own.Nodes[2].KafkaAddr)
}

// TestMoveOfStreamsClientsAndLinks covers what only a real RabbitMQ can say about itself.
func TestMoveOfStreamsClientsAndLinks(t *testing.T) {
	rabbit, err := peers.NewRabbitMQ(t.Context(), peers.RabbitMQOptions{
		Dir: t.TempDir(), Nodes: 1, Management: true,
		Plugins: []string{"rabbitmq_federation", "rabbitmq_random_exchange"},
	})
	skipIfUnavailable(t, err)
	t.Cleanup(rabbit.Close)
	own := harness.StartForTest(t, harness.Options{Nodes: 1})
	old := product{"RabbitMQ", rabbit.Nodes[0].HTTPAddr, rabbit.Nodes[0].Addr}
	here := product{"Balsa", own.Nodes[0].HTTPAddr, own.Nodes[0].KafkaAddr}
	old.request(t, http.MethodPut, "queues/%2F/events", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	old.request(t, http.MethodPut, "queues/%2F/jobs", `{"durable": true, "arguments": {"x-max-priority": 9}}`)
	old.request(t, http.MethodPut, "exchanges/%2F/dice", `{"type": "x-random"}`)
	old.request(t, http.MethodPut, "users/ann", `{"password": "secret", "tags": ""}`)
	old.request(t, http.MethodPut, "parameters/federation-upstream/%2F/far",
		`{"value": {"uri": "amqp://a:b@127.0.0.1:1"}}`)

	// One consumer holds a message, and stays.
	conn, err := amqp.DialConfig(old.uri(), amqp.Config{Properties: amqp.Table{"connection_name": "worker"}})
	testkit.Must(t, err)
	ch, err := conn.Channel()
	testkit.Must(t, err)
	send := func(queue string, priorities ...uint8) {
		for _, priority := range priorities {
			m := amqp.Publishing{Priority: priority, Body: []byte{priority}}
			testkit.Must(t, ch.Publish("", queue, true, false, m))
		}
	}
	send("jobs", 1, 9, 5)
	send("events", 1, 2, 3)
	testkit.Must(t, ch.Qos(1, 0, false))
	_, err = ch.Consume("jobs", "", false, false, false, false, nil)
	testkit.Must(t, err)

	for _, verb := range []string{"check", "create"} {
		out, err := command(t, own, "mirror "+verb+" old"+sourceFlags(rabbit))
		if err == nil || !strings.Contains(out, "Not carried over:\n  exchanges dice: unknown exchange type") {
			t.Fatalf("%s does not report the exchange: %v\n%s", verb, err, out)
		}
	}
	here.request(t, http.MethodGet, "users/ann", "")
	succeeds(t, own, "link show", "far")
	awaitStatus(t, own, "the worker is shown", func(m *api.Move) bool {
		return len(m.Queues) == 2 && m.Queues[0].State == api.QueueMoved && m.Queues[1].State == api.QueueWaiting &&
			strings.Contains(fmt.Sprint(m.Queues[1].Consumers), "(worker)") && len(m.Clients) == 1 &&
			m.Clients[0].Published == 6
	})
	out, _ := command(t, own, "mirror status old")
	t.Log(out)

	// The stream continues behind its position.
	succeeds(t, own, "mirror pause old", "paused")
	send("events", 4)
	succeeds(t, own, "mirror resume old", "resumed")
	testkit.Must(t, conn.Close())
	succeeds(t, own, "mirror status old --wait --timeout "+movePatience.String(), "can be turned off")
	if got := fmt.Sprint(lengthOf(t, here.amqp, "events"), lengthOf(t, here.amqp, "jobs")); got != "4 3" {
		t.Errorf("the stream and the queue have %s messages, want 4 3", got)
	}

	// Undo the move.
	succeeds(t, own, "mirror cancel old --yes", "moving back")
	succeeds(t, own, "mirror status old --wait --timeout "+movePatience.String(), "queues in this cluster are empty")
	var priorities []byte
	drain(t, old.amqp, "jobs", 3, func(d *amqpclient.Delivery) { priorities = append(priorities, d.Body[0]) })
	if !slices.Equal(priorities, []byte{9, 5, 1}) {
		t.Errorf("the source delivers the priorities %v", priorities)
	}
	succeeds(t, own, "mirror delete old", "deleted")
}
