package router

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Route routes without a memo.
var Route = (*Memo)(nil).Route

// world is the metadata of a test. Queues are there when they are first bound.
type world struct {
	t    testing.TB
	img  *meta.Image
	memo Memo // used by route, so that every test also checks what it remembers
}

func newWorld(t testing.TB) *world {
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.QueuesLevel}}
	w := &world{t: t, img: img}
	w.apply(meta.RegisterBroker{Broker: meta.Broker{ID: 1, Incarnation: 1, Features: map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: meta.QueuesLevel}}}})
	return w
}

func (w *world) apply(cs ...meta.Command) {
	w.t.Helper()
	w.img = meta.Batch(w.img, slices.Repeat([]uint64{w.img.Version + 1}, len(cs)), cs, func(i int, _ any, err error) {
		if err != nil {
			w.t.Fatalf("%+v: %v", cs[i], err)
		}
	})
}

func (w *world) queue(name string) meta.TopicID {
	if t := w.img.Queue("/", name); t != nil {
		return t.ID
	}
	id := meta.TopicID{}
	copy(id[:], name)
	w.apply(meta.CreateTopic{ID: id, Name: name, Partitions: [][]int32{{1}}, Configs: map[string]string{meta.QueueConfig: "{}"}})
	return id
}

func encoded1(t fieldtable.Table) string {
	if len(t) == 0 {
		return ""
	}
	return string(fieldtable.Append(nil, t))
}

func (w *world) exchange(name, kind string, arguments fieldtable.Table) {
	w.apply(meta.SetExchange{Name: meta.QueueName{VHost: "/", Name: name}, Exchange: meta.Exchange{Type: kind, Arguments: encoded1(arguments)}})
}

func (w *world) bind(source, queue, key string, arguments fieldtable.Table) {
	w.apply(meta.Bind{Source: meta.QueueName{VHost: "/", Name: source}, Binding: meta.Binding{Topic: w.queue(queue), Key: key, Arguments: encoded1(arguments)}})
}

func (w *world) bindExchange(source, target, key string) {
	w.apply(meta.Bind{Source: meta.QueueName{VHost: "/", Name: source}, Binding: meta.Binding{Exchange: target, Key: key}})
}

func properties(headers fieldtable.Table) []byte {
	if headers == nil {
		return nil
	}
	p := wire.Properties{Headers: headers}
	return p.Append(nil)
}

