package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := kgo.NewClient(
		kgo.SeedBrokers("127.0.0.1:9092"),
		kgo.ConsumerGroup("readers"),
		kgo.ConsumeTopics("carts"),
		kgo.AutoCommitMarks(), // Commit only the records marked below.
		kgo.RequestTimeoutOverhead(time.Second),
		kgo.MetadataMinAge(250*time.Millisecond),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			log.Print(err)
		}
		for _, record := range fetches.Records() {
			fmt.Println("received", string(record.Value))
			client.MarkCommitRecords(record)
		}
	}

	if err := client.CommitMarkedOffsets(context.Background()); err != nil {
		log.Print(err)
	}
}
