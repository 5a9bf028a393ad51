package router

import (
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

const many = 10_000

// manyBindings binds 100 queues to an exchange, 10,000 times in all.
func manyBindings(b *testing.B, exchange string, key func(i int) string) *world {
	w := newWorld(b)
	commands := make([]meta.Command, many)
	for i := range commands {
		commands[i] = meta.Bind{Source: meta.QueueName{VHost: "/", Name: exchange}, Binding: meta.Binding{Topic: w.queue(fmt.Sprint("q", i%100)), Key: key(i)}}
	}
	w.apply(commands...)
	return w
}

func benchmarkRoute(b *testing.B, w *world, m *message.Message, want int) {
	b.ReportAllocs()
	var to []Target
	for b.Loop() {
		var err error
		if to, err = Route(w.img, "/", m, to[:0]); err != nil || len(to) != want {
			b.Fatal(len(to), err)
		}
	}
}

func BenchmarkDefaultExchange(b *testing.B) {
	w := newWorld(b)
	w.queue("q")
	benchmarkRoute(b, w, &message.Message{RoutingKey: "q"}, 1)
}

func BenchmarkDirect(b *testing.B) {
	w := manyBindings(b, "amq.direct", func(i int) string { return fmt.Sprint("key.", i) })
	benchmarkRoute(b, w, &message.Message{Exchange: "amq.direct", RoutingKey: "key.777"}, 1)
}

func BenchmarkDirectWithHeaders(b *testing.B) {
	w := manyBindings(b, "amq.direct", func(i int) string { return fmt.Sprint("key.", i) })
	benchmarkRoute(b, w, &message.Message{Exchange: "amq.direct", RoutingKey: "key.777", Properties: properties(fieldtable.Table{"id": 5, "trace": "0123456789abcdef0123456789abcdef"})}, 1)
}

func BenchmarkTopic(b *testing.B) {
	w := manyBindings(b, "amq.topic", func(i int) string {
		return fmt.Sprintf([]string{"eu.%d.#", "*.%d.orders", "#.shop%d", "eu.*.x%d.*"}[i%4], i)
	})
	benchmarkRoute(b, w, &message.Message{Exchange: "amq.topic", RoutingKey: "eu.401.orders"}, 1)
}

func BenchmarkHeaders(b *testing.B) {
	w := newWorld(b)
	for i := range 100 {
		w.bind("amq.headers", fmt.Sprint("q", i), "", fieldtable.Table{"id": i, "kind": "x"})
	}
	benchmarkRoute(b, w, &message.Message{Exchange: "amq.headers", Properties: properties(fieldtable.Table{"id": 5, "kind": "x"})}, 1)
}

// BenchmarkCompile is the first message of all.
func BenchmarkCompile(b *testing.B) {
	w := manyBindings(b, "amq.topic", func(i int) string { return fmt.Sprintf("eu.%d.#", i) })
	x := w.img.Exchange("/", "amq.topic")
	for b.Loop() {
		compile(x, nil)
	}
}

// BenchmarkChurn is one more binding, and the first message after it.
func BenchmarkChurn(b *testing.B) {
	w := manyBindings(b, "amq.topic", func(i int) string { return fmt.Sprintf("eu.%d.#", i) })
	to := meta.Binding{Topic: w.queue("q1"), Key: "eu"}
	for i := 0; b.Loop(); i++ {
		to.Key = fmt.Sprint("other.", i)
		w.apply(meta.Bind{Source: meta.QueueName{VHost: "/", Name: "amq.topic"}, Binding: to})
		if targets, err := Route(w.img, "/", &message.Message{Exchange: "amq.topic", RoutingKey: to.Key}, nil); err != nil || len(targets) != 1 {
			b.Fatal(targets, err)
		}
	}
}
