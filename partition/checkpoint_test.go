package partition

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

func TestCheckpointRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &checkpoint{
			index: rapid.Uint64().Draw(t, "index"), term: rapid.Uint64().Draw(t, "term"),
			next: rapid.Int64().Draw(t, "next"), logStart: rapid.Int64().Draw(t, "start"),
			conf: testConfiguration(), machine: rapid.SliceOf(rapid.Byte()).Draw(t, "machine"),
			producers: map[int64]*producer{},
		}
		for range rapid.IntRange(0, 5).Draw(t, "producers") {
			p := newProducer()
			p.coordinator = rapid.Int32().Draw(t, "coordinator")
			p.txnFirst = rapid.Int64Range(-1, 1<<40).Draw(t, "open")
			p.enter(rapid.Int16().Draw(t, "epoch"))
			for i := range rapid.IntRange(0, 7).Draw(t, "batches") {
				p.apply(int16(i/6), seqBatch{first: int32(i), last: int32(i), offset: int64(i), appendTime: -1})
			}
			c.producers[rapid.Int64().Draw(t, "id")] = p
		}
		last := int64(-1)
		for range rapid.IntRange(0, 5).Draw(t, "aborted") {
			first := rapid.Int64Range(0, 1<<40).Draw(t, "first")
			last = max(last, first) + 1
			c.txns.aborted = append(c.txns.aborted, abortedTxn{rapid.Int64().Draw(t, "id"), first, last, rapid.Int64().Draw(t, "stable")})
		}
		c.txns.floor = rapid.Int64().Draw(t, "floor")
		body := c.encode()
		d, err := decodeCheckpoint(body)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(d.encode(), body) {
			t.Fatal("another state came back")
		}
		bad := slices.Clone(body)
		bad[rapid.IntRange(0, len(bad)-1).Draw(t, "at")] ^= byte(1 << rapid.IntRange(0, 7).Draw(t, "bit"))
		if _, err := decodeCheckpoint(bad); err == nil {
			t.Fatal("a flipped bit was not noticed")
		}
		if _, err := decodeCheckpoint(body[:rapid.IntRange(0, len(body)-1).Draw(t, "cut")]); err == nil {
			t.Fatal("a cut was not noticed")
		}
	})
}

func TestMarkSurvivesTornWrites(t *testing.T) {
	dir := t.TempDir()
	m, err := openMark(vfs.OS(), dir)
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(5) {
		if err := m.write(hwMark{index: i + 1, term: 2, durable: true}, i == 4); err != nil {
			t.Fatal(err)
		}
	}
	again, err := openMark(vfs.OS(), dir)
	if err != nil || again.last != m.last || again.last.index != 5 {
		t.Fatalf("%+v, %v", again.last, err)
	}
	name := filepath.Join(dir, markName)
	b, _ := os.ReadFile(name)
	b[(m.seq%2)*markStride+9] ^= 1
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if again, err = openMark(vfs.OS(), dir); err != nil || again.last.index != 4 {
		t.Fatalf("after a torn write: %+v, %v", again.last, err)
	}
}

func retain(t testing.TB, p *Partition) {
	t.Helper()
	_, err := p.Retain(t.Context())
	testkit.Must(t, err)
}

// fill writes n batches of a producer, one per write, so that small segments roll.
func (c *testCluster) fill(m *member, producer int64, from, n int) {
	c.t.Helper()
	for i := from; i < from+n; i++ {
		c.append(m, batch(1, producer, 0, int32(i), strings.Repeat("x", 100)))
	}
}

func checkpointFiles(t *testing.T, dir string) []uint64 {
	t.Helper()
	out, err := listCheckpoints(vfs.OS(), dir, checkpointSuffix)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Each segment has a checkpoint with exactly the state before its first entry. After any restart, the state equals that
// of a full replay.
func TestCheckpointsAtSegmentBoundaries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.machine = true
		c.topic.SegmentBytes = 1000
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 20)
		c.fill(l, 2, 0, 7)
		c.fill(l, 1, 20, 20)
		c.converge()
		c.sameState()
		states := map[uint64][]byte{}
		for _, m := range c.members {
			m.p.life.bg.Wait()
			files := checkpointFiles(t, m.dir)
			segs := m.p.log.Segments()
			if len(segs) < 5 {
				t.Fatalf("%d segments", len(segs))
			}
			for _, s := range segs[1:] {
				if !slices.Contains(files, s.FirstIndex-1) {
					t.Errorf("%s: no checkpoint at %d (has %v)", m.r, s.FirstIndex-1, files)
					continue
				}
				_, body, err := readCheckpoint(vfs.OS(), m.dir, s.FirstIndex-1, checkpointSuffix)
				if err != nil {
					t.Fatal(err)
				}
				if other, ok := states[s.FirstIndex-1]; ok && !bytes.Equal(other, body) {
					t.Errorf("checkpoints at %d differ", s.FirstIndex-1)
				}
				states[s.FirstIndex-1] = body
			}
		}
		_, want, err := l.p.capture(l.p.applied.Load())
		if err != nil {
			t.Fatal(err)
		}
		at := l.p.applied.Load()
		c.stopAll()
		// Each checkpoint alone leads to the same state. The checkpoint of a clean stop counts as one of them.
		for _, keep := range append(checkpointFiles(t, l.dir), 0) {
			dir := filepath.Join(t.TempDir(), "copy")
			if err := os.CopyFS(dir, os.DirFS(l.dir)); err != nil {
				t.Fatal(err)
			}
			for _, i := range checkpointFiles(t, dir) {
				if i != keep {
					os.Remove(checkpointPath(dir, i, checkpointSuffix))
				}
			}
			o := c.options(&member{r: l.r, dir: dir, votes: l.votes, boot: true})
			mach := &counter{}
			o.Machine = mach
			p, err := Open(o)
			if err != nil {
				t.Fatalf("with checkpoint %d: %v", keep, err)
			}
			if p.applied.Load() != at {
				t.Errorf("with checkpoint %d: applied %d of %d", keep, p.applied.Load(), at)
			}
			if _, got, err := p.capture(at); err != nil || !bytes.Equal(got, want) {
				t.Errorf("with checkpoint %d: another state (%v)", keep, err)
			}
			p.Close()
		}
	})
}

