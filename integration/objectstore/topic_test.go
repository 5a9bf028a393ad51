//go:build integration

package objectstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	recordBytes = 16 << 10
	keyBytes    = 8
	// perSegment is about the number of records in a segment of the smallest size.
	perSegment = (1 << 20) / recordBytes
)

// topic is a topic with one partition, and what a test has written to it. Record number n has the key n, a value that
// starts with the key, and a timestamp n seconds after topic.began. The timestamps are in the future, because a search
// by time would otherwise find the first transaction marker.
type topic struct {
	c       cluster
	name    string
	began   time.Time
	written []written
	random  *rand.ChaCha8
	plain   *kgo.Client
}

type written struct {
	offset  int64
	aborted bool
}

// entry is a record as a consumer reports it: its offset, its key and the size of its value.
func entry(offset int64, key []byte, size int) string {
	return fmt.Sprintf("%d %s %d", offset, key, size)
}

func key(number int) []byte { return fmt.Appendf(nil, "%0*d", keyBytes, number) }

// tieredTopic creates a tiered topic with three replicas and small segments. The settings are keys and values.
func (c cluster) tieredTopic(name string, settings ...string) *topic {
	c.t.Helper()
	configs := map[string]*string{
		"remote.storage.enable": new("true"), "segment.bytes": new("1048576"),
		"message.timestamp.after.max.ms": new(fmt.Sprint(math.MaxInt64)),
	}
	for pair := range slices.Chunk(settings, 2) {
		configs[pair[0]] = &pair[1]
	}
	testkit.Must(c.t, c.CreateTopic(deadline(c.t), name, 1, 3, configs))
	x := &topic{
		c: c, name: name, began: time.Now().Add(time.Hour).Truncate(time.Second),
		random: rand.NewChaCha8([32]byte{}),
	}
	x.plain = x.producer()
	return x
}

func (x *topic) producer(opts ...kgo.Opt) *kgo.Client {
	cl, err := x.c.Client(append(opts, kgo.DefaultProduceTopic(x.name), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(256<<10))...)
	testkit.Must(x.c.t, err)
	x.c.t.Cleanup(cl.Close)
	return cl
}

func (x *topic) timeOf(number int) time.Time { return x.began.Add(time.Duration(number) * time.Second) }

// write writes records outside of transactions.
func (x *topic) write(count int) { x.writeWith(x.plain, count, false) }

// writeWith writes records with a producer. The argument aborted says how their transaction will end.
func (x *topic) writeWith(producer *kgo.Client, count int, aborted bool) {
	x.c.t.Helper()
	records := make([]*kgo.Record, count)
	for i := range records {
		number := len(x.written) + i
		records[i] = &kgo.Record{Key: key(number), Value: make([]byte, recordBytes), Timestamp: x.timeOf(number)}
		_, _ = x.random.Read(records[i].Value)
		copy(records[i].Value, records[i].Key)
	}
	// An idempotent producer retries a batch that it has sent regardless of the context, until it is closed.
	ctx := deadline(x.c.t)
	defer context.AfterFunc(ctx, producer.Close)()
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		status, _ := x.c.try(deadline(x.c.t), "cluster", "status")
		x.c.t.Fatalf("writing from record %d on: %v\n%s", len(x.written), err, status)
	}
	for _, r := range records {
		x.written = append(x.written, written{r.Offset, aborted})
	}
}

// query says where a consumer starts, and how many records it reads.
type query struct {
	by        string // "start", "offset" or "time"
	at        int64  // the offset, or the time in Unix milliseconds
	committed bool
	count     int
}

// ask returns a query that starts at a record and reads up to limit records, and the expected entries.
func (x *topic) ask(by string, number int, committed bool, limit int) (query, []string) {
	var want []string
	for n := number; n < len(x.written) && len(want) < limit; n++ {
		if w := x.written[n]; !committed || !w.aborted {
			want = append(want, entry(w.offset, key(n), recordBytes))
		}
	}
	q := query{by: by, at: x.written[number].offset, committed: committed, count: len(want)}
	if by == "time" {
		q.at = x.timeOf(number).UnixMilli()
	}
	return q, want
}

// expect reads from a record to the end with franz-go, and compares the result with what was written.
func (x *topic) expect(by string, number int) {
	x.c.t.Helper()
	q, want := x.ask(by, number, true, len(x.written))
	got, err := readWithFranz(deadline(x.c.t), x, q)
	testkit.Must(x.c.t, err)
	compare(x.c.t, q, got, want)
}

func compare(t *testing.T, q query, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%+v: record %d is %q, want %q", q, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("%+v: %d records, want %d", q, len(got), len(want))
	}
}

// The special timestamps of ListOffsets.
const (
	earliest      = -2
	earliestLocal = -4
	latestTiered  = -5
)

// listOffset asks the leader for an offset.
func (x *topic) listOffset(timestamp int64) (offset int64) {
	x.c.t.Helper()
	wanted := kmsg.NewListOffsetsRequestTopicPartition()
	wanted.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: x.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{wanted}},
	}
	until(x.c.t, "ListOffsets succeeds", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, x.plain)
		if err != nil {
			return err
		}
		p := resp.Topics[0].Partitions[0]
		offset = p.Offset
		return kerr.ErrorForCode(p.ErrorCode)
	})
	return offset
}

// awaitEviction waits until the leader has a record only in the object store. It first writes one more record, which
// closes a segment that one large append has overfilled.
func (x *topic) awaitEviction(number int) {
	x.c.t.Helper()
	x.write(1)
	until(x.c.t, "the leader deletes uploaded segments", func(context.Context) error {
		if local := x.listOffset(earliestLocal); local <= x.written[number].offset {
			return fmt.Errorf("the local log starts at %d, and offsets up to %d are uploaded",
				local, x.listOffset(latestTiered))
		}
		return nil
	})
}

// fetch sends one Fetch request to the leader. It returns the offsets of the records, or the partition's error.
func (x *topic) fetch(ctx context.Context, offset int64) (offsets []int64, err error) {
	m, err := x.c.Metadata(ctx, []string{x.name})
	if err != nil {
		return nil, err
	}
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.FetchOffset, wanted.PartitionMaxBytes = offset, 8<<20
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MinBytes, req.MaxWaitMillis = -1, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic: x.name, TopicID: m.Topics[x.name].ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted},
	}}
	resp, err := req.RequestWith(ctx, x.plain.Broker(int(m.Topics[x.name].Partitions[0].Leader)))
	if err != nil || len(resp.Topics) == 0 {
		return nil, errors.Join(err, errors.New("the fetch has failed"))
	}
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset},
		&resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	for _, r := range fetched.Records {
		offsets = append(offsets, r.Offset)
	}
	return offsets, fetched.Err
}
