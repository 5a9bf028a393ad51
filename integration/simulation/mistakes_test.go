//go:build linux

package simulation

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/service/queue"
)

var mistakeSeeds = flag.Uint64("mistakes", 1, "the number of seeds with which each of an operator's mistakes is made")

// withSeeds runs a scene once for each seed.
func withSeeds(t *testing.T, o Options, f func(scene)) {
	first, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64) // 0 if it is not set
	for seed := first; seed < first+*mistakeSeeds && !t.Failed(); seed++ {
		o.Seed, o.Dir, o.Policy = seed, tempDir(t), "fsync"
		t.Logf("seed %d", seed)
		bubble(t, func(t *testing.T) { f(scene{startCluster(t, o), t}) })
	}
}

// diskCopy has the files of a disk by their relative names.
type diskCopy struct{ simulated, real map[string][]byte }

// copyDisk takes a snapshot of a disk, whose broker may be running.
func (s scene) copyDisk(b *Broker) diskCopy {
	synctest.Wait()
	dir := b.disk.Dir()
	return diskCopy{simulated: s.readTree(b.disk.FS(), dir, "."), real: s.readTree(vfs.OS(), dir, ".")}
}

// readTree returns the regular files below root/dir. A directory has no content, and its name ends with a slash.
func (s scene) readTree(fsys vfs.FS, root, dir string) map[string][]byte {
	files := map[string][]byte{dir + "/": nil}
	entries, err := fsys.ReadDir(filepath.Join(root, dir))
	s.must(err)
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		if e.IsDir() {
			maps.Copy(files, s.readTree(fsys, root, name))
		} else if e.Type()&fs.ModeSocket == 0 {
			files[name], err = vfs.ReadFile(fsys, filepath.Join(root, name), 1<<30)
			s.must(err)
		}
	}
	return files
}

// restoreDisk replaces the disk of a broker that is down.
func (s scene) restoreDisk(b *Broker, from diskCopy) {
	s.must(b.disk.Wipe(s.uint64()))
	write := func(fsys vfs.FS, files map[string][]byte) {
		for name, content := range files {
			path := filepath.Join(b.disk.Dir(), name)
			if strings.HasSuffix(name, "/") {
				s.must(vfs.MakeDir(fsys, path))
				continue
			}
			s.must(vfs.MakeDir(fsys, filepath.Dir(path)))
			s.must(vfs.WriteFile(fsys, filepath.Dir(path), path, content))
		}
	}
	write(b.disk.FS(), from.simulated)
	write(vfs.OS(), from.real)
}

// supervise restarts the brokers that ask for it, as balsa serve does, until done succeeds.
func (s scene) supervise(what string, done func() error) {
	s.t.Helper()
	err := s.wait(recoveryLimit, func() error {
		for _, b := range s.up() {
			if err := b.Process().failure(); errors.Is(err, datadir.ErrRestart) {
				s.must(errors.Join(b.Stop(), b.Start()))
			} else {
				s.must(err)
			}
		}
		return done()
	})
	if err != nil {
		s.t.Fatalf("waiting until %s: %v", what, err)
	}
}

func (s scene) superviseFor(d time.Duration) {
	s.t.Helper()
	end := time.Now().Add(d)
	s.supervise("the time has passed", func() error {
		if time.Now().Before(end) {
			return errors.New("it has not")
		}
		return nil
	})
}

// records is a topic with one writer for each partition.
type records struct {
	scene
	topic   meta.TopicID
	writers []*writer
}

func (s scene) newRecords(name string, partitions int32) records {
	topic, err := s.CreateTopic(s.t.Context(), name, partitions)
	s.must(err)
	r := records{scene: s, topic: topic.ID}
	for range partitions {
		r.writers = append(r.writers, &writer{slower: 200 * time.Millisecond})
	}
	return r
}

// writeDuring writes to all partitions while f runs.
func (r records) writeDuring(f func()) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(stop)
	for i, w := range r.writers {
		wg.Go(func() { w.run(r.Cluster, r.topic, int32(i), stop) })
	}
	f()
}

func (r records) writeFor(d time.Duration) { r.writeDuring(func() { time.Sleep(d) }) }

func (r records) awaitReplicated() {
	r.t.Helper()
	r.supervise("all replicas are in sync", func() error { return r.CheckReplicated(r.topic) })
}

// expectAll fails unless every acknowledged record is in its place.
func (r records) expectAll() {
	r.t.Helper()
	for i, w := range r.writers {
		_, mp, _ := r.any().Image().Lookup(r.topic, int32(i))
		if lost := w.check(r.t, r.Cluster, r.topic, mp); lost > 0 || len(w.acked) == 0 {
			r.t.Errorf("partition %d has lost %d of %d acknowledged records, want none of some", i, lost, len(w.acked))
		}
	}
}

