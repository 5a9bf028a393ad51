//go:build benchmarks

package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/protocol/zmtp"
)

const (
	pushRate = "Push and pull, 100 B"

	proxyName    = "zmq.proxy"
	followerName = "Balsa via a follower"

	systemPython = "/usr/bin/python3"
)

//go:embed zeromq_load.py
var zeroMQLoad string

// zeroMQPattern is a load of one sender and one receiver, which run at the same time.
type zeroMQPattern struct {
	name        string // for zeromq_load.py, and of the topic
	figure      string
	destination string // the flag of `balsa zeromq bind`
	messages    int    // in each run
	curve       bool
}

// zeroMQRoute is the way from a sender to a receiver through one product.
type zeroMQRoute struct {
	product, front, back string
	cpuSeconds           func() float64 // of the product's processes
	serverKey            string         // for CURVE
}

func compareZeroMQ(r *Run) error {
	return compareZeroMQPatterns(r,
		zeroMQPattern{"push", pushRate, "--queue", r.sized(2_000_000), false},
		zeroMQPattern{"publish", "Publish and subscribe, 100 B", "--stream", r.sized(2_000_000), false},
		zeroMQPattern{"request", "Request and reply, 100 B", "--queue", r.rounds(2000, 200), false})
}

// compareCurve encrypts the connections of both clients, to the brokers and to the proxy.
func compareCurve(r *Run) error {
	return compareZeroMQPatterns(r,
		zeroMQPattern{"push", pushRate + ", CURVE", "--queue", r.sized(300_000), true},
		zeroMQPattern{"publish", "Publish and subscribe, 100 B, CURVE", "--stream", r.sized(300_000), true})
}

// compareZeroMQPatterns runs the same pyzmq programs through zmq.proxy and through three replicas with default
// settings. The target applies to the first pattern and to clients of the leader, as in other sections about queues.
func compareZeroMQPatterns(r *Run, patterns ...zeroMQPattern) error {
	if err := exec.CommandContext(r.ctx, systemPython, "-c", "import zmq").Run(); err != nil {
		return fmt.Errorf("%w: python3-zmq: %w", peers.ErrUnavailable, err)
	}
	cluster, err := harness.New(harness.Options{Nodes: replicaCount, Dir: r.dir})
	if err != nil {
		return err
	}
	defer cluster.Close()
	cluster.AllowZeroMQ()
	if err := cluster.Start(r.timeout(time.Minute)); err != nil {
		return err
	}
	c := &comparison{Run: r, ctx: r.timeout(20 * time.Minute), brokers: cluster}
	for _, n := range cluster.Nodes {
		c.nodes = append(c.nodes, n)
	}
	progress("   Both clients connect to the leader, except in %q.", followerName)
	for _, p := range patterns {
		if err := c.zeroMQRounds(p); err != nil {
			return fmt.Errorf("%s: %w", p.figure, err)
		}
	}
	medians := report.Medians(c.samples)
	for _, f := range medians {
		r.record(f, nil)
	}
	return r.judge(medians, target{patterns[0].figure, proxyName, 0.5})
}

// zeroMQRounds lets the routes take turns. The first round is a warm-up.
func (c *comparison) zeroMQRounds(p zeroMQPattern) error {
	routes, err := c.balsaRoutes(p)
	if err != nil {
		return err
	}
	ports, err := harness.FreePorts(2)
	if err != nil {
		return err
	}
	front, back := fmt.Sprint("tcp://127.0.0.1:", ports[0]), fmt.Sprint("tcp://127.0.0.1:", ports[1])
	proxy := c.zeroMQProgram("proxy", p.name, front, back)
	secret := zmtp.NewSecretKey()
	if p.curve {
		proxy.Env = append(os.Environ(), "CURVE_SECRETKEY="+secret.Text())
	}
	if err := proxy.Start(); err != nil {
		return err
	}
	defer func() {
		_ = proxy.Process.Kill()
		_ = proxy.Wait()
	}()
	proxyCPU := func() float64 { return harness.CPUSeconds(proxy.Process.Pid) }
	routes = append(routes, zeroMQRoute{proxyName, front, back, proxyCPU, secret.Public().Text()})

	round := func(title string) error {
		for _, route := range routes {
			progress("   %s: %s", title, route.product)
			if err := c.zeroMQRun(p, route); err != nil {
				return fmt.Errorf("%s: %w", route.product, err)
			}
		}
		return nil
	}
	kept := len(c.samples)
	err = round("warm-up")
	c.samples = c.samples[:kept]
	for i := 0; err == nil && i < c.rounds(report.Runs, 1); i++ {
		err = round(fmt.Sprint("round ", i+1))
	}
	return err
}

// balsaRoutes creates the pattern's destination, and returns the routes through its leader and through a follower.
func (c *comparison) balsaRoutes(p zeroMQPattern) ([]zeroMQRoute, error) {
	port, err := c.brokers.BindZeroMQ(c.ctx, p.destination, p.name)
	if err != nil {
		return nil, err
	}
	if err := c.brokers.WaitInSync(c.ctx, p.name, 0); err != nil {
		return nil, err
	}
	partition, err := c.brokers.Partition(c.ctx, p.name, 0)
	if err != nil {
		return nil, err
	}
	if len(partition.Replicas) != replicaCount {
		return nil, fmt.Errorf("the topic has %d replicas instead of %d", len(partition.Replicas), replicaCount)
	}
	var key string
	if p.curve {
		if key, err = c.brokers.ZeroMQServerKey(c.ctx); err != nil {
			return nil, err
		}
	}
	via := func(product string, broker int32) zeroMQRoute {
		addr := c.brokers.Node(broker).ZeroMQAddr(port)
		return zeroMQRoute{product, addr, addr, func() float64 { return cpuSeconds(c.nodes) }, key}
	}
	return []zeroMQRoute{via(report.Balsa, partition.Leader), via(followerName, partition.Leader%replicaCount+1)}, nil
}

// zeroMQRun measures the time from sending the first message to receiving the last one.
func (c *comparison) zeroMQRun(p zeroMQPattern, route zeroMQRoute) error {
	c.product = route.product
	c.settle(5 * time.Second)
	before := route.cpuSeconds()
	load := c.zeroMQProgram("load", p.name, route.front, route.back, strconv.Itoa(p.messages))
	if p.curve {
		load.Env = append(os.Environ(), "CURVE_SERVERKEY="+route.serverKey)
	}
	out, err := load.Output()
	if err != nil {
		return err
	}
	var clients struct{ Seconds, CPUSeconds, LatencySeconds float64 }
	if err := json.Unmarshal(out, &clients); err != nil {
		return err
	}
	t := transfer{count: float64(p.messages), seconds: clients.Seconds}
	if clients.LatencySeconds > 0 {
		c.add(p.figure+", median latency", "ms", clients.LatencySeconds*1e3)
	} else {
		c.addFigure(t.figure(p.figure, "messages"))
	}
	c.add(p.figure+", servers' CPU time per message", "µs", (route.cpuSeconds()-before)*1e6/t.count)
	c.add(p.figure+", clients' CPU time per message", "µs", clients.CPUSeconds*1e6/t.count)
	return nil
}

func (c *comparison) zeroMQProgram(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.ctx, systemPython, append([]string{"-c", zeroMQLoad}, args...)...)
	cmd.Stderr = os.Stderr
	return cmd
}
