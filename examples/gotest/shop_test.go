// Package shop shows how an application tests against Balsa with the package balsatest.
package shop

import (
	"fmt"
	"net/http"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/balsatest"
)

// Each test has its own broker, so all of them can use the same names.
func TestOrderSurvivesARestart(t *testing.T) {
	for i := range 20 {
		order := fmt.Sprint("order-", i)
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			b := balsatest.Start(t, balsatest.Topic("orders", 3), balsatest.Queue("mail"),
				balsatest.Set("auto.create.topics.enable", "false"))
			brokers, url := b.KafkaAddress(), b.AMQPURL()

			record := &kgo.Record{Topic: "orders", Value: []byte(order)}
			must(t, kafkaClient(t, brokers).ProduceSync(t.Context(), record).FirstErr())
			message := amqp.Publishing{Body: []byte(order)}
			confirm, err := amqpChannel(t, url).PublishWithDeferredConfirm("", "mail", false, false, message)
			must(t, err)
			if !confirm.Wait() {
				t.Fatal("the message was not confirmed")
			}

			must(t, b.Restart())

			consumer := kafkaClient(t, brokers, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
			fetches := consumer.PollFetches(t.Context())
			must(t, fetches.Err())
			if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != order {
				t.Errorf("the topic has %v", records)
			}
			mail, _, err := amqpChannel(t, url).Get("mail", true)
			must(t, err)
			if string(mail.Body) != order {
				t.Errorf("the queue has %q", mail.Body)
			}
			response, err := http.Get(b.HTTPURL() + "/api/queues/%2F/mail")
			must(t, err)
			must(t, response.Body.Close())
			if response.StatusCode != http.StatusOK {
				t.Errorf("the management API answered %s", response.Status)
			}
		})
	}
}

func kafkaClient(t *testing.T, brokers string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers))...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

func amqpChannel(t *testing.T, url string) *amqp.Channel {
	t.Helper()
	conn, err := amqp.Dial(url)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	must(t, err)
	must(t, channel.Confirm(false))
	return channel
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
