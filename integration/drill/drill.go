// Package drill has the workload and the checks of a disaster recovery drill. Clients use a cluster while it is backed
// up, and Check then compares a restored cluster with what the clients had been told.
//
//   - Tellers move money from the topic "checking" to the topic "savings". Each transfer is a transaction that also
//     commits an offset of the teller's group. After a restore, a transfer must be complete or absent (rule T9).
//   - Workers move messages from an inbox queue to an outbox queue. They acknowledge a message only after its copy was
//     confirmed. After a restore, each message must be in at least one of the two queues (rule T8).
//   - A clerk writes a receipt and then commits its offset. A restored offset must not be beyond the log (rule T8).
//
// The same code runs against real processes and in the simulation. It uses minimal clients on plain connections,
// because franz-go holds mutexes during requests, which stops the clock of a synctest bubble.
package drill

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// The topics of a drill. Savings is tiered if Options.Tiered is set.
const (
	Checking = "checking"
	Savings  = "savings"
	Receipts = "receipts"
)

const (
	partitions = 3 // of Checking and Savings
	tellers    = 4
	lanes      = 4 // pairs of an inbox and an outbox
	retryPause = 50 * time.Millisecond
	// callLimit is how long a client waits for one response before it uses another connection.
	callLimit = 20 * time.Second
)

// Cluster says how to reach the brokers, whose IDs are 1 to Brokers. Their ports must serve both Kafka and AMQP.
type Cluster struct {
	Brokers int
	Dial    func(ctx context.Context, broker int32) (net.Conn, error)
}

// Options configure a Drill.
type Options struct {
	Seed uint64
	Pace time.Duration // each client's mean pause between two steps
	// Tiered, if not zero, makes Savings a tiered topic that keeps no closed segment, and starts a segment this often.
	Tiered time.Duration
}

// Drill is a running or finished workload with its history. It is safe for concurrent use.
type Drill struct {
	o       Options
	stop    context.CancelFunc
	clients sync.WaitGroup

	mu        sync.Mutex // guards the following
	transfers map[transfer]outcome
	confirmed map[message]bool // every message that was sent, and whether its inbox has confirmed it
	backlog   [lanes]int       // an estimate of the number of messages in each inbox
	moved     int
	receipts  int64 // the clerk's last acknowledged offset
}

// Start creates the topics and queues, and starts the clients.
func Start(ctx context.Context, c Cluster, o Options) (*Drill, error) {
	d := &Drill{o: o, transfers: map[transfer]outcome{}, confirmed: map[message]bool{}}
	savings := map[string]string{}
	if o.Tiered > 0 {
		savings = map[string]string{
			"remote.storage.enable": "true", "local.retention.bytes": "1",
			"segment.ms": fmt.Sprint(o.Tiered.Milliseconds()),
		}
	}
	k := d.kafka(c, 0)
	defer k.close()
	err := errors.Join(k.createTopic(ctx, Checking, partitions, nil), k.createTopic(ctx, Savings, partitions, savings),
		k.createTopic(ctx, Receipts, 1, nil), d.declareQueues(ctx, c))
	if err != nil {
		return nil, err
	}
	ctx, d.stop = context.WithCancel(context.WithoutCancel(ctx))
	for id := range tellers {
		d.clients.Go(func() { d.runTeller(ctx, c, id) })
	}
	for lane := range lanes {
		d.clients.Go(func() { d.runPublisher(ctx, c, lane) })
		d.clients.Go(func() { d.runWorker(ctx, c, lane) })
	}
	d.clients.Go(func() { d.runClerk(ctx, c) })
	return d, nil
}

// Stop ends the clients without completing their work. It may be called more than once.
func (d *Drill) Stop() {
	d.stop()
	d.clients.Wait()
}

// Acknowledged is what the cluster had acknowledged at one moment. A backup that begins later must contain all of it.
type Acknowledged struct {
	transfers map[transfer]outcome
	messages  map[message]bool
	moved     int
	receipts  int64
}

// Acknowledged returns what the cluster has acknowledged so far.
func (d *Drill) Acknowledged() Acknowledged {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := Acknowledged{maps.Clone(d.transfers), maps.Clone(d.confirmed), d.moved, d.receipts}
	maps.DeleteFunc(a.transfers, func(_ transfer, o outcome) bool { return o != committed })
	maps.DeleteFunc(a.messages, func(_ message, confirmed bool) bool { return !confirmed })
	return a
}

func (a Acknowledged) String() string {
	return fmt.Sprintf("%d transfers, %d messages, %d moves, %d receipts",
		len(a.transfers), len(a.messages), a.moved, a.receipts)
}

// AwaitProgress waits until every kind of client has completed the given number of further steps.
func (d *Drill) AwaitProgress(ctx context.Context, steps int) error {
	from := d.Acknowledged()
	for {
		now := d.Acknowledged()
		if min(len(now.transfers)-len(from.transfers), now.moved-from.moved, int(now.receipts-from.receipts)) >= steps {
			return nil
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("the clients are stuck at %v: %w", now, err)
		}
	}
}

// random returns the source of random numbers for one client.
func (d *Drill) random(client int) *rand.Rand { return rand.New(rand.NewPCG(d.o.Seed, uint64(client))) }

// pause waits between two steps of a client. It returns false if the drill has ended.
func (d *Drill) pause(ctx context.Context, rng *rand.Rand) bool {
	return retry.Sleep(ctx, time.Duration(rng.Int64N(int64(2*d.o.Pace)+1))) == nil && ctx.Err() == nil
}

// until calls f until it returns nil. If ctx ends first, it returns the last error that f returned before then.
func until(ctx context.Context, f func() error) error {
	var last error
	for {
		err := f()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if retry.Sleep(ctx, retryPause) != nil {
			return last
		}
	}
}
