package clitest

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestWrongCommandLines(t *testing.T) {
	for _, c := range []struct {
		line, want string
	}{
		{"balsa nonsense", `unknown command "nonsense"`},
		{"balsa topic craete orders", "did you mean create?"},
		{"balsa consume t --form 0", "did you mean --from?"},
		{"balsa consume t --forma x", "did you mean --format?"},
		{"balsa status", "did you mean balsa cluster status?"},
		{"balsa topic", "topic needs a command: create"},
		{"balsa topic list --brokres x", "did you mean --brokers?"},
		{"balsa topic create orders --partitions", "needs a value"},
		{"balsa topic create", "TOPIC is missing"},
		{"balsa topic create orders -p none", `-p: "none" is not a whole number`},
		{"balsa topic create orders -p 0x10", `"0x10" is not a whole number`},
		{"balsa topic create orders -p 99999999999999999999", "too large"},
		{"balsa topic list --timeout 30", "has no unit"},
		{"balsa topic create orders -p 0", "not a number of partitions"},
		{"balsa topic create orders -c novalue", "KEY=VALUE"},
		{"balsa topic alter orders", "nothing to change"},
		{"balsa topic list -o xml", "table or json"},
		{"balsa produce", "TOPIC is missing"},
		{"balsa produce a b", "the arguments after the topic must be files"},
		{"balsa produce a --acks 2", "--acks must be"},
		{"balsa produce a --compression br", "--compression must be"},
		{"balsa consume a --from yesterday", "expected start, end, an offset, -N or @TIME"},
		{"balsa consume a --format %", "--format"},
		{"balsa consume a --count 0", "--count"},
		{"balsa topic list -b [x", "not HOST:PORT"},
		{"balsa bench produce --record-size 0", "--record-size"},
		{"balsa completion tcsh", "bash, zsh and fish"},
		{"balsa health --http 9644", "not HOST:PORT"},
		{"balsa partition recover orders --node 2", "--node is for one partition"},
		{"balsa topic alter orders -d retension.ms", "did you mean retention.ms?"},
		{"balsa partition transfer-leader orders:1 --to 4294967297", "--to must fit"},
		{"balsa produce orders --partition 4294967297", "--partition must fit"},
		{"balsa policy set p --pattern a max-length=1 --priority 4294967297", "--priority must fit"},
		{"balsa bench produce --partitions 4294967297", "--partitions must fit"},
		{"balsa partition recover :1", "not TOPIC:PARTITION"},
		{"balsa partition recover orders:-1", "not TOPIC:PARTITION"},
		{"balsa partition recover orders:1 --http 9644", "not HOST:PORT"},
		{"balsa partition rebuild orders:x --node 1", "not TOPIC:PARTITION"},
		{"balsa partition rebuild orders:1", "--node BROKER is missing"},
		{"balsa partition rebuild orders:1 --node 2 --http 9644", "not HOST:PORT"},
		{"balsa cluster plan orders", "takes no arguments"},
		{"balsa cluster plan --tolerance 0", "--tolerance must be 1 to 100"},
		{"balsa cluster plan --exclude x", "--exclude:"},
		{"balsa cluster rebalance --max-moves 0", "--max-moves must be 1 to"},
		{"balsa cluster rebalance --throttle fast", "--throttle:"},
		{"balsa cluster rebalance -o json", "--yes is needed"},
		{"balsa cluster status --watch --check", "--check and --watch cannot be combined"},
		{"balsa cluster status --watch -o json", "--watch cannot be combined with -o json"},
		{"balsa version extra", "takes no arguments"},
		{"balsa config check --set no.such.setting=1", "no.such.setting"},
		{"balsa config check --node-id x", "--node-id"},
		{"balsa serve --kafka-listen 0.0.0.0:9092", "--kafka-advertise"},
	} {
		var stdout, stderr bytes.Buffer
		if code := cli.Run(t.Context(), strings.Fields(c.line), strings.NewReader(""), &stdout, &stderr); code != base.ExitUsage {
			t.Errorf("%s: exit code %d, want %d", c.line, code, base.ExitUsage)
		}
		if !strings.Contains(stderr.String(), c.want) || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%s: want one line with %q, got %q", c.line, c.want, stderr.String())
		}
		if stdout.Len() > 0 {
			t.Errorf("%s: printed %q to standard output", c.line, stdout.String())
		}
	}
}

func TestNobodyAnswers(t *testing.T) {
	t.Parallel()
	var stderr bytes.Buffer
	code := cli.Run(t.Context(), []string{"balsa", "topic", "list", "-b", "127.0.0.1:1"}, strings.NewReader(""), io.Discard, &stderr)
	if code != base.ExitUnreachable || !strings.Contains(stderr.String(), "no broker answers at 127.0.0.1:1") {
		t.Fatalf("exit code %d, %q", code, stderr.String())
	}
}

// A command runs only with the arguments that its help shows, and none of them may be empty.
func TestArgumentsAreCheckedAgainstTheHelp(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"partition", "list", ""}, "an argument is empty"},
		{[]string{"partition", "elect-leader", ""}, "an argument is empty"},
		{[]string{"partition", "reassign", "", "--to", "1"}, "an argument is empty"},
		{[]string{"txn", "find-hanging", ""}, "an argument is empty"},
		{[]string{"exchange", "bind", "orders"}, "QUEUE is missing"},
		{[]string{"log-level", "set"}, "LEVEL is missing"},
		{[]string{"queue", "cancel", "jobs", "1", "2"}, `too many arguments: "2"`},
		{[]string{"partition", "recover"}, "give TOPIC"},
		{[]string{"partition", "recover", "orders", "--all"}, "give TOPIC"},
	} {
		var stderr bytes.Buffer
		args := slices.Concat([]string{"balsa", "--brokers", "127.0.0.1:1"}, c.args)
		code := cli.Run(t.Context(), args, strings.NewReader(""), io.Discard, &stderr)
		if code != base.ExitUsage || !strings.Contains(stderr.String(), c.want) {
			t.Errorf("%q: exit code %d, want %q in %q", c.args, code, c.want, stderr.String())
		}
	}
}

// The default of a flag is shown as the user would type it.
func TestHelpShowsDefaultsAsTyped(t *testing.T) {
	commands{t, ""}.must("consume --help", `(default: %v\n)`)
}

// Completion gets names from the cluster, and prints nothing if no broker responds.
func TestCompleteFromCluster(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.must("group reset-offsets billing --topic orders --to-end --execute")
	c.must("queue declare jobs")
	silent, err := net.Listen("tcp", "127.0.0.1:0") // a frozen broker: it takes connections and says nothing
	testkit.Must(t, err)
	defer func() { _ = silent.Close() }()
	t.Setenv("BALSA_BROKERS", c.addr)
	c.addr = ""
	for line, want := range map[string]string{
		"__complete topic describe o": "orders\n", "__complete group lag b": "billing\n", "__complete cluster drain 1": "1\n",
		"__complete queue purge j": "jobs\n", "__complete exchange bind amq.to": "amq.topic\n", "__complete queue list --vhost /": "/\n",
		"__complete -b " + silent.Addr().String() + " topic describe o": "",
	} {
		code, out, stderr := c.run(line)
		if code != base.ExitOK || out != want || stderr != "" {
			t.Errorf("%s: exit code %d, %q, %q, want %q", line, code, out, stderr, want)
		}
	}
}
