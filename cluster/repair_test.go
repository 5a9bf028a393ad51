package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/repair"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// leaderOf waits until one of the nodes serves the partition.
func leaderOf(t *testing.T, nodes []*Node, topic *meta.Topic, part int32) (n *Node, p *partition.Partition) {
	t.Helper()
	testkit.Until(t, fmt.Sprintf("partition %d is led", part), func() bool {
		for _, n = range nodes {
			if q, ok := n.Partition(topic.ID, part); ok {
				if _, ok := q.Leading(); ok {
					p = q
					return true
				}
			}
		}
		return false
	})
	return n, p
}

// produce appends batches of one record each, again and again where the answer was an error, and returns their values.
func produce(t *testing.T, nodes []*Node, topic *meta.Topic, part int32, count int) []string {
	t.Helper()
	var out []string
	for i := range count {
		v := fmt.Sprintf("%d/%d/%s", part, i, strings.Repeat("v", 250_000))
		produceOne(t, nodes, topic, part, v)
		out = append(out, v)
	}
	return out
}

// producers gives each batch an idempotent producer of its own: one that is appended again, because its answer came too late, is
// there once.
var producers atomic.Int64

func produceOne(t *testing.T, nodes []*Node, topic *meta.Topic, part int32, value string) {
	t.Helper()
	id := producers.Add(1)
	testkit.Until(t, "produced", func() bool {
		b := record.Builder{HasProducer: true, ProducerID: id}
		b.Add(time.Now().UnixMilli(), nil, []byte(value)) // retention would delete an old record if the test took five minutes
		_, p := leaderOf(t, nodes, topic, part)
		return p.Append(b.Build(), -1, 10*time.Second).Result().Err == nil
	})
}

// consume reads a partition from its start to the high watermark as a Fetch does, and checks what a client would.
func consume(p *partition.Partition) (values []string, err error) {
	offset := p.LogStart()
	for offset < p.HighWatermark() {
		res, err := p.Read(partition.ReadRequest{Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true})
		if err != nil {
			return values, err
		}
		for _, r := range res.Ranges {
			buf := make([]byte, r.Len)
			if _, err := r.File.ReadAt(buf, r.Pos); err != nil {
				res.Release()
				return values, err
			}
			for len(buf) > 0 {
				b := record.Batch(buf)
				b = b[:b.Size()]
				if b.BaseOffset() != offset || !b.CRCValid() {
					panic(fmt.Sprintf("a consumer was given offset %d where %d is next, CRC %v", b.BaseOffset(), offset, b.CRCValid()))
				}
				if err := record.Scan(b, record.Limits{}, func(r *record.Record) bool {
					values = append(values, string(r.Value))
					return true
				}); err != nil {
					panic(err)
				}
				offset = b.LastOffset() + 1
				buf = buf[len(b):]
			}
		}
		res.Release()
	}
	return values, nil
}

// lostLead reports whether a replica no longer leads, or does not yet. Leaders lose their leases when the machine
// stalls.
func lostLead(err error) bool {
	return errors.Is(err, partition.ErrNotLeader) || errors.Is(err, partition.ErrLeaderNotReady)
}

// holds checks that a partition's leader returns exactly these values to a consumer.
func holds(t *testing.T, nodes []*Node, topic *meta.Topic, part int32, want []string) {
	t.Helper()
	testkit.Until(t, "read", func() bool {
		_, p := leaderOf(t, nodes, topic, part)
		got, err := consume(p)
		if lostLead(err) {
			return false
		}
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%s: %d values, want %d (%v)", topic.Name, len(got), len(want), err)
		}
		return true
	})
}

// whole waits until every replica of a topic votes on the nodes, none is being removed or has failed, and no directory
// is quarantined.
func whole(t *testing.T, nodes []*Node, topic *meta.Topic) {
	t.Helper()
	testkit.Until(t, "all replicas are whole", func() bool {
		for _, n := range nodes {
			now := n.Image().TopicByID(topic.ID)
			if now == nil || len(n.Status().Failed) > 0 {
				return false
			}
			if n.replicas.Quarantined() > 0 {
				return false
			}
			for i := range now.Partitions {
				mp := &now.Partitions[i]
				p, ok := n.Partition(topic.ID, mp.ID)
				if !ok || len(mp.Removing) > 0 || p.Err() != nil || !slices.Contains(p.Status().Voters, replicaOn(mp, n.self)) || len(p.Status().Voters) != len(mp.Replicas) {
					return false
				}
			}
		}
		return true
	})
}

func replicaOn(mp *meta.Partition, node int32) partition.Replica {
	r, _ := mp.OnNode(node)
	return partition.Replica{Node: r.Node, ID: r.ID}
}

