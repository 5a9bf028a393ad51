package controller

import (
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// An ID that follows from another shows from which, and from where in its log; no other does.
func TestSuccessorID(t *testing.T) {
	old := NewClusterID()
	follows := func(id, old string) bool {
		_, _, ok := RecoveredFrom(id, old)
		return ok
	}
	for i := range 200 {
		wantTerm, wantIndex := uint64(i), uint64(i)<<20
		id, err := SuccessorID(old, wantTerm, wantIndex)
		if term, index, ok := RecoveredFrom(id, old); err != nil || len(id) != len(old) || id[0] == '-' || !ok || term != wantTerm || index != wantIndex {
			t.Fatalf("%q from %q: entry %d of term %d, want %d of %d: %v", id, old, index, term, wantIndex, wantTerm, err)
		}
		other, err := SuccessorID(old, wantTerm, wantIndex)
		if err != nil || other == id || follows(id, other) || follows(other, id) || follows(old, id) || follows(id, "") || follows(id, NewClusterID()) {
			t.Fatalf("%q, %q: %v", id, other, err)
		}
		typo := []byte(id)
		typo[i%len(old)] ^= 1 // of letters and digits: another letter or digit, or no base64
		if follows(string(typo), old) {
			t.Fatalf("%q for %q", typo, id)
		}
	}
	id, err := SuccessorID(old, 1<<24, 1<<40)
	if term, index, ok := RecoveredFrom(id, old); err != nil || !ok || term != math.MaxUint64 || index != math.MaxUint64 {
		t.Errorf("more than fits: entry %d of term %d, %v", index, term, err)
	}
}

// One member of three applies the tail of its log, committed or not, and continues alone, with and without snapshots. A
// member that joins later gets the same image.
func TestGoOn(t *testing.T) {
	t.Parallel()
	for name, timing := range map[string]Timing{
		"log":      fast,
		"snapshot": {Heartbeat: fast.Heartbeat, Commit: fast.Commit, SnapshotInterval: 1e7, SnapshotThreshold: 4, TrailingLogs: 2},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			bs := startThreeTimed(t, timing, nil)
			for _, b := range bs {
				b.register()
			}
			for _, topic := range []meta.CreateTopic{topic("a", 1), topic("b", 2), topic("c", 3)} {
				bs[0].propose(topic)
			}
			next := bs[0].propose(meta.AllocateProducerIDs{Node: 1}).(meta.ProducerIDs).First
			if err := bs[2].WaitVersion(testContext(t), bs[0].Image().Version); err != nil {
				t.Fatal(err)
			}
			was := bs[2].Image()
			for _, b := range bs {
				b.kill()
			}
			// An uncommitted entry.
			s, err := openStore(controllerDir(bs[2].dir), reserveBytes)
			if err != nil {
				t.Fatal(err)
			}
			last, term := max(s.lastIndex.Load(), bs[2].snapshots.newest().Index), s.term // behind a snapshot that was received the log is empty
			s.first = func() error { return nil }
			tail := topic("tail", 3)
			if err := errors.Join(s.StoreLog(&raft.Log{Index: last + 1, Term: term, Type: raft.LogCommand, Data: encodeEntry(tail)}), s.close()); err != nil {
				t.Fatal(err)
			}
			left, err := ReadSurvivor(controllerDir(bs[2].dir), slog.New(slog.DiscardHandler))
			if err != nil || left.LastIndex != last+1 || left.LastTerm != term || len(left.Members) != 3 || left.Image.Topic("tail") == nil || left.Image.TopicCount() != 4 {
				t.Fatalf("%+v %v", left, err)
			}
			dir := t.TempDir()
			alone := MemberOf(3, bs[2].self.Incarnation, 1)
			if err := errors.Join(WriteRecovered(controllerDir(dir), alone, left, "next", slog.New(slog.DiscardHandler)), MarkMember(controllerDir(dir), alone)); err != nil {
				t.Fatal(err)
			}
			n := newNet(t)
			b := n.start(alone, dir, fast, nil)
			testkit.Until(t, "it leads alone", b.IsLeader)
			img := b.Image()
			if img.ClusterID != "next" || img.Version != last+2 || img.TopicCount() != 4 || len(img.Brokers) != 3 || b.Raft().Term <= term+termMargin-1 {
				t.Errorf("%+v", img)
			}
			if img.NextReplicaID < was.NextReplicaID+1<<32 || img.NextReplicaID >= 1<<51 {
				t.Errorf("the next replica id is %d, was %d", img.NextReplicaID, was.NextReplicaID)
			}
			ids := b.propose(meta.AllocateProducerIDs{Node: 3}).(meta.ProducerIDs)
			if ids.First < next+1<<32 || ids.First%meta.ProducerIDBlock != 0 {
				t.Errorf("producer ids from %d, given before were those from %d", ids.First, next)
			}
			fresh := n.start(Member{Node: 1, Incarnation: 77}, t.TempDir(), fast, nil)
			if err := b.AddNonvoter(testContext(t), fresh.self); err != nil {
				t.Fatal(err)
			}
			b.propose(topic("later", 3))
			if err := fresh.WaitVersion(testContext(t), b.Image().Version); err != nil {
				t.Fatal(err)
			}
			same(t, fresh, b)
		})
	}
	if _, err := ReadSurvivor(filepath.Join(t.TempDir(), "controller"), slog.New(slog.DiscardHandler)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no folder: %v", err)
	}
}
