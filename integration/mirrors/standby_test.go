//go:build integration

package mirrors

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// startStandby starts two clusters of Balsa. The second one has a mirror of the first, named "primary".
func startStandby(t *testing.T, topics ...string) (primary, standby *site) {
	primary, standby = startBalsa(t), startBalsa(t)
	for _, topic := range topics {
		primary.createTopic(t, topic, 2)
		for p := range int32(2) {
			write(t, primary.client, topic, p, "first", 100)
		}
	}
	standby.mirror(t, "primary", "--from", Brokers(primary.Cluster))
	return primary, standby
}

// awaitComplete waits until the mirror has everything that its source has now.
func (s *site) awaitComplete(t *testing.T, mirror string) {
	t.Helper()
	now := time.Now()
	s.awaitStatus(t, mirror, "the mirror is complete", func(m api.Mirror) bool {
		return m.CompleteUpTo.After(now) && m.FirstCopy == 0
	})
}

func TestStandbyTakesOverFromADestroyedPrimary(t *testing.T) {
	t.Parallel()
	primary, standby := startStandby(t, "orders")
	primary.commit(t, "billing", kadm.Offset{Topic: "orders", Partition: 1, At: 60, LeaderEpoch: -1})
	copiedAt := time.Now()
	standby.awaitComplete(t, "primary")
	open := primary.newClient(t, kgo.TransactionalID("shop"))
	testkit.Must(t, open.BeginTransaction())
	openAt := write(t, open, "orders", 0, "open", 5)
	write(t, primary.client, "orders", 0, "behind an open transaction", 5)
	awaitCopy(t, primary, standby, "orders")

	// The standby is down while the primary takes its last writes, so these are lost.
	standby.Close()
	lostAt := time.Now()
	write(t, primary.client, "orders", 1, "lost", 50)
	primary.commit(t, "billing", kadm.Offset{Topic: "orders", Partition: 1, At: 150, LeaderEpoch: -1})
	primary.Close()
	for _, n := range primary.Nodes {
		testkit.Must(t, os.RemoveAll(n.Dir))
	}
	testkit.Must(t, standby.Start(deadline(t)))
	standby.awaitStatus(t, "primary", "the status reports the failure", func(m api.Mirror) bool {
		return m.Error != "" && m.Unheard == 0
	})

	result := decode[api.MirrorResult](t, standby.run(t, "mirror", "failover", "primary", "--yes", "-o", "json"))
	// The time is stored only once a minute, so after a restart it may be earlier than copiedAt.
	if complete := result.Mirror.CompleteUpTo; complete.IsZero() || complete.After(lostAt) {
		t.Errorf("complete up to %v; records of %v were copied, and those of %v were not", complete, copiedAt, lostAt)
	}
	if a := result.Aborted; len(a) != 1 || a[0].Topic != "orders" || a[0].Partition != 0 || a[0].FirstOffset != openAt {
		t.Errorf("the failover reports the aborted transactions %+v, want one at offset %d", a, openAt)
	}
	t.Log(standby.run(t, "mirror", "status", "primary"))

	// The application starts again with the same transactional ID.
	again := standby.newClient(t, kgo.TransactionalID("shop"))
	testkit.Must(t, again.BeginTransaction())
	write(t, again, "orders", 0, "again", 5)
	if first := write(t, again, "orders", 1, "again", 5); first != 100 {
		t.Errorf("partition 1 continues at offset %d, want 100", first)
	}
	testkit.Must(t, again.EndTransaction(deadline(t), kgo.TryCommit))
	eventually(t, "a reader of committed records sees the new transaction, but not the aborted one", func() error {
		logs := standby.read(t, "orders", true)
		aborted := slices.ContainsFunc(logs[0].Data(), func(r Record) bool {
			return strings.HasPrefix(r.Value, "open")
		})
		if aborted || count(logs) != 215 {
			return fmt.Errorf("it sees %d records; aborted ones: %v", count(logs), aborted)
		}
		return nil
	})
	eventually(t, "the group continues before the lost records", func() error {
		offsets, err := standby.offsets(deadline(t), "billing")
		if err == nil && offsets["orders-1"] != `60 ""` {
			err = fmt.Errorf("its offsets are %v", offsets)
		}
		return err
	})
}

