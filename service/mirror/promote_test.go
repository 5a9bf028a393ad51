package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const readOnly = "POLICY_VIOLATION"

func TestPromotionWaitsForSourceAndThenWatchesIt(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createTopic("orders", 2, nil)
	src.produce("orders", "a")
	b.create(src.address, 1)
	failsWith(t, b.tryProduce("orders", "early"), readOnly)
	txn := src.begin("orders", "b")
	b.do(api.MirrorPromote, all)
	b.awaitWaiting("A transaction is open in partition orders-0")
	testkit.Must(t, equal(b.do(api.MirrorCancel, all).Mirror.State, api.MirrorCopying))
	b.refuses(api.MirrorCancel, all, "no waiting promotion")

	b.do(api.MirrorPromote, all)
	moved := make(chan error, 1)
	go func() { moved <- b.tryProduce("orders", "moved") }() // it retries until the promotion
	src.createTopic("late", 1, nil)
	src.produce("late", "l")
	src.commit("app", "orders", 1)
	testkit.Must(t, txn.EndTransaction(t.Context(), kgo.TryCommit))
	m := b.awaitState(api.MirrorPromoted)
	if m.Promoted != 3 || m.Topics[1].Details[0].PromotedOffset != 3 || m.WatchedUntil.IsZero() {
		t.Errorf("%+v", *m)
	}
	testkit.Must(t, equal(b.committed("app", "orders"), 1))
	testkit.Must(t, <-moved)
	b.reads("orders", "0:a", "1:b", "3:moved")
	b.reads("late", "0:l")

	src.commit("app", "orders", 3) // consumers may move after the producers
	b.awaitCommitted("app", "orders", 3)
	src.produce("orders", "forgotten")
	src.commit("app", "orders", 4)
	m = b.awaitRound()
	testkit.Must(t, equal(fmt.Sprint(m.Stray, m.Topics[1].Details[0].Stray), "1 &{3 4}"))
	testkit.Must(t, equal(b.committed("app", "orders"), 3))

	b.do(api.MirrorDelete, all)
	if _, err := b.api.Mirror(t.Context(), name, false); !api.HasStatus(err, http.StatusNotFound) {
		t.Errorf("the deleted mirror: %v", err)
	}
	b.produce("orders", "c")
}

func TestPromotionOfSomeTopics(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "invoices", "orders")), startBroker(t)
	src.produce("orders", "a")
	b.create(src.address, 2)
	b.refuses(api.MirrorPromote, api.MirrorChange{Topics: "order"}, "no topic of mirror old matches")
	b.refuses(api.MirrorPause, api.MirrorChange{Topics: "orders"}, "accepts no --topics")
	b.do(api.MirrorPromote, api.MirrorChange{Topics: "orders"})
	b.await("the promotion", func(m *api.Mirror) bool { return m.Promoted == 1 && m.State == api.MirrorCopying })
	b.produce("orders", "b")
	failsWith(t, b.tryProduce("invoices", "early"), readOnly)
	b.refuses(api.MirrorReset, api.MirrorChange{Topics: ".*", Force: true}, "topic orders is promoted")
	b.refuses(api.MirrorDelete, all, "--delete-topics")
	testkit.Must(t, equal(fmt.Sprint(b.do(api.MirrorDelete, api.MirrorChange{DeleteTopics: true}).Topics), "[invoices]"))
	topics, err := b.admin.ListTopics(t.Context())
	testkit.Must(t, err)
	testkit.Must(t, equal(fmt.Sprint(topics.Names()), "[orders]"))
}

func TestFailoverAbortsTransactionsWithoutSource(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createTopic("orders", 2, nil)
	src.produce("orders", "a")
	b.create(src.address, 1)
	src.begin("orders", "open")
	b.await("the record", func(m *api.Mirror) bool { return m.Topics[0].Details[0].End == 2 })
	src.stop()
	b.await("the error", func(m *api.Mirror) bool { return strings.Contains(m.Error, src.address) })
	b.refuses(api.MirrorReset, api.MirrorChange{Topics: "orders"}, "nothing was deleted")
	for _, dryRun := range []bool{true, false} {
		r := b.do(api.MirrorFailover, api.MirrorChange{DryRun: dryRun})
		if len(r.Aborted) != 1 || r.Aborted[0].FirstOffset != 1 || len(r.Incomplete) > 0 ||
			r.Mirror.CompleteUpTo.IsZero() || (dryRun && r.Mirror.State != api.MirrorCopying) {
			t.Fatalf("dry run %t: %+v", dryRun, *r)
		}
	}
	b.awaitState(api.MirrorPromoted)
	b.produce("orders", "b")
	b.reads("orders", "0:a", "3:b")
}

