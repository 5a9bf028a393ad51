// Command oldfranz is a harness.Writer that uses franz-go 1.21. After a failure, that version gives the sequence numbers
// of the failed batch to the next one.
//
// The arguments are a mode, the brokers and the topic. In the mode "deadline", each record has a deadline of one
// second. In the mode "once", retries are disabled.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	// Each partition has its own client, because a new producer epoch can duplicate the batches of other partitions.
	writers := map[int32]*writer{}
	for {
		var r kgo.Record
		if _, err := fmt.Scanln(&r.Partition, &r.Value); err != nil {
			return
		}
		if writers[r.Partition] == nil {
			writers[r.Partition] = newWriter(os.Args[1], os.Args[2], os.Args[3])
		}
		go writers[r.Partition].write(&r)
	}
}

// writer writes one record at a time.
type writer struct {
	client     *kgo.Client
	deadline   time.Duration
	unanswered atomic.Bool // a request got no response while the current record was being written
}

func newWriter(mode, brokers, topic string) *writer {
	w := &writer{deadline: time.Second}
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.DefaultProduceTopic(topic), kgo.WithHooks(w),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(time.Second), kgo.AlwaysRetryEOF(),
	}
	if mode == "once" {
		w.deadline = time.Hour
		opts = append(opts, kgo.RecordRetries(0))
	}
	var err error
	if w.client, err = kgo.NewClient(opts...); err != nil {
		log.Fatal(err)
	}
	return w
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (w *writer) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, e kgo.BrokerE2E) {
	if e.Err() != nil {
		w.unanswered.Store(true)
	}
}

func (w *writer) write(r *kgo.Record) {
	ctx, cancel := context.WithTimeout(context.Background(), w.deadline)
	defer cancel()
	w.unanswered.Store(false)
	partition, outcome := r.Partition, "unknown"
	switch err := w.client.ProduceSync(ctx, r).FirstErr(); {
	case err == nil:
		outcome = "stored"
	case w.unanswered.Load(): // the error describes only the last attempt
	case errors.Is(err, kerr.KafkaStorageError), errors.Is(err, kerr.NotLeaderForPartition),
		errors.Is(err, kerr.NotEnoughReplicas):
		outcome = "not-stored"
	}
	fmt.Println(partition, outcome, r.Offset)
}
