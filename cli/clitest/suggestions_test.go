package clitest

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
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
