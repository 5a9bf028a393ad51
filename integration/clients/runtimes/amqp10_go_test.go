package runtimes

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/Azure/go-amqp"
	rabbit "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// dialAMQP10 connects RabbitMQ's Go client until the test ends. The client does not reconnect.
func dialAMQP10(t *testing.T, url string, config *tls.Config) *rabbit.AmqpConnection {
	t.Helper()
	recovery := rabbit.NewRecoveryConfiguration()
	recovery.ActiveRecovery = false
	conn, err := rabbit.Dial(deadline(t), url, &rabbit.AmqpConnOptions{TLSConfig: config, RecoveryConfiguration: recovery})
	testkit.Must(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		_ = conn.Close(ctx) // the test may have closed it
	})
	return conn
}

func declare(t *testing.T, conn *rabbit.AmqpConnection, queue rabbit.IQueueSpecification) {
	t.Helper()
	_, err := conn.Management().DeclareQueue(deadline(t), queue)
	testkit.Must(t, err)
}

// declareQueue declares a quorum queue with AMQP 1.0, as the user of the clients.
func (c *cluster) declareQueue(t *testing.T, name string) {
	t.Helper()
	var config *tls.Config
	if c.secure {
		config = c.tlsConfig(t)
		config.ServerName = "localhost" // the client would otherwise verify the name "vhost:/"
	}
	conn := dialAMQP10(t, c.amqpURL(), config)
	declare(t, conn, &rabbit.QuorumQueueSpecification{Name: name})
	testkit.Must(t, conn.Close(deadline(t)))
}

// goScenario runs one scenario with RabbitMQ's AMQP 1.0 client for Go.
type goScenario struct {
	*testing.T
	ctx                   context.Context
	publishing, consuming *rabbit.AmqpConnection
	queue                 string
}

func testGoScenarios(t *testing.T, publishTo, consumeFrom string) {
	prefix := uniquePrefix(t)
	for name, scenario := range map[string]func(goScenario){
		"management": goScenario.management, "outcomes": goScenario.outcomes, "annotations": goScenario.annotations,
		"large": goScenario.large, "request": goScenario.request, "stream": goScenario.stream,
	} {
		t.Run(name, func(t *testing.T) {
			s := goScenario{t, deadline(t), dialAMQP10(t, publishTo, nil), dialAMQP10(t, consumeFrom, nil), prefix + name}
			prepareScenario(t, s.publishing, prefix, name)
			scenario(s)
		})
	}
}

func (s goScenario) management() {
	admin, exchange := s.publishing.Management(), &rabbit.ExchangeAddress{Exchange: s.queue, Key: "order.new"}
	_, err := admin.DeclareExchange(s.ctx, &rabbit.TopicExchangeSpecification{Name: s.queue})
	testkit.Must(s, err)
	declare(s.T, s.publishing, &rabbit.ClassicQueueSpecification{
		Name: s.queue, MaxLength: 1, OverflowStrategy: &rabbit.RejectPublishOverflowStrategy{},
	})
	binding, err := admin.Bind(s.ctx, &rabbit.ExchangeToQueueBindingSpecification{
		SourceExchange: s.queue, DestinationQueue: s.queue, BindingKey: "order.*",
	})
	testkit.Must(s, err)
	s.publish(exchange, textMessage("routed"), &rabbit.StateAccepted{})
	info, err := admin.QueueInfo(s.ctx, s.queue)
	testkit.Must(s, err)
	s.equal(info.MessageCount(), uint64(1))
	s.publish(exchange, textMessage("over the limit"), &rabbit.StateRejected{})
	testkit.Must(s, admin.Unbind(s.ctx, binding))
	s.publish(exchange, textMessage("unroutable"), &rabbit.StateReleased{})

	testkit.Must(s, admin.DeleteQueue(s.ctx, s.queue))
	testkit.Must(s, admin.DeleteExchange(s.ctx, s.queue))
	if _, err := admin.QueueInfo(s.ctx, s.queue); !errors.Is(err, rabbit.ErrDoesNotExist) {
		s.Fatalf("the deleted queue: got %v, want %v", err, rabbit.ErrDoesNotExist)
	}
}

func (s goScenario) outcomes() {
	s.send(textMessage("good"))
	s.send(textMessage("bad"))
	consumer := s.consume(s.queue, nil)
	testkit.Must(s, s.expect(consumer, "good").Accept(s.ctx))
	testkit.Must(s, s.expect(consumer, "bad").Requeue(s.ctx))
	s.expect(consumer, "bad")
	testkit.Must(s, consumer.Close(s.ctx)) // releases the unsettled message
	testkit.Must(s, s.expect(s.consume(s.queue, nil), "bad").Discard(s.ctx, nil))
	s.expect(s.consume(s.queue+"-dead", nil), "bad")
}

