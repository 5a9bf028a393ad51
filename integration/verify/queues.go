//go:build verify

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
)

// amqpServer is three brokers that speak AMQP.
type amqpServer struct {
	name      string
	addresses []string
}

// queues measures Balsa, and Debian's RabbitMQ with quorum queues if it is installed, one after the other with the same clients.
func queues(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	err = r.measureQueues(amqpServer{"Balsa", c.Bootstrap()}, true)
	if err == nil {
		err = r.idleQueues(c)
	}
	c.Close()
	if err != nil {
		return err
	}
	if _, err := os.Stat(rabbitmqBin); err != nil {
		fmt.Println("     RabbitMQ is not installed (Debian: rabbitmq-server): nothing to compare with")
		return nil
	}
	rabbit, stop, err := r.startRabbitMQ()
	defer stop()
	if err != nil {
		return err
	}
	return r.measureQueues(rabbit, false)
}

func (r *Run) measureQueues(s amqpServer, promised bool) error {
	runs, messages := r.rounds(5, 1), strconv.Itoa(r.rounds(3_000_000, 500_000))
	if !promised { // RabbitMQ takes twenty times as long
		runs, messages = 1, strconv.Itoa(r.rounds(300_000, 100_000))
	}
	if _, err := r.benchQueue(s, "publish", "--messages", "100000", "--delete"); err != nil {
		return err
	}
	var rates [4][]float64
	for range runs {
		published, err := r.benchQueue(s, "publish", "--messages", messages)
		if err != nil {
			return err
		}
		delivered, err := r.benchQueue(s, "deliver", "--messages", messages, "--delete")
		if err != nil {
			return err
		}
		rates[0], rates[1] = append(rates[0], published.Rate), append(rates[1], delivered.Rate)
		for i, name := range []string{"Publish", "Deliver"} {
			rate, err := r.benchClient(s, name)
			if err != nil {
				return err
			}
			rates[2+i] = append(rates[2+i], rate)
		}
	}
	for i, f := range []struct {
		what  string
		bound float64
	}{
		{"balsa bench publish, 100 B, with confirms", 300_000},
		{"balsa bench deliver, 100 B, with acks", 300_000},
		{"amqp091-go, 2,048 unconfirmed, 100 B", 50_000},
		{"amqp091-go, deliveries with acks", 150_000},
	} {
		if median := percentile(rates[i], 0.5); promised {
			r.least(s.name+": "+f.what, "messages/s", median, f.bound, rates[i])
		} else {
			r.info(s.name+": "+f.what, "messages/s", median, rates[i])
		}
	}
	light, err := r.benchQueue(s, "publish", "--rate", "500", "--duration", "10s", "--delete")
	if err != nil {
		return err
	}
	r.info(s.name+": publish to confirm at 500/s, median", "ms", light.Ack.P50, nil)
	r.info(s.name+": publish to confirm at 500/s, 99th percentile", "ms", light.Ack.P99, nil)
	return nil
}

type queueReport struct {
	Rate float64 `json:"records_per_second"`
	Ack  struct {
		P50 float64 `json:"p50_ms"`
		P99 float64 `json:"p99_ms"`
	} `json:"ack_latency"`
}

func (r *Run) benchQueue(s amqpServer, command string, args ...string) (report queueReport, err error) {
	bin, err := harness.Build()
	if err != nil {
		return report, err
	}
	args = append([]string{"bench", command, "--brokers", strings.Join(s.addresses, ","), "--queue-type", "quorum", "-o", "json"}, args...)
	cmd := exec.CommandContext(r.timeout(5*time.Minute), bin, args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return report, fmt.Errorf("%s: balsa bench %s: %w: %s", s.name, command, err, stderr.String())
	}
	return report, json.Unmarshal(out, &report)
}

var perSecond = regexp.MustCompile(`([0-9.e+]+) messages/s`)

// benchClient runs the benchmarks of amqp091-go in integration/clients.
func (r *Run) benchClient(s amqpServer, name string) (float64, error) {
	cmd := exec.CommandContext(r.timeout(10*time.Minute), "go", "test", "./queues", "-run", "^$", "-bench", "^Benchmark"+name+"$", "-benchtime", "3x",
		"-amqp", "amqp://guest:guest@"+s.addresses[0]+"/")
	cmd.Dir = "integration/clients"
	out, err := cmd.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("%s: %w: %s", s.name, err, out)
	}
	found := perSecond.FindSubmatch(out)
	if found == nil {
		return 0, fmt.Errorf("%s: no figure in %s", s.name, out)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}

// rabbitmqBin has Debian's commands without the scripts in PATH, which would change to another user.
const rabbitmqBin = "/usr/lib/rabbitmq/bin"