// Rule 19: the log start moves by a command, on every replica, after the checkpoint below it is durable. A follower
// that is empty or below the log start receives the checkpoint and then every retained entry.
func TestRule19LogStartAndCatchUpFromEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.machine = true
		c.topic.SegmentBytes = 1000
		c.startAll()
		l := c.leader()
		var away *member
		for _, m := range c.members {
			if m != l {
				away = m
			}
		}
		c.fill(l, 1, 0, 10)
		c.converge()
		c.stop(away)
		c.fill(l, 1, 10, 30)
		if start, err := l.p.DeleteRecords(t.Context(), 25); err != nil || start != 25 {
			t.Fatalf("delete records: %d, %v", start, err)
		}
		c.until("segments to go", func() bool {
			ok := true
			for _, m := range c.members {
				ok = ok && (m.p == nil || m.p.Group().FirstIndex() > 1 && m.p.LogStart() == 25)
			}
			return ok
		})
		for _, m := range c.members {
			if m.p == nil {
				continue
			}
			if s := m.p.log.StartOffset(); s > 25 {
				t.Errorf("%s lost retained records: files begin at %d", m.r, s)
			}
			if !slices.Contains(checkpointFiles(t, m.dir), m.p.Group().FirstIndex()-1) {
				t.Errorf("%s has no checkpoint below entry %d", m.r, m.p.Group().FirstIndex())
			}
		}
		if _, err := l.p.DeleteRecords(t.Context(), 1000); !errors.Is(err, ErrOffsetOutOfRange) {
			t.Errorf("beyond the end: %v", err)
		}
		if start, err := l.p.DeleteRecords(t.Context(), 3); err != nil || start != 25 {
			t.Errorf("below the start: %d, %v", start, err)
		}
		c.start(away) // lags behind the log start
		c.converge()
		c.sameState()
		// An empty learner.
		learner := &member{r: Replica{Node: 4, ID: 200}, dir: filepath.Join(t.TempDir(), "node-4", "topic-0"), votes: raft.NewInmemStore()}
		c.members = append(c.members, learner)
		c.start(learner)
		l = c.leader()
		if learner.p.Group().HasConfiguration() {
			t.Error("an empty learner would vote")
		}
		if err := l.p.Group().Raft().AddNonvoter(learner.r.ServerID(), raft.ServerAddress(learner.r.String()), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		c.converge()
		c.sameState()
		if learner.p.Group().FirstIndex() != l.p.Group().FirstIndex() || learner.p.LogStart() != 25 {
			t.Errorf("the learner begins at entry %d, offset %d", learner.p.Group().FirstIndex(), learner.p.LogStart())
		}
		for _, m := range c.members {
			if got := values(t, m.p); len(got) != 15 {
				t.Errorf("%s has %d records", m.r, len(got))
			}
			if n, _ := m.mach.values(); n != 40 {
				t.Errorf("%s counted %d records", m.r, n)
			}
		}
		// The start does not jump back at a failover, nor at a restart.
		c.stopAll()
		c.startAll()
		l = c.leader()
		c.converge()
		for _, m := range c.members {
			if m.p.LogStart() != 25 {
				t.Errorf("%s: log start %d after the restart", m.r, m.p.LogStart())
			}
		}
		c.sameState()
		c.fill(l, 1, 40, 5)
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

func TestRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes = 1000
		c.topic.RetentionBytes = 3000
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 60)
		for _, m := range c.members {
			if _, err := m.p.Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.until("retention by size", func() bool {
			return !slices.ContainsFunc(c.members, func(m *member) bool { return m.p.Status().Size > 5000 })
		})
		if l.p.Status().Size < 3000 {
			t.Errorf("too much went: %d bytes left", l.p.Status().Size)
		}
		start := l.p.LogStart()
		c.mu.Lock()
		c.topic.RetentionBytes, c.topic.RetentionTime = -1, time.Hour
		c.mu.Unlock()
		if _, err := l.p.Retain(t.Context()); err != nil { // the records are from 1970
			t.Fatal(err)
		}
		c.until("retention by time", func() bool { return l.p.LogStart() > start && len(l.p.log.Segments()) == 1 })
		if l.p.LogStart() != l.p.HighWatermark() {
			t.Errorf("all records are too old, and those from %d to %d are there", l.p.LogStart(), l.p.HighWatermark())
		}
		c.append(l, batch(3, -1, 0, 0, "z"))
		if off, ts, epoch, err := l.p.OffsetForTime(t.Context(), 0); err != nil || off != l.p.LogStart() || ts != 1000 || epoch < 0 {
			t.Errorf("offset for time 0: %d, %d, %d, %v", off, ts, epoch, err)
		}
		if off, _, _, err := l.p.OffsetForTime(t.Context(), 5000); err != nil || off != -1 {
			t.Errorf("offset for a time after all: %d, %v", off, err)
		}
		if off, ts, _, err := l.p.OffsetForMaxTime(t.Context()); err != nil || ts != 1002 || off != 62 {
			t.Errorf("offset of the largest timestamp: %d, %d, %v", off, ts, err)
		}
		c.stopAll()
	})
}

