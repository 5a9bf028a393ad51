//go:build verify

// Command verify compares Balsa with Kafka, RabbitMQ and RocketMQ, and measures Balsa against its performance targets.
// It runs real processes, and fails if a section fails or a target is missed. docs/benchmarks.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/integration/verify/report"
)

type section struct {
	report.Section
	seconds int // the usual duration on two cores; -within skips the section if less time is left
	measure func(r *Run) error
}

func column(table, name, title string, seconds int, measure func(*Run) error) section {
	return section{report.Section{Name: name, Title: title, Table: table}, seconds, measure}
}

func check(name, title string, seconds int, measure func(*Run) error) section {
	return column("", name, title, seconds, measure)
}

// sections run in this order, so that a run with a time limit measures the most useful figures first.
var sections = []section{
	column(report.KafkaTable, "balsa-topics", "Balsa", 65, balsaTopics),
	column(report.KafkaTable, "kafka", "Kafka", 100, apacheKafka()),
	column(report.KafkaTable, "kafka-flush", "Kafka with flush", 110, apacheKafka("log.flush.interval.messages=1")),
	column(report.RabbitMQTable, "balsa-queues", "Balsa", 35, balsaQueues),
	column(report.RabbitMQTable, "rabbitmq", "RabbitMQ", 85, rabbitMQ),
	column(report.SizingTable, "sizing", "Balsa", 70, sizing),
	check("rocketmq", "Compared with Apache RocketMQ", 170, rocketMQ),
	check("ready", "Startup of a single broker", 2, ready),
	check("stop", "Graceful shutdown of all brokers in turn", 4, stopAll),
	check("shapes", "Many queues, short-lived clients and single messages, compared with RabbitMQ", 130, compareShapes),
	check("create", "Creation of topics, compared with Apache Kafka", 30, compareCreation),
	check("mirror", "A move from Apache Kafka, compared with MirrorMaker 2", 300, compareMirrors),
	check("standby", "A standby cluster: distance, idle cost and failover", 110, standby),
	check("sleeping", "A cluster with 100,000 sleeping partitions", 40, sleepingPartitions),
	check("overload", "One record each to 20,000 sleeping partitions at once", 60, overload),
	check("subscribers", "30,000 clients, each with a temporary queue", 40, subscribers),
	check("fleet", "100,000 queues, 2,000 of them busy, while a broker is killed, drained and replaced", 2700, fleet),
	check("bytes", "Write amplification", 8, diskBytes),
	check("frozen", "Failover when the leader is frozen with SIGSTOP", 35, frozen),
	check("rolling", "Rolling restart under load", 50, rolling),
	check("many", "A topic with 1,000 partitions", 50, manyPartitions),
	check("failover", "Failover after kill -9 of the leader, 50 times", 105, failover),
	check("cut", "Failover when the leader is cut off from the network", 45, cut),
	check("thousands", "A topic with 3,000 partitions", 115, thousands),
	check("slow", "A leader that gets a tenth of the CPU time", 65, slowLeader),
	check("slowdisk", "A leader whose every fsync takes 2 s longer", 120, slowDisk),
	check("throughput", "Throughput with large records and with one partition", 80, throughput),
	check("queues", "Throughput of a queue with `balsa bench`", 70, queues),
	check("tls", "The cost of TLS for clients", 135, tlsCost),
	check("journal", "Small batches to 1,000 partitions, with and without the journal", 155, journal),
	check("delays", "A million delayed messages while brokers are killed", 265, delays),
	check("memory", "Memory of a single broker as its log grows", 125, memory),
	check("restart", "Restart of a single broker with 1,000 partitions and 10 GiB", 110, restart),
	check("groups", "Rebalances of a group with 200 members and 400 partitions", 800, groups),
	check("commits", "1,000 groups that each commit once a second", 640, commits),
	check("coordinator", "Failover after kill -9 of a group's coordinator", 140, coordinator),
	check("pipeline", "Exactly-once processing in three stages while brokers are killed", 155, pipeline),
	check("compaction", "Compaction of 1,000 overwritten keys while brokers are killed", 260, compaction),
	check("moves", "Reassignment, compared with Apache Kafka", 500, compareMoves),
	check("rebuild", "Replacement of a disk with 10,000 small partitions", 100, rebuild),
	check("move", "Throttled reassignment under load", 160, move),
	check("tiered-upload", "Producing while segments are uploaded", 120, uploading),
	check("tiered-read", "Reading from a bucket that takes 30 ms for each request", 60, tieredReads),
	check("tiered-move", "Reassignment of a tiered partition of 20 GiB", 300, shortMove),
	check("backup", "Transactions during a backup of 3,000 partitions", 90, backupPause),
	check("restore", "Restore of 1,000 tiered partitions with 1 GiB that was not yet tiered", 120, restoreCluster),
	check("fsync", "Proof by strace that batches are synced before they are acknowledged", 75, syncTrace),
}

type options struct {
	out, only, dir string
	resultFile     string
	within         time.Duration
	short          bool
	size           int // overrides the number of queues, partitions or clients in the sections that call Run.sized
	records        int // for the sections pipeline and compaction; 0 selects their defaults
	historyMiB     int // for the sections of tiered topics; 0 selects their defaults
	movedMiB       int // for the section move; 0 selects its default
}

