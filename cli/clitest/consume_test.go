package clitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The last record of a plan may be aborted. The client skips it silently, and an open transaction after it blocks all
// later records.
func TestConsumeEndsBehindAnAbortedRecord(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 2)
	begin := func(id, value string) *kgo.Client {
		cl := c.client(kgo.TransactionalID(id))
		testkit.Must(t, cl.BeginTransaction())
		testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr())
		return cl
	}
	aborted := begin("b", "aborted")
	begin("a", "open")
	testkit.Must(t, aborted.EndTransaction(t.Context(), kgo.TryAbort))
	if out := c.must("consume orders --read-committed"); out != "v0\nv1\n" {
		t.Errorf("%q", out)
	}
}

// Skip passes only over deleted records.
func TestConsumePlanSkips(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2")
	c.produce("orders", 0, 5)
	c.produce("orders", 1, 5)
	cl := c.client()
	adm := kadm.NewClient(cl)
	plan, err := recordio.PlanRead(t.Context(), cl, recordio.ReadRange{Topics: []string{"orders"}, From: recordio.Position{Kind: recordio.AtStart}})
	testkit.Must(t, err)
	if plan.Skip(t.Context(), cl, false) || len(plan.Ends) != 2 {
		t.Fatalf("records are skipped: %+v", plan)
	}
	gone := kadm.Offsets{}
	gone.AddOffset("orders", 0, 5, -1)
	gone.AddOffset("orders", 1, 4, -1)
	if r, err := adm.DeleteRecords(t.Context(), gone); err != nil || r.Error() != nil {
		t.Fatal(err, r.Error())
	}
	testkit.UntilOK(t, "the new start offsets are visible", func() error {
		starts, err := adm.ListStartOffsets(t.Context(), "orders")
		if at := starts["orders"]; err == nil && (at[0].Offset != 5 || at[1].Offset != 4) {
			err = fmt.Errorf("they are %+v", at)
		}
		return err
	})
	moved := plan.Skip(t.Context(), cl, false)
	if !moved || len(plan.Ends) != 1 || plan.Next[base.TopicPartition{Topic: "orders", Partition: 1}] != 4 {
		t.Errorf("one partition is at its end, one has a record left: %+v", plan)
	}
}

func TestConsumeParts(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create logs-a -p 1")
	c.must("topic create logs-b -p 1")
	c.must("topic create other -p 1")
	cl := c.client()
	begin := time.Now().Add(-time.Hour).Truncate(time.Second)
	for i := range 6 {
		topic, key := "logs-a", []byte{'k', byte('0' + i%2)}
		if i == 5 {
			topic = "logs-b"
		}
		r := &kgo.Record{Topic: topic, Key: key, Value: fmt.Append(nil, i), Timestamp: begin.Add(time.Duration(i) * time.Minute)}
		testkit.Must(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	at := func(minute int) string { return fmt.Sprint("@", begin.Unix()+int64(60*minute)) }
	for line, want := range map[string]string{
		"logs-a --until 2":                        "01",
		"logs-a --from 1 --until 3":               "12",
		"logs-a --until " + at(2):                 "01",
		"logs-a --follow --until " + at(2):        "01",
		"logs-a --follow --until 3":               "012",
		"logs-a --from " + at(1) + " --until @2m": "1234",
		"logs-a --key k1":                         "13",
		"logs-a --key k1 -n 1":                    "1",
		"logs-a --key missing":                    "",
		"logs-a logs-b --from -1":                 "45",
		"logs-* --from -1":                        "45",
		"logs-.+ --regex --from -1":               "45",
		"logs-* --group g":                        "012345",
	} {
		got := strings.Split(c.must("consume "+line+" --format %v"), "")
		slices.Sort(got)
		if strings.Join(got, "") != want {
			t.Errorf("consume %s: %q, want %q", line, got, want)
		}
	}
	if _, _, said := c.run("consume logs-a --from @2h"); !strings.Contains(said, "Z, 2h0m0s ago") {
		t.Errorf("nothing says which time @2h is: %q", said)
	}
	c.fails("consume none-*", base.ExitNotFound, `no topic matches "none-*"`)
	c.fails("consume logs-a --until start", base.ExitUsage, "--until must be end, an offset or @TIME")
	c.fails("consume logs-a logs-b -p 5", base.ExitNotFound, "has no partition 5")
	if _, _, said := c.run("consume logs-a --from " + at(0)[1:]); !strings.Contains(said, "a time is written @") {
		t.Errorf("a time without its @ is an offset, and nothing is said: %q", said)
	}
}

// The last record is not at the last offset, because a transaction's marker follows it.
func TestLastRecordsOfTransactions(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 1")
	cl := c.client(kgo.TransactionalID("x"))
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryCommit, kgo.TryAbort} {
		testkit.Must(t, cl.BeginTransaction())
		testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: fmt.Append(nil, i)}).FirstErr())
		testkit.Must(t, cl.EndTransaction(t.Context(), end))
	}
	for line, want := range map[string]string{
		"--from -1 --read-committed=false": "2", "--from -2 --read-committed=false": "12",
		"--from -9 --read-committed=false": "012", "--from -1": "1", "--from -2 --read-committed": "01",
	} {
		if got := c.must("consume t --format %v " + line); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

// consume --follow reads a recreated topic from its start.
func TestFollowRecreatedTopic(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"t", "t --group g", "t*"} {
		c := commands{t, testBroker(t, nil)}
		c.must("topic create t -p 1")
		c.produce("t", 0, 1)
		var out, said testkit.Buffer
		ended := make(chan int, 1)
		go func() {
			ended <- cli.Run(t.Context(), strings.Fields("balsa consume --follow --count 2 --brokers "+c.addr+" "+what), strings.NewReader(""), &out, &said)
		}()
		testkit.Until(t, "the first record", func() bool { return out.String() == "v0\n" })
		c.must("topic delete t")
		c.must("topic create t -p 1")
		c.produce("t", 0, 1)
		if code := <-ended; code != 0 || out.String() != "v0\nv0\n" || !strings.Contains(said.String(), "t was deleted and recreated") {
			t.Errorf("exit code %d, %q, %q", code, out.String(), said.String())
		}
	}
}

func TestConsumeGrep(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.feed("produce orders --key-separator :", "a:paid\nb:Refund 1\na:refund 2\nrefund:sent\n")
	for flags, want := range map[string]string{
		"--grep refund":                 "refund 2\n",
		"--grep (?i)^refund":            "Refund 1\nrefund 2\n",
		"--grep efund --count 1":        "Refund 1\n",
		"--grep efund --key a":          "refund 2\n",
		"--grep nothing":                "",
		"--grep sent --group searching": "sent\n",
	} {
		if got := c.must("consume orders " + flags); got != want {
			t.Errorf("%s: %q", flags, got)
		}
	}
	c.fails("consume orders --grep (", base.ExitUsage, "--grep")
	c.fails("consume orders --grep a --share-group w", base.ExitUsage, "cannot be combined")
}

func TestFromAppliesToATopicThatIsNewToAShareGroup(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create a b -p 1")
	c.feed("produce a", "in-a\n")
	c.feed("produce b", "in-b\n")
	c.must("consume a --share-group w --count 1", "in-a")
	code, stdout, stderr := c.run("consume a b --share-group w --from start")
	if code != 0 || stdout != "in-b\n" || !strings.Contains(stderr, "group w continues at its offsets in a,") {
		t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
	}
}
