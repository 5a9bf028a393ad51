package rocketmq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var instances atomic.Int64

// newInstance returns a unique instance name. Go clients with the same name share their connections and name servers.
func newInstance() string { return fmt.Sprint("instance-", instances.Add(1)) }

func (c *target) producerOptions(more ...producer.Option) []producer.Option {
	return append([]producer.Option{
		producer.WithNsResolver(c.resolver()), producer.WithInstanceName(newInstance()), producer.WithTls(c.secure),
		producer.WithSendMsgTimeout(30 * time.Second),
	}, more...)
}

func (c *target) producer(t *testing.T, options ...producer.Option) client.Producer {
	t.Helper()
	p, err := client.NewProducer(c.producerOptions(options...)...)
	testkit.Must(t, err)
	testkit.Must(t, p.Start())
	t.Cleanup(func() { p.Shutdown() })
	return p
}

// handler processes one message, and returns the result for the client.
type handler func(context.Context, *primitive.MessageExt) consumer.ConsumeResult

// consume starts a push consumer for a topic that exists. An empty list of tags selects all messages.
func (c *target) consume(t *testing.T, group, topic, tags string, h handler, options ...consumer.Option) client.PushConsumer {
	t.Helper()
	k, err := client.NewPushConsumer(append([]consumer.Option{
		consumer.WithNsResolver(c.resolver()), consumer.WithInstance(newInstance()), consumer.WithTls(c.secure),
		consumer.WithGroupName(group), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
	}, options...)...)
	testkit.Must(t, err)
	selector := consumer.MessageSelector{Type: consumer.TAG, Expression: tags}
	testkit.Must(t, k.Subscribe(topic, selector, func(ctx context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		return h(ctx, messages[0]), nil // By default, each call has one message.
	}))
	testkit.Must(t, k.Start())
	t.Cleanup(func() { k.Shutdown() })
	return k
}

// inbox collects the messages of a consumer.
type inbox struct {
	mu       sync.Mutex
	messages []*primitive.MessageExt
}

func (in *inbox) handle(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.messages = append(in.messages, m)
	return consumer.ConsumeSuccess
}

// await waits for n messages, and returns all that have arrived.
func (in *inbox) await(t *testing.T, n int) (messages []*primitive.MessageExt) {
	t.Helper()
	await(t, "wait for messages", func() error {
		in.mu.Lock()
		defer in.mu.Unlock()
		if messages = slices.Clone(in.messages); len(messages) < n {
			return fmt.Errorf("%d of %d have arrived: %.40q", len(messages), n, bodies(messages))
		}
		return nil
	})
	return messages
}

// expect waits for messages with these bodies, in any order.
func (in *inbox) expect(t *testing.T, want ...string) {
	t.Helper()
	got := bodies(in.await(t, len(want)))
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("received %.40q, want %.40q", got, want)
	}
}

func bodies(messages []*primitive.MessageExt) (all []string) {
	for _, m := range messages {
		all = append(all, string(m.Body))
	}
	return all
}

func message(topic, body string) *primitive.Message { return primitive.NewMessage(topic, []byte(body)) }

func send(t *testing.T, p client.Producer, messages ...*primitive.Message) *primitive.SendResult {
	t.Helper()
	result, err := p.SendSync(deadline(t), messages...)
	testkit.Must(t, err)
	if result.Status != primitive.SendOK {
		t.Fatalf("the send returned %v", result)
	}
	return result
}

func TestGoClient(t *testing.T) {
	t.Parallel()
	c := startTarget(t)
	tests := map[string]func(t *testing.T, c *target, topic string){
		"sends": testSends, "tags": testTags, "order": testOrder, "delay": testDelay, "retry": testRetry,
		"transaction": testTransaction, "reply": testReply, "offsets": testOffsets,
	}
	// The subtests mostly wait, so they all run at once, regardless of the flag -parallel.
	var running sync.WaitGroup
	for name, test := range tests {
		running.Go(func() {
			t.Run(name, func(t *testing.T) {
				c.createTopics(t, 4, name)
				test(t, c, name)
			})
		})
	}
	running.Wait()
}

func testSends(t *testing.T, c *target, topic string) {
	var in inbox
	c.consume(t, topic, topic, "", in.handle)
	p := c.producer(t)
	compressed := strings.Repeat("large ", 10_000)
	send(t, p, message(topic, "sync"))
	send(t, p, message(topic, compressed))
	send(t, p, message(topic, "batch 1"), message(topic, "batch 2"))
	testkit.Must(t, p.SendOneWay(deadline(t), message(topic, "one-way")))
	sent := make(chan error, 1)
	done := func(_ context.Context, _ *primitive.SendResult, err error) { sent <- err }
	testkit.Must(t, p.SendAsync(deadline(t), done, message(topic, "async")))
	testkit.Must(t, <-sent)
	in.expect(t, "sync", compressed, "batch 1", "batch 2", "one-way", "async")
}

func testTags(t *testing.T, c *target, topic string) {
	p := c.producer(t, producer.WithQueueSelector(toQueue(0)))
	for _, tag := range []string{"a", "b", "c"} {
		send(t, p, message(topic, tag).WithTag(tag))
	}
	var in inbox
	c.consume(t, topic, topic, "a || c", in.handle)
	in.expect(t, "a", "c")
}

