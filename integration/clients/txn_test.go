package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A producer of a library within transactions, as much of it as the tests need.
type txnProducer interface {
	begin() error
	produce(topic string, partition int32, value string) error
	// offsets adds the offset that a consumer of the group goes on from to the transaction.
	offsets(topic string, partition int32, next int64, group string) error
	end(commit bool) error
	close()
}

// txnLibraries make producers with a transactional id. franz-go speaks KIP-890 (it sends no AddPartitionsToTxn), and the
// older protocol when it is told so; sarama and librdkafka speak the older one.
var txnLibraries = map[string]func(t *testing.T, id string) (txnProducer, error){
	"franz-go":     func(t *testing.T, id string) (txnProducer, error) { return newFranzTxn(t, id, "") },
	"franz-go-3.7": func(t *testing.T, id string) (txnProducer, error) { return newFranzTxn(t, id, "v3.7") },
	"franz-go-2.0": func(t *testing.T, id string) (txnProducer, error) { return newFranzTxn(t, id, "v2.0") },
	"sarama":       newSaramaTxn,
}

// values reads a topic with one partition as far as its end, or its last stable offset.
func values(t *testing.T, name string, isolation kgo.IsolationLevel) []string {
	t.Helper()
	var end kadm.ListedOffsets
	ask(t, func(ctx context.Context, a *kadm.Client) (err error) {
		if isolation == kgo.ReadCommitted() {
			end, err = a.ListCommittedOffsets(ctx, name)
		} else {
			end, err = a.ListEndOffsets(ctx, name)
		}
		if err == nil {
			err = end.Error()
		}
		return err
	})
	e, _ := end.Lookup(name, 0)
	cl := client(t, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{name: {0: kgo.NewOffset().AtStart()}}),
		kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(), kgo.FetchMaxWait(250*time.Millisecond))
	out := []string{}
	next, ctx := int64(0), deadline(t, 30*time.Second)
	for next < e.Offset {
		// An aborted transaction at the end is never given to the client: its place is only seen in the position.
		poll, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		fs := cl.PollFetches(poll)
		cancel()
		for _, fe := range fs.Errors() {
			if !errors.Is(fe.Err, context.DeadlineExceeded) {
				t.Fatal(fe.Err)
			}
		}
		fs.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				out = append(out, string(r.Value))
			}
			next = max(next, r.Offset+1)
		})
		if ctx.Err() != nil {
			t.Fatalf("read %s up to %d of %d: %q", name, next, e.Offset, out)
		}
	}
	return out
}

// TestTransactionsOfARecreatedTopic has a producer go on when its topic was deleted and made again, between two transactions
// and within one. The new partition knows neither the producer nor its sequence numbers. franz-go stays with the ID of the topic that
// went, unless it is told to speak an older protocol.
func TestTransactionsOfARecreatedTopic(t *testing.T) {
	for library, newProducer := range txnLibraries {
		if library == "franz-go" || library == "franz-go-3.7" {
			continue
		}
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			name := topic(t, 1)
			p, err := newProducer(t, unique(t))
			testkit.Must(t, err)
			t.Cleanup(p.close)
			transaction := func(within func(), values ...string) error {
				testkit.Must(t, p.begin())
				for _, v := range values {
					testkit.Must(t, p.produce(name, 0, v))
				}
				within()
				return p.end(true)
			}
			testkit.Must(t, transaction(func() {}, "a1", "a2", "a3"))
			recreate(t, name, 1)
			testkit.Must(t, transaction(func() {}, "b1", "b2"))
			sees(t, name, []string{"b1", "b2"})
			if err := transaction(func() { recreate(t, name, 1) }, "c1"); err != nil {
				t.Logf("the transaction whose topic went: %v", err)
				testkit.Must(t, p.end(false))
			}
			testkit.Must(t, transaction(func() {}, "d1", "d2"))
			sees(t, name, []string{"d1", "d2"})
		})
	}
}

