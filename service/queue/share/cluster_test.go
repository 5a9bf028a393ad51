package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// hangs is the timeout for waits that only a bug can make long.
const hangs = 90 * time.Second

// world is a cluster without client listeners, with one partition on all brokers. It also replaces the group
// coordinator and the dead-letter topic.
type world struct {
	t       testing.TB
	ctx     context.Context
	brokers []*Service // nil: it is down
	dirs    []string
	join    []string
	key     meta.PartitionKey
	fs      vfs.FS // for the brokers that start from now on; nil: the system's

	mu      sync.Mutex
	grants  map[string]Grant
	letters []string // "offset:value" each
	refuse  error    // the error for storing dead letters
}

func newWorld(t testing.TB, size int, topic map[string]string) *world {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*hangs)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, brokers: make([]*Service, size), grants: map[string]Grant{"g": {ID: 1, Start: Earliest}}}
	var nodes []*cluster.Node
	for i := range size {
		w.dirs = append(w.dirs, t.TempDir())
		w.start(i)
		nodes = append(nodes, w.brokers[i].node)
		t.Cleanup(func() { w.kill(i) })
	}
	clustertest.WaitReady(t, nodes...)
	w.key.Topic = w.createTopic("t", topic)
	return w
}

func (w *world) start(i int) {
	w.t.Helper()
	settings := testbed.Config(w.t, map[string]string{
		"group.share.min.record.lock.duration.ms": "1000", "log.cleaner.backoff.ms": "50", "log.dirs": w.dirs[i],
	})
	s := New(Options{Store: w.store, MaintainEvery: 20 * time.Millisecond, SnapshotEvery: 1000})
	n := clustertest.Start(w.t, cluster.Options{
		NodeID: int32(i + 1), DataDir: w.dirs[i], Join: slices.Clone(w.join), BootstrapExpect: len(w.brokers),
		Listeners: []meta.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9000 + int32(i)}},
		Config:    settings, Shares: s.Machine, FS: w.fs,
	})
	s.Start(n, localCoordinator{w, n.Self()})
	_, gossip := n.Addresses()
	w.brokers[i], w.join = s, append(w.join, gossip)
}

func (w *world) kill(i int) {
	if b := w.brokers[i]; b != nil {
		b.node.Kill()
		b.Close()
		w.brokers[i] = nil
	}
}

func (w *world) createTopic(name string, configs map[string]string) meta.TopicID {
	w.t.Helper()
	made, errs := w.brokers[0].node.Admin.CreateTopics(w.ctx,
		[]admin.TopicSpec{{
			Name: name, Partitions: 1, ReplicationFactor: int16(len(w.brokers)),
			Configs: configs,
		}}, false)
	testkit.Must(w.t, errs[0])
	return made[0].ID
}

// localCoordinator has each broker coordinate all groups.
type localCoordinator struct {
	w    *world
	self int32
}

func (c localCoordinator) Find(context.Context, string) (int32, error) { return c.self, nil }

func (c localCoordinator) ShareGrant(_ context.Context, group string, _ meta.PartitionKey) (Grant, error) {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return c.w.grants[group], nil
}

func (w *world) grant(group string, g Grant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.grants[group] = g
}

func (w *world) store(_ context.Context, _ meta.PartitionKey, b record.Batch) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refuse != nil {
		return w.refuse
	}
	return record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
		r.Headers(func(h record.Header) bool {
			if string(h.Key) == "__dlq.errors.offset" {
				w.letters = append(w.letters, fmt.Sprintf("%s:%s", h.Value, r.Value))
			}
			return true
		})
		return true
	})
}

func (w *world) refuseLetters(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse = err
}

func (w *world) written() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.letters, " ")
}

// set changes settings of group g, given as names and values in turn, and waits until all brokers have them.
func (w *world) set(pairs ...string) {
	w.t.Helper()
	set := map[string]*string{}
	for pair := range slices.Chunk(pairs, 2) {
		set[pair[0]] = &pair[1]
	}
	n := w.leader().s.node
	testkit.Must(w.t, n.Admin.AlterConfigs(w.ctx, admin.ResourceGroup, "g", set, false))
	n.Lease.Everywhere(w.ctx)
}

func (w *world) leader() (l *leadership) {
	w.t.Helper()
	testkit.Until(w.t, "a leader", func() bool {
		for _, b := range w.brokers {
			if b != nil && l == nil {
				l, _ = b.lead(w.key)
			}
		}
		return l != nil
	})
	return l
}

func (w *world) index(l *leadership) int { return slices.Index(w.brokers, l.s) }

// produce appends one batch with a record for each key. The value of a record is "v" and its key.
func (w *world) produce(keys ...string) {
	w.t.Helper()
	testkit.Until(w.t, "a batch is stored", func() bool {
		var b record.Builder
		for _, key := range keys {
			b.Add(time.Now().UnixMilli(), []byte(key), []byte("v"+key))
		}
		err := w.leader().log.Append(b.Build(), -1, hangs).Result().Err
		if !errors.Is(err, partition.ErrNotEnoughReplicas) {
			testkit.Must(w.t, err)
		}
		return err == nil
	})
}

func numbers(n int) (keys []string) {
	for i := range n {
		keys = append(keys, strconv.Itoa(i))
	}
	return keys
}

// session opens the partition for a new session of a group, at the leader.
func (w *world) session(group string) *Session {
	w.t.Helper()
	c := w.leader().s.NewSession(group)
	testkit.Must(w.t, c.Open(w.ctx, w.key))
	return c
}

func upTo(records int64) Limits {
	return Limits{Records: records, Strict: true, Bytes: 1 << 20, MinOne: true}
}

// acquire returns what a session gets, once that is committed.
func (w *world) acquire(c *Session, limits Limits) []Acquired {
	w.t.Helper()
	d, err := c.Acquire(w.key, limits)
	testkit.Must(w.t, err)
	defer d.Release()
	testkit.Must(w.t, d.Wait(w.ctx))
	return d.Acquired
}

// gets checks what a session acquires.
func (w *world) gets(c *Session, limits Limits, want ...Acquired) {
	w.t.Helper()
	if got := w.acquire(c, limits); !slices.Equal(got, want) {
		w.t.Fatalf("acquired %v, want %v", got, want)
	}
}

func (w *world) ack(c *Session, acks ...Ack) error {
	wait, err := c.Acknowledge(w.key, acks)
	if err != nil {
		return err
	}
	return wait(w.ctx)
}

func (w *world) stands(group string, start, lag int64) {
	w.t.Helper()
	if st := w.leader().s.GroupOffsets(w.ctx, group, []meta.PartitionKey{w.key})[w.key]; st.Err != nil || st.Start != start || st.Lag != lag {
		w.t.Fatalf("group %s stands %+v, want start %d and lag %d", group, st, start, lag)
	}
}

// agree waits until all replicas have the ledgers that the leader has committed.
func (w *world) agree() {
	w.t.Helper()
	testkit.Until(w.t, "equal ledgers on all replicas", func() bool {
		want := w.leader().m.Snapshot()
		return !slices.ContainsFunc(w.brokers, func(b *Service) bool {
			p, ok := b.node.Partition(w.key.Topic, 0)
			return !ok || !slices.Equal(p.Shares().Snapshot(), want)
		})
	})
}
