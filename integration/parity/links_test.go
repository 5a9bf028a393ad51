//go:build integration

package parity

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// linkDefinitions is an export of RabbitMQ, in which PEER is the URI of the other product. Its queues exist in both.
const linkDefinitions = `{
	"parameters": [
		{"component": "shovel", "vhost": "VHOST", "name": "in", "value": {
			"ack-mode": "on-confirm", "src-delete-after": "never", "dest-add-forward-headers": true,
			"src-protocol": "amqp091", "src-uri": "PEER/VHOST", "src-queue": "pulled",
			"dest-protocol": "amqp091", "dest-uri": "amqp:///VHOST", "dest-queue": "pulled"}},
		{"component": "shovel", "vhost": "VHOST", "name": "out", "value": {
			"src-uri": "amqp:///VHOST", "src-queue": "pushed", "dest-uri": ["PEER/VHOST"], "dest-queue": "pushed"}},
		{"component": "shovel", "vhost": "VHOST", "name": "topic", "value": {
			"src-uri": "PEER/VHOST", "src-exchange": "amq.topic", "src-exchange-key": "a.#",
			"dest-uri": "amqp:///VHOST", "dest-queue": "subscribed"}},
		{"component": "shovel", "vhost": "VHOST", "name": "in-10", "value": {
			"src-protocol": "amqp10", "src-uri": "PEER?hostname=vhost:VHOST", "src-address": "/queues/pulled-10",
			"dest-uri": "amqp:///VHOST", "dest-queue": "pulled-10"}},
		{"component": "shovel", "vhost": "VHOST", "name": "out-10", "value": {
			"src-uri": "amqp:///VHOST", "src-queue": "pushed-10",
			"dest-protocol": "amqp10", "dest-uri": "PEER?hostname=vhost:VHOST", "dest-address": "/queues/pushed-10"}},
		{"component": "federation-upstream", "vhost": "VHOST", "name": "peer", "value": {
			"uri": "PEER/VHOST", "ack-mode": "on-confirm", "trust-user-id": false, "expires": 3600000}}],
	"policies": [{"vhost": "VHOST", "name": "federate", "pattern": "^federated", "apply-to": "all", "priority": 0,
		"definition": {"federation-upstream-set": "all"}}],
	"exchanges": [{"vhost": "VHOST", "name": "federated", "type": "topic", "durable": true, "auto_delete": false,
		"internal": false, "arguments": {}}],
	"bindings": [{"vhost": "VHOST", "source": "federated", "destination": "copies", "destination_type": "queue",
		"routing_key": "a.*", "arguments": {}}]
}`

var linkedQueues = []string{"pulled", "pushed", "subscribed", "pulled-10", "pushed-10", "copies", "federated-jobs"}

// product is RabbitMQ or Balsa, with the user guest.
type product struct{ name, http, amqp string }

func (p product) uri() string { return "amqp://guest:guest@" + p.amqp }

func (p product) request(t testing.TB, method, path, body string) []byte {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+p.http+"/api/"+path, strings.NewReader(body))
	testkit.Must(t, err)
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("Content-Type", "application/json")

	response, err := http.DefaultClient.Do(r)
	testkit.Must(t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: %s %s: %s %s %v", p.name, method, path, response.Status, answer, err)
	}
	return answer
}

// prepare creates a virtual host with linkedQueues, and returns a channel in it.
func (p product) prepare(t *testing.T, vhost string) *amqp.Channel {
	p.request(t, http.MethodPut, "vhosts/"+vhost, "{}")
	conn, err := amqp.Dial(p.uri() + "/" + vhost)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	testkit.Must(t, err)

	for _, queue := range linkedQueues {
		_, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
		testkit.Must(t, err)
	}
	return ch
}

