package plan

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// world is a cluster to plan for.
type world struct {
	brokers []Broker
	parts   []Partition
	o       Options
}

// genWorld draws clusters with up to maxBrokers brokers in up to racks racks, and up to maxParts partitions.
// of at least factor replicas, brokers allowing.
func genWorld(t *rapid.T, maxBrokers, maxParts, racks, factor int, trouble bool) world {
	w := world{o: Options{Tolerance: 0.1, SlackBytes: 10}}
	n := rapid.IntRange(1, maxBrokers).Draw(t, "brokers")
	registered := n
	for i := range n {
		b := Broker{ID: int32(i + 1), Alive: true}
		if racks > 0 {
			b.Rack = fmt.Sprint("r", rapid.IntRange(1, racks).Draw(t, "rack"))
		}
		if trouble {
			switch rapid.IntRange(0, 9).Draw(t, "state") {
			case 0:
				b.Alive = false
			case 1:
				b.Leaving = true
			case 2:
				b.Alive, b.Leaving = false, true
			}
		}
		w.brokers = append(w.brokers, b)
	}
	if trouble && rapid.Bool().Draw(t, "unregistered") {
		n++
	}
	ids := make([]int32, n)
	for i := range ids {
		ids[i] = int32(i + 1)
	}
	if trouble {
		registered = n
	}
	skew := rapid.IntRange(1, registered).Draw(t, "skew")
	for i := range rapid.IntRange(0, maxParts).Draw(t, "parts") {
		among := ids[:registered]
		if rapid.IntRange(0, 3).Draw(t, "crowded") > 0 {
			among = ids[:skew]
		}
		set := rapid.Permutation(among).Draw(t, "set")
		set = set[:min(len(set), rapid.IntRange(factor, 4).Draw(t, "factor"))]
		p := Partition{Topic: fmt.Sprint("t", i%3), ID: int32(i / 3), Replicas: slices.Clone(set)}
		p.Bytes = rapid.SampledFrom([]int64{0, 1, 5, 20, 100, 1000}).Draw(t, "bytes")
		p.Fixed = trouble && rapid.IntRange(0, 9).Draw(t, "fixed") == 0
		w.parts = append(w.parts, p)
	}
	return w
}

func (w world) broker(id int32) *Broker {
	for i := range w.brokers {
		if w.brokers[i].ID == id {
			return &w.brokers[i]
		}
	}
	return nil
}

func (w world) isOpen(id int32) bool {
	b := w.broker(id)
	return b != nil && b.Alive && !b.Leaving
}

// after is the world once the plan is carried out.
func (w world) after(p Plan) world {
	next := world{brokers: w.brokers, o: w.o}
	for _, x := range w.parts {
		for _, m := range p.Moves {
			if m.Topic == x.Topic && m.Partition == x.ID {
				x.Replicas = m.To
			}
		}
		next.parts = append(next.parts, x)
	}
	return next
}

// measure returns the scores of a plan, the most important first. Lower is better.
type measure struct {
	onLeaving, crowded, topicSquares, squares int
}

func (m measure) less(o measure) bool {
	return cmp.Or(m.onLeaving-o.onLeaving, m.crowded-o.crowded, m.topicSquares-o.topicSquares, m.squares-o.squares) < 0
}

// capFor is what capOf finds, by trying: the least bound on replicas in a rack under which a set of this size fits, on open
// brokers and those where the partition stays.
func (w world) capFor(p Partition, stays []int32) int {
	for c := 1; ; c++ {
		room, where := 0, map[string]int{}
		for _, b := range w.brokers {
			if w.isOpen(b.ID) || slices.Contains(stays, b.ID) {
				where[b.Rack]++
			}
		}
		for _, n := range where {
			room += min(n, c)
		}
		for _, id := range p.Replicas {
			if w.broker(id) == nil {
				room++
			}
		}
		if room >= len(p.Replicas) || c >= len(p.Replicas) {
			return c
		}
	}
}

