package clients

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// -kfake proves the tests themselves: they pass against another implementation of the protocol too.
var onKfake = flag.Bool("kfake", false, "run against kfake instead of Balsa")

// settings of the brokers: members that vanish are noticed after six seconds in both protocols.
var settings = []string{
	"group.initial.rebalance.delay.ms=500",
	"group.consumer.min.session.timeout.ms=6000", "group.consumer.session.timeout.ms=6000",
	"group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=500",
}

func TestMain(m *testing.M) {
	if os.Getenv(memberEnv) != "" {
		os.Exit(memberMain())
	}
	flag.Parse()
	if !*onKfake {
		if _, err := harness.Build(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	code := m.Run()
	if shared.stop != nil {
		shared.stop(code != 0)
	}
	harness.RemoveBuild()
	os.Exit(code)
}

var shared struct {
	once sync.Once
	seed []string
	stop func(failed bool)
	c    *harness.Cluster
	err  error
}

// brokers returns the addresses of the three brokers that all tests share.
func brokers(t *testing.T) []string {
	t.Helper()
	shared.once.Do(func() {
		if *onKfake {
			c, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.GroupMinSessionTimeout(time.Second), kfake.BrokerConfigs(map[string]string{
				"group.consumer.session.timeout.ms": "6000", "group.consumer.heartbeat.interval.ms": "500",
			}))
			if err != nil {
				shared.err = err
				return
			}
			shared.seed, shared.stop = c.ListenAddrs(), func(bool) { c.Close() }
			return
		}
		dir, err := os.MkdirTemp("", "balsa-clients-") //nolint:usetesting // it outlives the test that comes first
		if err != nil {
			shared.err = err
			return
		}
		c, err := harness.New(harness.Options{Nodes: 3, Dir: dir, Set: settings})
		if err != nil {
			shared.err = err
			return
		}
		shared.c = c
		shared.stop = func(failed bool) {
			c.Close()
			if failed {
				for _, n := range c.Nodes {
					fmt.Printf("--- broker %d\n%s\n", n.ID, n.Tail(8000))
				}
			}
			_ = os.RemoveAll(dir)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		shared.seed, shared.err = c.Bootstrap(), c.Start(ctx)
		if shared.err == nil {
			shared.err = coordinated(ctx, shared.seed)
		}
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.seed
}

// coordinated waits until the internal topics are there, which the first clients ask for: a busy machine takes longer to
// make their hundred partitions than some clients ask again.
func coordinated(ctx context.Context, seed []string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(seed...))
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		a := kadm.NewClient(cl)
		err := errors.Join(a.FindGroupCoordinators(ctx, "g").Error(), a.FindTxnCoordinators(ctx, "t").Error())
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

// patience is the least that a test waits: the machine may be busy with others.
const patience = 2 * time.Minute

func deadline(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), max(d, patience))
	t.Cleanup(cancel)
	return ctx
}

func client(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(brokers(t)...), kgo.AlwaysRetryEOF()}, opts...)...)
	testkit.Must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func admin(t *testing.T) *kadm.Client {
	t.Helper()
	return kadm.NewClient(client(t))
}

// unique makes a name that no other test has.
func unique(t *testing.T) string {
	t.Helper()
	name := strings.ToLower(strings.NewReplacer("/", "-", "=", "-").Replace(t.Name()))
	return name + "-" + harness.UniqueSuffix(t.Name())[:6]
}

// topic creates a topic that is deleted after the test.
func topic(t *testing.T, partitions int32) string {
	t.Helper()
	name := unique(t)
	create(t, admin(t), partitions, name)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		cl, err := kgo.NewClient(kgo.SeedBrokers(brokers(t)...))
		if err != nil {
			t.Error(err)
			return
		}
		defer cl.Close()
		r, err := kadm.NewClient(cl).DeleteTopic(ctx, name)
		if err == nil {
			err = r.Err
		}
		if err != nil {
			t.Errorf("delete topic: %v", err)
		}
	})
	return name
}

