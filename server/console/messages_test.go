package console_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// pages follows the cursor to the end, and returns the records as PARTITION:OFFSET.
func (b *testBroker) pages(query string) (all []string) {
	b.t.Helper()
	for cursor := ""; ; {
		var page console.Messages
		b.get("messages?"+query+"&cursor="+cursor, &page)
		for _, m := range page.Messages {
			all = append(all, fmt.Sprintf("%d:%d", m.Partition, m.Offset))
		}
		if page.Next == cursor && cursor != "" || len(page.Problems) > 0 {
			b.t.Fatalf("%s: no progress at %s: %v", query, cursor, page.Problems)
		}
		if cursor = page.Next; cursor == "" {
			return all
		}
	}
}

// For any sizes of records and batches, the pages list every record once, in timestamp order.
func TestPagesHaveEveryRecordInOrder(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 4) // the last stays empty
	random := rand.New(rand.NewPCG(1, 2))
	clients := []*kgo.Client{b.client(kgo.ProducerBatchCompression(kgo.NoCompression())), b.client(kgo.ProducerBatchCompression(kgo.ZstdCompression()))}
	began := time.Now().Add(-time.Hour).Truncate(time.Second)
	var written []*kgo.Record
	for batch := range 60 {
		var records []*kgo.Record
		size, count := 20, 1+random.IntN(30)
		if batch%10 == 5 {
			size, count = 700_000, 3
		}
		for range count {
			records = append(records, &kgo.Record{
				Topic: "orders", Partition: int32(random.IntN(5) % 3), Key: fmt.Append(nil, random.IntN(7)), Value: make([]byte, size),
				Timestamp: began.Add(time.Duration(len(written)+len(records)) * time.Second),
			})
		}
		testkit.Must(t, clients[batch%3%2].ProduceSync(t.Context(), records...).FirstErr())
		written = append(written, records...)
	}
	from := began.Add(200 * time.Second)
	for query, keep := range map[string]func(*kgo.Record) bool{
		"from=newest":             nil,
		"from=oldest":             nil,
		"from=newest&key=3":       func(r *kgo.Record) bool { return string(r.Key) == "3" },
		"from=oldest&key=3":       func(r *kgo.Record) bool { return string(r.Key) == "3" },
		"from=newest&key=none":    func(*kgo.Record) bool { return false },
		"from=newest&partition=1": func(r *kgo.Record) bool { return r.Partition == 1 },
		"from=offset&at=77":       func(r *kgo.Record) bool { return r.Offset >= 77 },
		fmt.Sprint("from=time&at=", from.UnixMilli()): func(r *kgo.Record) bool { return !r.Timestamp.Before(from) },
	} {
		var want []string
		for _, r := range written {
			if keep == nil || keep(r) {
				want = append(want, fmt.Sprintf("%d:%d", r.Partition, r.Offset))
			}
		}
		if strings.Contains(query, "newest") {
			slices.Reverse(want)
		}
		if got := b.pages("topic=orders&" + query); !slices.Equal(got, want) {
			t.Errorf("%s:\n%v\nwant\n%v", query, got, want)
		}
	}
}

// A page stops at its read limit, even for records that are small on disk. The next pages have the rest.
func TestLargeRecordsSpendTheBudget(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	value := bytes.Repeat([]byte("0123456789"), 1_000_000)
	var want []string
	for i := range 9 {
		testkit.Must(t, b.kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: value}).FirstErr())
		want = slices.Insert(want, 0, fmt.Sprint("0:", i))
	}
	var first console.Messages
	if b.get("messages?topic=orders", &first); !first.Stopped || len(first.Messages) == 0 || len(first.Messages[0].Value.Text) > 1000 {
		t.Errorf("stopped %v after %d records", first.Stopped, len(first.Messages))
	}
	if got := b.pages("topic=orders"); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	const one = "?topic=orders&partition=0&offset=3"
	if got := b.send("GET", "/console/message"+one, ""); len(got.body) > 200_000 || !strings.Contains(got.body, "the beginning of 9.5 MiB") {
		t.Errorf("a page of %d bytes", len(got.body))
	}
	if got := b.send("GET", "/v1/console/value"+one, ""); got.body != string(value) || got.header.Get("Content-Disposition") != "attachment; filename=orders-0-3.bin" {
		t.Errorf("%d bytes, %v", len(got.body), got.header)
	}
}

