// Command share writes three jobs, and processes them as a member of a share group. One job fails on its first attempt.
//
//	go run ./examples/go/share 127.0.0.1:9092
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func main() {
	brokers := "127.0.0.1:9092"
	if len(os.Args) > 1 {
		brokers = os.Args[1]
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := prepare(ctx, brokers); err != nil {
		log.Fatal(err)
	}

	consumer, err := kgo.NewClient(kgo.SeedBrokers(brokers), kgo.ShareGroup("washers"), kgo.ConsumeTopics("laundry"))
	if err != nil {
		log.Fatal(err)
	}
	defer consumer.Close() // releases its unacknowledged records to other members
	for done := 0; done < 3; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		for _, r := range fetches.Records() {
			if err := work(r); err != nil {
				r.Ack(kgo.AckRelease) // redeliver it; AckReject would discard it
				continue
			}
			r.Ack(kgo.AckAccept)
			done++
		}
	}
	if err := consumer.FlushAcks(ctx); err != nil {
		log.Fatal(err)
	}
}

func work(r *kgo.Record) error {
	if string(r.Value) == "dry" && r.DeliveryCount() == 1 {
		return errors.New("it rains")
	}
	fmt.Fprintf(os.Stdout, "did %s in delivery %d\n", r.Value, r.DeliveryCount())
	return nil
}

// prepare writes the jobs. It makes the group start at the first record, instead of at the end of the log.
func prepare(ctx context.Context, brokers string) error {
	producer, err := kgo.NewClient(
		kgo.SeedBrokers(brokers), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("laundry"))
	if err != nil {
		return err
	}
	defer producer.Close()
	settings := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "washers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	altered, err := settings.RequestWith(ctx, producer)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(altered.Resources[0].ErrorCode); err != nil {
		return err
	}
	return producer.ProduceSync(ctx, kgo.StringRecord("wash"), kgo.StringRecord("dry"), kgo.StringRecord("fold")).FirstErr()
}
