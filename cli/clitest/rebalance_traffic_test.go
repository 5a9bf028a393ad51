package clitest

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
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
	t.Run("a rebalance evens out a skewed load", func(t *testing.T) { stage(t).evenOutSkew() })
	t.Run("two brokers leave with one plan", func(t *testing.T) { stage(t).twoLeave() })
}

const (
	// roundPause separates the rounds of the skewed load.
	roundPause = 30 * time.Millisecond
	// A round has one more record for each slowRound that the previous one took, up to maxRecordsEach. That keeps the
	// busy partitions at twice the rate that justifies a move. A higher rate would slow the machine down further.
	slowRound, maxRecordsEach = 250 * time.Millisecond, 6
)

// skewedSize returns the size of a partition's records. Broker 1 leads all the busy partitions at first.
func skewedSize(partition int32) int {
	if partition%5 == 0 {
		return 16 << 10
	}
	return 256
}

// skewedLoad writes and reads topic t. It writes in rounds, so the ratios do not depend on the machine's speed.
type skewedLoad struct {
	began  time.Time
	rounds atomic.Int64
	stop   func()
}

// window returns a period of measurement in which one incomplete round hardly matters.
func (l *skewedLoad) window() time.Duration {
	return max(2*time.Second, 16*time.Since(l.began)/time.Duration(l.rounds.Load())).Round(time.Second)
}

func (s moveStage) startSkewedLoad(partitions int32) *skewedLoad {
	cl := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ConsumeTopics("t"),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond))
	ctx, cancel := context.WithCancel(s.t.Context())
	round := func(recordsEach int) error {
		var records []*kgo.Record
		for p := range partitions {
			for range recordsEach {
				records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: make([]byte, skewedSize(p))})
			}
		}
		return cl.ProduceSync(ctx, records...).FirstErr()
	}
	testkit.Must(s.t, round(1))

	// A slow machine gets larger rounds, because no plan moves a partition for a low rate.
	var running sync.WaitGroup
	load := &skewedLoad{began: time.Now(), stop: func() { cancel(); running.Wait() }}
	load.rounds.Store(1)
	running.Go(func() {
		for last := time.Now(); retry.Sleep(ctx, roundPause) == nil; load.rounds.Add(1) {
			recordsEach := min(1+int(time.Since(last)/slowRound), maxRecordsEach)
			last = time.Now()
			if err := round(recordsEach); err != nil && ctx.Err() == nil {
				s.t.Error(err)
			}
		}
	})
	running.Go(func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx)
		}
	})
	return load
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

func (s moveStage) evenOutSkew() {
	const partitions = 25
	var lists []string
	for p := range partitions {
		lists = append(lists, fmt.Sprintf("%d:%d:%d", p%5+1, (p+1)%5+1, (p+2)%5+1))
	}
	s.must("topic create t --replica-assignment "+strings.Join(lists, ","), "25 partitions, replication factor 3")
	load := s.startSkewedLoad(partitions)
	defer load.stop()
	s.must("cluster plan --measure 0", "the cluster is balanced", "unknown unknown")
	s.awaitsPage("/v1/console/plan?measure=0", `"traffic":null`)
	s.awaitsPage("/console/plan?measure=1", `badge">traffic`)

	rebalance := func() string { return fmt.Sprintf("cluster rebalance --measure %v --yes --wait", load.window()) }
	var made plan.Plan
	testkit.Must(s.t, json.Unmarshal([]byte(s.must(rebalance()+" -o json")), &made))
	before, after := made.Before[0].Traffic, made.After[0].Traffic
	if before.Clients <= before.Writes || after.Clients >= before.Clients/2 {
		s.t.Errorf("the preview omits the reads of broker 1, or does not relieve it: %+v, then %+v", before, after)
	}
	s.must(rebalance(), "nothing needs to move")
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
