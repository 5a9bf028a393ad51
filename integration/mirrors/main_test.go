//go:build integration

package mirrors

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestMain(m *testing.M) {
	if _, err := harness.Build(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer harness.RemoveBuild()
	m.Run()
}

// exitProblem is the exit status of a command that has found a problem or a difference.
const exitProblem = 6

// deadline ends a call that hangs. A call may last as long as a Java application runs.
func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// eventually repeats a check until it returns nil. It polls slowly, because most checks read whole topics.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	testkit.Must(t, harness.Until(deadline(t), 200*time.Millisecond, what, check))
}

func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	eventually(t, what, func() error {
		if !condition() {
			return errors.New("the condition does not hold")
		}
		return nil
	})
}

// site is a cluster of Balsa or of Kafka, with a client for the test.
type site struct {
	*harness.Cluster
	client *kgo.Client
	admin  *kadm.Client
}

func attach(t *testing.T, c *harness.Cluster) *site {
	s := &site{Cluster: c}
	s.client = s.newClient(t)
	s.admin = kadm.NewClient(s.client)
	return s
}

// startBalsa starts three brokers.
func startBalsa(t *testing.T, settings ...string) *site {
	settings = append(settings, "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
		"group.initial.rebalance.delay.ms=0", "balsa.amqp.listen=")
	return attach(t, harness.StartForTest(t, harness.Options{Nodes: 3, Set: settings}))
}

// newClient returns a client that sends each record to the partition that the record names.
func (s *site) newClient(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := s.Client(append([]kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0),
		kgo.TransactionTimeout(10 * time.Minute),
	}, opts...)...)
	testkit.Must(t, err)
	t.Cleanup(client.Close)
	return client
}

// run runs a balsa command that must succeed.
func (s *site) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := Command(deadline(t), s.Cluster, args...)
	testkit.Must(t, err)
	return out
}

// fails runs a balsa command that must fail, and returns its exit status, its standard output and the complete error.
func (s *site) fails(t *testing.T, args ...string) (status int, stdout, all string) {
	t.Helper()
	stdout, err := Command(deadline(t), s.Cluster, args...)
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() <= 0 {
		t.Fatalf("balsa %s: want a failure, got %v\n%s", strings.Join(args, " "), err, stdout)
	}
	return exit.ExitCode(), stdout, err.Error()
}

// mirror creates a mirror with frequent rounds, and waits for its first copy. A failed test prints the mirror's status.
func (s *site) mirror(t *testing.T, name string, flags ...string) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			t.Log(Command(ctx, s.Cluster, "mirror", "status", name, "--partitions"))
		}
	})

	// The tests share a source, whose ACLs for all topics must move too.
	s.run(t, append([]string{
		"mirror", "create", name, "-c", "mirror.metadata.refresh.interval.ms=500", "--wait",
		"-c", "mirror.acl.include=.*", "--yes",
	}, flags...)...)
}

// awaitStatus waits until the status of a mirror satisfies a condition, and returns that status.
func (s *site) awaitStatus(t *testing.T, name, what string, condition func(api.Mirror) bool) (status api.Mirror) {
	t.Helper()
	eventually(t, what, func() (err error) {
		if status, err = Status(deadline(t), s.Cluster, name); err == nil && !condition(status) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
	return status
}

// awaitMayMove waits, as a user would, until the status says that a group that has just stopped may move. Its offsets
// must then be in the target.
func awaitMayMove(t *testing.T, source, target *site, mirror, group string) {
	t.Helper()
	stopped := time.Now()
	target.awaitStatus(t, mirror, group+" may move", func(m api.Mirror) bool { return MayMove(m, group, stopped) })
	var want, got map[string]string
	eventually(t, "fetch the offsets of "+group, func() (err error) {
		if want, err = source.offsets(deadline(t), group); err == nil {
			got, err = target.offsets(deadline(t), group)
		}
		return err
	})
	if len(want) == 0 || !maps.Equal(got, want) {
		t.Fatalf("%s may move, but has the offsets %v instead of %v", group, got, want)
	}
}

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return value
}

// createTopic creates a topic with a replica on every broker, and waits until each partition has a leader. The settings
// have the form KEY=VALUE.
func (s *site) createTopic(t *testing.T, name string, partitions int32, settings ...string) {
	t.Helper()
	configs := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs[key] = &value
	}
	testkit.Must(t, s.CreateTopic(deadline(t), name, partitions, int16(len(s.Nodes)), configs))
	s.bounds(t, name)
}

