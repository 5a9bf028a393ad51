package assignor_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

func topic(n int) assignor.TopicID { return assignor.TopicID{15: byte(n + 1)} }

// spec generates a random group. If same is set, all members have the same subscription.
func spec(t *rapid.T, same bool) assignor.Spec {
	s := assignor.Spec{Topics: map[assignor.TopicID]int32{}}
	topics := rapid.IntRange(1, 5).Draw(t, "topics")
	for i := range topics {
		s.Topics[topic(i)] = rapid.Int32Range(0, 12).Draw(t, "partitions")
	}
	subscription := func() (ids []assignor.TopicID) {
		for i := range topics + 1 { // the last one does not exist
			if rapid.Bool().Draw(t, "subscribed") {
				ids = append(ids, topic(i))
			}
		}
		return ids
	}
	all := subscription()
	for i := range rapid.IntRange(1, 8).Draw(t, "members") {
		m := assignor.Member{ID: fmt.Sprintf("m%d", i), Topics: all}
		if !same {
			m.Topics = subscription()
		}
		if rapid.Bool().Draw(t, "static") {
			m.InstanceID = "i" + m.ID
		}
		s.Members = append(s.Members, m)
	}
	return s
}

// change applies a random change between two assignments, and records the previous assignment as the current one.
func change(t *rapid.T, s assignor.Spec, before assignor.Assignment, same bool) assignor.Spec {
	next := spec(t, same)
	for i, m := range next.Members {
		next.Members[i].Current = before[m.ID]
	}
	if rapid.Bool().Draw(t, "same topics") {
		next.Topics = s.Topics
	}
	return next
}

// check verifies that every partition of a subscribed topic has exactly one owner, which subscribes to it, and that no
// member is omitted.
func check(t *rapid.T, s assignor.Spec, a assignor.Assignment) {
	if len(a) != len(s.Members) {
		t.Fatalf("%d members, %d assignments", len(s.Members), len(a))
	}
	owners := map[assignor.TopicID]map[int32]string{}
	subscribed := map[assignor.TopicID]bool{}
	for _, m := range s.Members {
		for _, id := range m.Topics {
			subscribed[id] = true
		}
		for id, partitions := range a[m.ID] {
			if !slices.Contains(m.Topics, id) {
				t.Fatalf("%s got a topic that it is not subscribed to", m.ID)
			}
			if len(partitions) == 0 || !slices.IsSorted(partitions) {
				t.Fatalf("%s: partitions %v", m.ID, partitions)
			}
			for _, n := range partitions {
				if owners[id] == nil {
					owners[id] = map[int32]string{}
				}
				if other, taken := owners[id][n]; taken {
					t.Fatalf("%s and %s have partition %d", m.ID, other, n)
				}
				if n < 0 || n >= s.Topics[id] {
					t.Fatalf("partition %d of %d", n, s.Topics[id])
				}
				owners[id][n] = m.ID
			}
		}
	}
	for id, count := range s.Topics {
		if subscribed[id] && len(owners[id]) != int(count) {
			t.Fatalf("%d of %d partitions have an owner", len(owners[id]), count)
		}
	}
}

func load(p assignor.Partitions) (n int) {
	for _, partitions := range p {
		n += len(partitions)
	}
	return n
}

// moved counts the partitions that moved away from a valid owner.
func moved(s assignor.Spec, a assignor.Assignment) (n int) {
	for _, m := range s.Members {
		for id, partitions := range m.Current {
			if !slices.Contains(m.Topics, id) {
				continue
			}
			for _, p := range partitions {
				if p < s.Topics[id] && !slices.Contains(a[m.ID][id], p) {
					n++
				}
			}
		}
	}
	return n
}

func TestUniformSame(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := spec(t, true)
		a := assignor.Uniform(s)
		for range 3 {
			check(t, s, a)
			loads := []int{}
			total := 0
			for _, p := range a {
				loads = append(loads, load(p))
				total += load(p)
			}
			if slices.Max(loads)-slices.Min(loads) > 1 {
				t.Fatalf("loads %v", loads)
			}
			// The minimum to move is each member's excess over its share, if the remainder stays in place.
			share, extra, least := total/len(loads), total%len(loads), 0
			for _, m := range s.Members {
				have := 0
				for id, partitions := range m.Current {
					for _, p := range partitions {
						if slices.Contains(m.Topics, id) && p < s.Topics[id] {
							have++
						}
					}
				}
				if have > share && extra > 0 {
					extra--
					have--
				}
				least += max(0, have-share)
			}
			if got := moved(s, a); got != least {
				t.Fatalf("%d moved, %d had to", got, least)
			}
			s = change(t, s, a, true)
			a = assignor.Uniform(s)
		}
	})
}

// improvable reports whether a chain of transfers leads from a member to one with at least two partitions fewer. This
// defines an unbalanced assignment, using only reachability.
func improvable(s assignor.Spec, a assignor.Assignment) bool {
	subscribers := func(id assignor.TopicID) (ids []string) {
		for _, m := range s.Members {
			if slices.Contains(m.Topics, id) {
				ids = append(ids, m.ID)
			}
		}
		return ids
	}
	for _, m := range s.Members {
		seen := map[string]bool{m.ID: true}
		for queue := []string{m.ID}; len(queue) > 0; queue = queue[1:] {
			for id := range a[queue[0]] {
				for _, to := range subscribers(id) {
					if !seen[to] {
						seen[to] = true
						queue = append(queue, to)
					}
				}
			}
		}
		for to := range seen {
			if load(a[to]) <= load(a[m.ID])-2 {
				return true
			}
		}
	}
	return false
}

