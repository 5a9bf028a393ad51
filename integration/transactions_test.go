//go:build integration

package integration

import (
	"os"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestTransactionsUnderKills lets producers do transactions over two partitions and an offset while the brokers of coordinators
// and leaders are killed and frozen: all of a transaction or nothing of it, each record once, and none hangs in the end.
// $BALSA_TRANSACTIONS is how long (20s).
func TestTransactionsUnderKills(t *testing.T) {
	t.Parallel()
	transactUnderKills(t, false)
}

// TestTransactionsIntoAQueueUnderKills does the same with a queue. An AMQP consumer gets every committed record, and no other (rule Q21).
func TestTransactionsIntoAQueueUnderKills(t *testing.T) {
	t.Parallel()
	transactUnderKills(t, true)
}

func transactUnderKills(t *testing.T, queue bool) {
	t.Helper()
	d, err := time.ParseDuration(os.Getenv("BALSA_TRANSACTIONS"))
	if err != nil {
		d = 20 * time.Second
	}
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{"transaction.abort.timed.out.transaction.cleanup.interval.ms=1000"}})
	r, err := c.RunTransactions(deadline(t, d+4*time.Minute), harness.TransactionsOptions{Duration: d, Queue: queue, Logf: t.Logf})
	t.Logf("%+v", r)
	testkit.Must(t, err)
	if r.Kills == 0 || r.Freezes == 0 || r.Committed < 10 || r.Aborted == 0 {
		t.Errorf("too little was tried: %+v", r)
	}
}