// The largest timestamp is found among the records that DeleteRecords has left.
func TestMaxTimeBehindDeletedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		for _, times := range [][]int64{{5000}, {1000}, {1001, 4000, 1002, 1003, 1002}, {1002}} {
			b := record.Builder{}
			for _, ts := range times {
				b.Add(ts, nil, []byte("x"))
			}
			c.append(l, b.Build())
		}
		for _, want := range []struct{ start, offset, ts int64 }{
			{0, 0, 5000}, {1, 3, 4000}, {3, 3, 4000}, {4, 5, 1003}, {6, 6, 1002}, {7, 7, 1002}, {8, -1, -1},
		} {
			if _, err := l.p.DeleteRecords(t.Context(), want.start); err != nil {
				t.Fatal(err)
			}
			if offset, ts, _, err := l.p.OffsetForMaxTime(t.Context()); err != nil || offset != want.offset || ts != want.ts {
				t.Errorf("from offset %d on: offset %d, %d, %v; want %d, %d", want.start, offset, ts, err, want.offset, want.ts)
			}
		}
		c.stopAll()
	})
}

// On an idle topic, expired records are deleted on every replica, even from the active segment.
func TestRetentionOfAQuietLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.RetentionTime = time.Hour
		c.startAll()
		l := c.leader()
		now := record.Builder{}
		now.Add(time.Now().UnixMilli(), nil, []byte("new"))
		c.append(l, now.Build())
		c.fill(l, 1, 0, 5) // timestamps from 1970
		c.converge()
		retain := func() {
			for _, m := range c.members {
				if _, err := m.p.Retain(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		retain()
		if start := l.p.LogStart(); start != 0 {
			t.Fatalf("the log start moved to %d, below a record that is new", start)
		}
		time.Sleep(time.Hour + time.Minute)
		c.until("every replica to let the records go", func() bool {
			retain()
			return !slices.ContainsFunc(c.members, func(m *member) bool {
				return m.p.LogStart() != 6 || len(m.p.log.Segments()) != 1 || m.p.log.Segments()[0].BaseOffset != 6
			})
		})
		retain() // nothing is left to be closed
		if n := len(l.p.log.Segments()); n != 1 {
			t.Errorf("%d segments", n)
		}
		c.stopAll()
		c.startAll()
		if at := c.append(c.leader(), batch(1, -1, 0, 0, "x")); at != 6 {
			t.Errorf("the next record has offset %d", at)
		}
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// A checkpoint of an idle log that failed to be written is retried, at the latest when the replica stops.
func TestRetentionAfterAFailedCheckpoint(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1)
			c.topic.RetentionTime = time.Hour
			disks := c.disks()
			c.startAll()
			l := c.leader()
			c.fill(l, 1, 0, 5) // timestamps from 1970
			var failed atomic.Bool
			disks[l].SetHook(func(op crashfs.Op, name string) error {
				if strings.Contains(name, checkpointSuffix) && op == crashfs.OpSync && !failed.Swap(true) {
					return syscall.ENOSPC
				}
				return nil
			})
			retain(t, l.p)
			l.p.life.bg.Wait()
			if !failed.Load() || l.p.LogStart() != 5 {
				t.Fatalf("a checkpoint failed: %v; the log start is %d", failed.Load(), l.p.LogStart())
			}
			if restart {
				c.stop(l)
				c.start(l)
			}
			c.until("the records to go", func() bool { return l.p.log.Segments()[0].BaseOffset == 5 })
			c.stopAll()
		})
	}
}

