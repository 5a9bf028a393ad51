package stored

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These constants describe the data in the archives. None of the data expires, however old an archive is.
const (
	orders     = "orders"     // three partitions of several segments each
	balances   = "balances"   // compacted
	payments   = "payments"   // written in transactions
	quick      = "quick"      // flush.policy=replicated
	partitions = 3            // the number of partitions of the topic orders
	perPart    = 600          // the number of records in each of these partitions
	accounts   = 10           // the number of keys in balances
	updates    = 40           // the number of records per key
	group      = "readers"    // has committed the offset 100 + p in partition p of the topic orders
	client     = "bulk"       // a client ID that has a quota
	quota      = 123456789.0  // the producer_byte_rate of that client
	maxMessage = "2000000"    // max.message.bytes of the topic orders
	txID       = "accounting" // transactional id
)

// order returns the value of a record in the topic orders. The value compresses well, which keeps the archives small.
func order(p int32, i int) string {
	return fmt.Sprintf("order %d of partition %d %s", i, p, strings.Repeat(".", 5000))
}

func newClient(brokers []string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// fill writes everything that verify expects.
func fill(ctx context.Context, brokers []string) error {
	cl, err := newClient(brokers)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := create(ctx, kadm.NewClient(cl)); err != nil {
		return err
	}
	var records []*kgo.Record
	for i := range perPart {
		for p := range int32(partitions) {
			records = append(records, &kgo.Record{
				Topic: orders, Partition: p, Value: []byte(order(p, i)), Headers: []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}},
			})
		}
	}
	for i := range updates {
		for a := range accounts {
			records = append(records, &kgo.Record{Topic: balances, Key: fmt.Append(nil, "account ", a), Value: fmt.Append(nil, i)})
		}
	}
	for i := range 100 {
		records = append(records, &kgo.Record{Topic: quick, Value: fmt.Append(nil, i)})
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	offsets := kadm.Offsets{}
	for p := range int32(partitions) {
		offsets.AddOffset(orders, p, 100+int64(p), -1)
	}
	return errors.Join(kadm.NewClient(cl).CommitAllOffsets(ctx, group, offsets), pay(ctx, brokers, payments, txID))
}

func create(ctx context.Context, adm *kadm.Client) error {
	ever, small := "-1", "1048576"
	for name, t := range map[string]struct {
		partitions int32
		configs    map[string]*string
	}{
		orders:   {partitions, map[string]*string{"retention.ms": &ever, "segment.bytes": &small, "max.message.bytes": new(maxMessage)}},
		balances: {1, map[string]*string{"cleanup.policy": new("compact"), "segment.bytes": &small}},
		payments: {1, map[string]*string{"retention.ms": &ever}},
		quick:    {1, map[string]*string{"retention.ms": &ever, "flush.policy": new("replicated")}},
	} {
		if _, err := adm.CreateTopic(ctx, t.partitions, 3, t.configs, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	answers, err := adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new(client)}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: quota}},
	}})
	if err != nil {
		return err
	}
	return answers[0].Err
}

// pay writes a committed, an aborted, another committed and an open transaction of 20 records each.
func pay(ctx context.Context, brokers []string, topic, id string) error {
	cl, err := newClient(brokers, kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic))
	if err != nil {
		return err
	}
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		if err := errors.Join(cl.BeginTransaction(), transfer(ctx, cl, i), cl.EndTransaction(ctx, end)); err != nil {
			return err
		}
	}
	if err := errors.Join(cl.BeginTransaction(), transfer(ctx, cl, 3)); err != nil {
		return err
	}
	// The transaction must stay open, so the client is not closed.
	return nil
}

