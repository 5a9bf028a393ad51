package meta

import (
	"errors"
	"reflect"
	"testing"
)

// atLevel is an image with three brokers and a level of balsa.version.
func atLevel(t *testing.T, level int16) *Image {
	t.Helper()
	img := NewImage()
	for i := range int32(3) {
		img = applied(t, img, RegisterBroker{Broker: Broker{ID: i, Incarnation: 1, Features: map[string]FeatureRange{
			FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureBalsa: {0, BalsaLevel},
		}}})
	}
	return applied(t, img, FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel, FeatureBalsa: level}})
}

// applied is the image after a command that must not be refused.
func applied(t testing.TB, img *Image, c Command) *Image {
	t.Helper()
	next, _, err := Apply(img, img.Version+1, c)
	if err != nil {
		t.Fatalf("%+v: %v", c, err)
	}
	return next
}

func queueTopic(id byte, name, value string) CreateTopic {
	return CreateTopic{ID: TopicID{id}, Name: name, Partitions: [][]int32{{0, 1, 2}}, Configs: map[string]string{QueueConfig: value}}
}

func TestQueuesInTheMetadata(t *testing.T) {
	img := atLevel(t, QueuesLevel)
	img = applied(t, img, queueTopic(1, "a", `{"durable":true,"arguments":{"x-max-length":5,"half":0.5}}`))
	img = applied(t, img, SetVHost{Name: "app", Exists: true})
	img = applied(t, img, queueTopic(2, "b", `{"name":"a","vhost":"app"}`))
	img = applied(t, img, CreateTopic{ID: TopicID{3}, Name: "app.plain", Partitions: [][]int32{{0}}})
	for _, img := range []*Image{img, reread(t, img)} {
		for _, c := range []struct{ vhost, name, topic string }{{"/", "a", "a"}, {"app", "a", "b"}, {"/", "b", ""}, {"/", "app.plain", "app.plain"}, {"app", "plain", "app.plain"}, {"app", "b", ""}} {
			got := ""
			if topic := img.Queue(c.vhost, c.name); topic != nil {
				got = topic.Name
			}
			if got != c.topic {
				t.Errorf("queue %s in %s: topic %q, want %q", c.name, c.vhost, got, c.topic)
			}
		}
		if q := img.Topic("a").Queue; !q.Durable || q.Arguments["x-max-length"] != int64(5) || q.Arguments["half"] != 0.5 {
			t.Errorf("%+v", q)
		}
	}
	for what, c := range map[string]Command{
		"a second queue of the name": queueTopic(4, "c", `{"name":"a"}`),
		"no JSON":                    queueTopic(4, "c", `{"durable":true`),
		"more behind it":             queueTopic(4, "c", `{} {}`),
		"an unknown field":           queueTopic(4, "c", `{"color":1}`),
		"another value":              SetTopicConfigs{Topic: TopicID{1}, Set: map[string]*string{QueueConfig: new("{}")}},
		"no value":                   SetTopicConfigs{Topic: TopicID{1}, Set: map[string]*string{QueueConfig: nil}},
		"a topic that becomes one":   SetTopicConfigs{Topic: TopicID{3}, Set: map[string]*string{QueueConfig: new("{}")}},
	} {
		if next, _, err := Apply(img, img.Version+1, c); err == nil || next.QueueCount() != 2 {
			t.Errorf("%s: %v", what, err)
		}
	}
	// A client that replaces all settings names those that it knows.
	img = applied(t, img, SetTopicConfigs{Topic: TopicID{1}, Set: map[string]*string{"retention.ms": new("5")}, ReplaceAll: true})
	if a := img.Queue("/", "a"); a.Configs["retention.ms"] != "5" || !a.HasLedger() {
		t.Errorf("%+v", a)
	}
	img = applied(t, img, DeleteTopic{ID: TopicID{1}})
	if img.Queue("/", "a") != nil {
		t.Error("a deleted queue is found")
	}
	if _, _, err := Apply(atLevel(t, QueuesLevel-1), 9, queueTopic(1, "a", "{}")); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a queue below its level: %v", err)
	}
}

// reread is the image after its way through a snapshot.
func reread(t interface {
	Helper()
	Fatal(args ...any)
}, img *Image,
) *Image {
	t.Helper()
	img, err := DecodeImage(EncodeImage(img))
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func BenchmarkFindQueue(b *testing.B) {
	img := NewImage()
	for i := range 10_000 {
		name := string(rune('a' + i))
		img = img.WithTopics(&Topic{ID: TopicID{byte(i), byte(i >> 8)}, Name: name, Queue: &Queue{VHost: "/", Name: name}})
	}
	for b.Loop() {
		if img.Queue("/", "a") == nil {
			b.Fatal("not found")
		}
	}
}

// What is read from a setting is written the same way, and read again.
func FuzzParseQueue(f *testing.F) {
	for _, v := range []string{`{}`, `{"durable":true,"arguments":{"x-max-length":5,"a":[1.5,{"b":null}]}}`, `{"name":"\u0000","exclusive":true,"owner":"o","broker":1,"run":18446744073709551615}`, `[`, `{"arguments":{"a":1e999}}`} {
		f.Add(v)
	}
	f.Fuzz(func(t *testing.T, value string) {
		q, err := ParseQueue("t", map[string]string{QueueConfig: value})
		if err != nil {
			return
		}
		_ = q.Check()
		name, again := q.Config()
		if len(again) > maxConfigLength {
			return // escapes made it longer
		}
		back, err := ParseQueue("t", map[string]string{name: again})
		if err != nil || !reflect.DeepEqual(q, back) {
			t.Fatalf("%q became %q: %v", value, again, err)
		}
	})
}

// Older brokers reject a declaration with a key that they do not know, whatever its value is. All brokers must agree.
func TestNewKeysOfADeclarationNeedTheirLevel(t *testing.T) {
	for _, value := range []string{`{"in-memory":false}`, `{"In-Memory":null}`, `{"broker-only":false}`} {
		if _, _, err := Apply(atLevel(t, TrustLevel), 10, queueTopic(1, "a", value)); err == nil {
			t.Errorf("%s was accepted at level %d", value, TrustLevel)
		}
		applied(t, atLevel(t, BalsaLevel), queueTopic(1, "a", value))
	}
}

func TestAStreamIsNeverInMemory(t *testing.T) {
	c := queueTopic(1, "a", "")
	c.Configs = map[string]string{StreamConfig: `{"in-memory":true,"broker":1,"run":7}`}
	if _, _, err := Apply(atLevel(t, BalsaLevel), 10, c); err == nil {
		t.Error("an in-memory stream was accepted, although it has no ledger")
	}
}
