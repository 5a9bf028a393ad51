// Command suite runs a client library's own tests against brokers that it starts. The libraries are franz-go's kgo and
// watermill-kafka (Kafka), amqp091-go and watermill-amqp (AMQP 0-9-1), rabbitmq-amqp-go-client (AMQP 1.0), and
// rabbit-hole (RabbitMQ's management API).
//
// It exits with status 1 if a test failed or the brokers did not receive the expected requests, and with status 2 if it
// could not run the tests.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

type options struct {
	brokers, replicas, records int
	run, skip, keep            string
	timeout, moves             time.Duration
	short, compile             bool
	set                        []string
	modfile                    string // go test's -modfile, set if the library is patched
}

// suite describes how to run the tests of one client library.
type suite struct {
	pkg  string
	tags string // build tags for go test
	// module is the directory of the Go module that requires pkg. Empty means the current directory.
	module string
	env    func(c *harness.Cluster, o options) []string
	// patch, if set, is applied to the client library.
	patch *patch
	// configure, if set, creates the files that the brokers need, such as certificates, and adds their settings.
	configure func(ctx context.Context, o *harness.Options) error
	// apart lists the tests that cannot run with the environment from env. They run separately, with the environment
	// from envApart.
	apart    []string
	envApart func(c *harness.Cluster, o options) []string
	// http is the fixed address at which the tests expect the first broker's HTTP port, if they use that port.
	http string
	// amqp is the fixed address at which the tests expect the first broker's AMQP port, if they require one.
	amqp string
	// set holds broker settings. prepare creates the resources that the tests expect to exist.
	set     []string
	prepare func(ctx context.Context, c *harness.Cluster) error
	// specs is set for a suite that uses Ginkgo (ginkgo.go).
	specs *ginkgoSuite
	// must lists the Kafka APIs for which the brokers must receive at least one request.
	must []string
	// refuse lists strings whose presence in the output means that a test passed without checking anything.
	refuse []string
	// hasty matches the names of tests with very short timeouts. These tests sometimes fail on a busy machine, so they
	// are retried.
	hasty *regexp.Regexp
	// timedOut matches the output of a test that has timed out. A test that matches hasty is retried only if its output
	// matches timedOut. If timedOut is nil, every failure counts as a timeout.
	timedOut *regexp.Regexp
}

// pinnedModule is the module for the suites that their authors run with amqp091-go 1.10, which many programs still use.
// With 1.17, two specs of rabbit-hole fail at random, because that version can close a NotifyClose channel before it
// sends the error. This module also keeps rabbitmq-amqp-go-client at the version of go-amqp that it requires.
const pinnedModule = "suite/pinned"

var suites = map[string]suite{
	"kgo": {
		pkg: "github.com/twmb/franz-go/pkg/kgo",
		env: kgoSecured, configure: secure, prepare: allowKgo,
		// This test sets its own dialer, which kgo does not accept together with a TLS configuration.
		apart: []string{"TestIssue769"}, envApart: kgoPlain,
		// If a broker lacks KIP-848, the suite skips those parts and the client silently falls back to the classic
		// protocol. Only the requests that the brokers received show whether the new protocol was tested.
		must: []string{
			"JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "OffsetCommit", "OffsetFetch", "FindCoordinator",
			"ConsumerGroupHeartbeat", "InitProducerID", "TxnOffsetCommit", "EndTxn", "DeleteGroups",
			"ShareGroupHeartbeat", "ShareFetch", "ShareAcknowledge", "DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets",
			// The requests in this list also show that each ACL in kgoRights is needed.
			"CreateTopics", "DeleteTopics", "Produce", "Fetch", "SASLAuthenticate",
		},
		refuse: []string{"skipping validation", "does not support share groups"},
		hasty:  regexp.MustCompile(`^Test(Issue769|Issue648|DirectPartitionPurge|ConsumeMaxDecompressBatchBytes)$`),
	},
	"watermill": {
		pkg: "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka",
		env: func(c *harness.Cluster, _ options) []string {
			return []string{"WATERMILL_TEST_KAFKA_BROKERS=" + strings.Join(c.Bootstrap(), ",")}
		},
		must:  []string{"JoinGroup", "SyncGroup", "Heartbeat", "OffsetCommit", "OffsetFetch", "FindCoordinator"},
		hasty: regexp.MustCompile(`^TestCtxValuesAfterRetry$`),
	},
	"amqp091": {
		pkg:   "github.com/rabbitmq/amqp091-go",
		tags:  "integration",
		patch: amqp091CallRace,
		env: func(c *harness.Cluster, _ options) []string {
			return []string{"AMQP_URL=amqp://guest:guest@" + c.Bootstrap()[0] + "/"}
		},
		// The tests list and close connections through RabbitMQ's management API.
		http: "127.0.0.1:15672",
		// These tests wait only 100 to 250 ms for a delivery, a confirm or a return. One slow fsync takes longer.
		hasty: regexp.MustCompile(`^Test(` + strings.Join([]string{
			"CorruptedMessageIssue7", "IntegrationCancel", "IntegrationChannelClosing", "IntegrationConfirm", "IntegrationConsumeCancel",
			"IntegrationConsumeCancelWithContext", "IntegrationConsumeFlow", "IntegrationExchangeToExchangeBindAndUnbind",
			"IntegrationPublishConsume", "IntegrationPublishConsumeUnsignedInts", "IntegrationQueuePurge", "IntegrationQueueUnbind",
			"IntegrationReturn", "PublishEmptyBody", "PublishEmptyBodyWithHeadersIssue67", "QuickPublishConsumeBigBody",
		}, "|") + `)$`),
		timedOut: regexp.MustCompile(`Timeout (on|waiting)|timeout waiting|close: timeout|with(in)? 200ms`),
	},
	"watermill-amqp": {
		pkg: "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp", module: pinnedModule,
		env: func(c *harness.Cluster, _ options) []string {
			return []string{"WATERMILL_TEST_AMQP_URI=amqp://guest:guest@" + c.Bootstrap()[0] + "/"}
		},
	},
	"rabbit-hole":        rabbitHole,
	"rabbitmq-amqp":      rabbitMQAMQP,
	"rabbitmq-amqp-sasl": rabbitMQAMQPWithSASL,
}

