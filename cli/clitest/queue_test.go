package clitest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A person asks a service, and sees the answer.
func TestRequestCommand(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare double")
	conn, err := amqp.Dial("amqp://guest:guest@" + address + "/")
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	asked, err := ch.Consume("double", "", true, false, false, false, nil)
	testkit.Must(t, err)
	go func() {
		for d := range asked {
			if string(d.Body) != "nothing" {
				_ = ch.PublishWithContext(t.Context(), "", d.ReplyTo, false, false, amqp.Publishing{CorrelationId: d.CorrelationId, Body: append(d.Body, d.Body...)})
			}
		}
	}()
	ask := func(input, line string) (int, string) {
		var o, e bytes.Buffer
		code := cli.Run(t.Context(), append(strings.Fields("balsa request "+line), "--brokers", address), strings.NewReader(input), &o, &e)
		return code, o.String() + e.String()
	}
	if code, out := ask("a\nb\n", "--queue double"); code != 0 || out != "aa\nbb\n" {
		t.Errorf("%d %s", code, out)
	}
	if code, out := ask("nothing\n", "--queue double --timeout 100ms"); code != base.ExitUnreachable || !strings.Contains(out, "no reply to request 1") {
		t.Errorf("%d %s", code, out)
	}
	if code, out := ask("a\n", "--queue nope"); code != base.ExitNotFound || !strings.Contains(out, "the request was routed to no queue") {
		t.Errorf("%d %s", code, out)
	}
}

func TestQueueCommandWaitsForItsQuota(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}

	// The quota allows a burst of 11 partitions, so the second declaration must wait for longer than the broker does.
	c.must("quota set controller_mutation_rate=1 --user-defaults")
	c.must("queue declare wide --argument x-partitions=14")
	c.must("queue declare next --argument x-max-length=7", "next: declared")
	c.must("queue describe next", "x-max-length=7")

	// A pause that outlasts the timeout is reported at once.
	address, _ = runBroker(t, nil)
	c = commands{t, address}
	c.must("quota set controller_mutation_rate=0.0001 --user-defaults")
	c.must("queue declare first")
	c.fails("queue declare second", base.ExitFailed, "over its quota")
}

