package console_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// With a key index, a search by key lists the same records as a scan, and reads only their batches.
func TestKeyIndexNarrowsTheSearch(t *testing.T) {
	t.Parallel()
	b := start(t, "transaction.state.log.num.partitions", "1")
	b.createTopic("orders", 2)
	cl := b.client(kgo.TransactionalID("shop"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	const others = 3000
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		testkit.Must(t, cl.BeginTransaction())
		testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("rare")}).FirstErr())
		var filler []*kgo.Record
		for i := range others {
			filler = append(filler, &kgo.Record{Topic: "orders", Partition: int32(i % 2), Value: make([]byte, 200)})
		}
		testkit.Must(t, cl.ProduceSync(t.Context(), filler...).FirstErr())
		testkit.Must(t, cl.EndTransaction(t.Context(), end))
	}
	check := func() (scanned int64) {
		for query, want := range map[string]string{
			"key=rare":                "[0:3004 0:1502 0:0]",
			"key=rare&from=oldest":    "[0:0 0:1502 0:3004]",
			"key=rare&committed=true": "[0:3004 0:0]",
			"key=absent":              "[]",
		} {
			if got := fmt.Sprint(b.pages("topic=orders&" + query)); got != want {
				t.Errorf("%s: %s, want %s", query, got, want)
			}
		}
		var page console.Messages
		b.get("messages?topic=orders&key=rare", &page)
		return page.Scanned
	}
	testkit.Until(t, "the last marker is written", func() bool { return b.records("orders") == 3*(others+3) })
	if scanned := check(); scanned < 3*others {
		t.Errorf("without an index, the page scans %d records", scanned)
	}
	_, err := kadm.NewClient(b.kafka).AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: config.KeyIndex, Value: new("true")}}, "orders")
	testkit.Must(t, err)
	if scanned := check(); scanned != 3 {
		t.Errorf("with an index, the page scans %d records", scanned)
	}
}