func main() {
	var o options
	flag.IntVar(&o.brokers, "brokers", 1, "brokers of the cluster")
	flag.IntVar(&o.replicas, "rf", 0, "replicas of the topics that the suite creates (kgo); 0: as many as brokers, 3 at most")
	flag.IntVar(&o.records, "records", 50_000, "records through each chain (kgo)")
	flag.BoolVar(&o.short, "short", false, "go test -short")
	flag.StringVar(&o.run, "run", "", "go test -run")
	flag.StringVar(&o.skip, "skip", "", "go test -skip")
	flag.StringVar(&o.keep, "keep", "", "folder for the brokers' logs and the suite's output; default: a temporary one, kept after a failure")
	flag.DurationVar(&o.timeout, "timeout", 30*time.Minute, "of the whole suite")
	flag.DurationVar(&o.moves, "moves", 0, "give all partitions another leader again and again, with this pause between")
	flag.BoolVar(&o.compile, "compile", false, "only download and compile the tests")
	flag.Func("set", "a broker setting, k=v; may be given again", func(s string) error { o.set = append(o.set, s); return nil })
	flag.Usage = func() {
		fmt.Fprintf(flag.CommandLine.Output(), "usage: suite %s [flags]\n", strings.Join(slices.Sorted(maps.Keys(suites)), "|"))
		flag.PrintDefaults()
	}
	flag.Parse()
	s, ok := suites[flag.Arg(0)]
	if !ok || flag.CommandLine.Parse(flag.Args()[1:]) != nil || flag.NArg() != 0 {
		flag.Usage()
		os.Exit(2)
	}
	if o.replicas == 0 {
		o.replicas = min(o.brokers, 3)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	failed, err := compileAndRun(ctx, s, o)
	harness.RemoveBuild()
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	case failed:
		os.Exit(1)
	}
}

