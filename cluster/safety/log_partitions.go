package safety

import (
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/boolean"
)

// partitionHealth is what one scan sees of a partition.
type partitionHealth struct {
	key             meta.PartitionKey
	topic           string
	leader          int32 // -1 if there is none
	noMajority      bool  // too few replicas are up to elect a leader
	underReplicated bool
}

// partitionLog turns successive scans of all partitions into a few summary lines. It is used by one goroutine.
type partitionLog struct {
	log *slog.Logger
	// A partition that can elect a leader may lack one for this long before it is logged. firstGrace applies until its
	// first leader is seen.
	grace, firstGrace time.Duration

	scans      uint32
	known      map[meta.PartitionKey]loggedPartition
	leaderless map[meta.PartitionKey]time.Time // when each partition was first seen without a leader
	offline    int                             // the partitions that are logged as offline
	degraded   int                             // the highest count that is logged for the current under-replication
	undecided  bool                            // another scan may log something even if nothing changes
}

type loggedPartition struct {
	scan                     uint32 // the last scan that saw the partition
	leader                   int32  // the last known leader, or -1
	offline, underReplicated bool
}

// scanSummary collects the changes that one scan finds.
type scanSummary struct {
	lost, regained, moved, underReplicated partitionSample
	offline, unhealthy                     int
	longest                                time.Duration // the longest outage that has ended
}

// partitionSample counts partitions, and names the first few.
type partitionSample struct {
	count int
	names []string
}

const sampleSize = 10

func (s *partitionSample) add(h partitionHealth) {
	s.count++
	if len(s.names) < sampleSize {
		s.names = append(s.names, fmt.Sprintf("%s:%d", h.topic, h.key.Partition))
	}
}

func (s *partitionSample) fields(more ...any) []any {
	names := strings.Join(s.names, ",")
	if s.count > len(s.names) {
		names += ",..."
	}
	return append([]any{"count", s.count, "partitions", names}, more...)
}

func newPartitionLog(log *slog.Logger, grace, firstGrace time.Duration) *partitionLog {
	return &partitionLog{
		log: log, grace: grace, firstGrace: firstGrace,
		known: map[meta.PartitionKey]loggedPartition{}, leaderless: map[meta.PartitionKey]time.Time{},
	}
}

// scan logs what has changed since the last scan.
func (l *partitionLog) scan(now time.Time, all iter.Seq[partitionHealth]) {
	l.scans++
	l.undecided = false
	var s scanSummary
	seen := 0
	for h := range all {
		seen++
		l.observe(now, h, &s)
	}
	if seen < len(l.known) {
		maps.DeleteFunc(l.known, func(_ meta.PartitionKey, p loggedPartition) bool { return p.scan != l.scans })
		maps.DeleteFunc(l.leaderless, func(k meta.PartitionKey, _ time.Time) bool { return l.known[k].scan != l.scans })
	}
	l.write(&s)
}

func (l *partitionLog) observe(now time.Time, h partitionHealth, s *scanSummary) {
	was, ok := l.known[h.key]
	if !ok {
		was.leader = -1
	}
	next := loggedPartition{scan: l.scans, leader: h.leader, underReplicated: h.underReplicated && h.leader >= 0}
	switch {
	case h.leader < 0:
		next.leader, next.offline = was.leader, was.offline || l.overdue(now, h, was.leader >= 0)
		l.undecided = l.undecided || !next.offline
	case was.offline:
		s.regained.add(h)
		s.longest = max(s.longest, now.Sub(l.leaderless[h.key]))
	case was.leader >= 0 && was.leader != h.leader:
		s.moved.add(h)
	}
	if h.leader >= 0 {
		delete(l.leaderless, h.key)
	}
	if next.offline && !was.offline {
		s.lost.add(h)
	}
	// Followers need a moment after each election, so under-replication must last for two scans.
	if next.underReplicated && was.underReplicated {
		s.underReplicated.add(h)
	} else if next.underReplicated {
		l.undecided = true
	}
	s.offline += int(boolean.Number[int64](next.offline))
	s.unhealthy += int(boolean.Number[int64](h.leader < 0 || h.underReplicated))
	l.known[h.key] = next
}

// overdue records that a partition has no leader, and reports whether that is more than an election in progress.
func (l *partitionLog) overdue(now time.Time, h partitionHealth, hadLeader bool) bool {
	if _, ok := l.leaderless[h.key]; !ok {
		l.leaderless[h.key] = now
	}
	without := now.Sub(l.leaderless[h.key])
	if hadLeader {
		return h.noMajority || without >= l.grace
	}
	return without >= l.firstGrace
}

func (l *partitionLog) write(s *scanSummary) {
	if s.lost.count > 0 {
		l.log.Warn("Partitions are offline: they have no leader", s.lost.fields("total_offline", s.offline)...)
	}
	if s.regained.count > 0 {
		l.log.Info("Partitions have a leader again",
			s.regained.fields("total_offline", s.offline, "longest_outage", s.longest.Round(time.Second).String())...)
	}
	if deleted := l.offline + s.lost.count - s.regained.count - s.offline; deleted > 0 {
		l.log.Info("Offline partitions were deleted", "count", deleted, "total_offline", s.offline)
	}
	l.offline = s.offline
	if s.moved.count > 0 {
		l.log.Info("Partitions have a new leader", s.moved.fields()...)
	}
	switch {
	case s.underReplicated.count > l.degraded:
		l.degraded = s.underReplicated.count
		l.log.Info("Partitions are under-replicated", s.underReplicated.fields()...)
	case l.degraded > 0 && s.unhealthy == 0:
		l.degraded = 0
		l.log.Info("No partition is under-replicated or offline")
	}
}
