package meta

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func numberedID(n int) (id TopicID) {
	binary.BigEndian.PutUint64(id[8:], uint64(n+1))
	return id
}

// numberedQueue declares a queue as an AMQP client does. The command is decoded, as it is on a broker.
func numberedQueue(t testing.TB, n int) Command {
	q := &Queue{Name: fmt.Sprint("orders.", n), VHost: "/", Durable: true}
	q.Arguments = map[string]any{"x-queue-type": "quorum"}
	configs := q.TopicConfigs()
	name, value := q.Config()
	configs[name] = value
	c, err := DecodeCommand(EncodeCommand(CreateTopic{
		ID: numberedID(n), Name: q.Name, Partitions: [][]int32{{0, 1, 2}}, Configs: configs, DefaultFactor: true,
	}))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func numberedBinding(n int) Bind {
	return Bind{Source: QueueName{"/", "amq.topic"}, Binding: Binding{Topic: numberedID(n), Key: fmt.Sprint("user.", n)}}
}

func numberedParameter(n int) SetParameters {
	return SetParameters{[]Parameter{{ParameterKey{Component: "c", Name: fmt.Sprint(n)}, "1"}}}
}

func numberedGroup(n int) SetGroupConfigs {
	return SetGroupConfigs{Group: fmt.Sprint(n), Set: map[string]*string{"a": new("1")}}
}

// numberedACL returns a rule for a queue, which has an entry in every index.
func numberedACL(n int) ACL {
	scope := Scope{ScopeQueue, fmt.Sprint("vhost-", n), "orders", false}
	return ACL{scope.Resource(), ACLRule{"User:a", "*", kmsg.ACLOperationRead, true}}
}

func numberedUser(n int) SetUsers {
	return SetUsers{Secret: "x", Changes: []UserChange{{fmt.Sprint("user-", n), ScramSHA256, sha256Credential("1")}}}
}

func numberedQuota(n int) SetClientQuotas {
	user := QuotaEntity{User: QuotaName{Named, fmt.Sprint(n)}}
	return SetClientQuotas{Entity: user, Set: map[string]*float64{QuotaProducerRate: new(1.0)}}
}

// largeImage returns an image with three brokers, and the results of the commands that each function makes for the
// numbers below count.
func largeImage(t testing.TB, count int, makers ...func(n int) Command) *Image {
	img := NewImage()
	for id := range int32(3) {
		img = applied(t, img, RegisterBroker{Broker: Broker{ID: id, Incarnation: 1}})
	}
	draft := NewDraft(applied(t, img, FinalizeFeatures{
		Levels: map[string]int16{FeatureMetadata: MetadataLevel, FeatureBalsa: BalsaLevel},
	}))
	for n := range count {
		for _, command := range makers {
			if _, err := draft.Apply(command(n)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return draft.Image()
}

func boundQueues(t testing.TB, count int, more ...func(n int) Command) *Image {
	queue := func(n int) Command { return numberedQueue(t, n) }
	binding := func(n int) Command { return numberedBinding(n) }
	return largeImage(t, count, append(more, queue, binding)...)
}

// changesOf returns operations on an image from boundQueues, whose cost must not depend on the size of the image.
func changesOf(t testing.TB, img *Image) map[string]func() {
	apply := func(c Command, changes int) func() {
		return func() {
			if got := applied(t, img, c).TopicChanges(img); len(got) != changes {
				t.Fatalf("%T changed %d topics", c, len(got))
			}
		}
	}
	bind := numberedBinding(7)
	bind.Binding.Key = "another"
	return map[string]func(){
		"declare":   apply(numberedQueue(t, img.TopicCount()), 1),
		"delete":    apply(DeleteTopic{ID: numberedID(7)}, 1),
		"bind":      apply(bind, 0),
		"unbind":    apply(Unbind(numberedBinding(7)), 0),
		"reassign":  apply(SetReplicas{Topic: numberedID(7), Epoch: -1, Nodes: []int32{2, 1, 0}}, 1),
		"parameter": apply(numberedParameter(-1), 0),
		"group":     apply(numberedGroup(-1), 0),
		"allow":     apply(SetACLs{Add: []ACL{numberedACL(-1)}}, 0),
		"revoke":    apply(SetACLs{Remove: []ACL{numberedACL(7)}}, 0),
		"user":      apply(numberedUser(-1), 0),
		"quota":     apply(numberedQuota(-1), 0),
		"place": func() {
			spec := TopicSpec{Name: "orders.new", Partitions: 1, ReplicationFactor: 3}
			policy := Policy{MaxTopics: HardMaxTopics, MaxPartitions: HardMaxPartitions}
			if _, err := ValidateCreate(img, spec, nil, policy); err != nil {
				t.Fatal(err)
			}
		},
		"raise": func() { Raise(img, 3, 4, img.Unfenced, func(TopicID, int32) bool { return true }, Space{}) },
	}
}

func allocatedBytes(f func()) uint64 {
	const runs = 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range runs {
		f()
	}
	runtime.ReadMemStats(&after)
	return (after.TotalAlloc - before.TotalAlloc) / runs
}

// A change copies one path in each tree that it touches, and the trees of the larger image have one or two more levels.
func TestCostOfAChangeDoesNotGrowWithTheImage(t *testing.T) {
	more := []func(int) Command{
		func(n int) Command { return numberedParameter(n) }, func(n int) Command { return numberedGroup(n) },
		func(n int) Command { return numberedUser(n) }, func(n int) Command { return numberedQuota(n) },
		func(n int) Command { return SetACLs{Add: []ACL{numberedACL(n)}} },
	}
	small, large := changesOf(t, boundQueues(t, 400, more...)), changesOf(t, boundQueues(t, 20_000, more...))
	for name := range small {
		if few, many := allocatedBytes(small[name]), allocatedBytes(large[name]); many > 3*few+1024 {
			t.Errorf("%s allocates %d bytes among 400 queues, and %d among 20,000", name, few, many)
		}
	}
}

func TestTopicChangesAfterManySkippedImages(t *testing.T) {
	old := boundQueues(t, 10)
	draft := NewDraft(applied(t, old, DeleteTopic{ID: numberedID(3)}))
	const added = 2*maxJournal + 1
	for n := range added {
		if _, err := draft.Apply(numberedQueue(t, 10+n)); err != nil {
			t.Fatal(err)
		}
	}
	changes := draft.Image().TopicChanges(old)
	if len(changes) != added+1 || changes[0] != (TopicChange{Old: old.TopicByID(numberedID(3))}) {
		t.Errorf("%d changes, of which the first is %+v", len(changes), changes[0])
	}
}

func BenchmarkChange(b *testing.B) {
	for _, size := range []int{1000, 100_000} {
		for name, change := range changesOf(b, boundQueues(b, size)) {
			b.Run(fmt.Sprint(name, "/", size), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					change()
				}
			})
		}
	}
}

func BenchmarkLookup(b *testing.B) {
	for _, size := range []int{10, 100_000} {
		img := boundQueues(b, size)
		name, id := fmt.Sprint("orders.", size/3), numberedID(size/3)
		for by, lookup := range map[string]func() *Topic{
			"name":  func() *Topic { return img.Topic(name) },
			"id":    func() *Topic { return img.TopicByID(id) },
			"queue": func() *Topic { return img.Queue("/", name) },
		} {
			b.Run(fmt.Sprint(by, "/", size), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if lookup() == nil {
						b.Fatal("not found")
					}
				}
			})
		}
	}
}

// BenchmarkSnapshot writes and reads an image with 100,000 queues that have one binding each.
func BenchmarkSnapshot(b *testing.B) {
	const queues = 100_000
	img := boundQueues(b, queues)
	stored := EncodeImage(img)
	b.Run("encode", func(b *testing.B) {
		for b.Loop() {
			EncodeImage(img)
		}
		b.ReportMetric(float64(len(stored))/queues, "stored-B/queue")
	})
	b.Run("decode", func(b *testing.B) {
		heap := func() float64 {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			return float64(stats.HeapAlloc)
		}
		before := heap()
		var decoded *Image
		for b.Loop() {
			var err error
			if decoded, err = DecodeImage(stored); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric((heap()-before)/queues, "heap-B/queue")
		runtime.KeepAlive(decoded)
	})
	runtime.KeepAlive(img)
}
