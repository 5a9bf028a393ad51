package clients

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/retry"
)

const groupPartitions = 12

// maxBehind is how many records the members may be behind the producer: more than come while a session ends, and no more than a busy
// machine gets done in the time that finish waits.
const maxBehind = 60 * groupPartitions

// run is a topic that is written to all the time, its ledger, and what a member needs to read it.
type run struct {
	*ledger
	o       memberOptions
	members []*member
	zombies map[*member]bool
	stop    func() int
}

// begin starts the producer and the watch. The producer writes 10 records to each partition 10 times a second.
func begin(t *testing.T, o memberOptions) *run {
	t.Helper()
	if libraries[o.Library] == nil {
		t.Skipf("%s needs cgo (CGO_ENABLED=1 and a C compiler)", o.Library)
	}
	o.Brokers, o.Topic, o.Group = brokers(t), topic(t, groupPartitions), unique(t)
	r := &run{ledger: &ledger{}, o: o, zombies: map[*member]bool{}}
	r.watch(t, o.Group, o.Topic)
	cl := client(t, kgo.DefaultProduceTopic(o.Topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	ctx, cancel := context.WithCancel(t.Context())
	produced := make(chan int, 1)
	go func() {
		n := 0
		defer func() { produced <- n }()
		for ctx.Err() == nil {
			if n-r.processed() > maxBehind {
				time.Sleep(50 * time.Millisecond)
				continue
			}
			var rs []*kgo.Record
			for p := range int32(groupPartitions) {
				rs = append(rs, &kgo.Record{Partition: p, Value: fmt.Appendf(nil, "%d", n/groupPartitions)})
			}
			if err := cl.ProduceSync(context.WithoutCancel(ctx), rs...).FirstErr(); err != nil {
				t.Errorf("produce: %v", err)
				return
			}
			n += len(rs)
			_ = retry.Sleep(ctx, 50*time.Millisecond)
		}
	}()
	r.stop = func() int { cancel(); return <-produced }
	t.Cleanup(func() {
		cancel()
		if t.Failed() {
			for _, m := range r.members {
				m.story(t)
			}
		}
	})
	return r
}

func (r *run) join(t *testing.T, name string) *member {
	t.Helper()
	o := r.o
	if o.Instance != "" {
		o.Instance = o.Instance + "-" + name
	}
	m := r.ledger.join(t, name, o)
	r.members = append(r.members, m)
	return m
}

// share waits until members read every partition, each some of them and none two members. It looks back further the longer it takes:
// on a busy machine it takes a while until each partition has its turn.
func (r *run) share(t *testing.T, members ...*member) {
	t.Helper()
	began := time.Now()
	eventually(t, "members share the partitions", func() (bool, string) {
		since, got, sum := time.Now().Add(-400*time.Millisecond-time.Since(began)/8), "", 0
		ok, read := true, map[int32]bool{}
		for _, m := range members {
			ps := m.readSince(since)
			got += fmt.Sprintf("%s reads %d ", m.name, len(ps))
			sum += len(ps)
			ok = ok && len(ps) > 0
			for _, p := range ps {
				read[p] = true
			}
		}
		return ok && sum == groupPartitions && len(read) == groupPartitions, got
	})
}

// finish stops the producer, waits until all of it is processed and committed, makes the members leave, and checks.
func (r *run) finish(t *testing.T, members ...*member) {
	t.Helper()
	n := r.stop()
	eventually(t, "everything is processed", func() (bool, string) {
		return r.processed() == n, fmt.Sprintf("%d of %d records", r.processed(), n)
	})
	end := ends(t, r.o.Topic)
	eventually(t, "everything is committed", func() (bool, string) {
		at := committed(t, r.o.Group, r.o.Topic)
		return maps.Equal(at, end), fmt.Sprintf("%v of %v", at, end)
	})
	for _, m := range members {
		m.leave(t)
	}
	if r.o.Library == "segmentio" {
		for _, m := range r.members { // a reader gives, and commits, what it fetched in an earlier generation
			r.zombies[m] = true
		}
	}
	at := committed(t, r.o.Group, r.o.Topic)
	for p, e := range end {
		if at[p] != e {
			t.Errorf("partition %d: committed %d, its end is %d", p, at[p], e)
		}
	}
	again, err := r.check(end, r.zombies)
	if err != nil {
		t.Error(err)
	}
	t.Logf("%d records, %d processed again, %d changes of committed offsets seen", n, again, len(r.seen))
}

// TestGroups has members join, leave, crash and come back under load, in every protocol that a library has: all records
// are processed, none again after it was committed, no committed offset goes back.
func TestGroups(t *testing.T) {
	for _, o := range []memberOptions{
		{Library: "franz-go", Protocol: "range"},
		{Library: "franz-go", Protocol: "roundrobin"},
		{Library: "franz-go", Protocol: "sticky"},
		{Library: "franz-go", Protocol: "cooperative-sticky"},
		{Library: "franz-go", Protocol: "consumer-uniform"},
		{Library: "franz-go", Protocol: "consumer-range"},
		{Library: "sarama", Protocol: "range"},
		{Library: "sarama", Protocol: "roundrobin"},
		{Library: "sarama", Protocol: "sticky"},
		{Library: "segmentio", Protocol: "range"},
		{Library: "segmentio", Protocol: "roundrobin"},
		{Library: "confluent", Protocol: "range"},
		{Library: "confluent", Protocol: "roundrobin"},
		{Library: "confluent", Protocol: "cooperative-sticky"},
		{Library: "confluent", Protocol: "consumer-uniform"},
		{Library: "confluent", Protocol: "consumer-range"},
	} {
		t.Run(o.Library+"/"+o.Protocol, func(t *testing.T) {
			t.Parallel()
			r := begin(t, o)
			a := r.join(t, "a")
			r.share(t, a)
			b, c := r.join(t, "b"), r.join(t, "c")
			r.share(t, a, b, c)
			b.leave(t)
			r.share(t, a, c)
			c.crash(t)
			r.share(t, a)
			d := r.join(t, "d")
			r.share(t, a, d)
			// All leave; the group is empty; one that comes later goes on where they were.
			a.leave(t)
			d.leave(t)
			e := r.join(t, "e")
			r.share(t, e)
			r.finish(t, e)
		})
	}
}

// TestFrozenMember has a member stand still for longer than its session: the others take over, and when it goes on it
// disturbs nothing.
func TestFrozenMember(t *testing.T) {
	for _, o := range []memberOptions{
		{Library: "franz-go", Protocol: "cooperative-sticky"},
		{Library: "franz-go", Protocol: "consumer-uniform"},
		{Library: "sarama", Protocol: "range"},
		{Library: "segmentio", Protocol: "range"},
		{Library: "confluent", Protocol: "range"},
		{Library: "confluent", Protocol: "consumer-uniform"},
	} {
		t.Run(o.Library+"/"+o.Protocol, func(t *testing.T) {
			t.Parallel()
			r := begin(t, o)
			a, b := r.join(t, "a"), r.join(t, "b")
			r.share(t, a, b)
			b.freeze(t)
			r.zombies[b] = true
			r.share(t, a)
			b.thaw(t)
			r.share(t, a, b)
			r.finish(t, a, b)
		})
	}
}

// TestStaticMembers restarts a static member: the group does not rebalance while its session lasts, and it comes back to
// what it had.
func TestStaticMembers(t *testing.T) {
	for _, o := range []memberOptions{
		{Library: "franz-go", Protocol: "range"},
		{Library: "franz-go", Protocol: "cooperative-sticky"},
		{Library: "franz-go", Protocol: "consumer-uniform"},
		{Library: "sarama", Protocol: "range"},
		{Library: "confluent", Protocol: "range"},
		{Library: "confluent", Protocol: "consumer-uniform"},
	} {
		o.Instance = "instance"
		nextGen := strings.HasPrefix(o.Protocol, "consumer-")
		if !nextGen {
			o.Session = time.Minute // no session is to end
		}
		t.Run(o.Library+"/"+o.Protocol, func(t *testing.T) {
			t.Parallel()
			r := begin(t, o)
			if nextGen {
				longSession(t, r.o.Group, "20000")
			}
			a, b := r.join(t, "a"), r.join(t, "b")
			r.share(t, a, b)
			moved := func() int { return a.count("assigned") + a.count("revoked") + a.count("lost") }
			before := moved()
			if !nextGen || o.Library != "franz-go" {
				// kgo 1.22 leaves for a while without saying which instance does, which KIP-848 refuses: see below.
				b.leave(t)
				b = r.join(t, "b")
				r.share(t, a, b)
			}
			if !nextGen {
				b.crash(t)
				b = r.join(t, "b")
				r.share(t, a, b)
			}
			if now := moved(); now != before {
				t.Errorf("%d partitions of the other member moved while a static member restarted", now-before)
			}
			if nextGen {
				// The name of one that crashed stays taken until its session ends.
				b.crash(t)
				r.share(t, a)
				b = r.join(t, "b")
				r.share(t, a, b)
			}
			r.finish(t, a, b)
		})
	}
}
