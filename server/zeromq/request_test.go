package zeromq_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

func TestRepliesReturnToTheirSendersWithTheirEnvelopes(t *testing.T) {
	e := start(t).bind("--queue rpc")
	worker := e.dial("REP")
	clients := []*zmtptest.Peer{e.dial("DEALER"), e.dial("DEALER")}
	for _, envelope := range [][]string{nil, {""}, {"id", ""}, {"\x00\xff", "hop", ""}} {
		for i, client := range clients {
			client.Send(append(envelope, strconv.Itoa(i))...)
		}
		for range clients {
			worker.Send(append(worker.Receive(), "", "done")...)
		}
		for i, client := range clients {
			client.Expect(append(envelope, strconv.Itoa(i), "", "done")...)
		}
	}
}

func TestREQGetsOneReplyFromAnAMQPWorker(t *testing.T) {
	e := start(t).bind("--queue rpc")
	client, channel := e.dial("REQ"), e.channel()
	requests, err := channel.Consume("rpc", "", true, false, false, false, nil)
	testkit.Must(t, err)
	reply := func(to amqp.Delivery, body string) {
		m := amqp.Publishing{CorrelationId: to.CorrelationId, Body: []byte(body)}
		testkit.Must(t, channel.Publish("", to.ReplyTo, false, false, m))
	}
	client.Send("", "first")
	first := nextDelivery(t, requests)
	expect(t, string(first.Body), "first")
	reply(first, "one")
	reply(first, "a duplicate before the next request")
	reply(amqp.Delivery{ReplyTo: first.ReplyTo}, "no correlation")
	e.awaitDropped(1, "correlation_id")
	client.Expect("", "one")

	client.Send("", "second")
	second := nextDelivery(t, requests)
	reply(first, "a duplicate after the next request")
	reply(second, "two")
	client.Expect("", "two")
}

func TestREPServesAMQPClients(t *testing.T) {
	e := start(t).bind("--queue rpc")
	e.declare("replies", nil)
	worker, channel := e.dial("REP"), e.channel()
	call := func(replyTo string) {
		m := amqp.Publishing{ReplyTo: replyTo, CorrelationId: "7", Body: []byte("question")}
		testkit.Must(t, channel.Publish("", "rpc", false, false, m))
		worker.Send(takeRequest(t, worker, "question"), "", "answer")
	}
	call("missing")
	e.awaitDropped(1, "does not exist")
	for _, replyTo := range []string{"replies", "amq.rabbitmq.reply-to"} {
		replies, err := channel.Consume(replyTo, "", true, false, false, false, nil)
		testkit.Must(t, err)
		call(replyTo)
		reply := nextDelivery(t, replies)
		expect(t, reply.CorrelationId+" "+string(reply.Body), "7 answer")
	}
	e.awaitQueue("rpc", 0, 0)
}

// Partitions commit independently, and a refusal is known before any commit.
func TestAnswersKeepTheOrderOfTheMessages(t *testing.T) {
	b := start(t)
	b.run("topic create events -p 4")
	client := b.bind("--stream events --confirm").dial("DEALER")
	const messages, refused = 200, 100
	var batch []byte
	for i := range messages {
		frames := []string{strconv.Itoa(i), "", "key" + strconv.Itoa(i), "value"}
		if i == refused {
			frames = slices.Concat(frames, make([]string, zmtp.MaxFrames))
		}
		batch = append(batch, zmtptest.Encode(frames...)...)
	}
	client.SendBytes(batch)
	for i := range messages {
		if i == refused {
			expectRefusal(t, client, strconv.Itoa(i), "too large")
		} else {
			client.Expect(strconv.Itoa(i), "", "stored")
		}
	}
	expect(t, b.run("consume events"), strings.Repeat("value\n", messages-1))
}

func TestProbeOfARouterIsNoRequest(t *testing.T) {
	b := start(t)
	for _, socketType := range []string{"DEALER", "REQ"} {
		client := b.bind("--confirm --queue " + socketType).dial(socketType)
		client.Send("")
		client.Send("", "request")
		client.Expect("", "stored")
		b.awaitQueue(socketType, 1, 0)
	}
}
