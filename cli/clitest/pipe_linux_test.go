package clitest

import (
	"fmt"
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

func TestBacklogInAPipeIsCommittedExactly(t *testing.T) {
	t.Parallel()
	const records, taken = 5000, 4000
	c := commands{t, testBroker(t, nil)}
	line := strings.Repeat("x", 999) + "\n"
	c.feed("produce t --compression none", strings.Repeat(line, records))

	// The records take several polls, and the count ends within one.
	got := make(chan int64, 1)
	code := c.piped(fmt.Sprint("consume t --group g --count ", taken), func(r io.Reader) {
		n, _ := io.Copy(io.Discard, r)
		got <- n / int64(len(line))
	})
	first, rest := <-got, strings.Count(c.must("consume t --group g"), "\n")
	if code != 0 || first != taken || rest != records-taken {
		t.Errorf("the pipe got %d records with exit code %d, and %d remain; want %d, 0 and %d",
			first, code, rest, taken, records-taken)
	}
}

// Each message becomes ready only when the one before it is acknowledged.
func TestPipeGetsAllMessagesOfAKey(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare jobs --order-by-key")
	c.feed("produce jobs --key k", "a\nb\nc\n")

	got := make(chan []byte, 1)
	code := c.piped("get jobs --ack --all", func(r io.Reader) {
		all, _ := io.ReadAll(r)
		got <- all
	})
	if all := <-got; code != 0 || string(all) != "a\nb\nc\n" {
		t.Errorf("get --all | cat exited with %d and printed %q, want 0 and all three", code, all)
	}
}

func TestClosedPipeOfAShareGroupIsReported(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.feed("produce t", "a\nb\nc\n")
	r, w, err := os.Pipe()
	testkit.Must(t, err)
	defer w.Close()
	testkit.Must(t, r.Close())

	var stderr strings.Builder
	code := cli.Run(t.Context(), strings.Fields("balsa consume t --share-group g --brokers "+c.addr), nil, w, &stderr)
	if code != base.ExitPipeClosed || !strings.Contains(stderr.String(), "counts as a failed delivery") {
		t.Errorf("the command exits with %d and %q, want %d and a warning", code, stderr.String(), base.ExitPipeClosed)
	}
}
