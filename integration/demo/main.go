// Command demo runs a tour of a cluster with real processes on loopback. It starts three brokers and a load, kills and
// restarts a broker, adds a fourth and rebalances, and finally checks every record. `make demo` runs it. It needs
// neither Docker nor root, and cleans up after itself.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	topic      = "orders"
	partitions = 6
	// stepTimeout limits each step, so that a stuck demo reports where it is stuck.
	stepTimeout = 2 * time.Minute
)

func main() {
	work := flag.Duration("load", 4*time.Second, "how long the load runs undisturbed before each of the steps")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, *work)
	stop()
	harness.RemoveBuild()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// demo is the state of one tour.
type demo struct {
	ctx     context.Context
	out     io.Writer
	begin   time.Time
	bin     string
	cluster *harness.Cluster
	load    *harness.Load
	work    time.Duration
	figures [][2]string
}

// run returns an error if a step fails, or if a record is missing, duplicated or out of order.
func run(ctx context.Context, out io.Writer, work time.Duration) error {
	bin, err := harness.Build()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "balsa-demo-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	d := &demo{ctx: ctx, out: out, begin: time.Now(), bin: bin, work: work}
	if d.cluster, err = harness.New(harness.Options{Nodes: 3, Dir: dir, Binary: bin}); err != nil {
		return err
	}
	defer d.cluster.Close()
	defer func() {
		if d.load != nil {
			_ = d.load.Stop(0)
		}
	}()
	for _, step := range []func() error{d.start, d.startLoad, d.kill, d.restart, d.grow, d.check} {
		if err := step(); err != nil {
			if ctx.Err() != nil {
				return errors.New("interrupted; all brokers are stopped")
			}
			return err
		}
	}
	fmt.Fprintf(out, "\nIn %.0f s, on one machine:\n\n", time.Since(d.begin).Seconds())
	for _, f := range d.figures {
		fmt.Fprintf(out, "  %-52s %s\n", f[0], f[1])
	}
	fmt.Fprintln(out, "\nAll brokers are stopped and their data is removed. To run your own cluster, use balsa dev or make up.")
	return nil
}

// say announces the next step.
func (d *demo) say(format string, args ...any) {
	fmt.Fprintf(d.out, "\n[%3.0f s] %s\n", time.Since(d.begin).Seconds(), fmt.Sprintf(format, args...))
}

func (d *demo) figure(name, format string, args ...any) {
	value := fmt.Sprintf(format, args...)
	d.figures = append(d.figures, [2]string{name, value})
	fmt.Fprintf(d.out, "        %s: %s\n", name, value)
}

func (d *demo) step() (context.Context, func()) { return context.WithTimeout(d.ctx, stepTimeout) }

// balsa runs a command against the cluster, and prints the command and its output.
func (d *demo) balsa(args ...string) error {
	ctx, cancel := d.step()
	defer cancel()
	fmt.Fprintf(d.out, "        $ balsa %s\n", strings.Join(args, " "))
	cmd := exec.CommandContext(ctx, d.bin, append(args, "--brokers", strings.Join(d.cluster.Bootstrap(), ","))...)
	text, err := cmd.CombinedOutput()
	for line := range strings.Lines(string(text)) {
		fmt.Fprintf(d.out, "          %s", line)
	}
	if err != nil {
		return fmt.Errorf("balsa %s: %w", strings.Join(args, " "), err)
	}
	return nil
}

// healthy prints the cluster's status. It retries until the status reports no problem, because a broker may have
// stalled briefly.
func (d *demo) healthy() error {
	ctx, cancel := d.step()
	defer cancel()
	for {
		err := d.balsa("cluster", "status", "--check")
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(time.Second)
	}
}

func (d *demo) start() error {
	d.say("Three brokers start as separate processes and form a cluster.")
	ctx, cancel := d.step()
	defer cancel()
	begin := time.Now()
	if err := d.cluster.Start(ctx); err != nil {
		return err
	}
	d.figure("three brokers, from start to ready", "%d ms", time.Since(begin).Milliseconds())
	if err := d.balsa("topic", "create", topic, "--partitions", fmt.Sprint(partitions), "--replication-factor", "3"); err != nil {
		return err
	}
	if err := d.balsa("cluster", "status"); err != nil {
		return err
	}
	return d.balsa("bench", "produce", "--create", "--delete", "--replication-factor", "3", "--records", "100000", "--record-size", "100")
}