// The next start removes the partial checkpoints that a crash or a full disk has left.
func TestLeftoversOfCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		disks := c.disks()
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 20)
		l.p.life.bg.Wait()
		files := func() []string {
			entries, err := disks[l].ReadDir(l.dir)
			testkit.Must(t, err)
			var out []string
			for _, e := range entries {
				if strings.Contains(e.Name(), checkpointSuffix) || strings.Contains(e.Name(), installSuffix) {
					out = append(out, e.Name())
				}
			}
			return out
		}
		if len(files()) < 2 {
			t.Fatalf("%v", files())
		}
		disks[l].SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpRemove && strings.Contains(name, checkpointSuffix) {
				return syscall.EIO // as if the process had ended when the log start had moved
			}
			return nil
		})
		if _, err := l.p.DeleteRecords(t.Context(), -1); err != nil {
			t.Fatal(err)
		}
		c.until("segments to go", func() bool { return len(l.p.log.Segments()) == 1 })
		for _, suffix := range []string{checkpointSuffix, installSuffix} {
			name := checkpointPath(l.dir, 1000, suffix+".tmp")
			f, err := disks[l].OpenFile(name, os.O_CREATE|os.O_RDWR, 0o644)
			testkit.Must(t, err)
			testkit.Must(t, f.Close())
		}
		c.stop(l)
		disks[l].SetHook(nil)
		c.start(l)
		first := filepath.Base(checkpointPath(l.dir, l.p.Group().FirstIndex()-1, checkpointSuffix))
		if got := files(); got[0] != first || strings.Contains(strings.Join(got, " "), ".tmp") {
			t.Errorf("there are %v, the first of use is %s", got, first)
		}
		c.stopAll()
	})
}

// An isolated leader has begun a segment with uncommitted entries. After it rejoins, retention deletes its records like
// those of the others.
func TestRetentionAfterACutSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes, c.topic.RetentionTime = 1000, time.Hour
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 1)
		c.converge()
		c.isolate(l, true)
		for i := range 20 {
			last := l.p.Group().LastIndex()
			l.p.Append(batch(1, 2, 0, int32(i), strings.Repeat("y", 100)), -1, time.Second)
			c.until("the append to be stored", func() bool { return l.p.Group().LastIndex() > last })
		}
		if n := len(l.p.log.Segments()); n < 3 {
			t.Fatalf("%d segments", n)
		}
		c.fill(c.leader(c.others(l)...), 1, 1, 1)
		c.isolate(l, false)
		c.converge()
		c.until("every replica to let the records go", func() bool {
			for _, m := range c.members {
				retain(t, m.p)
			}
			return !slices.ContainsFunc(c.members, func(m *member) bool {
				return m.p.LogStart() != 2 || len(m.p.log.Segments()) != 1 || m.p.log.Segments()[0].BaseOffset != 2
			})
		})
		c.stopAll()
	})
}

// Rule 6: a log that differs from the leader's snapshot is wiped and rebuilt. The replica does not vote until its log
// reaches the previous index again.
func TestRule6DivergentLogIsWiped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes = 1000
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		c.converge()
		// The isolated leader appends entries that are never committed.
		for _, m := range c.members {
			c.net.setCut(l.r, m.r, true)
		}
		for i := range 100 {
			l.p.Append(batch(1, 2, 0, int32(i), strings.Repeat("y", 50)), -1, time.Second)
		}
		others := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m == l })
		n := c.leader(others...)
		c.until("the old leader to step down", func() bool { _, ok := l.p.Leading(); return !ok })
		c.fill(n, 1, 5, 60)
		if _, err := n.p.DeleteRecords(t.Context(), 50); err != nil {
			t.Fatal(err)
		}
		c.until("segments to go", func() bool {
			return !slices.ContainsFunc(others, func(m *member) bool { return m.p.Group().FirstIndex() <= 20 })
		})
		if l.p.Group().LastIndex() <= n.p.Group().FirstIndex() {
			t.Fatalf("the old leader's log ends at %d, the other begins at %d", l.p.Group().LastIndex(), n.p.Group().FirstIndex())
		}
		before := l.p.Group().LastIndex()
		for _, m := range c.members {
			c.net.setCut(l.r, m.r, false)
		}
		c.converge()
		c.sameState()
		if l.p.integrity.identity.voteFloor == 0 || l.p.integrity.identity.voteFloor > before {
			t.Errorf("vote floor %d", l.p.integrity.identity.voteFloor)
		}
		if !l.p.Group().HasConfiguration() {
			t.Error("still without a vote")
		}
		if hw := l.p.HighWatermark(); hw != 65 {
			t.Errorf("high watermark %d", hw)
		}
		c.stop(l)
		c.start(l)
		c.converge()
		c.stopAll()
	})
}