// sameFrames compares what the replicas of a partition hold, entry by entry.
func sameFrames(t *testing.T, nodes []*Node, topic *meta.Topic, part int32) {
	t.Helper()
	for _, n := range nodes {
		var p, leader *partition.Partition
		var last uint64 // the next leader may begin with another entry at any time
		testkit.Until(t, "caught up", func() bool {
			var open bool
			if p, open = n.Partition(topic.ID, part); !open { // two of three are enough to lead
				return false
			}
			_, leader = leaderOf(t, nodes, topic, part)
			last = leader.Group().LastIndex()
			mine, _ := p.Group().Term(last)
			theirs, ok := leader.Group().Term(last)
			return p.Group().LastIndex() == last && ok && mine == theirs // one that was deposed may have as many entries
		})
		for i := max(p.Group().FirstIndex(), leader.Group().FirstIndex()); i <= last; i++ {
			a, leaderErr := leader.Group().Frame(i)
			b, err := p.Group().Frame(i)
			if i < max(p.Group().FirstIndex(), leader.Group().FirstIndex()) { // deleted meanwhile
				continue
			}
			if leaderErr != nil {
				t.Fatal(leaderErr)
			}
			if err != nil || !bytes.Equal(a, b) {
				t.Fatalf("broker %d, entry %d differs (%v)", n.self, i, err)
			}
		}
	}
}

func createSmallSegments(t *testing.T, n *Node, name string, partitions int32, factor int16) *meta.Topic {
	t.Helper()
	return createTopic(t, n, admin.TopicSpec{
		Name: name, Partitions: partitions, ReplicationFactor: factor, Configs: map[string]string{"segment.bytes": "1048576"},
	})
}

// files returns the files with a suffix in a node's replica directory, in order.
func replicaFiles(t *testing.T, dataDir string, id uint64, suffix string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dataDir, datadir.TopicsDir, fmt.Sprintf("*-%d", id), "*"+suffix))
	if err != nil || len(files) == 0 {
		t.Fatalf("no %s of replica %d: %v", suffix, id, err)
	}
	return files
}

// flipBit turns one bit of a file.
func flipBit(t *testing.T, file string, pos int64, bit uint) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], pos); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1 << (bit % 8)
	if _, err := f.WriteAt(b[:], pos); err != nil {
		t.Fatal(err)
	}
}

func restart(t *testing.T, nodes []*Node, i int) {
	t.Helper()
	var join []string
	for k, n := range nodes {
		if k != i {
			_, g := n.Addresses()
			join = append(join, g)
		}
	}
	nodes[i] = testNode(t, nodes[i].self, nodes[i].opt.DataDir, 0, join...)
	waitReady(t, nodes...)
}

// A replica that has lost the checkpoint below its first entry fills no other. It is rebuilt by itself, and works until then.
func TestReplicaThatFillsNoneIsRebuilt(t *testing.T) {
	awakeAndAsleep(t, testReplicaThatFillsNoneIsRebuilt)
}

func testReplicaThatFillsNoneIsRebuilt(t *testing.T, state sleepState) {
	nodes, disks := smallDisks(t)
	topic := createSmallSegments(t, nodes[0], "t", 1, 3)
	want := produce(t, nodes, topic, 0, 10)[5:]
	sameFrames(t, nodes, topic, 0)
	var leader *Node
	testkit.Until(t, "records are deleted", func() bool {
		var p *partition.Partition
		leader, p = leaderOf(t, nodes, topic, 0)
		_, err := p.DeleteRecords(ctxFor(t), 5)
		return err == nil && leader.self == topic.Partitions[0].Replicas[0].Node // else balancing has the next one lead
	})
	n := nodes[leader.self%3]
	q, _ := n.Partition(topic.ID, 0)
	testkit.Until(t, "the log begins later", func() bool { return q.Group().FirstIndex() > 1 })
	old := replicaOn(&topic.Partitions[0], n.self)
	replaced := func() bool {
		return slices.ContainsFunc(nodes, func(o *Node) bool { // the controller knows first
			_, mp, _ := o.Image().Lookup(topic.ID, 0)
			return replicaOn(mp, n.self) != old
		})
	}
	state.enter(t, nodes, topic)
	disks[n.self-1].free.Store(noRoom)
	known(t, nodes, n.self)
	first := fmt.Sprintf("%020d.checkpoint", q.Group().FirstIndex()-1)
	if err := os.Remove(filepath.Join(n.opt.DataDir, datadir.TopicsDir, replica.DirName("t", 0, old.ID), first)); err != nil {
		t.Fatal(err)
	}
	if err := n.scrubber.Pass(ctxFor(t)); err != nil || q.Err() != nil {
		t.Fatal(err, q.Err())
	}
	testkit.Until(t, "the others are well", func() bool {
		b, err := n.Repair.RebuildReplica(ctxFor(t), "t", 0, n.self, false)
		return err == nil && b.Refused == ""
	})
	r, _ := n.replicas.Find(meta.PartitionKey{Topic: topic.ID, Partition: 0})
	if n.Repair.RebuildUnusableSource(ctxFor(t), r); replaced() {
		t.Error("it has a successor that could not be filled")
	}
	disks[n.self-1].free.Store(muchRoom)
	testkit.Until(t, "it has a successor", replaced)
	whole(t, nodes, topic)
	sameFrames(t, nodes, topic, 0)
	holds(t, nodes, topic, 0, want)
}

