package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/internal/retry"
)

// PipelineOptions configure a pipeline. The defaults are 4 partitions, 2 members per stage and no kills.
type PipelineOptions struct {
	Records, Members int
	Partitions       int32
	// Rate is the number of records that the source writes per second. 0 means no limit.
	Rate int
	// KillEvery is the interval between broker kills. A killed broker is restarted after one second.
	KillEvery time.Duration
	Logf      func(format string, args ...any)
}

// PipelineResult counts the events of a run, so that a test can check that the intended faults occurred.
type PipelineResult struct {
	Took                                  time.Duration
	Kills, Polls                          int
	Committed, Aborted, Restarted, Writes int64
}

// PipelineSettings shorten the session timeout for a pipeline whose brokers are killed. A member that dies while its
// coordinator is down cannot leave the group, and each new coordinator waits a full session timeout for it, as in
// Kafka. With the KIP-848 default of 45 s and a kill every few seconds, the member would keep its partitions forever.
var PipelineSettings = []string{
	"group.consumer.min.session.timeout.ms=6000", "group.consumer.session.timeout.ms=6000",
	"group.consumer.min.heartbeat.interval.ms=1000", "group.consumer.heartbeat.interval.ms=1000",
}

// pipelineStages select the protocols of each stage: KIP-890 transactions in a classic group, Kafka 3.7 transactions
// with AddPartitionsToTxn, and KIP-890 transactions in a KIP-848 group.
var pipelineStages = []func() []kgo.Opt{
	func() []kgo.Opt { return []kgo.Opt{kgo.Balancers(kgo.CooperativeStickyBalancer())} },
	func() []kgo.Opt {
		return []kgo.Opt{kgo.Balancers(kgo.RangeBalancer()), kgo.MaxVersions(kversion.V3_7_0())}
	},
	func() []kgo.Opt { return []kgo.Opt{kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()} },
}

type pipeline struct {
	c *Cluster
	o PipelineOptions
	r PipelineResult

	out atomic.Int64 // records that reached the last topic

	mu  sync.Mutex
	bad []error
}

// RunPipeline passes records through three transactional consume-transform-produce stages while brokers are killed. It
// checks that a read_committed consumer sees each record exactly once at each stage, and that no group's offsets move
// backwards.
func (c *Cluster) RunPipeline(ctx context.Context, o PipelineOptions) (PipelineResult, error) {
	if o.Partitions == 0 {
		o.Partitions = 4
	}
	if o.Members == 0 {
		o.Members = 2
	}
	if o.Logf == nil {
		o.Logf = func(string, ...any) {}
	}
	p := &pipeline{c: c, o: o}
	began := time.Now()
	err := p.run(ctx)
	p.r.Took = time.Since(began)
	return p.r, err
}

func pipeTopic(stage int) string { return fmt.Sprintf("pipe-%d", stage) }
func pipeGroup(stage int) string { return fmt.Sprintf("pipe-stage-%d", stage) }

func (p *pipeline) fault(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.bad) < 10 {
		p.bad = append(p.bad, err)
	}
}

func (p *pipeline) run(ctx context.Context) error {
	var groups []string
	for s := range len(pipelineStages) + 1 {
		if err := p.c.CreateTopic(ctx, pipeTopic(s), p.o.Partitions, 3, nil); err != nil {
			return err
		}
		if s < len(pipelineStages) {
			groups = append(groups, pipeGroup(s))
		}
	}
	watch, err := p.c.WatchOffsets(groups...)
	if err != nil {
		return err
	}
	work, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { p.source(work) })
	for s := range pipelineStages {
		for m := range p.o.Members {
			wg.Go(func() { p.member(work, s, m) })
		}
	}
	kills, stopKills := context.WithCancel(work)
	killed := make(chan error, 1)
	go func() { killed <- p.kill(kills) }()

	err = p.sink(ctx)
	stopKills()
	err = errors.Join(err, <-killed)
	stop()
	wg.Wait()
	polls, last, wentBack := watch.Stop(ctx)
	p.r.Polls = polls
	err = errors.Join(err, wentBack)
	for s := range len(pipelineStages) + 1 {
		if e := p.check(ctx, s, last); e != nil {
			err = errors.Join(err, e)
		}
	}
	return errors.Join(err, errors.Join(p.bad...))
}

