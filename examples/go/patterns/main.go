// Command patterns runs the patterns of docs/patterns.md against a broker. Each pattern checks its result, and deletes
// the queues and exchanges that it declared:
//
//	go -C examples/go/patterns run . amqp://127.0.0.1:5672
//	go -C examples/go/patterns run . amqp://127.0.0.1:5672 retry
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

var patterns = []struct {
	name string
	run  func(*demo)
}{
	{"request-reply", requestReply},
	{"publish-subscribe", publishSubscribe},
	{"pipeline", pipeline},
	{"router-dealer", routerDealer},
	{"work-queue", workQueue},
	{"retry", retry},
	{"outbox", outbox},
}

func main() {
	url, chosen := "amqp://127.0.0.1:5672", []string(nil)
	if len(os.Args) > 1 {
		url, chosen = os.Args[1], os.Args[2:]
	}
	ran := 0
	for _, p := range patterns {
		if len(chosen) > 0 && !slices.Contains(chosen, p.name) {
			continue
		}
		log.SetPrefix(p.name + ": ")
		connection, err := amqp.Dial(url)
		check(err)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		d := &demo{ctx: ctx, connection: connection, done: make(chan struct{})}
		p.run(d)
		d.close()
		cancel()
		fmt.Printf("%s: ok\n", p.name)
		ran++
	}
	if ran < len(chosen) {
		log.Fatalf("not all of %v are patterns", chosen)
	}
}