func testOrder(t *testing.T, c *target, topic string) {
	p := c.producer(t, producer.WithQueueSelector(producer.NewHashQueueSelector()))
	var want []string
	for i := range 50 {
		want = append(want, fmt.Sprint("step ", i))
		send(t, p, message(topic, want[i]).WithShardingKey("order-1"))
	}
	var in inbox
	c.consume(t, topic, topic, "", in.handle, consumer.WithConsumerOrder(true))
	if got := bodies(in.await(t, len(want))); !slices.Equal(got, want) {
		t.Errorf("received %q", got)
	}
}

func testDelay(t *testing.T, c *target, topic string) {
	var in inbox
	c.consume(t, topic, topic, "", in.handle)
	p, sent := c.producer(t), time.Now()
	send(t, p, message(topic, "later").WithDelayTimeLevel(2))
	in.expect(t, "later")
	if early := 5*time.Second - time.Since(sent); early > 0 {
		t.Errorf("the message arrived %v early", early)
	}
}

func testRetry(t *testing.T, c *target, topic string) {
	var in inbox
	c.consume(t, topic, topic, "", func(ctx context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		if m.ReconsumeTimes == 2 {
			return in.handle(ctx, m)
		}
		retry, _ := primitive.GetConcurrentlyCtx(ctx)
		retry.DelayLevelWhenNextConsume = 1
		return consumer.ConsumeRetryLater
	})
	sent := send(t, c.producer(t), message(topic, "fails twice").WithTag("tag"))
	m := in.await(t, 1)[0]
	if m.Topic != topic || m.MsgId != sent.MsgID || m.GetTags() != "tag" || string(m.Body) != "fails twice" {
		t.Errorf("sent %v, and received %v", sent, m)
	}
}

// decideByBody ends each transaction as the body of its message says.
type decideByBody struct{}

func (d decideByBody) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	if bytes.HasSuffix(m.Body, []byte("when asked")) {
		return primitive.UnkonwnState
	}
	return d.decide(m.Body)
}

func (d decideByBody) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	return d.decide(m.Body)
}

func (decideByBody) decide(body []byte) primitive.LocalTransactionState {
	if bytes.HasPrefix(body, []byte("commit")) {
		return primitive.CommitMessageState
	}
	return primitive.RollbackMessageState
}

func testTransaction(t *testing.T, c *target, topic string) {
	var in inbox
	c.consume(t, topic, topic, "", in.handle)
	p, err := client.NewTransactionProducer(decideByBody{}, c.producerOptions(producer.WithGroupName(topic))...)
	testkit.Must(t, err)
	testkit.Must(t, p.Start())
	defer p.Shutdown()
	for _, body := range []string{"roll back", "roll back when asked", "commit", "commit when asked"} {
		_, err := p.SendMessageInTransaction(deadline(t), message(topic, body))
		testkit.Must(t, err)
	}
	in.expect(t, "commit", "commit when asked")
}

func testReply(t *testing.T, c *target, topic string) {
	replies, replied := c.producer(t), make(chan error, 1)
	c.consume(t, topic, topic, "", func(ctx context.Context, request *primitive.MessageExt) consumer.ConsumeResult {
		reply, err := consumer.CreateReplyMessage(request, nil) // It ignores its second argument.
		if err == nil {
			reply.Body = bytes.ToUpper(request.Body)
			_, err = replies.SendSync(ctx, reply)
		}
		select {
		case replied <- err:
		default: // the request was delivered again
		}
		return consumer.ConsumeSuccess
	})
	reply, err := c.producer(t).Request(deadline(t), time.Minute, message(topic, "hello"))
	if err != nil && len(replied) == 0 {
		t.Fatal(err)
	}
	testkit.Must(t, errors.Join(err, <-replied)) // the reply arrives before its sender gets the response
	if string(reply.Body) != "HELLO" {
		t.Errorf("the reply is %q", reply.Body)
	}
}

// A group continues at its committed offsets.
func testOffsets(t *testing.T, c *target, topic string) {
	p, instance := c.producer(t, producer.WithQueueSelector(toQueue(0))), consumer.WithInstance(newInstance())
	send(t, p, message(topic, "first"))
	var before, after inbox
	first := c.consume(t, topic, topic, "", before.handle, instance)
	before.expect(t, "first")
	await(t, "the commit", func() error {
		offset, err := committedOffset(deadline(t), c.gateway, topic, topic, 0)
		if err == nil && offset != "1" {
			err = fmt.Errorf("the offset is %s", offset)
		}
		return err
	})
	testkit.Must(t, first.Shutdown())
	send(t, p, message(topic, "second"))
	c.consume(t, topic, topic, "", after.handle, instance)
	after.expect(t, "second")
}

// toQueue sends to the queue with this number, under a random broker name.
type toQueue int

func (id toQueue) Select(_ *primitive.Message, queues []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q *primitive.MessageQueue) bool { return q.QueueId != int(id) })
	return queues[rand.IntN(len(queues))]
}
