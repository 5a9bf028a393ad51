//go:build benchmarks

// Command benchmarks compares Balsa with Kafka, RabbitMQ and RocketMQ, and measures Balsa against its targets.
// It runs real processes, and fails if a section fails or a target is missed. docs/benchmarks.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/interfaces"
	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

type section struct {
	Name, Title string
	seconds     int // the usual duration on two cores, without the warm-up of JVMs
	measure     func(r *Run) error

	published    bool // docs/benchmarks.md has its figures; the other sections only print theirs
	warmUpWeight int  // its share of the time for warming up JVMs
	keepsKafka   bool // it uses the sharedKafka of the previous section
}

func check(name, title string, seconds int, measure func(*Run) error) section {
	return section{Name: name, Title: title, seconds: seconds, measure: measure}
}

func table(name, title string, seconds int, measure func(*Run) error) section {
	return section{Name: name, Title: title, seconds: seconds, measure: measure, published: true}
}

func (s section) withJVM(warmUpWeight int) section {
	s.warmUpWeight = warmUpWeight
	return s
}

func (s section) withKafka(warmUpWeight int) section {
	s.keepsKafka = true
	return s.withJVM(warmUpWeight)
}

// figureSections are the sections of `make benchmarks`. Those that need a warm Kafka follow each other, and end with
// moves, which adds a broker.
var figureSections = []section{
	table("sizing", "The cost of a replica", 70, sizing),
	table("rabbitmq", "One queue, compared with RabbitMQ", 380, compareQueues),
	table("rocketmq", "Compared with Apache RocketMQ", 340, rocketMQ("rocketmq", false)).withJVM(4),
	table("partitions", "Rate of keyed records, compared with Apache Kafka", 560, comparePartitions).withKafka(8),
	table("cpu", "CPU time at equal rates, compared with Apache Kafka", 700, compareCPUTime).withKafka(3),
	table("disk", "Sustained writes and a cold backlog, compared with Apache Kafka", 580, compareDisk).withKafka(3),
	table("batches", "Large batches, compared with Apache Kafka", 150, compareBatches).withKafka(1),
	table("single", "Single records, compared with Apache Kafka", 110, compareSingle).withKafka(1),
	table("moves", "Reassignment, compared with Apache Kafka", 220, compareMoves).withKafka(3),
	table("pause", "Failover, compared with Apache Kafka", 100, comparePause).withKafka(0),
	table("declare", "Many queues, compared with RabbitMQ", 170, compareDeclarations),
	table("minimum", "Each operation's latency beside its minimum", 60, besideMinimum),
}

