package clitest

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// stops runs a command that must fail with each of the given texts in its output.
func (c commands) stops(line, input string, says ...string) {
	c.t.Helper()
	code, stdout, stderr := c.runWith(input, line)
	for _, s := range says {
		if code == 0 || !strings.Contains(stdout+stderr, s) {
			c.t.Errorf("balsa %s: exit code %d, and no %q in %s%s", line, code, s, stdout, stderr)
		}
	}
}

func fileText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	testkit.Must(t, err)
	return string(b)
}

func keyedJSON(from, to int) string {
	var b strings.Builder
	for n := from; n <= to; n++ {
		fmt.Fprintf(&b, "{\"key\":%d,\"value\":%[1]d}\n", n)
	}
	return b.String()
}

func TestProduceStopsAtTheRejectedLine(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for topic, bad := range map[string]string{
		"large":     `{"key":1,"value":"` + strings.Repeat("x", 30000) + `"}`,
		"timestamp": `{"key":1,"value":1,"timestamp":"2262-01-01T00:00:00Z"}`,
		"key":       `{"value":1}`,
		"partition": `{"key":1,"value":1,"partition":3}`,
		"truncated": `{"key":1,"val`,
		"comma":     `{"key":1,`,
		"text":      `null and void`,
	} {
		c.must("topic create -p 3 -c max.message.bytes=20000 -c cleanup.policy=compact " + topic)
		line, input := "produce -i json "+topic, keyedJSON(1, 499)+bad+"\n"+keyedJSON(501, 600)
		stored := func(want int) {
			if got := len(c.must("consume --format . " + topic)); got != want {
				t.Errorf("%s has %d records, not %d", topic, got, want)
			}
		}
		c.stops(line+" -o json", input, "balsa: line 500: ", "(499 records acknowledged)", "up to line 499 is stored",
			"--resume 500\n", `"resume": "500"`)
		stored(499)
		rejects := filepath.Join(t.TempDir(), "rejects")
		c.feed(line+" --resume 500 --rejects "+rejects, input)
		stored(599)
		if got := fileText(t, rejects); !strings.HasPrefix(got, fmt.Sprintf(`{"input":%q,"line":500,"reason":"`, bad)) {
			t.Errorf("%s: the rejects are %.200s", topic, got)
		}
	}
	c.stops("produce key --resume 4", "a\nb\n", "the input ends before line 4")
	file := writeFile(t, "x")
	c.fails("produce key "+file+" --rejects "+file, base.ExitUsage, "is also the input")
	_, stdout, stderr := c.runWith("a:1\n\nb:2\n", "produce ordres -K : --print-offsets")
	if stdout != "1\t0\t0\n3\t0\t1\n" || !strings.Contains(stderr, "ordres did not exist, and was created") {
		t.Errorf("got %q and %q", stdout, stderr)
	}
}

// The command cannot foresee the rejections of a setting that changes while it runs.
func TestProduceFindsARejectedRecordInItsBatch(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 3 -c max.message.bytes=2000")
	in, w := io.Pipe()
	defer w.Close()
	rejects, ended := filepath.Join(t.TempDir(), "rejects"), make(chan int, 1)
	go func() {
		args := strings.Fields("balsa produce t -i json --rejects " + rejects + " -b " + c.addr)
		ended <- cli.Run(t.Context(), args, in, t.Output(), t.Output())
	}()
	fmt.Fprint(w, keyedJSON(1, 1))
	c.awaits("consume t", "1")
	c.must("topic alter t -c message.timestamp.before.max.ms=3600000")
	const old = `{"key":0,"value":0,"ts":1000}` + "\n"
	fmt.Fprint(w, keyedJSON(2, 699)+old+keyedJSON(701, 1999)+old+keyedJSON(2001, 3000))
	testkit.Must(t, w.Close())
	code, saved := <-ended, fileText(t, rejects)
	if code != 0 || !strings.Contains(saved, `"line":700,`) || !strings.Contains(saved, `"line":2000,`) {
		t.Errorf("exit code %d, and the rejects are %s", code, saved)
	}
	last, count := map[int]int{}, 0
	for line := range strings.Lines(c.must(`consume t --format %p:%v\n`)) {
		var p, n int
		if _, err := fmt.Sscanf(line, "%d:%d", &p, &n); err != nil || n <= last[p] {
			t.Fatalf("%q follows %d", line, last[p])
		}
		last[p] = n
		count++
	}
	if count != 2998 {
		t.Errorf("%d records are stored", count)
	}
}

