package group

import (
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestRegexIsMatchedOnlyAgainstNewTopics(t *testing.T) {
	var tested []string
	m := regexMatches{matches: func(name string) bool {
		tested = append(tested, name)
		return strings.HasPrefix(name, "a")
	}}
	topic := func(id byte, name string) *meta.Topic { return &meta.Topic{ID: meta.TopicID{id}, Name: name} }
	check := func(img *meta.Image, wantTested, want []string) {
		t.Helper()
		tested = nil
		if got := m.update(img); !slices.Equal(got, want) || !slices.Equal(tested, wantTested) {
			t.Errorf("%v after testing %v, want %v after testing %v", got, tested, want, wantTested)
		}
	}
	img := meta.NewImage().WithTopics(topic(1, "a2"), topic(2, "a3"), topic(3, "b"))
	check(img, []string{"a2", "a3", "b"}, []string{"a2", "a3"})
	img = img.WithTopics(topic(1, "a2"), topic(4, "a1")) // the first one is only changed
	check(img, []string{"a1"}, []string{"a1", "a2", "a3"})
	img = img.WithoutTopics(meta.TopicID{1}).WithTopics(topic(5, "a3")) // a3 is created again
	check(img, []string{"a3"}, []string{"a1", "a3"})
}