// source writes each record once, with an idempotent producer.
func (p *pipeline) source(ctx context.Context) {
	cl, err := p.c.Client(kgo.DefaultProduceTopic(pipeTopic(0)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(10_000),
		kgo.ProducerOnDataLossDetected(func(topic string, part int32) {
			p.fault(fmt.Errorf("the source was told that records of %s/%d are lost", topic, part))
		}))
	if err != nil {
		p.fault(err)
		return
	}
	defer cl.Close()
	began := time.Now()
	for i := range p.o.Records {
		if p.o.Rate > 0 && i%100 == 0 {
			if retry.Sleep(ctx, time.Until(began.Add(time.Duration(i)*time.Second/time.Duration(p.o.Rate)))) != nil {
				return
			}
		}
		cl.Produce(ctx, &kgo.Record{Partition: int32(i) % p.o.Partitions, Value: fmt.Appendf(nil, "%d", i)}, func(_ *kgo.Record, err error) {
			if err != nil && ctx.Err() == nil {
				p.fault(fmt.Errorf("source: %w", err))
			}
		})
	}
	if err := cl.Flush(ctx); err != nil && ctx.Err() == nil {
		p.fault(fmt.Errorf("source: %w", err))
	}
}

// member runs one member of a stage. Like an application, it restarts after a fatal transaction error.
func (p *pipeline) member(ctx context.Context, stage, number int) {
	for ctx.Err() == nil {
		opts := append(pipelineStages[stage](),
			kgo.ConsumerGroup(pipeGroup(stage)), kgo.ConsumeTopics(pipeTopic(stage)), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(250*time.Millisecond),
			kgo.TransactionalID(fmt.Sprintf("%s-%d", pipeGroup(stage), number)), kgo.TransactionTimeout(15*time.Second),
			kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second), kgo.RebalanceTimeout(15*time.Second),
			kgo.DefaultProduceTopic(pipeTopic(stage+1)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		)
		s, err := kgo.NewGroupTransactSession(p.c.ClientOpts(opts...)...)
		if err != nil {
			p.fault(err)
			return
		}
		if err := p.transact(ctx, s); err != nil && ctx.Err() == nil {
			atomic.AddInt64(&p.r.Restarted, 1)
			p.o.Logf("stage %d member %d starts again: %v", stage, number, err)
		}
		s.Close()
	}
}

func (p *pipeline) transact(ctx context.Context, s *kgo.GroupTransactSession) error {
	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		fs := s.PollRecords(poll, 500)
		cancel()
		for _, e := range fs.Errors() {
			if errors.Is(e.Err, kgo.ErrClientClosed) {
				return e.Err
			}
		}
		recs := fs.Records()
		if len(recs) == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return fmt.Errorf("begin: %w", err)
		}
		for _, r := range recs {
			s.Produce(ctx, &kgo.Record{Partition: (r.Partition + 1) % p.o.Partitions, Value: append(r.Value, '+')}, nil)
		}
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		committed, err := s.End(end, kgo.TryCommit)
		cancel()
		switch {
		case err != nil:
			return fmt.Errorf("end: %w", err)
		case committed:
			atomic.AddInt64(&p.r.Committed, 1)
			atomic.AddInt64(&p.r.Writes, int64(len(recs)))
		default:
			atomic.AddInt64(&p.r.Aborted, 1)
		}
	}
	return nil
}

// sink reads the last topic until it has seen every record.
func (p *pipeline) sink(ctx context.Context) error {
	parts := map[int32]kgo.Offset{}
	for i := range p.o.Partitions {
		parts[i] = kgo.NewOffset().At(0)
	}
	cl, err := p.c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{pipeTopic(len(pipelineStages)): parts}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(250*time.Millisecond))
	if err != nil {
		return err
	}
	defer cl.Close()
	seen := make([]bool, p.o.Records)
	for n, told := 0, time.Now(); n < p.o.Records; {
		fs := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("%d of %d records came out: %w", n, p.o.Records, ctx.Err())
		}
		fs.EachRecord(func(r *kgo.Record) {
			i, err := p.number(r.Value, len(pipelineStages))
			if err != nil {
				p.fault(err)
				return
			}
			if !seen[i] {
				seen[i] = true
				n++
				p.out.Add(1)
			}
		})
		if time.Since(told) > 10*time.Second {
			told = time.Now()
			p.o.Logf("%d of %d records came out", n, p.o.Records)
		}
	}
	return nil
}

// number parses a record of a stage. A record is its number, followed by a plus sign for each stage that it has passed.
func (p *pipeline) number(value []byte, stage int) (int, error) {
	digits, ok := strings.CutSuffix(string(value), strings.Repeat("+", stage))
	i, err := strconv.Atoi(digits)
	if !ok || err != nil || i < 0 || i >= p.o.Records {
		return 0, fmt.Errorf("record %q in %s", value, pipeTopic(stage))
	}
	return i, nil
}

// kill kills and restarts one broker at a time. It waits for new output before each kill, so that the pipeline makes
// progress on a slow machine.
func (p *pipeline) kill(ctx context.Context) error {
	if p.o.KillEvery == 0 {
		return nil
	}
	for last := int64(-1); ; last = p.out.Load() {
		for wait := true; wait; wait = p.out.Load() == last {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(p.o.KillEvery):
			}
		}
		n := p.c.Nodes[rand.IntN(len(p.c.Nodes))]
		if err := n.Kill(); err != nil {
			return err
		}
		p.r.Kills++
		p.o.Logf("killed broker %d", n.ID)
		time.Sleep(time.Second)
		if err := n.Start(); err != nil {
			return err
		}
		ready, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		err := n.WaitReady(ready)
		cancel()
		if err != nil {
			return err
		}
	}
}

// check verifies that a stage's topic contains each record exactly once, and that the stage's group has committed past
// the last record.
func (p *pipeline) check(ctx context.Context, stage int, committed map[string]map[string]map[int32]int64) error {
	topic := pipeTopic(stage)
	all, err := p.c.ReadAll(ctx, topic, p.o.Partitions, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	times := make([]int, p.o.Records)
	for part, recs := range all {
		last := int64(-1)
		for _, r := range recs {
			if r.Control {
				continue
			}
			i, err := p.number(r.Value, stage)
			if err != nil {
				return err
			}
			times[i]++
			last = r.Offset
		}
		if stage < len(pipelineStages) {
			if at := committed[pipeGroup(stage)][topic][part]; at <= last {
				return fmt.Errorf("%s/%d: committed %d, the last record is at %d", topic, part, at, last)
			}
		}
	}
	lost, twice, example := 0, 0, ""
	for i, n := range times {
		switch {
		case n == 0:
			lost++
			example = fmt.Sprintf("%d never", i)
		case n > 1:
			twice++
			example = fmt.Sprintf("%d %d times", i, n)
		}
	}
	if lost+twice > 0 {
		return fmt.Errorf("%s: %d records missing, %d more than once (%s)", topic, lost, twice, example)
	}
	return nil
}
