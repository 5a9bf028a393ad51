package mirror

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/mirror/fetcher"
)

// fetcherMirrors returns what the fetcher must do. It includes the topics of deleted mirrors, under the empty name.
func (s *Service) fetcherMirrors(img *meta.Image, linked map[meta.TopicID]*meta.Topic) []fetcher.Mirror {
	topics := map[string][]*meta.Topic{}
	for _, t := range linked {
		topics[t.Mirror.Name] = append(topics[t.Mirror.Name], t)
	}
	var mirrors []fetcher.Mirror
	for _, name := range sortedKeys(topics) {
		out := fetcher.Mirror{Name: name, Topics: topics[name]}
		if m := img.Mirror(name); m != nil {
			out.ClusterID, out.Paused = m.SourceClusterID, m.Paused
			settings := config.ResolveMirror(m.Settings)
			out.RateBytes = settings.ThrottledRate
			out.SourceName = renamingOf(settings).sourceTopic
			out.OwnRetention = metaclient.HasOwnRetention(m)
			version := fnv.New64a()
			fmt.Fprint(version, m.CreatedAt, connectionSettings(m.Settings)) // maps are printed in order
			out.Version = version.Sum64()
			out.Connect = func() ([]kgo.Opt, error) {
				_, options, err := s.clientOptions(name, m.Settings)
				return options, err
			}
		}
		mirrors = append(mirrors, out)
	}
	return mirrors
}

// progress is what the leader of a mirrored partition reports.
type progress = fetcher.Status

// progressMap holds the reports of the leaders that have responded. It is immutable.
type progressMap map[meta.PartitionKey]*progress

// of returns the report for a partition of a linked topic, or nil. A report about another link does not count.
func (m progressMap) of(t *meta.Topic, partition int32) *progress {
	if at := m[meta.PartitionKey{Topic: t.ID, Partition: partition}]; at != nil && at.Generation == t.Mirror.Generation {
		return at
	}
	return nil
}

// firstStop returns why the first stopped partition of a topic has stopped, or "".
func (m progressMap) firstStop(t *meta.Topic) string {
	for p := range int32(len(t.Partitions)) {
		if at := m.of(t, p); at.IsStopped() {
			return fmt.Sprintf("partition %d: %s", p, at.Stopped)
		}
	}
	return ""
}

// whyStopped returns why a topic or one of its partitions has stopped, or "".
func (m progressMap) whyStopped(t *meta.Topic) string {
	return cmp.Or(t.Mirror.Stopped, m.firstStop(t))
}

// compareStarts reports whether a partition of a topic starts earlier than its source, and whether one starts later.
func (m progressMap) compareStarts(t *meta.Topic, starts []int64) (earlier, later bool) {
	for p, start := range starts {
		if at := m.of(t, int32(p)); at != nil {
			earlier, later = earlier || at.Start < min(start, at.End), later || at.Start > start
		}
	}
	return earlier, later
}

// beyond describes the offsets of each partition of a topic that lie beyond the given ends. An end of -1 is unknown,
// and a missing one is 0.
func (m progressMap) beyond(t *meta.Topic, ends []int64) (ranges []string) {
	for p := range int32(len(t.Partitions)) {
		if at, end := m.of(t, p), endOf(ends, p); at != nil && end >= 0 && at.End > end {
			ranges = append(ranges, fmt.Sprintf("%d (offsets %d to %d)", p, end, at.End-1))
		}
	}
	return ranges
}

func endOf(ends []int64, partition int32) int64 {
	if int(partition) < len(ends) {
		return ends[partition]
	}
	return 0
}

// methodProgress returns the progress of the named mirror's partitions that the receiver leads.
var methodProgress = method[string, []progress]("progress")

func (s *Service) localProgress(_ context.Context, mirror string) ([]progress, error) {
	img, list := s.node.Image(), s.fetcher.Status(mirror)
	for i := range list {
		at := &list[i]
		key := meta.PartitionKey{Topic: meta.TopicIDOf(at.Topic), Partition: at.Partition}
		t := img.TopicByID(key.Topic)
		if t == nil || !t.HasLedger() || !t.Mirrored() {
			continue
		}

		// A queue also reports its ledger.
		l := s.o.Queues.LeadershipOf(key)
		if l == nil {
			at.Generation = 0 // the report does not count
			continue
		}
		at.Ledger = uint64(l.Copied())
		if hasStranded(t) {
			at.Stranded = l.Stranded(endOf(t.Mirror.Ends, at.Partition))
		}
	}
	return list, nil
}

// gather asks all brokers for the progress of a mirror's partitions.
func (s *Service) gather(ctx context.Context, mirror string) progressMap {
	all := progressMap{}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for _, o := range methodProgress.CallAll(ctx, s.node, s.node.LiveBrokers(), mirror) {
		for _, p := range o.Result {
			key := meta.PartitionKey{Topic: meta.TopicIDOf(p.Topic), Partition: p.Partition}
			if other := all[key]; other == nil || other.LeaderEpoch < p.LeaderEpoch {
				all[key] = &p
			}
		}
	}
	return all
}
