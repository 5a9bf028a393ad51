package clitest

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A long input is sent in batches within the topic's size limit, even if the topic does not exist yet.
func TestProduceManyLines(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{"message.max.bytes": "262144"})}
	c.must("topic create usual --config max.message.bytes=1048588")
	c.must("topic create small --config max.message.bytes=20000")
	const lines = 60_000
	input := strings.Repeat(strings.Repeat("x", 99)+"\n", lines)
	for _, topic := range []string{"usual", "small", "new"} {
		var o, e bytes.Buffer
		if code := cli.Run(t.Context(), []string{"balsa", "produce", topic, "--brokers", c.addr}, strings.NewReader(input), &o, &e); code != 0 {
			t.Errorf("%s: exit code %d\n%s", topic, code, e.String())
		}
		if want := fmt.Sprintf("%d records to %s", lines, topic); !strings.Contains(strings.ReplaceAll(e.String(), ",", ""), want) {
			t.Errorf("%s: no %q in\n%s", topic, want, e.String())
		}
	}
}

// Byte-order marks, line ends and encodings do not change the records.
func TestProduceFilesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for i, v := range []struct{ flags, input, want string }{
		{"-K :", "\xEF\xBB\xBFk1:Zoë\nk2:b\n", "k1=Zoë;k2=b;"},
		{"-K :", "\xFF\xFEk\x001\x00:\x00\xEB\x00\r\x00\n\x00", "k1=ë;"},
		{"-K :", "k1:a\r\nk2:b\r\n\r\n   \n", "k1=a;k2=b;"},
		{`-K \t`, "k1\ta b", "k1=a b;"},
		{`-K \x1f`, "k1\x1fa", "k1=a;"},
		{"-K : --encoding windows-1252", "k1:caf\xE9 \x80\n", "k1=café €;"},
		{"-K : --encoding binary", "k1:caf\xE9\n", "k1=caf\xE9;"},
		{"-K :", "\xFF\x01:\xE9\n", "\xFF\x01=\xE9;"},
		{"--encoding binary", "\x08\r\n\r", "=\x08\r;=\r;"},
		{`-K \n`, `a\nb`, "a=b;"},
		{`-K \r`, `a\rb`, "a=b;"},
		{`-D, -K \n`, "a\nb", "a=b;"},
		{"-K=", "a=b", "=a=b;"},
		{"-D, -K =", "a=1\r,b=2\n3,\r\n", "a=1\r;b=2\n3;"},
		{`-D \n--\n`, "a\n-\nb\n--\nc\n", "=a\n-\nb;=c;"},
		{`-D \0`, strings.Repeat("a\x00", 8), strings.Repeat("=a;", 8)},
		{"-i json", `{"key":7,"value":{"b": 12345678901234567890, "a":"<"}}`, `7={"b":12345678901234567890,"a":"<"};`},
		{"--key same", "a\nb:c\n", "same=a;same=b:c;"},
	} {
		topic := fmt.Sprintf("t%d", i)
		c.must("topic create " + topic + " -p 1")
		if code, said := c.send(v.flags+" "+topic, v.input); code != 0 {
			t.Errorf("%s %q: exit code %d: %s", v.flags, v.input, code, said)
			continue
		}
		if got := c.must("consume " + topic + " --format %k=%v;"); got != v.want {
			t.Errorf("%s %q: %q, want %q", v.flags, v.input, got, v.want)
		}
	}
}

