package clitest

import (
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
