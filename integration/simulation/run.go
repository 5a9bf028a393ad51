//go:build linux

package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/integration/deliveries"
)

// Plan describes one simulation. With Options.Bucket, the load's topic is tiered, the cluster makes backups, and the
// schedule includes faults of the bucket.
type Plan struct {
	Options
	Length     time.Duration // how long faults are injected
	MeanGap    time.Duration // the mean time between faults
	MeanFor    time.Duration // the mean duration of a fault; 8 s by default
	Partitions int32
	Pace       time.Duration // each producer's mean pause between sends
	Schedule   []Fault       // if nil, it is generated from the seed
}

// recoveryLimit is the simulated time within which a cluster must be fully replicated and writable after all faults have ended.
const recoveryLimit = 5 * time.Minute

// Report is the result of one simulation.
type Report struct {
	Seed       uint64
	Brokers    int
	Policy     string
	Simulated  time.Duration
	Faults     map[Kind]int
	Acked      int    // acknowledged records
	Operations int    // operations in the history
	Messages   int    // messages that a queue confirmed
	Accepted   int64  // those of them that were published with AMQP 1.0
	Annotated  int64  // deliveries with the annotation of an earlier outcome
	Changes    int64  // checks that a broker applied a changed binding, policy or ACL
	Commits    int64  // acknowledged offset commits
	Fetches    int    // fetches of committed offsets
	Terms      int    // the sum of the partitions' final Raft terms, a measure of elections
	Gets       int    // checks that a queue with a message is not reported as empty
	Sleeps     uint64 // times that a replica fell asleep
	Wakes      uint64 // times that a replica woke
	Store      StoreReport
	Bad        []string
	Log        []string // the log of injected faults
}

// Run executes a plan, and must be called inside a synctest bubble. An error means that the simulation itself failed to
// run.
func Run(p Plan) (Report, error) {
	r := Report{Seed: p.Seed, Brokers: p.Brokers, Policy: p.Policy}
	p.Timing.Retention = cmp.Or(p.Timing.Retention, time.Minute) // CheckRest waits for retention.
	if p.Bucket != nil {
		p.Settings = map[string]string{"balsa.backup.interval.ms": "90000", "balsa.backup.retention.ms": "300000"}
	}
	c, err := New(p.Options)
	if err != nil {
		return r, err
	}
	err = r.run(c, p)
	r.Simulated = c.Now()
	err = errors.Join(err, c.Close())
	r.Sleeps, r.Wakes = c.sleepCounts()
	if slept := r.Sleeps > 0 && r.Wakes > 0; err == nil && slept == (p.Sleep == NeverSleep) {
		r.Bad = append(r.Bad, fmt.Sprintf("%d sleeps and %d wakes with a sleep time of %v", r.Sleeps, r.Wakes, p.Sleep))
	}
	// Simulated time stops when the bubble's main goroutine returns, so let the remaining timeouts expire first.
	time.Sleep(5 * time.Minute)
	return r, err
}

