package cli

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
)

// refreshInterval is how often --follow looks for new partitions and topics.
const refreshInterval = 3 * time.Second

// topicWatcher adds new topics and partitions to what a client reads. It also restarts a topic that was deleted and created again, because the client
// would wait for the old one for ever. Only the goroutine of run may touch it.
type topicWatcher struct {
	c       *cli.Context
	cl      *kgo.Client
	names   *topicSelector
	known   map[string]map[int32]kgo.Offset
	tracker topicTracker
}

func newTopicWatcher(c *cli.Context, cl *kgo.Client, reads map[string]map[int32]kgo.Offset, names *topicSelector) *topicWatcher {
	known := map[string]map[int32]kgo.Offset{}
	for topic, parts := range reads {
		known[topic] = maps.Clone(parts) // the client has the others
	}
	return &topicWatcher{c, cl, names, known, newTopicTracker(c)}
}

// topicTracker notices that a topic was deleted, or replaced by a new one of the same name, and reports it on w.
type topicTracker struct {
	w       io.Writer
	ids     map[string]kadm.TopicID
	deleted map[string]bool
}

func newTopicTracker(c *cli.Context) topicTracker {
	return topicTracker{w: c.App.ErrWriter, ids: map[string]kadm.TopicID{}, deleted: map[string]bool{}}
}

// recreated reports whether a topic was replaced since the last call.
func (l *topicTracker) recreated(t kadm.TopicDetail) bool {
	id, had := l.ids[t.Topic]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) && had && !l.deleted[t.Topic] {
		l.deleted[t.Topic] = true
		fmt.Fprintf(l.w, "balsa: %s was deleted; waiting until it is made again\n", t.Topic)
	}
	if t.Err != nil {
		return false
	}
	l.ids[t.Topic], l.deleted[t.Topic] = t.ID, false
	if !had || id == t.ID {
		return false
	}
	fmt.Fprintf(l.w, "balsa: %s was deleted and made again; reading the new one\n", t.Topic)
	return true
}

// run looks for changes until ctx ends.
func (f *topicWatcher) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(refreshInterval):
		}
		f.refresh(ctx)
	}
}

// refresh makes the changes that are needed now. The first call must be before run, so that later ones notice a new topic of the same name.
func (f *topicWatcher) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	adm := kadm.NewClient(f.cl)
	names, err := f.names.resolve(ctx, f.cl)
	if err != nil && exitCode(err) != exitNotFound {
		return // the next look asks again
	}
	names = append(slices.Clone(names), slices.Collect(maps.Keys(f.known))...) // a deleted topic matches no pattern
	slices.Sort(names)
	names = slices.Compact(names)
	topics, err := adm.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return
	}
	starts, _ := adm.ListStartOffsets(ctx, names...) // of those that answer
	for _, t := range topics {
		if f.tracker.recreated(t) {
			f.cl.PurgeTopicsFromConsuming(t.Topic)
			delete(f.known, t.Topic)
		}
		if t.Err != nil {
			continue // it is gone, and may come back
		}
		fresh := map[int32]kgo.Offset{}
		for id, o := range starts[t.Topic] {
			if _, known := f.known[t.Topic][id]; !known && id >= 0 && o.Err == nil {
				fresh[id] = kgo.NewOffset().At(o.Offset)
			}
		}
		if len(fresh) == 0 {
			continue
		}
		if f.known[t.Topic] == nil {
			f.known[t.Topic] = map[int32]kgo.Offset{}
		}
		maps.Copy(f.known[t.Topic], fresh)
		f.cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{t.Topic: fresh})
	}
}
