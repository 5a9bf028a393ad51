// Package keyedload generates the load of typical Kafka applications: several producers write records with distinct
// keys, so that small batches reach every partition, while a consumer reads them.
//
// The generator may share its cores with the brokers. It therefore never copies or fills a value, allocates records in
// blocks, and counts latencies in constant memory.
package keyedload

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/retry"
)

// The defaults of `balsa bench keyed`, which the published figures use too.
const (
	DefaultProducers = 4
	DefaultWindow    = 16_384
	DefaultLinger    = 5 * time.Millisecond
)

// Options describe a load. All fields are required.
type Options struct {
	Topic      string
	Partitions int
	Producers  int
	Window     int // the limit of unacknowledged records per producer
	// Each value is a slice of Payload with RecordSize bytes.
	Payload    []byte
	RecordSize int
	// Timeout limits each wait for the brokers: in Start, and for the outstanding records at the end of a run.
	Timeout time.Duration
	// Connect returns a new client. The given options must override its own.
	Connect func(...kgo.Opt) (*kgo.Client, error)
}

// Load is a set of connected clients. Its methods must not be called concurrently.
type Load struct {
	o         Options
	producers []*kgo.Client
	consumer  *kgo.Client
	consuming sync.WaitGroup
	current   atomic.Pointer[run] // receives what the consumer reads
}

// Start connects the clients. Each producer writes one record to each partition, so that no run waits for a connection,
// a leader or a new file. The consumer starts after these records.
func Start(ctx context.Context, o Options) (*Load, error) {
	l := &Load{o: o}
	var err error
	for err == nil && len(l.producers) < o.Producers {
		err = l.addProducer(ctx)
	}
	if err == nil {
		err = l.startConsumer(ctx)
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// Close disconnects the clients and drops the records that they still buffer.
func (l *Load) Close() {
	for _, client := range l.producers {
		client.Close()
	}
	if l.consumer != nil {
		l.consumer.Close()
	}
	l.consuming.Wait()
}

func (l *Load) addProducer(ctx context.Context) error {
	// A run enforces the window itself, because it could not end a blocked Produce without failing buffered records.
	client, err := l.o.Connect(kgo.DefaultProduceTopic(l.o.Topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1), kgo.MaxBufferedRecords(math.MaxInt32), kgo.MaxBufferedBytes(0),
		kgo.MetadataMinAge(metadataMinAge))
	if err != nil {
		return err
	}
	l.producers = append(l.producers, client)
	ctx, cancel := context.WithTimeout(ctx, l.o.Timeout)
	defer cancel()
	// ProduceSync would ignore the context while a request is in flight.
	results := make(chan error, l.o.Partitions)
	for p := range l.o.Partitions {
		record := &kgo.Record{Partition: int32(p), Key: []byte("first"), Value: l.o.Payload[:l.o.RecordSize]}
		client.Produce(ctx, record, func(_ *kgo.Record, err error) { results <- err })
	}
	for range l.o.Partitions {
		select {
		case err = <-results:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return fmt.Errorf("write a first record to each partition: %w", err)
		}
	}
	return nil
}

// metadataMinAge limits how often a client asks for metadata, which is expensive with thousands of partitions.
const metadataMinAge = 250 * time.Millisecond

func (l *Load) startConsumer(ctx context.Context) error {
	ends, err := l.endOffsets(ctx)
	if err != nil {
		return fmt.Errorf("list the end offsets: %w", err)
	}
	from := map[int32]kgo.Offset{}
	ends.Each(func(end kadm.ListedOffset) { from[end.Partition] = kgo.NewOffset().At(end.Offset) })
	l.consumer, err = l.o.Connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{l.o.Topic: from}),
		kgo.MetadataMinAge(metadataMinAge))
	if err != nil {
		return err
	}
	l.consuming.Go(func() {
		for {
			fetches := l.consumer.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			if r := l.current.Load(); r != nil {
				r.consumed(fetches)
			}
		}
	})
	return nil
}

func (l *Load) endOffsets(ctx context.Context) (kadm.ListedOffsets, error) {
	ctx, cancel := context.WithTimeout(ctx, l.o.Timeout)
	defer cancel()
	for {
		ends, err := kadm.NewClient(l.producers[0]).ListEndOffsets(ctx, l.o.Topic)
		err = cmp.Or(err, ends.Error())
		if !kerr.IsRetriable(err) || retry.Sleep(ctx, metadataMinAge) != nil {
			return ends, err
		}
	}
}