func TestPublishSaysHowToContinue(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare q")
	c.must("exchange bind amq.direct q --key a")
	const input = "a:1\nb:2\nb:3\na:4\nc:5\n"
	c.stops("publish amq.direct -K :", input, `line 2: exchange "amq.direct" routes the key "b"`, "--resume 2")
	c.must("queue purge q --yes")
	c.must("exchange bind amq.direct q --key b")
	rejects := filepath.Join(t.TempDir(), "rejects")
	c.feed("publish amq.direct -K : --resume 2-3,5 --rejects "+rejects, input+strings.Repeat("k", 256)+":6\na:7")
	c.printsExactly("get q --ack --all", "2\n3\n7\n", "")
	if got := fileText(t, rejects); !strings.Contains(got, `"c:5","line":5`) || !strings.Contains(got, "256 bytes") {
		t.Errorf("the rejects are %s", got)
	}

	c.must("queue declare full -a x-max-length=0 -a x-overflow=reject-publish")
	c.must("exchange bind amq.fanout full")
	c.stops("publish amq.fanout", "1\n2\n3\n", "other queues of the exchange may have it", "can arrive twice")

	// A message that is too large closes the channel.
	c.feed("publish -q q --max-line-bytes 20MB --rejects "+os.DevNull, "1\n"+strings.Repeat("x", 17<<20)+"\n3\n")
	c.printsExactly("get q --ack --all", "1\n3\n", "")
	c.stops("publish -q missing --rejects "+os.DevNull, "1\n2\n", `there is no queue "missing"`)
	c.stops("publish amq.direct -K : --no-confirm", "a:1\nc:2\n", "line 2: ", "up to line 1 is sent without confirmation")
}

func TestADeletedDestinationNeedsTheWholeInput(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create topic")
	c.must("queue declare queue")
	for name, send := range map[string]string{"topic": "produce ", "queue": "publish -q "} {
		in, w := io.Pipe()
		var said testkit.Buffer
		ended := make(chan int, 1)
		go func() {
			ended <- cli.Run(t.Context(), strings.Fields("balsa "+send+name+" -b "+c.addr), in, &said, &said)
		}()
		for _, line := range []string{"first", "second"} { // The second one proves that the first was acknowledged.
			fmt.Fprintln(w, line)
			c.awaits("consume "+name, line)
		}
		c.must(name + " delete --yes " + name)
		go fmt.Fprintln(w, "third")
		if code := <-ended; code == 0 || !strings.Contains(said.String(), "send the whole input again") {
			t.Errorf("%s: exit code %d: %s", name, code, said.String())
		}
		testkit.Must(t, w.Close())
	}
}

// failingWriter accepts a number of writes.
type failingWriter struct{ left int }

func (w *failingWriter) Write(p []byte) (int, error) {
	if w.left == 0 {
		return 0, io.ErrShortWrite
	}
	w.left--
	return len(p), nil
}

func TestReadersSayWhatAFailedOutputLeaves(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare q")
	c.feed("publish -q q", "1\n2\n3\n")
	c.feed("produce t", "1\n")
	out := &failingWriter{left: 2}
	for _, v := range [][2]string{
		{"get q --ack --all", "(2 messages printed and acknowledged)"},
		{"consume t -g g", "may be printed again: t/0 offsets 0 to 0"},
	} {
		var said testkit.Buffer
		code := cli.Run(t.Context(), strings.Fields("balsa "+v[0]+" -b "+c.addr), strings.NewReader(""), out, &said)
		if code != base.ExitFailed || !strings.Contains(said.String(), v[1]) {
			t.Errorf("%s: exit code %d: %s", v[0], code, said.String())
		}
	}
	c.printsExactly("get q --ack --all", "3\n", "")
}
