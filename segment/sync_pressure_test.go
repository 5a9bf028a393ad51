package segment

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMediumAppendsUseTheJournalOnlyIfThatSavesManySyncs(t *testing.T) {
	const appends = 4000
	for name, c := range map[string]struct {
		size, perSecond int
		sync            time.Duration
		crowded         bool
		wantPercent     int
	}{
		"small":                  {smallAppend, 100, 0, false, 100},
		"a fast disk":            {mediumAppend, 10 * mediumRate, 2 * time.Millisecond, false, 0},
		"a light load":           {mediumAppend, mediumRate, 2 * time.Millisecond, true, 100},
		"a heavy load":           {mediumAppend, 10 * mediumRate, 2 * time.Millisecond, true, 5},
		"a slow disk, few syncs": {mediumAppend, mediumRate / 2, 20 * time.Millisecond, false, 0},
		"a saturated disk":       {mediumAppend, 4 * mediumRate, 20 * time.Millisecond, false, 73},
		"large":                  {mediumAppend + 1, 4 * mediumRate, 2 * time.Millisecond, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, journaled := newSyncPressure(), 0
			for range appends {
				if p.prefersJournal(c.size, c.crowded) {
					journaled++
				} else {
					p.observe(c.sync)
				}
				time.Sleep(time.Second / time.Duration(c.perSecond))
			}
			if got := 100 * journaled / appends; got < c.wantPercent || got > c.wantPercent+2 {
				t.Errorf("%s: %d %% of the appends were journaled, want %d", name, got, c.wantPercent)
			}
		})
	}
}

func TestMediumAppendsLeaveTheJournalWhenTheDiskRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSyncPressure()
		p.observe(time.Second)
		for range 200 {
			p.observe(time.Millisecond)
		}
		for range 2 * mediumBurst {
			if p.prefersJournal(mediumAppend, false) {
				t.Fatal("an append was journaled although the syncs are quick")
			}
		}
	})
}
