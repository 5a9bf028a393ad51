package partition

import (
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestCopyClosesSegmentWhoseRecordsTheSourceHasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, m := mirrorCluster(t, 1)
		c.mu.Lock()
		c.topic.CleanupDelete, c.topic.RetentionTime, c.topic.RetentionBytes = true, -1, -1
		c.mu.Unlock()
		c.copy(m, plainAt(0, 3))
		for _, step := range []struct{ start, active int64 }{{2, 0}, {3, 3}} {
			w := c.copier(m)
			w.MoveStart(t.Context(), step.start)
			testkit.Must(t, w.Wait(t.Context()))
			if due := m.p.retention.due(m.p.o.Config(), m.p.o.Now(), true); due.IsZero() != (step.active == 0) {
				t.Errorf("with the log start at %d, retention is due at %v", step.start, due)
			}
			_, err := m.p.Retain(t.Context())
			testkit.Must(t, err)
			segments := m.p.log.Segments()
			if got := segments[len(segments)-1].BaseOffset; got != step.active {
				t.Errorf("with the log start at %d, the active segment begins at %d", step.start, got)
			}
		}
	})
}