func (w world) measure() (m measure, spread int) {
	loads, shares := map[int32]int{}, map[share]int{}
	for _, p := range w.parts {
		racks := map[string]int{}
		var stays []int32
		open := 0
		for _, id := range p.Replicas {
			if w.isOpen(id) {
				loads[id]++
				shares[share{p.Topic, id}]++
				open++
			} else {
				stays = append(stays, id)
			}
			if b := w.broker(id); b != nil {
				racks[b.Rack]++
				if b.Leaving && !p.Fixed {
					m.onLeaving++
				}
			}
		}
		if p.Fixed {
			continue
		}
		c := w.capFor(p, stays)
		for _, n := range racks {
			m.crowded += max(0, n-c)
		}
	}
	m.topicSquares = sumOfSquares(shares)
	lo, hi := math.MaxInt, 0
	for _, b := range w.brokers {
		if w.isOpen(b.ID) {
			n := loads[b.ID]
			m.squares += n * n
			lo, hi = min(lo, n), max(hi, n)
		}
	}
	return m, max(0, hi-lo)
}

// scatter is the sum of the squares of the open brokers' bytes.
func (w world) scatter() (sum float64) {
	held := map[int32]float64{}
	for _, p := range w.parts {
		for _, id := range p.Replicas {
			held[id] += float64(p.Bytes)
		}
	}
	for id, n := range held {
		if w.isOpen(id) {
			sum += n * n
		}
	}
	return sum
}

// Whatever the cluster: a plan keeps every factor, puts no two replicas of a partition on one broker, brings nothing to
// brokers that are down or leaving and takes nothing from those that are only down, leaves fixed partitions alone, makes
// nothing worse, tells the truth about what it does, is the same however its input is ordered, and leaves nothing to do.
func TestMake(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := genWorld(t, 9, 30, rapid.IntRange(0, 4).Draw(t, "racks"), 1, true)
		if rapid.Bool().Draw(t, "separate topics") {
			w.separate()
		}
		got := Make(w.brokers, w.parts, w.o)
		for _, m := range got.Moves {
			i := slices.IndexFunc(w.parts, func(p Partition) bool { return p.Topic == m.Topic && p.ID == m.Partition })
			if i < 0 || !slices.Equal(m.From, w.parts[i].Replicas) || slices.Equal(m.From, m.To) || w.parts[i].Fixed {
				t.Fatalf("%+v", m)
			}
			if len(m.To) != len(m.From) {
				t.Fatalf("another factor: %+v", m)
			}
			var added []int32
			for k, id := range m.To {
				if slices.Contains(m.To[:k], id) {
					t.Fatalf("twice on broker %d: %+v", id, m)
				}
				if !slices.Contains(m.From, id) {
					added = append(added, id)
					if !w.isOpen(id) {
						t.Fatalf("to broker %d, which is down or leaving: %+v", id, m)
					}
				}
			}
			for _, id := range m.From {
				if b := w.broker(id); (b == nil || !b.Alive && !b.Leaving) && !slices.Contains(m.To, id) {
					t.Fatalf("from broker %d, which is only down: %+v", id, m)
				}
			}
			slices.Sort(added)
			told := slices.Sorted(slices.Values(m.Added))
			if !slices.Equal(added, told) || m.Bytes != int64(len(added))*w.parts[i].Bytes || len(m.Reasons) == 0 {
				t.Fatalf("%+v", m)
			}
		}
		after := w.after(got)
		before, _ := w.measure()
		now, _ := after.measure()
		if before.less(now) {
			t.Fatalf("worse: %+v, before %+v", now, before)
		}
		swapped := slices.ContainsFunc(got.Moves, func(m Move) bool { return len(m.Added) > 0 && slices.Contains(m.Reasons, Leaders) })
		if before == now && !swapped && w.scatter() < after.scatter() {
			t.Fatalf("bytes are less even: %v, before %v", got.After, got.Before)
		}
		for _, l := range got.After {
			want := Load{Broker: l.Broker}
			for _, p := range after.parts {
				if slices.Contains(p.Replicas, l.Broker) {
					want.Replicas++
					want.Bytes += p.Bytes
				}
				if p.Replicas[0] == l.Broker {
					want.Leaders++
				}
			}
			if l != want {
				t.Fatalf("told %+v, is %+v", l, want)
			}
		}
		if again := Make(after.brokers, after.parts, w.o); len(again.Moves) > 0 {
			t.Fatalf("not the end: %+v\nafter %+v", again.Moves, got.Moves)
		}
		slices.Reverse(w.brokers)
		slices.Reverse(w.parts)
		if twice := Make(w.brokers, w.parts, w.o); !reflect.DeepEqual(got, twice) {
			t.Fatalf("the order of the input matters: %+v, %+v", got.Moves, twice.Moves)
		}
	})
}

