package clitest

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// piped runs a command whose output is a pipe, and returns its exit code. The pipe is closed when read returns.
func (c commands) piped(line string, read func(io.Reader)) int {
	c.t.Helper()
	r, w, err := os.Pipe()
	testkit.Must(c.t, err)
	defer w.Close()
	go func() {
		defer r.Close()
		read(r)
	}()
	return cli.Run(c.t.Context(), strings.Fields("balsa "+line+" --brokers "+c.addr), nil, w, io.Discard)
}

func TestOnlyWhatAPipeDeliversIsSettled(t *testing.T) {
	t.Parallel()
	head := func(r io.Reader) { _, _ = r.Read(make([]byte, 1)) }
	c := commands{t, testBroker(t, nil)}
	for _, test := range []struct{ prepare, name, read, rest string }{
		{"topic create", "t", "consume t --group g", "consume t --group g"},
		{"queue declare", "polled", "get polled --ack --all", "get polled --all"},
		{"queue declare", "pushed", "get pushed --ack --follow --count 3", "get pushed --all"},
	} {
		c.must(test.prepare + " " + test.name)
		c.feed("produce "+test.name, "a\nb\nc\n")
		if code := c.piped(test.read, head); code != base.ExitPipeClosed {
			t.Errorf("%s | head exited with %d, want %d", test.read, code, base.ExitPipeClosed)
		}

		// These records exist only if the first command has settled none.
		read := strings.Replace(test.read, "--all", "--count 3", 1)
		got := make(chan []byte, 1)
		code := c.piped(read, func(r io.Reader) {
			all, _ := io.ReadAll(r)
			got <- all
		})
		if all := <-got; code != 0 || string(all) != "a\nb\nc\n" {
			t.Errorf("%s | cat exited with %d and printed %q, want 0 and all three", read, code, all)
		}
		if rest := c.must(test.rest); rest != "" {
			t.Errorf("%s printed %q afterwards, want nothing", test.rest, rest)
		}
	}
}
