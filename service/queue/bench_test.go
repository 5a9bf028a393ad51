package queue_test

import (
	"bytes"
	"testing"

	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// window confirms messages to a publisher that has a limited number of them on their way.
type window chan struct{}

func (w window) Confirmed(tags []uint64, err error) {
	if err != nil {
		panic(err)
	}
	for range tags {
		<-w
	}
}

// BenchmarkPublish publishes messages of 100 bytes to a queue with three replicas and waits for their confirmations.
func BenchmarkPublish(b *testing.B) {
	brokers := Cluster(b, 3)
	NewQueue(b, brokers[0], "orders")
	w := make(window, 20_000)
	m := message.Message{RoutingKey: "orders", Body: bytes.Repeat([]byte("x"), 100)}
	for b.Loop() {
		w <- struct{}{}
		if routed, err := brokers[0].Route("/", &m, nil, w, 0); err != nil || !routed {
			b.Fatal(routed, err)
		}
	}
	for range cap(w) {
		w <- struct{}{}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
}

// BenchmarkDeliver delivers and acknowledges messages of 100 bytes that wait in a queue with three replicas.
func BenchmarkDeliver(b *testing.B) {
	brokers := Cluster(b, 3)
	key := NewQueue(b, brokers[0], "orders")
	const batch = 1_000_000
	fill := func() {
		w := make(window, 20_000)
		m := message.Message{RoutingKey: "orders", Body: bytes.Repeat([]byte("x"), 100)}
		for range batch {
			w <- struct{}{}
			brokers[0].Enqueue(key, nil, &m, w, 0)
		}
		for range cap(w) {
			w <- struct{}{}
		}
	}
	c, wake := Subscribe(b, brokers[0], key, 2000)
	left := 0
	var numbers []uint64
	for b.Loop() {
		if left == 0 {
			b.StopTimer()
			c.Close()
			fill()
			left = batch
			c, wake = Subscribe(b, brokers[0], key, 2000)
			b.StartTimer()
		}
		if len(numbers) == 0 {
			list := c.Take(500)
			for len(list) == 0 {
				<-wake
				list = c.Take(500)
			}
			for _, d := range list {
				numbers = append(numbers, d.Number)
			}
			c.Settle(Acked, numbers...)
		}
		numbers = numbers[1:]
		left--
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
}
