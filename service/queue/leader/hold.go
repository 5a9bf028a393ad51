package leader

import (
	"math"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file protects the messages of a restored queue while its clients are away. See config.RestoreHold.

// onHold reports whether a restore or a mirror keeps the leader from acting on the queue by itself.
func (l *Leadership) onHold() bool {
	t := l.s.Node.Image().TopicByID(l.key.Topic)
	return t.OnHold() || (t != nil && t.Mirrored()) || l.standby.Load()
}

// noticeProducers reports whether a queue on hold has stored a message since its restore, and records that time.
func (l *Leadership) noticeProducers(limits *options.Queue) (back bool) {
	t := &l.maintenance
	if limits.NoRepublish {
		return false
	}
	if t.producersBack.Load() > limits.Restored {
		return true
	}
	var start, end int64
	l.View(func(state *ledger.Ledger) { start, end = state.Start(), state.End() })
	if start == end || t.onlyRestored.Load() == end {
		return false
	}
	last, err := l.readBatch(end-1, end)
	switch {
	case err != nil: // the next maintenance tries again
		return false
	case last.MaxTimestamp() <= limits.Restored:
		t.onlyRestored.Store(end)
		return false
	}
	t.producersBack.Store(last.MaxTimestamp())
	return true
}

// ttlStart returns the time from which a message ages, or math.MaxInt64 if a hold protects it. Messages expire only at
// the head, so restored ones would block a retry queue for good. Where expiry dead-letters them, their TTL therefore
// starts again when the producers are back.
func (l *Leadership) ttlStart(m *stored, limits *options.Queue) int64 {
	if !limits.OnHold || m.time > limits.Restored {
		return m.time
	}
	if back := l.maintenance.producersBack.Load(); back > limits.Restored && limits.DeadLetters && !limits.NoRepublish {
		return back
	}
	return math.MaxInt64
}

// RestoredBacklog describes a partition that this broker leads. It counts all unsettled messages, or none if the oldest
// of them was stored after the time restored.
func (s *Leaders) RestoredBacklog(key meta.PartitionKey, restored int64) (messages int64, consumers int, leads bool) {
	r, leads := s.Report(key)
	if l := s.LeadershipOf(key); l != nil {
		var start, end int64
		l.View(func(state *ledger.Ledger) { start, end = state.Start(), state.End() })
		if start < end && l.oldest.at(l, start, end).UnixMilli() > restored {
			return 0, r.Consumers, leads
		}
	}
	return r.Ready + r.Held + r.Delayed + r.Behind + r.Dead, r.Consumers, leads
}

// followHolds makes the queues whose hold, mirror or pause may have changed parse their options again, and all queues
// after a change of the feature level. Only Maintain calls it.
func (s *Leaders) followHolds(img *meta.Image) {
	before := s.visits.image
	s.visits.image = img
	if before == img {
		return
	}
	if before != nil && before.Feature(meta.FeatureBalsa) != img.Feature(meta.FeatureBalsa) {
		s.Go(func() {
			for _, l := range s.all() {
				l.forgetOptions()
			}
		})
	}
	for _, change := range img.TopicChanges(before) {
		t := change.New
		if t == nil || !t.HasLedger() {
			continue
		}
		// A queue that is not loaded has no options to forget. Only a changed hold can make work due in it.
		old := change.Old
		changed := old.Hold() != t.Hold() ||
			(old != nil && (old.Mirrored() != t.Mirrored() || old.Paused() != t.Paused()))
		find := s.registered
		if changed {
			find = s.LeadershipOf
		}
		for i := range t.Partitions {
			l := find(meta.PartitionKey{Topic: t.ID, Partition: int32(i)})
			if l == nil {
				continue
			}
			// A queue may have been restored and resumed since the last call.
			limits := l.maintenance.limits.Load()
			outdated := limits != nil && (limits.OnHold != (t.OnHold() || t.Mirrored()) ||
				(limits.Ledger[ledger.Paused] != 0) != (t.Paused() || t.Mirrored()))
			if outdated || changed {
				s.Go(l.forgetOptions)
			}
		}
	}
}

// forgetOptions schedules a maintenance with newly parsed options. The time of x-expires starts again.
func (l *Leadership) forgetOptions() {
	t := &l.maintenance
	t.settingsMu.Lock()
	defer t.settingsMu.Unlock()
	l.markUsed()
	t.parsed.Store(nil)
	t.logged.Store(nil)
	l.markStale()
}
