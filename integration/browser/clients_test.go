package browser

import (
	"fmt"
	"net"
	"regexp"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// These parts of TestQueuePages follow the clients of a queue to their connections and brokers.

// consumers has a named connection to broker 3, which requeues each message once.
func (v *tour) consumers() {
	const name = `<b>billing</b> & "co"`
	v.c.run("balsa queue declare work")
	named := amqp.Config{Properties: amqp.Table{"connection_name": name}}
	conn, err := amqp.DialConfig("amqp://"+v.c.Bootstrap()[2], named)
	testkit.Must(v.t, err)
	v.t.Cleanup(func() { _ = conn.Close() }) // its broker has been killed by then
	publisher, err := conn.Channel()
	testkit.Must(v.t, err)
	testkit.Must(v.t, publisher.Confirm(false))
	consumer, err := conn.Channel()
	testkit.Must(v.t, err)
	testkit.Must(v.t, consumer.Qos(7, 0, false))
	deliveries, err := consumer.Consume("work", "<i>worker", false, false, false, false, nil)
	testkit.Must(v.t, err)
	go func() {
		for d := range deliveries { // An error closes the channel, and the rates below then stay at 0.
			if d.Redelivered {
				_ = d.Ack(false)
			} else {
				_ = d.Reject(true)
			}
		}
	}()
	v.c.background(`balsa publish --queue work < <(while seq 5; do sleep 0.5; done)`)

	v.openQueue("work")
	v.shows(".facts", `Acknowledged\s+[1-9][\d.]*/s\s+Redelivered\s+[1-9][\d.]*/s`)
	v.shows("#outcomes:has(.second .line[d^=M]) h3", "^Outcomes$")
	v.shows("#consumers tbody", `^<i>worker\s+`+regexp.QuoteMeta(name))
	v.page("queue")
	v.click(name)
	v.shows("h1", regexp.QuoteMeta(name)+"$")
	v.shows("#channels tbody", `(?s)^1\s+on\s.*none\s+2\s+off\s.*work\s+tag <i>worker .* prefetch 7$`)
	v.shows("#properties", `connection_name\s+`+regexp.QuoteMeta(name))
	v.page("connection")
	testkit.Must(v.t, publisher.Close())
	v.shows("#channels tbody th", "^2$") // without loading the page again
}

// brokerOfConnection begins on the page of a connection to broker 3, and kills that broker.
func (v *tour) brokerOfConnection() {
	connection := eval[string](v.tab, "() => location.pathname + location.search")
	v.click("Broker 3")
	v.shows("#broker", `^State\s+up\s+Can stop\s+yes`)
	v.shows("#memory", `^Heap in use\s+[\d.]+ MiB\s+Heap limit\s+[\d.]+ [MG]iB`)
	v.shows("#pools tbody", `deliveries\s+Messages that clients have not read yet\s+\d`)
	v.page("broker")
	v.open(connection)
	testkit.Must(v.t, v.c.Node(3).Kill())
	v.shows("#stale", "^Broker 3 is down, so its connections have ended")
	v.section("Overview")
	v.arrived(v.press("#brokers", "3"))
	v.shows(".note.bad", "The broker is down")
	v.shows("#memory", "^$")
	v.shows("#broker", `Can stop\s+–`)
	v.page("broker-down")
}

// endpoints lets the cluster connect to a PULL socket, which is a consumer that the management API does not list.
func (v *tour) endpoints() {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(v.t, err)
	v.t.Cleanup(func() { _ = socket.Close() })
	endpoint := "tcp://" + socket.Addr().String()
	v.c.run(`balsa zeromq connect "$1" --queue thumbnails --pull`, endpoint)
	peer, err := socket.Accept()
	testkit.Must(v.t, err)
	v.t.Cleanup(func() { _ = peer.Close() })
	greeting := "\xff" + strings.Repeat("\x00", 8) + "\x7f\x03\x00NULL" + strings.Repeat("\x00", 48)
	_, err = fmt.Fprint(peer, greeting, "\x04\x1a\x05READY\x0bSocket-Type\x00\x00\x00\x04PULL")
	testkit.Must(v.t, err)

	v.openQueue("thumbnails")
	v.shows("#endpoints tbody", regexp.QuoteMeta(endpoint)+`\s+\d\s+connected\s+\S+\s+1\s`)
	v.shows("#unlisted", "^Not listed: 1 consumer")
	v.page("queue-zeromq")
	v.section("Clients")
	v.fill("protocol", "zeromq")
	v.click("Show")
	v.click(v.text("#connections tbody th a"))
	v.shows("#details", `^Protocol\s+ZeroMQ`)
	v.page("connection-zeromq")
}

func (v *tour) hiddenQueues() {
	v.c.run("balsa topic create orders; balsa queue declare log -a x-queue-type=stream")
	v.section("Topics")
	v.shows("tbody", "jobs queue")
	v.fill("hide-queues", "true")
	v.click("Show")
	v.shows("tbody th", `^log stream\norders$`)
	v.page("topics")
}
