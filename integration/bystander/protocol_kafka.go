package bystander

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// kafkaConnection starts a franz-go client for each sender and receiver.
type kafkaConnection struct{ c *clients }

func (k kafkaConnection) client(options ...kgo.Opt) (*kgo.Client, error) {
	addrs := k.c.scenario.product.Addrs

	// A client asks any broker for metadata. Waiting for a frozen spare would be the client's delay, not the cluster's.
	dial := func(_ context.Context, _, address string) (net.Conn, error) {
		if !slices.Contains(addrs, address) {
			return nil, &net.OpError{Op: "dial", Err: fmt.Errorf("%s is the spare broker", address)}
		}
		return k.c.dial(address)
	}

	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(addrs[0]), kgo.Dialer(dial),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.DisableClientMetrics())...)
	if err != nil {
		return nil, err
	}
	k.c.running.Go(func() {
		<-k.c.ctx.Done()
		client.Close()
	})
	return client, nil
}

func (k kafkaConnection) sender(to *destination) (sendFunc, error) {
	// The long timeout keeps a request in the broker for as long as its trouble lasts.
	client, err := k.client(kgo.DefaultProduceTopic(to.name), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(largestBytes+1<<10),
		kgo.ProducerLinger(0), kgo.ProduceRequestTimeout(10*time.Minute))

	return func(body []byte) (func() error, error) {
		outcome := make(chan error, 1)
		client.Produce(k.c.ctx, kgo.SliceRecord(body), func(_ *kgo.Record, err error) { outcome <- err })
		return func() error {
			select {
			case err := <-outcome:
				if err != nil {
					return fmt.Errorf("%w: %w", errRefused, err)
				}
				return nil
			case <-k.c.ctx.Done():
				return k.c.ctx.Err()
			}
		}, nil
	}, err
}

func (k kafkaConnection) receiver(from *destination, _ int) (receiveFunc, error) {
	client, err := k.client(kgo.ConsumeTopics(from.name), kgo.ConsumeResetOffset(kgo.NewOffset().At(from.written)))

	var records []*kgo.Record
	return func() ([]byte, func() error, error) {
		for len(records) == 0 {
			fetches := client.PollFetches(k.c.ctx)
			if err := fetches.Err(); err != nil {
				return nil, nil, err
			}
			records = fetches.Records()
		}
		body := records[0].Value
		records = records[1:]
		return body, noAcknowledgement, nil
	}, err
}
