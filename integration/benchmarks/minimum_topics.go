//go:build benchmarks

package main

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// This file has the operations of the section minimum that use a topic. Each returns its median latency.

func (p *probe) produceOne() (float64, error) {
	if err := p.emptyTopic(); err != nil {
		return 0, err
	}
	producers, err := p.connect(1, func(int) []kgo.Opt { return p.producing() })
	if err != nil {
		return 0, err
	}

	value := make([]byte, p.sizeBytes)
	return p.oneAtATime(nil, func() error {
		return producers[0].ProduceSync(p.ctx, &kgo.Record{Value: value}).FirstErr()
	})
}

func (p *probe) sendOne() (float64, error) {
	if err := p.emptyTopic(); err != nil {
		return 0, err
	}
	senders, err := p.dialRocketMQ(1)
	if err != nil {
		return 0, err
	}

	body, fields := make([]byte, p.sizeBytes), rocketmqtest.SendFields(p.topic.name, 0)
	return p.oneAtATime(nil, func() error {
		if err := senders[0].request(wire.SendMessageV2, body, fields); err != nil {
			return err
		}
		_, err := senders[0].response()
		return err
	})
}

func (p *probe) commitOne() (float64, error) {
	_, commit, err := p.committers()
	if err != nil {
		return 0, err
	}
	return p.oneAtATime(nil, func() error { return commit(0) })
}

// transactAfterPause leaves the coordinator time to complete each transaction.
func (p *probe) transactAfterPause() (float64, error) { return p.transactAfter(p.rest) }

func (p *probe) transactInLoop() (float64, error) { return p.transactAfter(nil) }

func (p *probe) transactAfter(prepare func() error) (float64, error) {
	transact, err := p.transactors()
	if err != nil {
		return 0, err
	}
	return p.oneAtATime(prepare, func() error { return transact(0) })
}

// acceptOne lets the member of a share group accept records that it already has.
func (p *probe) acceptOne() (float64, error) {
	if err := p.emptyTopic(); err != nil {
		return 0, err
	}
	groups, err := p.shareGroups()
	if err != nil {
		return 0, err
	}

	// The member's next fetch must find records too, because its acknowledgements would wait for a long poll.
	const held, stored = 500, 50_000
	if _, err := p.runBench("produce", "-t", p.topic.name, "-s", 100, "-n", stored); err != nil {
		return 0, err
	}
	var refusal error // FlushAcks returns after the callback
	members, err := p.connect(1, func(int) []kgo.Opt {
		return []kgo.Opt{
			kgo.ShareGroup(groups[0]), kgo.ConsumeTopics(p.topic.name),
			kgo.ShareMaxRecords(held), kgo.ShareMaxRecordsStrict(),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
				refusal = errors.Join(refusal, results.Error())
			}),
		}
	})
	if err != nil {
		return 0, err
	}

	var records []*kgo.Record
	poll := func() error {
		for len(records) == 0 {
			fetches := members[0].PollFetches(p.ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			records = fetches.Records()
		}
		return nil
	}
	return p.oneAtATime(poll, func() error {
		records[0].Ack(kgo.AckAccept)
		records = records[1:]
		if err := members[0].FlushAcks(p.ctx); err != nil {
			return err
		}
		return refusal
	})
}