// A replica that does not open because its log is damaged is rebuilt from its peers, under a new id, by itself.
func TestReplicaDamagedAtStartIsRebuilt(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(t *testing.T, dir string, id uint64){
		"log cut short": func(t *testing.T, dir string, id uint64) {
			file := slices.Max(replicaFiles(t, dir, id, ".log"))
			fi, err := os.Stat(file)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.Truncate(file, fi.Size()-1); err != nil {
				t.Fatal(err)
			}
		},
		"identity": func(t *testing.T, dir string, id uint64) { flipBit(t, replicaFiles(t, dir, id, "replica")[0], 20, 3) },
		"folder lost": func(t *testing.T, dir string, id uint64) {
			if err := os.RemoveAll(filepath.Dir(replicaFiles(t, dir, id, ".log")[0])); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			awakeAndAsleep(t, func(t *testing.T, state sleepState) {
				nodes, dirs := testCluster(t)
				topic := createSmallSegments(t, nodes[0], "orders", 1, 3)
				want := produce(t, nodes, topic, 0, 14)
				sameFrames(t, nodes, topic, 0)
				state.enter(t, nodes, topic)
				old := replicaOn(&topic.Partitions[0], 3)
				if err := nodes[2].Close(ctxFor(t)); err != nil {
					t.Fatal(err)
				}
				damage(t, dirs[2], old.ID)
				restart(t, nodes, 2)
				testkit.Until(t, "rebuilt", func() bool { return nodes[2].Status().Rebuilt == 1 })
				whole(t, nodes, topic)
				_, mp, _ := nodes[2].Image().Lookup(topic.ID, 0)
				if now := replicaOn(mp, 3); now == old {
					t.Fatalf("replica %v is still the damaged one", now)
				}
				want = append(want, produce(t, nodes, topic, 0, 3)...)
				sameFrames(t, nodes, topic, 0)
				holds(t, nodes, topic, 0, want)
			})
		})
	}
}

// The leader has a damaged replica replaced, and its response is lost. The successor still counts as rebuilt.
func TestRebuiltThoughTheAnswerIsLost(t *testing.T) {
	awakeAndAsleep(t, testRebuiltThoughTheAnswerIsLost)
}

