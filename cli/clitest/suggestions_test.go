package clitest

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestPublishToAQueueSuggestsTheFlag(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.stops("publish jobs", "a\nb\n", "a queue has that name; use --queue jobs")
	c.stops("publish other", "a\n", "balsa exchange declare")
}

func TestMisspeltTopicsGetASuggestion(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create greetings")
	for _, line := range []string{"consume greetigns", "consume greetigns -g g", "topic describe greetings greetigns"} {
		c.fails(line, base.ExitNotFound, "did you mean greetings?")
	}
	c.fails("consume unrelated", base.ExitNotFound, "(UNKNOWN_TOPIC_OR_PARTITION)\n")
}

func TestMisspeltArgumentsGetAWarning(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for line, want := range map[string]string{
		"queue declare a -a x-mesage-ttl=1000":              "did you mean x-message-ttl?",
		"exchange declare b -a alternate-exchagne=other":    "did you mean alternate-exchange?",
		"queue declare c -a x-message-ttl=1000 --retries 3": "",
	} {
		if code, _, said := c.run(line); code != 0 || !strings.Contains(said, want) || (want == "" && said != "") {
			t.Errorf("balsa %s gives exit code %d and %q, want 0 and %q", line, code, said, want)
		}
	}
}

func TestGreetingOfAnotherProtocolIsNamed(t *testing.T) {
	t.Parallel()
	for protocol, greeting := range map[string]string{
		"AMQP":   "AMQP\x00\x00\x09\x01",
		"HTTP":   "HTTP/1.1 400 Bad Request\r\n\r\n",
		"ZeroMQ": "\xFF\x00\x00\x00\x00\x00\x00\x00\x01\x7F\x03",
	} {
		port, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		go func() {
			for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
				io.WriteString(conn, greeting)
				io.Copy(io.Discard, conn)
				conn.Close()
			}
		}()
		commands{t, port.Addr().String()}.fails("topic list", base.ExitUnreachable, "answers with "+protocol+", but")
		port.Close()
	}
}
