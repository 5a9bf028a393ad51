//go:build linux

package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

var sleepingMoveSeeds = flag.Uint64("sleeping-moves", 1, "number of seeds for the tests of moves that wake nothing")

// A move of a sleeping partition has these rounds: the copy, the vote, two steps for the new replica and for the others
// in turn, and the end. The report follows.
const sleepingRounds = 7

// The disturbances of a sleeping move. A fault strikes the broker with one of the first four roles.
const (
	faultOfOld = iota
	faultOfNew
	faultOfStandIn
	faultOfController
	cancellation
	onlyWrites
	disturbances
)

// sleepingMoves moves the partitions of a topic while they sleep, and watches for two leaders.
type sleepingMoves struct {
	t     *testing.T
	c     *Cluster
	topic *meta.Topic

	mu      sync.Mutex
	writers []writer            // by partition
	values  int                 // the number of attempted writes
	leaders map[[2]uint64]int32 // the elected leader's broker, by partition and term
}

// eachSleepingSeed runs a test on a new cluster for each seed from BALSA_SEED on, and then checks the records.
func eachSleepingSeed(t *testing.T, partitions int32, pause time.Duration, test func(*sleepingMoves)) {
	wholeOnly(t)
	first, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	for seed := first; seed < first+*sleepingMoveSeeds && !t.Failed(); seed++ {
		o := Options{
			Seed: seed, Brokers: 4, Dir: tempDir(t), Policy: "fsync", Latency: time.Millisecond,
			SyncTime: 4 * time.Millisecond, Sleep: time.Second,
		}
		o.Timing.MemberPause = pause
		bubble(t, func(t *testing.T) {
			c := startCluster(t, o)
			topic, err := c.CreateTopic(t.Context(), "orders", partitions)
			testkit.Must(t, err)
			s := &sleepingMoves{
				t: t, c: c, topic: topic, writers: make([]writer, partitions), leaders: map[[2]uint64]int32{},
			}
			test(s)
			s.awaitRest()
			s.checkRecords()
		})
	}
}

// After each round of a move that wakes nothing, a fault strikes, the move is cancelled, or a client writes. Every move
// ends, no acknowledged record is lost, and no term has two leaders. BALSA_SEED chooses the faults.
func TestFaultAfterEveryRoundOfASleepingMove(t *testing.T) {
	eachSleepingSeed(t, 1, stepPause, func(s *sleepingMoves) {
		for round := 1; round <= sleepingRounds; round++ {
			for what := range disturbances {
				from, to := s.begin()
				s.awaitRound(to, round)
				s.disturb(what, from, to)
			}
		}
	})
}

// The same happens within the rounds, to a batch with unwritten partitions, and to the replacement of a disk.
func TestFaultsDuringSleepingMoves(t *testing.T) {
	eachSleepingSeed(t, 6, 0, func(s *sleepingMoves) {
		for i := range 2 * disturbances {
			var from, to int32
			if i%3 == 2 {
				from, to = s.replaceDisk()
			} else {
				from, to = s.begin()
			}
			time.Sleep(s.c.between(0, 80*time.Millisecond))
			s.disturb((i+int(s.c.o.Seed))%disturbances, from, to)
		}
	})
}

// awaitRest waits until all partitions are fully replicated, have stopped moving, and sleep.
func (s *sleepingMoves) awaitRest() {
	s.t.Helper()
	c := s.c
	testkit.Must(s.t, c.WaitReady(recoveryLimit))
	err := c.wait(recoveryLimit, func() error {
		if c.isMoving(s.topic.ID) {
			return errors.New("a move has not ended")
		}
		for _, b := range c.Brokers {
			for i := range int32(len(s.writers)) {
				p, ok := nodeOf(b).Partition(s.topic.ID, i)
				if !nodeOf(b).Asleep(s.topic.ID, i) || ok && p.Sleep().Point() == nil {
					return fmt.Errorf("partition %d does not sleep at broker %d: %s", i, b.ID, s.describe(i))
				}
			}
		}
		return c.checkCaughtUp(s.topic.ID)
	})
	if err != nil {
		s.t.Fatalf("seed %d: %v: %v", c.o.Seed, c.Now(), err)
	}
}

