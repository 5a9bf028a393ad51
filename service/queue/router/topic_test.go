package router

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// fits is the definition of a match.
func fits(pattern, words []string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return fits(pattern[1:], words) || len(words) > 0 && fits(pattern, words[1:])
	}
	return len(words) > 0 && (pattern[0] == "*" || pattern[0] == words[0]) && fits(pattern[1:], words[1:])
}

func split(key string) []string {
	if key == "" {
		return nil
	}
	return strings.Split(key, ".")
}

// The tree finds the patterns that fit, each once, by the definition.
func TestTopicPatterns(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	text := func(words ...string) string {
		parts := make([]string, random.IntN(7))
		for i := range parts {
			parts[i] = words[random.IntN(len(words))]
		}
		return strings.Join(parts, ".")
	}
	for range 30 {
		var root *node
		img := meta.NewImage()
		patterns := map[string]bool{}
		for range random.IntN(300) {
			patterns[text("a", "b", "", "*", "#", "#")] = true
		}
		for p := range patterns {
			id := meta.TopicID{}
			copy(id[:], p)
			img = img.WithTopics(&meta.Topic{ID: id, Name: p})
			to := binding{of: &meta.Binding{Topic: id}, topic: id}
			root = root.update(0, false, words(p), func(l list) list { return l.with(0, to) })
		}
		for range 50 {
			key := text("a", "b", "")
			r := &run{img: img}
			root.match(r, key)
			var got, want []string
			for _, target := range r.targets {
				got = append(got, target.Topic.Name)
			}
			for p := range patterns {
				if fits(split(p), split(key)) {
					want = append(want, p)
				}
			}
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Fatalf("%q fits %q, want %q", key, got, want)
			}
		}
	}
}

// An exchange and a Kafka producer send a key to the same partition.
func TestPartitionsAreThoseOfKafkaClients(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	theirs := kgo.StickyKeyPartitioner(nil).ForTopic("t")
	for range 10_000 {
		key := make([]byte, 1+random.IntN(40))
		for i := range key {
			key[i] = byte(random.Uint32())
		}
		n := 1 + random.IntN(100)
		if got, want := int(Partition(string(key), n)), theirs.Partition(&kgo.Record{Key: key}, n); got != want {
			t.Fatalf("key %x of %d partitions: %d, franz-go takes %d", key, n, got, want)
		}
	}
}
