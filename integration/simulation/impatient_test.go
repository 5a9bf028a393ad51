//go:build linux

package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

var operatorSeeds = flag.Uint64("operators", 8, "how many seeds TestImpatientOperator runs")

// An operator stops or wipes a broker as soon as a safety signal allows it. These properties must hold:
//
//   - Each signal passes eventually, under steady writes.
//   - When it passes, two other voters of each partition have what was acknowledged before the last restart.
//   - While the broker is down, the partitions and the controller accept writes.
//   - No acknowledged record is lost.
func TestImpatientOperator(t *testing.T) {
	first, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	seeds := *operatorSeeds
	if testing.Short() {
		seeds = uint64(len(stopSignals))
	}
	for seed := first; seed < first+seeds; seed++ {
		signal := stopSignals[seed%uint64(len(stopSignals))]
		t.Run(fmt.Sprintf("%s-%d", signal.name, seed), func(t *testing.T) {
			setSeed(t, seed)
			rng := rand.New(rand.NewPCG(seed, 25))
			brokers := []int{3, 3, 3, 4}[rng.IntN(4)]
			sleep := []time.Duration{NeverSleep, time.Second, time.Second}[rng.IntN(3)]
			bubble(t, func(t *testing.T) { newImpatientOperator(t, rng, brokers, sleep).run(signal.allows) })
		})
	}
}

// stopSignal returns nil if it allows a broker to stop.
type stopSignal func(o *impatientOperator, ctx context.Context, b *Broker) error

var stopSignals = []struct {
	name   string
	allows stopSignal
}{
	{"probe", (*impatientOperator).probesPass},
	{"check", (*impatientOperator).checkPasses},
	{"drain", (*impatientOperator).drainEnds},
	{"metric", (*impatientOperator).metricAllows},
}

// The partitions of the operator's topic.
const (
	busyPartition      int32 = iota // written all the time
	idlePartition                   // written only while a broker is down
	untouchedPartition              // written only during the last stop
	operatorPartitions
)

const (
	operatorStops = 3
	// offlineAfter allows for a failover by Raft's own timers. The stopped broker does not return meanwhile.
	offlineAfter = time.Minute
)

// impatientOperator uses the brokers' ports from a machine of its own.
type impatientOperator struct {
	t     *testing.T
	c     *Cluster
	rng   *rand.Rand
	host  *simnet.Host
	topic *meta.Topic

	mu    sync.Mutex // guards acked
	acked [operatorPartitions][]written
}

// newImpatientOperator starts a cluster, and creates the topic.
func newImpatientOperator(t *testing.T, rng *rand.Rand, brokers int, sleep time.Duration) *impatientOperator {
	o := &impatientOperator{t: t, rng: rng}
	o.c = startCluster(t, Options{
		Seed: rng.Uint64(), Brokers: brokers, Dir: tempDir(t), Policy: "fsync", SyncTime: 2 * time.Millisecond,
		Sleep: sleep,
	})
	o.host = o.c.net.Host("10.1.0.1")
	var err error
	throttled := map[string]string{"follower.replication.throttled.replicas": "*"}
	o.topic, err = o.c.createTopic(t.Context(), "orders", operatorPartitions, throttled)
	testkit.Must(t, err)
	o.mustWork(untouchedPartition)
	return o
}

func (o *impatientOperator) run(allows stopSignal) {
	ctx, cancel := context.WithCancel(o.t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for retry.Sleep(ctx, 300*time.Millisecond) == nil {
			_ = o.write(busyPartition, 0) // Only acknowledged writes are checked.
		}
	})
	var ends [operatorPartitions]int64
	for stop := 1; stop <= operatorStops; stop++ {
		b := o.c.Brokers[o.rng.IntN(len(o.c.Brokers))]
		o.await("the signal does not pass", recoveryLimit, func(ctx context.Context) error { return allows(o, ctx, b) })
		o.checkCopies(b, ends)
		o.stop(b)
		switch {
		case stop == operatorStops:
			o.mustWork(operatorPartitions)
			continue
		case o.rng.IntN(4) > 0: // Otherwise the broker returns before the others have noticed anything.
			o.mustWork(untouchedPartition)
			time.Sleep(time.Duration(o.rng.IntN(2)) * 2 * time.Second) // The idle partition may fall asleep.
		}
		ends = o.ends()
		b.slow.Store(o.rng.Int64N(int64(200 * time.Millisecond)))
		testkit.Must(o.t, b.Start())
		o.undrain(b)
	}
	cancel()
	load.Wait()
	o.checkRecords()
}

// await repeats an attempt until it succeeds, and ends the test if that takes longer than limit.
func (o *impatientOperator) await(failure string, limit time.Duration, attempt func(context.Context) error) {
	o.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(o.c.between(50*time.Millisecond, 500*time.Millisecond)) {
		ctx, cancel := context.WithTimeout(o.t.Context(), 10*time.Second)
		err := attempt(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			o.t.Fatalf("%v: %s: %v", o.c.Now(), failure, err)
		}
	}
}

func (o *impatientOperator) stop(b *Broker) {
	graceful, wipe := o.rng.IntN(2) == 0, o.rng.IntN(2) == 0
	o.t.Logf("%v: stop broker %d of %d, graceful %v, wipe %v", o.c.Now(), b.ID, len(o.c.Brokers), graceful, wipe)
	if graceful {
		testkit.Must(o.t, b.Stop())
	} else {
		testkit.Must(o.t, b.Kill(false))
	}
	if wipe {
		testkit.Must(o.t, b.disk.Wipe(o.rng.Uint64()))
	}
}

