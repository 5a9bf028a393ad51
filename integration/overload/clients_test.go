//go:build integration

package overload

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"
	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// clients runs writers or readers until stop is called. Writers send as fast as the broker reads, up to a window that
// bounds the test's own memory.
type clients struct {
	t       *testing.T
	cluster *harness.Cluster
	rng     *rand.Rand
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	starved sync.Map // its keys point to the names of the writers that have had no acknowledgement yet
}

func newClients(t *testing.T, cluster *harness.Cluster, rng *rand.Rand) *clients {
	c := &clients{t: t, cluster: cluster, rng: rng}
	c.ctx, c.cancel = context.WithCancel(t.Context())
	t.Cleanup(c.stop)
	return c
}

func (c *clients) stop() {
	c.cancel()
	c.wg.Wait()
}

// notableWait is the time until a writer's first acknowledgement above which the test logs it.
const notableWait = 20 * time.Second

// newWriter returns the function with which a writer reports an acknowledgement.
func (c *clients) newWriter(m *messages, name string) (acknowledged func(id uint64)) {
	c.starved.Store(&name, nil)
	began := time.Now()
	served := sync.OnceFunc(func() {
		c.starved.Delete(&name)
		if waited := time.Since(began); waited > notableWait {
			c.t.Logf("%s: the first acknowledgement took %v", name, waited.Round(time.Second))
		}
	})
	return func(id uint64) {
		m.acknowledged(id)
		served()
	}
}

func (c *clients) allServed() error {
	var names []string
	for name := range c.starved.Range {
		names = append(names, *name.(*string))
	}
	if len(names) > 0 {
		return fmt.Errorf("these writers have had no acknowledgement: %q", names)
	}
	return nil
}

// window returns how many messages of a size a writer may have in flight.
func window(size int) int { return min(max(16<<20/size, 1), 500) }

// connected runs a session on a connection to a random broker, and again whenever it ends.
func (c *clients) connected(address func(*harness.Node) string, session func(net.Conn, *rand.Rand)) {
	rng := rand.New(rand.NewPCG(c.rng.Uint64(), 0))
	to := address(c.cluster.Nodes[rng.IntN(len(c.cluster.Nodes))])
	c.wg.Go(func() {
		for retry.Sleep(c.ctx, 200*time.Millisecond) == nil {
			if nc, err := (&net.Dialer{}).DialContext(c.ctx, "tcp", to); err == nil {
				_ = nc.(*net.TCPConn).SetLinger(0) // the broker need not store what is left in the socket
				forget := context.AfterFunc(c.ctx, func() { _ = nc.Close() })
				session(nc, rng)
				forget()
				_ = nc.Close()
			}
		}
	})
}

func (c *clients) kafkaProducer(topic string, m *messages, size int) {
	acknowledged := c.newWriter(m, fmt.Sprint("kafkaProducer of ", size))
	rng := rand.New(rand.NewPCG(c.rng.Uint64(), 0))
	client, err := c.cluster.Client(kgo.DefaultProduceTopic(topic), kgo.MaxBufferedRecords(window(size)),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	testkit.Must(c.t, err)
	c.wg.Go(func() {
		defer client.Close()
		for c.ctx.Err() == nil {
			id, body := m.next(rng, size)
			client.Produce(c.ctx, kgo.SliceRecord(body), func(_ *kgo.Record, err error) {
				if err == nil {
					acknowledged(id)
				}
			})
		}
	})
}

func (c *clients) kafkaConsumer(topic string, m *messages) {
	client, err := c.cluster.Client(kgo.ConsumeTopics(topic))
	testkit.Must(c.t, err)
	c.wg.Go(func() {
		defer client.Close()
		for c.ctx.Err() == nil {
			client.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { m.received(r.Value) })
		}
	})
}

func (c *clients) amqp(session func(*rabbit.Channel, *rand.Rand)) {
	c.connected(kafkaPort, func(nc net.Conn, rng *rand.Rand) {
		login := []rabbit.Authentication{&rabbit.PlainAuth{Username: "guest", Password: "guest"}}
		if conn, err := rabbit.Open(nc, rabbit.Config{SASL: login, Vhost: "/", Locale: "en_US"}); err == nil {
			if ch, err := conn.Channel(); err == nil {
				session(ch, rng)
			}
		}
	})
}

func (c *clients) amqpPublisher(exchange, key string, m *messages, size int) {
	acknowledged := c.newWriter(m, fmt.Sprint("amqpPublisher of ", size, " to ", exchange, key))
	c.amqp(func(ch *rabbit.Channel, rng *rand.Rand) {
		slots := make(chan struct{}, window(size))
		for err := ch.Confirm(false); err == nil; {
			slots <- struct{}{}
			id, body := m.next(rng, size)
			var confirm *rabbit.DeferredConfirmation
			confirm, err = ch.PublishWithDeferredConfirm(exchange, key, false, false, rabbit.Publishing{Body: body})
			if err == nil {
				c.wg.Go(func() {
					if stored, _ := confirm.WaitContext(c.ctx); stored {
						acknowledged(id)
					}
					<-slots
				})
			}
		}
	})
}

