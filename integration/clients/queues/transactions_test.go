package queues

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestKafkaTransactions: the consumers of a queue get a record of a transaction after its commit, and never if it was aborted.
func TestKafkaTransactions(t *testing.T) {
	t.Parallel()
	cl := kafka(t, kgo.TransactionalID(unique(t)))
	c := connect(t)
	q := c.queue(nil)
	for i, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
		body := "aborted"
		if commit {
			body = "committed"
		}
		testkit.Must(t, cl.BeginTransaction())
		testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: q, Value: []byte(body)}).FirstErr())
		if i == 0 {
			if d, ok, err := c.Get(q, true); ok || err != nil {
				t.Fatalf("got %q of an open transaction, %v", d.Body, err)
			}
		}
		testkit.Must(t, cl.EndTransaction(t.Context(), commit))
	}
	c.publish("", q, bodies("plain")...)
	deliveries, err := c.Consume(q, "", true, false, false, false, nil)
	testkit.Must(t, err)
	for _, want := range []string{"committed", "plain"} {
		if d := next(t, want, deliveries); string(d.Body) != want {
			t.Fatalf("got %q, want %q", d.Body, want)
		}
	}
}
