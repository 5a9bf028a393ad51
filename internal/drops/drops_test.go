package drops

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestEveryReasonIsDescribed(t *testing.T) {
	taken := map[string]bool{"": true}
	for _, r := range Reasons() {
		if taken[r.String()] || r.Because() == "" {
			t.Errorf("reason %d has the name %q and the text %q, want a name of its own and a text", r, r, r.Because())
		}
		taken[r.String()] = true
	}
}

func TestLogReportsASeriesOncePerMinuteAndEveryDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		c, jobs := New(slog.New(slog.NewTextHandler(&out, nil))), Owner{Queue, "/", "jobs"}
		for range 5 {
			c.Add(jobs, Expired, 2)
			c.Add(jobs, QueueDeleted, 7)
		}
		time.Sleep(logPause)
		c.Add(jobs, Expired, 1)

		for line, want := range map[string]int{
			"reason=expired messages=2\n": 1, "reason=expired messages=9\n": 1, "reason=queue_deleted messages=7\n": 5,
		} {
			if got := strings.Count(out.String(), line); got != want {
				t.Errorf("the log has %q %d times, want %d:\n%s", line, got, want, &out)
			}
		}
	})
}

func TestManyRoutineDropsHideNoLoss(t *testing.T) {
	c, jobs := New(nil), Owner{Queue, "/", "jobs"}
	c.Add(jobs, DeliveryLimit, 3)
	for i := range 3 * maxEntries {
		c.Add(Owner{Queue, "/", fmt.Sprint(i)}, QueueDeleted, 1)
	}

	if kept := c.Of(jobs); len(kept) != 1 || kept[0].Messages != 3 {
		t.Errorf("after many deletions, jobs has the entries %v, want its 3 messages", kept)
	}
	if entries, total := len(c.List()), c.Total(QueueDeleted); entries > maxEntries || total != 3*maxEntries {
		t.Errorf("the counter has %d entries and the total %d, want at most %d and %d",
			entries, total, maxEntries, 3*maxEntries)
	}
}
