//go:build robustness

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// kind is one kind of fault.
type kind struct {
	name        string
	what        string
	least, most time.Duration // the minimum and maximum duration of the fault
	// alone is true if the fault never overlaps another one.
	alone bool
	// single is true if the fault stands for the failure of only one broker. Unless it overlaps other faults, the test
	// first waits until the previous victim has returned.
	single bool
	// damages is true if the fault destroys data of one replica. The test then waits for all replicas to catch up, both
	// before and after the fault.
	damages bool
	// rolled is true if the fault needs partitions with more than one segment.
	rolled bool
	// liveness is true if begin also checks that partitions accept writes while the fault lasts.
	liveness bool
	// needs returns the reason why the fault cannot be used in an environment, or nil.
	needs func(e *environment) error
	// begin starts the fault at broker n and describes what it did. undo ends the fault.
	begin func(e *environment, s step, n *harness.Node) (undo func() error, did string, err error)
}

// errNothing means that a fault found nothing to act on.
var errNothing = errors.New("nothing to act on")

func noUndo() error { return nil }

func needsNet(e *environment) error  { return e.noNet }
func needsDisk(e *environment) error { return e.noDisk }

func kinds() []*kind {
	ms := time.Millisecond
	all := []*kind{
		{name: "kill", what: "kill -9 of one broker", least: ms, most: 1500 * ms, single: true, begin: kill(1)},
		{name: "kill-majority", what: "kill -9 of two brokers", least: ms, most: 1000 * ms, begin: kill(2)},
		{name: "kill-all", what: "kill -9 of all brokers at once", least: ms, most: 500 * ms, alone: true, begin: kill(3)},
		{name: "restart", what: "a broker is stopped (SIGTERM) and started", least: ms, most: 200 * ms, begin: restart},
		{name: "freeze", what: "SIGSTOP of one broker", least: 20 * ms, most: 8000 * ms, begin: freeze},
		{name: "isolate", what: "a broker is cut off from all brokers and clients", least: 20 * ms, most: 6000 * ms, needs: needsNet, begin: cut((*harness.Network).IsolateRules)},
		{name: "mute", what: "a broker can receive packets but cannot send any", least: 20 * ms, most: 6000 * ms, needs: needsNet, begin: cut((*harness.Network).MuteRules)},
		{name: "cut", what: "the link between two brokers is cut in both directions", least: 20 * ms, most: 6000 * ms, needs: needsNet, begin: cutLink((*harness.Network).LinkRules)},
		{name: "one-way", what: "the link between two brokers is cut in one direction", least: 20 * ms, most: 6000 * ms, needs: needsNet, begin: cutLink((*harness.Network).OneWayRules)},
		{name: "drop", what: "a broker's packets are lost at random", least: 100 * ms, most: 4000 * ms, needs: needsNet, begin: drop},
		{name: "delay", what: "a broker's packets are delayed", least: 100 * ms, most: 4000 * ms, needs: needsNet, begin: delay},
		{name: "full", what: "a broker's disk is full", least: 50 * ms, most: 2000 * ms, needs: needsDisk, begin: full(1)},
		{name: "full-all", what: "all brokers' disks are full", least: 50 * ms, most: 2000 * ms, alone: true, needs: needsDisk, begin: full(3)},
		{name: "slow-sync", what: "a broker's syncs are slow", least: 100 * ms, most: 5000 * ms, begin: slowSync},
		{name: "fail-sync", what: "a broker's syncs fail, then it is restarted", least: 20 * ms, most: 500 * ms, alone: true, damages: true, begin: failSync},
		{
			name: "slow-fail-sync", what: "a broker's syncs become slow and fail, then it is restarted",
			least: 500 * ms, most: 2000 * ms, alone: true, damages: true, begin: slowFailSync,
		},
		{name: "clock", what: "a broker's clock jumps", least: 200 * ms, most: 4000 * ms, rolled: true, begin: jump},
		{name: "wipe", what: "a broker's disk is replaced by an empty one", least: ms, most: 200 * ms, alone: true, damages: true, begin: wipe},
		{name: "addresses", what: "all brokers restart with new addresses", least: ms, most: 100 * ms, alone: true, begin: addresses},
	}
	for _, f := range harness.FileKinds() {
		rolled := f == "closed" || f == "index" || f == "checkpoint" || f == "state"
		all = append(all,
			&kind{
				name: "flip-" + f, what: "a bit of a file flips while the broker is down: " + f, least: ms, most: 50 * ms, alone: true, damages: true, rolled: rolled,
				begin: damage(f, harness.FlipBit),
			},
			&kind{
				name: "truncate-" + f, what: "a file is truncated while the broker is down: " + f, least: ms, most: 50 * ms, alone: true, damages: true, rolled: rolled,
				begin: damage(f, harness.Truncate),
			},
			&kind{
				name: "remove-" + f, what: "a file is deleted while the broker is down: " + f, least: ms, most: 50 * ms, alone: true, damages: true, rolled: rolled,
				begin: damage(f, harness.Remove),
			})
	}
	return append(all, livenessKinds()...)
}

