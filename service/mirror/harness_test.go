package mirror_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// side is a cluster as its clients see it. All records go to partition 0.
type side struct {
	t       *testing.T
	address string
	options []kgo.Opt
	admin   *kadm.Client
	kafka   *kgo.Client
}

func newSide(t *testing.T, address string, options ...kgo.Opt) side {
	s := side{t: t, address: address, options: options}
	s.kafka = s.client()
	s.admin = kadm.NewClient(s.kafka)
	return s
}

func (s side) client(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(slices.Concat(s.options, options, []kgo.Opt{
		kgo.SeedBrokers(s.address), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(10 * time.Millisecond),
	})...)
	testkit.Must(s.t, err)
	s.t.Cleanup(cl.Close)
	return cl
}

func (s side) createTopic(name string, partitions int32, settings map[string]*string) {
	s.t.Helper()
	_, err := s.admin.CreateTopic(s.t.Context(), partitions, 1, settings, name)
	testkit.Must(s.t, err)
}

// tryProduce writes records with a new producer.
func (s side) tryProduce(topic string, values ...string) error {
	cl := s.client()
	defer cl.Close()
	var records []*kgo.Record
	for _, v := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(v)})
	}
	return cl.ProduceSync(s.t.Context(), records...).FirstErr()
}

func (s side) produce(topic string, values ...string) {
	s.t.Helper()
	testkit.Must(s.t, s.tryProduce(topic, values...))
}

// begin writes a record in a transaction that stays open.
func (s side) begin(topic, value string) *kgo.Client {
	s.t.Helper()
	cl := s.client(kgo.TransactionalID(value), kgo.TransactionTimeout(10*time.Minute))
	testkit.Must(s.t, cl.BeginTransaction())
	testkit.Must(s.t, cl.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	return cl
}

// reads checks that a topic begins with these committed records, which are written as "offset:value".
func (s side) reads(topic string, want ...string) {
	s.t.Helper()
	cl := s.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Timeout)
	defer cancel()
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprintf("%d:%s", r.Offset, r.Value)) })
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("%s has %q, want %q", topic, got, want)
	}
}

func (s side) commit(group, topic string, offset int64) {
	s.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	testkit.Must(s.t, s.admin.CommitAllOffsets(s.t.Context(), group, offsets))
}

// committed returns a group's offset, or -1.
func (s side) committed(group, topic string) int64 {
	s.t.Helper()
	offsets, err := s.admin.FetchOffsets(s.t.Context(), group)
	testkit.Must(s.t, err)
	if o, ok := offsets.Lookup(topic, 0); ok {
		return o.At
	}
	return -1
}

func (s side) awaitCommitted(group, topic string, want int64) {
	s.t.Helper()
	testkit.UntilOK(s.t, "the offset of "+group, func() error { return equal(s.committed(group, topic), want) })
}

// setting returns the effective value of a topic's setting.
func (s side) setting(topic, name string) string {
	s.t.Helper()
	described, err := s.admin.DescribeTopicConfigs(s.t.Context(), topic)
	testkit.Must(s.t, err)
	for _, c := range described[0].Configs {
		if c.Key == name {
			return c.MaybeValue()
		}
	}
	return ""
}

func (s side) set(topic, name string, value *string) {
	s.t.Helper()
	change := kadm.AlterConfig{Name: name, Value: value}
	if value == nil {
		change.Op = kadm.DeleteConfig
	}
	results, err := s.admin.AlterTopicConfigs(s.t.Context(), []kadm.AlterConfig{change}, topic)
	testkit.Must(s.t, err)
	testkit.Must(s.t, results[0].Err)
}

func equal[T comparable](got, want T) error {
	if got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}

// fake is a source that is not Balsa.
type fake struct {
	side
	*kfake.Cluster
}

func startFake(t *testing.T, client []kgo.Opt, options ...kfake.Opt) fake {
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(2)}, options...)...)
	testkit.Must(t, err)
	t.Cleanup(c.Close)
	return fake{newSide(t, c.ListenAddrs()[0], client...), c}
}

// broker is a Balsa cluster of one broker.
type broker struct {
	side
	api      api.Client
	settings map[string]string
	stop     func()
	rocketMQ string // the address of its name server, if it has one
	node     *cluster.Node
}

