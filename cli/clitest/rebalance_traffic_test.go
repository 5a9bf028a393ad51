package clitest

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

func TestFiveBrokers(t *testing.T) {
	t.Parallel()
	first := servertest.StartCluster(t, 5, func(int) map[string]string {
		return map[string]string{"balsa.http.listen": loopback.Any(t)}
	})[0]
	stage := func(t *testing.T) moveStage { return moveStage{commands{t, first.Address}, first.HTTPAddress()} }
	t.Run("a rebalance evens out a skewed load", func(t *testing.T) { stage(t).skewedLoad() })
	t.Run("two brokers leave with one plan", func(t *testing.T) { stage(t).twoLeave() })
}

// skewedSize returns the bytes that a partition gets in each round. Broker 1 leads all the busy partitions at first.
func skewedSize(partition int32) int {
	if partition%5 == 0 {
		return 16 << 10
	}
	return 256
}

// runSkewedLoad writes and reads topic t. It writes in rounds, so the ratios do not depend on the machine's speed.
func (s moveStage) runSkewedLoad(partitions int32) (stop func()) {
	cl := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ConsumeTopics("t"),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond))
	ctx, cancel := context.WithCancel(s.t.Context())
	round := func() error {
		var records []*kgo.Record
		for p := range partitions {
			records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: make([]byte, skewedSize(p))})
		}
		return cl.ProduceSync(ctx, records...).FirstErr()
	}
	testkit.Must(s.t, round())
	var load sync.WaitGroup
	load.Go(func() {
		for retry.Sleep(ctx, 30*time.Millisecond) == nil {
			if err := round(); err != nil && ctx.Err() == nil {
				s.t.Error(err)
			}
		}
	})
	load.Go(func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx)
		}
	})
	return func() {
		cancel()
		load.Wait()
	}
}

// skew returns the highest ratio of a broker's load to the mean, from the actual leaders and replicas.
func (s moveStage) skew() float64 {
	var states []operations.PartitionState
	testkit.Must(s.t, json.Unmarshal([]byte(s.must("partition list t -o json")), &states))
	var led, stored [6]float64
	var total float64
	for _, p := range states {
		size := float64(skewedSize(p.Partition))
		led[max(p.Leader, 0)] += size
		total += size
		for _, id := range p.Replicas {
			stored[id] += size / float64(len(p.Replicas))
		}
	}
	return max(slices.Max(led[:]), slices.Max(stored[:])) / (total / 5)
}

func (s moveStage) skewedLoad() {
	const partitions = 25
	var lists []string
	for p := range partitions {
		lists = append(lists, fmt.Sprintf("%d:%d:%d", p%5+1, (p+1)%5+1, (p+2)%5+1))
	}
	s.must("topic create t --replica-assignment "+strings.Join(lists, ","), "25 partitions, replication factor 3")
	defer s.runSkewedLoad(partitions)()
	s.must("cluster plan --measure 0", "the cluster is balanced", "unknown unknown")
	s.awaitsPage("/v1/console/plan?measure=0", `"traffic":null`)
	s.awaitsPage("/console/plan?measure=1", `badge">traffic`)

	var made plan.Plan
	testkit.Must(s.t, json.Unmarshal([]byte(s.must("cluster rebalance --measure 2s --yes --wait -o json")), &made))
	before, after := made.Before[0].Traffic, made.After[0].Traffic
	if before.Clients <= before.Writes || after.Clients >= before.Clients/2 {
		s.t.Errorf("the preview omits the reads of broker 1, or does not relieve it: %+v, then %+v", before, after)
	}
	s.must("cluster rebalance --measure 2s --yes --wait", "nothing needs to move")
	testkit.UntilOK(s.t, "every broker is within 20 % of the mean", func() error {
		if ratio := s.skew(); ratio > 1.2 {
			return fmt.Errorf("the busiest has %.2f times the mean", ratio)
		}
		return nil
	})
	s.must("cluster plan --measure 0", "the cluster is balanced")
}

func (s moveStage) twoLeave() {
	s.must("topic delete t")
	s.must("topic create t --replica-assignment 4:5:1,4:1:2")
	s.fails("cluster decommission 3,4 5", base.ExitFailed, "brokers 3, 4 and 5 cannot be decommissioned")
	s.must("cluster decommission 4 5 --dry-run", "t 0 4,5,1 3,2,1", "t 1 4,1,2 3,1,2", "broker 5: active")
	s.must("cluster decommission 4 5 --throttle 1GB --wait", "broker 4: decommissioned broker 5: decommissioned")
	s.awaitsThrottleSettings(0)
}
