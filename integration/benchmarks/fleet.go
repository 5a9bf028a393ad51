//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
)

// fleet operates a cluster with very many durable queues, of which a changing fiftieth is busy. It kills, restarts,
// drains and replaces broker 1, and adds a fourth broker. The publishers are connected to brokers 2 and 3.
func fleet(r *Run) error {
	count := r.sized(100_000)
	c, err := r.cluster(3, "cluster", profiling)
	if err != nil {
		return err
	}
	defer c.Close()
	start := time.Now()
	if err := declareQueues(r.ctx, c, fleetPrefix, count); err != nil {
		return err
	}
	r.info("Time to declare "+report.Quantity(float64(count), "queues"), "s", time.Since(start).Seconds(), nil)
	if err := r.monitorIdle(c); err != nil {
		return err
	}

	load, err := startFleetLoad(r.ctx, c.Bootstrap()[1:], count, max(count/50, 1))
	if err != nil {
		return err
	}
	err = r.operate(c, load)
	if err := errors.Join(err, load.stop()); err != nil {
		return err
	}
	lost, err := load.countLost(r.timeout(timeToWake(count)), c.Bootstrap()[1:3])
	r.info("Confirmed messages", "", float64(len(load.confirmed)), nil)
	r.atMost("Confirmed messages that were lost", "", float64(lost), 0, nil)
	return err
}

const fleetPrefix = "fleet-"

// timeToWake returns the timeout of a step that may wake every queue. It allows for 20 queues per second.
func timeToWake(queues int) time.Duration {
	return 10*time.Minute + time.Duration(queues)*time.Second/20
}

// declareQueues declares durable queues whose names are the prefix and a number.
func declareQueues(ctx context.Context, c *harness.Cluster, prefix string, count int) error {
	const clients = 48
	return inParallel(clients, clients, func(client, _ int) error {
		return withChannel(ctx, c.Nodes[client%len(c.Nodes)].KafkaAddr, func(ch *rabbit.Channel) error {
			for i := client; i < count; i += clients {
				if _, err := ch.QueueDeclare(prefix+strconv.Itoa(i), true, false, false, false, nil); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// essentialRequests are the commands and HTTP paths that an operator needs during a fault.
var essentialRequests = []string{"cluster status", "/metrics", "/console/overview", "/console/queues"}

// monitorIdle checks that the commands and pages respond quickly, and that they wake nothing.
func (r *Run) monitorIdle(c *harness.Cluster) error {
	before, err := c.SleepCounts(r.ctx)
	if err != nil {
		return err
	}
	err = r.monitor(c.Nodes[1], "", slices.Concat(essentialRequests, []string{
		"topic list", "queue list", "top --interval 100ms", "/v1/cluster", "/v1/metadata", "/api/overview",
		"/api/queues?page=1", "/api/queues", "/console/queues?sort=ready", "/console/topics",
	}))
	if err != nil {
		return err
	}
	after, err := c.SleepCounts(r.ctx)
	r.atMost("Replicas that these requests woke", "", float64(after.Wakes-before.Wakes), 0, nil)
	return err
}

// monitor records the response time of each request, which is an HTTP path or the arguments of a command.
func (r *Run) monitor(n *harness.Node, when string, requests []string) (err error) {
	for _, request := range requests {
		start := time.Now()
		if strings.HasPrefix(request, "/") {
			err = get(r.timeout(time.Minute), n, request)
		} else {
			_, err = r.command(n, strings.Fields(request)...)
		}
		if err != nil {
			return err
		}
		r.atMost("Response time of `"+request+"`"+when, "s", time.Since(start).Seconds(), 2, nil)
	}
	return nil
}

// get requests a path from a broker's HTTP port, and discards the body of the response.
func get(ctx context.Context, n *harness.Node, path string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr+path, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// operate performs the operator's steps under load.
func (r *Run) operate(c *harness.Cluster, load *fleetLoad) error {
	victim, survivor := c.Nodes[0], c.Nodes[1]
	start := time.Now()
	if err := load.awaitSteady(r.timeout(5 * time.Minute)); err != nil {
		return err
	}
	r.info("Time until the busy queues are awake and the load is steady", "s", time.Since(start).Seconds(), nil)
	killed := time.Now()
	if err := victim.Kill(); err != nil {
		return err
	}
	if err := load.awaitRounds(r.timeout(2*time.Minute), 2); err != nil {
		return err
	}
	r.atMost("Longest wait for a confirm after kill -9", "s", load.longestWait(killed).Seconds(), 2, nil)
	if err := r.monitor(survivor, " while a broker is down", essentialRequests); err != nil {
		return err
	}
	if err := r.restart(victim, "Time until the killed broker is ready again"); err != nil {
		return err
	}
	inSync := func() error {
		if err := c.WaitReady(r.timeout(3 * time.Minute)); err != nil {
			return err
		}
		ctx := r.timeout(timeToWake(load.queues))
		if err := c.WaitMetadata(ctx); err != nil {
			return err
		}
		return awaitMetric(ctx, c, "balsa_cluster_under_replicated_partitions", isZero)
	}
	command := func(args ...string) func() error {
		return func() error {
			_, err := r.command(survivor, args...)
			return err
		}
	}
	add := func() error {
		n, err := c.Add(4)
		if err != nil {
			return err
		}
		return n.Start()
	}
	for _, step := range []struct {
		name    string
		actions []func() error
	}{
		{"Time until all of its replicas are in sync", []func() error{inSync}},
		{"Time to drain the broker", []func() error{command("cluster", "drain", "1", "--wait")}},
		{
			"Time to replace its disk, until all replicas are in sync",
			[]func() error{victim.Stop, victim.Wipe, command("cluster", "undrain", "1"), victim.Start, inSync},
		},
		{"Time to add a fourth broker", []func() error{add, inSync}},
	} {
		start := time.Now()
		for _, action := range step.actions {
			if err := action(); err != nil {
				return fmt.Errorf("%s: %w", step.name, err)
			}
		}
		r.info(step.name, "s", time.Since(start).Seconds(), nil)
	}
	r.info("Longest wait for a confirm during all steps", "s", load.longestWait(killed).Seconds(), nil)
	return r.monitor(survivor, " at the end", essentialRequests)
}
