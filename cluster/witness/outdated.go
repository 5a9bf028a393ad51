package witness

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file decides what becomes of a disk that is an older copy. Until then its broker only exchanges handshakes.

const (
	// maxTestimonies limits the brokers and disks that a witness keeps in memory.
	maxTestimonies = 10_000
	// testimonyLasts spans a few attempts of the transport to connect.
	testimonyLasts = 3 * time.Second
	// restoredFor lets the other outdated brokers reach the same conclusion as the first.
	restoredFor = time.Minute
)

// recent returns the testimonies of the brokers that are trying to connect.
func (w *Witness) recent() map[int32]testimony {
	w.mu.Lock()
	defer w.mu.Unlock()
	recent := maps.Clone(w.heard)
	maps.DeleteFunc(recent, func(_ int32, t testimony) bool { return time.Since(t.at) > testimonyLasts })
	return recent
}

// awaitVerdict returns true if the outdated disk continues as it is, and false if the broker stops.
func (w *Witness) awaitVerdict(ctx context.Context) bool {
	w.log.Error("The broker does not serve", "err", w.Objection())
	for began := time.Now(); retry.Sleep(ctx, w.timing.Duties) == nil; {
		h, heard := w.History(), w.recent()
		if !h.Outdated.Certain && restoredTogether(w.self, w.ctl.Members(), heard) {
			w.resume()
			return true
		}

		// A controller proves nothing at first, because it may depend on other copies that are about to be found out.
		if time.Since(began) < w.timing.MetadataLease+w.timing.Isolation {
			continue
		}
		for _, t := range heard {
			if t.Controller && !t.Outdated {
				h.Outdated.Rebuild = true
				h.Outdated.Generation = controller.Member{Incarnation: t.Member}.GenerationOn(w.incarnation)
				w.stop(h)
				return false
			}
		}
	}
	return false
}

// restoredTogether reports whether the whole cluster runs on copies of different ages: all brokers are present, none
// has been running since it saw a later state, and the voters with the newest copies are too few to elect a controller.
func restoredTogether(self int32, members []controller.MemberStatus, heard map[int32]testimony) bool {
	// The members of an old copy may no longer be the cluster's, so any sign of a cluster that works counts first.
	resumed, works := false, false
	for id, t := range heard {
		if !slices.ContainsFunc(members, func(m controller.MemberStatus) bool { return m.Node == id }) {
			return false
		}
		resumed = resumed || t.Restored
		works = works || t.Controller
	}
	if len(heard) == 0 || (works && !resumed) {
		return false
	}

	voters, outdated := 0, 0
	for _, m := range members {
		t, present := heard[m.Node]
		if m.Node != self && (!present || t.Certain) {
			return false
		}
		if !m.Voter {
			continue
		}
		voters++
		if m.Node == self || t.Outdated || t.Restored {
			outdated++
		}
	}
	return voters > 0 && 2*outdated >= voters
}

// resume trusts the disk again. Its next mark makes that durable.
func (w *Witness) resume() {
	w.log.Warn("The cluster was restored from copies of different ages, and continues from them. " +
		"Records that only the newest copies have may be lost")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history.StartOver(w.history.Outdated.Tick)
	w.restoredAt = time.Now()
	w.Replicated()
	close(w.trusted)
}

// Restart replaces the history of an outdated disk with the one that it has after its demotion.
func (w *Witness) Restart(h datadir.History) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history = h
	close(w.trusted)
}
