package kafka

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/auth"
)

// fetchWatch remembers which of a connection's partitions are quiet: their last read found the client at the end of the
// log, and another read would give the same result. A fetch does not read a quiet partition.
//
// It watches only the local replicas of the connection's latest fetch, and is closed with the connection, so no
// registration outlives its client. Only the connection's writer uses it.
type fetchWatch struct {
	watcher *partition.Watcher
	parts   map[fetchKey]*watchedPart
	scope   fetchScope
	fetch   uint64 // the number of the current fetch
	found   int    // the number of parts that the current fetch has used

	// Buffers for the next fetch.
	requested []fetchPart
	results   []fetchResult
}

// fetchScope has everything that a read depends on, besides the partition and its fetchPart.
type fetchScope struct {
	image         *meta.Image
	rules         auth.Rules // zero if the client's ACLs are not checked
	rack          string     // empty unless the client may read from followers
	readCommitted bool
}

// watchedPart is a connection's state for one local replica.
type watchedPart struct {
	watch *partition.Watch
	fetch uint64 // the last fetch that used it
	quiet bool
	// The parameters and the result of the read that found the partition quiet. The key is always valid.
	asked                               fetchPart
	highWatermark, lastStable, logStart int64
}

// keepOnly stops the watch unless it is on the given replica, so that it retains no deleted or moved replica. The part
// must not be quiet. Both p and local may be nil.
func (p *watchedPart) keepOnly(local *partition.Partition) {
	if p != nil && p.watch.Partition() != local {
		p.watch.Stop()
	}
}

func newFetchWatch() *fetchWatch {
	return &fetchWatch{watcher: partition.NewWatcher(), parts: map[fetchKey]*watchedPart{}}
}

// begin starts a fetch, whose session may be nil. It reports whether the previous fetch of this connection was also the
// previous fetch of the session. Otherwise changes may have been missed, so all of the session's partitions become due.
func (w *fetchWatch) begin(s *fetchSession) (continued bool) {
	continued = s != nil && s.watch == w && s.fetch == w.fetch
	w.fetch++
	w.found = 0
	if s != nil {
		s.watch, s.fetch = w, w.fetch
		if !continued {
			s.setAllDue()
		}
	}
	return continued
}

// refresh ends the quiet state of all partitions that may have changed, and makes them due in the session, if any.
func (w *fetchWatch) refresh(scope fetchScope, s *fetchSession) {
	changed := func(p *watchedPart) {
		p.quiet = false
		if s != nil {
			s.setDue(s.parts[p.asked.fetchKey])
		}
	}
	w.watcher.Take(func(tag any) { changed(tag.(*watchedPart)) })
	if w.watcher.Expired() || scope != w.scope {
		w.scope = scope
		for _, p := range w.parts {
			changed(p)
		}
	}
}

// recall fills in the result of a quiet partition. It returns false if the partition must be read.
func (w *fetchWatch) recall(r *fetchResult) bool {
	if r.watched == nil {
		r.watched = w.parts[r.part.fetchKey]
	}
	p := r.watched
	if p == nil {
		return false
	}
	w.use(p)
	p.quiet = p.quiet && p.asked == *r.part
	if p.quiet {
		r.read.HighWatermark, r.read.LastStableOffset, r.read.LogStartOffset = p.highWatermark, p.lastStable, p.logStart
	}
	return p.quiet
}

func (w *fetchWatch) use(p *watchedPart) {
	if p.fetch != w.fetch {
		p.fetch = w.fetch
		w.found++
	}
}

// add watches a replica. Call it after recall and before the read, so that no change is missed.
func (w *fetchWatch) add(r *fetchResult, local *partition.Partition) {
	switch {
	case r.watched == nil:
		r.watched = &watchedPart{asked: *r.part}
		w.parts[r.part.fetchKey] = r.watched
		w.use(r.watched)
	case r.watched.watch.Partition() == local:
		return
	default: // the replica was replaced
		r.watched.watch.Stop()
	}
	r.watched.watch = w.watcher.Watch(local, r.watched)
}

// remember makes a partition quiet if its leader has just found nothing to read and nothing to report.
func (w *fetchWatch) remember(r *fetchResult) {
	end := r.read.HighWatermark
	if w.scope.readCommitted {
		end = r.read.LastStableOffset
	}
	if r.code != 0 || r.read.Diverging || r.part.offset < end || r.part.offset > r.read.HighWatermark {
		return
	}
	p := r.watched
	p.quiet, p.asked = p.watch.Steady(), *r.part
	p.highWatermark, p.lastStable, p.logStart = r.read.HighWatermark, r.read.LastStableOffset, r.read.LogStartOffset
}

// forget stops watching a partition.
func (w *fetchWatch) forget(key fetchKey) {
	if p := w.parts[key]; p != nil {
		p.watch.Stop()
		delete(w.parts, key)
	}
}

// forgetUnused stops watching the partitions that the current fetch has not used.
func (w *fetchWatch) forgetUnused() {
	if w.found == len(w.parts) {
		return
	}
	for key, p := range w.parts {
		if p.fetch != w.fetch {
			w.forget(key)
		}
	}
}

// keep retains the buffers of a fetch, unless they are much larger than the watched partitions need.
func (w *fetchWatch) keep(requested []fetchPart, results []fetchResult) {
	w.requested, w.results = nil, nil
	if max(cap(requested), cap(results)) <= 4*len(w.parts) {
		clear(requested)
		clear(results)
		w.requested, w.results = requested[:0], results[:0]
	}
}

// close stops all watches. It drops all memory too, because a session may still refer to w.
func (w *fetchWatch) close() {
	for _, p := range w.parts {
		p.watch.Stop()
	}
	*w = fetchWatch{}
}