// describe returns the states of a partition's replicas.
func (s *sleepingMoves) describe(part int32) (text string) {
	for _, b := range s.c.Brokers {
		if p, err := s.c.replica(b.ID, s.topic.ID, part); err == nil {
			text += fmt.Sprintf("\nbroker %d: %+v", b.ID, p.Status())
		}
	}
	return text
}

// begin moves one replica of each partition to the spare broker. It returns the two brokers for partition 0.
func (s *sleepingMoves) begin() (from, to int32) {
	s.awaitRest()
	var moves []admin.Reassignment
	for _, mp := range slices.Backward(s.c.any().Image().TopicByID(s.topic.ID).Partitions) {
		nodes, i := mp.Nodes(), s.c.intN(len(mp.Replicas))
		spare := slices.IndexFunc(s.c.Brokers, func(b *Broker) bool { return !slices.Contains(nodes, b.ID) })
		from, to = nodes[i], s.c.Brokers[spare].ID
		nodes[i] = to
		moves = append(moves, admin.Reassignment{Topic: s.topic.Name, Partition: mp.ID, Nodes: nodes})
	}
	testkit.Must(s.t, s.c.wait(recoveryLimit, func() error {
		return errors.Join(s.c.any().Admin.Reassign(s.t.Context(), false, moves...)...)
	}))
	return from, to
}

// replaceDisk gives a broker of partition 0 an empty disk, and returns when the metadata has its new replicas. It
// returns another broker of that partition too.
func (s *sleepingMoves) replaceDisk() (other, replaced int32) {
	s.awaitRest()
	replicas := s.c.any().Image().TopicByID(s.topic.ID).Partitions[0].Replicas
	old, witness := replicas[0], s.c.Brokers[replicas[1].Node-1]
	b := s.c.Brokers[old.Node-1]
	testkit.Must(s.t, errors.Join(b.Kill(false), b.disk.Wipe(s.c.uint64()), b.Start()))
	s.poll("the new disk is registered", func() bool {
		return nodeOf(witness).Image().Brokers[b.ID].Incarnation != old.Incarnation
	})
	return witness.ID, b.ID
}

func (s *sleepingMoves) poll(what string, done func() bool) {
	s.t.Helper()
	for began := time.Now(); !done(); time.Sleep(time.Millisecond) {
		if time.Since(began) > recoveryLimit {
			s.t.Fatalf("seed %d: %v: gave up waiting until %s", s.c.o.Seed, s.c.Now(), what)
		}
	}
}

// awaitRound returns when the move of partition 0 has completed a number of rounds, without waking.
func (s *sleepingMoves) awaitRound(to int32, round int) {
	s.t.Helper()
	var copied *partition.SleepPoint
	s.poll(fmt.Sprint("the end of round ", round), func() bool {
		p, err := s.c.replica(to, s.topic.ID, 0)
		if err != nil || p.Sleep().Point() == nil {
			return false
		}
		if copied == nil {
			copied = p.Sleep().Point()
		}
		switch {
		case p.Sleep().Point() != copied:
			return round == sleepingRounds
		case p.Sleep().Changing():
			return (round+1)/2 == 1+int(p.Group().LastIndex()-copied.Index) && round < sleepingRounds
		}
		return round == 1
	})
	if round == 4 || round == 6 { // the new replica has no part in these rounds
		time.Sleep(stepPause * 3 / 2)
	}
}

// disturb causes one disturbance. For some seconds, clients may write to every broker that claims to lead.
func (s *sleepingMoves) disturb(what int, from, to int32) {
	c := s.c
	ctx, cancel := context.WithTimeout(s.t.Context(), 6*time.Second)
	defer cancel()
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() { s.watchLeaders(ctx) })
	if what == onlyWrites || c.intN(2) == 0 {
		for _, b := range c.Brokers {
			clients.Go(func() { s.write(ctx, b) })
		}
	}

	switch what {
	case onlyWrites:
	case cancellation:
		for i := range int32(len(s.writers)) { // The move may have ended, and a replaced disk cannot be cancelled.
			_ = c.any().Admin.Reassign(ctx, false, admin.Reassignment{Topic: s.topic.Name, Partition: i})
		}
	default:
		standIn, _ := c.any().Leader(s.topic.ID, 0)
		victim := max([]int32{from, to, standIn.Node, c.any().Controller()}[what], 1)
		kind := []Kind{Kill, Power, Isolate, Deafen, Pause, PowerAll}[c.intN(6)]
		n := c.StartNemesis(nil, []Fault{{Kind: kind, A: int(victim - 1), For: 4 * time.Second, Seed: c.uint64()}})
		if n.Wait(); n.Counts()[kind] != 1 || len(n.Errors()) > 0 {
			s.t.Errorf("seed %d: %v %v", c.o.Seed, n.Log(), n.Errors())
		}
	}
}

