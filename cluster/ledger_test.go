package cluster

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// shelf is a ledger of which a command says up to which offset the records are settled.
type shelf struct{ start atomic.Int64 }

func (s *shelf) HeadersOnly() bool { return true }
func (s *shelf) Start() int64      { return s.start.Load() }
func (s *shelf) Recovered() []byte { return binary.BigEndian.AppendUint64(nil, 0) }

func (s *shelf) Purge(int64) []byte { return nil }
func (s *shelf) Purged() int64      { return 0 }
func (s *shelf) Snapshot() []byte   { return binary.BigEndian.AppendUint64(nil, uint64(s.Start())) }

func (s *shelf) Apply(e segment.Entry, command []byte) any {
	if e.Type == segment.Command {
		s.start.Store(int64(binary.BigEndian.Uint64(command)))
	}
	return nil
}

func (s *shelf) Restore(b []byte) error {
	s.start.Store(0)
	if b != nil {
		s.start.Store(int64(binary.BigEndian.Uint64(b)))
	}
	return nil
}

// formatFS records the data directory's format when the first file of a queue's replica is created.
type formatFS struct {
	vfs.FS
	dir    string
	queues atomic.Int64 // the format then; 0: there was none yet
}

func (f *formatFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if strings.Contains(name, string(filepath.Separator)+"queue-0-") {
		if id, err := datadir.Read(f.FS, f.dir); err == nil {
			f.queues.CompareAndSwap(0, int64(id.Format))
		}
	}
	return f.FS.OpenFile(name, flag, perm)
}

func queueNode(t *testing.T, fsys vfs.FS, dir string) *Node {
	t.Helper()
	n := startNode(t, Options{
		NodeID: 1, DataDir: dir, FS: fsys, BootstrapExpect: 1,
		Machine: func(topic *meta.Topic, _ int32) partition.StateMachine {
			if topic.Configs["retention.ms"] == "0" {
				return &shelf{}
			}
			return nil
		},
	})
	waitReady(t, n)
	return n
}

// Rule Q14: a data directory has format 2 until it is about to store ledger data, and format 3 from then on. Storing
// the cluster ID does not reset the format.
func TestRuleQ14FolderIsMarkedFirst(t *testing.T) {
	testbed.Simulate(t, testRuleQ14FolderIsMarkedFirst)
}

func testRuleQ14FolderIsMarkedFirst(t *testing.T) {
	fsys := &formatFS{FS: vfs.OS(), dir: t.TempDir()}
	format := func(want int) {
		t.Helper()
		if id, err := datadir.Read(fsys.FS, fsys.dir); err != nil || id.Format != want || id.ClusterID == "" {
			t.Fatalf("%+v, %v; want format %d", id, err, want)
		}
	}
	n := queueNode(t, fsys, fsys.dir)
	create(t, n, "plain", 1, 1)
	format(datadir.FormatVersion)
	queue := createTopic(t, n,
		admin.TopicSpec{
			Name:       "queue",
			Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"retention.ms": "0"},
		})
	wake(t, []*Node{n}, queue)
	if at := fsys.queues.Load(); at != datadir.QueuesFormat {
		t.Errorf("the first file of a queue was made in a folder of format %d", at)
	}
	format(datadir.QueuesFormat)
	if err := n.Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	n = queueNode(t, fsys, fsys.dir)
	testkit.Until(t, "led again", func() bool { return led(queue, n) })
	format(datadir.QueuesFormat)
}

// A queue that keeps no settled records lets their segments go long before retention has its turn.
func TestSettledSegmentsGoAtOnce(t *testing.T) { testbed.Simulate(t, testSettledSegmentsGoAtOnce) }

func testSettledSegmentsGoAtOnce(t *testing.T) {
	n := queueNode(t, vfs.OS(), t.TempDir())
	queue := createTopic(t, n, admin.TopicSpec{
		Name: "queue", Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"retention.ms": "0", "segment.bytes": "524288"},
	})
	p, ok := n.Partition(queue.ID, 0)
	if !ok {
		t.Fatal("no partition")
	}
	value := make([]byte, 100<<10)
	for range 20 {
		var b record.Builder
		b.Add(time.Now().UnixMilli(), nil, value)
		if r := p.Append(b.Build(), -1, time.Minute).Result(); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	testkit.Until(t, "settled", func() bool {
		epoch, _ := p.Leading()
		err := p.ProposeIn(epoch, binary.BigEndian.AppendUint64(nil, 12), time.Minute).Result().Err
		if err != nil && !errors.Is(err, partition.ErrNotLeader) {
			t.Fatal(err)
		}
		return err == nil
	})
	testkit.Until(t, "two segments are gone", func() bool { return p.Group().FirstIndex() > 10 })
	if at := p.LogStart(); at < 8 || at > 12 {
		t.Errorf("the log begins at %d", at)
	}
}
