package meta

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func vhostNames(vhost string) func(string) QueueName {
	return func(name string) QueueName { return QueueName{vhost, name} }
}

func TestExchanges(t *testing.T) {
	in := vhostNames("/")
	img := atLevel(t, QueuesLevel)
	img = applied(t, img, queueTopic(1, "q", "{}"))
	for _, name := range []string{"", "amq.direct", "amq.fanout", "amq.topic", "amq.headers", "amq.match"} {
		if img.Exchange("/", name) == nil || img.Exchange("other", name) != nil {
			t.Errorf("exchange %q", name)
		}
	}
	img = applied(t, img, SetExchange{Name: in("x"), Exchange: Exchange{Type: "topic", Durable: true}})
	img = applied(t, img, SetExchange{Name: in("x"), Exchange: Exchange{Type: "topic", Durable: true}})
	img = applied(t, img, SetExchange{Name: in("auto"), Exchange: Exchange{Type: "fanout", AutoDelete: true}})
	toQueue := Binding{Topic: TopicID{1}, Key: "a.#"}
	for range 2 {
		img = applied(t, img, Bind{Source: in("x"), Binding: toQueue})
		img = applied(t, img, Bind{Source: in("x"), Binding: Binding{Topic: TopicID{1}, Key: "a.#", Arguments: "other"}})
		img = applied(t, img, Bind{Source: in("amq.topic"), Binding: toQueue})
		img = applied(t, img, Bind{Source: in("auto"), Binding: Binding{Exchange: "x"}})
	}
	if img.BindingCount != 4 || img.Exchange("/", "x").Bindings.Len() != 2 || img.Exchange("/", "amq.topic").Bindings.Len() != 1 {
		t.Fatalf("%d bindings, %+v", img.BindingCount, maps.Collect(img.Exchanges()))
	}
	for what, c := range map[string]struct {
		Command
		want error
	}{
		"another type":           {SetExchange{Name: in("x"), Exchange: Exchange{Type: "direct", Durable: true}}, ErrExists},
		"a predeclared exchange": {DeleteExchange{Name: in("amq.direct")}, ErrInvalid},
		"one in use":             {DeleteExchange{Name: in("x"), IfUnused: true}, ErrInvalid},
		"no source":              {Bind{Source: in("none"), Binding: toQueue}, ErrNotFound},
		"no target":              {Bind{Source: in("x"), Binding: Binding{Topic: TopicID{9}}}, ErrNotFound},
		"no target exchange":     {Bind{Source: in("x"), Binding: Binding{Exchange: "none"}}, ErrNotFound},
		"two targets":            {Bind{Source: in("x"), Binding: Binding{Exchange: "x", Topic: TopicID{1}}}, ErrInvalid},
		"the default exchange":   {Bind{Source: in(""), Binding: toQueue}, ErrInvalid},
		"no vhost":               {SetExchange{Name: QueueName{"none", "x"}, Exchange: Exchange{Type: "topic"}}, ErrNotFound},
	} {
		if _, _, err := Apply(img, img.Version+1, c.Command); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", what, err)
		}
	}
	// The queue takes its bindings with it, x its own, and then the auto-delete exchange has none.
	img = applied(t, img, DeleteTopic{ID: TopicID{1}})
	if img.BindingCount != 1 || img.Exchange("/", "x").Bindings.Len() != 0 || img.Exchange("/", "amq.topic").Bindings.Len() != 0 {
		t.Fatalf("%d bindings after the queue was deleted", img.BindingCount)
	}
	for range 2 {
		img = applied(t, img, DeleteExchange{Name: in("x")})
	}
	if img.BindingCount != 0 || img.exchanges.Len() != 0 || img.sources.Len() != 0 {
		t.Fatalf("%+v %+v", maps.Collect(img.Exchanges()), maps.Collect(img.sources.All()))
	}
}

