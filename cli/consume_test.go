package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The last record that a plan has may be one that was aborted: the client passes it and says nothing, and what is open behind it
// keeps the next record from coming.
func TestConsumeEndsBehindAnAbortedRecord(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 2)
	begin := func(id, value string) *kgo.Client {
		cl := c.client(kgo.TransactionalID(id))
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		return cl
	}
	aborted := begin("b", "aborted")
	begin("a", "open")
	if err := aborted.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	if out := c.must("consume orders --read-committed"); out != "v0\nv1\n" {
		t.Errorf("%q", out)
	}
}

// Nothing is skipped but what is gone.
func TestConsumePlanSkips(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2")
	c.produce("orders", 0, 5)
	c.produce("orders", 1, 5)
	cl := c.client()
	adm := kadm.NewClient(cl)
	plan, err := planRead(t.Context(), cl, readRange{topics: []string{"orders"}, from: position{kind: 's'}})
	if err != nil {
		t.Fatal(err)
	}
	if plan.skip(t.Context(), cl, false) || len(plan.ends) != 2 {
		t.Fatalf("records are skipped: %+v", plan)
	}
	gone := kadm.Offsets{}
	gone.AddOffset("orders", 0, 5, -1)
	gone.AddOffset("orders", 1, 4, -1)
	if r, err := adm.DeleteRecords(t.Context(), gone); err != nil || r.Error() != nil {
		t.Fatal(err, r.Error())
	}
	moved := false
	for try := 0; !moved && try < 10; try++ { // each gives up after three seconds
		moved = plan.skip(t.Context(), cl, false)
	}
	if !moved || len(plan.ends) != 1 || plan.next[topicPartition{"orders", 1}] != 4 {
		t.Errorf("one partition is at its end, one has a record left: %+v", plan)
	}
}

func TestConsumeParts(t *testing.T) {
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
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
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
	c.fails("consume none-*", exitNotFound, `no topic matches "none-*"`)
	c.fails("consume logs-a --until start", exitUsage, "--until is end, an offset or @TIME")
	c.fails("consume logs-a logs-b -p 5", exitNotFound, "has no partition 5")
	if _, _, said := c.run("consume logs-a --from " + at(0)[1:]); !strings.Contains(said, "a time is written @") {
		t.Errorf("a time without its @ is an offset, and nothing is said: %q", said)
	}
}

// The last record is not the last offset: behind a transaction stands its marker.
func TestLastRecordsOfTransactions(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 1")
	cl := c.client(kgo.TransactionalID("x"))
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryCommit, kgo.TryAbort} {
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := cl.EndTransaction(t.Context(), end); err != nil {
			t.Fatal(err)
		}
	}
	for line, want := range map[string]string{"--from -1": "2", "--from -2": "12", "--from -9": "012", "--from -1 --read-committed": "1", "--from -2 --read-committed": "01"} {
		if got := c.must("consume t --format %v " + line); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

// A topic that is deleted and made again while it is followed is read on from its start.
func TestFollowRecreatedTopic(t *testing.T) {
	for _, what := range []string{"t", "t --group g", "t*"} {
		c := commands{t, testBroker(t, nil)}
		c.must("topic create t -p 1")
		c.produce("t", 0, 1)
		var out, said lockedBuffer
		ended := make(chan int, 1)
		go func() {
			ended <- run(t.Context(), strings.Fields("balsa consume --follow --count 2 --brokers "+c.addr+" "+what), strings.NewReader(""), &out, &said)
		}()
		waitFor(t, "the first record", func() bool { return out.String() == "v0\n" })
		c.must("topic delete t")
		c.must("topic create t -p 1")
		c.produce("t", 0, 1)
		if code := <-ended; code != 0 || out.String() != "v0\nv0\n" || !strings.Contains(said.String(), "t was deleted and made again") {
			t.Errorf("exit code %d, %q, %q", code, out.String(), said.String())
		}
	}
}