// Rule 6: another leader may repair the log between the request to wipe and the wipe. The entries acknowledged
// meanwhile are kept.
func TestRule6WipeOfALogPutRightMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		last := l.p.Group().LastIndex()
		term, _ := l.p.Group().Term(last)
		before := l.p.group.running.Load()
		l.p.group.requestRestart(restartRequest{floor: last, term: term, why: "a snapshot that the log matches by now"})
		c.until("the restart", func() bool { return l.p.group.running.Load() != before })
		c.leader()
		if got := l.p.Group().LastIndex(); got < last || l.p.HighWatermark() != 5 {
			t.Errorf("the log ends at %d, had %d; high watermark %d", got, last, l.p.HighWatermark())
		}
		if got := c.append(l, batch(1, 1, 0, 5, "x")); got != 5 {
			t.Errorf("offset %d", got)
		}
		c.stopAll()
	})
}

// Rule 6: the next start finishes a wipe or an install that a crash has interrupted.
func TestRule6CrashDuringWipeAndInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes = 1000
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 30)
		ck, _, err := l.p.capture(l.p.applied.Load())
		if err != nil {
			t.Fatal(err)
		}
		c.stop(l)
		// An install whose log reset did not happen: a checkpoint beyond the end.
		far := *ck
		far.index, far.next = ck.index+100, ck.next+500
		body := far.encode()
		if err := writeCheckpoint(vfs.OS(), l.dir, far.index, installSuffix, body); err != nil {
			t.Fatal(err)
		}
		c.start(l)
		if l.p.Group().LastIndex() < far.index || l.p.HighWatermark() != far.next || l.p.Group().FirstIndex() != far.index+1 {
			t.Fatalf("after the install: %+v", l.p.Status())
		}
		c.leader()
		if got := c.append(l, batch(1, 1, 0, 30, "x")); got != far.next {
			t.Errorf("offset %d", got)
		}
		c.stop(l)
		// A wipe that stopped after writing its file.
		if err := os.WriteFile(filepath.Join(l.dir, wipeName), []byte{0, 0, 0, 0, 0, 0, 0, 9, 1, 2, 3, 4}, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.options(l)); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("a damaged mark: %v", err)
		}
		p := newPartition(c.options(l))
		p.integrity.identity, _, _ = readIdentity(vfs.OS(), l.dir)
		func() {
			defer func() { _ = recover() }() // there is no log to reset: the crash
			_ = p.integrity.startWipe(9)
		}()
		c.start(l)
		if l.p.Group().LastIndex() != 0 || l.p.Group().HasConfiguration() || l.p.integrity.identity.voteFloor != 9 {
			t.Errorf("after the wipe: %+v", l.p.Status())
		}
		if _, err := os.Stat(filepath.Join(l.dir, wipeName)); !os.IsNotExist(err) {
			t.Errorf("the mark is still there: %v", err)
		}
		c.stop(l)
		c.start(l) // an empty log beside votes is legitimate after a wipe
		c.stop(l)
	})
}

func TestProducersExpireByLoggedDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		var expiry atomic.Int64 // it is changed while the partition is open
		expiry.Store(int64(24 * time.Hour))
		c.mod = func(o *Options) {
			o.MaxProducers, o.ProducerExpiry = 20, func() time.Duration { return time.Duration(expiry.Load()) }
		}
		c.startAll()
		l := c.leader()
		count := func(m *member) int {
			m.p.mu.Lock()
			defer m.p.mu.Unlock()
			return len(m.p.producers.byID)
		}
		for id := range int64(35) {
			c.append(l, batch(1, id, 0, 0, "a"))
		}
		time.Sleep(retryWindow)
		c.until("the least recent to be forgotten", func() bool { return count(l) <= 20 })
		c.converge()
		c.sameState()
		if r := l.p.Append(batch(1, 34, 0, 1, "b"), -1, time.Second).Result(); r.Err != nil {
			t.Errorf("the most recent one: %v", r.Err)
		}
		if r := l.p.Append(batch(1, 0, 0, 1, "b"), -1, time.Second).Result(); !errors.Is(r.Err, ErrOutOfOrderSequence) {
			t.Errorf("a forgotten one: %v", r.Err)
		}
		if r := l.p.Append(batch(1, 0, 1, 0, "b"), -1, time.Second).Result(); r.Err != nil {
			t.Errorf("it begins anew: %v", r.Err)
		}
		time.Sleep(2 * time.Hour)
		if count(c.leader()) == 0 {
			t.Error("forgotten too soon")
		}
		expiry.Store(int64(time.Hour))
		c.until("all to expire", func() bool { return count(c.leader()) == 0 })
		c.converge()
		c.sameState()
		c.stopAll()
	})
}

