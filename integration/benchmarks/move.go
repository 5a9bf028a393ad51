//go:build benchmarks

package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/openloop"
)

const (
	movedTopic      = "moved"
	movedPartitions = 6
	movedRecord     = 16 << 10 // bytes
	// The load during the reassignment has movedLive producers. Each writes one record per interval liveEvery.
	liveEvery = 10 * time.Millisecond
	movedLive = 4
	movedIdle = 10 * time.Second
)

// balsa runs a balsa command against the cluster, and passes each line of its standard output to read.
func balsa(ctx context.Context, c *harness.Cluster, read func(line []byte) error, args ...string) error {
	bin, err := harness.Build()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, bin, append(args, "--brokers", strings.Join(c.Bootstrap(), ","))...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for err == nil && lines.Scan() {
		if read != nil {
			err = read(lines.Bytes())
		}
	}
	if err != nil {
		_ = cmd.Process.Kill()
	}
	if werr := cmd.Wait(); werr != nil && err == nil {
		err = fmt.Errorf("balsa %s: %w: %s", strings.Join(args, " "), werr, stderr.String())
	}
	return err
}

// live is a steady load. It records the latency of each record from the time the record was due.
type live struct {
	cl   *kgo.Client
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu   sync.Mutex
	took []float64 // the latencies in milliseconds
	err  error
}