func main() {
	if job := os.Getenv(subscribersEnv); job != "" {
		if err := runSubscribers(job); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	var o options
	flag.StringVar(&o.out, "out", "", "the docs directory whose tables are replaced (default: only print the figures)")
	flag.StringVar(&o.only, "only", "", "comma-separated sections to run (default: all)")
	flag.StringVar(&o.dir, "dir", "", "directory for the brokers' data (default: a temporary one)")
	flag.DurationVar(&o.within, "within", 24*time.Hour, "time limit; sections that would exceed it are skipped")
	flag.BoolVar(&o.short, "short", false, "a trial run with fewer rounds and less data")
	flag.IntVar(&o.size, "size", 0,
		"number of queues, partitions or clients for the sections sizing, shapes, create, sleeping, overload, "+
			"subscribers, fleet, standby, moves, rebuild, backup and restore")
	flag.IntVar(&o.records, "records", 0, "number of records for the sections pipeline and compaction")
	flag.IntVar(&o.movedMiB, "move-mib", 0, "MiB to reassign in the section move")
	flag.IntVar(&o.historyMiB, "tiered-mib", 0, "MiB to write in the sections tiered-upload, tiered-read and tiered-move")
	flag.StringVar(&o.resultFile, "result", "", "for internal use: the file for the figures of a section that runs in a namespace")
	list := flag.Bool("list", false, "list the sections")
	flag.Parse()
	if *list {
		for _, s := range sections {
			fmt.Printf("%-13s %4d s  %s\n", s.Name, s.seconds, s.description())
		}
		for _, s := range shapes {
			fmt.Printf("%-20s  Part of shapes: %s\n", s.name, s.title)
		}
		return
	}
	if err := verify(o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (s section) description() string {
	if s.Table == "" {
		return s.Title
	}
	return s.Table + ": " + s.Title
}

// selected returns the sections that -only names.
func (o options) selected() ([]section, error) {
	if o.only == "" {
		return sections, nil
	}
	var selected []section
	for name := range strings.SplitSeq(o.only, ",") {
		if isShape(name) { // The shapes share one start of RabbitMQ.
			name = "shapes"
		}
		if slices.ContainsFunc(selected, func(s section) bool { return s.Name == name }) {
			continue
		}
		i := slices.IndexFunc(sections, func(s section) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no section %q; -list shows them", name)
		}
		selected = append(selected, sections[i])
	}
	return selected, nil
}

var started = time.Now()

// progress prints a line with the time since the start.
func progress(format string, args ...any) {
	seconds := int(time.Since(started).Seconds())
	fmt.Printf("%2d:%02d  %s\n", seconds/60, seconds%60, fmt.Sprintf(format, args...))
}

// verify runs the selected sections. It writes the pages after each one, so that a failure loses no earlier figure.
func verify(o options) error {
	selected, err := o.selected()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if o.resultFile != "" {
		return runForParent(ctx, selected[0], o)
	}
	deadline := started.Add(o.within)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if _, err := harness.Build(); err != nil {
		return err
	}
	defer harness.RemoveBuild()
	results, err := openResults(o)
	if err != nil {
		return err
	}
	var layout []report.Section
	for _, s := range sections {
		layout = append(layout, s.Section)
	}
	var problems []error
	var skipped []string
	for _, s := range selected {
		if ctx.Err() != nil || time.Until(deadline) < time.Duration(s.seconds)*time.Second {
			skipped = append(skipped, s.Name)
			continue
		}
		result, err := s.run(ctx, o)
		problems = append(problems, err)
		if result.Problem == report.Interrupted && s.Table == "" {
			continue // Discard the partial result, because a check's figures must cover all of its repetitions.
		}
		results.Sections[s.Name] = result
		if o.out != "" {
			if err := results.Write(o.out, layout); err != nil {
				return err
			}
		}
	}
	if len(skipped) > 0 {
		progress("not run for lack of time: %s", strings.Join(skipped, ","))
	}
	return errors.Join(problems...)
}

// run measures the section in a temporary directory. The error lists its failure and the targets that it missed.
func (s section) run(ctx context.Context, o options) (*report.Result, error) {
	progress("== %s (%s)", s.Name, s.description())
	dir, err := os.MkdirTemp(o.dir, "balsa-verify-")
	if err != nil {
		return &report.Result{Problem: report.Failed}, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	r := &Run{ctx: ctx, dir: dir, options: o}
	if s.Table != "" { // A product that hangs must not use up the time of the others.
		r.ctx = r.timeout(max(2*time.Duration(s.seconds)*time.Second, min(o.within/4, 20*time.Minute)))
	}
	var problems []error
	switch err := s.measure(r); {
	case err == nil:
	case errors.Is(err, peers.ErrUnavailable):
		r.result.Problem = report.NotInstalled
		progress("SKIP %s: %v", s.Name, err)
	case ctx.Err() != nil:
		r.result.Problem = report.Interrupted
		return &r.result, fmt.Errorf("%s was interrupted: %w", s.Name, context.Cause(ctx))
	default:
		r.result.Problem = report.Failed
		progress("FAIL %s: %v", s.Name, err)
		problems = append(problems, fmt.Errorf("%s failed: %w", s.Name, err))
	}
	for _, f := range r.result.Figures {
		if f.Missed() {
			problems = append(problems, fmt.Errorf("%s missed a target: %s: %s, should be %s",
				s.Name, f.Name, report.Quantity(f.Value, f.Unit), f.Target()))
		}
	}
	return &r.result, errors.Join(problems...)
}
