package queues

import (
	"bytes"
	"fmt"
	"maps"
	"net"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A filter that matches one message of a hundred, at each place where the broker can have it, against a client that gets all and filters by itself.

var (
	bySQL  = amqp.Table{"x-filter-sql": "amount > 98 AND region IN ('eu', 'uk')"}
	byTags = amqp.Table{"x-filter-tags": "urgent || late"}
)

// filterPlaces each make a queue or stream with a filter, or without one if that is nil. They return the exchange that takes its messages, and the
// arguments of its consumer.
var filterPlaces = []struct {
	name   string
	filter amqp.Table
	make   func(c *client, filter amqp.Table) (exchange, queue string, consumer amqp.Table)
}{
	{"stream/sql", bySQL, filteredStream},
	{"stream/tags", byTags, filteredStream},
	{"binding/sql", bySQL, filteredBinding},
	{"queue/sql", bySQL, filteredQueue},
	{"queue/tags", byTags, filteredQueue},
}

func filteredStream(c *client, filter amqp.Table) (exchange, queue string, consumer amqp.Table) {
	consumer = amqp.Table{"x-stream-offset": "first"}
	maps.Copy(consumer, filter)
	return "", c.queue(amqp.Table{"x-queue-type": "stream"}), consumer
}

func filteredBinding(c *client, filter amqp.Table) (exchange, queue string, consumer amqp.Table) {
	exchange, queue = c.exchange("fanout", nil), c.queue(nil)
	c.bind(queue, "", exchange, filter)
	return exchange, queue, nil
}

func filteredQueue(c *client, filter amqp.Table) (exchange, queue string, consumer amqp.Table) {
	return "", c.queue(filter), nil
}

// publishOrders publishes n messages of the same size. Each hundredth one matches the filters, and so does the last.
func (c *client) publishOrders(exchange, key string, n, size int) {
	c.t.Helper()
	orders := make([]amqp.Publishing, 2000)
	for i := range orders {
		tag := "normal"
		if i%100 == 99 {
			tag = "urgent"
		}
		orders[i] = amqp.Publishing{Headers: amqp.Table{"amount": int32(i % 100), "region": "eu", "TAGS": tag}, Body: bytes.Repeat([]byte("x"), size)}
	}
	for ; n > 0; n -= len(orders) {
		c.publish(exchange, key, orders[:min(n, len(orders))]...)
	}
}

// countedConn counts the bytes that a client reads.
type countedConn struct {
	net.Conn
	read *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	return n, err
}

// filterRun is what it took to get the orders that match.
type filterRun struct {
	messages, bytes     int64 // that the consumer got
	publishing, reading time.Duration
}

// takeMatches consumes on a connection of its own until it has so many orders that match, and acknowledges all that it gets.
func takeMatches(t testing.TB, queue string, arguments amqp.Table, matches int) (run filterRun) {
	t.Helper()
	var read atomic.Int64
	conn, err := amqp.DialConfig(server(t), amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		c, err := net.Dial(network, address)
		return countedConn{c, &read}, err
	}})
	testkit.Must(t, err)
	defer conn.Close()
	defer time.AfterFunc(5*patience, func() { _ = conn.Close() }).Stop()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	testkit.Must(t, ch.Qos(2000, 0, false))
	before, began := read.Load(), time.Now()
	deliveries, err := ch.Consume(queue, "c", false, false, false, false, arguments)
	testkit.Must(t, err)
	for matches > 0 {
		d, open := <-deliveries
		if !open {
			t.Fatalf("%d orders are missing", matches)
		}
		if amount, _ := d.Headers["amount"].(int32); amount > 98 && d.Headers["region"] == "eu" {
			matches--
		}
		if run.messages++; run.messages%500 == 0 || matches == 0 {
			testkit.Must(t, d.Ack(true))
		}
	}
	run.bytes, run.reading = read.Load()-before, time.Since(began)
	return run
}

func runFilter(t testing.TB, place int, filter amqp.Table, n, size int) filterRun {
	t.Helper()
	c := connect(t)
	exchange, queue, consumer := filterPlaces[place].make(c, filter)
	began := time.Now()
	c.publishOrders(exchange, queue, n, size)
	publishing := time.Since(began)
	run := takeMatches(t, queue, consumer, n/100)
	run.publishing = publishing
	return run
}

// A filter that matches 1 % of the messages sends the consumer 1 % of the bytes.
func TestFilterSendsOnlyWhatMatches(t *testing.T) {
	differs(t, "it has no filters")
	const orders = 4000
	for i, place := range filterPlaces {
		t.Run(place.name, func(t *testing.T) {
			t.Parallel()
			all, some := runFilter(t, i, nil, orders, 1000), runFilter(t, i, place.filter, orders, 1000)
			share := 100 * float64(some.bytes) / float64(all.bytes)
			t.Logf("%d of %d bytes: %.3f %%", some.bytes, all.bytes, share)
			if all.messages != orders || some.messages != orders/100 || share > 1.01 {
				t.Errorf("%d of %d messages came, with %.3f %% of the bytes", some.messages, all.messages, share)
			}
		})
	}
}

// BenchmarkFilter tells how many times as fast a consumer has its orders with a filter at the broker: x-reading. Bindings and queues filter while
// messages are published, so x-with-publishing is the same for both steps together.
func BenchmarkFilter(b *testing.B) {
	const orders = 100_000
	for _, size := range []int{100, 1000} {
		for i, place := range filterPlaces {
			b.Run(fmt.Sprintf("%s/%dB", place.name, size), func(b *testing.B) {
				var all, some filterRun
				add := func(sum *filterRun, run filterRun) {
					sum.bytes += run.bytes
					sum.publishing += run.publishing
					sum.reading += run.reading
				}
				for b.Loop() {
					add(&all, runFilter(b, i, nil, orders, size))
					add(&some, runFilter(b, i, place.filter, orders, size))
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(100*float64(some.bytes)/float64(all.bytes), "%-bytes")
				b.ReportMetric(all.reading.Seconds()*1000/float64(b.N), "ms-client")
				b.ReportMetric(some.reading.Seconds()*1000/float64(b.N), "ms-broker")
				b.ReportMetric(all.reading.Seconds()/some.reading.Seconds(), "x-reading")
				b.ReportMetric((all.publishing+all.reading).Seconds()/(some.publishing+some.reading).Seconds(), "x-with-publishing")
			})
		}
	}
}
