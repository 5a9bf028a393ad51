//go:build benchmarks

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
)

// A process may be limited to 20,000 open files, so the clients of the section subscribers run in several child
// processes. subscribersEnv tells a child the address of its broker and its number of clients.
const subscribersEnv = "BALSA_VERIFY_SUBSCRIBERS"

// subscribers connects many clients that each consume from a temporary queue, and sends one message to all of them.
func subscribers(r *Run) error {
	each := max(r.sized(30_000)/3, 1)
	c, err := r.cluster(3, "cluster", profiling)
	if err != nil {
		return err
	}
	defer c.Close()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Minute)
	var children []*exec.Cmd
	defer func() {
		cancel()
		for _, child := range children {
			_ = child.Wait()
		}
	}()
	var outputs []*bufio.Scanner
	before, start := rssMiB(c.Nodes...), time.Now()
	for _, n := range c.Nodes {
		child := exec.CommandContext(ctx, self)
		child.Env = append(os.Environ(), fmt.Sprint(subscribersEnv, "=", n.KafkaAddr, " ", each))
		child.Stderr = os.Stderr
		output, err := child.StdoutPipe()
		if err == nil {
			err = child.Start()
		}
		if err != nil {
			return err
		}
		children, outputs = append(children, child), append(outputs, bufio.NewScanner(output))
	}
	awaitAll := func(what string) error {
		for _, output := range outputs {
			if !output.Scan() {
				return errors.New("not all clients have " + what)
			}
		}
		return nil
	}
	if err := awaitAll("subscribed"); err != nil {
		return err
	}
	clients := float64(3 * each)
	r.info("Time to connect "+report.Quantity(clients, "clients"), "s", time.Since(start).Seconds(), nil)
	r.info("Resident memory of the three brokers per client", "KiB", (rssMiB(c.Nodes...)-before)*1024/clients, nil)
	return withChannel(ctx, c.Nodes[0].KafkaAddr, func(ch *rabbit.Channel) error {
		start := time.Now()
		if err := ch.Publish("amq.fanout", "", false, false, persistent(100)); err != nil {
			return err
		}
		if err := awaitAll("received the message"); err != nil {
			return err
		}
		r.info("Time until one message has reached all clients", "s", time.Since(start).Seconds(), nil)
		return nil
	})
}

// runSubscribers is the main function of a child process. It prints a line when all of its clients have subscribed, and
// another when each has received a message.
func runSubscribers(job string) error {
	var addr string
	var count int
	if _, err := fmt.Sscan(job, &addr, &count); err != nil {
		return err
	}
	deliveries := make([]<-chan rabbit.Delivery, count)
	err := inParallel(16, count, func(_, i int) error {
		_, ch, err := dialAMQP(addr)
		if err == nil {
			_, deliveries[i], err = subscribe(ch, "amq.fanout", "")
		}
		return err
	})
	if err != nil {
		return err
	}
	fmt.Println("subscribed")
	for _, d := range deliveries {
		if _, err := receive(d); err != nil {
			return err
		}
	}
	fmt.Println("received")
	return nil
}