func TestTransactions(t *testing.T) {
	for library, newProducer := range txnLibraries {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			in, out, group, id := topic(t, 1), topic(t, 1), unique(t), unique(t)
			fill(t, in, 1, 0, 10)
			p, err := newProducer(t, id)
			testkit.Must(t, err)
			t.Cleanup(p.close)

			// Nothing of a transaction is to be seen before it is committed.
			testkit.Must(t, p.begin())
			testkit.Must(t, p.produce(out, 0, "a1"))
			testkit.Must(t, p.produce(out, 0, "a2"))
			testkit.Must(t, p.offsets(in, 0, 3, group))
			if got := values(t, out, kgo.ReadCommitted()); len(got) != 0 {
				t.Errorf("read_committed sees %q of an open transaction", got)
			}
			if got := committed(t, group, in); len(got) != 0 {
				t.Errorf("offsets of an open transaction: %v", got)
			}
			testkit.Must(t, p.end(true))
			committedOffset(t, group, in, 3)
			sees(t, out, []string{"a1", "a2"})

			// What is aborted is never seen, and its offsets never count.
			testkit.Must(t, p.begin())
			testkit.Must(t, p.produce(out, 0, "b1"))
			testkit.Must(t, p.offsets(in, 0, 7, group))
			testkit.Must(t, p.end(false))
			testkit.Must(t, p.begin())
			testkit.Must(t, p.produce(out, 0, "c1"))
			testkit.Must(t, p.offsets(in, 0, 5, group))
			testkit.Must(t, p.end(true))
			committedOffset(t, group, in, 5)
			sees(t, out, []string{"a1", "a2", "c1"})
			if got, want := values(t, out, kgo.ReadUncommitted()), []string{"a1", "a2", "b1", "c1"}; !slices.Equal(got, want) {
				t.Errorf("read_uncommitted: %q, want %q", got, want)
			}

			// A second producer with the same id ends the first one's transaction and fences it.
			testkit.Must(t, p.begin())
			testkit.Must(t, p.produce(out, 0, "d1"))
			q, err := newProducer(t, id)
			testkit.Must(t, err)
			t.Cleanup(q.close)
			testkit.Must(t, q.begin())
			testkit.Must(t, q.produce(out, 0, "e1"))
			testkit.Must(t, q.end(true))
			err = p.produce(out, 0, "d2")
			if err == nil {
				err = p.end(true)
			}
			if !fenced(err) {
				t.Errorf("the first producer: %v, want that it is fenced", err)
			}
			sees(t, out, []string{"a1", "a2", "c1", "e1"})

			// The administration tools know the transactional id. The older EndTxn is answered before the markers are out.
			a := admin(t)
			eventually(t, "the transaction is over", func() (bool, string) {
				ds, err := a.DescribeTransactions(deadline(t, 30*time.Second), id)
				if err != nil {
					return false, err.Error()
				}
				d, err := ds.On(id, nil)
				if err != nil {
					return false, err.Error()
				}
				return d.State == "CompleteCommit", d.State
			})
		})
	}
}

// sees waits until read_committed readers see the values: EndTxn of the older protocol answers before the markers are
// written.
func sees(t *testing.T, name string, want []string) {
	t.Helper()
	eventually(t, "read_committed sees what was committed", func() (bool, string) {
		got := values(t, name, kgo.ReadCommitted())
		return slices.Equal(got, want), fmt.Sprintf("%q, want %q", got, want)
	})
}

func committedOffset(t *testing.T, group, name string, want int64) {
	t.Helper()
	eventually(t, "the transaction's offset is committed", func() (bool, string) {
		got, ok := committed(t, group, name)[0]
		return ok && got == want, fmt.Sprintf("%d, want %d", got, want)
	})
}

func fenced(err error) bool {
	for _, e := range []error{
		kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidTxnState, kerr.InvalidProducerIDMapping, kerr.TransactionAbortable,
		sarama.ErrProducerFenced, sarama.ErrInvalidProducerEpoch,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return err != nil && (strings.Contains(err.Error(), "fenced") || strings.Contains(err.Error(), "Fenced") || strings.Contains(err.Error(), "old epoch") || strings.Contains(err.Error(), "invalid state"))
}

type franzTxn struct {
	cl  *kgo.Client
	ctx context.Context
	id  string
	max string
}

func newFranzTxn(t *testing.T, id, maxVersion string) (txnProducer, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(brokers(t)...), kgo.AlwaysRetryEOF(), kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionTimeout(30 * time.Second),
	}
	if maxVersion != "" {
		opts = append(opts, kgo.MaxVersions(kversion.FromString(maxVersion)))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if _, _, err := cl.ProducerID(ctx); err != nil {
		cl.Close()
		return nil, err
	}
	return &franzTxn{cl: cl, ctx: t.Context(), id: id, max: maxVersion}, nil
}

func (f *franzTxn) begin() error { return f.cl.BeginTransaction() }

func (f *franzTxn) produce(topic string, partition int32, value string) error {
	ctx, cancel := context.WithTimeout(f.ctx, 20*time.Second)
	defer cancel()
	return f.cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}).FirstErr()
}

