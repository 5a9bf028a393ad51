// Command queues publishes three messages to an exchange, and consumes them from a bound queue. It is a separate module,
// because Balsa itself does not need the client:
//
//	go -C examples/go/queues run . amqp://127.0.0.1:5672
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

func main() {
	url := "amqp://127.0.0.1:5672"
	if len(os.Args) > 1 {
		url = os.Args[1]
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := run(ctx, url); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) error {
	connection, err := amqp.Dial(url) // the default heartbeat of 10 s detects a frozen broker
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if err := channel.ExchangeDeclare("orders", "topic", true, false, false, false, nil); err != nil {
		return err
	}
	if _, err := channel.QueueDeclare("packing", true, false, false, false, nil); err != nil {
		return err
	}
	if err := channel.QueueBind("packing", "order.*", "orders", false, nil); err != nil {
		return err
	}

	if err := channel.Confirm(false); err != nil {
		return err
	}
	for _, order := range []string{"tea", "milk", "bread"} {
		confirm, err := channel.PublishWithDeferredConfirmWithContext(ctx, "orders", "order.new", false, false, amqp.Publishing{Body: []byte(order)})
		if err != nil {
			return err
		}
		if stored, err := confirm.WaitContext(ctx); err != nil || !stored { // waits until a majority has the message on disk
			return fmt.Errorf("%s was not confirmed: %w", order, err)
		}
		fmt.Println("published", order)
	}

	if err := channel.Qos(100, 0, false); err != nil { // at most 100 unacknowledged messages
		return err
	}
	messages, err := channel.ConsumeWithContext(ctx, "packing", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for range 3 {
		message, ok := <-messages
		if !ok {
			return fmt.Errorf("the channel has ended: %w", ctx.Err())
		}
		fmt.Println("took", string(message.Body))
		if err := message.Ack(false); err != nil { // acknowledge only after the work is done
			return err
		}
	}
	return nil
}