func TestVHosts(t *testing.T) {
	in := vhostNames("app")
	img := atLevel(t, QueuesLevel)
	if _, _, err := Apply(img, img.Version+1, queueTopic(1, "q", `{"vhost":"app"}`)); !errors.Is(err, ErrNotFound) {
		t.Errorf("a queue in no vhost: %v", err)
	}
	for range 2 {
		img = applied(t, img, SetVHost{Name: "app", Exists: true})
	}
	img = applied(t, img, queueTopic(1, "q", `{"vhost":"app"}`))
	img = applied(t, img, queueTopic(2, "mine", `{}`))
	img = applied(t, img, SetExchange{Name: in("x"), Exchange: Exchange{Type: "topic"}})
	img = applied(t, img, Bind{Source: in("amq.fanout"), Binding: Binding{Topic: TopicID{1}}})
	img = applied(t, img, Bind{Source: in("x"), Binding: Binding{Exchange: "amq.fanout"}})
	img = applied(t, img, SetPolicy{Name: in("p"), Policy: QueuePolicy{Pattern: ".*", Definition: `{"max-length":5}`}})
	if !slices.Equal(img.VHostNames(), []string{"/", "app"}) || len(img.ExchangeNames("app")) != 8 || img.Policies.Get(in("p")).values["max-length"] != int64(5) {
		t.Errorf("%+v", img)
	}
	for range 2 {
		img = applied(t, img, SetVHost{Name: "app"})
	}
	if img.TopicCount() != 1 || img.QueueCount() != 1 || img.exchanges.Len()+len(img.Policies.Names())+len(img.VHosts)+img.sources.Len()+img.BindingCount != 0 || img.PartitionCount != 1 {
		t.Errorf("%+v", img)
	}
	if _, _, err := Apply(img, img.Version+1, SetVHost{Name: "/"}); !errors.Is(err, ErrInvalid) {
		t.Errorf("the default vhost was deleted: %v", err)
	}
}

// Brokers before balsa.version 5 can read none of this, and say so instead of going on without it.
func TestOlderBrokersCannotReadQueues(t *testing.T) {
	img := atLevel(t, QueuesLevel)
	if v := EncodeImage(img)[len(imageMagic)]; v != 4 {
		t.Errorf("an image of version %d", v)
	}
	if v := EncodeImage(atLevel(t, QueuesLevel-1))[len(imageMagic)]; v != 2 {
		t.Errorf("an image of version %d below the level of queues", v)
	}
	if b := EncodeCommand(queueTopic(1, "q", "{}")); b[1] != createQueueVersion {
		t.Errorf("a queue is created by version %d", b[1])
	}
	for _, c := range []Command{SetExchange{}, DeleteExchange{Name: QueueName{"/", "x"}}, Bind{}, Unbind{}, SetPolicy{}, SetVHost{}} {
		if c.kind() < 32 {
			t.Errorf("%T has the kind %d", c, c.kind())
		}
		if _, _, err := Apply(atLevel(t, QueuesLevel-1), 9, c); !errors.Is(err, ErrUnsupported) && err != nil {
			t.Errorf("%T below the level of queues: %v", c, err)
		}
	}
}

func genAMQP() *rapid.Generator[Command] {
	return rapid.Custom(func(t *rapid.T) Command {
		vhost := rapid.SampledFrom([]string{"/", "/", "app"})
		exchange := rapid.Custom(func(t *rapid.T) QueueName {
			return QueueName{vhost.Draw(t, "vhost"), rapid.SampledFrom([]string{"", "amq.topic", "x", "y", "z"}).Draw(t, "name")}
		})
		topic := rapid.Custom(func(t *rapid.T) TopicID { return TopicID{rapid.ByteRange(1, 4).Draw(t, "topic")} })
		binding := rapid.Custom(func(t *rapid.T) Binding {
			b := Binding{Key: rapid.SampledFrom([]string{"", "k"}).Draw(t, "key"), Arguments: rapid.SampledFrom([]string{"", "a"}).Draw(t, "arguments")}
			if rapid.Bool().Draw(t, "to exchange") {
				b.Exchange = rapid.SampledFrom([]string{"x", "y", "z", "amq.topic"}).Draw(t, "target")
			} else {
				b.Topic = topic.Draw(t, "target")
			}
			return b
		})
		switch rapid.IntRange(0, 11).Draw(t, "kind") {
		case 0, 1:
			id := topic.Draw(t, "id")
			return queueTopic(id[0], rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "name"), rapid.SampledFrom([]string{"{}", `{"vhost":"app"}`, `{"name":"q"}`}).Draw(t, "queue"))
		case 2:
			return DeleteTopic{ID: topic.Draw(t, "id")}
		case 3, 4:
			return SetExchange{Name: exchange.Draw(t, "x"), Exchange: Exchange{Type: "topic", AutoDelete: rapid.Bool().Draw(t, "auto")}}
		case 5:
			return DeleteExchange{Name: exchange.Draw(t, "x"), IfUnused: rapid.Bool().Draw(t, "unused")}
		case 6, 7, 8:
			return Bind{Source: exchange.Draw(t, "x"), Binding: binding.Draw(t, "b")}
		case 9:
			return Unbind{Source: exchange.Draw(t, "x"), Binding: binding.Draw(t, "b")}
		case 10:
			return SetVHost{Name: "app", Exists: rapid.IntRange(0, 3).Draw(t, "exists") > 0}
		default:
			p := rapid.SampledFrom([]string{"", "a", "("}).Draw(t, "pattern")
			return SetPolicy{Name: exchange.Draw(t, "p"), Policy: QueuePolicy{Pattern: p, Definition: p}}
		}
	})
}

