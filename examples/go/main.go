// Command go writes three records and reads them back as a consumer group.
//
//	go run ./examples/go 127.0.0.1:9092
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "greetings"

func main() {
	brokers := "127.0.0.1:9092"
	if len(os.Args) > 1 {
		brokers = os.Args[1]
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// acks=all and idempotence are the defaults.
	producer, err := kgo.NewClient(
		kgo.SeedBrokers(brokers),
		kgo.AllowAutoTopicCreation(),
		// With these three options, the client gives up on a frozen broker after 3 s.
		kgo.ProduceRequestTimeout(2*time.Second),
		kgo.RequestTimeoutOverhead(time.Second),
		kgo.MetadataMinAge(250*time.Millisecond),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()
	for _, greeting := range []string{"hello", "bonjour", "hallo"} {
		r := &kgo.Record{Topic: topic, Key: []byte("greeting"), Value: []byte(greeting)}
		if err := producer.ProduceSync(ctx, r).FirstErr(); err != nil {
			log.Fatal(err)
		}
		fmt.Fprintf(os.Stdout, "wrote %s to partition %d at offset %d\n", r.Value, r.Partition, r.Offset)
	}

	consumer, err := kgo.NewClient(
		kgo.SeedBrokers(brokers),
		kgo.ConsumerGroup("readers"),
		kgo.ConsumeTopics(topic),
		kgo.DisableAutoCommit(), // offsets are committed below, after the work is done
		kgo.RequestTimeoutOverhead(time.Second),
		kgo.MetadataMinAge(250*time.Millisecond),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer consumer.Close() // leaves the group, so that another member takes over at once
	for read := 0; read < 3; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		for _, r := range fetches.Records() {
			fmt.Fprintf(os.Stdout, "read %s\n", r.Value)
			read++
		}
		if err := consumer.CommitUncommittedOffsets(ctx); err != nil {
			log.Fatal(err)
		}
	}
}
