//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
)

// accountsID is the transactional ID and the group of a transactionLoad.
const accountsID = "accounts"

// transactionLoad overwrites a few keys in transactions, a third of which it aborts. After each batch to partition 0,
// it commits the end of that batch as the offset of a group.
//
// It sends plain requests, because franz-go's producer holds a mutex during a request, which would stop the simulated
// clock.
type transactionLoad struct {
	c      *Cluster
	topic  *meta.Topic
	client *kgo.Client
	stop   chan struct{}
	done   chan error

	// These fields belong to the load's goroutine until it has sent to done.
	id        int64
	epoch     int16
	sequences map[int32]int32 // nil if the producer must be initialized again
	ended     int
}

func (c *Cluster) startTransactions(topic *meta.Topic, pace time.Duration) *transactionLoad {
	l := &transactionLoad{c: c, topic: topic, stop: make(chan struct{}), done: make(chan error, 1)}
	go func() { l.done <- l.run(pace) }()
	return l
}

// finish stops the load. No transaction is open afterwards.
func (l *transactionLoad) finish() error {
	close(l.stop)
	return <-l.done
}

func (l *transactionLoad) run(pace time.Duration) (err error) {
	l.client, err = kgo.NewClient(kgo.SeedBrokers(l.c.kafkaAddresses()...),
		kgo.Dialer(dialer(l.c.net.Host("10.0.9.1"))), kgo.MaxVersions(kversion.V3_0_0()), kgo.AlwaysRetryEOF())
	if err != nil {
		return err
	}
	defer l.client.Close()
	for {
		select {
		case <-l.stop:
			return l.c.wait(recoveryLimit, l.initialize)
		case <-time.After(l.c.between(0, pace)):
		}
		if l.sequences == nil && l.initialize() != nil {
			continue
		}
		if err := l.transact(pace); err != nil {
			l.c.logger.Info("transaction failed", "err", err)
			l.sequences = nil
		}
	}
}

// initialize gets a new producer epoch, which aborts an open transaction.
func (l *transactionLoad) initialize() error {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = new(accountsID), 60_000
	response, err := request.RequestWith(ctx, l.client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return err
	}
	l.id, l.epoch, l.sequences = response.ProducerID, response.ProducerEpoch, map[int32]int32{}
	return nil
}

func (l *transactionLoad) transact(pace time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit+pace)
	defer cancel()
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch = accountsID, l.id, l.epoch
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: l.topic.Name, Partitions: []int32{0, 1}}}
	// If a partition is not added, its batch is refused.
	if _, err := add.RequestWith(ctx, l.client); err != nil {
		return err
	}
	for partition := range int32(2) {
		end, err := l.produce(ctx, partition)
		if err != nil {
			return err
		}
		if partition == 0 {
			l.commitOffset(ctx, end)
		}
	}
	time.Sleep(l.c.between(0, pace))
	end := kmsg.NewPtrEndTxnRequest()
	end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = accountsID, l.id, l.epoch, l.c.intN(3) > 0
	response, err := end.RequestWith(ctx, l.client)
	if err == nil && response.ErrorCode == 0 {
		l.ended++
		return nil
	}
	return errors.Join(err, errors.New("the transaction did not end"))
}

// produce writes a batch, and returns the offset after it.
func (l *transactionLoad) produce(ctx context.Context, partition int32) (end int64, err error) {
	leader, _, _, _ := l.c.leader(l.topic.ID, partition)
	if leader == nil {
		return 0, errors.New("no leader is known")
	}
	batch := record.Builder{
		Transactional: true, HasProducer: true, ProducerID: l.id, ProducerEpoch: l.epoch,
		BaseSequence: l.sequences[partition],
	}
	count := 1 + l.c.intN(3)
	for range count {
		var value []byte
		if l.c.intN(8) > 0 {
			value = fmt.Append(nil, l.c.uint64())
		}
		batch.Add(time.Now().UnixMilli(), fmt.Append(nil, "key ", l.c.intN(6)), value)
	}
	l.sequences[partition] += int32(count)
	request := kmsg.NewPtrProduceRequest()
	request.TransactionID = new(accountsID)
	request.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      l.topic.Name,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch.Build()}},
	}}
	response, err := request.RequestWith(ctx, l.client.Broker(int(leader.ID)))
	if err != nil {
		return 0, err
	}
	result := response.Topics[0].Partitions[0]
	return result.BaseOffset + int64(count), kerr.ErrorForCode(result.ErrorCode)
}

// commitOffset tries once. The checks compare the clusters with each other, so they need not know the outcome.
func (l *transactionLoad) commitOffset(ctx context.Context, offset int64) {
	partition := kmsg.NewOffsetCommitRequestTopicPartition()
	partition.Offset = offset
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = accountsID
	request.Topics = []kmsg.OffsetCommitRequestTopic{
		{Topic: l.topic.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}},
	}
	_, _ = request.RequestWith(ctx, l.client)
}
