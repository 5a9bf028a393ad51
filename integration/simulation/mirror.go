//go:build linux

package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/service/mirror"
)

const (
	mirrorName = "primary"
	// callLimit limits one request of an operator or a client.
	callLimit = 20 * time.Second
)

// Pair is two clusters on one network. The target can mirror the source.
type Pair struct {
	Source, Target *Cluster
}

// NewPair starts both clusters and waits until they are ready. The target always has three brokers.
func NewPair(o Options) (*Pair, error) {
	p := &Pair{}
	logger := o.Logger
	o.Logger = logger.With("cluster", "source")
	var err error
	if p.Source, err = New(o); err != nil {
		return nil, err
	}
	o.Logger = logger.With("cluster", "target")
	o.Seed, o.Brokers, o.Network, o.Subnet = o.Seed+1<<32, 3, p.Source.net, 1
	o.Settings = map[string]string{"balsa.mirror.dir": ""}
	maps.Copy(o.Settings, p.Source.o.Settings)
	if p.Target, err = New(o); err != nil {
		return nil, errors.Join(err, p.Source.Close())
	}
	if err := cmp.Or(p.Source.WaitReady(recoveryLimit), p.Target.WaitReady(recoveryLimit)); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// Close ends both clusters, and lets their remaining timeouts expire.
func (p *Pair) Close() error {
	defer time.Sleep(recoveryLimit)
	return errors.Join(p.Target.Close(), p.Source.Close())
}

func dialer(h *simnet.Host) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, callLimit)
		defer cancel()
		return h.Dial(ctx, addr)
	}
}

func (c *Cluster) kafkaAddresses() (addresses []string) {
	for _, b := range c.Brokers {
		addresses = append(addresses, b.kafkaAddress())
	}
	return addresses
}

// operate calls the mirror service of a random broker of the target, until the call succeeds.
func (p *Pair) operate(call func(context.Context, *mirror.Service) error) error {
	return p.Target.wait(2*recoveryLimit, func() error {
		time.Sleep(time.Second)
		process := p.Target.Brokers[p.Target.intN(len(p.Target.Brokers))].Process()
		if process == nil {
			return errors.New("the broker is down")
		}
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		return call(ctx, process.Mirrors)
	})
}

// AwaitStatus waits until the mirror's status satisfies a condition.
func (p *Pair) AwaitStatus(what string, condition func(*api.Mirror) bool) error {
	return p.operate(func(ctx context.Context, s *mirror.Service) error {
		status, err := s.Status(ctx, mirrorName, true)
		if err == nil && !condition(status) {
			err = fmt.Errorf("%s: the status is %+v", what, *status)
		}
		return err
	})
}

// AwaitComplete waits until the target has everything that the source has now.
func (p *Pair) AwaitComplete() error {
	now := time.Now()
	return p.AwaitStatus("the mirror is not complete", func(m *api.Mirror) bool {
		return m.CompleteUpTo.After(now) && m.FirstCopy == 0 && m.Stopped == 0 && m.Missing == 0
	})
}

