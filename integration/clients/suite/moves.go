package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
)

// moveLeaders repeatedly moves the leaders of all partitions, which also moves the group coordinators. It sleeps for
// pause between moves, and does nothing if pause is 0. The returned function stops the moves, and returns an error if
// no client received NOT_LEADER_OR_FOLLOWER.
func moveLeaders(ctx context.Context, c *harness.Cluster, pause time.Duration) (end func() error) {
	if pause == 0 {
		return func() error { return nil }
	}
	cl, err := c.Client(kgo.SeedBrokers(c.Addresses("PLAINTEXT")...))
	if err == nil {
		_, err = c.AsAdmin(ctx, "", "acl", "allow", "ANONYMOUS", "alter", "--cluster")
	}
	if err != nil {
		return func() error { return err }
	}
	moving, stop := context.WithCancel(ctx)
	moved := make(chan int)
	go func() {
		n := 0
		for moving.Err() == nil {
			n += rotate(moving, kadm.NewClient(cl))
			time.Sleep(pause)
		}
		moved <- n
	}()
	return func() error {
		stop()
		fmt.Println(<-moved, "leaderships were moved")
		cl.Close()
		_, errs, err := c.Requests(ctx)
		if err == nil && errs["NOT_LEADER_OR_FOLLOWER"] == 0 {
			err = errors.New("no client has noticed that leaders moved")
		}
		return err
	}
}

// rotate makes the second replica of each partition the preferred replica and elects it as leader. It returns the
// number of successful elections. Errors are ignored, because the tests create and delete topics at the same time.
func rotate(ctx context.Context, adm *kadm.Client) (moved int) {
	topics, _ := adm.ListTopicsWithInternal(ctx)
	var order kadm.AlterPartitionAssignmentsReq
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if len(p.Replicas) > 1 {
			order.Assign(p.Topic, p.Partition, slices.Concat(p.Replicas[1:], p.Replicas[:1]))
		}
	})
	_, _ = adm.AlterPartitionAssignments(ctx, order)
	elected, _ := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
	for _, partitions := range elected {
		for _, p := range partitions {
			if p.Err == nil {
				moved++
			}
		}
	}
	return moved
}