func run(ctx context.Context, s suite, o options) (failed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, tries*o.timeout+5*time.Minute) // plus time for startup
	defer cancel()
	data, err := os.MkdirTemp("", "balsa-suite-")
	if err != nil {
		return true, err
	}
	defer func() { _ = os.RemoveAll(data) }()
	keep := o.keep
	if keep == "" {
		if keep, err = os.MkdirTemp("", "balsa-suite-logs-"); err != nil {
			return true, err
		}
		defer func() {
			if !failed && err == nil {
				_ = os.RemoveAll(keep)
			}
		}()
	} else if err := os.MkdirAll(keep, 0o755); err != nil {
		return true, err
	}
	cluster := harness.Options{Nodes: o.brokers, Dir: data, Set: slices.Concat(s.set, o.set)}
	if s.configure != nil {
		if err := s.configure(ctx, &cluster); err != nil {
			return true, err
		}
	}
	c, err := harness.New(cluster)
	if err != nil {
		return true, err
	}
	for _, address := range []string{s.http, s.amqp} {
		if address != "" && !loopback.Free(address) { // the tests would connect to another process
			return true, fmt.Errorf("cannot listen on %s: it may be in use", address)
		}
	}
	if s.http != "" {
		c.Nodes[0].HTTPAddr = s.http
	}
	for _, n := range c.Nodes {
		n.Log = filepath.Join(keep, fmt.Sprintf("broker-%d.log", n.ID))
	}
	defer c.Close()
	start, cancelStart := context.WithTimeout(ctx, 3*time.Minute)
	defer cancelStart()
	if err := c.Start(start); err != nil {
		return true, err
	}
	if s.prepare != nil {
		if err := s.prepare(start, c); err != nil {
			return true, err
		}
	}
	began := time.Now()
	moved := moveLeaders(ctx, c, o.moves)
	t, err := runAll(ctx, s, c, o, keep)
	if err = errors.Join(err, moved()); err != nil {
		return true, err
	}
	fmt.Printf("\n%s in %s: %d passed, %d failed, %d skipped (%d brokers, %d replicas)\n",
		s.pkg, time.Since(began).Round(time.Second), t.passed, len(t.failed), len(t.skipped), o.brokers, o.replicas)
	for _, name := range t.skipped {
		fmt.Println("  skipped:", name)
	}
	for _, name := range t.failed {
		fmt.Println("  FAILED:", name)
	}
	failed = t.exit != nil || len(t.failed) > 0
	if t.exit != nil && len(t.failed) == 0 {
		fmt.Println("  FAILED:", t.exit)
	}
	for _, line := range t.refused {
		fmt.Println("  FAILED: a test checked nothing:", line)
		failed = true
	}
	for _, n := range c.Nodes {
		if !n.Running() {
			fmt.Printf("  FAILED: broker %d ended: %s\n", n.ID, n.Tail(2000))
			failed = true
		}
	}
	apis, errs, err := c.Requests(ctx)
	if err != nil {
		return true, err
	}
	fmt.Println("requests that arrived:", table(apis))
	fmt.Println("errors in answers:", table(errs))
	if o.run == "" && o.skip == "" {
		for _, api := range s.must {
			if apis[api] == 0 {
				fmt.Printf("  FAILED: no %s request arrived: the suite did not exercise it\n", api)
				failed = true
			}
		}
	}
	if failed {
		fmt.Println("logs and output:", keep)
	}
	return failed, nil
}

// runAll runs the suite, and then the tests in s.apart with their own environment.
func runAll(ctx context.Context, s suite, c *harness.Cluster, o options, keep string) (result, error) {
	together, apart := o, o
	var names []string
	for _, name := range s.apart {
		if asked, err := regexp.MatchString(o.run, name); err != nil {
			return result{}, fmt.Errorf("-run: %w", err)
		} else if asked {
			names = append(names, name)
		}
	}
	if names == nil {
		return runPatiently(ctx, s, c, o, filepath.Join(keep, "output"))
	}
	only := "^(" + strings.Join(names, "|") + ")$"
	together.skip = strings.TrimPrefix(o.skip+"|"+only, "|")
	t, err := runPatiently(ctx, s, c, together, filepath.Join(keep, "output"))
	if err != nil {
		return t, err
	}
	s.env, apart.run = s.envApart, only
	t2, err := runPatiently(ctx, s, c, apart, filepath.Join(keep, "output-apart"))
	return t.plus(t2), err
}

// plus combines the results of two runs.
func (r result) plus(o result) result {
	r.passed += o.passed
	r.failed, r.skipped, r.refused = append(r.failed, o.failed...), append(r.skipped, o.skipped...), append(r.refused, o.refused...)
	r.exit = errors.Join(r.exit, o.exit)
	return r
}

// tries is the maximum number of runs of a test that fails on its own short timeout.
const tries = 3

// runPatiently runs the tests, and retries the tests with short timeouts (s.hasty) that timed out.
func runPatiently(ctx context.Context, s suite, c *harness.Cluster, o options, file string) (result, error) {
	var before result // the results of the tests that are not run again
	for try := 1; ; try++ {
		t, err := goTest(ctx, s, c, o, fmt.Sprintf("%s-%d.txt", file, try))
		names := t.again(s.hasty, s.timedOut)
		if err != nil || names == nil || try == tries {
			return before.plus(t), err
		}
		fmt.Println("\nrepeated:", strings.Join(names, " "), "(after their own short timeouts)")
		if t.ended {
			o.run = "^(" + strings.Join(names, "|") + ")$"
		} else { // A panic aborted the run, so repeat all tests.
			t.passed, t.skipped = 0, nil
		}
		t.failed, t.exit = nil, nil
		before = before.plus(t)
	}
}