func startLive(r *Run, c *harness.Cluster) (*live, error) {
	cl, err := c.Client(kgo.DefaultProduceTopic(movedTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(r.ctx)
	l := &live{cl: cl, stop: cancel}
	for i := range movedLive {
		l.wg.Go(func() {
			value := make([]byte, 1<<10)
			openloop.Each(ctx, time.Now(), 1/liveEvery.Seconds(), 0, func(n int64, due time.Time) bool {
				err := cl.ProduceSync(ctx, &kgo.Record{Partition: int32(int64(i)+n) % movedPartitions, Value: value}).FirstErr()
				if ctx.Err() != nil {
					return false
				}
				l.mu.Lock()
				defer l.mu.Unlock()
				l.took = append(l.took, float64(time.Since(due))/1e6)
				l.err = errors.Join(l.err, err)
				return err == nil
			})
		})
	}
	return l, nil
}

// taken returns the latencies recorded since the last call.
func (l *live) taken() ([]float64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.took
	l.took = nil
	return t, l.err
}

func (l *live) close() {
	l.stop()
	l.wg.Wait()
	l.cl.Close()
}

// reported is one progress report of `balsa partition reassignments --watch -o json`.
type reported struct {
	at    time.Time
	parts []struct {
		Partition int32           `json:"partition"`
		Adding    []int32         `json:"adding"`
		Bytes     map[int32]int64 `json:"bytes"`
		Lacks     map[int32]int64 `json:"bytes_lacking"`
		Copied    int64           `json:"bytes_copied"`
		Left      int64           `json:"bytes_left"`
		PerSecond *float64        `json:"bytes_per_second"`
		ETA       *float64        `json:"eta_seconds"`
	}
}

// move moves a topic's replicas to a fourth broker under a throttle, while producers write to it.
func move(r *Run) error {
	size := int64(r.rounds(5<<10, 512)) << 20
	if r.movedMiB > 0 {
		size = int64(r.movedMiB) << 20
	}
	seconds := int64(r.rounds(100, 40))
	throttle := size / seconds // bytes per second
	c, err := r.cluster(4, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	ctx := r.timeout(time.Hour)
	if err := c.CreateTopic(ctx, movedTopic, movedPartitions, 3, nil); err != nil {
		return err
	}
	if err := balsa(ctx, c, nil, "partition", "reassign", movedTopic, "--to", "1,2,3", "--wait", "--timeout", "60s"); err != nil {
		return err
	}
	if err := fillMoved(ctx, c, size); err != nil {
		return err
	}
	for p := range int32(movedPartitions) {
		if err := c.WaitInSync(r.timeout(time.Minute), movedTopic, p); err != nil {
			return err
		}
	}
	l, err := startLive(r, c)
	if err != nil {
		return err
	}
	defer l.close()
	time.Sleep(movedIdle / 2)
	if _, err := l.taken(); err != nil { // discard the warm-up
		return err
	}
	time.Sleep(movedIdle)
	idle, err := l.taken()
	if err != nil {
		return err
	}

	if err := balsa(ctx, c, nil, "partition", "reassign", movedTopic, "--to", "2,3,4", "--throttle", fmt.Sprint(throttle)); err != nil {
		return err
	}
	var reports []reported
	err = balsa(ctx, c, func(line []byte) error {
		status := reported{at: time.Now()}
		reports = append(reports, status)
		return json.Unmarshal(line, &reports[len(reports)-1].parts)
	}, "partition", "reassignments", "--watch", "-o", "json")
	if err != nil {
		return err
	}
	busy, err := l.taken()
	if err != nil {
		return err
	}
	if err := balsa(ctx, c, nil, "partition", "reassign", "--remove-throttle"); err != nil {
		return err
	}
	r.info("Data moved", "MiB", float64(size>>20), nil)
	r.info("Throttle", "MB/s", float64(throttle)/1e6, nil)
	if err := r.judgeMove(reports, float64(throttle)); err != nil {
		return err
	}
	p99 := percentile(idle, 0.99)
	r.info("Produce latency before the move, 99th percentile", "ms", p99, nil)
	r.info("Produce latency before the move, median", "ms", median(idle), nil)
	r.info("Produce latency during the move, median", "ms", median(busy), nil)
	r.atMost("Produce latency during the move, 99th percentile", "ms", percentile(busy, 0.99), 2*p99, nil)
	return nil
}

// fillMoved writes size bytes, spread evenly over the partitions.
func fillMoved(ctx context.Context, c *harness.Cluster, size int64) error {
	cl, err := c.Client(kgo.DefaultProduceTopic(movedTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(64<<20))
	if err != nil {
		return err
	}
	defer cl.Close()
	block := make([]byte, 1<<20)
	if _, err := rand.Read(block); err != nil {
		return err
	}
	var mu sync.Mutex
	var failed error
	for i := range size / movedRecord {
		at := int(i*4099) % (len(block) - movedRecord)
		cl.Produce(ctx, &kgo.Record{Partition: int32(i % movedPartitions), Value: block[at : at+movedRecord]}, func(_ *kgo.Record, err error) {
			if err != nil {
				mu.Lock()
				failed = errors.Join(failed, err)
				mu.Unlock()
			}
		})
	}
	return errors.Join(cl.Flush(ctx), failed)
}

// judgeMove compares the reported progress and time estimates with the actual course of the move.
func (r *Run) judgeMove(reports []reported, throttle float64) error {
	type point struct {
		at           time.Time
		copied, left float64
	}
	var sum []point // totals per report; a finished partition counts with its last reported size
	last := map[int32]float64{}
	ends := map[int32]time.Time{} // for each partition, the time of the first report that no longer lists it
	var end time.Time
	// off holds the differences between the reported progress and the bytes on the new broker, as fractions of the
	// partition's size.
	var off []float64
	for _, status := range reports {
		p := point{at: status.at}
		seen := map[int32]bool{}
		for _, x := range status.parts {
			if len(x.Adding) == 0 {
				continue
			}
			seen[x.Partition] = true
			last[x.Partition] = float64(x.Copied)
			p.left += float64(x.Left)
			if all := float64(x.Copied + x.Left); all > 0 && x.Copied > int64(all/10) {
				off = append(off, math.Abs(float64(x.Bytes[4])-float64(x.Copied))/all)
			}
		}
		for part, n := range last {
			p.copied += n
			if _, ok := ends[part]; !ok && !seen[part] {
				ends[part] = status.at
			}
		}
		sum = append(sum, p)
		if len(seen) > 0 {
			end = status.at
		}
	}
	if len(sum) < 10 || len(ends) < movedPartitions {
		return fmt.Errorf("%d reports of the move, and the end of %d partitions, are too few to judge", len(sum), len(ends))
	}
	all := 0.0
	for _, n := range last {
		all += n
	}
	var from, to point
	for _, p := range sum {
		share := p.copied / all
		switch {
		case share < 0.1:
			from = p
		case share <= 0.9:
			to = p
		}
	}
	rate := (to.copied - from.copied) / to.at.Sub(from.at).Seconds()
	r.atMost("Copy rate relative to the throttle (upper limit)", "%", 100*rate/throttle, 110, nil)
	r.atLeast("Copy rate relative to the throttle (lower limit)", "%", 100*rate/throttle, 90, nil)
	// Check the time estimates, like the rate, only between 10 % and 90 % progress. Near the end, one report per second
	// is too coarse.
	var wrong []float64
	for _, status := range reports {
		for _, x := range status.parts {
			done := float64(x.Copied) / float64(max(x.Copied+x.Left, 1))
			if len(x.Adding) == 0 || done < 0.1 || done > 0.9 {
				continue
			}
			real := ends[x.Partition].Sub(status.at).Seconds()
			if x.ETA == nil {
				wrong = append(wrong, 1)
				continue
			}
			wrong = append(wrong, math.Abs(*x.ETA-real)/real)
		}
	}
	r.info("Duration of the copy", "s", end.Sub(reports[0].at).Seconds(), nil)
	r.atMost("Error of the estimated time left, 95th percentile", "%", 100*percentile(wrong, 0.95), 20, nil)
	r.atMost("Error of the reported progress, maximum", "%", 100*percentile(off, 1), 20, nil)
	return nil
}
