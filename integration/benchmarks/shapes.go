//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
)

// A shape is a workload with many small queues, short-lived clients or single messages, as is common among the users of
// RabbitMQ. The section shapes runs each on Balsa and on RabbitMQ. Absolute values depend on the machine, so the
// targets are ratios.
type shape struct {
	name, title string // N in the title stands for the size
	size        int    // the default number of queues, clients or messages; 0 if the shape has no size
	run         func(s *shapeRun) (shapeResult, error)
	targets     []ratioTarget
}

// shapeResult holds the values of one run, by the name of the measurement.
type shapeResult map[measurement]float64

// measurement is a value that a shape reports.
type measurement struct{ name, unit string }

var (
	perSecond     = measurement{"rate", "per second"}
	addedMemory   = measurement{"added memory", "MiB"}
	fanoutLatency = measurement{"time until one message has reached all queues", "ms"}
	amplification = measurement{"bytes written per byte published", "times"}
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

// amplificationTarget is for a message that is stored in many queues with three replicas each. Its ratio is to the
// number of queues.
var amplificationTarget = ratioTarget{amplification, classic, 4.5}

// shapes run in this order. Those that measure memory come first, because a broker reuses the memory of earlier loads.
// The shape fanout comes last, because the quorum queues that it leaves behind cost RabbitMQ CPU time.
var shapes = []shape{
	{
		"many-queues", "Declare N durable queues", 3000, manyQueues,
		[]ratioTarget{{perSecond, classic, 1}, {addedMemory, classic, 1}},
	},
	{
		"many-clients", "Connect N clients, each with a temporary queue", 2000, manyClients,
		[]ratioTarget{{perSecond, classic, 2}, {addedMemory, classic, 0.5}},
	},
	{
		"temp-churn", "Declare, bind, use and delete a temporary queue", 0, temporaryChurn,
		[]ratioTarget{{perSecond, classic, 2}},
	},
	{"bind", "Add a binding", 0, addBindings, []ratioTarget{{perSecond, quorum, 1}}},
	{"get", "Get and acknowledge a message", 20_000, getMessages, []ratioTarget{{perSecond, quorum, 2}}},
	{"rpc", "Send a request and receive the reply", 0, requestReply, []ratioTarget{{perSecond, quorum, 2}}},
	{
		"fanout-temp", "Deliver through a fanout exchange to N temporary queues", 1000, fanoutTemporary,
		[]ratioTarget{{fanoutLatency, classic, 1}, {perSecond, classic, 2}},
	},
	{
		"sync-publish", "Publish a message and wait for its confirm", 0, syncPublish,
		[]ratioTarget{{perSecond, quorum, 1.5}},
	},
	{"prefetch1", "Consume with a prefetch of 1", 20_000, prefetchOne, []ratioTarget{{perSecond, quorum, 1.3}}},
	{
		"transient", "Pass messages through a temporary queue", 100_000, transient,
		[]ratioTarget{{perSecond, classic, 1.9}},
	},
	{"connect", "Connect, publish a message and disconnect", 0, connectOnce, []ratioTarget{{perSecond, quorum, 3.5}}},
	{
		"fanout", "Deliver through a fanout exchange to N durable queues", 100, fanoutDurable,
		[]ratioTarget{{fanoutLatency, quorum, 1.0 / 3}, {perSecond, classic, 1}},
	},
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

func compareShapes(r *Run) error {
	err := r.alternate(r.balsaAndRabbitMQ(), func(c *comparison) error { return c.runShapes(r.selectedShapes()) })
	if err != nil {
		return err
	}
	return r.judge(r.result.Figures, r.shapeTargets()...)
}

// compareDeclarations runs only the shape many-queues.
func compareDeclarations(r *Run) error { return r.alternate(r.balsaAndRabbitMQ(), declareMany) }

func declareMany(c *comparison) error { return c.runShapes(shapes[:1]) }

// runShapes runs each shape with the queue types of its targets.
func (c *comparison) runShapes(selected []shape) (err error) {
	for _, s := range selected {
		results := map[string]shapeResult{}
		for _, t := range s.targets {
			queueType := t.queueType
			if c.isBalsa {
				queueType = classic // Balsa's durable queues have three replicas whatever their type.
			}
			if results[queueType] == nil {
				c.settle(5 * time.Second)
				if results[queueType], err = c.runShape(s, queueType); err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
			}
			c.add(c.shapeTitle(s, t), t.unit, results[queueType][t.measurement])
		}
		if value, measured := results[classic][amplification]; measured && c.isBalsa {
			c.add(c.shapeTitle(s, amplificationTarget), amplification.unit, value)
		}
	}
	return nil
}

func (r *Run) shapeTitle(s shape, t ratioTarget) string {
	title := strings.Replace(s.title, "N ", report.Quantity(float64(r.sized(s.size)), "")+" ", 1)
	if t.measurement != perSecond {
		title += ", " + t.name
	}
	return title + " (" + t.queueType + ")"
}

func (r *Run) shapeTargets() (targets []target) {
	for _, s := range r.selectedShapes() {
		for _, t := range s.targets {
			targets = append(targets, target{r.shapeTitle(s, t), rabbitMQName, t.ratio})
		}
		if s.name == "fanout" {
			limit := amplificationTarget.ratio * float64(r.sized(s.size))
			targets = append(targets, target{r.shapeTitle(s, amplificationTarget), "", limit})
		}
	}
	return targets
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