func (f *franzTxn) end(commit bool) error {
	ctx, cancel := context.WithTimeout(f.ctx, 20*time.Second)
	defer cancel()
	return f.cl.EndTransaction(ctx, kgo.TransactionEndTry(commit))
}

func (f *franzTxn) close() { f.cl.Close() }

func (f *franzTxn) offsets(topic string, partition int32, next int64, group string) error {
	ctx, cancel := context.WithTimeout(f.ctx, 20*time.Second)
	defer cancel()
	id, epoch, err := f.cl.ProducerID(ctx)
	if err != nil {
		return err
	}
	if f.max != "" { // with KIP-890 the commit itself adds the group
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = f.id, id, epoch, group
		if err := retryConcurrent(ctx, func() (int16, error) {
			resp, err := add.RequestWith(ctx, f.cl)
			if err != nil {
				return 0, err
			}
			return resp.ErrorCode, nil
		}); err != nil {
			return fmt.Errorf("AddOffsetsToTxn: %w", err)
		}
	}
	meta, err := kadm.NewClient(f.cl).ListTopics(ctx, topic)
	if err != nil {
		return err
	}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group, commit.Generation = f.id, id, epoch, group, -1
	ct := kmsg.NewTxnOffsetCommitRequestTopic()
	ct.Topic, ct.TopicID = topic, [16]byte(meta[topic].ID)
	cp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	cp.Partition, cp.Offset = partition, next
	ct.Partitions = append(ct.Partitions, cp)
	commit.Topics = append(commit.Topics, ct)
	if err := retryConcurrent(ctx, func() (int16, error) {
		resp, err := commit.RequestWith(ctx, f.cl)
		if err != nil {
			return 0, err
		}
		return resp.Topics[0].Partitions[0].ErrorCode, nil
	}); err != nil {
		return fmt.Errorf("TxnOffsetCommit: %w", err)
	}
	return nil
}

// retryConcurrent asks again while the end of the transaction before is still under way.
func retryConcurrent(ctx context.Context, ask func() (int16, error)) error {
	for {
		code, err := ask()
		if err != nil {
			return err
		}
		err = kerr.ErrorForCode(code)
		if !errors.Is(err, kerr.ConcurrentTransactions) && !errors.Is(err, kerr.CoordinatorLoadInProgress) && !errors.Is(err, kerr.NotCoordinator) {
			return err
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return err
		}
	}
}

type saramaTxn struct{ p sarama.SyncProducer }

func newSaramaTxn(t *testing.T, id string) (txnProducer, error) {
	cfg := saramaConfig()
	cfg.Producer.Idempotent, cfg.Net.MaxOpenRequests = true, 1
	cfg.Producer.Transaction.ID, cfg.Producer.Transaction.Timeout = id, 30*time.Second
	cfg.Producer.Partitioner = sarama.NewManualPartitioner
	p, err := sarama.NewSyncProducer(brokers(t), cfg)
	if err != nil {
		return nil, err
	}
	return &saramaTxn{p}, nil
}

func (s *saramaTxn) begin() error { return s.p.BeginTxn() }

func (s *saramaTxn) produce(topic string, partition int32, value string) error {
	_, _, err := s.p.SendMessage(&sarama.ProducerMessage{Topic: topic, Partition: partition, Value: sarama.StringEncoder(value)})
	return err
}

func (s *saramaTxn) offsets(topic string, partition int32, next int64, group string) error {
	return s.p.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: partition, Offset: next}}}, group)
}

func (s *saramaTxn) end(commit bool) error {
	if commit {
		return s.p.CommitTxn()
	}
	return s.p.AbortTxn()
}

func (s *saramaTxn) close() { _ = s.p.Close() }
