//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server"
)

// Kind is a kind of fault.
type Kind string

// The kinds of faults. Nemesis.inflict implements them.
const (
	Kill      Kind = "kill"
	KillAll   Kind = "kill all"
	Power     Kind = "power loss"
	PowerAll  Kind = "power loss of all"
	Stop      Kind = "graceful restart"
	Pause     Kind = "pause"
	CutLink   Kind = "cut link"
	CutOneWay Kind = "cut link one way"
	Isolate   Kind = "isolate"
	Deafen    Kind = "isolate one way"
	Delay     Kind = "slow link"
	Lag       Kind = "lagging link" // a slow link with a fixed delay, for tests that write their own schedule
	Reset     Kind = "reset connections"
	SlowDisk  Kind = "slow disk"
	FullDisk  Kind = "full disk"
	FailSync  Kind = "failed fsync"
	Wipe      Kind = "wipe"
	Transfer  Kind = "transfer leadership"
	Skew      Kind = "clock skew"
	Delete    Kind = "delete records"
	Flip      Kind = "flipped bit"
	LoseDir   Kind = "lost directory"
	Rebuild   Kind = "rebuild by command"
	Drain     Kind = "drain"
	Leave     Kind = "decommission" // needs five brokers; the broker rejoins later, or the decommission is cancelled
)

// weights gives the relative frequency of each kind of fault. With flush.policy=replicated, the schedule omits faults
// that lose unsynced data on a majority of brokers, because that policy does not survive them.
var weights = []struct {
	kind   Kind
	weight int
	fsync  bool // only with flush.policy=fsync
}{
	{Kill, 6, false},
	{KillAll, 1, false},
	{Power, 4, false},
	{PowerAll, 1, true},
	{Stop, 2, false},
	{Pause, 4, false},
	{CutLink, 4, false},
	{CutOneWay, 4, false},
	{Isolate, 4, false},
	{Deafen, 2, false},
	{Delay, 3, false},
	{Reset, 4, false},
	{SlowDisk, 3, false},
	{FullDisk, 2, false},
	{FailSync, 2, false},
	{Wipe, 1, false},
	{Transfer, 4, false},
	{Skew, 2, false},
	{Delete, 3, false},
	{Flip, 3, false},
	{Rebuild, 2, false},
	{Drain, 3, false},
	{Leave, 3, false},
	{LoseDir, 2, false},
}

// longestSkew is the maximum error of a broker's clock.
const longestSkew = 10 * time.Minute

// Fault is one fault of a schedule.
type Fault struct {
	At, For time.Duration // its start time and its duration
	Kind    Kind
	A, B    int    // indexes into Cluster.Brokers
	Seed    uint64 // for the fault's own random choices
}

func (f Fault) String() string {
	return fmt.Sprintf("%v %s: broker %d, %d, for %v", f.At.Round(time.Millisecond), f.Kind, f.A+1, f.B+1, f.For.Round(time.Millisecond))
}

// Schedule generates the faults of a simulation. The same seed produces the same faults. The argument meanFor is the
// mean duration of the faults that are not instantaneous.
func Schedule(seed uint64, brokers int, policy string, length, meanGap, meanFor time.Duration) []Fault {
	rng := rand.New(rand.NewPCG(seed, 2))
	sum := 0
	for _, w := range weights {
		sum += w.weight
	}
	var out []Fault
	for at := time.Duration(0); ; {
		// Most faults are well separated, and some follow the previous one closely.
		gap := time.Duration(rng.ExpFloat64() * float64(meanGap))
		if rng.IntN(3) == 0 {
			gap = time.Duration(rng.ExpFloat64() * float64(2*time.Second))
		}
		if at += gap; at >= length {
			return out
		}
		f := Fault{At: at, A: rng.IntN(brokers), B: rng.IntN(brokers - 1), Seed: rng.Uint64()}
		if f.B >= f.A {
			f.B++
		}
		f.For = time.Duration(rng.ExpFloat64() * float64(meanFor))
		f.For = min(f.For+50*time.Millisecond, 8*meanFor)
		pick := rng.IntN(sum)
		weak := int(seed % uint64(brokers))
		for _, w := range weights {
			if pick -= w.weight; pick < 0 {
				if w.fsync && policy != "fsync" {
					break
				}
				f.Kind = w.kind
				if slices.Contains([]Kind{Wipe, Flip, Rebuild, LoseDir}, f.Kind) ||
					(f.Kind == Power && policy != "fsync") {
					// Each of these faults can destroy a copy of the data, and damage may stay undetected. They
					// therefore always hit the same broker.
					f.A = weak
				}
				out = append(out, f)
				break
			}
		}
	}
}