func startBroker(t *testing.T, set ...string) *broker {
	t.Helper()
	settings := map[string]string{
		"log.dirs": t.TempDir(), "balsa.mirror.dir": t.TempDir(), "balsa.http.listen": loopback.Any(t),
		"offsets.topic.num.partitions":         "1",
		"transaction.state.log.num.partitions": "1", "group.initial.rebalance.delay.ms": "0",
	}
	for i := 0; i < len(set); i += 2 {
		settings[set[i]] = set[i+1]
	}
	b := &broker{t: t, settings: settings}
	b.start()
	return b
}

// start starts the broker, or starts it again on another port.
func (b *broker) start() {
	t := b.t
	t.Helper()
	s := servertest.Start(t, b.settings)
	b.stop, b.api = s.Stop, api.Client{Root: "http://" + s.HTTPAddress()}
	b.side, b.rocketMQ = newSide(t, s.KafkaAddress()), s.RocketMQAddress()
	b.node = s.Services().Node
}

func (b *broker) writeFile(name, content string) {
	testkit.Must(b.t, os.WriteFile(filepath.Join(b.settings["balsa.mirror.dir"], name), []byte(content), 0o600))
}

// name is the name of the mirror in every test.
const name = "old"

func (b *broker) tryCreate(from string, set ...string) error {
	settings := map[string]string{config.MirrorRefresh: "100"}
	if from != "" {
		settings[config.MirrorBootstrap] = from
	}
	for i := 0; i < len(set); i += 2 {
		settings[set[i]] = set[i+1]
	}
	_, err := b.api.CreateMirror(b.t.Context(), api.NewMirror{Name: name, Settings: settings, WithoutMessages: true})
	return err
}

// create creates the mirror, and waits until its topics have left their first copy.
func (b *broker) create(from string, topics int, set ...string) {
	b.t.Helper()
	testkit.Must(b.t, b.tryCreate(from, set...))
	b.awaitCopied(topics)
}

func (b *broker) awaitCopied(topics int) {
	b.t.Helper()
	b.await("the first copy", func(m *api.Mirror) bool { return m.TopicCount == topics && m.FirstCopy == 0 })
}

func (b *broker) status() *api.Mirror {
	b.t.Helper()
	m, err := b.api.Mirror(b.t.Context(), name, true)
	testkit.Must(b.t, err)
	return m
}

func (b *broker) await(what string, condition func(*api.Mirror) bool) (m *api.Mirror) {
	b.t.Helper()
	testkit.UntilOK(b.t, what, func() error {
		if m = b.status(); !condition(m) {
			return fmt.Errorf("%+v", *m)
		}
		return nil
	})
	return m
}

// awaitRound waits until a round that began after the call has done all that it can.
func (b *broker) awaitRound() (m *api.Mirror) {
	b.t.Helper()
	since := time.Now()
	for range 2 {
		m = b.await("a round", func(m *api.Mirror) bool { return m.Observed.After(since) })
		since = m.Observed
	}
	return m
}

func (b *broker) awaitState(state string) *api.Mirror {
	b.t.Helper()
	return b.await("the state "+state, func(m *api.Mirror) bool { return m.State == state && !m.Reversing })
}

func (b *broker) awaitWaiting(text string) {
	b.t.Helper()
	b.await(text, func(m *api.Mirror) bool { return strings.Contains(strings.Join(m.Waiting, " "), text) })
}

func (b *broker) awaitGroup(group, state string) {
	b.t.Helper()
	b.await("group "+group+" to be "+state, func(m *api.Mirror) bool {
		return slices.ContainsFunc(m.Groups, func(g api.MirrorGroup) bool { return g.Name == group && g.State == state })
	})
}

func (b *broker) do(action api.MirrorAction, change api.MirrorChange) *api.MirrorResult {
	b.t.Helper()
	result, err := b.api.ChangeMirror(b.t.Context(), name, action, change)
	testkit.Must(b.t, err)
	return result
}

func (b *broker) refuses(action api.MirrorAction, change api.MirrorChange, want string) {
	b.t.Helper()
	_, err := b.api.ChangeMirror(b.t.Context(), name, action, change)
	failsWith(b.t, err, want)
}

func failsWith(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func leavesOut(m *api.Mirror, kind, name string) bool {
	return slices.ContainsFunc(m.LeftOut, func(n api.MirrorNotice) bool {
		return n.Kind == kind && strings.Contains(n.Name, name)
	})
}

// all is the change without arguments, which applies to the whole mirror.
var all api.MirrorChange
