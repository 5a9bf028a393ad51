package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/internal/retry"
)

// TransactionsOptions configure RunTransactions. The defaults are 4 producers, 6 partitions and 30 seconds.
type TransactionsOptions struct {
	Producers  int
	Partitions int32
	Duration   time.Duration // how long faults are injected
	Queue      bool          // the topic is a queue, whose AMQP consumer must receive exactly the committed records
	Logf       func(format string, args ...any)
}

// TransactionsResult counts the events of a run, so that a test can check that the intended faults occurred.
type TransactionsResult struct {
	Kills, Freezes                         int
	Committed, Aborted, Unknown, Restarted int // as reported to the producers
	UnknownCommitted                       int // transactions with an unknown outcome that did commit
}

const (
	txnTopic   = "transactions"
	txnTimeout = 10 * time.Second
)

// outcome is the result of a transaction as its producer knows it.
type outcome int

const (
	unknown outcome = iota // the commit was never answered
	committed
	aborted
)

// transacted is one transaction: its records in two partitions, and an offset in its producer's group.
type transacted struct {
	records int
	outcome outcome
}

type transactions struct {
	c *Cluster
	o TransactionsOptions
	r TransactionsResult

	queue *transactionsQueue // nil unless the topic is a queue

	mu   sync.Mutex
	done []map[int]*transacted // indexed by producer, then by transaction number (from 1)
	bad  []error
}

// RunTransactions runs transactions that each write to two partitions and commit a group's offset. Meanwhile it kills
// and freezes coordinators and leaders, one at a time. It then checks these properties:
//
//   - A committed transaction is readable with each record once, and an aborted one is not readable. A transaction with
//     an unknown outcome is readable either completely or not at all.
//
// - The group's offset is that of the last readable transaction.
//
// - Every record that a read_committed consumer saw during the run is still at its offset.
//
// - No transaction hangs: the last stable offset is the end of each log.
func (c *Cluster) RunTransactions(ctx context.Context, o TransactionsOptions) (TransactionsResult, error) {
	if o.Producers == 0 {
		o.Producers = 4
	}
	if o.Partitions == 0 {
		o.Partitions = 6
	}
	if o.Duration == 0 {
		o.Duration = 30 * time.Second
	}
	if o.Logf == nil {
		o.Logf = func(string, ...any) {}
	}
	x := &transactions{c: c, o: o}
	err := x.run(ctx)
	return x.r, err
}

func (x *transactions) fault(format string, args ...any) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.bad) < 20 {
		x.bad = append(x.bad, fmt.Errorf(format, args...))
	}
}

func txnID(producer int) string { return fmt.Sprintf("transactions-%d", producer) }

func (x *transactions) run(ctx context.Context) error {
	var err error
	if x.o.Queue {
		err = x.declareQueue(ctx)
	} else {
		err = x.c.CreateTopic(ctx, txnTopic, x.o.Partitions, 3, nil)
	}
	if err != nil {
		return err
	}
	if x.queue != nil {
		consuming, stop := context.WithCancel(ctx)
		var consumer sync.WaitGroup
		consumer.Go(func() { x.queue.consume(consuming) })
		defer consumer.Wait()
		defer stop()
	}
	work, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	for p := range x.o.Producers {
		x.done = append(x.done, map[int]*transacted{})
		wg.Go(func() { x.produce(work, p) })
	}
	reading, stopReading := context.WithCancel(ctx)
	defer stopReading()
	var seen []*kgo.Record
	read := make(chan struct{})
	go func() {
		defer close(read)
		seen = x.follow(reading)
	}()
	err = x.injectFaults(ctx)
	stop()
	wg.Wait()
	if err == nil {
		err = x.ended(ctx)
	}
	stopReading()
	<-read
	if err != nil {
		return errors.Join(err, errors.Join(x.bad...))
	}
	if err := x.check(ctx, seen); err != nil {
		return err
	}
	return errors.Join(x.bad...)
}

