package drill

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// transfer identifies one transaction. Each teller numbers its transfers from 1.
type transfer struct{ teller, number int }

func (t transfer) amount() int { return 1 + (37*t.number+11*t.teller)%500 }

// outcome is what a teller knows about a transfer.
type outcome int

const (
	neverCommitted outcome = iota + 1 // the teller has not asked for a commit
	unknown                           // the teller has asked for a commit, and has no response
	committed
)

// teller is a transactional producer. Tellers with an even ID use the protocol of KIP-890, and the others add their
// partitions explicitly.
type teller struct {
	*kafkaClient
	id        int
	name      string // both the transactional id and the group
	producer  int64
	epoch     int16
	sequences map[route]int32
}

func tellerName(id int) string { return fmt.Sprint("teller-", id) }

func (d *Drill) teller(c Cluster, id int) *teller {
	return &teller{kafkaClient: d.kafka(c, 100+id), id: id, name: tellerName(id)}
}

// runTeller makes transfers until ctx ends, and aborts one in five. After an error it starts again, as an application
// would.
func (d *Drill) runTeller(ctx context.Context, c Cluster, id int) {
	t := d.teller(c, id)
	defer t.close()
	note := func(x transfer, o outcome) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.transfers[x] = o
	}
	for number := 1; d.pause(ctx, t.rng); {
		for err := t.init(ctx); err == nil && d.pause(ctx, t.rng); number++ {
			x, commit := transfer{id, number}, t.rng.IntN(5) > 0
			note(x, neverCommitted)
			if err = t.write(ctx, x); err != nil {
				continue
			}
			if commit {
				note(x, unknown)
			}
			if err = t.end(ctx, commit); err == nil && commit {
				note(x, committed)
			}
		}
	}
}

func (t *teller) coordinator() route { return route{kind: toTransaction, name: t.name} }

func (t *teller) implicit() bool { return t.id%2 == 0 }

// version returns the first argument for the protocol of KIP-890, and the second for the older protocol.
func (t *teller) version(implicit, explicit int16) int16 {
	if t.implicit() {
		return implicit
	}
	return explicit
}

// init gets a new epoch, which aborts an open transaction of this teller.
func (t *teller) init(ctx context.Context) error {
	req := &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &t.name, TransactionTimeoutMillis: 60_000,
		ProducerID: -1, ProducerEpoch: -1,
	}
	resp, err := call(ctx, t.kafkaClient, t.coordinator(), req,
		func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	if err == nil {
		t.producer, t.epoch, t.sequences = resp.ProducerID, resp.ProducerEpoch, map[route]int32{}
	}
	return err
}

// write writes the debit, the credit and the group's offset of a transfer.
func (t *teller) write(ctx context.Context, x transfer) error {
	from := route{toLeader, Checking, t.rng.Int32N(partitions)}
	to := route{toLeader, Savings, t.rng.Int32N(partitions)}
	if err := t.book(ctx, from, x, -x.amount()); err != nil {
		return err
	}
	if err := t.book(ctx, to, x, x.amount()); err != nil {
		return err
	}
	return t.commitOffset(ctx, int64(x.number))
}

func (t *teller) book(ctx context.Context, account route, x transfer, amount int) error {
	if !t.implicit() {
		req := &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: t.name, ProducerID: t.producer, ProducerEpoch: t.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{
				{Topic: account.name, Partitions: []int32{account.partition}},
			},
		}
		_, err := call(ctx, t.kafkaClient, t.coordinator(), req,
			func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
		if err != nil {
			return err
		}
	}
	batch := record.Builder{
		Transactional: true, HasProducer: true, ProducerID: t.producer, ProducerEpoch: t.epoch,
		BaseSequence: t.sequences[account],
	}
	t.sequences[account]++
	req := kmsg.ProduceRequest{Version: t.version(12, 9), TransactionID: &t.name}
	_, err := t.produce(ctx, account, req, batch, fmt.Sprint(x.teller, x.number, amount))
	return err
}

func (t *teller) commitOffset(ctx context.Context, offset int64) error {
	if !t.implicit() {
		req := &kmsg.AddOffsetsToTxnRequest{
			Version: 3, TransactionalID: t.name, ProducerID: t.producer, ProducerEpoch: t.epoch, Group: t.name,
		}
		_, err := call(ctx, t.kafkaClient, t.coordinator(), req,
			func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode })
		if err != nil {
			return err
		}
	}
	req := &kmsg.TxnOffsetCommitRequest{
		Version: t.version(5, 3), TransactionalID: t.name, ProducerID: t.producer, ProducerEpoch: t.epoch,
		Group: t.name, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: Checking, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}},
	}
	_, err := call(ctx, t.kafkaClient, route{kind: toGroup, name: t.name}, req,
		func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}

func (t *teller) end(ctx context.Context, commit bool) error {
	req := &kmsg.EndTxnRequest{
		Version: t.version(5, 3), TransactionalID: t.name, ProducerID: t.producer, ProducerEpoch: t.epoch,
		Commit: commit,
	}
	resp, err := call(ctx, t.kafkaClient, t.coordinator(), req,
		func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	if err == nil && t.implicit() {
		t.producer, t.epoch, t.sequences = resp.ProducerID, resp.ProducerEpoch, map[route]int32{}
	}
	return err
}

// clerkGroup commits the offset after each receipt.
const clerkGroup = "clerk"

// runClerk writes receipts until ctx ends, and commits the offset after each one, as a consumer of them would.
func (d *Drill) runClerk(ctx context.Context, c Cluster) {
	k := d.kafka(c, 200)
	defer k.close()
	for d.pause(ctx, k.rng) {
		to := route{toLeader, Receipts, 0}
		offset, err := k.produce(ctx, to, kmsg.ProduceRequest{Version: 9}, record.Builder{}, "paid")
		if err != nil {
			continue
		}
		req := &kmsg.OffsetCommitRequest{
			Version: 8, Group: clerkGroup, Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic:      Receipts,
				Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset + 1, LeaderEpoch: -1}},
			}},
		}
		_, err = call(ctx, k, route{kind: toGroup, name: clerkGroup}, req,
			func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
		if err == nil {
			d.mu.Lock()
			d.receipts = offset + 1
			d.mu.Unlock()
		}
	}
}