func startAgain(nodes ...*harness.Node) func() error {
	return func() error {
		var errs []error
		for _, n := range nodes {
			if !n.Running() {
				errs = append(errs, n.Start())
			}
		}
		return errors.Join(errs...)
	}
}

func kill(count int) func(*environment, step, *harness.Node) (func() error, string, error) {
	return func(e *environment, _ step, n *harness.Node) (func() error, string, error) {
		var nodes []*harness.Node
		for i := range count {
			nodes = append(nodes, e.c.Nodes[(n.ID-1+i)%brokers])
		}
		var did []int
		ended := make(chan error, count)
		for _, m := range nodes {
			did = append(did, m.ID)
			go func() {
				if !m.Running() {
					ended <- nil
					return
				}
				ended <- m.Kill()
			}()
		}
		var errs []error
		for range nodes {
			errs = append(errs, <-ended)
		}
		return startAgain(nodes...), fmt.Sprint("killed ", did), errors.Join(errs...)
	}
}

func restart(_ *environment, _ step, n *harness.Node) (func() error, string, error) {
	if !n.Running() {
		return noUndo, "", errNothing
	}

	// An overlapping fault may have frozen the broker, which would then never handle the signal.
	if err := n.Resume(); err != nil {
		return noUndo, "", err
	}
	return startAgain(n), fmt.Sprintf("stopped %d", n.ID), n.Stop()
}

func freeze(_ *environment, _ step, n *harness.Node) (func() error, string, error) {
	if !n.Running() {
		return noUndo, "", errNothing
	}
	undo := func() error {
		if n.Running() {
			return n.Resume()
		}
		return nil
	}
	return undo, fmt.Sprintf("froze %d", n.ID), n.Pause()
}

func cut(rules func(*harness.Network, int) []harness.Rule) func(*environment, step, *harness.Node) (func() error, string, error) {
	return func(e *environment, _ step, n *harness.Node) (func() error, string, error) {
		undo, err := e.net.Apply(rules(e.net, n.ID))
		return undo, fmt.Sprintf("broker %d", n.ID), err
	}
}

func cutLink(rules func(n *harness.Network, a, b int) []harness.Rule) func(*environment, step, *harness.Node) (func() error, string, error) {
	return func(e *environment, s step, n *harness.Node) (func() error, string, error) {
		other := (n.ID-1+s.other)%brokers + 1
		undo, err := e.net.Apply(rules(e.net, n.ID, other))
		return undo, fmt.Sprintf("from %d to %d", n.ID, other), err
	}
}

func drop(e *environment, s step, n *harness.Node) (func() error, string, error) {
	share := 0.02 + 0.4*s.rng().Float64()
	undo, err := e.net.Apply(e.net.LossRules(n.ID, share))
	return undo, fmt.Sprintf("%.0f %% of what %d sends", 100*share, n.ID), err
}

func delay(e *environment, s step, n *harness.Node) (func() error, string, error) {
	if e.delayed[n.ID] {
		return noUndo, "", errNothing
	}
	by := between(s.rng(), 5*time.Millisecond, 400*time.Millisecond)
	how, undo, err := e.net.Delay(n.ID, by)
	if err != nil {
		return noUndo, "", err
	}
	e.delayed[n.ID] = true
	return func() error { delete(e.delayed, n.ID); return undo() }, fmt.Sprintf("what %d sends by %v (%s)", n.ID, by.Round(time.Millisecond), how), nil
}

// fullClusters limits how many clusters have all their disks full at once. The disks are in memory, and sixteen full
// clusters would take 18 GiB and stall the whole machine.
var fullClusters = make(chan struct{}, 3)

func full(count int) func(*environment, step, *harness.Node) (func() error, string, error) {
	return func(e *environment, _ step, n *harness.Node) (func() error, string, error) {
		release := func() {}
		// Waiting here cannot deadlock, because this fault never overlaps another fault in the same cluster.
		if count > 1 {
			fullClusters <- struct{}{}
			release = sync.OnceFunc(func() { <-fullClusters })
		}
		var files []string
		var did []int
		var errs []error
		for i := range count {
			m := e.c.Nodes[(n.ID-1+i)%brokers]
			file, err := m.Fill(0)
			files, did, errs = append(files, file), append(did, m.ID), append(errs, err)
		}
		if errors.Join(errs...) != nil {
			release() // the round aborts and never calls the undo function
		}
		return func() error {
			var errs []error
			for _, file := range files {
				if err := os.Remove(file); !errors.Is(err, os.ErrNotExist) {
					errs = append(errs, err)
				}
			}
			release()
			return errors.Join(errs...)
		}, fmt.Sprint("disks of ", did), errors.Join(errs...)
	}
}

func slowSync(_ *environment, s step, n *harness.Node) (func() error, string, error) {
	by := between(s.rng(), 5*time.Millisecond, 2*time.Second)
	return func() error { return n.SetFaults(harness.Faults{}) },
		fmt.Sprintf("of %d by %v", n.ID, by.Round(time.Millisecond)), n.SetFaults(harness.Faults{SyncDelay: by})
}

