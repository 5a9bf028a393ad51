package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// txnGenerations configures franz-go's transactions with and without KIP-890.
var txnGenerations = map[string][]kgo.Opt{
	"with KIP-890":   nil,
	"before KIP-890": {kgo.MaxVersions(kversion.V3_6_0())},
}

// committed reads n records from topics with read_committed, and then checks for more.
func committed(t *testing.T, addr string, n int, topics ...string) []string {
	t.Helper()
	cl := groupClient(t, addr, kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	var got []string
	for deadline := time.Now().Add(time.Minute); ; {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		fs := cl.PollFetches(ctx)
		cancel()
		before := len(got)
		fs.EachRecord(func(r *kgo.Record) { got = append(got, r.Topic+":"+string(r.Value)) })
		if len(got) >= n && len(got) == before {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d records: %v", len(got), n, got)
		}
	}
	slices.Sort(got)
	return got
}

// Transactions of franz-go over two topics: what was committed is read, what was aborted is not.
func TestFranzTransactions(t *testing.T) {
	t.Parallel()
	for name, opts := range txnGenerations {
		t.Run(name, func(t *testing.T) {
			addr := groupBroker(t, nil)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			adm := adminOf(groupClient(t, addr))
			if _, err := adm.CreateTopics(ctx, 3, 1, nil, "a", "b"); err != nil {
				t.Fatal(err)
			}
			cl := groupClient(t, addr, append(slices.Clone(opts), kgo.TransactionalID("orders"))...)
			var want []string
			for i := range 20 {
				if err := cl.BeginTransaction(); err != nil {
					t.Fatal(err)
				}
				commit := kgo.TransactionEndTry(i%3 != 0)
				for j := range 5 {
					for _, topic := range []string{"a", "b"} {
						v := fmt.Sprintf("%d-%d", i, j)
						cl.Produce(ctx, &kgo.Record{Topic: topic, Value: []byte(v)}, func(_ *kgo.Record, err error) {
							if err != nil {
								t.Error(err)
							}
						})
						if commit {
							want = append(want, topic+":"+v)
						}
					}
				}
				if err := cl.Flush(ctx); err != nil {
					t.Fatal(err)
				}
				if err := cl.EndTransaction(ctx, commit); err != nil {
					t.Fatalf("transaction %d: %v", i, err)
				}
			}
			slices.Sort(want)
			if got := committed(t, addr, len(want), "a", "b"); !slices.Equal(got, want) {
				t.Fatalf("%d records, want %d:\n%v\n%v", len(got), len(want), got, want)
			}
			described, err := adm.DescribeTransactions(ctx, "orders")
			if err != nil {
				t.Fatal(err)
			}
			// The epoch tells the two kinds of clients apart: one for each transaction, or none.
			if epoch := described["orders"].ProducerEpoch; (opts == nil) != (epoch >= 20) {
				t.Errorf("after 20 transactions: %+v", described["orders"])
			}
		})
	}
}

// A second producer with the same transactional id aborts the first one's transaction and fences it.
func TestFranzFencing(t *testing.T) {
	t.Parallel()
	for name, opts := range txnGenerations {
		t.Run(name, func(t *testing.T) {
			addr := groupBroker(t, nil)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			if _, err := adminOf(groupClient(t, addr)).CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
				t.Fatal(err)
			}
			begin := func(v string) *kgo.Client {
				cl := groupClient(t, addr, append(slices.Clone(opts), kgo.TransactionalID("orders"), kgo.DefaultProduceTopic("t"))...)
				if err := cl.BeginTransaction(); err != nil {
					t.Fatal(err)
				}
				if err := cl.ProduceSync(ctx, kgo.StringRecord(v)).FirstErr(); err != nil {
					t.Fatal(err)
				}
				return cl
			}
			old := begin("old")
			young := begin("young")
			if err := old.EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) && !errors.Is(err, kerr.InvalidProducerEpoch) {
				t.Errorf("commit of the one that was fenced: %v", err)
			}
			if err := young.EndTransaction(ctx, kgo.TryCommit); err != nil {
				t.Fatal(err)
			}
			if got := committed(t, addr, 1, "t"); !slices.Equal(got, []string{"t:young"}) {
				t.Fatalf("%v", got)
			}
		})
	}
}

