//go:build robustness

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// In most rounds, partitions sleep after shortSleep, and the loads alternate between bursts and pauses that are long
// enough for that. The other rounds use the default sleep time and steady loads.
const (
	shortSleep   = 100 * time.Millisecond
	defaultSleep = 30 * time.Second
	burstLength  = 250 * time.Millisecond
)

// sleeps reports whether the round uses shortSleep. The period does not divide the number of kinds of faults or the
// period of mixed rounds, so every kind gets both sleep times.
func (p plan) sleeps() bool { return p.round%5 != 4 }

// rhythm returns the pause between two messages of a load whose mean pause is given, and the length of its bursts. The
// length is 0 for a steady load.
func (e *environment) rhythm(p plan, mean time.Duration) (pace, burst time.Duration) {
	if !p.sleeps() {
		return mean, 0
	}
	return mean / 2, e.stretched(burstLength)
}

// stretched lengthens an interval between wakes if many clusters share the machine, because every wake is an election.
func (e *environment) stretched(d time.Duration) time.Duration {
	return d * time.Duration(max(e.clusters/3, 1))
}

// idlePartitions is the number of partitions of a round's idle topic. The last one is never written.
const idlePartitions = 4

// idleTopic returns the name of a topic that is written about once a second per partition. The name starts with that of
// the round's topic, so the faults that damage files choose among the files of both topics.
func (e *environment) idleTopic() string { return e.topic + "-idle" }

func (e *environment) setSleepTime(d time.Duration) error {
	return e.until("the sleep time cannot be set", func(ctx context.Context) error { return e.c.SetSleepTime(ctx, d) })
}

// startIdle sets the round's sleep time, and starts the load of its idle topic.
func (e *environment) startIdle(p plan) (*harness.Load, error) {
	e.sleepTime = defaultSleep
	if p.sleeps() {
		e.sleepTime = shortSleep
	}
	err := e.setSleepTime(e.sleepTime)
	if err == nil {
		err = e.createTopic(e.idleTopic(), idlePartitions)
	}
	if err != nil {
		return nil, err
	}
	e.countSleeps()
	e.roundSleeps = harness.SleepCounts{}
	pace := e.stretched(300 * time.Millisecond)
	return e.c.StartLoad(e.idleTopic(), idlePartitions-1, harness.LoadOptions{
		Producers: 1, Readers: 1, Pace: pace, ProbeEnds: pace,
	})
}

// checkIdle checks the history of the idle topic, and that replicas have slept and woken in this round.
func (e *environment) checkIdle(p plan, load *harness.Load) error {
	err := e.until("no replica has slept and woken", func(context.Context) error {
		e.countSleeps()
		if p.sleeps() && (e.roundSleeps.Sleeps == 0 || e.roundSleeps.Wakes == 0) {
			return fmt.Errorf("%d sleeps, %d wakes", e.roundSleeps.Sleeps, e.roundSleeps.Wakes)
		}
		return nil
	})
	if err != nil {
		return err
	}
	e.log("%d sleeps, %d wakes", e.roundSleeps.Sleeps, e.roundSleeps.Wakes)
	if _, err := load.Finish(e.timeout(stuckWrites)); err != nil {
		return violated(err, "the clients of %s saw what they should not", load.Topic)
	}
	final, err := e.c.ReadAll(e.timeout(stuckWrites), load.Topic, idlePartitions)
	if err != nil || len(final[idlePartitions-1]) > 0 {
		return violated(err, "the partition of %s that was never written is unreadable or not empty", load.Topic)
	}
	e.sum.update(func() {
		e.sum.Operations += load.History.Operations()
		e.sum.Acked += load.History.Count()
	})
	return nil
}

// processCounts are the counts that were last scraped from one process of a broker.
type processCounts struct {
	pid int
	harness.SleepCounts
}

// countSleeps adds the sleeps and wakes since the last call to the summary. It misses those of a process that has been
// killed in between, so the totals are lower bounds.
func (e *environment) countSleeps() {
	for _, n := range e.c.Nodes {
		now, err := n.SleepCounts(e.timeout(time.Second))
		if err != nil {
			continue
		}
		before := e.scraped[n.ID]
		if before.pid != n.Pid() {
			before = processCounts{}
		}
		e.scraped[n.ID] = processCounts{n.Pid(), now}
		sleeps, wakes := now.Sleeps-before.Sleeps, now.Wakes-before.Wakes
		e.roundSleeps.Sleeps += sleeps
		e.roundSleeps.Wakes += wakes
		e.sum.update(func() {
			e.sum.Sleeps += sleeps
			e.sum.Wakes += wakes
		})
	}
}