func failSync(e *environment, s step, n *harness.Node) (func() error, string, error) {
	of := []string{"/topics/", "votes.db", "raft.db", "/"}[s.rng().IntN(4)]
	return breakSyncs(e, n, harness.Faults{SyncFails: of})
}

// slowFailSync makes syncs fail only after a delay, during which the followers store what a leader has sent early.
func slowFailSync(e *environment, s step, n *harness.Node) (func() error, string, error) {
	by := between(s.rng(), 50*time.Millisecond, 400*time.Millisecond)
	if err := n.SetFaults(harness.Faults{SyncDelay: by}); err != nil {
		return noUndo, "", err
	}
	e.sleep(2 * by)
	return breakSyncs(e, n, harness.Faults{SyncDelay: by, SyncFails: "/"})
}

// breakSyncs injects failing syncs. Ending the fault restarts the broker.
func breakSyncs(e *environment, n *harness.Node, f harness.Faults) (func() error, string, error) {
	e.mayExit[n.ID] = true
	undo := func() error {
		err := n.SetFaults(harness.Faults{})
		if n.Running() {
			err = errors.Join(err, n.Kill())
		}
		return errors.Join(err, startAgain(n)())
	}
	did := fmt.Sprintf("of %d, of files with %q, after %v", n.ID, f.SyncFails, f.SyncDelay.Round(time.Millisecond))
	return undo, did, n.SetFaults(f)
}

// maxJump is far above the topics' retention.ms, to check that a leader with a wrong clock deletes nothing (safety rule
// 19).
const maxJump = 60 * 24 * time.Hour

// jump shifts a broker's clock. Only one clock is wrong at a time, because queues use the median of the clocks.
func jump(e *environment, s step, n *harness.Node) (func() error, string, error) {
	if e.clockWrong {
		return noUndo, "", errNothing
	}
	rng := s.rng()
	by := between(rng, time.Second, maxJump)
	if rng.IntN(2) == 0 {
		by = -by
	}
	e.clockWrong = true
	undo := func() error {
		e.clockWrong = false
		return n.SetFaults(harness.Faults{})
	}
	return undo, fmt.Sprintf("of %d by %v", n.ID, by.Round(time.Second)), n.SetFaults(harness.Faults{ClockOffset: by})
}

func wipe(_ *environment, _ step, n *harness.Node) (func() error, string, error) {
	if !n.Running() {
		return noUndo, "", errNothing
	}
	if err := n.Kill(); err != nil {
		return noUndo, "", err
	}
	return startAgain(n), fmt.Sprintf("broker %d", n.ID), n.Wipe()
}

func addresses(e *environment, _ step, _ *harness.Node) (func() error, string, error) {
	var did []string
	for _, n := range e.c.Nodes {
		if n.Running() {
			if err := n.Kill(); err != nil {
				return noUndo, "", err
			}
		}
		if err := n.NewAddresses(); err != nil {
			return noUndo, "", err
		}
		did = append(did, n.KafkaAddr)
	}
	e.c.Rejoin()
	return startAgain(e.c.Nodes...), fmt.Sprint("now ", did), nil
}

// damage kills a broker and damages one of its files.
func damage(files string, how func(*rand.Rand, string) (string, error)) func(*environment, step, *harness.Node) (func() error, string, error) {
	return func(e *environment, s step, n *harness.Node) (func() error, string, error) {
		if files == "journal" {
			if err := e.provokeJournal(n); err != nil {
				return noUndo, "", err
			}
		}
		found, err := n.Files(files, e.topic)
		if err != nil || len(found) == 0 {
			return noUndo, "", errors.Join(err, errNothing)
		}
		e.mayExit[n.ID] = true
		if n.Running() {
			if err := n.Kill(); err != nil {
				return noUndo, "", err
			}
		}
		slices.Sort(found)
		rng := s.rng()
		file := found[rng.IntN(len(found))]
		did, err := how(rng, file)
		if errors.Is(err, harness.ErrEmptyFile) || errors.Is(err, os.ErrNotExist) {
			err = errNothing
		}
		return startAgain(n), fmt.Sprintf("broker %d, %s, %s", n.ID, file, did), err
	}
}

// provokeJournal slows down a broker's syncs until it has a journal. A broker creates one only when several appends
// wait for the disk at once, which does not happen on tmpfs.
func (e *environment) provokeJournal(n *harness.Node) error {
	if err := n.SetFaults(harness.Faults{SyncDelay: 200 * time.Millisecond}); err != nil {
		return err
	}
	// Without a journal, the caller finds nothing to damage.
	_ = harness.Until(e.timeout(5*time.Second), 20*time.Millisecond, "wait for the journal", func() error {
		if found, err := n.Files("journal", ""); err != nil || len(found) == 0 {
			return errNothing
		}
		return nil
	})
	if err := n.SetFaults(harness.Faults{}); err != nil {
		return err
	}
	return e.waitProgress() // fills the journal with acknowledged appends
}