func TestReversalCopiesNothingAgain(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 2, nil)
	first.produce("orders", "a")
	first.commit("app", "orders", 1)
	second.create(first.address, 1)
	topicID := func() string {
		topics, err := first.admin.ListTopics(t.Context(), "orders")
		testkit.Must(t, err)
		return topics["orders"].ID.String()
	}
	id := topicID()

	txn := first.begin("orders", "b")
	second.do(api.MirrorReverse, all)
	failsWith(t, first.tryProduce("orders", "closed"), readOnly)
	second.awaitWaiting("The source has not closed partition orders-0")
	first.refuses(api.MirrorPromote, all, "waits for a reversal")
	testkit.Must(t, txn.EndTransaction(t.Context(), kgo.TryCommit))
	second.awaitState(api.MirrorPromoted)
	second.produce("orders", "c")
	second.commit("app", "orders", 4)
	first.awaitCommitted("app", "orders", 4)
	testkit.Must(t, equal(second.awaitRound().Stray, 0))
	second.refuses(api.MirrorReverse, all, "in the other cluster")

	first.do(api.MirrorReverse, all)
	first.awaitState(api.MirrorPromoted)
	first.produce("orders", "d")
	failsWith(t, second.tryProduce("orders", "closed"), readOnly)
	for _, b := range []*broker{first, second} {
		b.reads("orders", "0:a", "1:b", "3:c", "4:d")
	}
	testkit.Must(t, equal(topicID(), id))
}

func TestCancelledReversalOpensSource(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	second.create(first.address, 1)
	txn := first.begin("orders", "a")
	second.do(api.MirrorReverse, all)
	second.awaitWaiting("The source has not closed")
	second.do(api.MirrorCancel, all)
	second.awaitRound()
	testkit.Must(t, txn.EndTransaction(t.Context(), kgo.TryCommit))
	first.reads("orders", "0:a")
	first.produce("orders", "b")
	second.reads("orders", "0:a", "2:b")
}

func TestReversalLeavesOtherMirrorAlone(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	second.createTopic("invoices", 1, nil)
	first.create(second.address, 1, config.MirrorTopicsInclude, "invoices")
	second.create(first.address, 1, config.MirrorTopicsInclude, "orders")
	first.begin("orders", "a") // keeps the reversal waiting
	second.refuses(api.MirrorReverse, all, "is copying other topics")
	second.refuses(api.MirrorReverse, api.MirrorChange{Name: name}, "--name")
	second.do(api.MirrorReverse, api.MirrorChange{Name: "back"})
	second.do(api.MirrorReverse, all) // the command can be repeated
	second.do(api.MirrorCancel, all)
	testkit.Must(t, equal(first.status().State, api.MirrorCopying))
	failsWith(t, first.tryProduce("invoices", "early"), readOnly)
}

func TestRuleM13ReversalAfterFailoverKeepsOtherRecords(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	for _, topic := range []string{"diverged", "same"} {
		first.createTopic(topic, 1, nil)
		first.produce(topic, "a")
	}
	second.create(first.address, 2)
	second.do(api.MirrorFailover, trial)
	second.awaitState(api.MirrorPromoted)
	first.produce("diverged", "lost")
	second.produce("diverged", "b", "c")
	second.produce("same", "b")
	second.await("the stray record", func(m *api.Mirror) bool { return m.Stray == 1 })

	second.do(api.MirrorReverse, all)
	second.awaitState(api.MirrorPromoted)
	first.reads("same", "0:a", "1:b")
	m := first.awaitRound()
	if m.Stopped != 1 || !strings.Contains(m.Topics[0].Reason, "partition 0 (offsets 1 to 1)") {
		t.Fatalf("%+v", *m)
	}
	first.reads("diverged", "0:a", "1:lost")
	first.do(api.MirrorReset, api.MirrorChange{Topics: "diverged"})
	first.awaitCopied(2)
	first.reads("diverged", "0:a", "1:b", "2:c")
}
