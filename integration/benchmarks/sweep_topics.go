//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/openloop"
)

// sweptTopic is the topic of a testbed. If it has a backlog, the other fields describe it.
type sweptTopic struct {
	name                  string
	partitions, sizeBytes int
}

// dropTopic deletes the topic of an earlier probe.
func (p *probe) dropTopic() error {
	if p.topic.name == "" {
		return nil
	}
	name := p.topic.name
	p.topic = sweptTopic{}
	_, err := p.admin.DeleteTopic(p.ctx, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) { // Its creation has failed.
		return nil
	}
	return err
}

// emptyTopic replaces the testbed's topic, and locates the leader.
func (p *probe) emptyTopic() error {
	if err := p.dropTopic(); err != nil {
		return err
	}
	p.topic.name = p.newName()
	if err := p.brokers.CreateTopic(p.ctx, p.topic.name, int32(p.partitions), replicaCount, nil); err != nil {
		return err
	}
	if err := p.brokers.WaitMetadata(p.ctx); err != nil {
		return err
	}
	return p.locate(p.topic.name)
}

// filledTopic provides a topic with a backlog in every partition, and locates the leader.
func (p *probe) filledTopic() error {
	if p.topic.partitions == p.partitions && p.topic.sizeBytes == p.sizeBytes {
		return p.locate(p.topic.name)
	}
	if err := p.emptyTopic(); err != nil {
		return err
	}

	// Write the same amount to each partition, in batches of a usual size.
	const batchBytes = 128 << 10
	producers, err := p.connect(1, func(int) []kgo.Opt {
		return append(p.producing(), kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerLinger(5*time.Millisecond))
	})
	if err != nil {
		return err
	}
	value, records := make([]byte, p.sizeBytes), p.backlog()
	outcome := kgo.AbortingFirstErrPromise(producers[0])
	for i := range records {
		record := &kgo.Record{Partition: int32(i * p.partitions / records), Value: value}
		producers[0].Produce(p.ctx, record, outcome.Promise())
	}
	if err := outcome.Err(); err != nil {
		return fmt.Errorf("write the backlog: %w", err)
	}

	p.topic.partitions, p.topic.sizeBytes = p.partitions, p.sizeBytes
	return nil
}

// producing returns the options of a producer that sends each record at once to the partition that the record names.
func (p *probe) producing() []kgo.Opt {
	return []kgo.Opt{
		kgo.DefaultProduceTopic(p.topic.name), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
}

// write runs a subcommand of `balsa bench` that writes to an empty topic.
func (p *probe) write(command string, args ...any) (benchReport, error) {
	if err := p.emptyTopic(); err != nil {
		return benchReport{}, err
	}
	p.impose()
	return p.runBench(command, append(args, "-t", p.topic.name, "-s", p.sizeBytes, "-d", p.length)...)
}

// produce writes large batches as fast as possible.
func (p *probe) produce() (float64, error) {
	result, err := p.write("produce", "--clients", p.clients, "--window", p.window())
	return result.Rate, err
}

// keyed writes small batches to all partitions as fast as possible, beside a consumer.
func (p *probe) keyed() (float64, error) {
	result, err := p.write("keyed", "--clients", p.clients, "--window", p.window(), "--warm-up", p.length/5)
	return result.Rate, err
}

// latency returns the median time until an acknowledgement for one producer at a light rate, beside a consumer.
func (p *probe) latency() (float64, error) {
	result, err := p.write("latency", "--rate", 500)
	return result.Ack.P50, err
}

// consume reads a backlog from the page cache. It makes complete passes, because one fetch can return a large part of
// the backlog, and repeats them until the time is over.
func (p *probe) consume() (float64, error) {
	if err := p.filledTopic(); err != nil {
		return 0, err
	}
	p.impose()
	var records, seconds float64
	for start := time.Now(); time.Since(start) < p.length; {
		result, err := p.runBench("consume", "-t", p.topic.name, "--clients", p.clients)
		if err != nil {
			return 0, err
		}
		records += result.Records
		seconds += result.Seconds
	}
	return records / seconds, nil
}

// busy sends more batches per second than a disk can sync one by one.
func (p *probe) busy() (float64, error) { return p.busyAt(2000) }

// busyAt returns the median time until an acknowledgement, in milliseconds, while the producers take turns to send
// single records at a fixed total rate. Those of `balsa bench produce` would all send at the same moment.
func (p *probe) busyAt(perSecond float64) (float64, error) {
	if err := p.emptyTopic(); err != nil {
		return 0, err
	}
	producers, err := p.connect(p.clients, func(int) []kgo.Opt { return p.producing() })
	if err != nil {
		return 0, err
	}

	// Let each producer connect and obtain its ID before the clock starts.
	value := make([]byte, 100)
	record := func(i int) *kgo.Record { return &kgo.Record{Partition: int32(i % p.partitions), Value: value} }
	err = inParallel(p.clients, max(p.clients, p.partitions), func(producer, i int) error {
		return producers[producer].ProduceSync(p.ctx, record(i)).FirstErr()
	})
	if err != nil {
		return 0, err
	}

	// A latency counts from the scheduled time, so a stall of the sender does not hide one of the brokers.
	p.impose()
	count := int(perSecond * p.length.Seconds())
	millis, failures := make([]float64, count), make([]error, count)
	var pending sync.WaitGroup
	openloop.Each(p.ctx, time.Now(), perSecond, 200*time.Microsecond, func(i int64, due time.Time) bool {
		pending.Add(1)
		producers[int(i)%p.clients].Produce(p.ctx, record(int(i)), func(_ *kgo.Record, err error) {
			millis[i], failures[i] = time.Since(due).Seconds()*1e3, err
			pending.Done()
		})
		return int(i)+1 < count
	})
	pending.Wait()

	if i := slices.IndexFunc(failures, func(err error) bool { return err != nil }); i >= 0 {
		return 0, failures[i]
	}
	return median(millis), p.ctx.Err()
}