// A producer writes while its expiry command waits to be logged. Its duplicates must still be detected.
func TestProducerThatWroteIsNotForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		for id := range int64(2) {
			c.append(l, batch(1, id, 0, 0, "a"))
		}
		decided := l.p.HighWatermark()
		at := c.append(l, batch(1, 1, 0, 1, "b"))
		_, err := l.p.propose(t.Context(), encodeExpire([]int64{0, 1}, decided))
		testkit.Must(t, err)
		if r := l.p.Append(batch(1, 1, 0, 1, "b"), -1, time.Second).Result(); r.Err != nil || r.BaseOffset != at {
			t.Errorf("repeated: offset %d, %v; it is at %d", r.BaseOffset, r.Err, at)
		}
		if r := l.p.Append(batch(1, 0, 0, 1, "b"), -1, time.Second).Result(); !errors.Is(r.Err, ErrOutOfOrderSequence) {
			t.Errorf("the one that was silent is known: %v", r.Err)
		}
		c.stopAll()
	})
}

// While there are few producers, none expires for being idle.
func TestQuietProducersStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.mod = func(o *Options) { o.MaxProducers = 200 }
		c.startAll()
		l := c.leader()
		for id := range int64(5) {
			c.append(l, batch(1, id, 0, 0, "a"))
		}
		time.Sleep(72 * time.Hour)
		for id, known := range []bool{3: true, 4: true} {
			if r := l.p.Append(batch(1, int64(id), 0, 1, "b"), -1, time.Second).Result(); (r.Err == nil) != known {
				t.Errorf("producer %d, after three days: %v", id, r.Err)
			}
		}
		c.stopAll()
	})
}

// A new leader has seen no appends yet. With too many producers it expires those idle for longest, not the one that is
// about to retry a batch that the old leader did not acknowledge.
func TestNewLeaderKeepsTheLatestProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.mod = func(o *Options) { o.MaxProducers = 20 }
		c.startAll()
		old := c.leader()
		for id := int64(19); id >= 0; id-- {
			c.append(old, batch(1, id, 0, 0, "a"))
		}
		c.converge()
		l := c.others(old)[0]
		c.elect(l)
		c.append(l, batch(1, 100, 0, 0, "a"))
		time.Sleep(retryWindow)
		c.until("some to be forgotten", func() bool {
			l.p.mu.Lock()
			defer l.p.mu.Unlock()
			return len(l.p.producers.byID) <= 20
		})
		if r := l.p.Append(batch(1, 0, 0, 0, "a"), -1, time.Second).Result(); r.Err != nil || r.BaseOffset != 19 {
			t.Errorf("the last batch before the change of the leader, repeated: %+v", r)
		}
		c.stopAll()
	})
}

func TestSequenceChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		try := func(epoch int16, seq int32, n int) AppendResult {
			return l.p.Append(batch(n, 9, epoch, seq, "v"), -1, time.Second).Result()
		}
		for i, x := range []struct {
			epoch  int16
			seq    int32
			n      int
			offset int64
			err    error
		}{
			{0, 1, 1, -1, ErrUnknownProducer}, // unknown, and an earlier batch may exist
			{0, 0, 2, 0, nil},
			{0, 2, 1, 2, nil},
			{0, 0, 2, 0, nil}, // again
			{0, 2, 1, 2, nil},
			{0, 4, 1, -1, ErrOutOfOrderSequence},
			{0, 2, 2, -1, ErrOutOfOrderSequence}, // half of it is known
			{0, 3, 1, 3, nil},
			{0, 4, 1, 4, nil},
			{0, 5, 1, 5, nil},
			{0, 6, 1, 6, nil},
			{0, 0, 2, -1, ErrDuplicateSequence}, // older than those remembered
			{1, 3, 1, -1, ErrOutOfOrderSequence},
			{1, 0, 1, 7, nil},
			{0, 7, 1, -1, ErrProducerFenced},
			{1, 1, 1, 8, nil},
		} {
			r := try(x.epoch, x.seq, x.n)
			if !errors.Is(r.Err, x.err) || (x.err == nil && (r.Err != nil || r.BaseOffset != x.offset)) {
				t.Errorf("%d %+v: %+v", i, x, r)
			}
		}
		c.stopAll()
	})
}

func TestSequenceWraps(t *testing.T) {
	p := newProducer()
	check := func(first, last int32) checkResult {
		return p.check(&proposal{producerEpoch: 3, seq: seqBatch{first: first, last: last}}, false)
	}
	for i := range int32(4) {
		p.apply(3, seqBatch{first: seqMask - 9 + i, last: seqMask - 9 + i})
	}
	p.apply(3, seqBatch{first: seqMask - 5, last: seqMask - 1})
	if v := check(seqMask, 1); v.err != nil || v.applied != nil {
		t.Fatalf("%+v", v)
	}
	p.apply(3, seqBatch{first: seqMask, last: 1})
	for _, x := range []struct {
		first, last int32
		err         error
	}{{2, 4, nil}, {3, 4, ErrOutOfOrderSequence}, {seqMask - 19, seqMask - 16, ErrDuplicateSequence}} {
		if v := check(x.first, x.last); !errors.Is(v.err, x.err) {
			t.Errorf("%+v: %v", x, v.err)
		}
	}
	if v := check(seqMask, 1); v.applied == nil {
		t.Error("the batch over the wrap is not known")
	}
}

