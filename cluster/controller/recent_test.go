package controller

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// The log answers the same with its newest entries in memory as from the file, whatever was stored and cut, and nothing
// of it lies in the caller's buffers.
func TestRecentEntriesAreThoseOfTheLog(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp(memory(), "balsa-recent-") //nolint:usetesting // memory is faster than a disk
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		s, err := openStore(dir, reserveBytes)
		if err != nil {
			t.Fatal(err)
		}
		defer s.close()
		s.first = func() error { return nil }
		want := map[uint64][]byte{}
		first, last := uint64(1), uint64(0)
		buf := make([]byte, 2*recentBytes)
		t.Repeat(map[string]func(*rapid.T){
			"store": func(t *rapid.T) {
				var logs []*raft.Log
				for range rapid.IntRange(1, 2*recentEntries/3).Draw(t, "entries") {
					last++
					size := rapid.SampledFrom([]int{0, 3, 100}).Draw(t, "size")
					if rapid.IntRange(0, 50).Draw(t, "large") == 0 {
						size = recentBytes + 1
					}
					data := bytes.Repeat([]byte{byte(last)}, size)
					want[last] = data
					logs = append(logs, &raft.Log{Index: last, Term: last / 7, Type: raft.LogCommand, Data: data})
				}
				// What follows is received, and written over: raft's entries lie in the transport's buffers.
				at := 0
				for _, l := range logs {
					if at+len(l.Data) < len(buf) {
						l.Data = buf[at : at+copy(buf[at:], l.Data)]
						at += len(l.Data)
					}
				}
				if err := s.StoreLogs(logs); err != nil {
					t.Fatal(err)
				}
				clear(buf)
			},
			"cut the tail": func(t *rapid.T) {
				if last < first {
					t.Skip("empty")
				}
				from := rapid.Uint64Range(first, last).Draw(t, "from")
				if err := s.DeleteRange(from, last); err != nil {
					t.Fatal(err)
				}
				last = from - 1
			},
			"cut the head": func(t *rapid.T) {
				if last <= first {
					t.Skip("short")
				}
				to := rapid.Uint64Range(first, last-1).Draw(t, "to")
				if err := s.DeleteRange(first, to); err != nil {
					t.Fatal(err)
				}
				first = to + 1
			},
			"": func(t *rapid.T) {
				for i := max(first, 3) - 2; i < last+3; i++ {
					var l raft.Log
					err := s.GetLog(i, &l)
					term, known := s.termAt(i)
					if i < first || i > last {
						if !errors.Is(err, raft.ErrLogNotFound) || known {
							t.Fatalf("entry %d of %d..%d: %v, term %d", i, first, last, err, term)
						}
						continue
					}
					if err != nil || l.Index != i || l.Term != i/7 || !known || term != i/7 || !bytes.Equal(l.Data, want[i]) || l.Extensions != nil {
						t.Fatalf("entry %d of %d..%d: %v %v, term %d %v", i, first, last, l, err, term, known)
					}
				}
			},
		})
	})
}

// memory returns a directory on an in-memory file system, or "" (the default) if there is none.
func memory() string {
	if _, err := os.Stat("/dev/shm"); err != nil {
		return ""
	}
	return "/dev/shm"
}
