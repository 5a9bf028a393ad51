//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// offline runs a command that asks no broker.
func offline(t *testing.T, args ...string) (string, error) {
	t.Helper()
	bin, err := harness.Build()
	testkit.Must(t, err)
	out, err := exec.CommandContext(deadline(t, time.Minute), bin, args...).CombinedOutput()
	return string(out), err
}

// Two of three brokers are destroyed under load, with their disks. The third goes on with all that it had; then two new ones take
// their places, and everything is replicated again by itself. The commands are those of docs/disaster-recovery.md.
func TestTwoOfThreeDestroyed(t *testing.T) {
	t.Parallel()
	const topic, partitions = "kept", int32(3)
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	retention := "123456789"
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), topic, partitions, 3, map[string]*string{"retention.ms": &retention}))
	cl, err := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	testkit.Must(t, err)
	committed := kadm.Offsets{}
	committed.AddOffset(topic, 1, 42, -1)
	until(t, "the group has offsets", func(ctx context.Context) error { return kadm.NewClient(cl).CommitAllOffsets(ctx, "readers", committed) })

	// Acknowledged records, by partition and offset.
	var mu sync.Mutex
	acked := make([]map[int64]string, partitions)
	count := 0
	for p := range acked {
		acked[p] = make(map[int64]string)
	}
	ctx, cancel := context.WithCancel(deadline(t, 5*time.Minute))
	var load sync.WaitGroup
	for w := range 6 {
		load.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				v := fmt.Sprintf("%d/%d", w, i)
				r, err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: int32(w) % partitions, Value: []byte(v)}).First()
				if err != nil {
					continue
				}
				mu.Lock()
				acked[r.Partition][r.Offset] = v
				count++
				mu.Unlock()
			}
		})
	}
	until(t, "enough records are acknowledged", func(context.Context) error {
		mu.Lock()
		defer mu.Unlock()
		if count <= 300 {
			return fmt.Errorf("%d are", count)
		}
		return nil
	})
	last := c.Nodes[2]
	for _, n := range c.Nodes[:2] {
		testkit.Must(t, n.Kill())
		testkit.Must(t, os.RemoveAll(n.Dir))
	}
	time.Sleep(time.Second) // the producers go on, in vain
	cancel()
	cl.Close() // else it waits for what may have been stored
	load.Wait()
	if out, err := offline(t, "cluster", "recover", "--data-dir", last.Dir); err == nil || !strings.Contains(out, "stop the broker first") {
		t.Fatalf("on a broker that runs: %v\n%s", err, out)
	}
	testkit.Must(t, last.Stop())
	type log struct {
		batches map[int64][32]byte
		end     int64
	}
	before := make([]log, partitions)
	for p := range before {
		before[p].batches, before[p].end, err = last.Batches(topic, int32(p))
		testkit.Must(t, err)
	}

	out, err := offline(t, "cluster", "recover", "--data-dir", last.Dir)
	if err != nil || !strings.Contains(out, "Nothing was changed") {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Log(out)
	out, err = offline(t, "cluster", "recover", "--data-dir", last.Dir, "--accept-data-loss", "-o", "json")
	var done struct {
		Next string `json:"next_cluster_id"`
		Done bool   `json:"done"`
	}
	if err != nil || json.Unmarshal([]byte(out), &done) != nil || !done.Done || done.Next == "" {
		t.Fatalf("%v\n%s", err, out)
	}
	testkit.Must(t, last.Start())
	testkit.Must(t, last.WaitReady(deadline(t, time.Minute)))
	out, err = operate(deadline(t, time.Minute), last, "partition", "recover", "--all")
	if err != nil || !strings.Contains(out, topic) || !strings.Contains(out, "__consumer_offsets") {
		t.Fatalf("%v\n%s", err, out)
	}
	out, err = operate(deadline(t, time.Minute), last, "partition", "recover", "--all", "--accept-data-loss")
	testkit.Must(t, err)
	t.Log(out[:min(len(out), 2000)])

	check := func() {
		t.Helper()
		final, err := c.ReadAll(deadline(t, time.Minute), topic, partitions)
		testkit.Must(t, err)
		lost := 0
		for p := range partitions {
			got := make(map[int64]string)
			for _, r := range final[p] {
				got[r.Offset] = string(r.Value)
			}
			for offset, v := range acked[p] {
				if offset >= before[p].end {
					lost++ // it had not reached the survivor
				} else if got[offset] != v {
					t.Errorf("partition %d, offset %d: %q, acknowledged was %q", p, offset, got[offset], v)
				}
			}
		}
		t.Logf("%d acknowledged records checked, %d had not reached the survivor", count, lost)
	}
	for p := range partitions {
		_, err := c.Leader(deadline(t, time.Minute), topic, p)
		testkit.Must(t, err)
	}
	check()
	cl, err = c.Client(kgo.DefaultProduceTopic(topic))
	testkit.Must(t, err)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	testkit.Must(t, cl.ProduceSync(deadline(t, time.Minute), kgo.StringRecord("after")).FirstErr())
	var configs kadm.ResourceConfigs
	var offsets kadm.OffsetResponses
	until(t, "offsets and configurations are known", func(ctx context.Context) (err error) { // the client still tries addresses where nobody is
		if offsets, err = adm.FetchOffsets(ctx, "readers"); err == nil {
			configs, err = adm.DescribeTopicConfigs(ctx, topic)
		}
		return err
	})
	if o, ok := offsets.Lookup(topic, 1); !ok || o.At != 42 {
		t.Errorf("the group's offset is %+v", o)
	}
	if !strings.Contains(fmt.Sprint(configs[0].Configs), "retention.ms") {
		t.Errorf("the topic's configuration is %+v", configs)
	}

	// New brokers under the old ids, with empty disks.
	for _, n := range c.Nodes[:2] {
		testkit.Must(t, os.MkdirAll(n.Dir, 0o755))
		testkit.Must(t, n.Start())
	}
	testkit.Must(t, c.WaitReady(deadline(t, 2*time.Minute)))
	waitReplicasEqual(t, c, topic, partitions)
	check()
	until(t, "the cluster is whole", func(ctx context.Context) error { // internal topics too
		return says(ctx, c, "", "cluster", "status", "--check")
	})
	testkit.Must(t, last.Kill()) // nothing rests on it alone any more
	cl2, err := c.Client(kgo.DefaultProduceTopic(topic))
	testkit.Must(t, err)
	defer cl2.Close()
	testkit.Must(t, cl2.ProduceSync(deadline(t, time.Minute), kgo.StringRecord("without the survivor")).FirstErr())
	testkit.Must(t, c.CreateTopic(deadline(t, time.Minute), "new", 1, 2, nil))
	testkit.Must(t, last.Start())
	testkit.Must(t, c.WaitReady(deadline(t, time.Minute)))
	for p := range partitions {
		now, _, err := last.Batches(topic, p)
		testkit.Must(t, err)
		for offset, sum := range before[p].batches {
			if now[offset] != sum {
				t.Errorf("partition %d: the survivor's batch at offset %d is another one, or gone", p, offset)
			}
		}
	}
}