// Without rack constraints, the brokers' numbers of replicas and of preferred leaderships end up differing by at most
// one. Only the surplus replicas move, plus some that balance the leaders of single-replica partitions. Bytes that
// justify no copy are ignored.
func TestFewestMovesWithoutRacks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		factor := rapid.IntRange(1, 2).Draw(t, "least factor")
		w := genWorld(t, 8, 40, 0, factor, false)
		w.separate()
		w.o.SlackBytes = math.MaxInt64 / 4
		got := Make(w.brokers, w.parts, w.o)
		var before []int
		total, moved := 0, 0
		for _, l := range got.Before {
			before = append(before, l.Replicas)
			total += l.Replicas
		}
		slices.Sort(before)
		slices.Reverse(before)
		bound := 0
		for i, n := range before { // those with most keep the one more that some must have
			fair := total / len(before)
			if i < total%len(before) {
				fair++
			}
			bound += max(0, n-fair)
		}
		for _, m := range got.Moves {
			moved += len(m.Added)
		}
		if _, spread := w.after(got).measure(); spread > 1 {
			t.Fatalf("uneven by %d: %+v", spread, got.After)
		}
		sole, at := 0, map[int32]int{}
		for _, p := range w.after(got).parts {
			if len(p.Replicas) == 1 {
				sole++
				if at[p.Replicas[0]]++; at[p.Replicas[0]] > (len(w.parts)+len(w.brokers)-1)/len(w.brokers) {
					t.Fatalf("only broker %d can lead so many: %+v", p.Replicas[0], got.Moves)
				}
			}
		}
		if moved < bound || moved > bound+2*sole {
			t.Fatalf("%d replicas move, %d would do: %+v", moved, bound, got.Moves)
		}
	})
}

// sets are all the ways to put n replicas on brokers.
func sets(brokers []int32, n int) [][]int32 {
	if n == 0 {
		return [][]int32{nil}
	}
	var all [][]int32
	for i, b := range brokers {
		for _, rest := range sets(brokers[i+1:], n-1) {
			all = append(all, append([]int32{b}, rest...))
		}
	}
	return all
}

// best tries everything: the least measure, and the fewest moves that reach it.
func (w world) best() (measure, int) {
	var open []int32
	for _, b := range w.brokers {
		if w.isOpen(b.ID) {
			open = append(open, b.ID)
		}
	}
	try := world{brokers: w.brokers, parts: slices.Clone(w.parts), o: w.o}
	best, fewest := measure{onLeaving: math.MaxInt}, 0
	var walk func(i, moved int)
	walk = func(i, moved int) {
		if i == len(w.parts) {
			if m, _ := try.measure(); m.less(best) || m == best && moved < fewest {
				best, fewest = m, moved
			}
			return
		}
		for _, set := range sets(open, len(w.parts[i].Replicas)) {
			came := 0
			for _, b := range set {
				if !slices.Contains(w.parts[i].Replicas, b) {
					came++
				}
			}
			try.parts[i].Replicas = set
			walk(i+1, moved+came)
		}
	}
	walk(0, 0)
	return best, fewest
}

// On clusters small enough to try everything, with racks of any sizes, a plan is as good as the best one, and takes few more
// moves than the fewest.
func TestBestOfSmallClusters(t *testing.T) {
	extra, all := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		w := genWorld(t, 5, 4, rapid.IntRange(0, 3).Draw(t, "racks"), 2, false)
		// Partitions with one replica also move for the sake of leaders.
		w.parts = slices.DeleteFunc(w.parts, func(p Partition) bool { return len(p.Replicas) == 1 })
		if len(w.brokers) > 2 && rapid.Bool().Draw(t, "empty one") {
			w.brokers[0].Leaving = true
			w.parts = slices.DeleteFunc(w.parts, func(p Partition) bool { return len(p.Replicas) >= len(w.brokers) })
		}
		w.separate()
		w.o.SlackBytes = math.MaxInt64 / 4
		got := Make(w.brokers, w.parts, w.o)
		want, fewest := w.best()
		moved := 0
		for _, m := range got.Moves {
			moved += len(m.Added)
		}
		if m, _ := w.after(got).measure(); m != want {
			t.Fatalf("%+v, the best is %+v: %+v", m, want, got.Moves)
		}
		all += fewest
		extra += moved - fewest
		if moved > fewest+1 {
			t.Fatalf("%d moves, %d do: %+v", moved, fewest, got.Moves)
		}
	})
	t.Logf("%d moves more than the %d needed", extra, all)
}

