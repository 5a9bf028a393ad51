//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Load runs idempotent producers with acks=all and consumers on one topic. They behave like Kafka clients: they ask any
// broker for the leader and send to it. After any error except a sequence error, they look up the leader again and
// resend the same batches with the same sequence numbers.
type Load struct {
	History *history.History
	Topic   *meta.Topic
	// Pace is a producer's mean pause between two groups of batches.
	Pace time.Duration

	commits []*commits
	once    bool // each producer sends only one group of batches

	c    *Cluster
	stop chan struct{} // closed to stop producing new batches
	done chan struct{} // closed to end the consumers
	send sync.WaitGroup
	read sync.WaitGroup

	mu  sync.Mutex
	bad []string // responses that no client should receive
}

const (
	maxWindow   = 5 // batches in flight per producer, as in Kafka's clients
	appendLimit = 5 * time.Second
	answerLimit = appendLimit + time.Second
	maxBad      = 20
)

// StartLoad starts the given number of producers and one consumer for each partition.
func (c *Cluster) StartLoad(topic *meta.Topic, producers int, pace time.Duration) *Load {
	l := c.newLoad(topic, pace)
	for p := range topic.Partitions {
		for i := range producers {
			l.send.Go(func() { l.produce(p*producers+i, int32(p)) })
		}
		l.read.Go(func() { l.follow(int32(p)) })
		l.commits = append(l.commits, &commits{group: fmt.Sprintf("group-%d", p), part: int32(p)})
	}
	for _, k := range l.commits {
		l.send.Go(func() { l.commit(k) })
	}
	l.read.Go(l.watchOffsets)
	return l
}

func (c *Cluster) newLoad(topic *meta.Topic, pace time.Duration) *Load {
	return &Load{
		History: history.New(), Topic: topic, Pace: pace, c: c, stop: make(chan struct{}), done: make(chan struct{}),
	}
}

// violation records a response that no client should receive.
func (l *Load) violation(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.bad) < maxBad { // Limit the list, because every retry repeats the violation.
		l.bad = append(l.bad, fmt.Sprintf("%v: ", l.c.Now())+fmt.Sprintf(format, args...))
	}
}

// Violations returns the invalid responses and the violations in the history so far.
func (l *Load) Violations() []string {
	l.mu.Lock()
	out := append([]string(nil), l.bad...)
	l.mu.Unlock()
	for _, v := range l.History.Violations() {
		out = append(out, v.String())
	}
	return out
}

// batch is a batch that has not been acknowledged yet.
type batch struct {
	bytes   record.Batch
	pending []history.Pending // one operation per record
}

// produce runs one producer. It returns when the load has stopped and all batches are acknowledged, or when the load
// ends.
func (l *Load) produce(producer int, part int32) {
	id, ok := l.producerID()
	if !ok {
		return
	}
	var unacked []*batch
	seq := 0
	for {
		select {
		case <-l.stop:
			if len(unacked) == 0 {
				return
			}
		default:
			if l.once && seq > 0 {
				break
			}
			for n := 1 + l.c.intN(maxWindow); len(unacked) < n; {
				unacked = append(unacked, l.next(id, producer, part, &seq))
			}
		}
		acked := l.round(part, unacked)
		unacked = unacked[acked:]
		if l.once && len(unacked) == 0 {
			return
		}
		pause := l.c.between(0, 2*l.Pace)
		if len(unacked) > 0 {
			pause = 100 * time.Millisecond
		}
		select {
		case <-time.After(pause):
		case <-l.done:
			return
		}
	}
}

// producerID allocates a producer ID. It returns false if the load ends first.
func (l *Load) producerID() (int64, bool) {
	for {
		if n := l.c.any(); n != nil {
			ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
			first, count, err := n.Admin.ProducerIDs(ctx)
			cancel()
			if err == nil && count > 0 {
				return first, true
			}
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-l.done:
			return 0, false
		}
	}
}

