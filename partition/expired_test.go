package partition

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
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
