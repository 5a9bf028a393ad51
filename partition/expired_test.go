package partition

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// lines is what a logger wrote.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lines) with(text string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.b.String()) {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

// Each retention step logs what it deleted and why, because a backfill with old timestamps would look like data loss.
func TestRetentionIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var log lines
		c.mod = func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
		c.topic.RetentionTime = time.Hour
		c.startAll()
		l := c.leader()
		c.append(l, batch(3, -1, 0, 0, "x")) // the newest is 1002 ms after 1970
		for range 2 {
			if _, err := l.p.Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.until("the records to go", func() bool { return l.p.LogStart() == 3 })
		got := log.with("Retention deleted records")
		if len(got) != 1 {
			t.Fatalf("%q", got)
		}
		for _, want := range []string{"topic=topic", "partition=0", "from=0", "to=2", "rule=retention.ms", "newest_timestamp=1970-01-01T00:00:01Z"} {
			if !strings.Contains(got[0], want) {
				t.Errorf("%q lacks %q", got[0], want)
			}
		}
		c.stopAll()
	})
}

func TestDefaultRetentionKeepsABackfillForItsPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var expired atomic.Int64
		c.mod = func(o *Options) { o.OnExpired = func(offsets int64) { expired.Add(offsets) } }
		c.topic.RetentionTime = time.Minute
		c.topic.RetentionIsDefault = true
		c.startAll()
		defer c.stopAll()
		l := c.leader()
		retain := func() {
			for range 2 { // the first call closes the segment
				if _, err := l.p.Retain(t.Context()); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}

		// The segment is older than the retention when the records from 1970 arrive.
		time.Sleep(2 * time.Minute)
		c.append(l, batch(3, -1, 0, 0, "x"))
		time.Sleep(50 * time.Second)
		retain()
		if start := l.p.LogStart(); start != 0 {
			t.Fatalf("within the retention after a backfill, the log starts at %d, want 0", start)
		}

		time.Sleep(20 * time.Second)
		retain()
		c.until("the counted deletion", func() bool { return l.p.LogStart() == 3 && expired.Load() == 3 })
	})
}
