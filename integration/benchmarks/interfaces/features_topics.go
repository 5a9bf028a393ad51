//go:build benchmarks

package interfaces

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
)

const schemaOfMessages = `{"type":"record","name":"M","fields":[{"name":"id","type":"string"},` +
	`{"name":"text","type":"string"}]}`

var (
	createTopic = kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
		return admin.CreateTopic(ctx, 1, 3, nil, j.name)
	}).run
	deleteTopic = kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
		return admin.DeleteTopic(ctx, j.name)
	}).run
	fillTopic = balsa("produce $NAME -K :").withLines("", "$ITEM:$MESSAGE").step()

	registerSchema = request("POST /registry/subjects/$NAME-value/versions",
		fmt.Sprintf(`{"schema":%q}`, schemaOfMessages)).run
	produceAvro = balsa("produce $NAME --value-schema latest").withLines("", "$MESSAGE").after(registerSchema)

	produceInTransaction = balsa("produce $NAME --transactional-id $NAME").withLines("", "$MESSAGE")

	// hasRecords checks that the job's topic, or the topic of its queue, has all messages.
	hasRecords = shows(kafkaFetch, namesAll)
)

// topicFeatures work on the records of one partition.
var topicFeatures = []feature{{
	name: "write", small: 100, large: 50_000,
	prepare: []step{createTopic}, check: hasRecords, cleanUp: []step{deleteTopic},
	ways: []way{
		kafkaProduce, amqpPublish(window), amqp10Send(window), rocketMQSend(window), zeroMQSend("--stream", window),
		balsa("produce $NAME").withLines("", "$MESSAGE"),
		balsa("produce $NAME --input json").withLines("", `{"value":$MESSAGE}`),
		balsa("produce $NAME --input csv").withLines("id,text\n", "$ITEM,"+fmt.Sprintf("%064d", 0)),
		produceInTransaction, produceAvro,
		kcat("-P -t $NAME").withLines("", "$MESSAGE"),
		kafkaTool("ConsoleProducer", "--topic $NAME").withLines("", "$MESSAGE"),
	},
}, {
	name: "write-one-by-one", small: 5, large: 100,
	prepare: []step{createTopic}, check: hasRecords, cleanUp: []step{deleteTopic},
	ways: oneByOne(
		kafkaProduceEach, amqpPublish(1), amqp10Send(1), rocketMQSend(1), zeroMQSend("--stream", 1),
		request("POST /api/exchanges/%2F/amq.default/publish",
			`{"routing_key":"$NAME","payload":"$ITEM","payload_encoding":"string","properties":{}}`),
		action("produce", `{"topic":"$NAME","value":"$ITEM"}`),
	),
}, {
	name: "read", small: 100, large: 100_000, readOnly: true,
	prepare: []step{createTopic, fillTopic}, check: namesAll, cleanUp: []step{deleteTopic},
	ways: []way{
		kafkaFetch, amqpConsume(amqp.Table{"x-stream-offset": "first"}), amqp10ReadStream, rocketMQPull,
		balsa("consume $NAME"),
		balsa("consume $NAME -o json"),
		balsa(`consume $NAME --format %p:%o,%d,%k=%v\n`),
		balsa("consume $NAME --group $NAME-classic"),
		balsa("consume $NAME --group $NAME-new --group-protocol consumer"),
		balsa("consume $NAME --share-group $NAME-share -n $COUNT"),
		balsa("consume $NAME --share-group $NAME-all").toFile(),
		balsa("get $NAME --follow -n $COUNT -a x-stream-offset=first"),
		kcat("-C -t $NAME -c $COUNT"),
		kafkaTool("consumer.ConsoleConsumer", "--topic $NAME --partition 0 --offset 0 --max-messages $COUNT"),
	},
}, {
	name: "read-avro", small: 100, large: 100_000, readOnly: true,
	prepare: []step{createTopic, produceAvro.step()}, check: namesAll, cleanUp: []step{deleteTopic},
	ways: []way{balsa("consume $NAME"), balsa("consume $NAME --decode"), balsa("consume $NAME --decode -o json")},
}, {
	name: "read-last", small: 100, large: 100_000, readOnly: true,
	prepare: []step{createTopic, fillTopic}, check: says("$LAST"), cleanUp: []step{deleteTopic},
	ways: []way{
		balsa("consume $NAME --last 10"), balsa("consume $NAME --from -10"), kcat("-C -t $NAME -o -10 -c 10"),
		get("/v1/console/messages?topic=$NAME&from=newest"), page("messages?topic=$NAME&from=newest"),
	},
}, {
	name: "search", small: 100, large: 200_000, readOnly: true,
	prepare: []step{createTopic, fillTopic}, check: namesLast(1), cleanUp: []step{deleteTopic},
	ways: []way{
		balsa("consume $NAME --key $LAST"), balsa("consume $NAME --grep $LAST"), balsa("queue find $NAME --key $LAST"),
		pages("/api/queues/%2F/$NAME/find?key=$LAST"),
		view("messages?key=$LAST&topic=$NAME&from=oldest"), view("messages?contains=$LAST&topic=$NAME&from=oldest"),
	},
}, {
	name: "empty-topic", small: 100, large: 50_000,
	prepare: []step{createTopic, fillTopic}, check: shows(balsa("consume $NAME"), namesNone),
	cleanUp: []step{deleteTopic},
	ways: []way{
		kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
			return admin.DeleteRecords(ctx, kadm.Offsets{j.name: {0: {Topic: j.name, At: -1}}})
		}),
		balsa("topic empty $NAME --yes"), action("empty-topic", `{"topic":"$NAME"}`),
	},
}}

// oneByOne marks ways that wait for each item.
func oneByOne(ways ...way) []way {
	for i := range ways {
		ways[i].pace = RequestEach
	}
	return ways
}