func testRebuiltThoughTheAnswerIsLost(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	topic := create(t, nodes[0], "orders", 1, 3)
	produce(t, nodes, topic, 0, 2)
	state.enter(t, nodes, topic)
	old := replicaOn(&topic.Partitions[0], 3)
	if err := nodes[2].Close(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	flipBit(t, replicaFiles(t, dirs[2], old.ID, "replica")[0], 20, 3)
	_, join := nodes[0].Addresses()
	n := timedNode(t, 3, dirs[2], 0, timing.Settings{Repair: time.Hour}, join) // the test takes the steps
	var damaged []*replica.Local
	testkit.Until(t, "the damage is found", func() bool { damaged = n.replicas.DueForRepair(time.Now()); return len(damaged) == 1 })
	lost, cancel := context.WithCancel(t.Context())
	cancel()
	n.Repair.ReportDamage(lost, damaged[0])
	testkit.Until(t, "it is replaced", func() bool {
		leader, _ := leaderOf(t, nodes[:2], topic, 0)
		_ = leader.Repair.ReplaceDamaged(ctxFor(t), 3, repair.DamageReport{Topic: topic.ID, Replica: old.ID})
		_, mp, _ := leader.Image().Lookup(topic.ID, 0)
		return replicaOn(mp, 3) != old
	})
	testkit.Until(t, "rebuilt", func() bool { n.Repair.NoteRebuilt(); return n.Status().Rebuilt == 1 })
}

// A leader that meets a flipped bit in its log, for a consumer or for a follower, passes nothing of it on: it stops,
// another leads, and it is rebuilt.
func TestLeaderWithAFlippedBitIsRebuilt(t *testing.T) {
	t.Parallel()
	for name, pos := range map[string]int64{"in a record": 300, "before the CRC": 5, "in the length": 10} {
		t.Run(name, func(t *testing.T) {
			awakeAndAsleep(t, func(t *testing.T, state sleepState) {
				nodes, dirs := testCluster(t)
				topic := createSmallSegments(t, nodes[0], "orders", 1, 3)
				want := produce(t, nodes, topic, 0, 14)
				sameFrames(t, nodes, topic, 0)
				state.enter(t, nodes, topic)
				for i := range nodes {
					if err := nodes[i].Close(ctxFor(t)); err != nil {
						t.Fatal(err)
					}
				}
				nodes = startAll(t, dirs, 0)
				state.enter(t, nodes, topic)
				on, p := leaderOf(t, nodes, topic, 0)
				// In a batch of a closed segment, which nothing has read since the start.
				file := replicaFiles(t, on.opt.DataDir, replicaOn(&topic.Partitions[0], on.self).ID, ".log")[1]
				flipBit(t, file, batchAt(t, file, 1)+pos, 2)
				testkit.Until(t, "it is read there", func() bool {
					got, err := consume(p)
					if lostLead(err) {
						_, leader := leaderOf(t, nodes, topic, 0)
						_ = leader.TransferLeadership(ctxFor(t), replicaOn(&topic.Partitions[0], on.self))
						return false
					}
					if !errors.Is(err, partition.ErrStorage) || !slices.Equal(got, want[:len(got)]) {
						t.Fatalf("%d values read, then %v", len(got), err)
					}
					return true
				})
				if !partition.IsDamage(p.Err()) {
					t.Fatalf("the leader goes on: %v", p.Err())
				}
				testkit.Until(t, "rebuilt", func() bool { return on.Status().Rebuilt == 1 })
				whole(t, nodes, topic)
				sameFrames(t, nodes, topic, 0)
				holds(t, nodes, topic, 0, want)
			})
		})
	}
}

// A closed segment that is deleted under a running leader is found by the first reader, and the replica is rebuilt.
func TestLeaderWithoutASegmentIsRebuilt(t *testing.T) {
	awakeAndAsleep(t, testLeaderWithoutASegmentIsRebuilt)
}

func testLeaderWithoutASegmentIsRebuilt(t *testing.T, state sleepState) {
	nodes, _ := testCluster(t)
	topic := createSmallSegments(t, nodes[0], "orders", 1, 3)
	want := produce(t, nodes, topic, 0, 14)
	sameFrames(t, nodes, topic, 0)
	state.enter(t, nodes, topic)
	on, p := leaderOf(t, nodes, topic, 0)
	if err := os.Remove(replicaFiles(t, on.opt.DataDir, replicaOn(&topic.Partitions[0], on.self).ID, ".log")[1]); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "it is read there", func() bool {
		_, err := consume(p)
		if lostLead(err) {
			_, leader := leaderOf(t, nodes, topic, 0)
			_ = leader.TransferLeadership(ctxFor(t), replicaOn(&topic.Partitions[0], on.self))
			return false
		}
		if !errors.Is(err, partition.ErrStorage) || !partition.IsDamage(p.Err()) {
			t.Fatalf("read: %v; the leader: %v", err, p.Err())
		}
		return true
	})
	testkit.Until(t, "rebuilt", func() bool { return on.Status().Rebuilt == 1 })
	whole(t, nodes, topic)
	sameFrames(t, nodes, topic, 0)
	holds(t, nodes, topic, 0, want)
}

// batchAt is the position of the n-th record batch of a segment file.
func batchAt(t *testing.T, file string, n int) int64 {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for pos := 0; pos < len(b); {
		if b[pos+16] == 2 {
			if n--; n < 0 {
				return int64(pos)
			}
		}
		pos += record.Batch(b[pos:]).Size()
	}
	t.Fatal("not so many batches")
	return 0
}

// Two of three replicas are damaged. Nothing is replaced, because no majority can vouch for the log, and the brokers
// report that. The third replica is untouched until an operator recovers from it. The others are then rebuilt from it.
func TestNothingIsRebuiltWithoutAMajority(t *testing.T) {
	awakeAndAsleep(t, testNothingIsRebuiltWithoutAMajority)
}

