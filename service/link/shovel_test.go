package link_test

import (
	"bytes"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// aToB moves the queue a to the queue b of the same broker.
const aToB = "src-uri=amqp:// src-queue=a dest-uri=amqp:// dest-queue=b "

// richMessage has every property, and a body of several frames.
var richMessage = amqp.Publishing{
	ContentType: "text/plain", ContentEncoding: "identity", DeliveryMode: 2, Priority: 3, CorrelationId: "c",
	ReplyTo: "r", Expiration: "3600000", MessageId: "m", Timestamp: time.Unix(1e9, 0), Type: "t", UserId: "guest",
	AppId: "app", Headers: amqp.Table{"n": int16(-1), "list": []any{"x", amqp.Table{"y": []byte{0}}}},
	Body: bytes.Repeat([]byte("0123456789"), 100_000),
}

func contentOf(d amqp.Delivery) amqp.Publishing {
	return amqp.Publishing{
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode,
		Priority: d.Priority, CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration,
		MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserId, AppId: d.AppId,
		Headers: d.Headers, Body: d.Body,
	}
}

func TestShovelKeepsMessagesAndTheirOrder(t *testing.T) {
	t.Parallel()
	here, there := start(t), start(t)
	there.fill("a", 5000)
	there.send("", "a", richMessage)

	// The messages come in, and go out again.
	here.shovel("src-uri=" + there.uri() + " src-queue=a dest-uri=amqp:// dest-queue=b")
	here.must("PUT"+shovelPath+"2", value("src-uri=amqp:// src-queue=b dest-uri="+there.uri()+" dest-queue=c"))
	here.await(api.LinkRunning, "")
	there.expect("c", 0, 5000)
	if got := contentOf(there.take("c", 1)[0]); !reflect.DeepEqual(got, richMessage) {
		got.Body = got.Body[:min(len(got.Body), 20)]
		t.Errorf("the message has become %+v", got)
	}

	// A deletion returns after the last acknowledgement.
	here.must("DELETE"+shovelPath, "")
	here.must("DELETE"+shovelPath+"2", "")
	there.awaitReady("a", 0)
	here.awaitReady("b", 0)
	testkit.Until(t, "the links have freed their memory", func() bool {
		return here.Services().Node.Memory().Copies.Used() == 0
	})
}

func TestShovelChangesWhatItsDefinitionAsksFor(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.bind("in", "a", "#")
	s.declare("bystander", "")
	s.send("in", "key", amqp.Publishing{AppId: "app", Headers: amqp.Table{"CC": []any{"bystander"}}})
	s.shovel(aToB + `dest-add-forward-headers=true dest-add-timestamp-header=true ` +
		`dest-queue-args={"x-max-length":7} dest-publish-properties={"priority":5,"app_id":""}`)
	s.await(api.LinkRunning, "")

	d := s.take("b", 1)[0]
	hop := d.Headers["x-shovelled"].([]any)[0].(amqp.Table)
	if d.Priority != 5 || d.AppId != "" || hop["shovel-name"] != "s" || hop["src-queue"] != "a" ||
		d.Headers["x-shovelled-timestamp"] == nil || d.Headers["x-original-cc"] == nil {
		t.Errorf("the message has become %+v", contentOf(d))
	}
	s.awaitReady("bystander", 0)
	if queue := s.must("GET /api/queues/VHOST/b", ""); !strings.Contains(queue, `"x-max-length":7`) {
		t.Errorf("the shovel has declared %s", queue)
	}
}

func TestShovelIsDeletedAfterExactlyItsCount(t *testing.T) {
	t.Parallel()
	s := start(t)
	for _, source := range []string{"src-queue=a", "src-protocol=amqp10 src-address=/queues/a"} {
		s.fill("a", 30)
		s.declare("b", "")
		s.shovel("src-uri=amqp:// dest-uri=amqp:// dest-queue=b src-prefetch-count=7 src-delete-after=50 " + source)

		// The count survives a pause.
		s.expect("b", 0, 30)
		s.must("POST"+shovelPath+"/pause", "")
		if left := s.await(api.LinkPaused, "").Left; left == nil || *left != 20 {
			t.Fatalf("%s: the paused shovel has %v messages left, want 20", source, left)
		}
		s.send("", "a", numbered(30, 100)...)
		s.must("POST"+shovelPath+"/resume", "")
		s.awaitNoLinks()

		s.expect("b", 30, 50)
		for _, d := range s.expect("a", 50, 100) {
			if d.Redelivered {
				t.Fatalf("%s: the shovel has also received message %s", source, d.Body)
			}
		}
	}
}

func TestShovelAcknowledgesBeforeItsCountIsReached(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.fill("a", 20)
	s.shovel(aToB + "src-delete-after=50")
	testkit.Until(t, "the moved messages are acknowledged", func() bool {
		left := s.links()[0].Left
		return left != nil && *left == 30
	})
	s.expect("b", 0, 20)
}

func TestShovelIsDeletedAfterTheQueuesLength(t *testing.T) {
	t.Parallel()
	s := start(t)
	for _, count := range []int{0, 300} {
		s.fill("a", count)
		s.shovel(aToB + "src-delete-after=queue-length src-prefetch-count=100")
		s.awaitNoLinks()
		s.awaitReady("b", count)
	}
	s.refuses("GET"+shovelPath, "", http.StatusNotFound, "")
}

// The source would drop a message at its second delivery. Each fault is reported, and costs no delivery.
func TestFailingDestinationCostsNoDelivery(t *testing.T) {
	t.Parallel()
	here, there := start(t), start(t)
	way := newRelay(t, there.Address)
	here.declare("a", `"x-queue-type": "quorum", "x-delivery-limit": 0`)
	here.send("", "a", numbered(0, 100)...)

	way.setDown(true)
	here.shovel("src-uri=amqp:// src-queue=a dest-exchange=x dest-exchange-key=k dest-uri=" + there.uriAt(way.address))
	here.await(api.LinkError, "the destination amqp://"+way.address)
	way.setDown(false)
	here.await(api.LinkError, "no exchange 'x'")
	there.must("PUT /api/exchanges/VHOST/x", `{"type": "topic", "durable": true}`)
	here.await(api.LinkBlocked, `no binding for the key "k"`)
	way.setDown(true)
	here.await(api.LinkError, "the destination")

	there.declare("b", `"x-max-length": 0, "x-overflow": "reject-publish"`)
	there.must("POST /api/bindings/VHOST/e/x/q/b", `{"routing_key": "k"}`)
	way.setDown(false)
	here.await(api.LinkBlocked, "its queue may be full")

	there.must("DELETE /api/queues/VHOST/b", "")
	there.bind("x", "c", "k")
	there.expect("c", 0, 100)
	here.await(api.LinkRunning, "")
}

func TestShovelDeclaresADeletedDestinationAgain(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.shovel(aToB)
	s.await(api.LinkRunning, "")
	s.must("DELETE /api/queues/VHOST/b", "")
	s.send("", "a", numbered(0, 10)...)
	testkit.Until(t, "the messages have moved", func() bool { return s.links()[0].Moved == 10 })
	s.expect("b", 0, 10)
}

func TestShovelFromAnExchangeMissesNothingWhileItIsDown(t *testing.T) {
	t.Parallel()
	here, there := start(t), start(t)
	way := newRelay(t, there.Address)
	definition := "src-exchange=amq.topic dest-uri=amqp:// dest-queue=b src-uri=" + there.uriAt(way.address)
	here.shovel(definition + " src-exchange-key=old.#")
	here.await(api.LinkRunning, "")

	way.setDown(true)
	here.await(api.LinkError, "the source")
	there.send("amq.topic", "old.x", numbered(0, 10)...)
	way.setDown(false)
	here.expect("b", 0, 10)

	// A new key replaces the old one, and a deletion leaves nothing behind.
	here.shovel(definition + " src-exchange-key=new")
	here.await(api.LinkRunning, "")
	there.send("amq.topic", "old.x", numbered(99, 100)...)
	there.send("amq.topic", "new", numbered(10, 20)...)
	here.expect("b", 10, 20)
	here.must("DELETE"+shovelPath, "")
	if left := there.must("GET /api/definitions", ""); strings.Contains(left, "shovel: ") {
		t.Errorf("the source still has %s", left)
	}
}

func TestShovelWithAMQP10(t *testing.T) {
	t.Parallel()
	here, there := start(t), start(t).in("far")
	there.fill("a", 500)
	there.declare("c", "")
	here.declare("b", `"x-max-length": 100, "x-overflow": "reject-publish"`)
	there.send("", "a", amqp.Publishing{MessageId: "m", Headers: amqp.Table{"h": "v"}, Body: richMessage.Body})

	// The queue in the middle refuses messages until the second shovel empties it.
	here.shovel("src-protocol=amqp10 src-uri=" + there.uri() + " src-address=/queues/a src-prefetch-count=1 " +
		"dest-protocol=amqp10 dest-uri=amqp:// dest-address=/queues/b")
	here.await(api.LinkBlocked, "the destination refuses")
	here.must("PUT"+shovelPath+"2", value("src-uri=amqp:// src-queue=b dest-protocol=amqp10 dest-address=/queues/c "+
		`dest-application-properties={"added":"yes"} dest-properties={"correlation_id":"c"} dest-uri=`+there.uri()))

	there.expect("c", 0, 500)
	d := there.take("c", 1)[0]
	if d.MessageId != "m" || d.CorrelationId != "c" || d.Headers["h"] != "v" || d.Headers["added"] != "yes" ||
		!bytes.Equal(d.Body, richMessage.Body) {
		t.Errorf("the message has the ID %q, the correlation ID %q and the headers %v",
			d.MessageId, d.CorrelationId, d.Headers)
	}
}

func TestShovelRefusesAStreamButNotItsMessages(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.declare("a", "")
	s.send("", "a", amqp.Publishing{Headers: amqp.Table{"x-stream-offset": int64(1)}})
	s.shovel(aToB)
	s.await(api.LinkRunning, "")
	s.take("b", 1)

	s.declare("log", `"x-queue-type": "stream"`)
	s.shovel(aToB + "src-queue=log")
	s.await(api.LinkRunning, "")
	s.send("", "log", numbered(0, 5)...)
	s.await(api.LinkError, "a stream cannot be the source")
	s.awaitReady("b", 0)
}

func TestOversizedMessageStopsTheShovelAndStays(t *testing.T) {
	t.Parallel()
	here := start(t)
	there := site{t: t, vhost: "/", Broker: servertest.Start(t, settings(t, map[string]string{
		"balsa.amqp.message.max.bytes": fmt.Sprint(20 << 20),
	}))}
	there.fill("a", 10)
	there.send("", "a", amqp.Publishing{Body: make([]byte, 17<<20)})

	here.shovel("src-uri=" + there.uri() + " src-queue=a dest-uri=amqp:// dest-queue=b")
	here.await(api.LinkError, "its next message has more than")
	here.expect("b", 0, 10)
	there.awaitReady("a", 1)
}

func TestPausingABlockedShovelCostsNoDelivery(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.declare("a", `"x-queue-type": "quorum", "x-delivery-limit": 0`)
	s.send("", "a", numbered(0, 20)...)
	s.declare("b", `"x-max-length": 0, "x-overflow": "reject-publish"`)
	s.shovel(aToB)

	// Another broker would count each return, so the shovel takes only one message.
	for range 2 {
		if held := s.await(api.LinkBlocked, "may be full").Unconfirmed; held != 1 {
			t.Errorf("the blocked shovel holds %d messages, want 1", held)
		}
		testkit.Until(t, "the backlog includes that message", func() bool {
			backlog := s.links()[0].Backlog
			return backlog != nil && *backlog == 20
		})
		s.must("POST"+shovelPath+"/restart", "")
	}
	s.must("DELETE"+shovelPath, "")
	s.expect("a", 0, 20)
}

func TestAnotherAddressOfTheSourceKeepsTheSubscription(t *testing.T) {
	t.Parallel()
	here, there, elsewhere := start(t), start(t), start(t)
	there.must("PUT /api/cluster-name", `{"name": "there"}`)
	const definition = "src-exchange=amq.fanout dest-uri=amqp:// dest-queue=b src-uri="
	isSubscribed := func() bool { return strings.Contains(there.must("GET /api/definitions", ""), "shovel: ") }
	here.shovel(definition + there.uri())
	here.await(api.LinkRunning, "")

	// A paused shovel does not subscribe again.
	here.must("POST"+shovelPath+"/pause", "")
	here.shovel(definition + there.uriAt(newRelay(t, there.Address).address))
	there.send("amq.fanout", "", numbered(0, 10)...)
	here.must("POST"+shovelPath+"/resume", "")
	here.expect("b", 0, 10)

	here.shovel(definition + elsewhere.uri())
	if isSubscribed() {
		t.Error("the former source still has the shovel's queue")
	}
}

// A rewind of the source repeats deliveries, as a lost acknowledgement would.
func TestShovelBetweenClustersCausesNoDuplicates(t *testing.T) {
	t.Parallel()
	here, there := start(t), start(t)
	there.declare("a", "")
	retention := map[string]*string{"retention.ms": new("86400000")}
	testkit.Must(t, there.Services().Node.Admin.AlterConfigs(t.Context(), admin.ResourceTopic, "a", retention, false))
	there.send("", "a", numbered(0, 100)...)
	here.declare("b", `"x-message-deduplication": true, "x-cache-ttl": 3600000`)
	here.shovel("src-uri=" + there.uri() + " src-queue=a dest-uri=amqp:// dest-queue=b " +
		"src-add-deduplication-header=true")
	here.expect("b", 0, 100)

	there.must("POST /api/queues/VHOST/a/rewind", `{"since": "2001-01-01T00:00:00Z"}`)
	there.send("", "a", numbered(100, 101)...)
	here.expect("b", 100, 101)
	testkit.Until(t, "all messages have moved twice", func() bool { return here.links()[0].Moved >= 201 })
	here.awaitReady("b", 0)
}