// produce runs the transactions of one producer, which restarts after a fatal error. Every second producer uses the
// protocol from before KIP-890.
func (x *transactions) produce(ctx context.Context, producer int) {
	n := 0
	for ctx.Err() == nil {
		opts := []kgo.Opt{
			kgo.TransactionalID(txnID(producer)), kgo.TransactionTimeout(txnTimeout), kgo.DefaultProduceTopic(txnTopic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
			// A frozen broker never responds, so the timeouts must be short.
			kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(time.Second), kgo.RecordDeliveryTimeout(2 * txnTimeout),
		}
		if producer%2 == 1 {
			opts = append(opts, kgo.MaxVersions(kversion.V3_7_0()))
		}
		cl, err := x.c.Client(opts...)
		if err != nil {
			x.fault("producer %d: %w", producer, err)
			return
		}
		for err = nil; err == nil && ctx.Err() == nil; {
			n++
			err = x.transact(context.WithoutCancel(ctx), cl, producer, n)
		}
		if err != nil {
			x.o.Logf("producer %d begins anew: %v", producer, err)
			x.count(func(r *TransactionsResult) { r.Restarted++ })
		}
		cl.Close()
	}
}

func (x *transactions) count(f func(*TransactionsResult)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f(&x.r)
}

// transact runs the nth transaction of a producer. After an error the client must be replaced.
func (x *transactions) transact(ctx context.Context, cl *kgo.Client, producer, n int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	t := &transacted{records: 2 + rand.IntN(4), outcome: aborted}
	x.mu.Lock()
	x.done[producer][n] = t
	x.mu.Unlock()
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	one := rand.Int32N(x.o.Partitions)
	two := (one + 1 + rand.Int32N(x.o.Partitions-1)) % x.o.Partitions
	var mu sync.Mutex
	var failed error
	for i := range t.records {
		r := &kgo.Record{Partition: []int32{one, two}[i%2], Value: fmt.Appendf(nil, "%d %d %d", producer, n, i)}
		cl.Produce(ctx, r, func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			failed = errors.Join(failed, err)
		})
	}
	err := cl.Flush(ctx)
	mu.Lock()
	err = errors.Join(err, failed)
	mu.Unlock()
	if err == nil {
		err = x.offset(ctx, cl, producer, n)
	}
	if err != nil || rand.IntN(5) == 0 {
		if e := cl.AbortBufferedRecords(ctx); e != nil {
			return errors.Join(err, e)
		}
		if e := cl.EndTransaction(ctx, kgo.TryAbort); e != nil {
			return errors.Join(err, e)
		}
		x.count(func(r *TransactionsResult) { r.Aborted++ })
		return nil
	}
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		x.count(func(r *TransactionsResult) { r.Unknown++; t.outcome = unknown })
		return fmt.Errorf("commit of %d: %w", n, err)
	}
	x.count(func(r *TransactionsResult) { r.Committed++; t.outcome = committed })
	return nil
}

// offset commits n as the offset of the producer's group, as part of the current transaction.
func (x *transactions) offset(ctx context.Context, cl *kgo.Client, producer, n int) error {
	id, epoch, err := cl.ProducerID(ctx)
	if err != nil {
		return err
	}
	if producer%2 == 1 {
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = txnID(producer), id, epoch, txnID(producer)
		if err := retryRequest(ctx, func() (int16, error) {
			resp, err := add.RequestWith(ctx, cl)
			if err != nil {
				return 0, err
			}
			return resp.ErrorCode, nil
		}); err != nil {
			return fmt.Errorf("AddOffsetsToTxn: %w", err)
		}
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = txnID(producer), txnID(producer), id, epoch
	rt := kmsg.NewTxnOffsetCommitRequestTopic()
	rt.Topic = txnTopic
	rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	rp.Offset = int64(n)
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	err = retryRequest(ctx, func() (int16, error) {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return 0, err
		}
		return resp.Topics[0].Partitions[0].ErrorCode, nil
	})
	if err != nil {
		return fmt.Errorf("TxnOffsetCommit: %w", err)
	}
	return nil
}

