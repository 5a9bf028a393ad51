//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/internal/keyedload"
)

const (
	// lightRate is the rate at which latency and CPU time are compared, in records per second.
	lightRate = 2000
	// maxTopicRecords is the size at which a topic is replaced, so that the next run has room on the disk.
	maxTopicRecords = 1_500_000
)

// The measurements at a fixed rate.
const (
	medianLatency = "median latency"
	tailLatency   = "p99 latency"
	usedCores     = "CPU"
)

func highestRateName(partitions int) string {
	return "Highest rate of keyed records, " + report.Quantity(float64(partitions), "partitions")
}

func lightRateName(partitions int, what string) string {
	return fmt.Sprintf("%s at %s, %s",
		report.Quantity(float64(partitions), "partitions"), report.Quantity(lightRate, "records/s"), what)
}

func comparePartitions(r *Run) error {
	defer r.headline(highestRateName(1000))
	// Small batches come first, because their many requests warm a new JVM up fastest.
	return r.alternate(r.balsaAndKafka(), keyed(100, highestRate), keyed(1000, highestRate), keyed(16, highestRate))
}

// keyedClients describes the producers of a keyed load. Zero values select the defaults.
type keyedClients struct {
	producers, window int
	linger            time.Duration
	hooks             []kgo.Hook
}

// keyedComparison measures a product with the load of `balsa bench keyed`.
type keyedComparison struct {
	*topicComparison
	partitions int
	clients    keyedClients
	seconds    int // the length of a run; 0 selects report.RunSeconds
	topic      string
	load       *keyedload.Load
	records    int64   // in the topic
	highest    float64 // the result of highestRate
}

// keyed returns a trial whose steps share a topic, because thousands of partitions take long to create.
func keyed(partitions int, steps ...func(*keyedComparison) error) trial {
	return withTopics(func(topics *topicComparison) error {
		c := &keyedComparison{topicComparison: topics, partitions: partitions}
		defer c.disconnect()
		for _, step := range steps {
			if err := step(c); err != nil {
				return fmt.Errorf("%d partitions: %w", partitions, err)
			}
		}
		return nil
	})
}

func (c *keyedComparison) disconnect() {
	if c.load != nil {
		c.load.Close()
		c.load = nil
	}
}

// usedPartitions returns the size of the topic, which is smaller in a trial run.
func (c *keyedComparison) usedPartitions() int { return c.rounds(c.partitions, c.partitions/50+3) }

// replaceTopic deletes the previous topic, if there is one, and connects the load to a new one.
func (c *keyedComparison) replaceTopic() (err error) {
	if c.load != nil {
		c.disconnect()
		if err := c.deleteTopics(c.topic); err != nil {
			return err
		}
	}
	c.topic, c.records = newTopicName(), 0
	partitions := c.usedPartitions()
	if err := c.createTopic(c.topic, int32(partitions)); err != nil {
		return err
	}
	payload := make([]byte, 1<<20)
	_, _ = rand.Read(payload)
	clients := c.clients
	c.load, err = keyedload.Start(c.ctx, keyedload.Options{
		Topic: c.topic, Partitions: partitions, Producers: cmp.Or(clients.producers, keyedload.DefaultProducers),
		Window:  cmp.Or(clients.window, c.rounds(keyedload.DefaultWindow, 256)),
		Payload: payload, RecordSize: 1024, Timeout: 3 * time.Minute,
		Connect: func(opts ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(opts, kgo.SeedBrokers(c.brokers.Bootstrap()...),
				kgo.WithHooks(clients.hooks...), kgo.ProducerLinger(cmp.Or(clients.linger, keyedload.DefaultLinger)),
				kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		},
	})
	return err
}

// prepare makes sure that there is a topic with room for a run. A new topic first gets two seconds of load.
func (c *keyedComparison) prepare(rate float64) error {
	if c.load != nil && c.records < maxTopicRecords {
		return nil
	}
	if err := c.replaceTopic(); err != nil {
		return err
	}
	if rate == 0 && c.partitions >= 1000 {
		rate = lightRate // Draining full windows would take many seconds.
	}
	c.records += c.load.Run(c.ctx, rate, c.length(2)).Acknowledged
	return nil
}

// cpuUse is the brokers' CPU time during a run, and the number of cores that this is on average.
type cpuUse struct{ seconds, cores float64 }

// measure runs the load until the product is warm. It calls add with each result.
func (c *keyedComparison) measure(rate float64, add func(*keyedload.Result, cpuUse)) error {
	if err := c.prepare(rate); err != nil { // The first topic does not count as warm-up time.
		return err
	}
	return c.whenWarm(func() error {
		if err := c.prepare(rate); err != nil {
			return err
		}
		syscall.Sync()
		result, cost, err := c.run(rate)
		if result.Acknowledged > 0 && c.ctx.Err() == nil {
			add(result, cost)
		}
		return err
	})
}

// run runs the load once. A run at the highest rate ends early if the disk has no room.
func (c *keyedComparison) run(rate float64) (result *keyedload.Result, cost cpuUse, err error) {
	ctx := c.ctx
	if rate == 0 {
		var cancel context.CancelFunc
		ctx, cancel = c.whileRoom(ctx)
		defer cancel()
	}
	stop, start := c.observe(), time.Now()
	result = c.load.Run(ctx, rate, c.length(cmp.Or(c.seconds, report.RunSeconds)))
	cost.seconds = stop()
	cost.cores = cost.seconds / time.Since(start).Seconds()
	c.records += result.Acknowledged
	switch {
	case ctx.Err() != nil:
		result.Failed, result.Unread = 0, 0 // The run has not waited for the outstanding records.
		err = c.ctx.Err()
	case result.Acknowledged == 0:
		err = fmt.Errorf("no record was acknowledged: %w", result.WriteError)
	case c.product == report.Balsa && result.Failed+result.Unread > 0:
		err = errors.Join(errors.New(shortfall(result, rate)), result.WriteError, result.ReadError)
	}
	return result, cost, err
}

// shortfall describes what a run has left undone, or returns "".
func shortfall(result *keyedload.Result, rate float64) string {
	switch {
	case result.Failed+result.Unread > 0:
		return fmt.Sprintf("%d records failed, %d unread", result.Failed, result.Unread)
	case result.NotSent > 0 || result.Rate() < 0.9*rate:
		return "reached only " + report.Quantity(result.Rate(), "records/s")
	}
	return ""
}

func highestRate(c *keyedComparison) error {
	return c.measure(0, func(result *keyedload.Result, _ cpuUse) {
		c.highest = result.Rate()
		c.addFigure(report.Figure{
			Name: highestRateName(c.partitions), Unit: "records/s", Value: c.highest, Note: shortfall(result, 0),
			X: float64(c.partitions), Seconds: result.Elapsed.Seconds(),
		})
	})
}

func atLightRate(c *keyedComparison) error {
	return c.measure(lightRate, func(result *keyedload.Result, cost cpuUse) {
		c.addLight(result, usedCores, "cores", cost.cores)
		c.addLight(result, tailLatency, "ms", result.Ack.Quantile(0.99).Seconds()*1e3)
		c.addLight(result, medianLatency, "ms", result.Ack.Quantile(0.5).Seconds()*1e3)
	})
}

// addLight adds a sample from a run at lightRate.
func (c *keyedComparison) addLight(result *keyedload.Result, what, unit string, value float64) {
	name := lightRateName(c.partitions, what)
	c.addFigure(report.Figure{Name: name, Unit: unit, Value: value, Note: shortfall(result, lightRate)})
}