// startLoad starts the load, which records every send, acknowledgement and read for the final check.
func (d *demo) startLoad() error {
	d.say("A small load runs until the end: two idempotent producers with acks=all, and one consumer.")
	var err error
	d.load, err = d.cluster.StartLoad(topic, partitions, harness.LoadOptions{Readers: 1, Pace: 300 * time.Microsecond})
	if err != nil {
		return err
	}
	if err := d.waitWrites(); err != nil {
		return err
	}
	before, begin := d.load.History.Count(), time.Now()
	d.pause()
	d.figure("acknowledged, and on disk at a majority", "%.0f records per second", float64(d.load.History.Count()-before)/time.Since(begin).Seconds())
	return d.ctx.Err()
}

// pause lets the load run.
func (d *demo) pause() {
	_ = retry.Sleep(d.ctx, d.work)
}

// waitWrites waits until every partition acknowledges again.
func (d *demo) waitWrites() error {
	ctx, cancel := d.step()
	defer cancel()
	return d.load.WaitAcks(ctx)
}

// waitInSync waits until all replicas are in sync.
func (d *demo) waitInSync() error {
	ctx, cancel := d.step()
	defer cancel()
	for p := range int32(partitions) {
		if err := d.cluster.WaitInSync(ctx, topic, p); err != nil {
			return err
		}
	}
	return nil
}

// gap returns the longest time without an acknowledgement on any partition since the gaps were reset.
func (d *demo) gap() (longest time.Duration) {
	for p := range int32(partitions) {
		longest = max(longest, d.load.Gap(p))
	}
	return longest
}

func (d *demo) victim() (*harness.Node, error) {
	ctx, cancel := d.step()
	defer cancel()
	id, err := d.cluster.Leader(ctx, topic, 0)
	if err != nil {
		return nil, err
	}
	return d.cluster.Node(id), nil
}

func (d *demo) kill() error {
	victim, err := d.victim()
	if err != nil {
		return err
	}
	d.say("Broker %d leads %s/0. It is killed:", victim.ID, topic)
	fmt.Fprintf(d.out, "        $ kill -9 %d\n", victim.Pid())
	d.load.ResetGaps()
	if err := victim.Kill(); err != nil {
		return err
	}
	if err := d.waitWrites(); err != nil {
		return err
	}
	d.figure("kill -9: longest pause of any partition's writes", "%d ms", d.gap().Milliseconds())
	before := d.load.History.Count()
	d.pause()
	if err := d.waitWrites(); err != nil { // A disk may have stalled during the whole pause.
		return err
	}
	d.figure("records acknowledged by the remaining two brokers", "%d", d.load.History.Count()-before)
	return d.ctx.Err()
}

func (d *demo) restart() error {
	for _, n := range d.cluster.Nodes {
		if n.Running() {
			continue
		}
		d.say("Broker %d restarts with its data and catches up.", n.ID)
		ctx, cancel := d.step()
		defer cancel()
		begin := time.Now()
		if err := n.Start(); err != nil {
			return err
		}
		if err := n.WaitReady(ctx); err != nil {
			return err
		}
		if err := d.waitInSync(); err != nil {
			return err
		}
		d.figure("restart until every replica is in sync", "%d ms", time.Since(begin).Milliseconds())
	}
	return d.healthy()
}

// grow adds a fourth broker and rebalances the cluster.
func (d *demo) grow() error {
	d.say("A fourth broker joins, given only the addresses of the others. The cluster is rebalanced under load.")
	n, err := d.cluster.Add(4)
	if err != nil {
		return err
	}
	ctx, cancel := d.step()
	defer cancel()
	begin := time.Now()
	if err := n.Start(); err != nil {
		return err
	}
	if err := n.WaitReady(ctx); err != nil {
		return err
	}
	d.figure("the fourth broker, from start to ready", "%d ms", time.Since(begin).Milliseconds())
	d.load.ResetGaps()
	begin = time.Now()
	if err := d.balsa("cluster", "rebalance", "--yes", "--wait"); err != nil {
		return err
	}
	if err := d.waitInSync(); err != nil {
		return err
	}
	d.figure("rebalance under load", "%.1f s", time.Since(begin).Seconds())
	if err := d.waitWrites(); err != nil {
		return err
	}
	d.figure("rebalance: longest pause of any partition's writes", "%d ms", d.gap().Milliseconds())
	return d.healthy()
}

// check reads the whole topic and compares it with the acknowledgements that the clients received.
func (d *demo) check() error {
	d.pause()
	d.say("The load stops. Every partition is read from its start, and every record is checked.")
	ctx, cancel := d.step()
	defer cancel()
	if _, err := d.load.Finish(ctx); err != nil {
		return err
	}
	d.figure("records acknowledged in total", "%d", d.load.History.Count())
	d.figure("records lost, duplicated or out of order", "0")
	begin := time.Now()
	for _, n := range d.cluster.Nodes {
		if err := n.Stop(); err != nil {
			return err
		}
	}
	d.figure("four brokers stopped, one after the other", "%.1f s", time.Since(begin).Seconds())
	return nil
}
