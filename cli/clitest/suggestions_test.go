package clitest

import (
	"testing"
)

func TestPublishToAQueueSuggestsTheFlag(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs")
	c.stops("publish jobs", "a\nb\n", "a queue has that name; use --queue jobs")
	c.stops("publish other", "a\n", "balsa exchange declare")
}