// shuffled returns the brokers in an order that depends on the seed.
func (s scene) shuffled() []*Broker {
	first := s.intN(len(s.Brokers))
	return slices.Concat(s.Brokers[first:], s.Brokers[:first])
}

// witnessed is the time after a write within which the other brokers have stored a later mark of the disk.
const witnessed = 2500 * time.Millisecond

// The copy and a broker that lags are a majority, but only the third broker has all acknowledged records.
func TestMistakeRolledBackDiskDoesNotVote(t *testing.T) {
	for _, copied := range []string{"stopped", "running"} {
		t.Run(copied, func(t *testing.T) {
			withSeeds(t, Options{Brokers: 3}, func(s scene) {
				order := s.shuffled()
				complete, laggard, victim := order[0], order[1], order[2]
				early := s.newRecords("early", 2)
				early.writeFor(time.Second)
				if copied == "stopped" {
					s.must(victim.Stop())
				}
				old := s.copyDisk(victim)
				if copied == "stopped" {
					s.must(victim.Start())
				}
				late := s.newRecords("late", 2)
				time.Sleep(s.between(witnessed, 2*witnessed))

				s.must(laggard.Kill(s.intN(2) == 0))
				early.writeDuring(func() { late.writeFor(6 * time.Second) })
				s.must(errors.Join(complete.Kill(false), victim.Kill(false)))
				s.restoreDisk(victim, old)
				s.must(errors.Join(laggard.Start(), victim.Start()))
				s.superviseFor(s.between(5*time.Second, 15*time.Second))
				if err := nodeOf(victim).Ready(); err == nil || !strings.Contains(err.Error(), "older copy") {
					s.t.Errorf("the readiness of the copy is %v, want that it is an older copy", err)
				}

				s.must(complete.Start())
				early.awaitReplicated()
				late.awaitReplicated()
				early.expectAll()
				late.expectAll()
			})
		})
	}
}

// rollBackUnwitnessed rolls a disk back to a copy from a time after the laggard has stopped. These two then run as the
// cluster, while the broker that has all records is down. The result is the disk as it was before the rollback.
func (r records) rollBackUnwitnessed(complete, laggard, victim *Broker) (original diskCopy) {
	r.writeFor(time.Second)
	r.must(laggard.Kill(false))
	r.writeFor(r.between(0, 5*time.Second))
	old := r.copyDisk(victim)
	r.writeFor(5*time.Second + witnessed)
	original = r.copyDisk(victim)
	r.must(errors.Join(complete.Kill(r.intN(2) == 0), victim.Kill(false)))

	r.restoreDisk(victim, old)
	r.must(errors.Join(laggard.Start(), victim.Start()))
	r.supervise("the copy serves", func() error { return errors.Join(nodeOf(laggard).Ready(), nodeOf(victim).Ready()) })
	records{scene: r.scene, topic: r.topic, writers: []*writer{{}, {}}}.writeFor(time.Second)
	return original
}

func TestMistakeUnwitnessedCopyErasesNothing(t *testing.T) {
	const refusal = "refuse each other"
	withSeeds(t, Options{Brokers: 3}, func(s scene) {
		order, r := s.shuffled(), s.newRecords("orders", 2)
		complete, laggard, victim := order[0], order[1], order[2]
		original := r.rollBackUnwitnessed(complete, laggard, victim)

		// Both sides name the cause, and the one with a majority keeps serving.
		s.must(complete.Start())
		s.superviseFor(s.between(5*time.Second, 15*time.Second))
		if err := nodeOf(complete).Ready(); err == nil || !strings.Contains(err.Error(), refusal) {
			s.t.Errorf("the readiness of the broker with all records is %v, want %q", err, refusal)
		}
		for _, b := range order[1:] {
			n := nodeOf(b)
			fault := n.Surveys.Safety(s.t.Context()).Of(complete.ID).Fault
			if err := n.Ready(); err != nil || !strings.Contains(fault, refusal) {
				s.t.Errorf("broker %d has the readiness %v, and reports %q; want nil and %q", b.ID, err, fault, refusal)
			}
		}

		// The operator finds the original disk, and gives up the other history.
		s.must(errors.Join(laggard.Kill(false), laggard.disk.Wipe(s.uint64()), victim.Kill(false)))
		s.restoreDisk(victim, original)
		s.must(victim.Start())
		s.supervise("the original serves", func() error { return nodeOf(victim).Ready() })
		s.must(laggard.Start())
		r.awaitReplicated()
		r.expectAll()
	})
}

