package partition

import (
	"testing"
	"testing/synctest"
	"time"
)

// retention.bytes=0 keeps nothing: the active segment is closed and deleted, however new its records are.
func TestRetentionOfNoBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.RetentionBytes, c.topic.RetentionTime = 0, -1
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		c.until("the records to go", func() bool {
			if _, err := l.p.Retain(t.Context()); err != nil {
				t.Fatal(err)
			}
			return l.p.LogStart() == 5 && l.p.Group().FirstIndex() > 6
		})
		segments := len(l.p.log.Segments())
		if _, err := l.p.Retain(t.Context()); err != nil || len(l.p.log.Segments()) != segments {
			t.Errorf("an empty segment was closed: %d, then %d (%v)", segments, len(l.p.log.Segments()), err)
		}
		c.stopAll()
	})
}

// Without a cleanup policy nothing is deleted by age or size, but DeleteRecords frees the space.
func TestNoCleanupPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.CleanupDelete, c.topic.RetentionBytes, c.topic.RetentionTime, c.topic.SegmentBytes = false, 0, time.Millisecond, 300
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 20)
		if _, err := l.p.Retain(t.Context()); err != nil || l.p.LogStart() != 0 {
			t.Fatalf("the log begins at %d (%v)", l.p.LogStart(), err)
		}
		first := l.p.Group().FirstIndex()
		if at, err := l.p.DeleteRecords(t.Context(), 15); err != nil || at != 15 {
			t.Fatal(at, err)
		}
		c.until("the segments to go", func() bool {
			_, err := l.p.Retain(t.Context())
			return err == nil && l.p.Group().FirstIndex() > first+5
		})
		c.stopAll()
	})
}