// A duplicate of a batch in flight waits for that batch.
func TestDuplicateInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.net.delay = func() time.Duration { return 50 * time.Millisecond }
		c.startAll()
		l := c.leader()
		a := l.p.Append(batch(1, 5, 0, 0, "a"), -1, time.Minute)
		b := l.p.Append(batch(1, 5, 0, 0, "a"), -1, time.Minute)
		select {
		case <-b.Done():
			t.Fatalf("the duplicate was answered first: %+v", b.Result())
		default:
		}
		if x, y := a.Result(), b.Result(); x.Err != nil || y.Err != nil || x.BaseOffset != y.BaseOffset {
			t.Errorf("%+v, %+v", x, y)
		}
		if hw := l.p.HighWatermark(); hw != 1 {
			t.Errorf("high watermark %d", hw)
		}
		c.stopAll()
	})
}

func TestBackPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		c.append(l, batch(1, -1, 0, 0, "a"))
		for _, m := range c.members {
			c.net.setCut(l.r, m.r, true)
		}
		var under []*Pending
		for range maxInflight {
			under = append(under, l.p.Append(batch(1, -1, 0, 0, "b"), -1, time.Minute))
		}
		start := time.Now()
		if r := l.p.Append(batch(1, -1, 0, 0, "c"), -1, time.Second).Result(); !errors.Is(r.Err, ErrOverloaded) {
			t.Errorf("%+v", r)
		}
		if d := time.Since(start); d != time.Second {
			t.Errorf("it took %v", d)
		}
		for _, m := range c.members {
			c.net.setCut(l.r, m.r, false)
		}
		for i, w := range under {
			if r := w.Result(); r.Err != nil || r.BaseOffset != int64(i+1) {
				t.Fatalf("%d: %+v", i, r)
			}
		}
		c.stopAll()
	})
}

// A replica without the checkpoint below its first entry cannot send snapshots, but keeps running, because a majority
// may need it. If it leads and a snapshot is needed, it stops if the others are a majority, and otherwise transfers the
// leadership.
func TestFirstCheckpointIsLost(t *testing.T) {
	for name, replicas := range map[string]int{"leader": 3, "leader that is needed": 3, "at a start": 3, "scrub": 3, "single": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, replicas)
				c.topic.SegmentBytes = 1000
				c.startAll()
				l := c.leader()
				c.fill(l, 1, 0, 10)
				c.converge()
				away, start := c.members[0], int64(9)
				if away == l {
					away = c.members[replicas-1]
				}
				if name == "leader that is needed" {
					c.stop(away)
					c.fill(l, 1, 10, 20)
					start = 25
				}
				if _, err := l.p.DeleteRecords(t.Context(), start); err != nil {
					t.Fatal(err)
				}
				c.until("segments to go", func() bool {
					return !slices.ContainsFunc(c.members, func(m *member) bool { return m.p != nil && m.p.Group().FirstIndex() == 1 })
				})
				lose := func(m *member) {
					testkit.Must(t, os.Remove(checkpointPath(m.dir, m.p.Group().FirstIndex()-1, checkpointSuffix)))
				}
				switch name {
				case "leader":
					learner := &member{r: Replica{Node: 4, ID: 200}, dir: filepath.Join(t.TempDir(), "node-4", "topic-0"), votes: raft.NewInmemStore()}
					testkit.Must(t, l.p.Group().Raft().AddNonvoter(learner.r.ServerID(), raft.ServerAddress(learner.r.String()), 0, 0).Error()) // the leader stops when it must send a snapshot
					lose(l)
					c.members = append(c.members, learner)
					c.start(learner)
					c.until("the learner to be filled", func() bool { return learner.p.Group().FirstIndex() > 1 })
					if !errors.Is(l.p.Err(), errFirstCheckpoint) || !IsDamage(l.p.Err()) {
						t.Errorf("the leader: %v", l.p.Err())
					}
					l.dead = true
				case "leader that is needed":
					lose(l)
					c.net.mu.Lock()
					clear(c.net.match) // it lags
					c.net.match[[2]raft.ServerAddress{raft.ServerAddress(l.r.String()), raft.ServerAddress(c.other(l, away).r.String())}] = 1
					c.net.mu.Unlock()
					c.start(away)
					c.converge()
					if l.p.Err() != nil || c.leader() == l {
						t.Errorf("the leader did not give way: %v", l.p.Err())
					}
				case "at a start":
					behind := c.other(l, away)
					c.stop(behind)
					c.fill(l, 1, 10, 3)
					c.until("all to be on two", func() bool { return away.p.Group().Committed() == l.p.Group().Committed() })
					want := values(t, l.p)
					lose(away)
					c.stop(away)
					c.stop(l) // for good
					c.start(away)
					c.start(behind)
					if n := c.leader(); n != away || !away.p.Integrity().LacksFirstCheckpoint() || !slices.Equal(values(t, away.p), want) {
						t.Errorf("%s leads, with %d of %d records", n.r, len(values(t, n.p)), len(want))
					}
				case "scrub":
					lose(away)
					if away.p.Integrity().LacksFirstCheckpoint() {
						t.Error("it is not known yet")
					}
					if err := away.p.Integrity().Scrub(func(int) error { return nil }); err != nil || away.p.Err() != nil || !away.p.Integrity().LacksFirstCheckpoint() {
						t.Errorf("scrubbed: %v, %v", err, away.p.Err())
					}
					c.fill(l, 1, 10, 3)
					c.converge()
				case "single":
					lose(l)
					testkit.Must(t, l.p.Integrity().Scrub(func(int) error { return nil }))
					c.stop(l)
					c.start(l)
					c.fill(c.leader(), 1, 10, 3)
				}
				c.stopAll()
			})
		})
	}
}