// The witness is busy, and crashes right after the first acknowledgement of a short run of the victim.
func TestMistakeCopyFromBeforeAShortRunIsNoticed(t *testing.T) {
	withSeeds(t, Options{Brokers: 3}, func(s scene) {
		order, r := s.shuffled(), s.newRecords("orders", 2)
		complete, laggard, victim := order[0], order[1], order[2]
		r.writeFor(10 * time.Second)
		s.must(errors.Join(laggard.Kill(false), victim.Kill(false)))
		old := s.copyDisk(victim)

		// Only the victim can give the records a majority.
		s.must(victim.Start())
		for acked := len(r.writers[0].acked); len(r.writers[0].acked) == acked; {
			r.writeFor(10 * time.Millisecond)
		}
		s.must(errors.Join(complete.Kill(true), victim.Kill(false)))

		s.restoreDisk(victim, old)
		s.must(errors.Join(complete.Start(), victim.Start()))
		s.superviseFor(3 * time.Second)
		if err := nodeOf(victim).Ready(); err == nil || !strings.Contains(err.Error(), "older copy") {
			s.t.Errorf("the readiness of the copy is %v, want that it is an older copy", err)
		}
	})
}

// The broker with all records remembers no mark, so only its log shows the mistake.
func TestRule28CommittedEntriesWaitForAnOperator(t *testing.T) {
	inScene(t, 3, func(s scene) {
		r := s.newRecords("orders", 2)
		complete := s.Brokers[s.any().Image().TopicByID(r.topic).Partitions[0].Replicas[0].Node-1]
		order := slices.DeleteFunc(s.shuffled(), func(b *Broker) bool { return b == complete })
		r.rollBackUnwitnessed(complete, order[0], order[1])
		history, err := datadir.ReadHistory(complete.disk.FS(), complete.disk.Dir())
		history.Seen = nil
		s.must(errors.Join(err, history.Save(complete.disk.FS(), complete.disk.Dir())))
		before := idsOn(s.any(), r.topic, complete.ID)

		for range 2 {
			s.must(errors.Join(complete.Kill(false), complete.Start()))
			s.superviseFor(15 * time.Second)
			failed := nodeOf(order[0]).Repair.Damaged(complete.ID)
			if len(failed) == 0 || !strings.Contains(failed[0].Waits, "only copy") {
				s.t.Fatalf("the failed replicas are %+v, want that they wait for an operator", failed)
			}
			if after := idsOn(nodeOf(order[0]), r.topic, complete.ID); !slices.Equal(after, before) {
				s.t.Fatalf("the broker has the replicas %v, want that it keeps %v", after, before)
			}
		}
		for _, f := range nodeOf(complete).Repair.Damaged(complete.ID) {
			_, err := nodeOf(order[0]).Repair.RebuildReplica(s.t.Context(), f.Topic, f.Partition, complete.ID, true)
			s.must(err)
		}
		r.awaitReplicated()
	})
}

func TestRule28IdleBrokerStoresAMarkOnlyWhenItStops(t *testing.T) {
	inScene(t, 3, func(s scene) {
		victim := s.Brokers[0]
		old := s.copyDisk(victim)
		time.Sleep(30 * time.Second)
		before, after := old.simulated[datadir.HistoryFile], s.copyDisk(victim).simulated[datadir.HistoryFile]
		if len(before) == 0 || !slices.Equal(before, after) {
			s.t.Errorf("the history of an idle broker was %s, and is %s; want no change", before, after)
		}

		s.must(victim.Stop())
		s.restoreDisk(victim, old)
		s.must(victim.Start())
		s.superviseFor(3 * time.Second)
		if err := nodeOf(victim).Ready(); err == nil || !strings.Contains(err.Error(), "older copy") {
			s.t.Errorf("the readiness of a copy from before a clean stop is %v, want that it is an older copy", err)
		}
	})
}

// The second rollback must not reuse the member of the controller group that the first one has made.
func TestMistakeDiskRolledBackTwice(t *testing.T) {
	const outdatedFault = "its disk is an older copy, so it does not vote"
	withSeeds(t, Options{Brokers: 3}, func(s scene) {
		victim, r := s.shuffled()[0], s.newRecords("orders", 2)
		r.writeFor(time.Second)
		old := s.copyDisk(victim)
		for generation := uint8(1); generation <= 2; generation++ {
			r.writeFor(1500 * time.Millisecond)
			before := idsOn(s.any(), r.topic, victim.ID)
			s.must(victim.Kill(false))
			s.restoreDisk(victim, old)
			s.must(victim.Start())
			r.writeFor(time.Second)
			s.supervise("another broker names the copy", func() error {
				other := nodeOf(s.Brokers[int(victim.ID)%len(s.Brokers)])
				if fault := other.Surveys.Safety(s.t.Context()).Of(victim.ID).Fault; fault != outdatedFault {
					return fmt.Errorf("the fault is %q", fault)
				}
				return nil
			})
			r.awaitReplicated()
			id, err := datadir.Read(victim.disk.FS(), victim.disk.Dir())
			if err != nil || id.Generation != generation {
				s.t.Fatalf("the disk has generation %d (%v), want %d", id.Generation, err, generation)
			}
			if after := idsOn(s.any(), r.topic, victim.ID); slices.Contains(after, before[0]) {
				s.t.Fatalf("the copy has the replicas %v, want new ones in place of %v", after, before)
			}
		}
		r.expectAll()
	})
}