// Leaderships are as even as the replica sets allow, within each topic and then in total. The test tries every choice
// of a first replica.
func TestLeadersOfSmallClusters(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := genWorld(t, 5, 6, rapid.IntRange(0, 2).Draw(t, "racks"), 1, false)
		if rapid.Bool().Draw(t, "separate topics") {
			w.separate()
		}
		got := Make(w.brokers, w.parts, w.o)
		parts := w.after(got).parts
		leads, shares := map[int32]int{}, map[share]int{}
		count := func(p Partition, leader int32, n int) {
			leads[leader] += n
			shares[share{p.Topic, leader}] += n
		}
		score := func() int { return 1000*sumOfSquares(shares) + sumOfSquares(leads) }
		least := math.MaxInt
		var walk func(i int)
		walk = func(i int) {
			if i == len(parts) {
				least = min(least, score())
				return
			}
			for _, id := range parts[i].Replicas {
				count(parts[i], id, 1)
				walk(i + 1)
				count(parts[i], id, -1)
			}
		}
		walk(0)
		for _, p := range parts {
			count(p, p.Replicas[0], 1)
		}
		if score() != least {
			t.Fatalf("%+v: %d, the least is %d", parts, score(), least)
		}
	})
}

// grown returns a cluster of evenly loaded brokers in three racks, plus some empty brokers.
func grown(brokers, empty, partitions, factor int) (list []Broker, parts []Partition) {
	for i := range brokers {
		list = append(list, Broker{ID: int32(i + 1), Rack: fmt.Sprint("rack", i%3), Alive: true})
	}
	old := brokers - empty
	for i := range partitions {
		p := Partition{Topic: fmt.Sprint("topic", i/100), ID: int32(i % 100), Bytes: int64(i*7919%1000) << 20}
		for k := range factor {
			p.Replicas = append(p.Replicas, int32((i+k)%old+1))
		}
		parts = append(parts, p)
	}
	return list, parts
}

// New brokers get their share of replicas, bytes and leaderships, and not a replica moves more than that takes.
func TestGrown(t *testing.T) {
	brokers, parts := grown(6, 3, 300, 3)
	p := Make(brokers, parts, Options{SlackBytes: 1})
	moved, mean := 0, int64(0)
	for _, m := range p.Moves {
		moved += len(m.Added)
	}
	for _, l := range p.After {
		mean += l.Bytes / 6
	}
	if moved != 450 {
		t.Errorf("%d replicas move, three brokers lack 150 each", moved)
	}
	for _, l := range p.After {
		if l.Replicas != 150 || l.Leaders != 50 || l.Bytes < mean*8/10 || l.Bytes > mean*12/10 {
			t.Errorf("%+v, the mean is %d bytes", l, mean)
		}
	}
}

// Equal numbers, unequal bytes: two replicas change places, and no more.
func TestBytes(t *testing.T) {
	const gib = 1 << 30
	brokers := []Broker{{ID: 1, Alive: true}, {ID: 2, Alive: true}}
	parts := []Partition{
		{Topic: "a", ID: 0, Replicas: []int32{1}, Bytes: 40 * gib},
		{Topic: "a", ID: 1, Replicas: []int32{1}, Bytes: 30 * gib},
		{Topic: "b", ID: 0, Replicas: []int32{2}, Bytes: 8 * gib},
		{Topic: "b", ID: 1, Replicas: []int32{2}, Bytes: 9 * gib},
	}
	world{parts: parts}.separate()
	p := Make(brokers, parts, Options{})
	if len(p.Moves) != 2 || p.After[0].Replicas != 2 || p.After[0].Bytes < 35*gib || p.After[0].Bytes > 52*gib {
		t.Errorf("%+v", p)
	}
	parts[0].Bytes, parts[1].Bytes = 10*gib, 8*gib // within the tolerance
	if p := Make(brokers, parts, Options{}); len(p.Moves) > 0 {
		t.Errorf("%+v", p.Moves)
	}
	if p := Make(nil, nil, Options{}); len(p.Moves) > 0 {
		t.Errorf("%+v", p.Moves)
	}
}