// Invariants, after every command:
//   - bindings lead from something that exists to something that exists, and are counted rightly;
//   - each target knows the exchanges from which bindings lead to it, and no others;
//   - an auto-delete exchange that loses its last binding is gone;
//   - nothing is in a vhost that does not exist;
//   - a refused command, and one that is applied again, changes nothing;
//   - the image survives its snapshot.
func TestAMQPProperties(t *testing.T) {
	first := atLevel(t, QueuesLevel)
	rapid.Check(t, func(t *rapid.T) {
		img := first
		for range rapid.IntRange(1, 60).Draw(t, "commands") {
			c := genAMQP().Draw(t, "command")
			before := EncodeImage(img)
			next, _, err := Apply(img, img.Version+1, c)
			if !bytes.Equal(before, EncodeImage(img)) {
				t.Fatalf("%+v changed the image that it was applied to", c)
			}
			again, _, errAgain := Apply(next, next.Version, c)
			if _, deletes := c.(DeleteTopic); !bytes.Equal(EncodeImage(next), EncodeImage(again)) || !deletes && (err == nil) != (errAgain == nil) {
				t.Fatalf("%+v changed something the second time: %v, %v", c, err, errAgain)
			}
			if same := *next; err != nil {
				if same.Version = img.Version; !bytes.Equal(before, EncodeImage(&same)) {
					t.Fatalf("%+v was refused and changed the image", c)
				}
			}
			for name, x := range img.Exchanges() {
				if now := next.exchanges.Get(name); x.AutoDelete && x.Bindings.Len() > 0 && now != nil && now.Bindings.Len() == 0 {
					t.Fatalf("%+v left %v without bindings", c, name)
				}
			}
			img = next
			checkAMQP(t, img)
			back := reread(t, img)
			checkAMQP(t, back)
			if !bytes.Equal(EncodeImage(img), EncodeImage(back)) {
				t.Fatal("an image changed on its way through a snapshot")
			}
		}
	})
}

func checkAMQP(t *rapid.T, img *Image) {
	checkCounts(t, img)
	count, noted := 0, 0
	for name, x := range img.Exchanges() {
		if !img.HasVHost(name.VHost) || !slices.IsSortedFunc(slices.Collect(x.Bindings.All()), compareBindings) {
			t.Fatalf("%v: %+v", name, x)
		}
		targets := map[target]bool{}
		for b := range x.Bindings.All() {
			to := b.target(name.VHost)
			targets[to] = true
			if !slices.Contains(img.sources.Get(to), name) {
				t.Fatalf("the target of %+v does not know %v", b, name)
			}
			if b.Exchange != "" && img.Exchange(name.VHost, b.Exchange) == nil || b.Exchange == "" && img.TopicByID(b.Topic) == nil {
				t.Fatalf("%+v leads nowhere", b)
			}
		}
		count += x.Bindings.Len()
		noted += len(targets)
	}
	for _, s := range img.sources.All() {
		noted -= len(s)
	}
	if count != img.BindingCount || noted != 0 {
		t.Fatalf("%d bindings, counted %d; %d more targets than are noted", count, img.BindingCount, noted)
	}
	for name, topic := range img.topics.queues.All() {
		if topic.Queue.Key() != name || img.TopicByID(topic.ID) != topic || !img.HasVHost(name.VHost) {
			t.Fatalf("%v: %+v", name, topic)
		}
	}
	for _, name := range img.Policies.Names() {
		if !img.HasVHost(name.VHost) {
			t.Fatalf("policy %v is in no vhost", name)
		}
	}
}

// BenchmarkBind is one more binding of an exchange that has many.
func BenchmarkBind(b *testing.B) {
	img := NewImage()
	img.Features = Features{Epoch: 1, Levels: map[string]int16{FeatureBalsa: QueuesLevel}}
	img = img.WithTopics(&Topic{ID: TopicID{1}})
	var commands []Command
	for i := range 100_000 {
		commands = append(commands, Bind{Source: QueueName{"/", "amq.topic"}, Binding: Binding{Topic: TopicID{1}, Key: string(rune(i + 0x10000))}})
	}
	img = Batch(img, make([]uint64, len(commands)), commands, func(_ int, _ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	})
	for b.Loop() {
		_, _, _ = Apply(img, 1, Bind{Source: QueueName{"/", "amq.topic"}, Binding: Binding{Topic: TopicID{1}, Key: "new"}})
	}
}
