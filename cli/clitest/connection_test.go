package clitest

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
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

	// The AMQP client on the Kafka port is listed once, and the command does not list itself.
	var all []api.Connection
	if err := json.Unmarshal([]byte(c.must("connection list -o json")), &all); err != nil || len(all) != 3 {
		t.Fatalf("%v: %+v", err, all)
	}
	for _, k := range all {
		if k.Received == 0 || k.Sent == 0 {
			t.Errorf("no bytes were counted: %+v", k)
		}
	}
	c.must("connection list", billing.LocalAddr().String()+" 1 kafka ANONYMOUS billing library 1.2 -", "worker pika /")
	if out := c.must("connection list --protocol amqp"); strings.Contains(out, "billing") {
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
		if !strings.Contains(stderr, "Close 3 connections?") {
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
	c.must("connection list", other.LocalAddr().String())
}