func (s goScenario) annotations() {
	const reason = "x-opt-reason"
	s.send(textMessage("job"))
	consumer := s.consume(s.queue, nil)
	testkit.Must(s, s.expect(consumer, "job").RequeueWithAnnotations(s.ctx, amqp.Annotations{reason: "busy"}))
	again := s.expect(consumer, "job")
	s.equal(again.Message().Annotations[reason], "busy")
	testkit.Must(s, again.DiscardWithAnnotations(s.ctx, amqp.Annotations{reason: "invalid"}))
	s.equal(s.expect(s.consume(s.queue+"-dead", nil), "job").Message().Annotations[reason], "invalid")
}

func (s goScenario) large() {
	body := make([]byte, 3<<20)
	rand.Read(body)
	s.send(rabbit.NewMessage(body))
	s.expect(s.consume(s.queue, nil), string(body))
}

// request receives one reply through an exclusive queue, and one through direct reply-to.
func (s goScenario) request() {
	// The requester drops a reply that arrives before its Publish has returned, also with RabbitMQ.
	published := make(chan struct{}, 1)
	defer close(published)
	responder, err := s.consuming.NewResponder(s.ctx, rabbit.ResponderOptions{
		RequestQueue: s.queue,
		Handler: func(_ context.Context, request *amqp.Message) (*amqp.Message, error) {
			<-published
			return textMessage("re: " + string(request.GetData())), nil
		},
	})
	testkit.Must(s, err)
	defer responder.Close(s.ctx)
	for _, direct := range []bool{false, true} {
		requester, err := s.publishing.NewRequester(s.ctx, &rabbit.RequesterOptions{
			RequestQueueName: s.queue, DirectReplyTo: direct, RequestTimeout: patience,
		})
		testkit.Must(s, err)
		defer requester.Close(s.ctx)
		replies, err := requester.Publish(s.ctx, textMessage("tea"))
		testkit.Must(s, err)
		published <- struct{}{}
		reply := <-replies
		if reply == nil {
			s.Fatalf("no reply arrived (direct reply-to: %v)", direct)
		}
		s.equal(string(reply.GetData()), "re: tea")
	}
}

func (s goScenario) stream() {
	for n := range 6 {
		m := rabbit.NewMessageWithFilter(fmt.Append(nil, n), []string{"east", "west"}[n%2])
		m.ApplicationProperties = map[string]any{"n": n}
		s.send(m)
	}
	type filter = rabbit.StreamFilterOptions
	for _, c := range []struct {
		start   rabbit.IOffsetSpecification
		filter  *filter
		offsets []int64
	}{
		{&rabbit.OffsetValue{Offset: 4}, nil, []int64{4, 5}},
		{&rabbit.OffsetFirst{}, &filter{Values: []string{"west"}}, []int64{1, 3, 5}},
		{&rabbit.OffsetFirst{}, &filter{ApplicationProperties: map[string]any{"n": 2}}, []int64{2}},
		{&rabbit.OffsetFirst{}, &filter{SQL: "n = 1 OR n > 4"}, []int64{1, 5}},
	} {
		consumer := s.consume(s.queue, &rabbit.StreamConsumerOptions{
			InitialCredits: 2, Offset: c.start, StreamFilterOptions: c.filter,
		})
		for _, offset := range c.offsets {
			delivery := s.expect(consumer, fmt.Sprint(offset))
			s.equal(delivery.Message().Annotations["x-stream-offset"], offset)
			testkit.Must(s, delivery.Accept(s.ctx))
		}
	}
}

func textMessage(body string) *amqp.Message { return rabbit.NewMessage([]byte(body)) }

// publish sends a message, and checks the type of its outcome.
func (s goScenario) publish(to rabbit.ITargetAddress, m *amqp.Message, want rabbit.DeliveryState) {
	s.Helper()
	publisher, err := s.publishing.NewPublisher(s.ctx, to, nil)
	testkit.Must(s, err)
	result, err := publisher.Publish(s.ctx, m)
	testkit.Must(s, err)
	s.equal(reflect.TypeOf(result.Outcome), reflect.TypeOf(want))
	testkit.Must(s, publisher.Close(s.ctx))
}

func (s goScenario) send(m *amqp.Message) {
	s.Helper()
	s.publish(&rabbit.QueueAddress{Queue: s.queue}, m, &rabbit.StateAccepted{})
}

func (s goScenario) consume(queue string, options rabbit.IConsumerOptions) *rabbit.Consumer {
	s.Helper()
	consumer, err := s.consuming.NewConsumer(s.ctx, queue, options)
	testkit.Must(s, err)
	return consumer
}

func (s goScenario) expect(consumer *rabbit.Consumer, body string) *rabbit.DeliveryContext {
	s.Helper()
	delivery, err := consumer.Receive(s.ctx)
	testkit.Must(s, err)
	s.equal(string(delivery.Message().GetData()), body)
	return delivery
}

func (s goScenario) equal(got, want any) {
	s.Helper()
	if got != want {
		s.Fatalf("got %.100q (%T), want %.100q (%T)", fmt.Sprint(got), got, fmt.Sprint(want), want)
	}
}
