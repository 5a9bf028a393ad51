// Command tagged runs one scenario with the last tagged version of the Go client, and exits with 0 if it passes. It is
// a module of its own, because the other tests use a later version. See released_test.go.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	client "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

var (
	ctx         = context.Background()
	nameServers = strings.Split(os.Getenv("NAMESRV_ADDR"), ";")
	resolver    = primitive.NewPassthroughResolver(nameServers)
	credentials = primitive.Credentials{
		AccessKey: os.Getenv("ROCKETMQ_ACCESS_KEY"), SecretKey: os.Getenv("ROCKETMQ_SECRET_KEY"),
	}
)

func main() {
	rlog.SetLogLevel("error")
	scenarios := map[string]func(topic string){
		"retry": retry, "refused": retry, "orderly": orderly, "transaction": transaction, "unsigned": unsigned,
	}
	scenarios[os.Args[1]](os.Args[2])
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func producerOptions(topic string) []producer.Option {
	return []producer.Option{
		producer.WithNsResolver(resolver), producer.WithCredentials(credentials), producer.WithGroupName(topic),
		producer.WithInstanceName(topic + "-producer"), producer.WithSendMsgTimeout(30 * time.Second),
	}
}

func consumerOptions(topic string, more ...consumer.Option) []consumer.Option {
	return append(more, consumer.WithNsResolver(resolver), consumer.WithCredentials(credentials),
		consumer.WithGroupName(topic), consumer.WithInstance(topic+"-consumer"))
}

func send(topic string, bodies ...string) {
	p := must(client.NewProducer(producerOptions(topic)...))
	check(p.Start())
	for _, body := range bodies {
		must(p.SendSync(ctx, primitive.NewMessage(topic, []byte(body))))
	}
}

// firstSuccess consumes a topic, and returns the first body for which the listener succeeds.
func firstSuccess(
	topic string, listen func(*primitive.MessageExt) consumer.ConsumeResult, o ...consumer.Option,
) string {
	bodies := make(chan string)
	c := must(client.NewPushConsumer(consumerOptions(topic, o...)...))
	check(c.Subscribe(topic, consumer.MessageSelector{},
		func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			m := messages[0]
			fmt.Println(string(m.Body), m.ReconsumeTimes)
			result := listen(m)
			if result == consumer.ConsumeSuccess {
				bodies <- string(m.Body)
			}
			return result, nil
		}))
	check(c.Start())
	return <-bodies
}

// retry waits until a failed message comes again.
func retry(topic string) {
	send(topic, "hard")
	firstSuccess(topic, func(m *primitive.MessageExt) consumer.ConsumeResult {
		if m.ReconsumeTimes > 0 {
			return consumer.ConsumeSuccess
		}
		if os.Args[1] == "retry" {
			m.Topic = "elsewhere" // as a listener does that passes its message on
		}
		return consumer.ConsumeRetryLater
	})
}

// orderly gives up on a message, which the client then sends back to the message's store host.
func orderly(topic string) {
	send(topic, "hard", "easy")
	firstSuccess(topic, func(m *primitive.MessageExt) consumer.ConsumeResult {
		if string(m.Body) == "hard" {
			return consumer.SuspendCurrentQueueAMoment
		}
		return consumer.ConsumeSuccess
	}, consumer.WithConsumerOrder(true), consumer.WithMaxReconsumeTimes(1))
}

// commitWhenAsked rolls back the message "rolled back" at once, and commits the others when the broker asks.
type commitWhenAsked struct{}

func (commitWhenAsked) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	if string(m.Body) == "rolled back" {
		return primitive.RollbackMessageState
	}
	return primitive.UnknowState
}

func (commitWhenAsked) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	if string(m.Body) == "rolled back" {
		return primitive.RollbackMessageState
	}
	return primitive.CommitMessageState
}

// transaction has two open transactions with the same message ID.
func transaction(topic string) {
	p := must(client.NewTransactionProducer(commitWhenAsked{}, producerOptions(topic)...))
	check(p.Start())
	id := primitive.CreateUniqID()
	for _, body := range []string{"committed", "rolled back"} {
		m := primitive.NewMessage(topic, []byte(body))
		m.WithProperty(primitive.PropertyUniqueClientMessageIdKeyIndex, id)
		must(p.SendMessageInTransaction(ctx, m))
	}
	accept := func(*primitive.MessageExt) consumer.ConsumeResult { return consumer.ConsumeSuccess }
	if body := firstSuccess(topic, accept); body != "committed" {
		log.Panicf("received %q", body)
	}
}

// unsigned uses the admin and the pull consumer, which do not sign their requests to the name server.
func unsigned(topic string) {
	a := must(admin.NewAdmin(admin.WithResolver(resolver), admin.WithCredentials(credentials)))
	if topics := must(a.FetchAllTopicList(ctx)).TopicList; !slices.Contains(topics, topic) {
		log.Panicf("the topics are %q", topics)
	}
	must(a.FetchPublishMessageQueues(ctx, topic))
	send(topic, "pulled")
	c := must(client.NewPullConsumer(consumerOptions(topic)...))
	check(c.Subscribe(topic, consumer.MessageSelector{}))
	check(c.Start())
	fmt.Println(must(c.Poll(ctx, 2*time.Minute)).GetMsgList()[0])
}