// Nemesis injects the faults of a schedule. The name comes from Jepsen.
type Nemesis struct {
	c    *Cluster
	load *Load
	wg   sync.WaitGroup

	mu     sync.Mutex
	counts map[Kind]int
	log    []string
	errs   []string
	lost   []meta.Replica // the replicas whose directories were removed

	leaving sync.Mutex // one broker leaves at a time
}

// StartNemesis starts executing the schedule.
func (c *Cluster) StartNemesis(load *Load, schedule []Fault) *Nemesis {
	n := &Nemesis{c: c, load: load, counts: map[Kind]int{}}
	began := time.Now()
	n.wg.Go(func() {
		for _, f := range schedule {
			time.Sleep(time.Until(began.Add(f.At)))
			n.wg.Go(func() { n.inflict(f) })
		}
	})
	return n
}

// Wait returns when all faults are undone.
func (n *Nemesis) Wait() { n.wg.Wait() }

// Counts returns the number of injected faults by kind.
func (n *Nemesis) Counts() map[Kind]int { return n.counts }

// Log returns the log of faults. Errors returns unexpected failures of the brokers themselves.
func (n *Nemesis) Log() []string    { return n.log }
func (n *Nemesis) Errors() []string { return n.errs }

func (n *Nemesis) note(f Fault, format string, args ...any) {
	line := fmt.Sprintf("%12v %s: ", n.c.Now().Round(time.Millisecond), f.Kind) + fmt.Sprintf(format, args...)
	n.mu.Lock()
	n.log = append(n.log, line)
	n.mu.Unlock()
	n.c.logger.Info("nemesis", "does", line)
}

func (n *Nemesis) failed(err error) {
	n.mu.Lock()
	n.errs = append(n.errs, fmt.Sprintf("%v: %v", n.c.Now(), err))
	n.mu.Unlock()
}