func TestTransactionsAndTheirMarkers(t *testing.T) {
	t.Parallel()
	b := start(t, "transaction.state.log.num.partitions", "1")
	b.createTopic("orders", 1)
	cl := b.client(kgo.TransactionalID("shop"))
	for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		testkit.Must(t, cl.BeginTransaction())
		testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
		testkit.Must(t, cl.EndTransaction(t.Context(), commit))
	}
	testkit.Must(t, cl.BeginTransaction()) // it stays open, and begins when the marker before it is written
	testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	for query, want := range map[string]string{"": "[0:6 0:4 0:2 0:0]", "&committed=true": "[0:4 0:0]", "&committed=true&from=oldest": "[0:0 0:4]"} {
		if got := fmt.Sprint(b.pages("topic=orders" + query)); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	b.expect("a marker", b.send("GET", "/console/message?topic=orders&partition=0&offset=1", ""), http.StatusNotFound, "no record at offset 1")
}

// No page contains markup that a client wrote, and invalid parameters get a specific error.
func TestPagesKeepTextAsText(t *testing.T) {
	t.Parallel()
	const markup = `"'><blink>&`
	b := start(t)
	b.fill("orders", markup, markup, markup)
	good := map[string]string{"topic": "orders", "group": markup, "queue": markup, "partition": "0", "offset": "1"}
	b.register(markup, object{"schema": fmt.Sprintf(`{"type":"fixed","name":"F","size":1,"doc":%q}`, markup)})
	good["subject"] = markup
	check := func(path string) reply {
		got := b.send("GET", path, "")
		if strings.Contains(got.body, "<blink") || got.status >= http.StatusInternalServerError || !strings.Contains(got.body, "</html>") {
			t.Errorf("%s: %d %s", path, got.status, got.body)
		}
		return got
	}
	for prefix, routes := range map[string][]console.Route{"/console/": console.Views(), "/console/do/": console.Actions()} {
		for _, r := range routes {
			path := prefix + r.Name + required(r.Fields, good)
			got := check(path)
			if slices.Contains([]string{"messages", "message", "groups", "group", "queues", "queue", "peek", "find"}, r.Name) {
				b.expect(path, got, http.StatusOK, "&lt;blink&gt;")
			}
			for _, f := range r.Fields {
				for _, wrong := range []string{markup, "-1", "99999999999999999999", "..", "\xff\x00"} {
					check(strings.Replace(path, "?", "?"+f.Name+"="+url.QueryEscape(wrong)+"&", 1))
				}
			}
		}
	}
}

func TestEveryFieldOfTheRecordBrowserApplies(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("t", 1)
	for _, r := range [][2]string{
		{`{"user": {"id": 9007199254740993, "name": "Zo\u00eb"}, "a.b": null}`, "trace=a=b"},
		{`{"user": {"id": 9007199254740992}, "items": [{"sku": "7"}]}`, "trace=c"},
		{`user`, ""},
	} {
		b.expect("produce", b.try("produce", "topic", "t", "value", r[0], "headers", r[1]), http.StatusOK, "")
	}
	for query, want := range map[string]string{
		"from=newest&at=1": "0:1 0:2", "from=oldest&at=2": "0:2", "at=2001-01-01": "0:0 0:1 0:2", "at=2999-01-01": "",
		"header=trace": "0:1 0:0", "header=trace=a=b": "0:0", "header=trace=": "", "header=trace=c&field=user": "0:1",
		"field=user.id=9007199254740993": "0:0", "field=$.user.name=Zo%C3%AB": "0:0", "field=items[0].sku=7": "0:1",
		"field=a.b=null": "0:0", "field=a.b=": "", "field=items.1": "", "field=items.-1": "",
	} {
		if got := strings.Join(b.pages("topic=t&"+query), " "); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	for _, query := range []string{"at=soon", "at=-1", "header==a", "field=a!=1", "field=" + strings.Repeat("a.", 20)} {
		b.expect(query, b.send("GET", "/v1/console/messages?topic=t&"+query, ""), http.StatusBadRequest, "")
	}
	b.expect("the form", b.send("GET", "/console/messages?topic=t&at=1", ""), http.StatusOK, `"offset" selected`)
}