var sections = slices.Concat(figureSections, []section{
	check("targets", "The targets for the figures of the sections above", 0, checkTargets),
	check("baseline", "The targets relative to an older build", 2700, compareBaseline),
	check("baseline-rocketmq", "The same for RocketMQ's client", 300, compareRocketMQBaseline).withJVM(1),
	check("ready", "Startup of a single broker", 2, ready),
	check("stop", "Graceful shutdown of all brokers in turn", 4, stopAll),
	check("bytes", "Write amplification", 8, diskBytes),
	check("shapes", "Many queues, short-lived clients and single messages, compared with RabbitMQ", 400, compareShapes),
	check("amqp10", "One queue with AMQP 1.0, compared with RabbitMQ and with AMQP 0-9-1", 400, compareAMQP10),
	check("zeromq", "ZeroMQ sockets, compared with zmq.proxy", 240, compareZeroMQ),
	check("curve", "ZeroMQ sockets with CURVE, compared with zmq.proxy with CURVE", 120, compareCurve),
	check("rocketmq-sync", "Compared with RocketMQ with SYNC_FLUSH", 340, rocketMQ("rocketmq-sync", true)).withJVM(5),
	check("rocketmq-grpc", "gRPC clients, compared with RocketMQ's proxy", 200, compareGRPC).withJVM(5),
	check("rocketmq-waiting", "10,000 waiting gRPC consumers in a broker of 1 GiB", 60, waitingConsumers),
	check("bystanders", "Clients of all protocols beside troubled ones", 1000, bystandersOfBalsa),
	check("bystanders-kafka", "Clients beside troubled ones, compared with Kafka", 650, bystandersOfKafka).withJVM(1),
	check("bystanders-rabbitmq", "Clients beside troubled ones, compared with RabbitMQ", 1200, bystandersOfRabbitMQ),
	check("create", "Creation of topics, compared with Apache Kafka", 30, compareCreation),
	check("mirror", "A move from Apache Kafka, compared with MirrorMaker 2", 300, compareMirrors),
	check("standby", "A standby cluster: distance, idle cost and failover", 110, standby),
	check("standby-queues", "A standby of queues: lag, idle cost and failover", 150,
		atDistance("standby-queues", standbyQueues)),
	check("links", "Shovels and a move from RabbitMQ, compared with its own shovel", 400,
		atDistance("links", compareLinks)),
	check("sweep", "Search for conditions under which a load collapses", 1500, sweepConditions),
	check("interfaces", "Every feature through each of its interfaces", 300, compareInterfaces),
	check("unequal-disks", "One busy partition on disks of unequal speed", 260, unequalDisks),
	check("other-broker", "A queue's clients at another broker than its leader", 100, otherBroker),
	check("trips", "The round trips and syncs that each operation takes", 60, countTrips),
	check("sleeping", "A cluster with 100,000 sleeping partitions", 40, sleepingPartitions),
	check("overload", "One record each to 20,000 sleeping partitions at once", 60, overload),
	check("fleet", "100,000 queues, 2,000 of them busy, while a broker is killed, drained and replaced", 2700, fleet),
	check("frozen", "Failover when the leader is frozen with SIGSTOP", 35, frozen),
	check("rolling", "Rolling restart under load", 50, rolling),
	check("many", "A topic with 1,000 partitions", 50, manyPartitions),
	check("failover", "Failover after kill -9 of the leader, 50 times", 105, failover),
	check("cut", "Failover when the leader is cut off from the network", 45, cut),
	check("thousands", "A topic with 3,000 partitions", 115, thousands),
	check("slow", "A leader that gets a tenth of the CPU time", 65, slowLeader),
	check("slowdisk", "A leader whose every fsync takes 2 s longer", 120, slowDisk),
	check("queues", "Throughput of a queue with `balsa bench`", 70, queues),
	check("tls", "The cost of TLS for clients", 135, tlsCost),
	check("team-overhead", "A team's clients, compared with those of the default virtual host", 200,
		withTeams(teamOverhead)),
	check("team-neighbors", "A team beside one with 100 times as many clients", 120, withTeams(teamNeighbors)),
	check("team-kills", "The usage report and the storage limit while brokers are killed", 80, withTeams(teamKills)),
	check("teams", "1,000 teams on brokers of 1 GiB", 170, manyTeams),
	check("journal", "Small batches to 1,000 partitions, with and without the journal", 155, journal),
	check("delays", "A million delayed messages while brokers are killed", 265, delays),
	check("memory", "Memory of a single broker as its log grows", 125, memory),
	check("restart", "Restart of a single broker with 1,000 partitions and 10 GiB", 110, restart),
	check("groups", "Rebalances of a group with 200 members and 400 partitions", 800, groups),
	check("commits", "1,000 groups that each commit once a second", 640, commits),
	check("coordinator", "Failover after kill -9 of a group's coordinator", 140, coordinator),
	check("pipeline", "Exactly-once processing in three stages while brokers are killed", 155, pipeline),
	check("compaction", "Compaction of 1,000 overwritten keys while brokers are killed", 260, compaction),
	check("rebuild", "Replacement of a disk with 10,000 small partitions", 100, rebuild),
	check("move", "Throttled reassignment under load", 160, move),
	check("tiered-upload", "Producing while segments are uploaded", 120, uploading),
	check("tiered-read", "Reading from a bucket that takes 30 ms for each request", 60, tieredReads),
	check("tiered-move", "Reassignment of a tiered partition of 20 GiB", 300, shortMove),
	check("backup", "Transactions during a backup of 3,000 partitions", 90, backupPause),
	check("restore", "Restore of 1,000 tiered partitions with 1 GiB that was not yet tiered", 120, restoreCluster),
	check("fsync", "Proof by strace that batches are synced before they are acknowledged", 75, syncTrace),
})