func table(m map[string]int64) string {
	names := slices.SortedFunc(maps.Keys(m), func(a, b string) int { return int(m[b] - m[a]) })
	var b strings.Builder
	for _, n := range names {
		if m[n] > 0 {
			fmt.Fprintf(&b, " %s %d", n, m[n])
		}
	}
	return b.String()
}

// result is the outcome of one run of go test.
type result struct {
	passed          int
	failed, skipped []string
	refused         []string
	printed         map[string]string // the output of each failed test
	ended           bool              // all tests ran; no panic aborted the run
	exit            error
}

// again returns the failed tests to retry. It returns nil unless every failed test matches hasty and has timed out.
func (r *result) again(hasty, timedOut *regexp.Regexp) (names []string) {
	for _, failed := range r.failed {
		name, _, _ := strings.Cut(failed, "/")
		if hasty == nil || !hasty.MatchString(name) || (timedOut != nil && !timedOut.MatchString(r.printed[failed])) {
			return nil
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// goTest runs the suite once. It prints the output of failed tests, and writes the complete output to file.
func goTest(ctx context.Context, s suite, c *harness.Cluster, o options, file string) (result, error) {
	r := result{printed: map[string]string{}}
	args := []string{"test", "-json", "-vet=off", "-count=1", "-timeout", o.timeout.String()}
	args = append(args, s.buildFlags(o)...)
	if o.short {
		args = append(args, "-short")
	}
	if o.run != "" {
		args = append(args, "-run", o.run)
	}
	if o.skip != "" {
		args = append(args, "-skip", o.skip)
	}
	args = append(args, s.pkg)
	report := strings.TrimSuffix(file, ".txt") + ".json"
	if s.specs != nil {
		report, _ = filepath.Abs(report) // the tests run in their own directory
		args = append(args, s.specs.flags(report)...)
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = s.module
	cmd.Env = append(os.Environ(), s.env(c, o)...)
	// On cancellation or timeout, send an interrupt, which go test passes on to the tests.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 20 * time.Second
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return r, err
	}
	all, err := os.Create(file)
	if err != nil {
		return r, err
	}
	defer all.Close()
	if err := cmd.Start(); err != nil {
		return r, err
	}
	if err := r.read(out, all, s.refuse); err != nil {
		return r, errors.Join(err, cmd.Wait())
	}
	r.exit = cmd.Wait()
	if s.specs != nil {
		return s.specs.read(report, r)
	}
	return r, nil
}

// reason returns the output of a skipped test as one line.
func reason(printed string) string {
	said := []string{":"}
	for line := range strings.Lines(printed) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "=== ") && !strings.HasPrefix(line, "--- ") {
			said = append(said, line)
		}
	}
	return strings.Join(said, " ")
}

// maxKept limits how many bytes of output are kept in memory for each running test.
const maxKept = 64 << 10

func (r *result) read(out io.Reader, all io.Writer, refuse []string) error {
	type event struct{ Action, Test, Output string }
	printed := map[string]string{}
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			fmt.Println(lines.Text())
			continue
		}
		switch e.Action {
		case "output", "build-output":
			if _, err := io.WriteString(all, e.Output); err != nil {
				return err
			}
			if e.Action == "build-output" || e.Test == "" {
				fmt.Print(e.Output)
			}
			r.ended = r.ended || e.Test == "" && e.Output == "FAIL\n" // not printed after a panic
			if p := printed[e.Test] + e.Output; len(p) <= maxKept {
				printed[e.Test] = p
			}
			for _, text := range refuse {
				if strings.Contains(e.Output, text) {
					r.refused = append(r.refused, e.Test+": "+strings.TrimSpace(e.Output))
				}
			}
		case "pass", "fail", "skip":
			if e.Test == "" {
				break
			}
			switch e.Action {
			case "pass":
				r.passed++
			case "fail":
				r.failed = append(r.failed, e.Test)
				r.printed[e.Test] = printed[e.Test]
				fmt.Print(printed[e.Test])
			case "skip":
				r.skipped = append(r.skipped, e.Test+reason(printed[e.Test]))
			}
			delete(printed, e.Test)
		}
	}
	return lines.Err()
}
