package clitest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

// kafkaSocket opens a connection that has sent one ApiVersions request. Unlike a real client, it does not reconnect.
func kafkaSocket(t *testing.T, address, clientID string) net.Conn {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	testkit.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	socket.SetDeadline(time.Now().Add(2 * time.Minute))
	req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "library", ClientSoftwareVersion: "1.2"}
	socket.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, req, 1))
	if _, err := io.ReadFull(socket, make([]byte, 4)); err != nil {
		t.Fatal(err)
	}
	return socket
}

func TestConnectionsOfAllProtocolsAreListedAndClosed(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	billing, other := kafkaSocket(t, c.addr, "billing"), kafkaSocket(t, c.addr, "other")
	worker, err := amqp.DialConfig("amqp://guest:guest@"+c.addr+"/", amqp.Config{Properties: amqp.Table{"connection_name": "worker", "product": "pika"}})
	testkit.Must(t, err)
	defer worker.Close()
	closed := worker.NotifyClose(make(chan *amqp.Error, 1))
	if _, err := worker.Channel(); err != nil {
		t.Fatal(err)
	}
	modern, err := amqp10test.Dial(c.addr, amqp10test.Options{Name: "modern"})
	testkit.Must(t, err)
	defer modern.Close()

	// Each AMQP client on the Kafka port is listed once, and the command does not list itself.
	var all []api.Connection
	if err := json.Unmarshal([]byte(c.must("connection list -o json")), &all); err != nil || len(all) != 4 {
		t.Fatalf("%v: %+v", err, all)
	}
	for _, k := range all {
		if k.Received == 0 || k.Sent == 0 {
			t.Errorf("no bytes were counted: %+v", k)
		}
	}
	c.must("connection list", billing.LocalAddr().String()+" 1 kafka ANONYMOUS billing library 1.2 -", "worker pika /")
	if out := c.must("connection list --protocol amqp", "worker", "modern"); strings.Contains(out, "billing") {
		t.Errorf("the filter does not apply:\n%s", out)
	}

	c.fails("connection close", base.ExitUsage, "give an ADDRESS")
	c.fails("connection close 192.0.2.7:1", base.ExitNotFound, "there is no connection 192.0.2.7:1")
	c.fails("connection close --client nobody", base.ExitNotFound, "no connection matches")
	testkit.UntilOK(t, "the broker notices that the earlier commands have disconnected", func() error {
		code, _, stderr := c.run("connection close --all")
		if code != base.ExitUsage {
			t.Fatalf("without an answer: exit code %d\n%s", code, stderr)
		}
		if !strings.Contains(stderr, "Close 4 connections?") {
			return errors.New(stderr)
		}
		return nil
	})
	c.must("connection close --client billing --dry-run", "would be closed")
	c.must("connection close "+billing.LocalAddr().String(), "(kafka, broker 1): closed")
	if _, err := io.Copy(io.Discard, billing); err != nil {
		t.Errorf("the Kafka connection was not closed: %v", err)
	}
	c.must("connection close --vhost / --reason maintenance --yes", "(amqp, broker 1): closed")
	if err := <-closed; err == nil || !strings.Contains(err.Reason, "maintenance") {
		t.Errorf("the AMQP client received %v", err)
	}
	if err := modern.Wait(); !strings.Contains(err.Error(), "maintenance") {
		t.Errorf("the AMQP 1.0 client received %v", err)
	}
	c.must("connection list", other.LocalAddr().String())
}

func TestBothAMQPVersionsAreListedAndCounted(t *testing.T) {
	t.Parallel()
	address, broker := runBroker(t, map[string]string{"balsa.http.listen": "127.0.0.1:0"})
	c := commands{t, address}
	c.must("queue declare jobs")
	shows := func(path string, parts ...string) {
		t.Helper()
		testkit.UntilOK(t, path+" is up to date", func() error {
			resp, err := http.Get("http://guest:guest@" + broker.HTTPAddress() + path)
			testkit.Must(t, err)
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			for _, part := range parts {
				if !strings.Contains(string(body), part) {
					return fmt.Errorf("%q is missing in %s", part, body)
				}
			}
			return err
		})
	}

	// Each client publishes an unroutable message and a stored one, and receives one without acknowledging it.
	modern, err := amqp10test.Dial(address, amqp10test.Options{Name: "modern"})
	testkit.Must(t, err)
	defer modern.Close()
	if err := modern.Publish("/exchanges/amq.direct", amqp10test.Data(nil)); !errors.Is(err, amqp10test.ErrReleased) {
		t.Errorf("an unroutable message: %v", err)
	}
	link, err := modern.Receiver("/queues/jobs")
	testkit.Must(t, errors.Join(err, modern.Publish("jobs", amqp10test.Data(nil))))
	_, err = link.Receive()
	testkit.Must(t, errors.Join(err, modern.Manage(http.MethodGet, "/queues/jobs", nil))) // counts as no message
	_, _ = modern.Receiver("missing")

	worker, err := amqp.Dial("amqp://" + address)
	testkit.Must(t, err)
	defer worker.Close()
	ch, err := worker.Channel()
	testkit.Must(t, err)
	for _, key := range []string{"missing", "jobs"} {
		testkit.Must(t, ch.Publish("", key, true, false, amqp.Publishing{}))
	}
	_, err = ch.Consume("jobs", "worker-1", false, false, false, false, nil)
	testkit.Must(t, err)

	shows("/metrics", "amqp_published_total 2\n", "amqp_returned_total 2\n", "amqp_delivered_total 2\n",
		"amqp_connections 2\n", "amqp_channels 2\n", "amqp_unconfirmed_bytes 0\n", "balsa_queue_consumers 2\n",
		`amqp_errors_total{error="NOT_FOUND"} 1`)
	shows("/api/connections", `"protocol":"AMQP 0-9-1"`, `"protocol":"AMQP 1-0"`, `"container_id":"modern"`)
	shows("/api/consumers", `"consumer_tag":"worker-1"`, `"consumer_tag":"/queues/jobs"`)
	shows("/api/queues/%2F/jobs", `"consumers":2`, `"messages_unacknowledged":2`)
	c.must("queue describe jobs", "worker-1", "/queues/jobs")
	c.must("queue trace jobs --offset 0", "/queues/jobs")
	modern.Close()
	shows("/metrics", "amqp_connections 1\n", "amqp_channels 1\n", "balsa_queue_consumers 1\n")
}
