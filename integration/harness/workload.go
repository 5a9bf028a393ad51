package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Load runs idempotent producers with acks=all on one topic, and consumers that read it from the start.
type Load struct {
	Topic      string
	Partitions int32
	History    *history.History
	// For each partition, lastAck is the time of the last acknowledgement and gap is the longest pause since ResetGaps.
	// Both are in nanoseconds.
	lastAck, gap []atomic.Int64
	read         []atomic.Int64 // offset up to which the first reader has read
	ackedEnd     []atomic.Int64 // the offset after a recently acknowledged record
	// begun holds a token for each producer that got its first acknowledgement.
	begun     chan struct{}
	producers int

	c       *Cluster
	stopped atomic.Bool
	cancel  context.CancelFunc
	readers context.CancelFunc
	wg      sync.WaitGroup
	clients []*kgo.Client
	errs    atomic.Pointer[string]
}

// LoadOptions configure a Load. The defaults are 2 producers, each with 64 records of 100 B in flight.
type LoadOptions struct {
	Producers, InFlight, RecordSize int
	// Readers is the number of consumers that read the topic from its start.
	Readers int
	// Pace is a producer's pause between two records. If it is 0, only InFlight limits the rate.
	Pace time.Duration
	// Delete is the interval between DeleteRecords requests. Each request deletes the older half of the records that
	// the first reader has read from one partition. 0 disables deletions.
	Delete time.Duration
	// Burst, if not 0, makes the producers alternately send and pause for this long.
	Burst time.Duration
	// ProbeEnds, if not 0, is the interval at which the load checks the end offsets that each broker reports.
	ProbeEnds time.Duration
}

// StartLoad starts producers and readers; Stop ends them.
func (c *Cluster) StartLoad(topic string, partitions int32, o LoadOptions) (*Load, error) {
	if o.Producers == 0 {
		o.Producers = 2
	}
	if o.InFlight == 0 {
		o.InFlight = 64
	}
	if o.RecordSize == 0 {
		o.RecordSize = 100
	}
	ctx, cancel := context.WithCancel(context.Background())
	rctx, rcancel := context.WithCancel(context.Background())
	fail := func(err error) (*Load, error) {
		cancel()
		rcancel()
		return nil, err
	}
	l := &Load{
		Topic: topic, Partitions: partitions, History: history.New(), c: c,
		lastAck: make([]atomic.Int64, partitions), gap: make([]atomic.Int64, partitions), read: make([]atomic.Int64, partitions), cancel: cancel, readers: rcancel,
		begun: make(chan struct{}, o.Producers), producers: o.Producers, ackedEnd: make([]atomic.Int64, partitions),
	}
	for i := range o.Producers {
		codec := kgo.SnappyCompression()
		if i == 0 {
			codec = kgo.NoCompression() // so that its records occupy RecordSize bytes
		}
		cl, err := c.Client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerLinger(0), kgo.ProducerBatchCompression(codec),
			// A frozen broker never responds, and the client looks for a new leader only after a timeout.
			kgo.RequestTimeoutOverhead(500*time.Millisecond), kgo.ProduceRequestTimeout(time.Second),
			// If a broker has lost acknowledged records, the client would silently start a new epoch and resend.
			kgo.ProducerOnDataLossDetected(func(topic string, p int32) {
				l.fault(fmt.Sprintf("producer %d was told that records of %s/%d are lost or out of order", i, topic, p))
			}))
		if err != nil {
			return fail(err)
		}
		l.clients = append(l.clients, cl)
		// Get the producer ID first. If a broker is killed during the first request on a connection, the client assumes
		// that authentication is required and gives up.
		idCtx, idCancel := context.WithTimeout(ctx, time.Minute)
		_, _, err = cl.ProducerID(idCtx)
		idCancel()
		if err != nil {
			return fail(err)
		}
		l.wg.Add(1)
		go l.produce(ctx, cl, i, o)
	}
	for i := range o.Readers {
		parts := map[int32]kgo.Offset{}
		for p := range partitions {
			parts[p] = kgo.NewOffset().At(0)
		}
		cl, err := c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: parts}), kgo.FetchMaxWait(500*time.Millisecond))
		if err != nil {
			return fail(err)
		}
		l.clients = append(l.clients, cl)
		l.wg.Add(1)
		go l.consume(rctx, cl, i)
	}
	if o.Delete > 0 {
		cl, err := c.Client()
		if err != nil {
			return fail(err)
		}
		l.clients = append(l.clients, cl)
		l.wg.Add(1)
		go l.deleteRecords(rctx, kadm.NewClient(cl), o.Delete)
	}
	if o.ProbeEnds > 0 {
		cl, err := c.Client()
		if err != nil {
			return fail(err)
		}
		l.clients = append(l.clients, cl)
		for _, n := range c.Nodes {
			l.wg.Go(func() { l.probeEnds(rctx, cl, n.ID, o.ProbeEnds) })
		}
	}
	return l, nil
}