// BenchmarkMakeLarge adds a fourth broker to three that have 100,000 empty partitions.
func BenchmarkMakeLarge(b *testing.B) {
	for _, perTopic := range []int{1, 2, 10_000} {
		b.Run(fmt.Sprint(perTopic, " partitions per topic"), func(b *testing.B) {
			brokers, parts := grown(4, 1, 100_000, 3)
			for i := range brokers {
				brokers[i].Rack = ""
			}
			for i := range parts {
				parts[i].Topic, parts[i].ID, parts[i].Bytes = fmt.Sprint("topic", i/perTopic), int32(i%perTopic), 0
			}
			for b.Loop() {
				Make(brokers, parts, Options{})
			}
		})
	}
}

func BenchmarkMake(b *testing.B) {
	for _, c := range []struct {
		name   string
		change func(brokers []Broker, parts []Partition)
	}{
		{"grown", func([]Broker, []Partition) {}},
		{"leaving", func(brokers []Broker, _ []Partition) { brokers[2].Leaving = true }},
		{"racks", func(brokers []Broker, _ []Partition) {
			for i := range brokers {
				brokers[i].Rack = fmt.Sprint("rack", min(i/4, 2)) // 4, 4 and 22 brokers
			}
		}},
		{"bytes", func(_ []Broker, parts []Partition) {
			for i := range parts {
				if parts[i].Replicas[0]%5 == 0 {
					parts[i].Bytes *= 50
				}
			}
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			brokers, parts := grown(30, 10, 10_000, 3)
			c.change(brokers, parts)
			var p Plan
			for b.Loop() {
				p = Make(brokers, parts, Options{})
			}
			b.ReportMetric(float64(len(p.Moves)), "moves")
		})
	}
}

// A broker that joins gets its share of the busy topic and of its leaderships, not only idle partitions, and without more moves.
func TestNewBrokerGetsTheBusyTopic(t *testing.T) {
	var brokers []Broker
	for id := range int32(4) {
		brokers = append(brokers, Broker{ID: id + 1, Alive: true})
	}
	var parts []Partition
	add := func(topic string, n int, bytes int64) {
		for i := range n {
			p := Partition{Topic: topic, ID: int32(i), Bytes: bytes}
			for k := range 3 {
				p.Replicas = append(p.Replicas, int32((i+k)%3+1))
			}
			parts = append(parts, p)
		}
	}
	add("__consumer_offsets", 50, 100)
	add("idle", 10, 0)
	add("orders", 12, 50<<20)
	count := func(parts []Partition, of func(p Partition, id int32) bool) (n [4]int) {
		for _, p := range parts {
			for id := range int32(4) {
				if p.Topic == "orders" && of(p, id+1) {
					n[id]++
				}
			}
		}
		return n
	}
	replicas := func(p Partition, id int32) bool { return slices.Contains(p.Replicas, id) }
	leads := func(p Partition, id int32) bool { return p.Replicas[0] == id }
	p := Make(brokers, parts, Options{})
	after := world{brokers: brokers, parts: parts}.after(p).parts
	moved := 0
	for _, m := range p.Moves {
		moved += len(m.Added)
	}
	if r, l := count(after, replicas), count(after, leads); moved != 54 || r != [4]int{9, 9, 9, 9} || l != [4]int{3, 3, 3, 3} {
		t.Errorf("%d replicas move; orders has %v replicas and %v leaders: %+v", moved, r, l, p.After)
	}

	// A cluster that an earlier version has evened out: the new broker is full, with idle partitions.
	for i := range parts {
		if parts[i].Topic == "__consumer_offsets" || parts[i].Topic == "idle" && i%2 == 0 {
			parts[i].Replicas[i%3] = 4
		}
	}
	after = world{brokers: brokers, parts: parts}.after(Make(brokers, parts, Options{})).parts
	if r, l := count(after, replicas), count(after, leads); r != [4]int{9, 9, 9, 9} || l != [4]int{3, 3, 3, 3} {
		t.Errorf("orders has %v replicas and %v leaders", r, l)
	}
}
