//go:build verify

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/integration/verify/report"
)

// A shape is a workload with many small queues, short-lived clients or single messages, as is common among the users of
// RabbitMQ. The section shapes runs each on Balsa and on RabbitMQ. Absolute values depend on the machine, so the
// targets are ratios.
type shape struct {
	name, title string
	size        int // the default number of queues, clients or messages; 0 if the shape has no size
	run         func(s *shapeRun) (shapeResult, error)
	targets     []ratioTarget
}

// shapeResult holds the values of one run, by the name of the measurement.
type shapeResult map[measurement]float64

// measurement is a value that a shape reports.
type measurement struct {
	name, unit  string
	lowerIsBest bool
}

var (
	perSecond     = measurement{"rate", "per second", false}
	addedMemory   = measurement{"added memory", "MiB", true}
	fanoutLatency = measurement{"time until one message has reached all queues", "ms", true}
	amplification = measurement{"bytes written per byte published", "times", true}
)

// ratioTarget is a target for Balsa's value divided by RabbitMQ's.
type ratioTarget struct {
	measurement
	queueType string // of RabbitMQ's durable queues
	ratio     float64
}

const (
	classic = "classic"
	quorum  = "quorum"
)

// maxAmplification is the target for a message that is stored in 100 queues with three replicas each, per queue.
const maxAmplification = 4.5

// shapes run in this order. Those that measure memory come first, because a broker reuses the memory of earlier loads.
var shapes = []shape{
	{
		"many-queues", "Declare durable queues", 3000, manyQueues,
		[]ratioTarget{{perSecond, classic, 1}, {addedMemory, classic, 1}},
	},
	{
		"many-clients", "Connect clients, each with a temporary queue", 3000, manyClients,
		[]ratioTarget{{perSecond, classic, 2}, {addedMemory, classic, 0.5}},
	},
	{
		"temp-churn", "Declare, bind, use and delete a temporary queue", 0, temporaryChurn,
		[]ratioTarget{{perSecond, classic, 2}},
	},
	{"bind", "Add a binding", 0, addBindings, []ratioTarget{{perSecond, quorum, 1}}},
	{"get", "Get and acknowledge a message", 20_000, getMessages, []ratioTarget{{perSecond, quorum, 1.5}}},
	{"rpc", "Send a request and receive the reply", 0, requestReply, []ratioTarget{{perSecond, quorum, 2}}},
	{
		"fanout", "Deliver through a fanout exchange to durable queues", 100, fanoutDurable,
		[]ratioTarget{{fanoutLatency, quorum, 1.0 / 3}, {perSecond, classic, 1}},
	},
	{
		"fanout-temp", "Deliver through a fanout exchange to temporary queues", 1000, fanoutTemporary,
		[]ratioTarget{{fanoutLatency, classic, 1}, {perSecond, classic, 2}},
	},
	{
		"sync-publish", "Publish a message and wait for its confirm", 0, syncPublish,
		[]ratioTarget{{perSecond, quorum, 1.5}},
	},
	{"prefetch1", "Consume with a prefetch of 1", 20_000, prefetchOne, []ratioTarget{{perSecond, quorum, 1.3}}},
	{
		"transient", "Pass messages through a temporary queue", 200_000, transient,
		[]ratioTarget{{perSecond, classic, 1.9}},
	},
	{"connect", "Connect, publish a message and disconnect", 0, connectOnce, []ratioTarget{{perSecond, quorum, 3.5}}},
}

func isShape(name string) bool {
	return slices.ContainsFunc(shapes, func(s shape) bool { return s.name == name })
}

// selectedShapes returns the shapes that -only names, or all shapes if it names none.
func (o options) selectedShapes() []shape {
	names := strings.Split(o.only, ",")
	selected := slices.DeleteFunc(slices.Clone(shapes), func(s shape) bool { return !slices.Contains(names, s.name) })
	if len(selected) == 0 {
		return shapes
	}
	return selected
}

// compareShapes measures Balsa and then RabbitMQ, so that neither runs while the other is measured. Balsa's durable
// queues have three replicas whatever their type.
func compareShapes(r *Run) error {
	selected := r.selectedShapes()
	ours := map[string]shapeResult{}
	for _, s := range selected {
		err := r.compareBalsa(func(c *comparison) (err error) {
			ours[s.name], err = c.runShape(s, classic)
			return err
		})
		if err := errors.Join(err, os.RemoveAll(filepath.Join(r.dir, "cluster"))); err != nil {
			return fmt.Errorf("%s on Balsa: %w", s.name, err)
		}
		r.recordShape(s, ours[s.name])
	}
	start := func() (*peers.Cluster, error) { return peers.StartRabbitMQ(r.ctx, r.dir, false) }
	return r.comparePeer(start, func(c *comparison) (err error) {
		for _, s := range selected {
			theirs := map[string]shapeResult{}
			for _, t := range s.targets {
				if theirs[t.queueType] == nil {
					if theirs[t.queueType], err = c.runShape(s, t.queueType); err != nil {
						return fmt.Errorf("%s on RabbitMQ: %w", s.name, err)
					}
				}
				r.recordRatio(s, t, ours[s.name][t.measurement], theirs[t.queueType][t.measurement])
			}
		}
		return nil
	})
}