func transfer(ctx context.Context, cl *kgo.Client, transaction int) error {
	var records []*kgo.Record
	for i := range 20 {
		records = append(records, &kgo.Record{Value: fmt.Appendf(nil, "%d.%d", transaction, i)})
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// verify returns an error for every difference from what fill wrote.
func verify(ctx context.Context, brokers []string) error {
	cl, err := newClient(brokers)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	var errs []error
	wrong := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	for p := range int32(partitions) {
		got, err := read(ctx, brokers, orders, p, count(perPart))
		if err != nil {
			return err
		}
		for i, r := range got {
			if string(r.Value) != order(p, i) || r.Offset != int64(i) || len(r.Headers) != 1 || string(r.Headers[0].Value) != fmt.Sprint(i) {
				wrong("%s/%d: record %d is at offset %d: %.40q", orders, p, i, r.Offset, r.Value)
			}
		}
	}
	last := map[string]string{}
	got, err := read(ctx, brokers, balances, 0, upTo(accounts*updates-1))
	if err != nil {
		return err
	}
	for _, r := range got {
		last[string(r.Key)] = string(r.Value)
	}
	for a := range accounts {
		if key := fmt.Sprint("account ", a); last[key] != fmt.Sprint(updates-1) {
			wrong("%s: %s has %q", balances, key, last[key])
		}
	}
	if got, err = read(ctx, brokers, quick, 0, count(100)); err != nil {
		return err
	}
	for i, r := range got {
		if string(r.Value) != fmt.Sprint(i) {
			wrong("%s: record %d is %q", quick, i, r.Value)
		}
	}
	errs = append(errs, verifyPayments(ctx, brokers, payments))

	committed, err := adm.FetchOffsetsForTopics(ctx, group, orders)
	if err != nil {
		return err
	}
	for p := range int32(partitions) {
		if o, ok := committed.Lookup(orders, p); !ok || o.At != 100+int64(p) {
			wrong("group %s: partition %d is at %+v", group, p, o)
		}
	}
	configs, err := adm.DescribeTopicConfigs(ctx, orders)
	if err != nil {
		return err
	}
	for _, c := range configs[0].Configs {
		if c.Key == "max.message.bytes" && c.MaybeValue() != maxMessage {
			wrong("%s of %s is %s", c.Key, orders, c.MaybeValue())
		}
	}
	quotas, err := adm.DescribeClientQuotas(ctx, true, []kadm.DescribeClientQuotaComponent{{Type: "client-id", MatchName: new(client), MatchType: kmsg.QuotasMatchTypeExact}})
	if err != nil {
		return err
	}
	if len(quotas) != 1 || len(quotas[0].Values) != 1 || quotas[0].Values[0].Value != quota {
		wrong("quotas: %+v", quotas)
	}
	// New records must continue at the offset after the stored ones.
	r := &kgo.Record{Topic: orders, Partition: 0, Value: []byte("new")}
	if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
		return err
	}
	if r.Offset != perPart {
		wrong("%s/0: the next record is at offset %d", orders, r.Offset)
	}
	return errors.Join(errs...)
}

// verifyPayments returns an error unless a topic begins with the two transactions that pay has committed.
func verifyPayments(ctx context.Context, brokers []string, topic string) error {
	got, err := read(ctx, brokers, topic, 0, count(40))
	for i, r := range got {
		if want := fmt.Sprintf("%d.%d", i/20*2, i%20); string(r.Value) != want {
			return fmt.Errorf("%s: record %d is %q, want %q", topic, i, r.Value, want)
		}
	}
	return err
}

// enough reports whether the records that have been read are all that the reader expects.
type enough func([]*kgo.Record) bool

// count expects exactly n records.
func count(n int) enough {
	return func(all []*kgo.Record) bool { return len(all) == n }
}

// upTo expects records up to an offset. It is for a compacted partition, whose number of records is unknown.
func upTo(last int64) enough {
	return func(all []*kgo.Record) bool { return len(all) > 0 && all[len(all)-1].Offset == last }
}

// read returns the committed records at the start of a partition. It waits for the partition to elect a leader.
func read(ctx context.Context, brokers []string, topic string, p int32, done enough) ([]*kgo.Record, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 3*time.Minute, fmt.Errorf("%s/%d: the records do not come", topic, p))
	defer cancel()
	cl, err := newClient(brokers, kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {p: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	var all []*kgo.Record
	for !done(all) {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		all = append(all, fetches.Records()...)
	}
	return all, nil
}