func TestMistakeWholeClusterRestoredFromCopies(t *testing.T) {
	for _, apart := range []time.Duration{0, witnessed} {
		t.Run(fmt.Sprint(apart, " apart"), func(t *testing.T) {
			withSeeds(t, Options{Brokers: 3}, func(s scene) {
				r := s.newRecords("orders", 2)
				r.writeFor(time.Second)
				copies := map[*Broker]diskCopy{}
				for _, b := range s.shuffled() {
					copies[b] = s.copyDisk(b)
					if apart > 0 {
						s.newRecords(fmt.Sprint("after-", b.ID), 1)
					}
					time.Sleep(apart)
				}
				for _, b := range s.Brokers {
					s.must(b.Kill(false))
				}
				for _, b := range s.shuffled() {
					s.restoreDisk(b, copies[b])
					s.must(b.Start())
				}
				r.awaitReplicated()
				r.writeFor(time.Second)
				r.expectAll()
			})
		})
	}
}

// loseFirstBroker lets a broker lose its disk, and gives it the flags of a cluster's first broker.
func (s scene) loseFirstBroker() *Broker {
	first := s.shuffled()[0]
	s.must(errors.Join(first.Kill(false), first.disk.Wipe(s.uint64())))
	first.overrides = map[string]string{"balsa.join": "", "balsa.bootstrap.expect": "1"}
	return first
}

func TestMistakeFirstBrokerWithoutItsDiskJoins(t *testing.T) {
	withSeeds(t, Options{Brokers: 3}, func(s scene) {
		r := s.newRecords("orders", 2)
		r.writeFor(time.Second)
		first := s.loseFirstBroker()
		time.Sleep(s.between(0, 20*time.Second))
		s.must(first.Start())
		r.awaitReplicated()
		r.expectAll()
	})
}

func TestMistakeSecondClusterStopsWhenItIsFound(t *testing.T) {
	withSeeds(t, Options{Brokers: 3}, func(s scene) {
		first := s.loseFirstBroker()
		heal := s.cut(first, s.up()...)
		s.must(first.Start())
		s.must(s.wait(recoveryLimit, nodeOf(first).Ready))
		heal()

		var failure error
		s.must(s.wait(recoveryLimit, func() error {
			if failure = first.Process().failure(); failure == nil {
				return errors.New("the second cluster still runs")
			}
			return nil
		}))
		s.must(first.Stop())
		for _, err := range []error{failure, first.Start()} {
			if err == nil || !strings.Contains(err.Error(), "second cluster") {
				s.t.Errorf("the broker ends with %v, want that it has bootstrapped a second cluster", err)
			}
		}
	})
}

func TestMistakePauseKeepsTemporaryQueues(t *testing.T) {
	withSeeds(t, Options{Brokers: 3}, func(s scene) {
		order := s.shuffled()
		owner, other := order[0], order[1]
		_, err := queuesOf(owner).DeclareQueue(s.t.Context(), queue.Declare{VHost: vhost, Name: "jobs"})
		s.must(err)
		s.must(queuesOf(owner).Bind(s.t.Context(), queue.Binding{VHost: vhost, Source: fanout, Target: "jobs"}, ""))
		s.subscribe(owner, "exclusive", true)
		s.must(s.publish(other))

		// The others cannot tell a paused broker from one that is cut off.
		heal := s.cut(owner, order[1:]...)
		time.Sleep(s.between(15*time.Second, 50*time.Second))
		if nodeOf(other).Image().Unfenced(owner.ID) {
			s.t.Fatal("the paused broker is not fenced, want that it is")
		}
		heal()
		testkit.Must(s.t, s.WaitReady(recoveryLimit))
		s.expectMessages(other, "jobs", 1)
		s.expectMessages(owner, "exclusive", 1)

		// A broker that stays away must not keep the name, and the publishers of its exchange, forever.
		defer s.cut(owner, order[1:]...)()
		time.Sleep(80 * time.Second)
		for left := range nodeOf(other).Image().TemporaryQueues() {
			s.t.Errorf("queue %s exists 80 s after its broker has vanished, want that it is deleted", left.Name)
		}
	})
}
