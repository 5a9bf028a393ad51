//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// profiling is the setting that memoryOf needs. It also lets a developer profile the brokers during a section.
const profiling = "balsa.http.pprof.enable=true"

const sleepingMemory = "Memory per sleeping replica of a "

// memoryUse is the mean memory of a broker, in MiB.
type memoryUse struct {
	// live is the heap after a garbage collection, plus the goroutine stacks. Unlike resident memory, it does not
	// depend on when the runtime returns free memory to the system.
	live     float64
	resident float64
}

func (r *Run) memoryOf(c *harness.Cluster) (use memoryUse, err error) {
	brokers := float64(len(c.Nodes))
	use.resident = rssMiB(c.Nodes...) / brokers
	for _, n := range c.Nodes {
		for range 2 { // The second collection frees what pools and finalizers have kept.
			if err := get(r.timeout(time.Minute), n, "/debug/pprof/heap?gc=1"); err != nil {
				return use, err
			}
		}
		m, err := n.Metrics(r.ctx)
		if err != nil {
			return use, err
		}
		use.live += (m["go_memstats_heap_alloc_bytes"] + m["go_memstats_stack_inuse_bytes"]) / (1 << 20) / brokers
	}
	return use, nil
}

// sizing measures what one replica of each kind costs, in one cluster that grows step by step.
func sizing(r *Run) error {
	c, err := r.cluster(3, "cluster", profiling)
	if err != nil {
		return err
	}
	defer c.Close()
	return r.measureSizes(c)
}

// sizingTrial makes the figures of sizing the samples of a comparison. The cluster needs the setting profiling.
func sizingTrial(c *comparison) error {
	turn := &Run{options: c.options, ctx: c.ctx}
	err := turn.measureSizes(c.brokers)
	for _, f := range turn.result.Figures {
		f.Product = c.product
		c.samples = append(c.samples, f)
	}
	return err
}

func (r *Run) measureSizes(c *harness.Cluster) (err error) {
	count := r.sized(1000)
	s := &sizer{Run: r, c: c, count: count}
	if s.last, err = r.memoryOf(c); err != nil {
		return err
	}
	r.info("Resident memory of an empty broker", "MiB", s.last.resident, nil)
	ctx := r.timeout(10 * time.Minute)

	var partitions []partitionID
	err = s.measureKind("partition", func() (err error) {
		partitions, err = createPartitions(ctx, c, "sized", unwrittenPerWritten*count)
		return err
	}, func(from, to int) error { return writeEach(ctx, c, partitions[from:to]) })
	if err != nil {
		return err
	}
	const prefix = "queue-"
	err = s.measureKind("queue", func() error { return declareQueues(ctx, c, prefix, unwrittenPerWritten*count) },
		func(from, to int) error { return publishToEach(ctx, c, prefix, from, to) })
	if err != nil {
		return err
	}
	return withChannel(ctx, c.Nodes[0].KafkaAddr, func(ch *rabbit.Channel) error {
		for range count {
			if _, _, err := subscribe(ch, "", ""); err != nil {
				return err
			}
		}
		added, err := s.addedKiB()
		r.info("Memory per temporary queue with a consumer, summed over three brokers", "KiB", 3*added/float64(count),
			nil)
		return err
	})
}

// unwrittenPerWritten is how many replicas sizing creates for each one that it writes. Unwritten replicas are so small
// that it needs more of them.
const unwrittenPerWritten = 10

// sizer is the state of the section sizing.
type sizer struct {
	*Run
	c     *harness.Cluster
	count int       // the number of partitions or queues that are written
	last  memoryUse // at the previous step
}

// addedKiB returns how much the live memory of a broker has grown since the previous call.
func (s *sizer) addedKiB() (float64, error) {
	before := s.last
	var err error
	s.last, err = s.memoryOf(s.c)
	return (s.last.live - before.live) * 1024, err
}

// measureKind creates partitions or queues, writes to a range of them, and lets them fall asleep.
func (s *sizer) measureKind(kind string, create func() error, write func(from, to int) error) error {
	ctx, count := s.timeout(5*time.Minute), float64(s.count)
	if err := errors.Join(s.c.SetSleepTime(ctx, time.Second), create()); err != nil {
		return err
	}
	added, err := s.addedKiB()
	if err != nil {
		return err
	}
	unwritten := added / (unwrittenPerWritten * count)
	s.info("Memory per replica of a "+kind+" that was never written", "KiB", unwritten, nil)

	// Waking the first range grows the buffers and tables that all replicas share, including those of the Go runtime.
	if err := errors.Join(s.c.SetSleepTime(ctx, time.Hour), write(0, s.count)); err != nil {
		return err
	}
	if err := errors.Join(s.c.SetSleepTime(ctx, time.Second), awaitSleep(ctx, s.c)); err != nil {
		return err
	}
	if _, err := s.addedKiB(); err != nil {
		return err
	}
	disk := dirSize(filepath.Join(s.c.Nodes[0].Dir, "topics"))
	if err := errors.Join(s.c.SetSleepTime(ctx, time.Hour), write(s.count, 2*s.count)); err != nil {
		return err
	}
	cores, err := s.idleCores(time.Duration(s.rounds(4, 1))*time.Second, s.c)
	if err != nil {
		return err
	}
	counts, err := s.c.Nodes[0].Metrics(ctx)
	if err != nil {
		return err
	}
	if awake := counts["balsa_broker_awake_replicas"]; awake < count {
		return fmt.Errorf("only %v of %v replicas stayed awake; use a smaller -size", awake, count)
	}
	awake, err := s.addedKiB()
	if err := errors.Join(err, s.c.SetSleepTime(ctx, time.Second), awaitSleep(ctx, s.c)); err != nil {
		return err
	}
	released, err := s.addedKiB()
	s.info(sleepingMemory+kind, "KiB", unwritten+(awake+released)/count, nil)
	s.info("Memory per awake replica of a "+kind, "KiB", unwritten+awake/count, nil)
	s.info("CPU of three brokers per 1,000 "+kind+"s that are awake but idle", "cores", cores[0]*1000/count, nil)
	disk = dirSize(filepath.Join(s.c.Nodes[0].Dir, "topics")) - disk
	s.info("Disk space per sleeping replica of a "+kind+" with one record", "KiB", float64(disk)/1024/count, nil)
	return err
}

// publishToEach publishes one message to each queue in a range of those that declareQueues has declared.
func publishToEach(ctx context.Context, c *harness.Cluster, prefix string, from, to int) error {
	const clients = 16
	return inParallel(clients, clients, func(client, _ int) error {
		return withChannel(ctx, c.Nodes[client%len(c.Nodes)].KafkaAddr, func(ch *rabbit.Channel) error {
			err := ch.Confirm(false)
			for i := from + client; i < to && err == nil; i += clients {
				err = publishConfirmed(ch, "", prefix+strconv.Itoa(i), 1, 100, 0)
			}
			return err
		})
	})
}

// idleCores returns how many cores each cluster uses during d. It first lets the work caused by new topics finish.
func (r *Run) idleCores(d time.Duration, clusters ...*harness.Cluster) ([]float64, error) {
	if err := retry.Sleep(r.ctx, min(d, 10*time.Second)); err != nil {
		return nil, err
	}
	cores := make([]float64, len(clusters))
	for i, c := range clusters {
		cores[i] = cpuSeconds(c.Nodes)
	}
	err := retry.Sleep(r.ctx, d)
	for i, c := range clusters {
		cores[i] = (cpuSeconds(c.Nodes) - cores[i]) / d.Seconds()
	}
	return cores, err
}