// fetchedBytes returns the bytes of batches that the brokers have sent to consumers and mirrors.
func (s *site) fetchedBytes(t *testing.T) (sum float64) {
	t.Helper()
	for _, n := range s.Nodes {
		metrics, err := n.Metrics(deadline(t))
		testkit.Must(t, err)
		sum += metrics["balsa_kafka_fetched_bytes_total"]
	}
	return sum
}

// reverse makes the standby the primary. It returns the name of the mirror that the old primary now has.
func reverse(t *testing.T, primary, standby *site, mirror string) string {
	t.Helper()
	standby.run(t, "mirror", "reverse", mirror, "--wait")
	list := decode[[]api.Mirror](t, primary.run(t, "mirror", "list", "-o", "json"))
	if len(list) != 1 {
		t.Fatalf("the old primary has the mirrors %+v", list)
	}
	return list[0].Name
}

func TestPlannedSwitchAndWayBackCopyNothingAgain(t *testing.T) {
	t.Parallel()
	primary, standby := startStandby(t, "orders")
	const batches, batchBytes = 100, 10_000
	uncompressed := primary.newClient(t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range batches {
		write(t, uncompressed, "orders", 0, strings.Repeat("x", batchBytes), 1)
	}
	standby.awaitComplete(t, "primary")
	if fetched := primary.fetchedBytes(t); fetched < batches*batchBytes {
		t.Fatalf("the metric counts only %v bytes of the first copy", fetched)
	}
	mirror := "primary"
	for round := range int64(2) {
		end := write(t, primary.newClient(t), "orders", 0, "before the switch", 10) + 10
		primary.commit(t, "billing", kadm.Offset{Topic: "orders", At: 10 + round, LeaderEpoch: -1})
		before := standby.fetchedBytes(t)
		mirror = reverse(t, primary, standby, mirror)
		primary, standby = standby, primary
		awaitOffsets(t, standby, primary, "billing")

		if first := write(t, primary.newClient(t), "orders", 0, "after the switch", 10); first != end {
			t.Errorf("switch %d: the new primary continues at offset %d, want %d", round, first, end)
		}
		refused := standby.newClient(t).ProduceSync(deadline(t), &kgo.Record{Topic: "orders"}).FirstErr()
		if !errors.Is(refused, kerr.PolicyViolation) {
			t.Errorf("switch %d: a write to the old primary: got %v, want POLICY_VIOLATION", round, refused)
		}
		primary.commit(t, "billing", kadm.Offset{Topic: "orders", At: 50 + round, LeaderEpoch: -1})
		standby.awaitComplete(t, mirror)
		if fetched := primary.fetchedBytes(t) - before; fetched > batches*batchBytes/10 {
			t.Errorf("switch %d: %v bytes were copied", round, fetched)
		}
		awaitCopy(t, primary, standby, "orders")
		awaitOffsets(t, primary, standby, "billing")
	}
}

// After a failover, only the topics that the old primary has written in the meantime are copied again.
func TestWayBackAfterAFailover(t *testing.T) {
	t.Parallel()
	primary, standby := startStandby(t, "same", "diverged")
	standby.awaitComplete(t, "primary")
	standby.run(t, "mirror", "failover", "primary", "--trial", "--yes") // which leaves the old primary open
	write(t, primary.client, "diverged", 0, "only in the old primary", 5)
	write(t, standby.client, "diverged", 0, "new", 20)
	write(t, standby.client, "same", 0, "new", 20)
	standby.awaitStatus(t, "primary", "the status names the stray records", func(m api.Mirror) bool {
		return m.Stray == 1
	})
	kept := primary.read(t, "diverged", false)

	mirror := reverse(t, primary, standby, "primary")
	awaitCopy(t, standby, primary, "same")
	primary.awaitStatus(t, mirror, "the diverged topic stops", func(m api.Mirror) bool { return m.Stopped > 0 })
	t.Log(primary.run(t, "mirror", "status", mirror))
	if err := Difference(kept, primary.read(t, "diverged", false)); err != nil {
		t.Errorf("the old primary's records have changed: %v", err)
	}
	primary.run(t, "mirror", "reset", mirror, "--topics", "diverged", "--yes")
	awaitCopy(t, standby, primary, "diverged")
}