// A leader without its first checkpoint retries a failed leadership transfer. Otherwise the replica that needs the
// snapshot would wait forever.
func TestFirstCheckpointIsLostAndNobodyLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		var behind atomic.Bool
		c.mod = func(o *Options) {
			lag := o.ReplicaLag
			o.ReplicaLag = func(r Replica) (time.Duration, uint64, bool) {
				_, match, ok := lag(r)
				if behind.Load() {
					match = 0
				}
				return time.Hour, match, ok // never in sync: no majority can do without this leader
			}
		}
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 3)
		c.converge()
		behind.Store(true)
		(&snapshotStore{p: l.p}).firstCheckpointLost(errBadCheckpoint)
		time.Sleep(2 * time.Minute)
		if l.p.Err() != nil || c.leader() != l {
			t.Fatalf("it gave way to a replica that lags: %v", l.p.Err())
		}
		behind.Store(false)
		(&snapshotStore{p: l.p}).firstCheckpointLost(errBadCheckpoint)
		c.until("another leader", func() bool { return c.leader() != l })
		if l.p.Err() != nil {
			t.Error(l.p.Err())
		}
		c.stopAll()
	})
}

// Under steady load there is always an uncommitted batch. The largest timestamp is the one at the time of the request.
func TestMaxTimeWhileProducersNeverPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		var slow atomic.Int64
		c.net.delay = func() time.Duration { return time.Duration(slow.Load()) }
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 1)
		c.converge()
		slow.Store(int64(20 * time.Millisecond))
		produce := func(ts int64) {
			b := record.Builder{}
			b.Add(ts, nil, []byte("x"))
			l.p.Append(b.Build(), -1, time.Minute)
			time.Sleep(time.Millisecond)
		}
		for ts := range int64(50) {
			produce(2000 + ts)
		}
		answer := make(chan int64, 1)
		go func() {
			_, ts, _, err := l.p.OffsetForMaxTime(t.Context())
			if err != nil {
				t.Error(err)
			}
			answer <- ts
		}()
		for ts := int64(2050); ; ts++ {
			select {
			case got := <-answer:
				if got < 2049 {
					t.Errorf("the largest timestamp was 2049 when this was asked for, got %d", got)
				}
				slow.Store(0)
				c.stopAll()
				return
			default:
			}
			if ts == 3000 {
				t.Fatal("no answer while records come")
			}
			produce(ts)
		}
	})
}

// A log that is being replaced or wiped does not count as having lost its first checkpoint.
func TestReplacedLogLacksNoCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic.SegmentBytes = 1000
		disks := c.disks()
		c.startAll()
		l := c.leader()
		away := c.members[0]
		if away == l {
			away = c.members[1]
		}
		c.fill(l, 1, 0, 10)
		c.converge()
		c.stop(away)
		c.fill(l, 1, 10, 30)
		if _, err := l.p.DeleteRecords(t.Context(), 35); err != nil {
			t.Fatal(err)
		}
		c.until("segments to go", func() bool { return l.p.Group().FirstIndex() > 20 })
		var installs, removals atomic.Int64
		c.start(away)
		disks[away].SetHook(func(op crashfs.Op, name string) error {
			switch {
			case op == crashfs.OpRename && strings.Contains(name, installSuffix):
				installs.Add(1)
			case op == crashfs.OpRemove && strings.Contains(name, checkpointSuffix):
				removals.Add(1)
			default:
				return nil
			}
			if away.p.Integrity().LacksFirstCheckpoint() {
				t.Errorf("%s %s: the first checkpoint is lost", op, name)
			}
			return nil
		})
		c.converge()
		away.p.group.running.Load().stop()
		synctest.Wait()
		testkit.Must(t, away.p.integrity.startWipe(away.p.Group().LastIndex()))
		testkit.Must(t, away.p.wipeState())
		testkit.Must(t, away.p.startRaft())
		c.converge()
		if installs.Load() == 0 || removals.Load() == 0 {
			t.Errorf("looked at %d renames and %d removals", installs.Load(), removals.Load())
		}
		c.stopAll()
	})
}

// other is the third of three.
func (c *testCluster) other(a, b *member) *member {
	return c.members[slices.IndexFunc(c.members, func(m *member) bool { return m != a && m != b })]
}
