//go:build integration

package objectstore

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/IBM/sarama"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/peers"
)

// consumer runs queries with one client library, and returns the entries of each. An out-of-range offset is an error.
type consumer func(ctx context.Context, x *topic, queries []query) ([][]string, error)

// each makes a consumer from a function for one query.
func each(read func(context.Context, *topic, query) ([]string, error)) consumer {
	return func(ctx context.Context, x *topic, queries []query) (results [][]string, err error) {
		for _, q := range queries {
			entries, err := read(ctx, x, q)
			if err != nil {
				return nil, fmt.Errorf("%+v, after %d records: %w", q, len(entries), err)
			}
			results = append(results, entries)
		}
		return results, nil
	}
}

func (q query) isolation() string {
	if q.committed {
		return "read_committed"
	}
	return "read_uncommitted"
}

func readWithFranz(ctx context.Context, x *topic, q query) (entries []string, err error) {
	from := map[string]kgo.Offset{
		"start": kgo.NewOffset().AtStart(), "offset": kgo.NewOffset().At(q.at),
		"time": kgo.NewOffset().AfterMilli(q.at),
	}[q.by]
	isolation := kgo.ReadUncommitted()
	if q.committed {
		isolation = kgo.ReadCommitted()
	}
	cl, err := x.c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{x.name: {0: from}}),
		kgo.FetchIsolationLevel(isolation), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	for len(entries) < q.count {
		fetches := cl.PollRecords(ctx, q.count-len(entries))
		if err := fetches.Err(); err != nil {
			return entries, err
		}
		fetches.EachRecord(func(r *kgo.Record) { entries = append(entries, entry(r.Offset, r.Key, len(r.Value))) })
	}
	return entries, nil
}

func readWithSarama(ctx context.Context, x *topic, q query) (entries []string, err error) {
	config := sarama.NewConfig()
	config.Version, config.Metadata.Retry.Max = sarama.MaxVersion, 100
	if q.committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	cl, err := sarama.NewClient(x.c.Bootstrap(), config)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	from := q.at
	switch q.by {
	case "start":
		from = sarama.OffsetOldest
	case "time":
		if from, err = cl.GetOffset(x.name, 0, q.at); err != nil {
			return nil, err
		}
	}
	consumer, err := sarama.NewConsumerFromClient(cl)
	if err != nil {
		return nil, err
	}
	partition, err := consumer.ConsumePartition(x.name, 0, from)
	if err != nil {
		return nil, err
	}
	defer partition.Close()
	for len(entries) < q.count {
		select {
		case m, open := <-partition.Messages():
			if !open {
				return entries, errors.New("the consumer has given up")
			}
			entries = append(entries, entry(m.Offset, m.Key, len(m.Value)))
		case <-ctx.Done():
			return entries, ctx.Err()
		}
	}
	return entries, nil
}

// readWithAMQP reads the topic as a stream, which delivers only committed records.
func readWithAMQP(ctx context.Context, x *topic, q query) (entries []string, err error) {
	conn, err := amqp.Dial("amqp://guest:guest@" + x.c.Bootstrap()[0])
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	channel, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	if err := channel.Qos(200, 0, false); err != nil {
		return nil, err
	}
	from := map[string]any{"start": "first", "offset": q.at, "time": time.UnixMilli(q.at)}[q.by]
	deliveries, err := channel.Consume(x.name, "", false, false, false, false, amqp.Table{"x-stream-offset": from})
	for err == nil && len(entries) < q.count {
		select {
		case d, open := <-deliveries:
			if !open {
				return entries, errors.New("the consumer was cancelled")
			}
			offset, _ := d.Headers["x-stream-offset"].(int64)
			entries = append(entries, entry(offset, d.Body[:keyBytes], len(d.Body)))
			err = d.Ack(false)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return entries, err
}

// readWithKcat reads with librdkafka.
func readWithKcat(ctx context.Context, x *topic, q query) ([]string, error) {
	from := map[string]string{"start": "beginning", "offset": fmt.Sprint(q.at), "time": fmt.Sprint("s@", q.at)}[q.by]
	out, err := output(ctx, "kcat", "-C", "-b", strings.Join(x.c.Bootstrap(), ","), "-m", "60", "-t", x.name, "-p", "0",
		"-o", from, "-c", fmt.Sprint(q.count), "-f", `%o %k %S\n`, "-X", "isolation.level="+q.isolation(),
		"-X", "check.crcs=true", "-X", "auto.offset.reset=error")
	return strings.Split(out, "\n"), err
}

// readWithJava runs all queries in one virtual machine.
func readWithJava(ctx context.Context, x *topic, queries []query) (results [][]string, err error) {
	const version = "4.4.0"
	classPath, err := peers.InstallJars(ctx, "kafka-clients-"+version, "org.apache.kafka:kafka-clients:"+version)
	if err != nil {
		return nil, err
	}
	args := []string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-cp", classPath, "testdata/Read.java",
		strings.Join(x.c.Bootstrap(), ","), x.name,
	}
	for _, q := range queries {
		args = append(args, fmt.Sprintf("%s,%d,%s,%d", q.by, q.at, q.isolation(), q.count))
	}
	out, err := output(ctx, "java", args...)
	for result := range strings.SplitSeq(out, "\n\n") {
		results = append(results, strings.Split(result, "\n"))
	}
	return results, err
}

// output runs a program and returns its output. If the program is not installed, the error is peers.ErrUnavailable.
func output(ctx context.Context, program string, args ...string) (string, error) {
	if _, err := exec.LookPath(program); err != nil {
		return "", fmt.Errorf("%w: %w", peers.ErrUnavailable, err)
	}
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w\n%s", program, err, exit.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}