type options struct {
	out, only, dir string
	resultFile     string
	baseline       string
	profile        string
	emulating      bool   // this process is the child of runUnderCloudProfile
	troubles, page string // for the sections of bystanders
	figures        bool
	within         time.Duration
	short          bool
	size           int // overrides the number of queues, partitions or clients in the sections that call Run.sized
	records        int // for the sections pipeline and compaction; 0 selects their defaults
	historyMiB     int // for the sections of tiered topics; 0 selects their defaults
	movedMiB       int // for the section move; 0 selects its default
	sweep          sweepOptions
	interfaces     interfaces.Options
}

func main() {
	var o options
	flag.StringVar(&o.out, "out", "", "the docs directory for the results (default: only print the figures)")
	flag.StringVar(&o.only, "only", "", "comma-separated sections to run (default: all)")
	flag.StringVar(&o.dir, "dir", "", "directory for the brokers' data (default: a temporary one)")
	flag.DurationVar(&o.within, "within", 90*time.Minute,
		"planned duration of the comparisons, and their limit with -figures; JVMs warm up in the time that is left")
	flag.BoolVar(&o.figures, "figures", false, "without -only, run only the sections of make benchmarks")
	flag.StringVar(&o.baseline, "baseline", "",
		"the older binary for the section baseline (default: build "+baselineCommit+")")
	flag.StringVar(&o.profile, "profile", cloudProfile,
		"the conditions for the comparisons of make benchmarks: "+cloudProfile+" or "+loopbackProfile)
	flag.BoolVar(&o.emulating, "emulating", false, "for internal use: emulate the profile in this namespace")
	flag.BoolVar(&o.short, "short", false, "a trial run with fewer rounds and less data")
	flag.IntVar(&o.size, "size", 0,
		"number of queues, partitions or clients for the sections sizing, shapes, create, sleeping, overload, "+
			"fleet, standby, moves, rebuild, backup and restore, of teams for the section teams, "+
			"of messages for the section zeromq, "+
			"or of MiB of memory for the sections of bystanders")
	flag.StringVar(&o.troubles, "troubles", "",
		"comma-separated troubles for the sections of bystanders; a+b runs two at once (default: all)")
	flag.StringVar(&o.page, "page", "", "the Markdown file for the tables of the sections of bystanders")
	flag.IntVar(&o.records, "records", 0, "number of records for the sections pipeline and compaction")
	flag.IntVar(&o.movedMiB, "move-mib", 0, "MiB to reassign in the section move")
	flag.IntVar(&o.historyMiB, "tiered-mib", 0, "MiB to write in the sections tiered-upload, tiered-read and tiered-move")
	flag.StringVar(&o.resultFile, "result", "", "for internal use: the file for the figures of a section that runs in a namespace")
	o.sweep.defineFlags()
	defineInterfaceFlags(&o.interfaces)
	list := flag.Bool("list", false, "list the sections")
	flag.Parse()
	if *list {
		for _, s := range sections {
			fmt.Printf("%-19s %4d s  %s\n", s.Name, s.seconds, s.Title)
		}
		for _, s := range shapes {
			fmt.Printf("%-26s  Part of shapes: %s\n", s.name, s.title)
		}
		return
	}
	if err := verify(o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// selected returns the sections that -only names.
func (o options) selected() ([]section, error) {
	if o.only == "" && o.figures {
		return figureSections, nil
	}
	if o.only == "" {
		return sections, nil
	}
	var selected []section
	for name := range strings.SplitSeq(o.only, ",") {
		if isShape(name) { // The shapes share their clusters.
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

// summarize updates the main page from its stored results, if page is the page of bystanders in a docs directory.
func summarize(page string, layout []string) error {
	docs, inDocs := strings.CutSuffix(filepath.ToSlash(page), "/benchmarks/isolation.md")
	if !inDocs {
		return nil
	}
	stored, err := report.Load(docs)
	if err != nil {
		return err
	}
	return stored.Write(docs, layout)
}

// verify runs the selected sections, each under its conditions.
func verify(o options) error {
	if o.profile != cloudProfile && o.profile != loopbackProfile {
		return fmt.Errorf("there is no profile %q; use %s or %s", o.profile, cloudProfile, loopbackProfile)
	}
	selected, err := o.selected()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// A child process does only the part that needs its namespace.
	if o.resultFile != "" {
		return runForParent(ctx, selected[0], o)
	}
	if o.emulating {
		return emulateCloud(ctx, o, selected)
	}

	if _, err := harness.Build(); err != nil {
		return err
	}
	defer harness.RemoveBuild()
	results, err := openResults(o)
	if err != nil {
		return err
	}
	if o.profile == loopbackProfile || !slices.ContainsFunc(selected, isPublished) {
		return runSections(ctx, o, selected, results, nil)
	}

	// The other sections follow on plain loopback. Some of them download programs, or judge the published figures.
	results, failure := runUnderCloudProfile(ctx, o, selected, results)
	if results == nil || ctx.Err() != nil {
		return failure
	}
	others := slices.DeleteFunc(slices.Clone(selected), isPublished)
	return errors.Join(failure, runSections(ctx, o, others, results, nil))
}

// runSections writes the pages after each section, so that a failure loses no earlier figure. The emulator, which may
// be nil, starts the brokers of the comparisons.
func runSections(
	ctx context.Context, o options, selected []section, results *report.Results, cloud *emulate.Emulator,
) error {
	var layout []string
	for _, s := range figureSections {
		layout = append(layout, s.Name)
	}
	var problems []error
	var kafka sharedKafka
	defer kafka.close()
	for i, s := range selected {
		if !s.keepsKafka {
			kafka.close()
		}
		r := &Run{ctx: ctx, options: o, kafka: &kafka, stored: results, published: results.Published(layout)}
		if cloud != nil {
			r.cloud, r.launcher = cloud, cloud.Launch
		}
		left := o.within - time.Since(started)
		r.warmUp = warmUpTime(selected[i:], left)
		if o.figures && s.published {
			r.ctx = r.timeout(timeLimit(selected[i:], left))
		}
		if o.short {
			r.warmUp = min(r.warmUp, 3*time.Second)
		}
		result, err := s.run(r)
		problems = append(problems, err)
		if ctx.Err() != nil {
			break // Discard the partial result, because a figure must cover all of its repetitions.
		}
		if s.published {
			results.Sections[s.Name] = result
		}
		if o.page != "" && strings.HasPrefix(s.Name, "bystanders") {
			problems = append(problems, results.WriteBystanders(o.page, s.Name, result), summarize(o.page, layout))
		}
		if o.out != "" && results.Cores > 0 { // Without a description of the machine, nothing was measured.
			problems = append(problems, results.Write(o.out, layout))
		}
	}
	return errors.Join(problems...)
}

// recovering turns a panic of the measurement into an error, so that the later sections still run.
func (s section) recovering(r *Run) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	if err := r.ctx.Err(); err != nil {
		return err
	}
	return s.measure(r)
}

// run measures the section in a temporary directory. The error lists its failure and the targets that it missed.
func (s section) run(r *Run) (_ *report.Result, err error) {
	progress("== %s (%s)", s.Name, s.Title)
	if r.warmUp > 0 {
		progress("   up to %v for warming up", r.warmUp.Round(time.Second))
	}
	if r.dir, err = os.MkdirTemp(r.options.dir, "balsa-verify-"); err != nil {
		return &report.Result{Problem: report.Failed}, err
	}
	defer removeData(r.dir)
	ctx := r.ctx
	var problems []error
	switch err := s.recovering(r); {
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