func (l *Load) produce(ctx context.Context, cl *kgo.Client, producer int, o LoadOptions) {
	defer l.wg.Done()
	slots := make(chan struct{}, o.InFlight)
	// Send one more record after Stop is called, so that Stop fails if the cluster is down.
	for seq, last := 0, false; !last; seq++ {
		awaitBurst(o.Burst)
		last = l.stopped.Load()
		slots <- struct{}{}
		r := &kgo.Record{Partition: int32(seq) % l.Partitions, Value: history.Value(producer, seq, o.RecordSize)}
		sent := l.History.Send(producer, seq, r.Partition)
		cl.Produce(ctx, r, func(r *kgo.Record, err error) {
			defer func() { <-slots }()
			if err != nil {
				if definite(err) {
					sent.Failed()
				} else {
					sent.Unknown()
				}
				l.fault(fmt.Sprintf("producer %d record %d: %v", producer, seq, err))
				return
			}
			sent.OK(r.Offset)
			l.ackedEnd[r.Partition].Store(r.Offset + 1)
			if seq == 0 {
				l.begun <- struct{}{}
			}
			now := time.Now().UnixNano()
			if last := l.lastAck[r.Partition].Swap(now); last > 0 {
				for g := now - last; ; {
					old := l.gap[r.Partition].Load()
					if g <= old || l.gap[r.Partition].CompareAndSwap(old, g) {
						break
					}
				}
			}
		})
		if o.Pace > 0 {
			time.Sleep(o.Pace)
		}
	}
	for range o.InFlight { // wait for the records in flight, so that the history has their outcomes
		slots <- struct{}{}
	}
}

// fault records the first error that a client should not have seen.
func (l *Load) fault(s string) { l.errs.CompareAndSwap(nil, &s) }

// definite reports whether an error guarantees that the broker has not stored the record and never will.
func definite(err error) bool {
	return errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.InvalidRecord) || errors.Is(err, kerr.CorruptMessage)
}

// deleteRecords periodically deletes the older half of what has been read from a partition.
func (l *Load) deleteRecords(ctx context.Context, admin *kadm.Client, every time.Duration) {
	defer l.wg.Done()
	for p := int32(0); ; p = (p + 1) % l.Partitions {
		if retry.Sleep(ctx, every) != nil {
			return
		}
		below := l.read[p].Load() / 2
		if below == 0 {
			continue
		}
		deletion := l.History.Delete("admin", p, below)
		resp, err := admin.DeleteRecords(ctx, kadm.Offsets{l.Topic: {p: {Topic: l.Topic, Partition: p, At: below}}})
		if err == nil {
			err = resp.Error()
		}
		if err == nil {
			deletion.OK(-1)
		} else {
			deletion.Unknown()
		}
	}
}

func (l *Load) consume(ctx context.Context, cl *kgo.Client, reader int) {
	defer l.wg.Done()
	c := l.History.Consumer(fmt.Sprintf("reader %d", reader))
	for p := range l.Partitions {
		c.Assign(p, 0)
	}
	for ctx.Err() == nil {
		c.BeginPoll()
		fs := cl.PollFetches(ctx)
		fs.EachRecord(func(r *kgo.Record) {
			c.Read(r.Partition, r.Offset, r.Value)
			if reader == 0 {
				l.read[r.Partition].Store(r.Offset + 1)
			}
		})
		c.EndPoll()
	}
}

// ResetGaps starts a new measurement of the gaps between acknowledgements.
func (l *Load) ResetGaps() {
	now := time.Now().UnixNano()
	for i := range l.gap {
		l.gap[i].Store(0)
		l.lastAck[i].Store(now)
	}
}

// Gap returns the longest time without an acknowledgement on a partition since ResetGaps.
func (l *Load) Gap(partition int32) time.Duration {
	g := l.gap[partition].Load()
	if since := time.Now().UnixNano() - l.lastAck[partition].Load(); since > g {
		g = since
	}
	return time.Duration(g)
}

// WaitAcks waits until every partition has acknowledged another record.
func (l *Load) WaitAcks(ctx context.Context) error {
	// First wait for each producer's first acknowledgement. A client that has no producer ID yet may give up if its
	// broker dies.
	for ; l.producers > 0; l.producers-- {
		select {
		case <-l.begun:
		case <-ctx.Done():
			return fmt.Errorf("a producer has no acknowledgement yet: %w", ctx.Err())
		}
	}
	start := time.Now().UnixNano()
	for p := range l.lastAck {
		err := Until(ctx, time.Millisecond, "wait for acknowledgements", func() error {
			if l.lastAck[p].Load() < start {
				return fmt.Errorf("partition %d acknowledges nothing", p)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Finish stops the load, reads the whole topic and checks the history. It returns the topic's records, and an error
// that joins all violations and unexpected client errors.
func (l *Load) Finish(ctx context.Context) (map[int32][]history.Final, error) {
	stopped := l.Stop(2 * time.Minute)
	final, err := l.c.ReadAll(ctx, l.Topic, l.Partitions)
	if err != nil {
		return nil, errors.Join(stopped, err)
	}
	errs := []error{stopped}
	for _, v := range l.History.Check(final) {
		errs = append(errs, errors.New(v.String()))
	}
	return final, errors.Join(errs...)
}

// Stop ends the producers and the readers. It waits up to timeout for the outcomes of the records in flight, and
// returns the first error that a client should not have seen. A second call returns nil.
func (l *Load) Stop(timeout time.Duration) error {
	if l.stopped.Swap(true) {
		return nil
	}
	l.readers()
	done := make(chan struct{})
	go func() { l.wg.Wait(); close(done) }()
	var err error
	select {
	case <-done:
	case <-time.After(timeout):
		err = fmt.Errorf("records still undecided after %v", timeout)
	}
	l.cancel()
	for _, cl := range l.clients {
		cl.Close() // records still in flight keep an unknown outcome
	}
	<-done
	if s := l.errs.Load(); s != nil {
		err = errors.Join(err, errors.New(*s))
	}
	return err
}