// The error for an invalid record names its line and the cause, even for the last record.
func TestProduceNamesTheLine(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 1 -c max.message.bytes=20000")
	c.must("topic create compacted -p 1 -c cleanup.policy=compact")
	huge := strings.Repeat("x", 65<<20)
	for _, v := range []struct{ line, input, says string }{
		{"-K : t", "k1:v1\nk2;v2\n", `line 2: there is no ":" (--key-separator) in "k2;v2" (1 record acknowledged)`},
		{"t", "a\ncaf\xE9\n", `line 2 is not UTF-8: byte 0xE9 after "caf"; name its encoding`},
		{"t", "a\n" + strings.Repeat("x", 30000) + "\nb\n", "line 2: t: a record of 30000 bytes is too large, a batch may have 20000 (max.message.bytes)"},
		{"t --max-line-bytes many", "a\n", "not a whole number"},
		{"t --max-line-bytes 100MB", "a\n" + huge, "line 2: t: a record of 68157440 bytes is too large"},
		{"compacted", "a\n", "line 1: compacted: the topic is compacted, so every record needs a key"},
		{"t --partition 7", "a\n", "line 1: t has no partition 7 ("},
		{"t --input json", `{"value":"a","partition":7}`, "line 1: t has no partition 7; create the topic with more partitions, or repartition the records with --partition -1"},
		{"t --input json", "{\"value\":\"a\"}\n\n{\"vlaue\":\"a\"}", `line 3: this is not a JSON record: the field "vlaue" is not known`},
		{"t --input json", "{\"value\":\"a\"}\n{\"value\":\"a\",}\n", `line 2: this is not a JSON record`},
		{"t --input json", "{\"value\":\"a\"}\n\n{\n\"value\":\"caf\xE9\"}", `line 3: this is not a JSON record: encoding: invalid UTF-8`},
		{"t --input json", "{\"key\":\"a\"}", `line 1: the record has no "value"`},
		{"t --input json", `{"value":"a","headers":["k"]}`, `line 1: "headers" must look like {"a":"1"}`},
		{"t --input json", `{"value":"a","headers":[{"name":"k"}]}`, `line 1: "headers" must look like`},
		{"t --input json", `{"value":"a","partition":"1"}`, `"partition" must be a whole number`},
		{"t --input json", `{"value_base64":1}`, `"value_base64" must be a string in base64`},
		{"t --input json", `[{"value":"a"}]`, `a record is an object such as`},
		{"t -D ; -K :", "a:1;b", `record 2: there is no ":"`},
		{"t - --max-line-bytes 3", "abcd", "file -: longer than --max-line-bytes 3"},
		{"t - -K :", "", "--key-separator does not apply to a FILE"},
		{"t --rate 0", "", "--rate must be"},
		{"t --partitioner md5", "", "--partitioner must be"},
		{"t --transactional-id x --acks 1", "", "needs --acks all"},
		{"t --input xml", "", `--input must be lines, json or csv, not "xml"`},
		{"t --encoding klingon", "", `"klingon" is not known`},
		{"t --key a --key-separator :", "", "cannot be combined"},
	} {
		if code, said := c.send(v.line, v.input); code == 0 || !strings.Contains(said, v.says) {
			t.Errorf("produce %s: exit code %d, %q is not in %q", v.line, code, v.says, said)
		}
	}
}

// If the broker rejects every attempt, the error gives the broker's reason and not only the timeout.
func TestProduceSaysWhyNothingIsAcknowledged(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create u -p 1")
	c.must("config set --broker 1 balsa.disk.min.free.bytes=4611686018427387904") // no disk has so much: it counts as full
	testkit.Until(t, "the broker to look at its disk", func() bool {
		code, _, said := c.run("cluster status --check")
		return code == base.ExitUnhealthy && strings.Contains(said, "disk of broker 1 is full")
	})
	code, said := c.send("u --timeout "+shortTimeout, "a\n")
	if code != base.ExitUnreachable || !strings.Contains(said, "its disk may be full, see balsa cluster status") {
		t.Errorf("a full disk: exit code %d: %s", code, said)
	}
}

// A header's value is what was typed, with its spaces.
func TestProduceHeaders(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	args := []string{"balsa", "produce", "t", "--header", "a= b ", "-H", "c=d=e,f", "--brokers", c.addr}
	if code := cli.Run(t.Context(), args, strings.NewReader("v\n"), io.Discard, io.Discard); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	if got := c.must("consume t --format %h{[%k=%v]}"); got != "[a= b ][c=d=e,f]" {
		t.Errorf("%q", got)
	}
}