// startRabbitMQ forms a cluster of three RabbitMQ nodes that listen on loopback. stop ends them, also after an error.
func (r *Run) startRabbitMQ() (s amqpServer, stop func(), err error) {
	var running []*exec.Cmd
	stop = func() {
		for _, c := range running {
			_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // the whole group: rabbitmq-server is a script that starts the node
			_ = c.Wait()
		}
	}
	start := func(c *exec.Cmd) error {
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		err := c.Start()
		if err == nil {
			running = append(running, c)
		}
		return err
	}
	s.name = "RabbitMQ"
	ports, err := freePorts(7)
	if err != nil {
		return s, stop, err
	}
	epmd := ports[6]
	daemon := exec.Command("epmd", "-address", "127.0.0.1", "-port", strconv.Itoa(epmd))
	if err := start(daemon); err != nil {
		return s, stop, err
	}
	var environments [][]string
	for i := range 3 {
		home := filepath.Join(r.dir, fmt.Sprintf("rabbit%d", i+1))
		if err := os.MkdirAll(home, 0o700); err != nil {
			return s, stop, err
		}
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[i]))
		files := map[string]string{
			"rabbitmq.conf":   "listeners.tcp.1 = " + address + "\nlog.console = false\n",
			"advanced.config": "[{kernel,[{inet_dist_use_interface,{127,0,0,1}}]}].\n", "plugins": "[].\n", ".erlang.cookie": "balsaverify",
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o400); err != nil {
				return s, stop, err
			}
		}
		env := append(os.Environ(), "HOME="+home, "PATH="+rabbitmqBin+":"+os.Getenv("PATH"), "ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+strconv.Itoa(epmd),
			fmt.Sprintf("RABBITMQ_NODENAME=verify%d@localhost", i+1), "RABBITMQ_DIST_PORT="+strconv.Itoa(ports[3+i]),
			"RABBITMQ_CONFIG_FILE="+filepath.Join(home, "rabbitmq.conf"), "RABBITMQ_ADVANCED_CONFIG_FILE="+filepath.Join(home, "advanced.config"),
			"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(home, "plugins"), "RABBITMQ_MNESIA_BASE="+filepath.Join(home, "db"),
			"RABBITMQ_LOG_BASE="+filepath.Join(home, "log"), "RABBITMQ_PID_FILE="+filepath.Join(home, "pid"))
		server := exec.Command(filepath.Join(rabbitmqBin, "rabbitmq-server"))
		server.Env, server.Dir = env, home // a node that is killed may leave a dump in its folder
		if err := start(server); err != nil {
			return s, stop, err
		}
		s.addresses = append(s.addresses, address)
		environments = append(environments, env)
	}
	ctl := func(i int, args ...string) error {
		cmd := exec.CommandContext(r.timeout(2*time.Minute), filepath.Join(rabbitmqBin, "rabbitmqctl"), args...)
		cmd.Env = environments[i]
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("rabbitmqctl %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	for i := range 3 {
		home := filepath.Join(r.dir, fmt.Sprintf("rabbit%d", i+1))
		if err := harness.Until(r.timeout(2*time.Minute), time.Second, "RabbitMQ starts", func() error { return ctl(i, "wait", filepath.Join(home, "pid"), "--timeout", "60") }); err != nil {
			return s, stop, err
		}
		if i == 0 {
			continue
		}
		if err := errors.Join(ctl(i, "stop_app"), ctl(i, "join_cluster", "verify1@localhost"), ctl(i, "start_app")); err != nil {
			return s, stop, err
		}
	}
	return s, stop, nil
}

func freePorts(n int) (ports []int, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // after all have a port of their own
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}

// idleQueues compares the memory of 1,000 queues that nobody uses with that of 1,000 plain topics.
func (r *Run) idleQueues(c *harness.Cluster) error {
	count := r.rounds(1000, 100)
	memory := func() (mib float64) {
		for _, n := range c.Nodes {
			mib += rssMiB(n)
		}
		return mib
	}
	before := memory()
	for i := range count {
		if err := c.CreateTopic(context.Background(), fmt.Sprintf("plain-%d", i), 1, 3, nil); err != nil {
			return err
		}
	}
	plain := memory()
	conn, err := rabbit.Dial("amqp://guest:guest@" + c.Bootstrap()[0] + "/")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	for i := range count {
		if _, err := channel.QueueDeclare(fmt.Sprintf("queue-%d", i), true, false, false, false, nil); err != nil {
			return err
		}
	}
	r.info(fmt.Sprintf("memory of %d idle plain topics on three brokers", count), "MiB", plain-before, nil)
	r.info(fmt.Sprintf("memory of %d idle queues on three brokers", count), "MiB", memory()-plain, nil)
	return nil
}