func TestUniformMixed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := spec(t, false)
		a := assignor.Uniform(s)
		for range 3 {
			check(t, s, a)
			if improvable(s, a) {
				t.Fatalf("not even: %v", a)
			}
			again := s
			again.Members = slices.Clone(s.Members)
			for i, m := range again.Members {
				again.Members[i].Current = a[m.ID]
			}
			if b := assignor.Uniform(again); !reflect.DeepEqual(a, b) {
				t.Fatalf("nothing changed, and %v became %v", a, b)
			}
			s = change(t, s, a, false)
			a = assignor.Uniform(s)
		}
	})
}

// A chain: only b can take a's excess, and only c has capacity.
func TestUniformChain(t *testing.T) {
	s := assignor.Spec{
		Topics: map[assignor.TopicID]int32{topic(0): 2, topic(1): 1},
		Members: []assignor.Member{
			{ID: "a", Topics: []assignor.TopicID{topic(0)}, Current: assignor.Partitions{topic(0): {0, 1}}},
			{ID: "b", Topics: []assignor.TopicID{topic(0), topic(1)}, Current: assignor.Partitions{topic(1): {0}}},
			{ID: "c", Topics: []assignor.TopicID{topic(1)}},
		},
	}
	want := assignor.Assignment{
		"a": {topic(0): {0}}, "b": {topic(0): {1}}, "c": {topic(1): {0}},
	}
	if got := assignor.Uniform(s); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v", got)
	}
}

func TestRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		same := rapid.Bool().Draw(t, "same")
		s := spec(t, same)
		a := assignor.Range(s)
		for range 3 {
			check(t, s, a)
			for id, count := range s.Topics {
				var loads []int
				for _, m := range s.Members {
					if slices.Contains(m.Topics, id) {
						loads = append(loads, len(a[m.ID][id]))
					}
				}
				if len(loads) > 0 && slices.Max(loads)-slices.Min(loads) > 1 {
					t.Fatalf("%d partitions divided %v", count, loads)
				}
				for other := range s.Topics {
					for _, m := range s.Members {
						alike := same && s.Topics[other] == count && slices.Contains(m.Topics, id) == slices.Contains(m.Topics, other)
						if alike && !slices.Equal(a[m.ID][id], a[m.ID][other]) {
							t.Fatalf("not co-partitioned: %v and %v", a[m.ID][id], a[m.ID][other])
						}
					}
				}
			}
			again := s
			again.Members = slices.Clone(s.Members)
			for i, m := range again.Members {
				again.Members[i].Current = a[m.ID]
			}
			if b := assignor.Range(again); !reflect.DeepEqual(a, b) {
				t.Fatalf("nothing changed, and %v became %v", a, b)
			}
			s = change(t, s, a, same)
			a = assignor.Range(s)
		}
	})
}

// The example from Apache Kafka's documentation: seven partitions of two topics, three members.
func TestRangeFresh(t *testing.T) {
	both := []assignor.TopicID{topic(0), topic(1)}
	s := assignor.Spec{
		Topics:  map[assignor.TopicID]int32{topic(0): 7, topic(1): 7},
		Members: []assignor.Member{{ID: "b", Topics: both}, {ID: "a", Topics: both}, {ID: "z", InstanceID: "i", Topics: both}},
	}
	of := func(p ...int32) assignor.Partitions { return assignor.Partitions{topic(0): p, topic(1): p} }
	want := assignor.Assignment{"z": of(0, 1, 2), "a": of(3, 4), "b": of(5, 6)}
	if got := assignor.Range(s); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v", got)
	}
}

func TestNames(t *testing.T) {
	if got := strings.Join(assignor.Names(), " "); got != "uniform range" {
		t.Fatalf("got %q", got)
	}
	if assignor.ByName[assignor.Default] == nil {
		t.Fatal("no default")
	}
}

// Measures only the assignor, when a group of 200 members on 400 partitions loses a member.
func BenchmarkAssign(b *testing.B) {
	for _, mixed := range []bool{false, true} {
		s := assignor.Spec{Topics: map[assignor.TopicID]int32{}}
		var all []assignor.TopicID
		for i := range 20 {
			s.Topics[topic(i)] = 20
			all = append(all, topic(i))
		}
		for i := range 200 {
			m := assignor.Member{ID: fmt.Sprintf("m%03d", i), Topics: all}
			if mixed {
				m.Topics = []assignor.TopicID{topic(i % 20), topic(i * 7 % 20), topic(i * 3 % 20)}
			}
			s.Members = append(s.Members, m)
		}
		for _, name := range slices.Sorted(maps.Keys(assignor.ByName)) {
			assign := assignor.ByName[name]
			for i, a := 0, assign(s); i < len(s.Members); i++ {
				s.Members[i].Current = a[s.Members[i].ID]
			}
			after := s
			after.Members = s.Members[1:]
			b.Run(fmt.Sprintf("%s/mixed=%v", name, mixed), func(b *testing.B) {
				for b.Loop() {
					assign(after)
				}
			})
		}
	}
}
