package rocketmq

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// printed has the lines that each example must print, in any order, as regular expressions.
var printed = map[string][]string{
	"Producer": {"sent hello: SEND_OK", "sent hallo", "sent bonjour: SEND_OK"},
	"PushConsumer": {
		"received hello, tag english, key key-1", "received hallo, tag german, key key-2", "received bonjour, tag french, key key-3",
	},
	"PullConsumer": {"polled hello", "polled hallo", "polled bonjour"},
	"Broadcasting": {
		"east learned that tea costs 3", "east learned that milk costs 2", "west learned that tea costs 3", "west learned that milk costs 2",
	},
	"OrderedOrders": {"order-1: created, paid, shipped", "order-2: created, paid, shipped", "order-3: created, paid, shipped"},
	"UnpaidOrders":  {`kept order-1 after ([5-9]|\d\d+) s`, `canceled order-2 after ([5-9]|\d\d+) s`},
	"Batches":       {"sent 100 readings: SEND_OK", "their sum is 5050"},
	"Filters":       {"the tags selected tea", "the tags selected truffle", "the expression selected desk"},
	"Retries": {
		"attempt 1 for busy@example.org failed", "attempt 2 for busy@example.org succeeded",
		"attempt 1 for unknown@example.org failed", "attempt 2 for unknown@example.org failed", "attempt 3 for unknown@example.org failed",
	},
	"Transaction":  {"the broker asked about transfer-3", "booked transfer-2", "booked transfer-3"},
	"RequestReply": {"the reply is HELLO"},
}

// mayPrint matches the lines that an example prints only on a slow machine: the broker asks about a transaction if its
// decision is late.
var mayPrint = regexp.MustCompile(`^the broker asked about transfer-\d$`)

// allExamples has the arguments of RunExamples. The programs that a plus sign joins run one after the other.
var allExamples = []string{
	"Producer+PushConsumer+PullConsumer", "Broadcasting", "OrderedOrders", "UnpaidOrders", "Batches", "Filters", "Retries",
	"Transaction", "RequestReply",
}

func TestExamples(t *testing.T) {
	t.Parallel()
	needJava(t)
	for _, l := range []*library{java49, java53} {
		t.Run(l.version, func(t *testing.T) {
			t.Parallel()
			c := startTarget(t)
			runExamples(t, l, c, allExamples...)
			if c.balsa != nil {
				awaitDeadLetters(t, c, "mailers", 1)
			}
		})
		t.Run(l.version+"-secure", func(t *testing.T) {
			t.Parallel()
			c := startSecure(t)
			c.allowAll(t)
			runExamples(t, l, c, allExamples...)
		})
	}
	// By default, this version sends its requests to the VIP port.
	t.Run(java44.version, func(t *testing.T) {
		t.Parallel()
		runExamples(t, java44, startTarget(t), "Producer+PushConsumer+OrderedOrders")
	})
}

func TestEveryExampleRuns(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(examples, "*.java"))
	testkit.Must(t, err)
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".java")
		if name != "Clients" && (printed[name] == nil || !slices.Contains(programs(allExamples), name)) {
			t.Errorf("no test runs %s", file)
		}
	}
	pom, err := os.ReadFile(filepath.Join(examples, "pom.xml"))
	testkit.Must(t, err)
	if !strings.Contains(string(pom), "<version>"+java53.version+"</version>") {
		t.Errorf("the examples' pom.xml does not have the tested version %s", java53.version)
	}
}

func programs(chains []string) []string { return strings.Split(strings.Join(chains, "+"), "+") }

// runExamples runs examples in one JVM, and checks what they print.
func runExamples(t *testing.T, l *library, c *target, chains ...string) {
	t.Helper()
	out, err := output(l.command(deadline(t), t, c, append([]string{"RunExamples"}, chains...)...))
	testkit.Must(t, err)
	want := map[string][]string{}
	for _, name := range programs(chains) {
		want[name] = printed[name]
	}
	checkLines(t, out, want)
}

// checkLines checks that out has each line that a program must print, once, and no other line of that program. The
// lines have the form "PROGRAM> TEXT".
func checkLines(t *testing.T, out string, want map[string][]string) {
	t.Helper()
	got := map[string][]string{}
	for line := range strings.Lines(out) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), "> ")
		got[name] = append(got[name], text)
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		lines := got[name]
		for _, pattern := range want[name] {
			i := slices.IndexFunc(lines, regexp.MustCompile("^"+pattern+"$").MatchString)
			if i < 0 {
				t.Errorf("%s did not print %q", name, pattern)
				continue
			}
			lines = slices.Delete(lines, i, i+1)
		}
		if lines = slices.DeleteFunc(lines, mayPrint.MatchString); len(lines) > 0 {
			t.Errorf("%s also printed %q", name, lines)
		}
	}
}

func TestSpring(t *testing.T) {
	t.Parallel()
	needJava(t)
	c := startTarget(t)
	c.createTopics(t, 4, "spring-orders", "spring-steps", "spring-payments")
	out, err := output(spring.command(deadline(t), t, c, "shop.Shop", "--rocketmq.name-server="+c.nameServers))
	testkit.Must(t, err)
	checkLines(t, out, map[string][]string{"Shop": {
		"order 2 x tea", "order 1 x milk", "order 5 x delayed bread", "order 1 x retried jam",
		"steps created, paid, shipped", "payment accepted",
	}})
}
