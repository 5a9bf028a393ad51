package clitest

import (
	"fmt"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
)

func TestGetTakesExactlyItsCountInFewRounds(t *testing.T) {
	t.Parallel()
	lines := func(first, last int) string {
		var b strings.Builder
		for i := first; i <= last; i++ {
			fmt.Fprintln(&b, i)
		}
		return b.String()
	}
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs --auto-delete") // The end of a consumer would delete it.
	c.feed("publish --queue jobs", lines(1, 5000))

	// Each round has one write.
	out := &failingWriter{left: math.MaxInt}
	code := cli.Run(t.Context(), strings.Fields("balsa get jobs --ack -n 2000 -b "+c.addr), nil, out, io.Discard)
	if writes := math.MaxInt - out.left; code != base.ExitOK || writes > 20 {
		t.Errorf("2000 messages end with exit code %d after %d writes, want 0 and at most 20", code, writes)
	}
	c.printsExactly("get jobs --ack -n 1000", lines(2001, 3000), "")
	c.printsExactly("get jobs --ack --all -n 500", lines(3001, 3500), "")

	// Only the messages that were printed are marked as redelivered.
	c.printsExactly("get jobs -n 700", lines(3501, 4200), "")
	rest := c.must("get jobs --ack --all -o json")
	if all, again := strings.Count(rest, "\n"), strings.Count(rest, `"redelivered":true`); all != 1500 || again != 700 {
		t.Errorf("%d messages were left, and %d redelivered; want 1500 and 700", all, again)
	}
	c.awaits("queue list", "jobs classic 0 0 0 0")
}