// CreateMirror creates the mirror, waits for its first copy, and returns the target's topics with the given names.
func (p *Pair) CreateMirror(names ...string) (copies []*meta.Topic, err error) {
	err = p.operate(func(ctx context.Context, s *mirror.Service) error {
		_, err := s.Create(ctx, api.NewMirror{Name: mirrorName, WithoutMessages: true, Settings: map[string]string{
			"bootstrap.servers": strings.Join(p.Source.kafkaAddresses(), ","),
		}})
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := p.AwaitComplete(); err != nil {
		return nil, err
	}
	for _, name := range names {
		t := p.Target.any().Image().Topic(name)
		if t == nil {
			return nil, fmt.Errorf("the mirror is complete without the topic %s", name)
		}
		copies = append(copies, t)
	}
	return copies, nil
}

// link applies Network.Cut or Network.Heal in both directions between some of the source's brokers and all of the
// target's.
func (p *Pair) link(sources []*Broker, apply func(from, to string)) {
	for _, a := range sources {
		for _, b := range p.Target.Brokers {
			apply(a.ip(), b.ip())
			apply(b.ip(), a.ip())
		}
	}
}

// disturbLinks cuts, delays and resets the connections between the clusters for the given time, and returns the number
// of faults. A cut may last long enough for the source to delete or compact records that have not been copied.
func (p *Pair) disturbLinks(seed uint64, length, meanGap time.Duration) (faults int) {
	rng := rand.New(rand.NewPCG(seed, 7))
	network := p.Source.net
	for end := time.Now().Add(length); time.Now().Before(end); faults++ {
		time.Sleep(time.Duration(rng.Int64N(int64(meanGap))))
		sources := p.Source.Brokers
		if one := rng.IntN(2 * len(sources)); one < len(sources) {
			sources = sources[one : one+1]
		}
		duration := time.Duration(rng.Int64N(int64(time.Minute)))
		switch rng.IntN(3) {
		case 0:
			p.link(sources, network.Cut)
			time.Sleep(duration)
			p.link(sources, network.Heal)
		case 1:
			p.link(sources, func(from, to string) { network.Delay(from, to, duration/100) })
			time.Sleep(duration)
			p.link(sources, func(from, to string) { network.Delay(from, to, 0) })
		default:
			p.link(sources, func(from, to string) { network.Reset(from, to) })
		}
	}
	return faults
}

// MirrorReport is the result of RunMirror.
type MirrorReport struct {
	Report
	Compared     int // records that were read from both clusters during the faults
	Transactions int // transactions that were ended
	Offsets      int // checks that a copied group offset is not ahead of the copied records
	LinkFaults   int
}

// RunMirror injects the faults of a plan into two clusters and the links between them, while one mirrors the other. It
// then compares the clusters, and promotes the mirror under further faults. It must be called inside a synctest bubble.
func RunMirror(plan Plan) (MirrorReport, error) {
	r := MirrorReport{Seed: plan.Seed, Policy: plan.Policy, Faults: map[Kind]int{}}
	p, err := NewPair(plan.Options)
	if err != nil {
		return r, err
	}
	err = r.run(p, plan)
	r.Simulated = p.Source.Now()
	err = errors.Join(err, p.Close())
	r.Sleeps, r.Wakes = p.Target.sleepCounts()
	return r, err
}

func (r *MirrorReport) run(p *Pair, plan Plan) error {
	ctx, cancel := context.WithTimeout(context.Background(), recoveryLimit)
	defer cancel()
	topics, errs := p.Source.any().Admin.CreateTopics(ctx, []admin.TopicSpec{
		{Name: "orders", Partitions: plan.Partitions, ReplicationFactor: 3},
		{Name: "accounts", Partitions: 2, ReplicationFactor: 3, Configs: map[string]string{
			"cleanup.policy": "compact", "max.compaction.lag.ms": "10000", "min.cleanable.dirty.ratio": "0.01",
		}},
	}, false)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	copies, err := p.CreateMirror("orders", "accounts")
	if err != nil {
		return err
	}
	load := p.Source.StartLoad(topics[0], 1, plan.Pace)
	transactions := p.Source.startTransactions(topics[1], plan.Pace)
	watch := p.startWatch(topics, copies, plan.Pace)

	schedule := func(c *Cluster, seed uint64, length time.Duration) []Fault {
		return Schedule(seed, len(c.Brokers), plan.Policy, length, plan.MeanGap, plan.MeanFor)
	}
	// A mirror refuses DeleteRecords.
	startTargetFaults := func(seed uint64, length time.Duration) *Nemesis {
		return p.Target.StartNemesis(p.Target.newLoad(copies[0], 0),
			slices.DeleteFunc(schedule(p.Target, seed, length), func(f Fault) bool { return f.Kind == Delete }))
	}
	sourceFaults := p.Source.StartNemesis(load, schedule(p.Source, plan.Seed, plan.Length))
	targetFaults := startTargetFaults(p.Target.o.Seed, plan.Length)
	r.LinkFaults = p.disturbLinks(plan.Seed, plan.Length, plan.MeanGap)
	r.endFaults("source", sourceFaults)
	r.endFaults("target", targetFaults)
	r.check(load.Finish(recoveryLimit))
	r.check(transactions.finish())
	r.Acked, r.Transactions = load.History.Count(), transactions.ended
	r.check(p.AwaitComplete())
	watch.stop()
	r.Compared, r.Offsets = watch.compared, watch.offsets
	r.Bad = slices.Concat(r.Bad, load.Violations(), watch.bad)
	if len(r.Bad) > 0 {
		return nil
	}
	r.check(p.compareOffsets(topics[1]))
	for i := range topics {
		r.check(p.compareTopic(topics[i], copies[i]))
	}

	// The faults of the promotion are frequent, and the seed makes the same broker the one that may lose data.
	plan.MeanGap = 3 * time.Second
	r.check(p.operate(func(ctx context.Context, s *mirror.Service) error {
		_, err := s.Change(ctx, mirrorName, api.MirrorPromote, api.MirrorChange{})
		return err
	}))
	r.endFaults("target", startTargetFaults(p.Target.o.Seed+3, 15*time.Second))
	r.check(p.AwaitStatus("the promotion does not finish", func(m *api.Mirror) bool {
		return m.State == api.MirrorPromoted
	}))
	for i := range topics {
		r.check(p.compareTopic(topics[i], copies[i]))
		r.check(p.checkWritable(copies[i]))
	}
	return nil
}

func (r *MirrorReport) check(err error) {
	if err != nil {
		r.Bad = append(r.Bad, err.Error())
	}
}

// endFaults waits for the end of a schedule, and restarts the brokers that are down.
func (r *MirrorReport) endFaults(side string, n *Nemesis) {
	n.Wait()
	r.check(n.c.Heal())
	r.Bad = append(r.Bad, n.Errors()...)
	for _, line := range n.Log() {
		r.Log = append(r.Log, side+line)
	}
	for kind, count := range n.Counts() {
		r.Faults[kind] += count
	}
}

// String summarizes the report. It includes the log of faults if there are violations.
func (r MirrorReport) String() string {
	faults := 0
	for count := range maps.Values(r.Faults) {
		faults += count
	}
	summary := fmt.Sprintf("seed %d, %s: %v simulated, %d faults of brokers and %d between the clusters, %d records "+
		"acknowledged, %d transactions, %d records and %d offsets compared, %d sleeps", r.Seed, r.Policy,
		r.Simulated.Round(time.Second), faults, r.LinkFaults, r.Acked, r.Transactions, r.Compared, r.Offsets, r.Sleeps)
	if len(r.Bad) == 0 {
		return summary
	}
	return fmt.Sprintf("%s\nVIOLATIONS:\n  %s\nwhat was done:\n  %s", summary, strings.Join(r.Bad, "\n  "),
		strings.Join(r.Log, "\n  "))
}
