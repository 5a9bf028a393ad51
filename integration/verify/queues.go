//go:build verify

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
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
	peer, err := harness.StartRabbitMQ(r.timeout(5*time.Minute), r.dir, false)
	if errors.Is(err, harness.ErrNoRabbitMQ) {
		fmt.Printf("     %v: nothing to compare with\n", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer peer.Close()
	return r.measureQueues(amqpServer{"RabbitMQ", peer.AMQP}, false)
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
