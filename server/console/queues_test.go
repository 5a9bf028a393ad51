package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// act carries an action out, and checks that the answer contains a text.
func (b *testBroker) act(action, want string, fields ...string) {
	b.t.Helper()
	b.expect(action, b.try(action, fields...), http.StatusOK, want)
}

// await reads a path until its answer contains a text.
func (b *testBroker) await(path, want string) {
	b.t.Helper()
	testkit.UntilOK(b.t, path, func() error {
		if got := b.send("GET", path, ""); !strings.Contains(got.body, want) {
			return fmt.Errorf("it does not show %q: %d %s", want, got.status, got.body)
		}
		return nil
	})
}

func (b *testBroker) queueNames(query string) (names []string) {
	b.t.Helper()
	var list console.Queues
	b.get("queues?"+query, &list)
	for _, q := range list.Queues {
		names = append(names, q.Name)
	}
	return names
}

func TestQueueIsDeclaredBoundPurgedAndDeleted(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-exchange", "was declared", "exchange", "sales", "type", "headers")
	b.act("declare-queue", "--argument x-max-length=5", "queue", "a/b", "type", "quorum", "arguments", "x-max-length = 5\n")
	b.await("/v1/console/queue?queue=a%2Fb", `"arguments":{"x-max-length":5,"x-queue-type":"quorum"}`)
	b.expect("another declaration", b.try("declare-queue", "queue", "a/b"), http.StatusBadRequest, "inequivalent")
	b.expect("a missing host", b.try("declare-queue", "queue", "a", "vhost", "none"), http.StatusNotFound, "no virtual host none")
	b.expect("a missing queue", b.try("bind", "exchange", "sales", "destination", "none"), http.StatusNotFound, "no queue none")
	b.expect("a missing exchange", b.try("bind", "exchange", "none", "destination", "a/b"), http.StatusNotFound, "no exchange none")

	// Two bindings that differ only in their arguments: the right one is removed.
	for _, region := range []string{"eu", "us"} {
		b.act("bind", "was added", "exchange", "sales", "destination", "a/b", "key", "k/%", "arguments", "region="+region)
	}
	var x console.OneExchange
	b.get("exchange?exchange=sales", &x)
	removed, kept := x.Outgoing[0], x.Outgoing[1]
	b.act("unbind", fmt.Sprint("--argument region=", removed.Arguments["region"]), "exchange", "sales", "destination", "a/b", "binding", removed.ID)
	if b.get("exchange?exchange=sales", &x); len(x.Outgoing) != 1 || x.Outgoing[0].ID != kept.ID {
		t.Errorf("%+v, want %+v", x.Outgoing, kept)
	}

	for range 3 {
		b.act("publish", "was published", "key", "a/b", "body", "job")
	}
	b.await("/v1/console/queue?queue=a%2Fb", `"messages_ready":3`)
	b.act("declare-queue", "was declared", "queue", "Idle")
	for query, want := range map[string]string{"": "[Idle a/b]", "reverse=true": "[a/b Idle]", "sort=ready": "[a/b Idle]", "sort=ready&reverse=true": "[Idle a/b]"} {
		if got := fmt.Sprint(b.queueNames(query)); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	b.expect("the header", b.send("GET", "/console/queues?sort=ready", ""), http.StatusOK, `aria-sort="descending"><a href="/console/queues?reverse=true&amp;sort=ready">`)
	b.act("purge-queue?preview=true", "Remove 3 messages", "queue", "a/b")
	b.act("delete-queue?preview=true", "with 3 messages", "queue", "a/b")
	b.act("purge-queue", "Removed 3 messages", "queue", "a/b")
	b.await("/v1/console/queue?queue=a%2Fb", `"messages_ready":0`)
	b.act("delete-exchange", "with 1 binding", "exchange", "sales")
	b.act("delete-queue", "was deleted", "queue", "a/b")
	b.expect("the exchange", b.send("GET", "/console/exchange?exchange=sales", ""), http.StatusNotFound, "no exchange sales")
	if got := fmt.Sprint(b.queueNames("")); got != "[Idle]" {
		t.Error(got)
	}
}

func TestTopicOfAQueueIsMarkedAndNamesItsMessages(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	b.act("declare-queue", "was declared", "queue", "%DLQ%mails")
	b.act("publish", "was published", "key", "%DLQ%mails", "body", "a")
	b.await("/v1/console/queue?queue=%25DLQ%25mails", `"messages_ready":1`)
	var list console.Topics
	b.get("topics", &list)
	queue, plain := list.Topics[0], list.Topics[1]
	if queue.Queue == nil || queue.Queue.Name != "%DLQ%mails" || queue.Retention != "until acknowledged" || plain.Queue != nil || plain.Retention != "for ever" {
		t.Fatalf("%+v", list.Topics)
	}
	b.expect("the list", b.send("GET", "/console/topics", ""), http.StatusOK, "queue <bdi>%DLQ%mails</bdi>")
	b.expect("a topic", b.try("delete-queue?preview=true", "queue", "orders"), http.StatusBadRequest, "Kafka topic")
	for _, action := range []string{"delete-topic", "empty-topic"} {
		b.act(action+"?preview=true", `the queue \"%DLQ%mails\", which loses 1 message.`, "topic", queue.Topic)
	}
}

func TestDeadLettersShowReasonAndOrigin(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-queue", "was declared", "queue", "failed")
	b.act("declare-queue", "was declared", "queue", "jobs", "arguments", "x-message-ttl=1\nx-dead-letter-exchange=\nx-dead-letter-routing-key=failed")
	b.act("publish", "was published", "key", "failed", "body", "alive", "headers", "x-death=made up")
	b.act("publish", "was published", "key", "jobs", "body", "late")
	b.await("/v1/console/queue?queue=failed", `"messages_ready":2`)
	var got console.DeadLetters
	b.get("dead-letters?queue=failed", &got)
	if len(got.Letters) != 1 || got.Examined != 2 || got.Target != nil {
		t.Fatalf("%+v", got)
	}
	if l := got.Letters[0]; l.Reason != "expired" || l.Origin != "jobs" || l.RoutingKey != "jobs" || l.Count != 1 || l.Time.IsZero() || l.Body.Text != "late" {
		t.Errorf("%+v", l)
	}
	b.expect("the origin", b.send("GET", "/console/dead-letters?queue=jobs", ""), http.StatusOK,
		`href="/console/do/redrive?from=jobs&amp;queue=failed&amp;vhost=%2F"`)
}

// The text lies beyond the part of a value that a list shows, and beyond the first step of a search in a queue.
func TestSearchFindsTextAnywhereInAValue(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-queue", "was declared", "queue", "jobs")
	var records []*kgo.Record
	for i := range 450 {
		records = append(records, &kgo.Record{Topic: "jobs", Key: fmt.Append(nil, i%2), Value: []byte("hay")})
	}
	for _, i := range []int{7, 430} {
		records[i].Value = []byte(strings.Repeat("x", 200<<10) + "\xffNeedle")
	}
	testkit.Must(t, b.kafka.ProduceSync(t.Context(), records...).FirstErr())
	for query, want := range map[string]string{"contains=needLE": "[430 7]", "contains=needle&key=1": "[7]", "contains=thread": "[]"} {
		var page console.Messages
		b.get("messages?topic=jobs&"+query, &page)
		var offsets []int64
		for _, m := range page.Messages {
			offsets = append(offsets, m.Offset)
		}
		if fmt.Sprint(offsets) != want {
			t.Errorf("%s: %v, want %s", query, offsets, want)
		}
	}
	var offsets []int64
	for next, first := "", true; first || next != ""; first = false {
		var page console.Found
		b.get("find?queue=jobs&contains=needLE&cursor="+url.QueryEscape(next), &page)
		for _, m := range page.Messages {
			offsets = append(offsets, m.Offset)
		}
		next = page.Next
	}
	if fmt.Sprint(offsets) != "[7 430]" {
		t.Errorf("find: %v", offsets)
	}
}

func TestPolicySurvivesItsOwnForm(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-queue", "was declared", "queue", "jobs")
	const definition = "dead-letter-exchange=\"7\"\ndead-letter-routing-key=late\nmessage-ttl=86400000"
	b.act("set-policy", "Create the policy", "policy", "limits", "pattern", "^jo", "priority", "3", "definition", definition)
	var list console.Policies
	b.get("policies", &list)
	if p := list.Policies[0]; p.Lines() != definition || p.Queues != 1 || p.Priority != 3 {
		t.Errorf("%+v: %q", p, p.Lines())
	}
	b.act("set-policy?preview=true", "Replace the policy", "policy", "limits", "pattern", "^jo", "definition", definition)
	b.act("set-policy?preview=true", "for 0 existing queues", "policy", "lower", "pattern", ".*", "priority", "2", "definition", definition)
	b.act("set-policy?preview=true", `"rows":[["jobs","classic","limits"]]`, "policy", "higher", "pattern", ".*", "priority", "4", "definition", definition)
	b.expect("a wrong pattern", b.try("set-policy", "policy", "p", "pattern", "(", "definition", definition), http.StatusBadRequest, "regular expression")
	b.act("delete-policy", "in force for 1 queue", "policy", "limits")
	b.await("/v1/console/queue?queue=jobs", `"policy":null`)
}

func TestWhatHasNoEffectIsMarked(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-queue", `[["x-max-count","5 (no effect)"],["x-message-ttl","9"]]`, "queue", "jobs", "arguments", "x-max-count=5\nx-message-ttl=9")
	b.act("declare-exchange", `"1 (no effect)"`, "exchange", "sales", "arguments", "region=1\nalternate-exchange=rest")
	b.act("set-policy", "no effect: ha-mode.", "policy", "old", "pattern", "jobs", "definition", "ha-mode=all\nmax-length=5")
	marked := regexp.MustCompile(`<bdi>([\w-]+)</bdi>(?:=|</code></dt><dd><code>)<bdi>[^<]*</bdi></code> <span[^>]*>no effect`)
	for page, want := range map[string]string{
		"queue?queue=jobs": "[x-max-count ha-mode]", "exchanges": "[region]", "exchange?exchange=sales": "[region]", "policies": "[ha-mode]",
	} {
		var names []string
		for _, found := range marked.FindAllStringSubmatch(b.send("GET", "/console/"+page, "").body, -1) {
			names = append(names, found[1])
		}
		if fmt.Sprint(names) != want {
			t.Errorf("%s marks %v, want %s", page, names, want)
		}
	}
}

func TestReadyIsDeliverableNowAndRatesIncludeAMQP(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-queue", "was declared", "queue", "jobs", "arguments", "x-delayed=true")
	var before console.Overview
	b.get("overview", &before)
	conn, err := amqp.Dial("amqp://" + before.Brokers[0].Address)
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	for _, headers := range []amqp.Table{nil, {"balsa-delay": int32(3_600_000)}} {
		testkit.Must(t, ch.PublishWithContext(t.Context(), "", "jobs", false, false, amqp.Publishing{Headers: headers, Body: make([]byte, 10_000)}))
	}
	b.await("/v1/console/queue?queue=jobs", `"messages_ready":1,"messages_unacknowledged":0,"messages_delayed":1`)
	b.act("purge-queue?preview=true", "Remove 2 messages", "queue", "jobs")
	var overview console.Overview
	var topics console.Topics
	var clients console.Connections
	b.get("overview", &overview)
	b.get("topics", &topics)
	b.get("connections?protocol=amqp", &clients)
	if overview.Queues.Ready != 1 || clients.Total != 1 {
		t.Errorf("%+v, %+v", overview, clients)
	}
	if overview.Rates.BytesIn == 0 || topics.Topics[0].Rates.BytesIn == 0 || topics.Topics[0].Rates.RecordsIn == 0 {
		t.Errorf("%+v, %+v", overview.Rates, topics.Topics[0].Rates)
	}
}