func (r *Report) run(c *Cluster, p Plan) error {
	if err := c.WaitReady(recoveryLimit); err != nil {
		return fmt.Errorf("the cluster does not form: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), recoveryLimit)
	defer cancel()
	topic, err := c.createTopic(ctx, "orders", p.Partitions, p.topicConfigs())
	if err != nil {
		return err
	}
	load := c.StartLoad(topic, 1, p.Pace)
	queues, err := c.StartQueueLoad(ctx, "work", deliveries.Plain, p.Pace/10)
	if err != nil {
		return err
	}
	style := 1 + deliveries.Style(p.Seed%uint64(deliveries.Styles-1))
	styled, err := c.StartQueueLoad(ctx, style.String(), style, p.Pace/2)
	if err != nil {
		return err
	}
	routing, err := c.StartRoutingLoad(ctx, p.Pace/2)
	if err != nil {
		return err
	}
	idle, err := c.StartIdleLoad(ctx, p.Length)
	if err != nil {
		return err
	}
	polling := c.StartGetLoad(p.Pace)
	var churn sync.WaitGroup
	stop := make(chan struct{})
	churn.Go(func() { c.churn(stop) })
	churn.Go(func() { c.varyDisks(stop) })
	schedule := p.Schedule
	if schedule == nil {
		schedule = Schedule(p.Seed, p.Brokers, p.Policy, p.Length, p.MeanGap, cmp.Or(p.MeanFor, 8*time.Second))
		schedule = WithSickness(schedule, p.Seed, p.Brokers, p.Length, 4*p.MeanGap, 2*p.Timing.WithDefaults().Unheard)
		if p.Bucket != nil {
			schedule = WithBucketFaults(schedule, p.Seed, p.Brokers, p.Length, 2*p.MeanGap, 20*time.Second)
		}
	}
	nemesis := c.StartNemesis(load, schedule)
	time.Sleep(p.Length)
	nemesis.Wait()
	close(stop)
	churn.Wait()
	r.Faults, r.Log = nemesis.Counts(), nemesis.Log()
	if err := c.Heal(); err != nil {
		r.Bad = append(r.Bad, "stuck: "+err.Error())
	}
	stale, checks := routing.Finish(r.patience(recoveryLimit))
	r.Bad, r.Changes = append(r.Bad, stale...), checks
	for _, l := range []*Load{load, idle} {
		if err := l.Finish(r.patience(recoveryLimit)); err != nil {
			r.Bad = append(r.Bad, fmt.Sprintf("stuck: %s: %v (%v)", l.Topic.Name, err, l.CheckReplicated()))
		}
	}
	empty, gets := polling.Finish(r.patience(recoveryLimit))
	r.Bad, r.Gets = append(r.Bad, empty...), gets
	r.Bad = append(r.Bad, queues.Finish(r.patience(recoveryLimit))...)
	// This queue gets more time. Delayed retries are suspended while clocks disagree, possibly for the whole run, and
	// the backlog of each key is then delivered one message at a time.
	r.Bad = append(r.Bad, styled.Finish(r.patience(recoveryLimit+longestSkew+p.Length))...)
	r.Messages, _ = queues.History.Counts()
	r.Accepted, r.Annotated = queues.accepted.Load(), queues.annotated.Load()+styled.annotated.Load()
	if len(r.Bad) == 0 && p.Bucket != nil {
		if r.Store, err = load.checkStore(); err != nil {
			r.Bad = append(r.Bad, err.Error())
		}
	}
	if len(r.Bad) == 0 {
		r.Bad = slices.Concat(idle.Verify(recoveryLimit), load.Verify(recoveryLimit))
		if err := c.wait(recoveryLimit, nemesis.checkLost); err != nil {
			r.Bad = append(r.Bad, err.Error())
		}
		if len(r.Bad) == 0 && p.Sleep != NeverSleep {
			if err := c.CheckRest(); err != nil {
				r.Bad = append(r.Bad, err.Error())
			}
		}
		if err := c.WaitDeleted(topic.ID, recoveryLimit); err != nil {
			r.Bad = append(r.Bad, "stuck: topics are not deleted: "+err.Error())
		}
		for part := range p.Partitions {
			if _, p, err := c.leading(topic.ID, part); err == nil {
				r.Terms += int(p.Status().Term)
			}
		}
	} else {
		r.Bad = slices.Concat(r.Bad, load.Violations(), idle.Violations())
	}
	r.Bad = append(r.Bad, nemesis.Errors()...)
	r.Commits, r.Fetches = load.committed()
	r.Acked, r.Operations = load.History.Count(), load.History.Operations()
	return nil
}

// patience returns how long to wait for a load to finish. It is less than limit once the run has failed, because every
// load of a broken cluster would use up its limit.
func (r *Report) patience(limit time.Duration) time.Duration {
	if len(r.Bad) > 0 {
		return 10 * time.Second
	}
	return limit
}

// String summarizes the report. It includes the log of faults if there are violations.
func (r Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d, %d brokers, %s: %v simulated, %d records acknowledged, %d operations, ",
		r.Seed, r.Brokers, r.Policy, r.Simulated.Round(time.Second), r.Acked, r.Operations)
	fmt.Fprintf(&b, "%d messages confirmed, %d changes checked, %d offsets committed, %d fetched, %d terms, ",
		r.Messages, r.Changes, r.Commits, r.Fetches, r.Terms)
	fmt.Fprintf(&b, "%d messages accepted and %d annotated with AMQP 1.0, ", r.Accepted, r.Annotated)
	if r.Store != (StoreReport{}) {
		fmt.Fprintf(&b, "store: %+v, ", r.Store)
	}
	fmt.Fprintf(&b, "%d gets checked, %d sleeps, %d wakes, faults:", r.Gets, r.Sleeps, r.Wakes)
	for _, k := range slices.Sorted(maps.Keys(r.Faults)) {
		fmt.Fprintf(&b, " %s %d,", k, r.Faults[k])
	}
	if len(r.Bad) == 0 {
		return strings.TrimSuffix(b.String(), ",")
	}
	fmt.Fprintf(&b, "\n%d VIOLATIONS:\n", len(r.Bad))
	for _, v := range r.Bad {
		fmt.Fprintf(&b, "  %s\n", v)
	}
	fmt.Fprintf(&b, "what was done:\n")
	for _, l := range r.Log {
		fmt.Fprintf(&b, "  %s\n", l)
	}
	return b.String()
}