// next makes a batch of a few records.
func (l *Load) next(id int64, producer int, part int32, seq *int) *batch {
	w := record.Builder{HasProducer: true, ProducerID: id, BaseSequence: int32(*seq)}
	b := &batch{}
	for range 1 + l.c.intN(3) {
		size := 64
		if l.c.intN(16) == 0 {
			size += l.c.intN(16 << 10)
		}
		b.pending = append(b.pending, l.History.Send(producer, *seq, part))
		w.Add(time.Now().UnixMilli(), nil, history.Value(producer, *seq, size))
		*seq++
	}
	b.bytes = w.Build()
	return b
}

// round sends the batches to the leader in order, and waits for the responses. It returns the length of the
// acknowledged prefix.
func (l *Load) round(part int32, batches []*batch) (acked int) {
	b, n, down, _ := l.c.leader(l.Topic.ID, part)
	if b == nil {
		return 0
	}
	p, ok := n.Partition(l.Topic.ID, part)
	if !ok {
		return 0
	}
	answers := make(chan partition.AppendResult, len(batches))
	var copies []record.Batch // Append takes ownership of a batch.
	for _, x := range batches {
		copies = append(copies, append(record.Batch(nil), x.bytes...))
	}
	// This goroutine simulates the broker's side of the connection, which keeps working after the client has timed out.
	go func() {
		var waiting []*partition.Pending
		for _, x := range copies {
			b.paused.wait()
			waiting = append(waiting, p.Append(x, -1, appendLimit))
		}
		for _, w := range waiting {
			r := w.Result()
			b.paused.wait()
			answers <- r
		}
	}()
	patience := time.NewTimer(answerLimit)
	defer patience.Stop()
	for i, x := range batches {
		var r partition.AppendResult
		select {
		case <-down:
			return i
		case <-patience.C:
			return i
		case r = <-answers:
		}
		select {
		case <-down: // The broker died before it sent the response.
			return i
		default:
		}
		switch {
		case r.Err == nil:
			for k, pending := range x.pending {
				pending.OK(r.BaseOffset + int64(k))
			}
			if i == len(batches)-1 {
				l.probe(part, r.BaseOffset+int64(len(x.pending)))
			}
			continue
		case i > 0: // The error may be a consequence of the previous batch.
		case errors.Is(r.Err, partition.ErrOutOfOrderSequence), errors.Is(r.Err, partition.ErrUnknownProducer),
			errors.Is(r.Err, partition.ErrProducerFenced), errors.Is(r.Err, partition.ErrDuplicateSequence):
			l.violation("broker %d answers partition %d: %v", b.ID, part, r.Err)
		}
		return i
	}
	return len(batches)
}

// leader asks a random broker for the leader of a partition, like a client that refreshes its metadata.
func (c *Cluster) leader(t meta.TopicID, part int32) (b *Broker, n *cluster.Node, down <-chan struct{}, epoch int32) {
	asked := c.any()
	if asked == nil {
		return nil, nil, nil, -1
	}
	l, ok := asked.Leader(t, part)
	if !ok || int(l.Node) > len(c.Brokers) {
		return nil, nil, nil, -1
	}
	b = c.Brokers[l.Node-1]
	if n, down = b.Node(); n == nil {
		return nil, nil, nil, -1
	}
	return b, n, down, l.Epoch
}