func (o *impatientOperator) undrain(b *Broker) {
	n := nodeOf(o.c.Brokers[int(b.ID)%len(o.c.Brokers)])
	if n.Image().Draining(b.ID) {
		o.await("no undrain", offlineAfter, func(ctx context.Context) error { return n.Admin.Drain(ctx, b.ID, false) })
	}
}

// mustWork writes to the first partitions and to the metadata. The throttle makes a copy of these records take seconds.
func (o *impatientOperator) mustWork(partitions int32) {
	for part := range partitions {
		failure := fmt.Sprintf("partition %d is offline", part)
		o.await(failure, offlineAfter, func(context.Context) error { return o.write(part, 4000) })
	}
	o.throttle(5000 + o.rng.IntN(5000))
}

func (o *impatientOperator) throttle(bytesPerSecond int) {
	rate := map[string]*string{"follower.replication.throttled.rate": new(strconv.Itoa(bytesPerSecond))}
	o.await("the controller is offline", offlineAfter, func(ctx context.Context) error {
		return o.c.any().Admin.AlterConfigs(ctx, int8(kmsg.ConfigResourceTypeBroker), "", rate, false)
	})
}

func (o *impatientOperator) write(part int32, padding int) error {
	_, p, err := o.c.leading(o.topic.ID, part)
	if err != nil {
		return err
	}
	var batch record.Builder
	value := fmt.Sprint(o.c.uint64(), strings.Repeat(".", padding))
	batch.Add(time.Now().UnixMilli(), nil, []byte(value))
	result := p.Append(batch.Build(), -1, 5*time.Second).Result()
	if result.Err == nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.acked[part] = append(o.acked[part], written{offset: result.BaseOffset, value: value})
	}
	return result.Err
}

// ends returns the offset after the acknowledged records of each partition.
func (o *impatientOperator) ends() (ends [operatorPartitions]int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for part, records := range o.acked {
		for _, w := range records {
			ends[part] = max(ends[part], w.offset+1)
		}
	}
	return ends
}

// checkCopies inspects the replicas on the brokers that will remain.
func (o *impatientOperator) checkCopies(stopping *Broker, ends [operatorPartitions]int64) {
	for part, end := range ends {
		if end == 0 {
			continue
		}
		var have []int32
		for _, b := range o.c.Brokers {
			p, ok := nodeOf(b).Partition(o.topic.ID, int32(part))
			here := func(v partition.Replica) bool { return v.Node == b.ID }
			if ok && b != stopping && p.Status().LogEnd >= end && slices.ContainsFunc(p.Group().Voters(), here) {
				have = append(have, b.ID)
			}
		}
		if len(have) < 2 {
			o.t.Errorf("%v: broker %d may stop, but only %v also have partition %d", o.c.Now(), stopping.ID, have, part)
		}
	}
}

func (o *impatientOperator) checkRecords() {
	for part := range operatorPartitions {
		for _, w := range o.acked[part] {
			o.await(fmt.Sprintf("offset %d of partition %d is lost", w.offset, part), offlineAfter,
				func(context.Context) error { return o.find(part, w) })
		}
	}
}

func (o *impatientOperator) find(part int32, w written) error {
	_, p, err := o.c.leading(o.topic.ID, part)
	if err != nil {
		return err
	}
	records, err := readAt(p, w.offset, -1)
	if err == nil && (len(records) == 0 || string(records[0].Value) != w.value) {
		return errors.New("the log has no record or another one there")
	}
	return err
}

func (o *impatientOperator) dial(ctx context.Context, _, address string) (net.Conn, error) {
	return o.host.Dial(ctx, address)
}

func (o *impatientOperator) http(b *Broker) api.Client {
	return api.Client{Root: "http://" + b.ip() + ":9644", Transport: &http.Transport{DialContext: o.dial}}
}

func (o *impatientOperator) anyBroker() *Broker { return o.c.Brokers[o.c.intN(len(o.c.Brokers))] }

// probesPass is the disruption budget of the manifests: all other pods are ready.
func (o *impatientOperator) probesPass(ctx context.Context, stopping *Broker) error {
	for _, b := range o.c.Brokers {
		if b == stopping {
			continue
		}
		if err := o.http(b).Get(ctx, api.InSyncProbe, nil); err != nil {
			return fmt.Errorf("broker %d: %w", b.ID, err)
		}
	}
	return nil
}

// checkPasses is `balsa cluster status --check`.
func (o *impatientOperator) checkPasses(ctx context.Context, _ *Broker) error {
	return o.checkThrough(ctx, o.anyBroker())
}

func (o *impatientOperator) checkThrough(ctx context.Context, b *Broker) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.kafkaAddress()), kgo.Dialer(o.dial), kgo.DisableClientMetrics())
	if err != nil {
		return err
	}
	defer client.Close()
	s, err := operations.ReadHealth(ctx, operations.NewClient(client))
	if err != nil {
		return err
	}
	if s.Diagnose(time.Now(), "balsa", strings.Clone); !s.Healthy {
		return errors.New(s.Diagnosis[0].Says)
	}
	return nil
}

// drainEnds is `balsa cluster drain --wait`.
func (o *impatientOperator) drainEnds(ctx context.Context, b *Broker) error {
	s, err := o.http(o.anyBroker()).Broker(ctx, b.ID, api.Drain)
	if err == nil && !s.Done() {
		return errors.New(operations.BrokerLine(s))
	}
	return err
}

func (o *impatientOperator) metricAllows(ctx context.Context, b *Broker) error {
	body, _, err := o.http(b).Raw(ctx, http.MethodGet, "/metrics", 1<<20)
	if err == nil && !strings.Contains(string(body), "\nbalsa_broker_can_stop 1\n") {
		return errors.New("balsa_broker_can_stop is not 1")
	}
	return err
}