// route returns the names of the queues that get a message, sorted, each as often as it gets one.
func (w *world) route(exchange, key string, headers fieldtable.Table) string {
	w.t.Helper()
	m := &message.Message{Exchange: exchange, RoutingKey: key, Properties: properties(headers)}
	to, err := w.memo.Route(w.img, "/", m, nil)
	if err != nil {
		return err.Error()
	}
	var names []string
	for _, t := range to {
		names = append(names, t.Topic.Queue.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// Each exchange type, as RabbitMQ routes.
func TestRoute(t *testing.T) {
	w := newWorld(t)
	w.queue("q")
	w.bind("amq.direct", "a", "k", nil)
	w.bind("amq.direct", "b", "k", nil)
	w.bind("amq.direct", "b", "other", nil)
	w.bind("amq.direct", "empty", "", nil)
	w.bind("amq.fanout", "a", "x", nil)
	w.bind("amq.fanout", "a", "y", nil)
	w.bind("amq.fanout", "b", "", nil)
	for queue, pattern := range map[string]string{
		"all": "#", "one": "*", "two": "*.*", "head": "a.#", "tail": "#.c", "around": "#.b.#", "middle": "a.*.c", "exact": "a.b.c", "none": "", "many": "#.#.#", "atleast": "*.#.*", "word": "a.b#",
	} {
		w.bind("amq.topic", queue, pattern, nil)
	}
	w.exchange("internal", "fanout", nil)
	w.exchange("inside", "direct", nil)
	w.apply(meta.SetExchange{Name: meta.QueueName{VHost: "/", Name: "secret"}, Exchange: meta.Exchange{Type: "fanout", Internal: true}})
	w.bind("secret", "a", "", nil)
	w.bindExchange("inside", "secret", "in")
	for _, c := range []struct {
		what, exchange, key string
		headers             fieldtable.Table
		want                string
	}{
		{"default exchange: the queue of that name", "", "q", nil, "q"},
		{"default exchange: no such queue", "", "none of them", nil, ""},
		{"default exchange: CC, too", "", "q", fieldtable.Table{"CC": []any{"a", "q"}}, "a q"},
		{"unknown exchange", "unknown", "k", nil, ErrNoExchange.Error()},
		{"internal exchange", "secret", "k", nil, ErrInternal.Error()},
		{"an internal exchange behind another", "inside", "in", nil, "a"},
		{"direct", "amq.direct", "k", nil, "a b"},
		{"direct: no route", "amq.direct", "none", nil, ""},
		{"direct: the empty key", "amq.direct", "", nil, "empty"},
		{"direct: one copy, however many keys fit", "amq.direct", "k", fieldtable.Table{"CC": []any{"other"}, "BCC": []any{"k", "other"}}, "a b"},
		{"direct: BCC alone fits", "amq.direct", "none", fieldtable.Table{"BCC": []any{"other"}}, "b"},
		{"CC of a wrong type", "amq.direct", "k", fieldtable.Table{"CC": "other"}, ErrKeys.Error() + ": CC"},
		{"CC with a wrong element", "amq.direct", "k", fieldtable.Table{"BCC": []any{int32(1)}}, ErrKeys.Error() + ": BCC"},
		{"fanout: one copy, however many bindings", "amq.fanout", "any", nil, "a b"},
		{"topic: three words", "amq.topic", "a.b.c", nil, "all around atleast exact head many middle tail"},
		{"topic: one word", "amq.topic", "a", nil, "all head many one"},
		{"topic: # is zero words", "amq.topic", "c", nil, "all many one tail"},
		{"topic: two words", "amq.topic", "a.b", nil, "all around atleast head many two"},
		{"topic: the empty key has no words", "amq.topic", "", nil, "all many none"},
		{"topic: empty words count", "amq.topic", ".", nil, "all atleast many two"},
		{"topic: a word with # in it is a word", "amq.topic", "a.b#", nil, "all atleast head many two word"},
		{"topic: CC", "amq.topic", "x.y.z", fieldtable.Table{"CC": []any{"a.b.c"}}, "all around atleast exact head many middle tail"},
	} {
		if got := w.route(c.exchange, c.key, c.headers); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

func TestHeadersExchange(t *testing.T) {
	w := newWorld(t)
	for queue, arguments := range map[string]fieldtable.Table{
		"all":      {"a": int32(5), "b": "x"},
		"explicit": {"x-match": "all", "a": int64(5), "b": "x"},
		"any":      {"x-match": "any", "a": int8(5), "b": "x"},
		"present":  {"b": nil},
		"x":        {"a": int32(5), "x-c": "1"},
		"allx":     {"x-match": "all-with-x", "a": int32(5), "x-c": "1"},
		"anyx":     {"x-match": "any-with-x", "x-c": "1"},
		"anynone":  {"x-match": "any", "x-c": "1"},
		"nothing":  {},
	} {
		w.bind("amq.headers", queue, "", arguments)
	}
	for _, c := range []struct {
		what    string
		headers fieldtable.Table
		want    string
	}{
		{"no headers", nil, "nothing"},
		{"all fit", fieldtable.Table{"a": int32(5), "b": "x"}, "all any explicit nothing present x"},
		{"5 is 5 of any width", fieldtable.Table{"a": uint8(5), "b": "x"}, "all any explicit nothing present x"},
		{"5 is not \"5\"", fieldtable.Table{"a": "5", "b": "x"}, "any nothing present"},
		{"a void argument asks for presence", fieldtable.Table{"b": int32(1)}, "nothing present"},
		{"arguments that begin with x- count only with -with-x", fieldtable.Table{"a": int32(5), "x-c": "1"}, "allx any anyx nothing x"},
		{"a header that is void", fieldtable.Table{"a": nil, "b": nil}, "nothing present"},
	} {
		if got := w.route("amq.headers", "", c.headers); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
	for _, value := range []any{"some", int32(1)} {
		if CheckBinding("headers", fieldtable.Table{"x-match": value}) == nil || CheckBinding("direct", fieldtable.Table{"x-match": value}) != nil {
			t.Errorf("x-match %v", value)
		}
	}
}

// Exchanges that lead to each other, and alternate exchanges.
func TestExchangesBehindExchanges(t *testing.T) {
	w := newWorld(t)
	w.exchange("lost", "fanout", nil)
	w.bind("lost", "dead", "", nil)
	w.exchange("first", "direct", fieldtable.Table{"alternate-exchange": "lost"})
	w.exchange("second", "topic", fieldtable.Table{"alternate-exchange": "first"})
	w.exchange("loop", "direct", fieldtable.Table{"alternate-exchange": "loop"})
	w.exchange("nowhere", "direct", fieldtable.Table{"alternate-exchange": "does not exist"})
	w.bind("first", "a", "k", nil)
	w.bindExchange("first", "second", "k")
	w.bindExchange("second", "first", "k") // a cycle
	w.bindExchange("second", "nowhere", "deaf")
	w.bind("second", "b", "#.k", nil)
	for _, c := range []struct{ what, exchange, key, want string }{
		{"through both, once", "first", "k", "a b"},
		{"the other way round", "second", "k", "a b"},
		{"what has no route goes to the alternate exchange", "first", "x", "dead"},
		{"and on to its alternate exchange", "second", "x", "dead"},
		{"an exchange that is its own alternate", "loop", "x", ""},
		{"an alternate exchange that does not exist", "nowhere", "x", ""},
		{"a binding to an exchange is a route, also if that one has none", "second", "deaf", ""},
	} {
		if got := w.route(c.exchange, c.key, nil); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
	w.apply(meta.SetPolicy{Name: meta.QueueName{VHost: "/", Name: "p"}, Policy: meta.QueuePolicy{Pattern: "^amq[.]direct$", ApplyTo: "exchanges", Definition: `{"alternate-exchange":"lost"}`}})
	if got := w.route("amq.direct", "x", nil) + w.route("amq.topic", "x", nil); got != "dead" {
		t.Errorf("an alternate exchange by policy: %q", got)
	}
	if to, err := RouteLetter(w.img, "/", &message.Message{Exchange: "gone"}, nil); err != nil || len(to) > 0 {
		t.Errorf("a dead letter for an exchange that does not exist: %v, %v", to, err)
	}
}

func TestRecordKeys(t *testing.T) {
	w := newWorld(t)
	w.bind("amq.direct", "key", "k", nil)
	w.bind("amq.direct", "explicit", "k", fieldtable.Table{"x-record-key": "routing-key"})
	w.bind("amq.direct", "header", "k", fieldtable.Table{"x-record-key": "header:id"})
	w.bind("amq.direct", "none", "k", fieldtable.Table{"x-record-key": "none"})
	w.bind("amq.direct", "cc", "other", nil)
	w.bind("amq.fanout", "key", "", nil)
	route := func(exchange, key string, headers fieldtable.Table) map[string]string {
		to, err := Route(w.img, "/", &message.Message{Exchange: exchange, RoutingKey: key, Properties: properties(headers)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		keys := map[string]string{}
		for _, target := range to {
			keys[target.Topic.Name] = "no key"
			if target.Keyed {
				keys[target.Topic.Name] = target.Key
			}
		}
		return keys
	}
	for _, c := range []struct {
		exchange, key string
		headers       fieldtable.Table
		want          map[string]string
	}{
		{"amq.direct", "k", fieldtable.Table{"id": int32(7), "CC": []any{"other"}}, map[string]string{"key": "k", "explicit": "k", "header": "7", "none": "no key", "cc": "other"}},
		{"amq.direct", "k", nil, map[string]string{"key": "k", "explicit": "k", "header": "no key", "none": "no key"}},
		{"amq.fanout", "", nil, map[string]string{"key": "no key"}},
		{"", "key", nil, map[string]string{"key": "no key"}},
	} {
		if got := route(c.exchange, c.key, c.headers); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%+v: %v", c, got)
		}
	}
	for _, value := range []any{"header:", "key", int32(1)} {
		if err := CheckBinding("direct", fieldtable.Table{"x-record-key": value}); err == nil {
			t.Errorf("x-record-key %v is taken", value)
		}
	}
}

// All brokers choose the same key, in whatever order they have learned of the bindings.
func TestRecordKeyOfSeveralBindings(t *testing.T) {
	arguments := []fieldtable.Table{{"x-record-key": "none"}, {"x-record-key": "header:id"}, nil}
	var keys []string
	for first := range arguments {
		w := newWorld(t)
		for i := range arguments {
			w.bind("amq.topic", "q", "#", arguments[(first+i)%len(arguments)])
			to, err := Route(w.img, "/", &message.Message{Exchange: "amq.topic", RoutingKey: "k", Properties: properties(fieldtable.Table{"id": "7"})}, nil)
			if err != nil || len(to) != 1 {
				t.Fatal(to, err)
			}
			if i == len(arguments)-1 {
				keys = append(keys, to[0].Key)
			}
		}
	}
	if len(slices.Compact(keys)) != 1 {
		t.Errorf("keys %q", keys)
	}
}

// Publishers route while bindings come, each by the metadata that it has.
func TestRouteConcurrently(t *testing.T) {
	w := newWorld(t)
	w.queue("q")
	var images []*meta.Image
	for i := range 200 {
		w.bind("amq.direct", "q", fmt.Sprint("k", i), nil)
		images = append(images, w.img)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i, img := range images {
				for _, key := range []int{0, i, i + 1} {
					to, err := Route(img, "/", &message.Message{Exchange: "amq.direct", RoutingKey: fmt.Sprint("k", key)}, nil)
					if err != nil || (len(to) == 1) != (key <= i) {
						t.Errorf("key %d with %d bindings: %v, %v", key, i+1, to, err)
					}
				}
			}
		})
	}
	wg.Wait()
}

func TestErrorsAreKnown(t *testing.T) {
	w := newWorld(t)
	_, err := Route(w.img, "/", &message.Message{Exchange: "x"}, nil)
	if !errors.Is(err, ErrNoExchange) {
		t.Error(err)
	}
	if _, err = Route(w.img, "other", &message.Message{Exchange: "amq.direct"}, nil); !errors.Is(err, ErrNoExchange) {
		t.Error(err)
	}
}

// An exchange routes by its present bindings, whatever was bound and unbound between two messages.
func TestRouteWhileBindingsChange(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	for _, kind := range []string{"direct", "fanout", "topic", "headers"} {
		w := newWorld(t)
		w.exchange("x", kind, nil)
		source := meta.QueueName{VHost: "/", Name: "x"}
		for range 1500 {
			key := fmt.Sprint("k", random.IntN(40))
			b := meta.Binding{Topic: w.queue(fmt.Sprint("q", random.IntN(20))), Key: key, Arguments: encoded1(fieldtable.Table{"key": key})}
			if random.IntN(5) < 3 {
				w.apply(meta.Bind{Source: source, Binding: b})
			} else {
				w.apply(meta.Unbind{Source: source, Binding: b})
			}
			if random.IntN(3) > 0 {
				continue
			}
			key = fmt.Sprint("k", random.IntN(40))
			var want []string
			for b := range w.img.Exchange("/", "x").Bindings.All() {
				if name := w.img.TopicByID(b.Topic).Name; (kind == "fanout" || b.Key == key) && !slices.Contains(want, name) {
					want = append(want, name)
				}
			}
			slices.Sort(want)
			if got := w.route("x", key, fieldtable.Table{"key": key}); got != strings.Join(want, " ") {
				t.Fatalf("%s, key %s: %q, want %q", kind, key, got, want)
			}
		}
	}
}