// A person tries queues and exchanges without a client.
func TestQueueCommands(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare jobs --argument x-max-length=10", "jobs: declared")
	c.must("queue declare jobs --argument x-max-length=10", "jobs: was there already")
	c.fails("queue declare jobs", base.ExitFailed, "inequivalent arg 'x-max-length'")
	c.feed("publish --queue jobs --header kind=test --content-type text/plain", "one\ntwo\nthree\n")
	c.must("queue list", "jobs classic 3 0 0")
	c.must("queue peek jobs --count 2", "one two")
	c.must("get jobs", "one")
	c.must("get jobs --ack --count 2 --format %k:%v:%h{%k=%v}\\n", "jobs:one:kind=test jobs:two:kind=test")
	c.must("get jobs -o json", `"body":"three"`, `"content_type":"text/plain"`, `"headers":{"kind":"test"}`)
	c.must("cluster status", "queues 1 ready messages 1")
	c.must("top --interval 100ms", "jobs 0 0 1 0 0")
	c.must("topic empty jobs --yes", "deleted") // as a purge does
	c.must("queue grow jobs --partitions 3 --dry-run")
	c.feed("publish --queue jobs", "four\n")
	c.must("queue purge jobs", "jobs: purged")
	if _, stdout, stderr := c.run("get jobs"); stdout != "" || !strings.Contains(stderr, "no message that is ready") {
		t.Errorf("%q %q", stdout, stderr)
	}

	c.must("exchange declare orders --type topic", "orders: declared")
	c.must("exchange bind orders jobs --key eu.#", "jobs: bound to orders")
	c.must("exchange list orders", "eu.# queue jobs")
	c.must("queue describe jobs", "jobs type classic, topic jobs, running, leader 1, replicas on 1 ", "x-max-length=10", "orders eu.#")
	c.feed("publish orders --key-separator :", "eu.new:four\n")
	c.must("get jobs --ack --format %t:%k:%v", "orders:eu.new:four")
	c.fails("publish nowhere --key x", base.ExitOK, "") // no line, no message
	c.fails("queue describe nope", base.ExitNotFound, "there is no queue nope in virtual host /; balsa queue list")
	c.fails("exchange bind orders nope", base.ExitNotFound, "does not exist")
	c.fails("exchange unbind orders jobs --key us", base.ExitNotFound, "no such binding")
	c.must("exchange unbind orders jobs --key eu.#", "unbound")
	c.fails("publish", base.ExitUsage, "name an EXCHANGE")

	c.must("vhost create app", "app: created")
	c.must("queue declare jobs --vhost app")
	c.feed("publish --queue jobs --vhost app", "five\n")
	c.must("vhost list", "app 1 0")
	file := filepath.Join(t.TempDir(), "definitions.json")
	testkit.Must(t, os.WriteFile(file, []byte(c.must("definitions export")), 0o600))
	c.must("vhost delete app --yes", "app: deleted")
	c.must("queue delete jobs --if-unused", "jobs: deleted")
	c.must("queue delete jobs --if-exists", "jobs: not there")
	c.must("definitions import "+file, "2 vhosts, 0 policies, 1 exchanges, 2 queues, 0 bindings")
	c.must("queue list --vhost app", "jobs classic 0")
	testkit.Must(t, os.WriteFile(file, []byte(`{"users": [{"name": "me"}], "parameters": [{"component": "shovel", "name": "mine"}]}`), 0o600))
	code, _, stderr := c.run("definitions import " + file)
	if code != base.ExitFailed || !strings.Contains(stderr, "users me: the file has no password") || !strings.Contains(stderr, "parameters shovel mine") {
		t.Errorf("%d %s", code, stderr)
	}

	c.must("bench publish --messages 2000 --clients 2", "2000 messages")
	c.must("bench deliver --clients 2 --delete", "2000 messages")
	c.fails("queue describe balsa-bench", base.ExitNotFound, "there is no queue")
}

func TestCommandsMarkWhatHasNoEffect(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare tasks --argument x-ha-policy=all --argument x-max-length=5")
	c.must("exchange declare bus --argument x-expires=60000")
	c.must("policy set mirror --pattern tasks ha-mode=all message-ttl=1000")
	c.must("queue describe tasks", "no effect: x-ha-policy, ha-mode")
	c.must("exchange list", "x-expires=60000 (no effect: x-expires)")
	c.must("policy list", "(no effect: ha-mode)")
}

func TestPausedQueueDeliversNothing(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare jobs --argument x-partitions=2")
	conn, err := amqp.Dial("amqp://guest:guest@" + address + "/")
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
	testkit.Must(t, err)
	c.feed("publish --queue jobs", "before\n")
	held := <-deliveries

	// The consumer keeps its message. The new ones stay ready, although it has room for them.
	for range 2 {
		c.must("queue pause jobs", "jobs: paused")
	}
	c.feed("publish --queue jobs", "a\nb\nc\n")
	c.must("queue list", "paused")
	c.must("queue describe jobs", "paused", "3 ready", "1 unacknowledged")
	if _, got, err := ch.Get("jobs", true); got || err != nil {
		t.Fatalf("a get from a paused queue returns %t, %v", got, err)
	}
	testkit.Must(t, held.Ack(false))

	c.must("queue resume jobs", "jobs: resumed")
	for range 3 {
		if d := <-deliveries; d.Redelivered || string(d.Body) == "before" {
			t.Errorf("after the pause: %q, redelivered %t", d.Body, d.Redelivered)
		}
	}
	c.fails("queue pause missing jobs", base.ExitNotFound, "missing")
	c.must("queue list", "paused")
	c.must("topic create events")
	c.fails("queue pause events", base.ExitFailed, "cannot be paused")
}
