package controller

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/votes"
)

// TestFlips: a bit of the controller's store, or of a snapshot, flips while the broker is stopped. What is then believed
// is what was written, or nothing: ErrDamaged. BALSA_FLIPS: how many of each, at places that differ from run to run;
// without it 30, always at the same ones. BALSA_SEED replays a run.
func TestFlips(t *testing.T) {
	flips, seed := 30, uint64(1)
	if n, err := strconv.Atoi(os.Getenv("BALSA_FLIPS")); err == nil {
		flips, seed = n, rand.Uint64()
	}
	if n, err := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64); err == nil {
		seed = n
	}
	t.Logf("BALSA_SEED=%d", seed)
	if testing.Short() {
		flips = min(flips, 10)
	}
	rnd := rand.New(rand.NewPCG(seed, 1))

	t.Run("raft.db", func(t *testing.T) {
		dir := t.TempDir()
		s := openTestStore(t, dir)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		must(s.SetUint64([]byte(keyTerm), 3))
		for i := range uint64(60) {
			l := &raft.Log{Index: i + 1, Term: 1 + i/30, Data: encodeEntry(meta.SetClusterID{ClusterID: fmt.Sprint("cluster ", i)})}
			if i%20 == 0 {
				l.Type, l.Data = raft.LogConfiguration, raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "1/1", Address: "1/1"}}})
			}
			must(s.StoreLog(l))
		}
		must(s.SetUint64([]byte(keyVoteTerm), 3))
		must(s.Set([]byte(keyVoteCand), []byte("2/8")))
		want := picture(t, s)
		must(s.close())
		path := filepath.Join(dir, "raft.db")
		healthy, err := os.ReadFile(path)
		must(err)
		used := len(bytes.TrimRight(healthy, "\x00"))
		damaged := 0
		for range flips {
			pos, bit := rnd.IntN(used), rnd.IntN(8)
			b := bytes.Clone(healthy)
			b[pos] ^= 1 << bit
			must(os.WriteFile(path, b, 0o600))
			s, err := openStore(dir, reserveBytes)
			if err != nil {
				if !errors.Is(err, votes.ErrDamaged) {
					t.Fatalf("flip at %d bit %d: %v", pos, bit, err)
				}
				damaged++
				continue
			}
			if got := picture(t, s); got != want {
				t.Fatalf("flip at %d bit %d: the store says\n%s\nit was\n%s", pos, bit, got, want)
			}
			must(s.close())
		}
		t.Logf("%d flips in %d bytes: %d found, the others change nothing", flips, used, damaged)
	})

	t.Run("snapshot", func(t *testing.T) {
		dir := t.TempDir()
		open := func() (*snapshots, error) {
			s, err := openSnapshots(dir, nil)
			if err == nil {
				s.first = func() error { return nil }
			}
			return s, err
		}
		s, err := open()
		if err != nil {
			t.Fatal(err)
		}
		_, trans := raft.NewInmemTransport("1/1")
		sink, err := s.Create(1, 5, 2, raft.Configuration{Servers: []raft.Server{{ID: "1/1", Address: "1/1"}}}, 1, trans)
		if err == nil {
			err = snapshot{meta.NewImage()}.Persist(sink)
		}
		if err != nil {
			t.Fatal(err)
		}
		for range flips {
			name := filepath.Join(dir, "snapshots", sink.ID(), []string{"meta.json", "state.bin", snapshotSum}[rnd.IntN(3)])
			healthy, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			b := bytes.Clone(healthy)
			pos, bit := rnd.IntN(len(b)), rnd.IntN(8)
			b[pos] ^= 1 << bit
			if err := os.WriteFile(name, b, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := open(); !errors.Is(err, votes.ErrDamaged) {
				t.Fatalf("%s, flip at %d bit %d: %v", name, pos, bit, err)
			}
			if err := os.WriteFile(name, healthy, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if s, err := open(); err != nil || s.newest().Index != 5 {
			t.Fatalf("the sound snapshot: %v", err)
		}
	})
}

// After a bit flip in a bucket's name, raft-boltdb would recreate the missing bucket and lose the whole log.
func TestFlipInBucketName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := openTestStore(t, dir)
	for i := range uint64(60) {
		if err := s.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: encodeEntry(meta.SetClusterID{ClusterID: "c"})}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.SetUint64([]byte(keyTerm), 1), s.close()); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "raft.db")
	healthy, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"conf", "logs"} {
		flipped := 0
		for at := 0; ; at++ { // also where bbolt's older pages have it
			next := bytes.Index(healthy[at:], []byte(name))
			if next < 0 {
				break
			}
			at += next
			for bit := range 8 * len(name) {
				b := bytes.Clone(healthy)
				b[at+bit/8] ^= 1 << (bit % 8)
				if err := os.WriteFile(path, b, 0o600); err != nil {
					t.Fatal(err)
				}
				s, err := openStore(dir, reserveBytes)
				if errors.Is(err, votes.ErrDamaged) {
					flipped++
					continue
				}
				if err != nil {
					t.Fatal(err)
				}
				if last, err := s.LastIndex(); err != nil || last != 60 {
					t.Errorf("a flip in %q at %d: the log ends at %d, %v", name, at, last, err)
				}
				if err := s.close(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if flipped != 8*len(name) {
			t.Errorf("%d flips of %q were found", flipped, name)
		}
	}
}

// picture is all that a store says.
func picture(t *testing.T, s *store) string {
	t.Helper()
	term, err := s.GetUint64([]byte(keyTerm))
	if err != nil {
		t.Fatal(err)
	}
	voteTerm, _ := s.GetUint64([]byte(keyVoteTerm))
	cand, _ := s.Get([]byte(keyVoteCand))
	first, _ := s.FirstIndex()
	last, _ := s.LastIndex()
	out := fmt.Sprintf("term %d, vote %d for %q, entries %d to %d\n", term, voteTerm, cand, first, last)
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			t.Fatal(err)
		}
		out += fmt.Sprintf("%d %d %d %x\n", l.Index, l.Term, l.Type, l.Data)
	}
	return out
}