// awaitRunning waits until a list of RabbitMQ's API has a number of links whose field says that they run.
func (p product) awaitRunning(t *testing.T, path, field string, want int) {
	testkit.UntilOK(t, p.name+" runs its "+path, func() error {
		var links []map[string]any
		testkit.Must(t, json.Unmarshal(p.request(t, http.MethodGet, path, ""), &links))
		running := 0
		for _, l := range links {
			if l[field] == "running" || l[field] == "flow" { // RabbitMQ says flow for an idle sender of AMQP 1.0.
				running++
			}
		}
		if running != want {
			return fmt.Errorf("they are %v", links)
		}
		return nil
	})
}

// TestLinks imports the same shovels and federation into each product, with the other one as its peer.
func TestLinks(t *testing.T) {
	cluster, err := peers.NewRabbitMQ(t.Context(), peers.RabbitMQOptions{
		Dir: t.TempDir(), Nodes: 1, Management: true,
		Plugins: []string{"rabbitmq_shovel_management", "rabbitmq_federation", "rabbitmq_federation_management"},
	})
	skipIfUnavailable(t, err)
	t.Cleanup(cluster.Close)
	own := harness.StartForTest(t, harness.Options{Nodes: 1})
	rabbit := product{"RabbitMQ", cluster.Nodes[0].HTTPAddr, cluster.Nodes[0].Addr}
	balsa := product{"Balsa", own.Nodes[0].HTTPAddr, own.Nodes[0].KafkaAddr}

	for runner, peer := range map[product]product{balsa: rabbit, rabbit: balsa} {
		t.Run("in "+runner.name, func(t *testing.T) {
			vhost := strings.ToLower(runner.name)
			near, far := runner.prepare(t, vhost), peer.prepare(t, vhost)
			file := strings.NewReplacer("VHOST", vhost, "PEER", peer.uri()).Replace(linkDefinitions)
			runner.request(t, http.MethodPost, "definitions", file)
			runner.awaitRunning(t, "shovels/"+vhost, "state", 5)
			runner.awaitRunning(t, "federation-links/"+vhost, "status", 2)

			transfer(t, far, "", "pulled", near, "pulled", "x-shovelled")
			transfer(t, near, "", "pushed", far, "pushed", "own")
			transfer(t, far, "amq.topic", "a.b", near, "subscribed", "own")
			transfer(t, far, "", "pulled-10", near, "pulled-10", "own")
			transfer(t, near, "", "pushed-10", far, "pushed-10", "own")
			transfer(t, far, "federated", "a.b", near, "copies", "x-received-from")
			transfer(t, far, "", "federated-jobs", near, "federated-jobs", "x-original-routing-key")

			// Without the policy, the link removes its queue from the upstream.
			runner.request(t, http.MethodDelete, "policies/"+vhost+"/federate", "")
			testkit.Until(t, "the upstream has no queue of the link", func() bool {
				return !strings.Contains(string(peer.request(t, http.MethodGet, "queues/"+vhost, "")), "federation: ")
			})
		})
	}
}

// transfer publishes messages on one channel, and expects them on the other: in order, and with a header.
func transfer(t *testing.T, from *amqp.Channel, exchange, key string, to *amqp.Channel, queue, header string) {
	t.Helper()
	const count = 300
	for n := range count {
		testkit.Must(t, from.Publish(exchange, key, false, false, amqp.Publishing{
			MessageId: strconv.Itoa(n), DeliveryMode: amqp.Persistent, Headers: amqp.Table{"own": "x"},
			Body: []byte("b"),
		}))
	}

	deliveries, err := to.Consume(queue, "", true, false, false, false, nil)
	testkit.Must(t, err)
	for n := range count {
		select {
		case d := <-deliveries:
			if d.MessageId != strconv.Itoa(n) || string(d.Body) != "b" || d.Headers["own"] != "x" ||
				d.Headers[header] == nil {
				t.Fatalf("%s has %+v, want message %d with the header %s", queue, d, n, header)
			}
		case <-time.After(testkit.Timeout):
			t.Fatalf("%s has only %d of %d messages", queue, n, count)
		}
	}
}
