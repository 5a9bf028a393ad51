//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/keyedload"
)

const (
	// baselineCommit is the build to which the targets of the section baseline refer.
	baselineCommit = "2321b9d4"
	baselineName   = "Baseline"

	overloadRate  = "Acknowledged share of the highest rate when three times that rate is offered"
	smallDelivery = "Deliver from one queue with `balsa bench`, 100 B"
)

// baselineGroup is a set of trials whose figures have distinct names, with the targets beyond being no worse.
type baselineGroup struct {
	cluster harness.Options
	trials  []trial
	targets []target
}

// baselineGroups covers the loads of the main page, except for that of RocketMQ's client.
func (r *Run) baselineGroups() []baselineGroup {
	// The number of written bytes hardly varies, so its limit is stricter than that for the noise.
	sameBytes := target{bytesWritten, baselineName, 1.01}
	return []baselineGroup{
		{
			trials: []trial{
				keyed(1000, atLightRate, highestRate, overloaded), keyed(100, highestRate), keyed(16, highestRate),
				withTopics(coldBacklog), withTopics(largeBatches), withTopics(oneAtATime, killLeader),
			},
			targets: []target{{lightRateName(1000, tailLatency), baselineName, 0.5}, sameBytes},
		},
		{
			trials:  []trial{oneQueue, deliverSmallMessages, declareMany},
			targets: []target{{smallDelivery, baselineName, 2}, sameBytes},
		},
		{cluster: harness.Options{Nodes: 4}, trials: r.moveTrials()},
		{cluster: harness.Options{Set: []string{profiling}}, trials: []trial{sizingTrial}},
	}
}

// baselineBinary returns the value of -baseline, or else builds baselineCommit.
func (r *Run) baselineBinary() (string, error) {
	if r.baseline != "" {
		return r.baseline, nil
	}
	return harness.BuildCommit(r.ctx, baselineCommit)
}

// compareBaseline measures this build and an older one in alternating runs on plain loopback.
func compareBaseline(r *Run) error {
	binary, err := r.baselineBinary()
	if err != nil {
		return err
	}

	var problems []error
	for _, g := range r.baselineGroups() {
		older := g.cluster
		older.Binary = binary
		products := []product{r.balsaProduct(report.Balsa, g.cluster), r.balsaProduct(baselineName, older)}

		// Judge each group by its own figures, because the groups share some names.
		first := len(r.result.Figures)
		problems = append(problems, r.alternate(products, g.trials...))
		if r.ctx.Err() != nil {
			break
		}
		figures := slices.Clone(r.result.Figures[first:])
		problems = append(problems, noWorseThanBaseline(figures), r.judge(figures, g.targets...))
	}

	if f, measured := report.Find(r.result.Figures, overloadRate, report.Balsa); measured {
		r.atLeast(overloadRate, f.Unit, f.Value, 90, nil)
	}
	return errors.Join(problems...)
}

// compareRocketMQBaseline is like compareBaseline for RocketMQ's client, which needs Java and a namespace.
func compareRocketMQBaseline(r *Run) (err error) {
	if r.baseline, err = r.baselineBinary(); err != nil {
		return err
	}
	if !harness.Isolated() {
		return r.isolateRocketMQ("baseline-rocketmq")
	}

	client, err := r.startRocketMQClient()
	if err != nil {
		return err
	}
	defer client.close()
	products := []product{r.balsaForRocketMQ(report.Balsa, ""), r.balsaForRocketMQ(baselineName, r.baseline)}
	err = r.alternate(products, func(c *comparison) error { return c.driveRocketMQ(client, c.brokers.NameServers()) })
	return errors.Join(err, noWorseThanBaseline(r.result.Figures))
}

// noWorseThanBaseline returns an error for each figure in which this build is worse by more than the noise.
func noWorseThanBaseline(figures []report.Figure) error {
	var problems []error
	for _, older := range figures {
		ours, measured := report.Find(figures, older.Name, report.Balsa)
		if measured && older.Product == baselineName && ours.Against(older) == report.Loss {
			problems = append(problems,
				fmt.Errorf("%s: %s is worse than the baseline's %s", ours.Name, ours.Text(), older.Text()))
		}
	}
	return errors.Join(problems...)
}

// deliverSmallMessages fills a queue and empties it at its leader. Balsa's own client leaves most of the CPU time to
// the brokers.
func deliverSmallMessages(turn *comparison) error {
	c := &queueComparison{comparison: turn}
	queue, leader, err := c.newQueue()
	if err != nil {
		return err
	}
	brokers := []string{c.brokers.Bootstrap()[leader]}
	args := []any{"--queue", queue, "--queue-type", "quorum", "--messages", c.rounds(5_000_000, 100_000)}
	if _, err := c.bench(brokers, "publish", args...); err != nil {
		return err
	}

	delivered, err := c.bench(brokers, "deliver", args...)
	if err == nil {
		c.add(smallDelivery, "messages/s", delivered.Rate)
	}
	return err
}

// overloaded offers three times the highest rate. The step highestRate also overloads the brokers, so it would hide a
// collapse. A slightly higher fixed rate therefore first shows whether they reach more with a shorter backlog.
func overloaded(c *keyedComparison) error {
	if c.product != report.Balsa {
		return nil
	}
	err := c.measure(1.25*c.highest, func(r *keyedload.Result, _ cpuUse) { c.highest = max(c.highest, r.Rate()) })
	if err != nil {
		return err
	}
	return c.measure(3*c.highest, func(r *keyedload.Result, _ cpuUse) {
		c.add(overloadRate, "%", 100*r.Rate()/c.highest)
	})
}
