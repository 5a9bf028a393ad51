package auth

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func TestDenyRulesRestrictOnlyTheVHostsThatTheyCanMatch(t *testing.T) {
	queue := func(topic, vhost, name string) *meta.Topic {
		return &meta.Topic{Name: topic, Queue: &meta.Queue{VHost: vhost, Name: name}}
	}
	for _, c := range []struct {
		name, vhost, denied string
		topic               *meta.Topic
		walks, refused      bool
	}{
		{"another vhost", "/", "shop.*", queue("shop.q", "shop", "q"), false, false},
		{"a queue of another vhost", "/", "shop.q", queue("shop.q", "shop", "q"), false, false},
		{"a nested vhost", "shop", "shop.eu.*", queue("shop.eu.q", "shop.eu", "q"), false, false},
		{"the default vhost", "shop", "q", queue("q", "/", "q"), false, false},
		{"a future queue", "/", "later", queue("q", "/", "q"), false, true},
		{"a future queue of a named vhost", "shop", "shop.later", queue("q", "/", "q"), false, true},
		{"a queue", "/", "q", queue("q", "/", "q"), true, true},
		{"a queue named like another vhost", "/", "shop.*", queue("hashed", "/", "shop.q"), true, true},
		{"the origin of a derived queue", "/", "shop.*", queue("hashed", "/", "%DLQ%shop.q"), true, true},
		{"the topic of a queue", "shop", "hashed", queue("hashed", "shop", "q"), true, true},
		{"a topic that the default vhost sees", "/", "shop.*", &meta.Topic{Name: "shop.events"}, true, true},
		{"a topic that the outer vhost sees", "shop", "shop.eu.*", &meta.Topic{Name: "shop.eu.events"}, true, true},
	} {
		for _, user := range []string{"alice", "*"} {
			t.Run(c.name+" for "+user, func(t *testing.T) {
				base := guard(t, enforcing, rule(t, "allow alice all *"), rule(t, "deny "+user+" all "+c.denied))
				before := *base.o.Image()
				before.VHosts = map[string]struct{}{"shop": {}, "shop.eu": {}}
				img := &before
				g := New(Options{Config: base.o.Config, Image: func() *meta.Image { return img }})
				alice := Identity{Principal: "User:alice", Host: "::1"}
				var p Publisher
				walks := func() bool {
					if _, ok := p.Check(g, alice, "publish", c.vhost, &message.Message{RoutingKey: "free"}); !ok {
						t.Fatal("the message is refused")
					}
					return p.restricted
				}
				if walks() {
					t.Error("messages are routed twice although no queue exists")
				}

				source := queue("source", c.vhost, "source")
				source.ID = meta.TopicID{1}
				source.Queue.Arguments = map[string]any{"x-dead-letter-exchange": ""}
				after := *before.WithTopics(c.topic, source)
				after.Version++
				img = &after
				if got := walks(); got != c.walks {
					t.Errorf("messages are routed twice: %v", got)
				}
				if got := g.ChecksRecords(alice, source); got != c.walks {
					t.Errorf("batches are parsed again: %v", got)
				}
				rights := ToDeclareQueue(c.vhost, "new", source.Queue.Arguments)
				if got := slices.ContainsFunc(rights, func(r Right) bool { return !g.Permits(alice, r) }); got != c.refused {
					t.Errorf("dead-lettering to the default exchange is refused: %v", got)
				}
			})
		}
	}
}

// The cached denials equal those that are computed from all topics, whichever images come before.
func TestDenialsFollowTheChangesOfTopics(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	g := guard(t, enforcing,
		rule(t, "deny alice write shop.*"), rule(t, "deny bob all q"), rule(t, "deny * write hashed"))
	first := *g.o.Image()
	first.VHosts = map[string]struct{}{"shop": {}}
	index := g.granted.of(first.ACLs)
	topics := []*meta.Topic{
		{Name: "other"},
		{Name: "shop.events"},
		{Name: "q", Queue: &meta.Queue{VHost: "/", Name: "q"}},
		{Name: "free", Queue: &meta.Queue{VHost: "/", Name: "free"}},
		{Name: "shop.q", Queue: &meta.Queue{VHost: "shop", Name: "q"}},
		{Name: "hashed", Queue: &meta.Queue{VHost: "/", Name: "a b"}},
		{Name: "dlq1", Queue: &meta.Queue{VHost: "/", Name: "%DLQ%q"}},
		{Name: "dlq2", Queue: &meta.Queue{VHost: "/", Name: "%DLQ%a b"}},
	}
	for i, topic := range topics {
		topic.ID = meta.TopicID{byte(i)}
	}
	images, reused := []*meta.Image{&first}, 0
	var cache denialCache
	for range 2000 {
		last, topic := images[len(images)-1], topics[random.IntN(len(topics))]
		next := last.WithoutTopics(topic.ID)
		if last.TopicByID(topic.ID) == nil {
			next = last.WithTopics(topic)
		}
		next.Version++
		images = append(images, next)
		img := images[max(0, len(images)-1-random.IntN(3))]
		if before := cache.now.Load(); before != nil && before.img != img && before.holdFor(img) {
			reused++
		}
		got, want := cache.of(img, index), newDenials(img, index)
		if !reflect.DeepEqual(got.vhosts, want.vhosts) || !reflect.DeepEqual(got.restricted, want.restricted) {
			t.Fatalf("with the topics %v: %v, want %v", img.TopicNames(), got.vhosts, want.vhosts)
		}
	}
	if reused == 0 {
		t.Error("the denials are computed again for every image")
	}
}