func testNothingIsRebuiltWithoutAMajority(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	topic := createSmallSegments(t, nodes[0], "orders", 1, 3)
	want := produce(t, nodes, topic, 0, 10)
	sameFrames(t, nodes, topic, 0)
	state.enter(t, nodes, topic)
	for i := range nodes {
		if err := nodes[i].Close(ctxFor(t)); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range topic.Partitions[0].Replicas[1:] {
		flipBit(t, replicaFiles(t, dirs[r.Node-1], r.ID, "replica")[0], 20, 3)
	}
	nodes = startAll(t, dirs, 0)
	for _, r := range topic.Partitions[0].Replicas[1:] {
		n := nodes[r.Node-1]
		testkit.Until(t, "reported", func() bool {
			f := n.Repair.Damaged(n.self)
			return len(f) == 1 && f[0].Damaged && f[0].Waits != "" && f[0].Replica == r.ID
		})
		testkit.Until(t, "the others hear", func() bool { return len(nodes[r.Node%3].Repair.Damaged(n.self)) == 1 })
	}
	_, mp, _ := nodes[0].Image().Lookup(topic.ID, 0)
	if !slices.Equal(mp.Replicas, topic.Partitions[0].Replicas) || len(mp.Removing) > 0 {
		t.Fatalf("replicas are %v, were %v", mp.Replicas, topic.Partitions[0].Replicas)
	}
	damaged := topic.Partitions[0].Replicas[1].Node
	if b, err := nodes[0].Repair.RebuildReplica(ctxFor(t), "orders", 0, damaged, true); err != nil || b.Refused == "" || b.Successor != 0 {
		t.Fatalf("rebuilt without a majority: %+v, %v", b, err)
	}
	sound := topic.Partitions[0].Replicas[0].Node
	var plan *api.RecoveryPlan
	testkit.Until(t, "an operator's word", func() bool { // a busy broker's answer may come too late
		var err error
		plan, err = nodes[damaged-1].Recovery.RecoverPartition(ctxFor(t), "orders", 0, -1, true)
		return err == nil && plan.Chosen
	})
	if plan.Choice != sound || plan.Loss.Unheard != 2 {
		t.Fatalf("%+v", plan)
	}
	testkit.Until(t, "the others get successors", func() bool {
		_, mp, _ := nodes[0].Image().Lookup(topic.ID, 0)
		return mp.Recovery == nil && mp.Losses == 1
	})
	whole(t, nodes, topic)
	sameFrames(t, nodes, topic, 0)
	holds(t, nodes, topic, 0, want) // nothing was lost: the third had it all
}

// The scrubber finds damage in data that is never read, a flipped bit in a follower's closed segment, and repairs what
// it can.
func TestScrubFindsDamage(t *testing.T) { awakeAndAsleep(t, testScrubFindsDamage) }

func testScrubFindsDamage(t *testing.T, state sleepState) {
	nodes, dirs := testCluster(t)
	topic := createSmallSegments(t, nodes[0], "orders", 1, 3)
	want := produce(t, nodes, topic, 0, 14)
	sameFrames(t, nodes, topic, 0)
	state.enter(t, nodes, topic)
	leader, _ := leaderOf(t, nodes, topic, 0)
	i := int(leader.self) % 3 // a follower
	n, old := nodes[i], replicaOn(&topic.Partitions[0], nodes[i].self)
	if err := n.scrubber.Pass(ctxFor(t)); err != nil || n.scrubber.Stats().Bytes < 14*250_000 {
		t.Fatalf("%d bytes scrubbed (%v)", n.scrubber.Stats().Bytes, err)
	}
	index := replicaFiles(t, dirs[i], old.ID, ".index")[0]
	flipBit(t, index, 60, 1)
	before, err := os.ReadFile(index)
	if err != nil {
		t.Fatal(err)
	}
	identity := replicaFiles(t, dirs[i], old.ID, "replica")[0]
	flipBit(t, identity, 44, 1)
	if err := n.scrubber.Pass(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	if after, err := os.ReadFile(index); err != nil || bytes.Equal(before, after) {
		t.Fatalf("the index was left as it is (%v)", err)
	}
	if p, ok := n.Partition(topic.ID, 0); !ok || p.Err() != nil {
		t.Fatal("the replica stopped over what can be mended")
	}
	state.enter(t, nodes, topic)
	file := replicaFiles(t, dirs[i], old.ID, ".log")[0]
	flipBit(t, file, batchAt(t, file, 2)+100_000, 7)
	if err := n.scrubber.Pass(ctxFor(t)); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "rebuilt", func() bool { return n.Status().Rebuilt == 1 })
	whole(t, nodes, topic)
	sameFrames(t, nodes, topic, 0)
	holds(t, nodes, topic, 0, want)
}
