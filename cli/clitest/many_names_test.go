package clitest

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
)

// accepted returns the number of connections that the front has passed on.
func (f *front) accepted() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.open) / 2
}

func TestManyNamesShareConnectionsAndKeepTheirOrder(t *testing.T) {
	t.Parallel()
	const count = 48
	f, c := frontedBroker(t)
	var names []string
	for i := range count {
		names = append(names, fmt.Sprint("n", count-i))
	}
	all := " " + strings.Join(names, " ")

	for _, command := range []string{
		"queue declare", "queue purge", "queue delete", "exchange declare", "exchange delete", "vhost create",
	} {
		before := f.accepted()
		var printed []string
		for line := range strings.Lines(c.must(command + all)) {
			name, _, _ := strings.Cut(line, ":")
			printed = append(printed, name)
		}
		if got := " " + strings.Join(printed, " "); got != all {
			t.Errorf("%s printed%s, want%s", command, got, all)
		}
		if opened := f.accepted() - before; opened > count/2 {
			t.Errorf("%s opened %d connections for %d names, want at most %d", command, opened, count, count/2)
		}
	}

	c.fails("queue declare x --vhost missing", base.ExitNotFound, "there is no virtual host missing")

	// A failure stops no other name, and a repeated name sees its first use.
	c.fails("exchange declare amq.reserved"+all, base.ExitFailed, "amq.reserved: ")
	if got := c.must("exchange delete --if-exists n48" + all); strings.Count(got, "deleted") != count {
		t.Errorf("deleting %d exchanges, one of them twice, printed\n%swant each deleted once", count, got)
	}
}

func TestInterruptedCommandNamesWhatItHasLeft(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancelCause(t.Context())
	interrupt(base.ErrInterrupted)

	var stderr strings.Builder
	code := cli.Run(ctx, strings.Fields("balsa queue declare a b c -b "+testBroker(t, nil)), nil, io.Discard, &stderr)
	if want := "the outcome is unknown for a, b, c"; code != base.ExitInterrupted ||
		strings.Count(stderr.String(), "\n") != 1 || !strings.Contains(stderr.String(), want) {
		t.Errorf("the command exits with %d and %q, want %d and %q", code, stderr.String(), base.ExitInterrupted, want)
	}
}
