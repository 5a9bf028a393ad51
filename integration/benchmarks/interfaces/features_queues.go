//go:build benchmarks

package interfaces

import (
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// fanoutMessages is the number of messages that the feature fanout publishes, one by one.
const fanoutMessages = 20

var (
	declareQueue = request("PUT /api/queues/%2F/$NAME", `{"durable":true}`).run
	deleteQueue  = request("DELETE /api/queues/%2F/$NAME", "").run
	fillQueue    = sequence(declareQueue, kafkaProduce.run)
	isEmpty      = shows(get("/api/queues/%2F/$NAME/peek?count=1"), namesNone)

	// fillWithKeys gives each message its item's name as the key.
	fillWithKeys = sequence(declareQueue, fillTopic)
)

// queueFeatures work on the messages of queues.
var queueFeatures = []feature{{
	name: "publish", small: 100, large: 30_000,
	prepare: []step{declareQueue}, check: hasRecords, cleanUp: []step{deleteQueue},
	ways: []way{
		kafkaProduce, amqpPublish(window), amqp10Send(window), zeroMQSend("--queue", window),
		balsa("publish -q $NAME").withLines("", "$MESSAGE"),
		balsa("publish -q $NAME --input csv").withLines("id,text\n", "$ITEM,text"),
		amqpTool("amqp-publish", "-r $NAME -p -l").withLines("", "$MESSAGE"),
	},
}, {
	name: "receive", small: 100, large: 20_000,
	prepare: []step{fillQueue}, check: namesAll, cleanUp: []step{deleteQueue},
	ways: []way{
		amqpConsume(nil), amqp10Receive(), zeroMQPull,
		balsa("get $NAME --ack --all"),
		balsa("get $NAME --ack --all -o json"),
		balsa("get $NAME --ack -n $COUNT"),
		balsa("get $NAME --ack --follow -n $COUNT"),
		balsa("get $NAME --ack --follow -n $COUNT").toFile(),
	},
}, {
	name: "receive-few", small: 10, large: 1000,
	prepare: []step{fillQueue}, check: sequence(namesAll, isEmpty), cleanUp: []step{deleteQueue},
	ways: []way{
		amqpConsume(nil), balsa("get $NAME --ack -n $COUNT"),
		request("POST /api/queues/%2F/$NAME/get", `{"count":$COUNT,"ackmode":"ack_requeue_false","encoding":"auto"}`),
	},
}, {
	name: "peek", small: 10, large: 1000, readOnly: true,
	prepare: []step{fillQueue}, check: namesAll, cleanUp: []step{deleteQueue},
	ways: []way{
		balsa("queue peek $NAME -n $COUNT"), balsa("get $NAME -n $COUNT"),
		request("POST /api/queues/%2F/$NAME/get", `{"count":$COUNT,"ackmode":"ack_requeue_true","encoding":"auto"}`),
	},
}, {
	name: "find", small: 100, large: 100_000, readOnly: true,
	prepare: []step{fillWithKeys}, check: namesLast(1), cleanUp: []step{deleteQueue},
	ways: []way{
		balsa("queue find $NAME --key $LAST"), balsa("queue trace $NAME --key $LAST"),
		pages("/api/queues/%2F/$NAME/find?key=$LAST"), pages("/api/queues/%2F/$NAME/trace?key=$LAST"),
		view("find?key=$LAST&queue=$NAME"), view("find?contains=$LAST&queue=$NAME"),
	},
}, {
	name: "purge", small: 100, large: 50_000,
	prepare: []step{fillQueue}, check: isEmpty, cleanUp: []step{deleteQueue},
	ways: []way{
		amqp091(func(j *job, ch *amqp.Channel) error {
			_, err := ch.QueuePurge(j.name, false)
			return err
		}),
		balsa("queue purge $NAME"), request("DELETE /api/queues/%2F/$NAME/contents", ""),
		action("purge-queue", `{"queue":"$NAME"}`),
	},
}, {
	name: "redrive", small: 100, large: 10_000,
	prepare: []step{fillQueue, request("PUT /api/queues/%2F/$NAME-to", `{"durable":true}`).run},
	check:   sequence(isEmpty, shows(balsa("consume $NAME-to"), namesAll)),
	cleanUp: []step{deleteQueue, request("DELETE /api/queues/%2F/$NAME-to", "").run},
	ways: []way{
		amqp091(shovel), balsa("queue redrive $NAME --to $NAME-to"),
		request("POST /api/queues/%2F/$NAME/redrive", `{"to":"$NAME-to"}`),
		action("redrive", `{"queue":"$NAME","to":"$NAME-to"}`),
	},
}, {
	name: "request", small: 5, large: 100,
	prepare: []step{declareQueue}, check: namesAll, cleanUp: []step{deleteQueue},
	ways: oneByOne(answering(amqpRequest), answering(balsa("request -q $NAME").withLines("", "$MESSAGE"))),
}, {
	name: "fanout", small: 10, large: 100,
	prepare: []step{queues.create, exchangeOfJob, bindQueues, fanout.run}, // The first messages wake the queues.
	check:   shows(get("/api/queues/%2F/$LAST"), says(`"messages_ready":40`)),
	cleanUp: []step{queues.remove, deleteExchangeOfJob},
	ways:    oneByOne(fanout, fanoutOverHTTP()),
}}

func fanoutOverHTTP() way {
	w := request("POST /api/exchanges/%2F/$NAME/publish",
		`{"routing_key":"","payload":"m","payload_encoding":"string","properties":{}}`)
	w.run = sequence(slices.Repeat([]step{w.run}, fanoutMessages)...)
	return w
}

var (
	exchangeOfJob       = request("PUT /api/exchanges/%2F/$NAME", `{"type":"fanout","durable":true}`).run
	deleteExchangeOfJob = request("DELETE /api/exchanges/%2F/$NAME", "").run

	bindQueues = definitions("bindings",
		`{"vhost":"/","source":"$NAME","destination":"$ITEM","destination_type":"queue"}`)[0].step()

	fanout = amqp091(func(j *job, ch *amqp.Channel) error {
		return publishConfirmed(ch, j.name, "", slices.Repeat(j.messages[:1], fanoutMessages), 1)
	})
)

// shovel moves the messages as a client would: it acknowledges them after their copies are confirmed.
func shovel(j *job, ch *amqp.Channel) error {
	if err := ch.Qos(0, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume(j.name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	var last amqp.Delivery
	bodies := make([][]byte, j.n)
	for i := range bodies {
		last = <-deliveries
		bodies[i] = last.Body
	}
	if err := publishConfirmed(ch, "", j.name+"-to", bodies, window); err != nil {
		return err
	}
	return last.Ack(true)
}