// An abandoned transaction is aborted at its timeout, and consumers continue.
func TestTransactionTimesOut(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, map[string]string{"transaction.abort.timed.out.transaction.cleanup.interval.ms": "100"})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	adm := adminOf(groupClient(t, addr))
	if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	var cl *kgo.Client
	for timeout := 300 * time.Millisecond; ; timeout *= 4 { // on a slow machine it may be over before the record is written
		cl = groupClient(t, addr, kgo.TransactionalID("gone"), kgo.DefaultProduceTopic("t"), kgo.TransactionTimeout(timeout))
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		err := cl.ProduceSync(ctx, kgo.StringRecord("lost")).FirstErr()
		if err == nil {
			break
		}
		if timeout > 10*time.Second {
			t.Fatal(err)
		}
	}
	if err := groupClient(t, addr, kgo.DefaultProduceTopic("t")).ProduceSync(ctx, kgo.StringRecord("plain")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := committed(t, addr, 1, "t"); !slices.Equal(got, []string{"t:plain"}) {
		t.Fatalf("%v", got)
	}
	testkit.UntilOK(t, "the expected state", func() error { // the coordinator notes it after the markers
		described, err := adm.DescribeTransactions(ctx, "gone")
		if err == nil && described["gone"].State != "CompleteAbort" {
			err = fmt.Errorf("%+v", described)
		}
		return err
	})
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err == nil {
		t.Error("a commit after the timeout")
	}
}

// In a consume-transform-produce loop, each record is output once despite aborts, and the group's offsets are committed
// with it.
func TestGroupTransactSession(t *testing.T) {
	t.Parallel()
	for name, opts := range txnGenerations {
		t.Run(name, func(t *testing.T) {
			addr := groupBroker(t, nil)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			adm := adminOf(groupClient(t, addr))
			if _, err := adm.CreateTopics(ctx, 2, 1, nil, "in", "out"); err != nil {
				t.Fatal(err)
			}
			const records = 200
			in := groupClient(t, addr, kgo.DefaultProduceTopic("in"))
			want := map[string]bool{}
			for i := range records {
				in.Produce(ctx, kgo.StringRecord(strconv.Itoa(i)), func(_ *kgo.Record, err error) {
					if err != nil {
						t.Error(err)
					}
				})
				want["out:"+strconv.Itoa(i)] = true
			}
			if err := in.Flush(ctx); err != nil {
				t.Fatal(err)
			}
			s, err := kgo.NewGroupTransactSession(append(slices.Clone(opts),
				kgo.SeedBrokers(addr), kgo.TransactionalID("stage"), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in"),
				kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DefaultProduceTopic("out"),
				kgo.RetryTimeout(time.Minute))...)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			for done, round := 0, 0; done < records; round++ {
				fs := s.PollRecords(ctx, 30)
				if err := fs.Err(); err != nil {
					t.Fatal(err)
				}
				if err := s.Begin(); err != nil {
					t.Fatal(err)
				}
				fs.EachRecord(func(r *kgo.Record) {
					s.Produce(ctx, kgo.StringRecord(string(r.Value)), func(_ *kgo.Record, err error) {
						if err != nil && !errors.Is(err, kgo.ErrAborting) {
							t.Error(err)
						}
					})
				})
				did, err := s.End(ctx, kgo.TransactionEndTry(round%3 != 1))
				if err != nil {
					t.Fatal(err)
				}
				if did {
					done += fs.NumRecords()
				} else if round%3 != 1 {
					t.Error("a commit was not carried out")
				}
			}
			if got := committed(t, addr, records, "out"); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("%d records of %d: %v", len(got), records, got)
			}
			testkit.UntilOK(t, "the expected state", func() error {
				lag, err := adm.Lag(ctx, "g")
				if err != nil {
					return err
				}
				if n := lag["g"].Lag.Total(); n != 0 {
					return fmt.Errorf("lag %d", n)
				}
				return nil
			})
		})
	}
}