func (r *Run) shapeTitle(s shape, m measurement) string {
	if s.size == 0 {
		return s.title + ", " + m.name
	}
	return fmt.Sprintf("%s (%s), %s", s.title, report.Quantity(float64(r.sized(s.size)), ""), m.name)
}

func (r *Run) recordShape(s shape, result shapeResult) {
	for _, m := range []measurement{perSecond, addedMemory, fanoutLatency} {
		if value, measured := result[m]; measured {
			r.info(r.shapeTitle(s, m)+": Balsa", m.unit, value, nil)
		}
	}
	if value, measured := result[amplification]; measured {
		target := maxAmplification * float64(r.sized(s.size))
		r.atMost(r.shapeTitle(s, amplification)+": Balsa", amplification.unit, value, target, nil)
	}
}

func (r *Run) recordRatio(s shape, t ratioTarget, ours, theirs float64) {
	title := r.shapeTitle(s, t.measurement)
	r.info(title+": RabbitMQ, "+t.queueType, t.unit, theirs, nil)
	record := r.atLeast
	if t.lowerIsBest {
		record = r.atMost
	}
	record(title+": ratio", "", ours/theirs, t.ratio, nil)
}

// shapeRun is one run of a shape on one product. Its methods may be called concurrently.
type shapeRun struct {
	*comparison
	prefix    string // of the names of queues and exchanges
	queueType string
	size      int

	mu    sync.Mutex // guards conns
	conns []*rabbit.Connection
}

func (c *comparison) runShape(s shape, queueType string) (shapeResult, error) {
	run := &shapeRun{comparison: c, prefix: s.name + "-" + queueType + "-", queueType: queueType, size: c.sized(s.size)}
	defer run.disconnect()
	// Closing the connections ends every wait of a shape that hangs.
	defer context.AfterFunc(c.timeout(3*time.Minute), run.disconnect)()
	return s.run(run)
}

// dial opens a connection to the broker with the given index, modulo their number. It is closed when the run ends.
func (s *shapeRun) dial(broker int) (*rabbit.Channel, error) {
	conn, ch, err := dialAMQP(s.brokers.Nodes[broker%len(s.nodes)].KafkaAddr)
	if err == nil {
		s.mu.Lock()
		s.conns = append(s.conns, conn)
		s.mu.Unlock()
	}
	return ch, err
}

func (s *shapeRun) disconnect() {
	s.mu.Lock()
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	_ = inParallel(32, len(conns), func(_, i int) error {
		_ = conns[i].CloseDeadline(time.Now().Add(30 * time.Second))
		return nil
	})
}

func dialAMQP(addr string) (*rabbit.Connection, *rabbit.Channel, error) {
	conn, err := rabbit.Dial("amqp://guest:guest@" + addr + "/")
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	if err != nil {
		_ = conn.Close()
	}
	return conn, ch, err
}

// inParallel calls f for the items 0 to count-1, which it distributes over the workers. A worker stops at its first
// error.
func inParallel(workers, count int, f func(worker, item int) error) error {
	var g errgroup.Group
	for worker := range workers {
		g.Go(func() error {
			for item := worker; item < count; item += workers {
				if err := f(worker, item); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// dialAll opens the given number of connections, distributed over the brokers.
func (s *shapeRun) dialAll(count int) ([]*rabbit.Channel, error) {
	channels := make([]*rabbit.Channel, count)
	err := inParallel(count, count, func(_, i int) (err error) {
		channels[i], err = s.dial(i)
		return err
	})
	return channels, err
}

// errExhausted ends a worker of repeat before its time.
var errExhausted = errors.New("no work is left")

// repeat calls step in a loop on each worker for two seconds, and returns the rate of all calls.
func (s *shapeRun) repeat(workers int, step func(worker int) error) (shapeResult, error) {
	length := time.Duration(s.rounds(2000, 200)) * time.Millisecond
	var steps atomic.Int64
	start := time.Now()
	err := inParallel(workers, workers, func(worker, _ int) error {
		for time.Since(start) < length {
			if err := step(worker); err != nil {
				return err
			}
			steps.Add(1)
		}
		return nil
	})
	if errors.Is(err, errExhausted) {
		err = nil
	}
	return shapeResult{perSecond: float64(steps.Load()) / time.Since(start).Seconds()}, err
}
