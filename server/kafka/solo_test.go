package kafka

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// soloNode is a cluster of one broker over real partitions, each a Raft group of one.
type soloNode struct {
	*metaNode // for what these tests do not use
	t         testing.TB
	dir       string
	fs        *faultyFS
	sync      *segment.Syncer

	mu      sync.Mutex
	image   *meta.Image
	parts   map[fetchKey]*partition.Partition
	votes   map[fetchKey]raft.StableStore
	nextID  byte
	nextPID int64
	// away makes partitions behave as if another broker led them.
	away atomic.Bool
	// silent makes other brokers unresponsive, although they count as alive.
	silent atomic.Bool
}

func newSolo(t testing.TB) *soloNode {
	n := &soloNode{
		metaNode: newMetaNode(1), t: t, dir: t.TempDir(), fs: &faultyFS{FS: vfs.OS()}, sync: segment.NewSyncer(0),
		parts: map[fetchKey]*partition.Partition{}, votes: map[fetchKey]raft.StableStore{},
		image: &meta.Image{ClusterID: "solo", Brokers: map[int32]*meta.Broker{}},
	}
	t.Cleanup(n.close)
	return n
}

// startSolo serves a soloNode.
func startSolo(t testing.TB, settings map[string]string, with ...func(*testOptions)) (*soloNode, *Server, string) {
	t.Helper()
	n := newSolo(t)
	s, addr := startServer(t, n, settings, with...)
	n.register(addr)
	return n, s, addr
}

func (n *soloNode) register(addr string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		n.t.Fatal(err)
	}
	p, _ := strconv.Atoi(port)
	n.change(func(img *meta.Image) {
		img.Brokers[1] = &meta.Broker{ID: 1, Listeners: []meta.Listener{{Name: "IN", Host: host, Port: int32(p)}}}
		img.Brokers[2] = &meta.Broker{ID: 2, Rack: "r2", Listeners: []meta.Listener{{Name: "IN", Host: "elsewhere", Port: 9}}}
	})
}

func (n *soloNode) change(f func(*meta.Image)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	next := *n.image
	next.Brokers = maps.Clone(next.Brokers)
	next.Version++
	f(&next)
	n.image = &next
}

func (n *soloNode) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.parts {
		if err := p.Close(); err != nil {
			n.t.Error(err)
		}
	}
	clear(n.parts)
}

func (n *soloNode) Image() *meta.Image {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.image
}
func (n *soloNode) Controller() int32 { return 1 }

