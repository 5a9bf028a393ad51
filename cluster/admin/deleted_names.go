package admin

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

const (
	// deletedNameTime is how long the name of a deleted topic is not created automatically in another shape.
	deletedNameTime = time.Hour
	// maxDeletedNames bounds the memory of deletedNames. Further deletions are not remembered.
	maxDeletedNames = 10_000
)

// deletedNames remembers the topics that were deleted recently. A producer that still runs would otherwise bring such a
// topic back at once, with the default partitions and settings. The zero value is ready to use.
type deletedNames struct {
	mu     sync.Mutex // guards the fields below
	seen   *meta.Image
	topics map[string]deletedTopic
}

// deletedTopic is what an automatic creation would have to restore.
type deletedTopic struct {
	at          time.Time
	partitions  int
	hasSettings bool
	reported    bool // a refusal has been logged
}

// follow notes the deletions up to an image. The first image must be current, or old deletions would count as recent.
func (d *deletedNames) follow(img *meta.Image, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seen == nil {
		d.seen = img
		d.topics = map[string]deletedTopic{}
	}
	if img.Version <= d.seen.Version {
		return
	}

	// Make room, once for all changes.
	if len(d.topics) >= maxDeletedNames {
		maps.DeleteFunc(d.topics, func(_ string, t deletedTopic) bool { return now.Sub(t.at) >= deletedNameTime })
	}

	// Removals come first, so a name that was created again is forgotten.
	for _, c := range img.TopicChanges(d.seen) {
		switch {
		case c.New != nil:
			delete(d.topics, c.New.Name)
		case c.Old.Queue != nil && c.Old.Queue.Exclusive: // such queues come and go with their connections
		case len(d.topics) < maxDeletedNames:
			d.topics[c.Old.Name] = deletedTopic{
				at: now, partitions: len(c.Old.Partitions), hasSettings: hasChosenSettings(c.Old),
			}
		}
	}
	d.seen = img
}

// hasChosenSettings reports whether a topic has settings other than those that brokers give to RocketMQ's topics.
func hasChosenSettings(t *meta.Topic) bool {
	for name := range t.Configs {
		if name != "max.message.bytes" && name != config.KeyIndex {
			return true
		}
	}
	return false
}

// differs reports whether a new topic with default settings would differ from a recently deleted one of its name, and
// whether this is the first such answer for that deletion.
func (d *deletedNames) differs(name string, partitions int, now time.Time) (differs, first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t, ok := d.topics[name]
	if !ok || now.Sub(t.at) >= deletedNameTime || (t.partitions == partitions && !t.hasSettings) {
		return false, false
	}

	first = !t.reported
	t.reported = true
	d.topics[name] = t
	return true, first
}

// NoteDeletions must be called with each new image once the metadata is current, for CheckAutomaticTopic.
func (ad *Admin) NoteDeletions(img *meta.Image) { ad.deleted.follow(img, ad.opt.Now()) }

// CheckAutomaticTopic returns an error if a client's use of a missing topic must not create it with the given number of
// partitions, because a different topic of that name has just been deleted.
func (ad *Admin) CheckAutomaticTopic(name string, partitions int32) error {
	// The image loop may not have seen the deletion yet.
	now := ad.opt.Now()
	ad.deleted.follow(ad.metadata.Image(), now)

	differs, first := ad.deleted.differs(name, int(partitions), now)
	if !differs {
		return nil
	}
	if first {
		ad.log.Warn("A client still uses a deleted topic, which is not created automatically for an hour, "+
			"because it had other partitions or settings", "topic", name)
	}
	return &meta.Error{
		Code:    kerr.UnknownTopicOrPartition.Code,
		Message: fmt.Sprintf("the topic %.200q was deleted within the last hour; use `balsa topic create`", name),
	}
}