// inflict injects one fault, waits, and undoes it. It skips a broker that another fault has stopped or is about to
// restart.
func (n *Nemesis) inflict(f Fault) {
	c := n.c
	a, b := c.Brokers[f.A], c.Brokers[f.B]
	rng := rand.New(rand.NewPCG(f.Seed, 3))
	count := func() {
		n.mu.Lock()
		n.counts[f.Kind]++
		n.mu.Unlock()
	}
	during := func(undo func(), format string, args ...any) {
		count()
		n.note(f, format+", for %v", append(args, f.For.Round(time.Millisecond))...)
		time.Sleep(f.For)
		undo()
		n.note(f, "over")
	}
	links := func(do func(from, to string), pairs ...[2]string) {
		for _, p := range pairs {
			do(p[0], p[1])
		}
	}
	var out, in [][2]string
	for _, o := range c.Brokers {
		if o != a {
			out, in = append(out, [2]string{a.ip(), o.ip()}), append(in, [2]string{o.ip(), a.ip()})
		}
	}
	cut := func(pairs ...[2]string) func() {
		links(c.net.Cut, pairs...)
		return func() { links(c.net.Heal, pairs...) }
	}
	switch f.Kind {
	case Kill, Power:
		if f.Kind == Power && c.o.Policy != "fsync" {
			// Skip this power loss unless the cluster is fully replicated. After an earlier power loss, some data may
			// exist only in the page caches of the other brokers.
			if err := n.load.CheckReplicated(); err != nil {
				n.note(f, "left out: %v", err)
				return
			}
		}
		n.crash([]*Broker{a}, f, rng, count)
	case KillAll, PowerAll:
		all := append([]*Broker{a}, slices.DeleteFunc(slices.Clone(c.Brokers), func(b *Broker) bool { return b == a })...)
		n.crash(all, f, rng, count)
	case Stop:
		n.down(a, f, count, (*Broker).Stop)
	case Pause:
		// The other brokers see a frozen process that sends nothing and writes nothing. Its own timers keep running.
		undo := cut(slices.Concat(in, out)...)
		a.paused.close()
		during(func() {
			a.paused.open()
			undo()
		}, "broker %d", a.ID)
	case CutLink:
		during(cut([2]string{a.ip(), b.ip()}, [2]string{b.ip(), a.ip()}), "between %d and %d", a.ID, b.ID)
	case CutOneWay:
		during(cut([2]string{a.ip(), b.ip()}), "from %d to %d", a.ID, b.ID)
	case Isolate:
		during(cut(slices.Concat(in, out)...), "broker %d", a.ID)
	case Deafen:
		pairs, what := in, "hears"
		if rng.IntN(2) == 0 {
			pairs, what = out, "reaches"
		}
		during(cut(pairs...), "broker %d %s nobody", a.ID, what)
	case Delay, Lag:
		extra := time.Duration(rng.Int64N(int64(600 * time.Millisecond)))
		if f.Kind == Lag {
			extra = 150 * time.Millisecond
		}
		c.net.Delay(a.ip(), b.ip(), extra)
		during(func() { c.net.Delay(a.ip(), b.ip(), 0) }, "from %d to %d by %v", a.ID, b.ID, extra)
	case Reset:
		count()
		for range 1 + rng.IntN(4) {
			n.note(f, "%d ends between %d and %d", c.net.Reset(a.ip(), b.ip()), a.ID, b.ID)
			time.Sleep(time.Duration(rng.Int64N(int64(2 * time.Second))))
		}
	case SlowDisk:
		most := time.Duration(rng.Int64N(int64(3 * time.Second)))
		a.slow.Store(int64(most))
		during(func() { a.slow.Store(0) }, "broker %d, a sync takes up to %v", a.ID, most)
	case HungDisk, BlockedPort, BlockedInbound, BlockedOutbound:
		during(c.sicken(f.Kind, a), "broker %d", a.ID)
	case SlowDisks:
		by := time.Duration(rng.Int64N(int64(slowestSync)))
		during(slowDisks(by, c.Brokers...), "a sync takes %v", by)
	case SlowLinks:
		by := time.Duration(rng.Int64N(int64(slowestLink)))
		during(c.slowLinks(by, c.Brokers...), "a message takes %v", by)
	case FullDisk:
		left := rng.Int64N(256 << 10)
		a.disk.Fill(left)
		during(func() { a.disk.Fill(-1) }, "broker %d, %d bytes left", a.ID, left)
	case FailSync:
		syncs := 1 + rng.Int64N(3)
		a.failSync.Store(syncs)
		count()
		n.note(f, "broker %d, %d of them", a.ID, syncs)
		time.Sleep(f.For)
		a.failSync.Store(0)
		// A restart reopens the replicas that the failed sync has stopped.
		n.down(a, f, nil, func(b *Broker) error { return b.Kill(false) })
	case Wipe:
		if err := n.load.CheckReplicated(); err != nil {
			n.note(f, "left out: %v", err)
			return
		}
		n.down(a, f, count, func(b *Broker) error {
			if err := b.Kill(false); err != nil {
				return err
			}
			return b.disk.Wipe(rng.Uint64())
		})
	case LoseDir:
		if err := n.load.CheckReplicated(); err != nil {
			n.note(f, "left out: %v", err)
			return
		}
		n.loseDirectory(a, f, int32(rng.IntN(len(n.load.Topic.Partitions))), count)
	case Transfer:
		part := int32(rng.IntN(len(n.load.Topic.Partitions)))
		l, node, _, _ := c.leader(n.load.Topic.ID, part)
		if l == nil {
			return
		}
		p, ok := node.Partition(n.load.Topic.ID, part)
		if !ok {
			return
		}
		voters := p.Status().Voters
		if len(voters) == 0 {
			return
		}
		to := voters[rng.IntN(len(voters))]
		count()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		n.note(f, "partition %d from %d to %d: %v", part, l.ID, to.Node, p.TransferLeadership(ctx, to))
	case Delete:
		part := int32(rng.IntN(len(n.load.Topic.Partitions)))
		if start, err := n.load.deleteRecords(part, rng.Float64()); start >= 0 {
			count()
			n.note(f, "partition %d below %d: %v", part, start, err)
		}
	case Flip:
		files := a.disk.Files()
		if len(files) == 0 {
			return
		}
		name := files[rng.IntN(len(files))]
		off, err := a.disk.Flip(name, rng)
		if err == nil {
			count()
			n.note(f, "broker %d: %s at %d", a.ID, strings.TrimPrefix(name, a.disk.Dir()), off)
		}
	case Rebuild:
		part := int32(rng.IntN(len(n.load.Topic.Partitions)))
		node := c.any()
		if node == nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		r, err := node.Repair.RebuildReplica(ctx, n.load.Topic.Name, part, a.ID, true)
		if err == nil && r.Successor > 0 {
			count()
		}
		n.note(f, "partition %d on broker %d: %+v, %v", part, a.ID, r, err)
	case Drain:
		if n.operate(f, func(ctx context.Context, at *cluster.Node) error { return at.Admin.Drain(ctx, a.ID, true) }) {
			during(func() {
				n.operate(f, func(ctx context.Context, at *cluster.Node) error { return at.Admin.Drain(ctx, a.ID, false) })
			}, "broker %d", a.ID)
		}
	case Leave:
		if len(c.Brokers) >= 5 && n.leaving.TryLock() {
			n.leave(a, f, rng, count)
			n.leaving.Unlock()
		}
	case BucketDown, BucketStalled, BucketSlow, BucketFull, BucketRefuses, BucketFlaky:
		if rng.IntN(2) == 0 {
			during(c.o.Bucket.inject(f.Kind, a), "broker %d", a.ID)
		} else {
			during(c.o.Bucket.inject(f.Kind, nil), "all brokers")
		}
	case Skew:
		skew := time.Duration(rng.Int64N(int64(2*longestSkew))) - longestSkew
		if slices.ContainsFunc(c.Brokers, func(b *Broker) bool { return b != a && b.skew.Load() != 0 }) {
			for _, l := range c.queueLoads() {
				l.History.WrongClocks()
			}
		}
		a.skew.Store(int64(skew))
		count()
		n.note(f, "broker %d by %v", a.ID, skew)
	}
}

