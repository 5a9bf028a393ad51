package clitest

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// fakeTerminal is a stream that commands treat as a terminal.
type fakeTerminal struct{ bytes.Buffer }

func (*fakeTerminal) IsTerminal() bool { return true }

// atTerminal runs a command for a person who types this, and returns the screen.
func (c commands) atTerminal(typed string, args ...string) (code int, screen string) {
	var keyboard, out fakeTerminal
	keyboard.WriteString(typed)
	code = cli.Run(c.t.Context(), append(append([]string{"balsa"}, args...), "--brokers", c.addr), &keyboard, &out, &out)
	return code, out.String()
}

func TestClientsCannotControlTheTerminal(t *testing.T) {
	t.Parallel()
	const evil = "\x1b]0;title\a\u009b2J"
	c := commands{t, testBroker(t, nil)}
	conn, err := amqp.DialConfig("amqp://guest:guest@"+c.addr+"/", amqp.Config{Properties: amqp.Table{"connection_name": "n" + evil}})
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	for _, name := range []string{"jobs", "q" + evil} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Must(t, ch.QueueBind("jobs", "k"+evil+"\nforged\trow", "amq.direct", false, nil))
	c.must("topic create orders -p 1")
	cl := c.client()
	testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(evil + "\xff")}).FirstErr())
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	testkit.Must(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g"+evil, offsets))
	for _, args := range [][]string{
		{"queue", "list"},
		{"queue", "list", "-o", "json"},
		{"queue", "describe", "jobs"},
		{"queue", "describe", "missing" + evil},
		{"topic", "list"},
		{"connection", "list"},
		{"group", "list"},
		{"group", "describe", "g" + evil},
		{"consume", "orders"},
	} {
		_, screen := c.atTerminal("", args...)
		if strings.ContainsAny(screen, "\x1b\a\u009b") || strings.Contains(screen, "\nforged") || !strings.Contains(screen, `\u001b]0;title`) {
			t.Errorf("%q prints %q", args, screen)
		}
	}
	if _, screen := c.atTerminal("", "consume", "orders", "--format", "\x1b[1m%v"); screen != "\x1b[1m"+`\u001b]0;title\u0007\u009b2J\xff` {
		t.Errorf("with the user's own style: %q", screen)
	}

	// Programs get what the clients sent.
	if got := c.must("consume orders"); got != evil+"\xff\n" {
		t.Errorf("a pipe gets %q", got)
	}
	var queues []api.Queue
	if err := json.Unmarshal([]byte(c.must("queue list -o json")), &queues); err != nil || queues[1].Name != "q"+evil {
		t.Errorf("%v: %+v", err, queues)
	}
}
