package auth

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/message"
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
				source.Queue.Arguments = map[string]any{"x-dead-letter-exchange": ""}
				after := before
				after.Version++
				after.Topics = map[string]*meta.Topic{c.topic.Name: c.topic, source.Name: source}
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
