//go:build benchmarks

package interfaces

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const kafkaWay = "Kafka"

// kafka returns a way that uses franz-go. Like Balsa's commands, it does not compress.
func kafka(do func(ctx context.Context, j *job, cl *kgo.Client) error, options ...kgo.Opt) way {
	return way{name: kafkaWay, run: func(ctx context.Context, j *job) error {
		all := []kgo.Opt{kgo.SeedBrokers(j.broker().KafkaAddr), kgo.ProducerBatchCompression(kgo.NoCompression())}
		if j.closed {
			login := scram.Auth{User: j.user, Pass: j.password}.AsSha256Mechanism()
			all = append(all, kgo.DialTLSConfig(j.tls), kgo.SASL(login))
		}
		cl, err := kgo.NewClient(append(all, options...)...)
		if err != nil {
			return err
		}
		defer cl.Close()
		return do(ctx, j, cl)
	}}
}

// kafkaAdmin returns a way that calls the admin client, and prints its result. The feature's check finds the items that
// have failed.
func kafkaAdmin(call func(ctx context.Context, j *job, admin *kadm.Client) (any, error)) way {
	return kafka(func(ctx context.Context, j *job, cl *kgo.Client) error {
		result, err := call(ctx, j, kadm.NewClient(cl))
		fmt.Fprint(&j.out, result)
		return err
	})
}

var kafkaProduce = kafka(func(ctx context.Context, j *job, cl *kgo.Client) error {
	var first kgo.FirstErrPromise
	for _, m := range j.messages {
		cl.Produce(ctx, &kgo.Record{Topic: j.name, Value: m}, first.Promise())
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	return first.Err()
})

var kafkaProduceEach = kafka(func(ctx context.Context, j *job, cl *kgo.Client) error {
	return j.repeat(true, func(i int) error {
		return cl.ProduceSync(ctx, &kgo.Record{Topic: j.name, Value: j.messages[i]}).FirstErr()
	})
}, kgo.ProducerLinger(0))

var kafkaFetch = kafka(func(ctx context.Context, j *job, cl *kgo.Client) error {
	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{j.name: {0: kgo.NewOffset().At(0)}})
	for left := j.n; left > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { j.out.Write(r.Value) })
		left -= fetches.NumRecords()
	}
	return nil
})
