package clitest

import (
	"bytes"
	"context"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
)

// get --follow consumes pushed messages. Those that it does not acknowledge stay in the queue and do not count as
// failed.
func TestGetFollows(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare jobs --argument x-delivery-limit=0") // a failure would drop the message
	c.feed("publish --queue jobs", "a\nb\nc\nd\n")
	c.must("get jobs --follow --count 3", "a b c")
	if out := c.must("get jobs --follow --ack --count 2 --argument x-priority=5"); out != "a\nb\n" {
		t.Errorf("%q", out)
	}
	c.awaits("queue list", "jobs classic 2 0 0 0")

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var out bytes.Buffer
	code := make(chan int)
	go func() {
		code <- cli.Run(ctx, strings.Fields("balsa get jobs -f --ack --brokers "+address), nil, &out, io.Discard)
	}()
	c.awaits("queue list", "jobs classic 0 0 0 1")
	c.feed("publish --queue jobs", "e\n")
	c.awaits("queue list", "jobs classic 0 0 0 1")
	interrupt()
	if got := <-code; got != base.ExitOK || out.String() != "c\nd\ne\n" {
		t.Errorf("%d %q", got, out.String())
	}

	c.must("queue declare events --argument x-queue-type=stream")
	c.feed("publish --queue events --header n=1", "one\n")
	c.feed("publish --queue events --header n=2", "two\nthree\n")
	c.must("get events --follow --count 2 --prefetch 1 -a x-stream-offset=first -a x-filter-sql=n>1", "two three")
	c.fails("get jobs --follow", base.ExitUsage, "add --ack")
	c.fails("get jobs --prefetch 5", base.ExitUsage, "need --follow")
	c.fails("get nope --follow --ack", base.ExitNotFound, "no queue")
}

// A write for each message would limit the rate. Messages whose write fails stay in the queue.
func TestGetFollowWritesMessagesTogether(t *testing.T) {
	t.Parallel()
	const messages = 2000
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.feed("publish --queue jobs", strings.Repeat("job\n", messages))
	args := strings.Fields("balsa get jobs --follow --ack --count 2000 --brokers " + c.addr)

	if code := cli.Run(t.Context(), args, nil, &failingWriter{}, io.Discard); code != base.ExitFailed {
		t.Errorf("with a failing output, the exit code is %d, want %d", code, base.ExitFailed)
	}
	c.awaits("queue list", "jobs classic 2000 0 0 0")

	out := &failingWriter{left: math.MaxInt}
	code := cli.Run(t.Context(), args, nil, out, io.Discard)
	if writes := math.MaxInt - out.left; code != base.ExitOK || writes >= messages {
		t.Errorf("printing %d messages ends with exit code %d after %d writes, want fewer", messages, code, writes)
	}
	c.awaits("queue list", "jobs classic 0 0 0 0")
}

// One command declares each kind of exchange and queue. Messages go in with and without confirms, and come out by push and by pull.
func TestKindsOfExchangesAndQueues(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare durable --max-priority 5")
	c.must("queue declare transient --transient")
	c.must("queue declare passing --auto-delete")
	c.must("queue describe durable -o json", `"durable": true`, `"x-max-priority": 5`)
	c.must("queue describe transient passing", "not durable", "auto-delete")
	for _, b := range [][3]string{{"fanout", "durable", "any"}, {"direct", "transient", "eu.new"}, {"topic", "passing", "eu.*"}} {
		c.must("exchange declare " + b[0] + " --type " + b[0])
		c.must("exchange bind " + b[0] + " " + b[1] + " --key " + b[2])
		c.feed("publish "+b[0]+" --key eu.new", "first\n")
		c.feed("publish "+b[0]+" --key eu.new --no-confirm --priority 3", "second\n")
	}
	c.awaits("queue list", "durable classic 2 0 0 0")
	c.must("get durable --ack --all", "second first")
	c.must("get transient --ack --follow --count 2", "first second")
	c.must("get passing --ack --follow --count 2", "first second")
	c.awaits("exchange list topic -o json", "[]") // the queue has gone with its consumer

	var said bytes.Buffer
	args := strings.Fields("balsa publish --queue nope --no-confirm --brokers " + address)
	if code := cli.Run(t.Context(), args, strings.NewReader("x\n"), io.Discard, &said); code != base.ExitNotFound || !strings.Contains(said.String(), "(0 messages sent)") {
		t.Errorf("%d %s", code, said.String())
	}
}