// write sends records to a broker's replicas until ctx ends. It leaves the last of several partitions unwritten.
func (s *sleepingMoves) write(ctx context.Context, b *Broker) {
	for ctx.Err() == nil {
		part := int32(s.c.intN(max(len(s.writers)-1, 1)))
		if n, down := b.Node(); n != nil {
			s.writeOne(b, n, down, part)
		}
		time.Sleep(s.c.between(0, 600*time.Millisecond))
	}
}

func (s *sleepingMoves) writeOne(b *Broker, n *cluster.Node, down <-chan struct{}, part int32) {
	s.mu.Lock()
	s.values++
	value, end := fmt.Sprint("record ", s.values), int64(0)
	for _, w := range s.writers[part].acked {
		end = max(end, w.offset+1)
	}
	s.mu.Unlock()

	// A replica that confirms an outdated end is a second leader too.
	var problem string
	result := partition.AppendResult{Err: partition.ErrNotLeader}
	answered := ask(b, down, func() {
		problem = checkReplica(n, s.topic.ID, part, end)
		if p, ok := n.Partition(s.topic.ID, part); ok {
			var batch record.Builder
			batch.Add(time.Now().UnixMilli(), nil, []byte(value))
			result = p.Append(batch.Build(), -1, appendLimit).Result()
		}
	})
	if !answered {
		return
	}
	if problem != "" {
		s.t.Errorf("seed %d: broker %d, partition %d: %s", s.c.o.Seed, b.ID, part, problem)
	}
	if result.Err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.writers[part].acked = append(s.writers[part].acked, written{result.BaseOffset, value, time.Now()})
	}
}

// watchLeaders fails the test if two brokers are the elected leader of a partition in the same term.
func (s *sleepingMoves) watchLeaders(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		for _, b := range s.c.Brokers {
			for part := range int32(len(s.writers)) {
				p, err := s.c.replica(b.ID, s.topic.ID, part)
				if err != nil {
					continue
				}
				epoch, _ := p.Leading()
				if !p.Group().Leads(uint64(epoch)) {
					continue
				}
				key := [2]uint64{uint64(part), uint64(epoch)}
				if other, seen := s.leaders[key]; seen && other != b.ID {
					s.t.Errorf("seed %d: the brokers %d and %d lead partition %d in term %d",
						s.c.o.Seed, other, b.ID, part, epoch)
				}
				s.leaders[key] = b.ID
			}
		}
	}
}

// checkRecords compares the logs of all replicas with each other, and with the acknowledged records.
func (s *sleepingMoves) checkRecords() {
	t, c, acked := s.t, s.c, 0
	for i, mp := range c.any().Image().TopicByID(s.topic.ID).Partitions {
		s.compareLogs(&mp)
		if lost := s.writers[i].check(t, c, s.topic.ID, &mp); lost > 0 || mp.Losses > 0 {
			t.Errorf("seed %d: partition %d has lost %d records in %d recoveries", c.o.Seed, i, lost, mp.Losses)
		}
		acked += len(s.writers[i].acked)
	}
	if acked == 0 {
		t.Errorf("seed %d: no write was acknowledged", c.o.Seed)
	}
}

// compareLogs checks that the replicas of a sleeping partition have the same entries, including those of their moves.
func (s *sleepingMoves) compareLogs(mp *meta.Partition) {
	logs := map[string][]int32{}
	for _, r := range mp.Replicas {
		p, err := s.c.replica(r.Node, s.topic.ID, mp.ID)
		testkit.Must(s.t, err)
		var log []byte
		for index := uint64(1); index <= p.Group().LastIndex(); index++ {
			frame, err := p.Group().Frame(index)
			testkit.Must(s.t, err)
			log = append(log, frame...)
		}
		logs[string(log)] = append(logs[string(log)], r.Node)
	}
	if len(logs) != 1 {
		s.t.Errorf("seed %d: the replicas of partition %d have %d different logs", s.c.o.Seed, mp.ID, len(logs))
	}
}
