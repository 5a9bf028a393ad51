package base

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestInterruptible(t *testing.T) {
	text := strings.Repeat("some lines\n", 20_000)
	for _, in := range []io.Reader{strings.NewReader(text), iotest.DataErrReader(strings.NewReader(text)), iotest.HalfReader(strings.NewReader(text))} {
		if b, err := io.ReadAll(Interruptible(t.Context(), in)); err != nil || string(b) != text {
			t.Errorf("%d of %d bytes, %v", len(b), len(text), err)
		}
	}
	pipe, w := io.Pipe() // nobody writes
	defer func() { _ = w.Close() }()
	ctx, cancel := context.WithCancelCause(t.Context())
	stop := errors.New("Ctrl-C")
	cancel(stop)
	if _, err := io.ReadAll(Interruptible(ctx, pipe)); !errors.Is(err, stop) {
		t.Error(err)
	}
}

func TestEscaperKeepsTextHoweverItIsSplit(t *testing.T) {
	const text = "größe 日本\t👩\u200d💻\n\x1b[2J\u009b\u202e\x7f\x9b\rx\xe2\x82"
	const want = "größe 日本\t👩\u200d💻\n" + `\u001b[2J\u009b\u202e\u007f\x9b\u000dx\xe2\x82`
	for at := range len(text) {
		var out bytes.Buffer
		e := &escaper{w: &out}
		io.WriteString(e, text[:at])
		io.WriteString(e, text[at:])
		e.Flush()
		if out.String() != want {
			t.Errorf("split at %d: %q", at, out.String())
		}
	}
}

func TestSuggestedCommandQuotesConnectionFlags(t *testing.T) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.Var(cli.NewStringSlice(), "brokers", "")
	flags.String("ca-file", "", "")
	testkit.Must(t, flags.Parse([]string{"--brokers", "[::1]:9092", "--ca-file", "my files/ca.crt"}))
	c := cli.NewContext(cli.NewApp(), flags, nil)
	c.Command = &cli.Command{Flags: ConnectFlags()}
	got := CommandFormatter(c)("cluster status")
	if want := "balsa cluster status --brokers '[::1]:9092' --ca-file 'my files/ca.crt'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
