package transport

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// gate is a Throttle that gives so many bytes as the test lets it.
type gate struct {
	step int

	mu    sync.Mutex
	left  int
	given int
	asked int
	err   error
}

func (g *gate) Step() int { return g.step }

func (g *gate) Take(_ context.Context, n int) (time.Duration, bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked++
	if g.err != nil {
		return 0, false, g.err
	}
	if n > g.step || n > g.left {
		return 5 * time.Millisecond, false, nil
	}
	g.left -= n
	g.given += n
	return 0, true, nil
}

func (g *gate) open(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left += n
}

func (g *gate) state() (given, asked int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.given, g.asked
}

func (g *gate) fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.err = err
}

// Entries go in steps, as the throttle lets them, and waiting for it is not being late; heartbeats do not wait.
func TestThrottledAppend(t *testing.T) { synctest.Test(t, testThrottledAppend) }

func testThrottledAppend(t *testing.T) {
	it := inboxOn(t, newPipes(t), func(o *Options) { o.AppendTimeout = 300 * time.Millisecond })
	g := &gate{step: 10_000}
	var copying Copying
	it.leader.SetThrottle(func(c Copying) Throttle { copying = c; return g })
	var data []string
	for range 30 {
		data = append(data, strings.Repeat("x", 3000))
	}
	data = append(data, strings.Repeat("y", 35_000)) // more than a step
	it.leaderLog.mu.Lock()
	for i := range 50 {
		it.leaderLog.logs = append(it.leaderLog.logs, raft.Log{Index: uint64(i + 1), Term: 4})
	}
	it.leaderLog.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		resp, err := it.append(1, 1, 4, 0, data...)
		if err == nil && !resp.Success {
			err = errors.New("refused")
		}
		done <- err
	}()
	testkit.Until(t, "it asks", func() bool { _, asked := g.state(); return asked > 0 })
	beat := &raft.AppendEntriesResponse{}
	testkit.Must(t, it.leader.AppendEntries("", it.to, &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 4}, beat))
	time.Sleep(time.Second) // three times the timeout of a request
	count := func() (n, parts, largest int) {
		it.mu.Lock()
		defer it.mu.Unlock()
		for _, s := range it.seen {
			if q, ok := s.(*raft.AppendEntriesRequest); ok && len(q.Entries) > 0 {
				n, parts = n+len(q.Entries), parts+1
				size := 0
				for _, e := range q.Entries {
					size += len(e.Data)
				}
				if len(q.Entries) > 1 {
					largest = max(largest, size)
				}
			}
		}
		return n, parts, largest
	}
	if n, _, _ := count(); n > 0 {
		t.Fatalf("%d entries went without leave", n)
	}
	g.open(40_000)
	testkit.Until(t, "a part of it goes", func() bool { n, _, _ := count(); return n >= 9 })
	time.Sleep(500 * time.Millisecond)
	n, _, _ := count()
	if n > 13 {
		t.Fatalf("%d entries went with leave for 40,000 bytes", n)
	}
	if match, _, ok := it.leader.Progress(2); !ok || match != 1+uint64(n) {
		t.Fatalf("%d entries are held, progress tells %d, %v", n, match, ok)
	}
	g.open(200_000)
	testkit.Must(t, <-done)
	var parts, largest int
	if n, parts, largest = count(); n != len(data) || parts < 10 || largest > g.step {
		t.Fatalf("%d entries in %d parts, the largest of several entries %d bytes", n, parts, largest)
	}
	if given, _ := g.state(); given < 125_000 || given > 125_000+3*g.step {
		t.Fatalf("%d bytes were given for 125,000 and their headers", given)
	}
	if copying != (Copying{Node: 2, Replica: 2, Term: 4, Next: 2, Lacks: 49}) {
		t.Fatalf("%+v", copying)
	}
	// An AppendEntries without entries never asks.
	_, before := g.state()
	if _, err := it.append(1, 1, 4, 0); err != nil {
		t.Fatal(err)
	}
	if _, asked := g.state(); asked != before {
		t.Fatal("an empty AppendEntries asked")
	}
}

// A throttle that aborts in the middle of a request ends it on both sides. The next request is intact.
func TestThrottledAppendEnds(t *testing.T) {
	it := newInboxTest(t, nil)
	g := &gate{step: 4096, left: 9000}
	it.leader.SetThrottle(func(Copying) Throttle { return g })
	data := make([]string, 10)
	for i := range data {
		data[i] = strings.Repeat("x", 3000)
	}
	done := make(chan error, 1)
	go func() {
		_, err := it.append(1, 1, 4, 0, data...)
		done <- err
	}()
	testkit.Until(t, "the leave is used up", func() bool { given, asked := g.state(); return given > 3000 && asked > 10 })
	gone := errors.New("deposed")
	g.fail(gone)
	if err := <-done; !errors.Is(err, gone) {
		t.Fatal(err)
	}
	g.fail(nil)
	g.open(1 << 20)
	resp, err := it.append(1, 1, 4, 0, data...)
	if err != nil || !resp.Success || resp.LastLog != 11 {
		t.Fatalf("%+v, %v", resp, err)
	}
	// Close ends a wait.
	g.mu.Lock()
	g.left = 0
	g.mu.Unlock()
	go func() {
		_, err := it.append(11, 4, 4, 0, data...)
		done <- err
	}()
	_, before := g.state()
	testkit.Until(t, "it waits", func() bool { _, asked := g.state(); return asked > before+2 })
	testkit.Must(t, it.leader.Close())
	if err := <-done; err == nil {
		t.Fatal("sent without leave")
	}
}

// A snapshot is paced too; while it waits, a byte now and then keeps its connection.
func TestThrottledSnapshot(t *testing.T) { synctest.Test(t, testThrottledSnapshot) }

func testThrottledSnapshot(t *testing.T) {
	it := inboxOn(t, newPipes(t), func(o *Options) { o.AppendTimeout = 300 * time.Millisecond })
	g := &gate{step: 1000}
	it.leader.SetThrottle(func(Copying) Throttle { return g })
	body := strings.Repeat("s", 20_000)
	conf := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "1/1", Address: "1/1"}}})
	done := make(chan error, 1)
	go func() {
		var resp raft.InstallSnapshotResponse
		done <- it.leader.InstallSnapshot("", it.to, &raft.InstallSnapshotRequest{
			RPCHeader: header3(), SnapshotVersion: 1, Term: 4, LastLogIndex: 9, LastLogTerm: 3, Size: int64(len(body)), Configuration: conf, ConfigurationIndex: 3,
		}, &resp, io.NopCloser(strings.NewReader(body)))
	}()
	testkit.Until(t, "it asks", func() bool { _, asked := g.state(); return asked > 0 })
	select {
	case err := <-done:
		t.Fatalf("it did not wait: %v", err)
	case <-time.After(time.Second): // more than three times what a reader waits for a byte
	}
	g.open(len(body))
	testkit.Must(t, <-done)
	if given, _ := g.state(); given < len(body)-100 || given > len(body) {
		t.Fatalf("%d bytes were given for %d", given, len(body))
	}
}