// Sarama adds its partitions and offsets itself, in the old way.
func TestSaramaTransactions(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	adm := adminOf(groupClient(t, addr))
	if _, err := adm.CreateTopics(ctx, 2, 1, nil, "a"); err != nil {
		t.Fatal(err)
	}
	c := sarama.NewConfig()
	c.Version = sarama.V3_6_0_0
	c.Producer.Return.Successes, c.Producer.RequiredAcks, c.Producer.Idempotent = true, sarama.WaitForAll, true
	c.Producer.Transaction.ID, c.Net.MaxOpenRequests = "sarama", 1
	p, err := sarama.NewSyncProducer([]string{addr}, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	var want []string
	for i := range 6 {
		if err := p.BeginTxn(); err != nil {
			t.Fatal(err)
		}
		for j := range 4 {
			v := fmt.Sprintf("%d-%d", i, j)
			if _, _, err := p.SendMessage(&sarama.ProducerMessage{Topic: "a", Value: sarama.StringEncoder(v)}); err != nil {
				t.Fatal(err)
			}
			if i%2 == 0 {
				want = append(want, "a:"+v)
			}
		}
		offset := &sarama.PartitionOffsetMetadata{Partition: 0, Offset: int64(i)}
		if err := p.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{"a": {offset}}, "g"); err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			err = p.CommitTxn()
		} else {
			err = p.AbortTxn()
		}
		if err != nil {
			t.Fatalf("transaction %d: %v", i, err)
		}
	}
	slices.Sort(want)
	if got := committed(t, addr, len(want), "a"); !slices.Equal(got, want) {
		t.Fatalf("%v, want %v", got, want)
	}
	testkit.UntilOK(t, "the expected state", func() error {
		offsets, err := adm.FetchOffsets(ctx, "g")
		if err != nil {
			return err
		}
		if o, ok := offsets.Lookup("a", 0); !ok || o.At != 4 {
			return fmt.Errorf("%+v: the last that was committed is 4", o)
		}
		return nil
	})
}

// The admin APIs can find and abort a hanging transaction.
func TestAbortByAdministration(t *testing.T) {
	t.Parallel()
	addr := groupBroker(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	admin := groupClient(t, addr)
	adm := adminOf(admin)
	if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	cl := groupClient(t, addr, kgo.TransactionalID("hangs"), kgo.DefaultProduceTopic("t"))
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := cl.ProduceSync(ctx, kgo.StringRecord("v")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	listed, err := adm.ListTransactions(ctx, nil, []string{"Ongoing"})
	if err != nil || len(listed) != 1 {
		t.Fatalf("%+v, %v", listed, err)
	}
	set := kadm.TopicsSet{}
	set.Add("t", 0)
	producers, err := adm.DescribeProducers(ctx, set)
	if err != nil {
		t.Fatal(err)
	}
	found := producers["t"].Partitions[0].ActiveProducers.Sorted()
	if len(found) != 1 || found[0].CurrentTxnStartOffset != 0 {
		t.Fatalf("%+v", found)
	}
	written, err := adm.WriteTxnMarkers(ctx, kadm.TxnMarkers{
		ProducerID: found[0].ProducerID, ProducerEpoch: found[0].ProducerEpoch, CoordinatorEpoch: found[0].CoordinatorEpoch, Topics: set,
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range written {
		for _, topic := range m.Topics {
			for _, p := range topic.Partitions {
				if p.Err != nil {
					t.Fatal(p.Err)
				}
			}
		}
	}
	if err := groupClient(t, addr, kgo.DefaultProduceTopic("t")).ProduceSync(ctx, kgo.StringRecord("after")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := committed(t, addr, 1, "t"); !slices.Equal(got, []string{"t:after"}) {
		t.Fatalf("%v", got)
	}
	// The coordinator is unaware of the abort. The producer can still end its transaction, which has no effect.
	if err := cl.EndTransaction(ctx, kgo.TryAbort); err != nil {
		t.Errorf("abort: %v", err)
	}
}
