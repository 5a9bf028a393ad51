package replica

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A replica can be loaded before a change of settings, or after it but with the topic of the older image.
func TestSettingsNeverReturnToAnOlderImage(t *testing.T) {
	id, old := meta.TopicID{1}, imageWithReplica()
	alter := meta.SetTopicConfigs{Topic: id, Set: map[string]*string{"retention.bytes": new("12345")}}
	next, _, err := meta.Apply(old, old.Version+1, alter)
	testkit.Must(t, err)

	for name, follow := range map[string]func(*topicConfigs){
		"follow":    func(tc *topicConfigs) { tc.follow(old, next) },
		"followAll": func(tc *topicConfigs) { tc.followAll(next) },
	} {
		early, late := newTopicConfigs(new(openedHost).TopicConfig), newTopicConfigs(new(openedHost).TopicConfig)
		loadedBefore := early.of(old.TopicByID(id))
		follow(early)
		follow(late)
		loadedAfter := late.of(old.TopicByID(id))

		if a, b := loadedBefore().RetentionBytes, loadedAfter().RetentionBytes; a != 12345 || b != 12345 {
			t.Errorf("replicas loaded before and after %s have retention.bytes %d and %d, want 12345", name, a, b)
		}
	}
}