// follow reads a partition from its start, and periodically seeks back to a random offset.
func (l *Load) follow(part int32) {
	r := l.History.Consumer(fmt.Sprintf("reader of partition %d", part))
	next := int64(0)
	r.Assign(part, next)
	again := time.Now().Add(10 * time.Minute)
	for {
		select {
		case <-l.done:
			return
		default:
		}
		records, start, changed, down, err := l.fetch(part, next)
		if errors.Is(err, partition.ErrOffsetOutOfRange) {
			if start <= next {
				l.violation("partition %d: offset %d is out of range, and the log starts at %d", part, next, start)
			} else {
				next = start
				r.Assign(part, next)
				continue
			}
		}
		if len(records) > 0 {
			r.BeginPoll()
			for _, x := range records {
				r.Read(part, x.Offset, x.Value)
				next = x.Offset + 1
			}
			r.EndPoll()
			if time.Now().After(again) {
				next = int64(l.c.uint64() % uint64(next))
				r.Assign(part, next)
				again = time.Now().Add(10 * time.Minute)
			}
			continue
		}
		wait := max(5*time.Second, l.Pace)
		if changed == nil || err != nil {
			// The channel of a stopped replica is always closed, and a reader that never waits stops the simulated clock.
			changed, wait = nil, 250*time.Millisecond
		}
		select {
		case <-changed:
		case <-down:
		case <-time.After(wait):
		case <-l.done:
			return
		}
	}
}

// fetch reads committed records from the leader, starting at offset. start is the leader's log start offset.
func (l *Load) fetch(part int32, offset int64) (records []history.Final, start int64, changed, down <-chan struct{}, err error) {
	b, n, down, epoch := l.c.leader(l.Topic.ID, part)
	if b == nil {
		return nil, 0, nil, nil, nil
	}
	p, ok := n.Partition(l.Topic.ID, part)
	if !ok {
		return nil, 0, nil, down, nil
	}
	b.paused.wait()
	changed = p.Changed()
	records, err = readAt(p, offset, epoch)
	start = p.LogStart()
	b.paused.wait()
	select {
	case <-down: // The broker died before it sent the response.
		return nil, 0, nil, down, nil
	default:
	}
	return records, start, changed, down, err
}

// deleteRecords advances the log start offset part of the way to the high watermark. It returns the requested start
// offset, or -1 if no leader was found.
func (l *Load) deleteRecords(part int32, by float64) (start int64, err error) {
	b, p, err := l.c.leading(l.Topic.ID, part)
	if err != nil {
		return -1, err
	}
	start = p.LogStart() + int64(by*by*float64(p.HighWatermark()-p.LogStart()))
	pending := l.History.Delete("admin", part, start)
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	b.paused.wait()
	if _, err = p.DeleteRecords(ctx, start); err != nil {
		pending.Unknown()
	} else {
		pending.OK(-1)
	}
	return start, err
}

// readAt fetches up to 1 MiB of records, starting at offset. It waits a while for records that must be downloaded.
func readAt(p *partition.Partition, offset int64, epoch int32) (out []history.Final, err error) {
	res, err := awaitDownload(p, partition.ReadRequest{
		Offset: offset, CurrentEpoch: epoch, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true,
	})
	defer res.Release()
	if err != nil {
		return nil, err
	}
	for _, r := range res.Ranges {
		b := make([]byte, r.Len)
		if _, err := r.File.ReadAt(b, r.Pos); err != nil {
			return nil, err
		}
		for len(b) > 0 {
			batch, err := record.Check(b)
			if err != nil {
				return nil, fmt.Errorf("at offset %d: %w", offset, err)
			}
			err = record.ForEach(batch, record.Limits{}, func(x *record.Record) bool {
				if x.Offset >= offset && x.Offset < res.HighWatermark {
					out = append(out, history.Final{Offset: x.Offset, Value: append([]byte(nil), x.Value...)})
				}
				return true
			})
			if err != nil {
				return nil, err
			}
			b = b[len(batch):]
		}
	}
	return out, nil
}

// Finish stops the producers and the consumers. All sent batches must be acknowledged within limit.
func (l *Load) Finish(limit time.Duration) error {
	close(l.stop)
	ended := make(chan struct{})
	go func() {
		l.send.Wait()
		close(ended)
	}()
	var err error
	select {
	case <-ended:
	case <-time.After(limit):
		err = fmt.Errorf("producers have unacknowledged batches, or groups unacknowledged commits, %v after all faults ended", limit)
	}
	close(l.done)
	<-ended
	l.read.Wait()
	return err
}
