package witness

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/work"
)

// This file stores and exchanges marks. A disk gets a mark after it has replicated entries, and at a clean stop. A copy
// therefore lacks a mark soon after it lacks an entry, and an idle broker writes nothing.

// quickSaves is how often the history is stored without a pause after a quiet time. That suffices for the broker's own
// mark and for those that its peers show for the same entries.
const quickSaves = 4

// markState is the part of a witness that decides when the history is stored.
type markState struct {
	run     uint64
	wake    chan struct{}          // signalled when due or sighted is set
	urgent  chan struct{}          // signalled for the first mark of a run, which must not wait for the rate limit
	due     atomic.Bool            // the disk has changed since its last mark
	sighted atomic.Bool            // a mark of another disk is not stored yet
	shown   atomic.Pointer[[]byte] // the payload with the last mark that this process has stored, or nil
	saving  iolock.Mutex           // serializes the writes of the file
}

// Replicated implements transport.Witness.
func (w *Witness) Replicated() {
	if !w.marks.due.Load() {
		w.marks.due.Store(true)
		work.Signal(w.marks.wake)
	}
}

// Receive handles wire.KindMark.
func (w *Witness) Receive(from int32, payload []byte) ([]byte, error) {
	var s datadir.Sighting
	if err := json.Unmarshal(payload, &s); err != nil || s.Node != from {
		return nil, wire.ErrMalformed
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.live) < maxTestimonies {
		w.live[s.Disk] = true
	}
	knowsRun := slices.ContainsFunc(w.history.Seen, func(old datadir.Sighting) bool { return old.Run == s.Run })
	if !w.history.Sight(s) {
		return nil, nil
	}
	w.marks.sighted.Store(true)
	work.Signal(w.marks.wake)

	// Every copy of the stopped disk lacks the first mark of a run. It arrives while the peer still joins the cluster.
	if !knowsRun {
		work.Signal(w.marks.urgent)
	}
	return nil, nil
}

// markLoop stores the history whenever it has changed, at a limited rate.
func (w *Witness) markLoop(ctx context.Context) {
	saves := rate.NewLimiter(rate.Every(w.timing.Mark), quickSaves)
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.marks.wake:
		}

		turn := saves.Reserve()
		select {
		case <-ctx.Done():
			return
		case <-time.After(turn.Delay()):
		case <-w.marks.urgent:
			turn.Cancel()
		}
		w.saveMarks()
	}
}

// saveMarks stores the new sightings, and a new mark if one is due. It then shows that mark to the other brokers.
func (w *Witness) saveMarks() {
	m := &w.marks
	m.saving.Lock()
	defer m.saving.Unlock()
	due, sighted := m.due.Swap(false), m.sighted.Swap(false)

	// A history with an objection is stored by stop. Without witnesses, as among older brokers, a mark is of no use.
	w.mu.Lock()
	audience := slices.Collect(maps.Keys(w.heard))
	needed := (due || sighted) && len(audience) > 0 && w.objection(w.history) == nil
	if needed && due {
		w.history.Advance(m.run)
	}
	h := w.history
	w.mu.Unlock()
	if !needed {
		return
	}

	if err := h.Save(w.opt.FS, w.opt.DataDir); err != nil {
		w.log.Debug("Storing the history of this disk", "err", err) // a full or failing disk has its own message
		m.sighted.Store(true)
		w.Replicated()
		return
	}
	if due {
		payload, _ := json.Marshal(h.Show(w.self, w.incarnation)) // it always encodes
		m.shown.Store(&payload)
		for _, id := range audience {
			w.ShowMark(id)
		}
	}
}

// ShowMark sends the last mark of this process to a broker, if that is a connected witness. It does not block.
func (w *Witness) ShowMark(peer int32) {
	w.mu.Lock()
	defer w.mu.Unlock() // keeps an older mark from overtaking a newer one
	_, testifies := w.heard[peer]
	if payload := w.marks.shown.Load(); payload != nil && testifies && w.mux.Connected(peer) {
		w.mux.Notify(peer, wire.KindMark, *payload)
	}
}

// MarkStop shows a last mark before a clean stop, which every copy from the time of this run lacks. It does not wait
// long for a disk that hangs.
func (w *Witness) MarkStop() {
	if w.marks.shown.Load() != nil {
		w.marks.due.Store(true)
	}
	ctx, stored := context.WithTimeout(w.ctx, w.timing.Mark)
	w.tasks.Go(func() {
		defer stored()
		w.saveMarks()
	})
	<-ctx.Done()
}
