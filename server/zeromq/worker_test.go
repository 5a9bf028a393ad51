package zeromq_test

import (
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// oldPuller receives without receipts.
var oldPuller = zmtptest.Options{Type: "PULL", Version30: true}

func TestPullKeepsAMessageUntilItsReceipt(t *testing.T) {
	b := start(t)
	b.declare("tasks", map[string]any{"x-delivery-limit": 3})
	e := b.bind("--queue tasks")
	e.dial("PUSH").Send("task")
	for range 3 {
		worker := e.dial("PULL")
		worker.Expect("task")
		for _, context := range []string{"", "12345678", string(make([]byte, 8))} {
			worker.SendCommand(zmtp.Pong, context)
		}
		b.awaitQueue("tasks", 0, 1)
		worker.Close()
	}
	worker := e.dial("PULL")
	worker.Expect("task")
	worker.AnswerPing()
	worker.Close()
	b.awaitQueue("tasks", 0, 0)
}

// libzmq aborts its process if it finds a second PING after its answer to the first has caused a reset.
func TestPullWorkerGetsNothingBehindAnUnansweredPing(t *testing.T) {
	e := start(t).bind("--queue tasks")
	sender, worker := e.dial("PUSH"), e.dial("PULL")
	for range 2 { // Two receipts raise the prefetch to 2.
		sender.Send("early")
		worker.Expect("early")
		worker.AnswerPing()
	}

	sender.Send("first")
	worker.Expect("first")
	receipt := worker.ReceivePing().Pong().Append(nil)
	sender.Send("second")
	sender.Ping()
	worker.Ping() // The PONG arrives instead of the message.

	worker.SendBytes(receipt)
	worker.Expect("second")
}

func TestVersion30PullsInOrderWithoutPings(t *testing.T) {
	e := start(t).bind("--queue tasks")
	sender := e.dial("PUSH")
	for i := range 2000 {
		sender.Send(strconv.Itoa(i))
	}
	sender.Close()
	worker := e.dialWith(oldPuller)
	for i := range 2000 {
		worker.Expect(strconv.Itoa(i))
	}
	e.awaitQueue("tasks", 0, 0)
}

func TestStaleReplyIsDropped(t *testing.T) {
	e := start(t).bind("--queue rpc")
	client, worker := e.dial("REQ"), e.dial("REP")
	client.Send("", "question")
	stale := takeRequest(t, worker, "question")
	worker.Close()

	worker = e.dial("REP")
	id := takeRequest(t, worker, "question")
	worker.Send(stale, "", "stale")
	worker.Send("no envelope")
	worker.Send(id, "", "answer")
	client.Expect("", "answer")
	e.awaitQueue("rpc", 0, 0)
}

func TestRequestThatCrashesWorkersIsDeadLettered(t *testing.T) {
	b := start(t)
	dead := b.bind("--queue dead")
	b.declare("rpc", map[string]any{
		"x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	e := b.bind("--queue rpc")
	e.dial("PUSH").Send("key", "a", "b")
	for range 2 {
		worker := e.dial("REP")
		takeRequest(t, worker, "key", "a", "b")
		worker.Close()
	}
	dead.dial("PULL").Expect("key", "a", "b")
}

func TestWorkerPausesAfterTheConsumerTimeoutUntilItResponds(t *testing.T) {
	b := start(t)
	b.declare("tasks", map[string]any{"x-consumer-timeout": 1})
	e := b.bind("--queue tasks")
	e.dial("PUSH").Send("task")

	puller := e.dial("PULL")
	puller.Expect("task")
	replier := e.dial("REP")
	id := takeRequest(t, replier, "task")
	b.awaitQueue("tasks", 1, 0)

	puller.AnswerPing()
	puller.Expect("task")
	replier.Send(id, "", "late")
	takeRequest(t, replier, "task")
}

func TestPullWorkerThatDisconnectsFailsOnlyItsOldestMessage(t *testing.T) {
	b := start(t)
	b.declare("tasks", map[string]any{"x-retries": 0})
	e := b.bind("--queue tasks")
	sender, worker := e.dial("PUSH"), e.dial("PULL")
	for range 2 { // Two receipts raise the prefetch to 2.
		sender.Send("small")
		worker.Expect("small")
		worker.AnswerPing()
	}

	sender.Send("large")
	sender.Send("next")
	worker.Expect("large")
	worker.Close()

	b.awaitQueue("%DLQ%tasks", 1, 0)
	e.dial("PULL").Expect("next")
}

func TestCreatedQueueSetsAsideARequestThatCrashesWorkers(t *testing.T) {
	e := start(t).bind("--queue rpc")
	e.dial("PUSH").Send("crash")
	for range 3 {
		worker := e.dial("REP")
		takeRequest(t, worker, "crash")
		worker.Close()
	}
	e.awaitQueue("%DLQ%rpc", 1, 0)
	e.awaitQueue("rpc", 0, 0)
}

func TestWorkerThatOutlivesItsHeartbeatLosesItsRequest(t *testing.T) {
	e := start(t).bind("--queue rpc")
	frozen := e.dial("REP")
	e.dial("PUSH").Send("request")
	takeRequest(t, frozen, "request")
	frozen.SendCommand(zmtp.Ping, "\x00\x01") // a tenth of a second

	takeRequest(t, e.dial("REP"), "request")
	e.awaitRefused("HEARTBEAT_TTL of 100ms")
}

func TestPullSocketNeedsTheOperatorsConsent(t *testing.T) {
	b := start(t)
	e := b.bindOnly("--queue tasks")
	e.dial("PUSH").Send("task")
	e.refuses(zmtptest.Options{Type: "PULL"}, "--pull")
	b.awaitQueue("tasks", 1, 0)

	b.run("zeromq bind " + e.name + " --queue tasks --pull")
	e.dial("PULL").Expect("task")
}