func (n *soloNode) Offsets(context.Context, []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets {
	return nil
}

func (n *soloNode) Broker(int32) health.Broker {
	return health.Broker{Alive: true, Silent: n.silent.Load()}
}

func (n *soloNode) Security(int32) api.Security { return api.Security{} }
func (n *soloNode) Disk(int32) capacity.Disk    { return capacity.Disk{} }
func (n *soloNode) DiskFull(int32) bool         { return false }
func (n *soloNode) Voters() []int32             { return []int32{1} }

func (n *soloNode) Clock() (time.Duration, error) { return 0, nil }

func (n *soloNode) Partition(t meta.TopicID, p int32) (*partition.Partition, bool) {
	if n.away.Load() {
		return nil, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	part, ok := n.parts[fetchKey{id: t, partition: p}]
	return part, ok
}

func (n *soloNode) Leader(t meta.TopicID, p int32) (locate.Leader, bool) {
	if n.away.Load() {
		return locate.Leader{Node: 2, Epoch: 9}, true
	}
	part, ok := n.Partition(t, p)
	if !ok {
		return locate.Leader{}, false
	}
	epoch, ok := part.Leading()
	return locate.Leader{Node: 1, Epoch: epoch}, ok
}

func (n *soloNode) Outdated() bool { return false }
func (n *soloNode) Fault() error   { return nil }

func (n *soloNode) ClientLeader(_ *meta.Topic, _ *meta.Partition, l locate.Leader) (locate.Leader, bool) {
	return l, true
}

func (n *soloNode) Leadership(t *meta.Topic, p *meta.Partition) (locate.Leader, []int32) {
	if leader, ok := n.Leader(t.ID, p.ID); ok {
		return leader, nil
	}
	return locate.Leader{Node: -1, Epoch: -1}, nil
}

func (n *soloNode) ProducerIDs(context.Context) (int64, int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nextPID += 1000
	return n.nextPID, 1000, nil
}

func (n *soloNode) CreateTopics(ctx context.Context, specs []admin.TopicSpec, dry bool) ([]*meta.Topic, []error) {
	out, errs := make([]*meta.Topic, len(specs)), make([]error, len(specs))
	if dry {
		return out, errs
	}
	for i, s := range specs {
		out[i], errs[i] = n.create(ctx, s)
	}
	return out, errs
}

func (n *soloNode) create(ctx context.Context, s admin.TopicSpec) (*meta.Topic, error) {
	n.mu.Lock()
	n.nextID++
	t := &meta.Topic{ID: meta.TopicID{n.nextID}, Name: s.Name, Configs: s.Configs}
	exists := n.image.Topic(s.Name) != nil
	n.mu.Unlock()
	if exists {
		return nil, &meta.Error{Code: 36, Message: "exists"}
	}
	var err error
	if t.Queue, err = meta.ParseQueue(s.Name, s.Configs); err != nil {
		return nil, err
	}
	for p := range max(s.Partitions, 1) {
		t.Partitions = append(t.Partitions, meta.Partition{ID: p, Replicas: []meta.Replica{{Node: 1, ID: uint64(n.nextID)*1000 + uint64(p)}}})
	}
	for p := range t.Partitions {
		if err := n.open(t, int32(p), true); err != nil {
			return nil, err
		}
	}
	n.change(func(img *meta.Image) { *img = *img.WithTopics(t) }) // it exists, led or not
	for p := range t.Partitions {
		if err := n.awaitLeader(ctx, t, int32(p)); err != nil {
			return nil, err
		}
	}
	return t, nil
}

func (n *soloNode) awaitLeader(ctx context.Context, t *meta.Topic, p int32) error {
	part, _ := n.Partition(t.ID, p)
	for {
		changed := part.Changed()
		if _, ok := part.Leading(); ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (n *soloNode) open(t *meta.Topic, p int32, bootstrap bool) error {
	key := fetchKey{id: t.ID, partition: p}
	self := partition.Replica{Node: 1, ID: t.Partitions[p].Replicas[0].ID}
	conf, err := config.ResolveTopic(t.Configs, config.Default())
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.votes[key] == nil {
		n.votes[key] = raft.NewInmemStore()
	}
	o := partition.Options{
		Topic: t.Name, TopicID: t.ID, ID: p, Self: self, FS: n.fs, Sync: n.sync, Votes: n.votes[key],
		Dir: filepath.Join(n.dir, fmt.Sprintf("%s-%d", t.Name, p)),
		NewTransport: func(*partition.Group) (raft.Transport, error) {
			_, tr := raft.NewInmemTransport(raft.ServerAddress(self.String()))
			return tr, nil
		},
		Config: func() config.Topic { return conf },
		Logger: slog.New(slog.DiscardHandler),
		// Appends are refused while a store takes longer than Heartbeat, and here disks hang on purpose.
		Timing: partition.Timing{Heartbeat: time.Hour, Election: time.Hour, Lease: 25 * time.Millisecond, Commit: 10 * time.Millisecond},
	}
	if bootstrap {
		o.Bootstrap = []partition.Replica{self}
	}
	part, err := partition.Open(o)
	if err != nil {
		return err
	}
	n.parts[key] = part
	rc := part.Group().Raft().ReloadableConfig() // it stands for election at once
	rc.HeartbeatTimeout, rc.ElectionTimeout = 50*time.Millisecond, 50*time.Millisecond
	return part.Group().Raft().ReloadConfig(rc)
}

// topic creates a topic.
func (n *soloNode) topic(name string, partitions int32, configs map[string]string) *meta.Topic {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	t, err := n.create(ctx, admin.TopicSpec{Name: name, Partitions: partitions, Configs: configs})
	if err != nil {
		n.t.Fatal(err)
	}
	return t
}

// faultyFS is the real file system, except that reads fail or writes hang for selected files.
type faultyFS struct {
	vfs.FS
	bad   atomic.Pointer[string] // part of the names
	hangs atomic.Pointer[hang]
	// noSendfile simulates a file system without sendfile. Files can then only be read.
	noSendfile atomic.Pointer[os.File]
}

type hang struct {
	name  string // part of the names
	until chan struct{}
}

type faultyFile struct {
	vfs.File
	fs   *faultyFS
	name string
}

func (f *faultyFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &faultyFile{File: file, fs: f, name: name}, nil
}

func (f *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	if h := f.fs.hangs.Load(); h != nil && strings.Contains(f.name, h.name) {
		<-h.until
	}
	return f.File.WriteAt(p, off)
}

// OS is used for vectored writes, which bypass WriteAt.
func (f *faultyFile) OS() *os.File {
	if f.fs.hangs.Load() != nil {
		return nil
	}
	if dir := f.fs.noSendfile.Load(); dir != nil {
		return dir
	}
	return f.File.OS()
}

func (f *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	if bad := f.fs.bad.Load(); bad != nil && strings.Contains(f.name, *bad) {
		return 0, errors.New("input/output error")
	}
	return f.File.ReadAt(p, off)
}
