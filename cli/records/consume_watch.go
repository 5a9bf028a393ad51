package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/retry"
)

// refreshInterval is how often --follow looks for new partitions and topics.
const refreshInterval = 3 * time.Second

// topicWatcher adds new topics and partitions to a client's assignment. If a topic is deleted and recreated, it makes
// the client read the new topic from its start, because the client would otherwise wait for the old topic forever. It
// is not safe for concurrent use.
type topicWatcher struct {
	wanted  recordio.ReadRange
	cl      *kgo.Client
	names   *operations.TopicSelector
	known   map[string]map[int32]kgo.Offset
	tracker topicTracker
}

func newTopicWatcher(
	c *cli.Context, cl *kgo.Client, reads map[string]map[int32]kgo.Offset, names *operations.TopicSelector,
	wanted recordio.ReadRange,
) *topicWatcher {
	known := map[string]map[int32]kgo.Offset{}
	for topic, parts := range reads {
		known[topic] = maps.Clone(parts) // The client owns the original map.
	}
	return &topicWatcher{wanted, cl, names, known, newTopicTracker(c)}
}

// topicTracker notices when a topic is deleted or replaced by a new topic of the same name, and prints a note about
// that.
type topicTracker struct {
	w       io.Writer
	ids     map[string]kadm.TopicID
	deleted map[string]bool
}

func newTopicTracker(c *cli.Context) topicTracker {
	return topicTracker{w: c.App.ErrWriter, ids: map[string]kadm.TopicID{}, deleted: map[string]bool{}}
}

// describe returns the selected topics, and those that were seen before, because a pattern does not match a deleted
// topic. After an error it returns none, and the next refresh tries again.
func (l *topicTracker) describe(ctx context.Context, cl *kgo.Client, selector *operations.TopicSelector) kadm.TopicDetails {
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	names, _ := selector.Resolve(ctx, cl)
	names = slices.AppendSeq(slices.Clone(names), maps.Keys(l.ids))
	if len(names) == 0 {
		return nil // An empty list would ask for all topics.
	}
	slices.Sort(names)
	topics, _ := kadm.NewClient(cl).ListTopicsWithInternal(ctx, slices.Compact(names)...)
	return topics
}

// recreated reports whether a topic was replaced since the last call.
func (l *topicTracker) recreated(t kadm.TopicDetail) bool {
	id, had := l.ids[t.Topic]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) && had && !l.deleted[t.Topic] {
		l.deleted[t.Topic] = true
		fmt.Fprintf(l.w, "balsa: %s was deleted; waiting for it to be recreated\n", t.Topic)
	}
	if t.Err != nil {
		return false
	}
	l.ids[t.Topic], l.deleted[t.Topic] = t.ID, false
	if !had || id == t.ID {
		return false
	}
	fmt.Fprintf(l.w, "balsa: %s was deleted and recreated; reading the new topic\n", t.Topic)
	return true
}

// run calls refresh periodically until ctx ends.
func (f *topicWatcher) run(ctx context.Context) {
	for retry.Sleep(ctx, refreshInterval) == nil {
		f.refresh(ctx)
	}
}

// refresh updates the client's assignment. Call it once before run to record the topic IDs, so that later calls notice
// a recreated topic.
func (f *topicWatcher) refresh(ctx context.Context) {
	var added kadm.TopicsSet
	for _, t := range f.tracker.describe(ctx, f.cl, f.names) {
		if f.tracker.recreated(t) {
			f.cl.PurgeTopicsFromConsuming(t.Topic)
			delete(f.known, t.Topic)
		}
		for _, id := range f.wanted.PartitionsOf(t) {
			if _, known := f.known[t.Topic][id]; !known && t.Err == nil {
				added.Add(t.Topic, id)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	starts, _ := recordio.StartOffsets(ctx, f.cl, added) // Partial results are enough.
	for topic, parts := range starts {
		fresh := map[int32]kgo.Offset{}
		for id, o := range parts {
			if o.Err == nil {
				fresh[id] = kgo.NewOffset().At(o.Offset)
			}
		}
		if len(fresh) == 0 {
			continue
		}
		if f.known[topic] == nil {
			f.known[topic] = map[int32]kgo.Offset{}
		}
		maps.Copy(f.known[topic], fresh)
		f.cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: fresh})
	}
}

// followMember subscribes to new topics that match a pattern. It also subscribes again to a topic that was deleted and
// created again, because the client would wait for the old one forever. If onAdded is not nil, it receives the new
// topics.
func followMember(
	ctx context.Context, cl *kgo.Client, names *operations.TopicSelector, lives *topicTracker, onAdded func([]string),
) {
	for retry.Sleep(ctx, refreshInterval) == nil {
		var added []string
		for _, t := range lives.describe(ctx, cl, names) {
			if _, known := lives.ids[t.Topic]; !known && t.Err == nil {
				added = append(added, t.Topic)
			}
			if lives.recreated(t) {
				cl.PurgeTopicsFromConsuming(t.Topic)
				cl.AddConsumeTopics(t.Topic)
			}
		}
		cl.AddConsumeTopics(added...)
		if len(added) > 0 && onAdded != nil {
			onAdded(added)
		}
	}
}
