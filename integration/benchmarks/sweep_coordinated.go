//go:build benchmarks

package main

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
)

// findCoordinators is a method of kadm.Client that looks up the coordinators of groups or of transactions.
type findCoordinators func(context.Context, ...string) kadm.FindCoordinatorResponses

// coordinatedNames returns new names whose coordinator is the broker that the clients use. With arbitrary names, the
// coordinators would be on other disks in each measurement.
func (p *probe) coordinatedNames(count int, find findCoordinators) ([]string, error) {
	var names []string
	err := harness.Until(p.ctx, 20*time.Millisecond, "find names for the coordinator", func() error {
		candidates := make([]string, 4*count+8)
		for i := range candidates {
			candidates[i] = p.newName()
		}
		for _, found := range find(p.ctx, candidates...).Sorted() {
			if found.Err == nil && int(found.NodeID) == p.broker().ID {
				names = append(names, found.Name)
			}
		}
		if len(names) < count {
			return errors.New("it coordinates too few of them")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return names[:count], nil
}

// allOffsets returns the same offset for every partition of the topic.
func (p *probe) allOffsets(at int64) kadm.Offsets {
	offsets := kadm.Offsets{}
	for partition := range int32(p.partitions) {
		offsets.AddOffset(p.topic.name, partition, at, -1)
	}
	return offsets
}

// commit lets each client commit the offsets of all partitions, one request at a time.
func (p *probe) commit() (float64, error) {
	clients, commit, err := p.committers()
	if err != nil {
		return 0, err
	}
	return p.closedLoop(clients, func(i int) (int, error) { return 1, commit(i) })
}

// committers connects at least one client for each group. With the result, a client commits new offsets once.
func (p *probe) committers() (count int, commit func(client int) error, err error) {
	if err := p.emptyTopic(); err != nil {
		return 0, nil, err
	}
	groups, err := p.coordinatedNames(p.groups, p.admin.FindGroupCoordinators)
	if err != nil {
		return 0, nil, err
	}
	clients, err := p.connect(max(p.clients, p.groups), func(int) []kgo.Opt { return nil })

	var offset atomic.Int64
	return len(clients), func(i int) error {
		return kadm.NewClient(clients[i]).CommitAllOffsets(p.ctx, groups[i%p.groups], p.allOffsets(offset.Add(1)))
	}, err
}

// transaction lets each client commit one transaction after another.
func (p *probe) transaction() (float64, error) {
	transact, err := p.transactors()
	if err != nil {
		return 0, err
	}
	return p.closedLoop(p.clients, func(i int) (int, error) { return 1, transact(i) })
}

// transactors connects the clients, whose coordinator is the broker that they use. With the result, a client commits a
// transaction that has one small record in every partition.
func (p *probe) transactors() (transact func(client int) error, err error) {
	if err := p.emptyTopic(); err != nil {
		return nil, err
	}
	ids, err := p.coordinatedNames(p.clients, p.admin.FindTxnCoordinators)
	if err != nil {
		return nil, err
	}
	clients, err := p.connect(p.clients, func(i int) []kgo.Opt {
		return append(p.producing(), kgo.TransactionalID(ids[i]))
	})

	value := make([]byte, 100)
	return func(i int) error {
		records := make([]*kgo.Record, p.partitions)
		for partition := range records {
			records[partition] = &kgo.Record{Partition: int32(partition), Value: value}
		}
		if err := clients[i].BeginTransaction(); err != nil {
			return err
		}
		if err := clients[i].ProduceSync(p.ctx, records...).FirstErr(); err != nil {
			return err
		}
		return clients[i].EndTransaction(p.ctx, kgo.TryCommit)
	}, err
}

// shareGroups returns new share groups that begin at the start of the topic.
func (p *probe) shareGroups() ([]string, error) {
	groups, err := p.coordinatedNames(p.groups, p.admin.FindGroupCoordinators)
	if err != nil {
		return nil, err
	}
	return groups, inParallel(p.groups, p.groups, func(i, _ int) error {
		return harness.Until(p.ctx, 50*time.Millisecond, "let a share group begin at offset 0", func() error {
			altered, err := p.admin.AlterShareGroupOffsets(p.ctx, groups[i], p.allOffsets(0))
			return errors.Join(err, altered.Error())
		})
	})
}

// share lets share groups read and accept a backlog. Each group has at least one client.
func (p *probe) share() (float64, error) {
	if err := p.filledTopic(); err != nil {
		return 0, err
	}
	groups, err := p.shareGroups()
	if err != nil {
		return 0, err
	}

	// A member fetches as soon as it has joined, so the conditions must already apply.
	p.impose()
	members, err := p.connect(max(p.clients, p.groups), func(i int) []kgo.Opt {
		return []kgo.Opt{kgo.ShareGroup(groups[i%p.groups]), kgo.ConsumeTopics(p.topic.name)}
	})
	if err != nil {
		return 0, err
	}

	// Each poll accepts the records of the previous one. The first error ends the measurement.
	var polling sync.WaitGroup
	defer polling.Wait()
	ctx, stop := context.WithCancelCause(p.ctx)
	defer stop(nil)
	records, firstRecord := newTally(p.groups*p.backlog()), make(chan time.Time, 1)
	signalFirst := sync.OnceFunc(func() { firstRecord <- time.Now() })
	for _, member := range members {
		polling.Go(func() {
			for ctx.Err() == nil {
				fetches := member.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					stop(err)
				} else if fetches.NumRecords() > 0 {
					signalFirst()
					records.add(fetches.NumRecords())
				}
			}
		})
	}

	// The time for joining does not count.
	select {
	case start := <-firstRecord:
		return records.rate(ctx, start, p.length)
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// metadata lets each client change a setting of the topic, one request at a time. The controller is the leader.
func (p *probe) metadata() (float64, error) {
	if err := p.emptyTopic(); err != nil {
		return 0, err
	}
	if err := p.locateController(); err != nil {
		return 0, err
	}
	clients, err := p.connect(p.clients, func(int) []kgo.Opt { return nil })
	if err != nil {
		return 0, err
	}

	// Every request has a new value, so that the controller cannot skip it.
	var changes atomic.Int64
	return p.closedLoop(p.clients, func(i int) (int, error) {
		retention := strconv.FormatInt(time.Hour.Milliseconds()+changes.Add(1), 10)
		request := kmsg.NewPtrIncrementalAlterConfigsRequest()
		request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.topic.name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &retention}},
		}}
		response, err := request.RequestWith(p.ctx, clients[i].Broker(p.broker().ID))
		if err != nil {
			return 0, err
		}
		return 1, kerr.ErrorForCode(response.Resources[0].ErrorCode)
	})
}