// operate runs an operator's request at a random broker, and retries until it succeeds or is refused. It reports
// whether the request succeeded.
func (n *Nemesis) operate(f Fault, do func(context.Context, *cluster.Node) error) bool {
	var refused *meta.Error
	err := n.c.wait(recoveryLimit, func() error {
		node := n.c.any()
		if node == nil {
			return errors.New("no broker runs")
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		err := do(ctx, node)
		if errors.As(err, &refused) {
			return nil
		}
		return err
	})
	switch {
	case err != nil:
		n.failed(fmt.Errorf("%s of broker %d: %w", f.Kind, f.A+1, err))
		return false
	case refused != nil:
		n.note(f, "broker %d: refused: %v", f.A+1, refused)
		return false
	}
	return true
}

// leave decommissions a broker. Later it either cancels the decommission, or restarts the removed broker with an empty
// disk.
func (n *Nemesis) leave(b *Broker, f Fault, rng *rand.Rand, count func()) {
	id := b.ID
	cancel := func(ctx context.Context, at *cluster.Node) error { return at.Admin.Decommission(ctx, id, true) }

	// An attempt that has timed out can still take effect, even if its repetition is refused.
	attempts := 0
	accepted := n.operate(f, func(ctx context.Context, at *cluster.Node) error {
		attempts++
		return at.Admin.Decommission(ctx, id, false)
	})
	switch {
	case accepted:
		count()
		n.note(f, "broker %d is to leave", id)
	case attempts <= 1:
		return
	default:
		n.note(f, "broker %d may leave after an earlier attempt", id)
		time.Sleep(time.Minute) // so that the cancellation does not overtake that attempt
	}

	time.Sleep(2 * f.For)
	if (!accepted || rng.IntN(2) == 0) && n.operate(f, cancel) {
		n.note(f, "broker %d stays", id)
		return
	}
	gone := func() error {
		node := n.c.any()
		if node == nil {
			return errors.New("no broker runs")
		}
		s, err := node.Admin.BrokerState(id)
		if err == nil && s.State != api.StateDecommissioned {
			err = fmt.Errorf("%+v", *s)
		}
		return err
	}
	if err := n.c.wait(2*recoveryLimit, gone); err != nil {
		// Other faults can delay the decommission beyond this limit. In that case it must be possible to cancel it.
		n.note(f, "broker %d has not left: %v", id, err)
		if n.operate(f, cancel) {
			return
		}
	}
	for len(take(b)) == 0 {
		time.Sleep(time.Second)
	}
	if err := errors.Join(b.Kill(false), b.disk.Wipe(rng.Uint64())); err != nil {
		n.failed(fmt.Errorf("%s of broker %d: %w", f.Kind, id, err))
	}
	n.note(f, "broker %d has left, and comes back on an empty disk", id)
	n.restart(b, f, int64(f.For))
}

// take marks the given brokers as busy, and returns those that no other fault had already marked.
func take(brokers ...*Broker) (taken []*Broker) {
	for _, b := range brokers {
		if b.busy.CompareAndSwap(false, true) {
			taken = append(taken, b)
		}
	}
	return taken
}

// crash kills the brokers at the same instant, either now or while the first broker is modifying a file.
func (n *Nemesis) crash(brokers []*Broker, f Fault, rng *rand.Rand, count func()) {
	taken := take(brokers...)
	if len(taken) == 0 {
		return
	}
	count()
	power := f.Kind == Power || f.Kind == PowerAll
	var dead []*server.Server
	for i, b := range taken {
		var s *server.Server
		var err error
		if ops := rng.Int64N(40) - 10; i == 0 && ops > 0 {
			s, err = b.dieAt(ops, power, 15*time.Second)
		} else {
			s, err = b.die(power)
		}
		if err != nil {
			n.failed(fmt.Errorf("%s of broker %d: %w", f.Kind, b.ID, err))
		}
		n.note(f, "broker %d is down", b.ID)
		dead = append(dead, s)
	}
	for i, s := range dead {
		after := rng.Int64N(int64(f.For))
		n.wg.Go(func() {
			if s != nil {
				s.Kill()
			}
			n.restart(taken[i], f, after)
		})
	}
}

// down stops a broker that no other fault has claimed, keeps it down, and restarts it.
func (n *Nemesis) down(b *Broker, f Fault, count func(), end func(*Broker) error) {
	if len(take(b)) == 0 {
		return
	}
	if count != nil {
		count()
	}
	if err := end(b); err != nil {
		n.failed(fmt.Errorf("%s of broker %d: %w", f.Kind, b.ID, err))
	}
	n.note(f, "broker %d is down", b.ID)
	n.restart(b, f, int64(f.For))
}

func (n *Nemesis) restart(b *Broker, f Fault, after int64) {
	time.Sleep(max(time.Duration(after), 100*time.Millisecond))
	n.note(f, "broker %d starts", b.ID)
	if err := b.Start(); err != nil {
		n.failed(err)
	}
	b.busy.Store(false)
}
