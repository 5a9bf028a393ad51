package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// expire declares a queue whose messages expire at once, and publishes one with its name as the body.
func (b *testBroker) expire(queue string, arguments ...string) {
	b.t.Helper()
	b.act("declare-queue", "was declared", "queue", queue,
		"arguments", "x-message-ttl=1\n"+strings.Join(arguments, "\n"))
	b.act("publish", "was published", "key", queue, "body", queue)
}

// awaitSent waits until the dead letters of a queue are as wanted, such as "failed[jobs]".
func (b *testBroker) awaitSent(queue, want string) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the dead letters of "+queue, func() error {
		var page console.DeadLetters
		b.get("dead-letters?queue="+url.QueryEscape(queue), &page)
		got := ""
		for _, q := range page.Sent {
			var bodies []string
			for _, l := range q.Letters {
				bodies = append(bodies, l.Body.Text)
			}
			got += fmt.Sprintf("%s%v", q.Queue, bodies)
		}
		if got != want || page.Skipped > 0 {
			return fmt.Errorf("they are %q with %d skipped queues, want %q", got, page.Skipped, want)
		}
		return nil
	})
}

func TestQueueShowsAndMovesOnlyItsOwnDeadLetters(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-exchange", "was declared", "exchange", "dlx", "type", "direct")
	b.act("declare-exchange", "was declared", "exchange", "by-header", "type", "headers")
	for queue, key := range map[string]string{"shared": "k", "audit": "k", "other": "kept"} {
		b.act("declare-queue", "was declared", "queue", queue)
		b.act("bind", "was added", "exchange", "dlx", "destination", queue, "key", key)
	}
	b.act("bind", "was added", "exchange", "by-header", "destination", "other",
		"arguments", "x-match=all-with-x\nx-first-death-reason=expired")
	b.act("set-policy", "", "policy", "p", "pattern", "^ruled$",
		"definition", "dead-letter-exchange=dlx\ndead-letter-routing-key=k")
	long := strings.Repeat("n", 255)
	b.expire("ann's", "x-dead-letter-exchange=dlx", "x-dead-letter-routing-key=k")
	b.expire("ruled")
	b.expire("kept", "x-dead-letter-exchange=dlx")
	b.expire("headed", "x-dead-letter-exchange=by-header")
	b.expire("retried", "x-retries=1")
	b.expire(long, "x-retries=1")
	b.awaitSent("ann's", "audit[ann's]shared[ann's]")
	b.awaitSent("ruled", "audit[ruled]shared[ruled]")
	b.awaitSent("kept", "other[kept]")
	b.awaitSent("headed", "other[headed]")
	b.awaitSent("retried", "%DLQ%retried[retried]")
	b.await("/v1/console/dead-letters?queue="+long, `"reason":"expired"`)
	b.await("/v1/console/dead-letters?queue=ruled&count=1", `"unexamined":1`)

	b.expect("two targets", b.send("GET", "/console/dead-letters?queue=ruled", ""), http.StatusOK, "has a copy in each")

	// A condition with OR stays within the dead letters of the origin.
	b.act("redrive?preview=true", `"rows":[["1","to the queue \"ann's\""]]`,
		"queue", "shared", "from", "ann's", "where", "1 = 2 OR 1 = 1")
	b.expect("a condition that closes the parenthesis",
		b.try("redrive", "queue", "shared", "from", "ann's", "where", "1=1) OR (1=1"),
		http.StatusBadRequest, "not understood")
	b.act("redrive?preview=true", "Move 1 dead letter", "queue", "shared", "from", "ann's")
	b.act("redrive", "Moved back: 1 dead letter.", "queue", "shared", "from", "ann's")
	b.await("/v1/console/peek?queue=shared", "balsa-redriven")
	b.awaitSent("ruled", "audit[ruled]shared[ruled]")
}

func TestDeadLettersOfOtherQueuesNeedTheirPermissions(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.fill("orders", "billing", "hidden", "text")
	b.declare("jobs", object{"x-message-ttl": 1, "x-dead-letter-exchange": "amq.fanout"})
	b.call("POST", object{}, "bindings", "/", "e", "amq.fanout", "q", "hidden")
	b.call("POST", object{"routing_key": "jobs", "payload": "a-secret"}, "exchanges", "/", "amq.default", "publish")

	b.allow(kadm.NewACLs().Topics("jobs"), kadm.OpRead)
	shop := b.login()
	const path = "/v1/console/dead-letters?queue=jobs"
	b.expect("without Describe", shop.send("GET", path, ""), http.StatusOK, `"sent":[],"skipped_queues":1`)
	b.allow(kadm.NewACLs().Topics("hidden"), kadm.OpDescribe)
	b.expect("without Read", shop.send("GET", path, ""), http.StatusOK,
		`"dead_letters":[],"problem":"Its messages cannot`)
	b.allow(kadm.NewACLs().Topics("hidden"), kadm.OpRead)
	shop.await(path, "a-secret")
}

func TestDeadLettersWithoutATargetAreReportedWithTheirFate(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.declare("bound", object{})
	b.act("bind", "was added", "exchange", "amq.direct", "destination", "bound", "key", "k")
	const exchange, key = "x-dead-letter-exchange", "x-dead-letter-routing-key"
	const kept = "routes them to no queue. Each dead letter goes to the queue %DLQ%"
	for queue, c := range map[string]struct {
		arguments object
		want      string
	}{
		"no-queue":    {object{exchange: "", key: "none"}, "does not exist. Each dead letter goes to the queue"},
		"no-exchange": {object{exchange: "none"}, kept},
		"no-binding":  {object{exchange: "amq.fanout"}, kept},
		"no-match":    {object{exchange: "amq.direct", key: "other"}, kept},
		"own-key":     {object{exchange: "amq.direct"}, "that matches no binding"},
		"reliable":    {object{exchange: "none", "x-dead-letter-strategy": "at-least-once"}, "the broker retries"},
		"dropping":    {object{exchange: "none", "x-dead-letter-strategy": "at-most-once"}, "is dropped"},
		"retried":     {object{"x-retries": 1}, "is created with the first dead letter"},
	} {
		b.declare(queue, c.arguments)
		b.expect(queue, b.send("GET", "/console/dead-letters?queue="+queue, ""), http.StatusOK, c.want)
	}

	b.act("publish", "was published", "key", "bound", "body", "not a dead letter")
	b.act("redrive?preview=true", `the field \"To the queue\" names`, "queue", "bound")
}

func TestQueuePageCountsDroppedMessages(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.declare("short", object{"x-max-length": 0})
	b.act("publish", "was published", "key", "short", "body", "too much")
	b.expect("short", b.send("GET", "/console/queue?queue=short", ""), http.StatusOK, "maxlen")
}