func (s *site) bounds(t *testing.T, topic string) (logs []Log) {
	t.Helper()
	eventually(t, "the offsets of "+topic, func() (err error) {
		logs, err = Bounds(deadline(t), s.Cluster, topic, false)
		return err
	})
	return logs
}

func (s *site) read(t *testing.T, topic string, committed bool) (logs []Log) {
	t.Helper()
	eventually(t, "read "+topic, func() (err error) {
		logs, err = Read(deadline(t), s.Cluster, topic, committed)
		return err
	})
	return logs
}

// write sends count records with the given text and a number to a partition, and returns the offset of the first one.
func write(t *testing.T, client *kgo.Client, topic string, partition int32, text string, count int) int64 {
	t.Helper()
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Appendf(nil, "%s %d", text, i)}
	}
	testkit.Must(t, client.ProduceSync(deadline(t), records...).FirstErr())
	return records[0].Offset
}

// commit commits the offsets of a group without members.
func (s *site) commit(t *testing.T, group string, offsets ...kadm.Offset) {
	t.Helper()
	eventually(t, "commit the offsets of "+group, func() error {
		return s.admin.CommitAllOffsets(deadline(t), group, kadm.OffsetsList(offsets).Offsets())
	})
}

// offsets returns the committed offsets of a group and their metadata, by topic and partition.
func (s *site) offsets(ctx context.Context, group string) (map[string]string, error) {
	fetched, err := s.admin.FetchOffsets(ctx, group)
	offsets := map[string]string{}
	fetched.Each(func(o kadm.OffsetResponse) {
		offsets[fmt.Sprint(o.Topic, "-", o.Partition)] = fmt.Sprintf("%d %q", o.At, o.Metadata)
	})
	return offsets, cmp.Or(err, fetched.Error())
}

// awaitOffsets waits until the target has the source's offsets of a group, which must have some.
func awaitOffsets(t *testing.T, source, target *site, group string) {
	t.Helper()
	eventually(t, "the offsets of "+group+" arrive", func() error {
		want, sourceErr := source.offsets(deadline(t), group)
		got, targetErr := target.offsets(deadline(t), group)
		if len(want) == 0 || !maps.Equal(got, want) {
			return errors.Join(fmt.Errorf("got %v, want %v", got, want), sourceErr, targetErr)
		}
		return errors.Join(sourceErr, targetErr)
	})
}

// awaitCopy waits until the target shows the same records as the source.
func awaitCopy(t *testing.T, source, target *site, topics ...string) {
	t.Helper()
	for _, topic := range topics {
		eventually(t, "the copy of "+topic, func() error {
			return Compare(deadline(t), source.Cluster, target.Cluster, topic)
		})
	}
}

// producer writes to all partitions of a topic in the background. It survives failures of brokers.
type producer struct {
	stopping chan struct{}
	done     chan struct{}
	// These fields are valid once done is closed.
	sent int
	err  error
}

// startProducer starts a producer whose records have the values 0 to 9 in turn.
func (s *site) startProducer(t *testing.T, topic string, partitions int) *producer {
	p := &producer{stopping: make(chan struct{}), done: make(chan struct{})}
	client := s.newClient(t)
	go func() {
		defer close(p.done)
		for p.err == nil {
			records := make([]*kgo.Record, 10)
			for i := range records {
				records[i] = &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: fmt.Append(nil, i)}
			}
			p.err = client.ProduceSync(t.Context(), records...).FirstErr()
			p.sent += len(records)
			select {
			case <-p.stopping:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	}()
	return p
}

// stop returns the number of records, all of which have been acknowledged.
func (p *producer) stop(t *testing.T) int {
	t.Helper()
	close(p.stopping)
	select {
	case <-p.done:
	case <-deadline(t).Done():
		t.Fatal("the producer's last records are not acknowledged")
	}
	testkit.Must(t, p.err)
	return p.sent
}

// count returns the number of records that are not markers.
func count(logs []Log) (n int) {
	for _, l := range logs {
		n += len(l.Data())
	}
	return n
}