// retryRequest retries a request while its error is retriable.
func retryRequest(ctx context.Context, f func() (int16, error)) error {
	var refused error
	err := Until(ctx, 50*time.Millisecond, "repeat a request", func() error {
		code, err := f()
		if err == nil {
			err = kerr.ErrorForCode(code)
		}
		if kerr.IsRetriable(err) {
			return err
		}
		refused = err
		return nil
	})
	return errors.Join(err, refused)
}

// injectFaults kills and freezes brokers for the configured duration, and at least until it has done both. It targets
// transaction coordinators, group coordinators and partition leaders. All brokers are running when it returns.
func (x *transactions) injectFaults(ctx context.Context) error {
	admin, err := x.c.Client(kgo.RequestTimeoutOverhead(time.Second))
	if err != nil {
		return err
	}
	defer admin.Close()
	pause := func(d time.Duration) { _ = retry.Sleep(ctx, d) }
	end := time.Now().Add(x.o.Duration)
	for pause(2 * time.Second); ctx.Err() == nil && (time.Now().Before(end) || x.r.Freezes == 0); pause(time.Duration(1000+rand.IntN(2000)) * time.Millisecond) {
		n := x.c.Nodes[rand.IntN(len(x.c.Nodes))]
		id := txnID(rand.IntN(x.o.Producers))
		find, cancel := context.WithTimeout(ctx, 5*time.Second)
		var found kadm.FindCoordinatorResponses
		what := "some broker"
		switch rand.IntN(4) {
		case 0:
			what, found = "the coordinator of a transaction", kadm.NewClient(admin).FindTxnCoordinators(find, id)
		case 1:
			what, found = "the coordinator of a group", kadm.NewClient(admin).FindGroupCoordinators(find, id)
		case 2:
			if leader, err := x.c.Leader(find, txnTopic, rand.Int32N(x.o.Partitions)); err == nil {
				what, n = "a leader", x.c.Node(leader)
			}
		}
		cancel()
		if r, ok := found[id]; ok && r.Err == nil {
			n = x.c.Node(r.NodeID)
		}
		if x.r.Kills == 0 || x.r.Freezes > 0 && rand.IntN(2) == 0 {
			x.o.Logf("kill broker %d, %s", n.ID, what)
			if err := n.Kill(); err != nil {
				return err
			}
			x.count(func(r *TransactionsResult) { r.Kills++ })
			time.Sleep(time.Duration(200+rand.IntN(2000)) * time.Millisecond)
			if err := n.Start(); err != nil {
				return err
			}
			ready, cancel := context.WithTimeout(ctx, time.Minute)
			err := n.WaitReady(ready)
			cancel()
			if err != nil {
				return err
			}
			continue
		}
		d := time.Duration(500+rand.IntN(6000)) * time.Millisecond
		x.o.Logf("freeze broker %d, %s, for %v", n.ID, what, d)
		if err := n.Pause(); err != nil {
			return err
		}
		x.count(func(r *TransactionsResult) { r.Freezes++ })
		time.Sleep(d)
		if err := n.Resume(); err != nil {
			return err
		}
	}
	return nil
}

// follow reads committed records until ctx ends.
func (x *transactions) follow(ctx context.Context) (seen []*kgo.Record) {
	parts := map[int32]kgo.Offset{}
	for p := range x.o.Partitions {
		parts[p] = kgo.NewOffset().At(0)
	}
	cl, err := x.c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{txnTopic: parts}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(250*time.Millisecond), kgo.RequestTimeoutOverhead(time.Second))
	if err != nil {
		x.fault("reader: %w", err)
		return nil
	}
	defer cl.Close()
	for ctx.Err() == nil {
		seen = append(seen, cl.PollFetches(ctx).Records()...)
	}
	return seen
}