func (c *clients) amqpConsumer(queue string, arguments rabbit.Table, m *messages) {
	c.amqp(func(ch *rabbit.Channel, _ *rand.Rand) {
		_ = ch.Qos(1000, 0, false) // Consume reports a closed channel
		deliveries, err := ch.Consume(queue, "", false, false, false, false, arguments)
		if err != nil {
			return
		}
		for d := range deliveries {
			m.received(d.Body)
			_ = d.Ack(false)
		}
	})
}

// queuedWrites lets a client with one goroutine read outcomes while the broker does not read its messages.
type queuedWrites struct {
	net.Conn
	frames chan []byte
}

func (q queuedWrites) Write(b []byte) (int, error) {
	q.frames <- bytes.Clone(b)
	return len(b), nil
}

// amqp10Publisher does not use go-amqp, which reports no outcomes while a write blocks, and so would seem to starve.
func (c *clients) amqp10Publisher(exchange, key string, m *messages, size int) {
	acknowledged := c.newWriter(m, fmt.Sprint("amqp10Publisher of ", size, " to ", exchange, key))
	address := "/queues/" + key
	if exchange != "" {
		address = "/exchanges/" + exchange + "/" + key
	}
	c.connected(kafkaPort, func(nc net.Conn, rng *rand.Rand) {
		frames := make(chan []byte, 1000) // more than a window
		defer close(frames)
		c.wg.Go(func() {
			for frame := range frames {
				_, _ = nc.Write(frame) // the next read fails too
			}
		})
		client, err := amqp10test.Open(queuedWrites{nc, frames}, amqp10test.Options{})
		if err != nil {
			return
		}
		var sent []uint64
		answered := 0
		client.Outcome = func(delivery uint32, err error) {
			answered++
			if err == nil {
				acknowledged(sent[delivery])
			}
		}
		for link, err := client.Sender(address); err == nil; {
			id, body := m.next(rng, size)
			sent = append(sent, id)
			if err = link.Post(amqp10test.Data(body)); err == nil {
				err = link.Await(time.Hour, func() bool { return len(sent)-answered < window(size) })
			}
		}
	})
}

func (c *clients) amqp10Consumer(queue string, arguments rabbit.Table, m *messages) {
	options := goamqp.ReceiverOptions{Credit: 1000}
	if offset, ok := arguments["x-stream-offset"]; ok {
		options.Filters = []goamqp.LinkFilter{goamqp.NewLinkFilter("rabbitmq:stream-offset-spec", 0, offset)}
	}
	c.connected(kafkaPort, func(nc net.Conn, _ *rand.Rand) {
		conn, err := goamqp.NewConn(c.ctx, nc, nil)
		if err != nil {
			return
		}
		s, err := conn.NewSession(c.ctx, nil)
		if err != nil {
			return
		}
		for receiver, err := s.NewReceiver(c.ctx, "/queues/"+queue, &options); err == nil; {
			var d *goamqp.Message
			if d, err = receiver.Receive(c.ctx, nil); err == nil {
				m.received(d.GetData())
				err = receiver.AcceptMessage(c.ctx, d)
			}
		}
	})
}

func kafkaPort(n *harness.Node) string { return n.KafkaAddr }
func gateway(n *harness.Node) string   { return n.GatewayAddr }

// response returns the response to a RocketMQ request, or nil if the connection ends first.
func response(client *rocketmqtest.Client, pending <-chan *wire.Command) *wire.Command {
	select {
	case r := <-pending:
		return r
	case <-client.Closed:
		return nil
	}
}

func (c *clients) rocketMQProducer(topic string, m *messages, size int) {
	acknowledged := c.newWriter(m, fmt.Sprint("rocketMQProducer of ", size))
	c.connected(gateway, func(nc net.Conn, rng *rand.Rand) {
		client, slots := rocketmqtest.New(c.t, nc), make(chan struct{}, window(size))
		for {
			select {
			case slots <- struct{}{}:
			case <-client.Closed:
				return
			}
			id, body := m.next(rng, size)
			pending := client.Start(wire.SendMessageV2, body, rocketmqtest.SendFields(topic, rng.IntN(partitions))...)
			c.wg.Go(func() {
				if r := response(client, pending); r != nil && r.Code == wire.Success {
					acknowledged(id)
				}
				<-slots
			})
		}
	})
}

func (c *clients) rocketMQConsumer(topic string, queue int, m *messages) {
	var offset int64
	c.connected(gateway, func(nc net.Conn, _ *rand.Rand) {
		for client := rocketmqtest.New(c.t, nc); ; {
			fields := rocketmqtest.PullFields("readers", topic, queue, offset)
			r := response(client, client.Start(wire.PullMessage, nil, fields...))
			if r == nil || r.Code != wire.Success {
				return
			}
			for _, message := range client.Messages(r) {
				m.received(message.Body)
			}
			offset = r.Int("nextBeginOffset")
		}
	})
}
