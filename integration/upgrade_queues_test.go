//go:build integration

package integration

import (
	"context"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqp/client"
)

// Brokers of the oldest baseline are upgraded one at a time, under load. A client that declares a queue is told which command makes that possible.
// It runs, and queues lose nothing. From then on a broker of the older version is not let in, and its log says why.
func TestUpgradeToQueues(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, oldest)
	u.roll(u.new)
	u.run(u.refusedQueue(nil))
	load, err := u.StartQueueLoad(deadline(t, time.Minute), harness.QueueLoadOptions{Prefix: "after", Queues: 3, Pace: 5 * time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitProgress(deadline(t, time.Minute)))
	u.restart(u.Nodes[1], u.new)
	testkit.Must(t, load.WaitProgress(deadline(t, time.Minute)))

	old := u.Nodes[2]
	testkit.Must(t, old.Stop())
	old.Binary = u.old
	_ = old.Start() // it ends by itself, or waits for ever
	reason := regexp.MustCompile(`has format \d+, this version reads|UNSUPPORTED_VERSION`)
	testkit.Must(t, harness.Until(deadline(t, time.Minute), 50*time.Millisecond, "the older broker says why it is refused", func() error {
		if !reason.MatchString(old.Tail(1 << 20)) {
			return context.DeadlineExceeded
		}
		return nil
	}))
	t.Log(reason.FindString(old.Tail(1 << 20)))
	_ = old.Kill()
	u.restart(old, u.new)
	confirmed, err := load.Finish(deadline(t, 10*time.Minute))
	testkit.Must(t, err)
	if confirmed == 0 {
		t.Error("no message was confirmed")
	}
	u.finish()
}

// beforeRetries is a baseline with queues of balsa.version 7.
const beforeRetries = "2dd707f"

// Queues of the version before work through a rolling upgrade, and lose nothing. Retries, filters and half messages wait for the feature level, and
// then work beside them.
func TestUpgradeWithQueues(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeRetries)
	options := harness.QueueLoadOptions{Prefix: "before", Queues: int(deliveries.OlderStyles), Styles: deliveries.OlderStyles, Pace: 5 * time.Millisecond}
	before, err := u.StartQueueLoad(deadline(t, time.Minute), options)
	testkit.Must(t, err)
	defer before.Stop()
	for _, n := range u.Nodes {
		testkit.Must(t, before.WaitProgress(deadline(t, time.Minute)))
		u.restart(n, u.new)
	}
	u.run(u.refusedQueue(wire.Table{"x-retries": int32(3)}))
	options.Prefix, options.FirstStyle, options.Styles = "after", deliveries.OlderStyles, deliveries.Styles
	after, err := u.StartQueueLoad(deadline(t, time.Minute), options)
	testkit.Must(t, err)
	defer after.Stop()
	testkit.Must(t, after.WaitProgress(deadline(t, time.Minute)))
	u.restart(u.Nodes[0], u.new)
	for _, load := range []*harness.QueueLoad{before, after} {
		testkit.Must(t, load.WaitProgress(deadline(t, time.Minute)))
		_, err := load.Finish(deadline(t, 10*time.Minute))
		testkit.Must(t, err)
	}
	u.finish()
}

// try runs a command with the new version, and returns its output.
func (u *upgrade) try(command string) (string, error) {
	args := append(strings.Fields(command)[1:], "--brokers", u.Nodes[0].KafkaAddr)
	out, err := exec.CommandContext(deadline(u.T, time.Minute), u.new, args...).CombinedOutput()
	return string(out), err
}

// run is try for a command that must succeed.
func (u *upgrade) run(command string) {
	u.Helper()
	u.Logf("running `%s`", command)
	if out, err := u.try(command); err != nil {
		u.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// refusedQueue declares a queue, and returns the command that the refusal names.
func (u *upgrade) refusedQueue(arguments wire.Table) string {
	u.Helper()
	ctx := deadline(u.T, time.Minute)
	c, err := u.DialAMQP(ctx, u.Nodes[0], client.Options{})
	testkit.Must(u.T, err)
	_, err = client.Call[*wire.QueueDeclareOk](ctx, c, &wire.QueueDeclare{Queue: "early", Durable: true, Arguments: arguments})
	if err == nil {
		u.Fatal("a queue was made before the feature level was raised")
	}
	found := regexp.MustCompile("`(balsa [^`]+)`").FindStringSubmatch(err.Error())
	if found == nil {
		u.Fatalf("the refusal names no command: %v", err)
	}
	return found[1]
}

// beforeSleep is the last baseline whose replicas never sleep.
const beforeSleep = "1993ab0"

// Topics and queues work through a rolling upgrade, and no replica sleeps until the feature level is raised (rule L7).
// The replicas that the older version has written then sleep, survive the loss of a broker, and wake with their data.
// AMQP 1.0 clients also wait for the feature level.
func TestUpgradeToSleepingReplicas(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeSleep)
	ctx := deadline(t, 10*time.Minute)
	const quiet = "quiet"
	testkit.Must(t, u.CreateTopic(ctx, quiet, 4, 3, nil))
	producer, err := u.Client(kgo.DefaultProduceTopic(quiet), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	testkit.Must(t, err)
	defer producer.Close()
	write := func(value string) { // The last partition stays empty.
		for p := range int32(3) {
			testkit.Must(t, producer.ProduceSync(ctx, &kgo.Record{Partition: p, Value: []byte(value)}).FirstErr())
		}
	}
	write("before")
	queues, err := u.StartQueueLoad(ctx, harness.QueueLoadOptions{
		Prefix: "jobs", Queues: 3, Styles: 3, Pace: 5 * time.Millisecond, Burst: 300 * time.Millisecond,
	})
	testkit.Must(t, err)
	defer queues.Stop()
	u.fillBacklog()

	for _, n := range u.Nodes {
		n.Set = []string{"balsa.replica.sleep.ms=100"}
		u.restart(n, u.new)
		testkit.Must(t, queues.WaitProgress(ctx))
		counts, err := u.SleepCounts(ctx)
		testkit.Must(t, err)
		if counts != (harness.SleepCounts{}) {
			t.Fatalf("replicas sleep before the feature level is raised: %+v", counts)
		}
	}
	u.refusesAMQP10()
	u.run("balsa feature upgrade")
	u.readBacklog()
	testkit.Must(t, u.WaitAsleep(ctx, quiet))

	testkit.Must(t, u.Nodes[0].Kill())
	write("without broker 1")
	testkit.Must(t, queues.WaitProgress(ctx))
	u.restart(u.Nodes[0], u.new)
	testkit.Must(t, u.WaitCaughtUp(ctx, quiet, 4))
	testkit.Must(t, u.WaitAsleep(ctx, quiet))
	final, err := u.ReadAll(ctx, quiet, 4)
	testkit.Must(t, err)
	for p := range int32(3) {
		if got := final[p]; len(got) != 2 || string(got[0].Value) != "before" {
			t.Errorf("partition %d has %v", p, got)
		}
	}
	_, err = queues.Finish(ctx)
	testkit.Must(t, err)
	u.finish()
}