// create makes a topic of three replicas: of three brokers one that stood still counts as gone for a moment.
func create(t *testing.T, a *kadm.Client, partitions int32, name string) {
	t.Helper()
	for ctx := deadline(t, 30*time.Second); ; time.Sleep(50 * time.Millisecond) {
		_, err := a.CreateTopic(ctx, partitions, 3, nil, name)
		if !errors.Is(err, kerr.InvalidReplicationFactor) || ctx.Err() != nil {
			testkit.Must(t, err)
			return
		}
	}
}

// recreate deletes a topic and makes it again.
func recreate(t *testing.T, name string, partitions int32) {
	t.Helper()
	a := admin(t)
	r, err := a.DeleteTopic(deadline(t, 30*time.Second), name)
	testkit.Must(t, errors.Join(err, r.Err))
	create(t, a, partitions, name)
}

// fill produces n records round the partitions and waits for their acknowledgement. The records are numbered from
// first on, in key and value.
func fill(t *testing.T, name string, partitions int32, first, n int) {
	t.Helper()
	cl := client(t, kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	var rs []*kgo.Record
	for i := first; i < first+n; i++ {
		rs = append(rs, &kgo.Record{Partition: int32(i) % partitions, Key: fmt.Appendf(nil, "%d", i), Value: fmt.Appendf(nil, "value-%d", i)})
	}
	testkit.Must(t, cl.ProduceSync(deadline(t, 30*time.Second), rs...).FirstErr())
}

// ask repeats a question until it is answered: kadm gives up at once on a partition or group whose broker has just fallen silent.
func ask(t *testing.T, f func(ctx context.Context, a *kadm.Client) error) {
	t.Helper()
	for ctx := deadline(t, 30*time.Second); ; time.Sleep(50 * time.Millisecond) {
		if err := f(ctx, admin(t)); err == nil || ctx.Err() != nil {
			testkit.Must(t, err)
			return
		}
	}
}

// ends returns the end offsets of a topic.
func ends(t *testing.T, name string) map[int32]int64 {
	t.Helper()
	var l kadm.ListedOffsets
	ask(t, func(ctx context.Context, a *kadm.Client) (err error) {
		if l, err = a.ListEndOffsets(ctx, name); err == nil {
			err = l.Error()
		}
		return err
	})
	out := map[int32]int64{}
	l.Each(func(o kadm.ListedOffset) { out[o.Partition] = o.Offset })
	return out
}

// committed returns what a group has committed for a topic.
func committed(t *testing.T, group, name string) map[int32]int64 {
	t.Helper()
	out := map[int32]int64{}
	for p, o := range fetchOffsets(t, group)[name] {
		out[p] = o.At
	}
	return out
}

func fetchOffsets(t *testing.T, group string) map[string]map[int32]kadm.Offset {
	t.Helper()
	var out map[string]map[int32]kadm.Offset
	ask(t, func(ctx context.Context, a *kadm.Client) error {
		rs, err := a.FetchOffsets(ctx, group)
		if err == nil {
			err = rs.Error()
		}
		if *onKfake && errors.Is(err, kerr.GroupIDNotFound) {
			return nil // Kafka answers that there are no offsets
		}
		out = rs.Offsets()
		return err
	})
	return out
}

// eventually is testkit.UntilOK for a condition that also describes the present state.
func eventually(t *testing.T, what string, condition func() (ok bool, state string)) {
	t.Helper()
	testkit.UntilOK(t, what, func() error {
		if ok, state := condition(); !ok {
			return errors.New(state)
		}
		return nil
	})
}

func wantErr(t *testing.T, what string, err error, want *kerr.Error) {
	t.Helper()
	if e, ok := err.(*kerr.Error); !ok || e.Code != want.Code { //nolint:errorlint // kadm returns them bare
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// longSession is for members of a KIP-848 group that are not heard of for a while.
func longSession(t *testing.T, group, millis string) {
	t.Helper()
	if *onKfake {
		return
	}
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	c.Name, c.Value = "consumer.session.timeout.ms", &millis
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
	r.Configs = append(r.Configs, c)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(deadline(t, 30*time.Second), client(t))
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}
