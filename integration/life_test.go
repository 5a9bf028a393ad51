//go:build integration

package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// life is a cluster to which its operator does one thing after another, under load, while brokers die.
type life struct {
	*testing.T
	*harness.Cluster
	rng      *rand.Rand
	old, new string // binaries
	loads    []*harness.Load
	// down is held by whoever has a broker down, or changes which ones there are: never are two down at once.
	down    sync.Mutex
	leaving *harness.Node
}

// TestLifeCycle does in each round, in an order that the seed draws, all that an operator does to a cluster: three brokers become
// five and share the work, two go again, one comes back with an empty disk, a topic gets three replicas instead of one, all are
// restarted in turn, and all are taken to an older version and back. Meanwhile brokers are killed, every second time the controller.
// A round ends with three brokers that share everything evenly, equal replicas, and a history without a flaw. With BALSA_CONTAINERS
// set the brokers run in containers.
func TestLifeCycle(t *testing.T) {
	t.Parallel()
	l := &life{T: t, old: harness.BuildForTest(t, upgradeFrom())}
	var err error
	l.new, err = harness.Build()
	testkit.Must(t, err)
	drawn := seed(t)
	o := harness.Options{Nodes: 3, Binary: l.old} // what the newest version founds the older one may not know
	if os.Getenv("BALSA_CONTAINERS") != "" {
		o.Containers = containerNetwork(t)
	}
	l.Cluster = harness.StartForTest(t, o)
	l.roll(l.new)
	for round := range rounds(1) {
		l.rng = rand.New(rand.NewPCG(drawn, uint64(round)))
		l.round(round)
	}
}

func (l *life) round(round int) {
	l.Helper()
	began := time.Now()
	whole, single := fmt.Sprintf("whole-%d", round), fmt.Sprintf("single-%d", round)
	l.load(whole, 6, 3)
	l.load(single, 3, 1)
	steps := map[string]func(){
		"grow": l.grow, "drain": func() { l.retire(true) }, "decommission": func() { l.retire(false) }, "raise": func() { l.raise(single) },
		"empty disk": l.emptyDisk, "restart": func() { l.roll(l.new) }, "downgrade": func() { l.roll(l.old); l.roll(l.new) },
	}
	for _, name := range l.order() {
		begin := time.Now()
		l.whileKilling(steps[name])
		for _, load := range l.loads {
			testkit.Must(l.T, load.WaitAcks(deadline(l.T, time.Minute)))
		}
		l.Logf("round %d: %s took %v", round, name, time.Since(begin).Round(time.Millisecond))
	}
	l.rebalance()
	even(deadline(l.T, time.Minute), l.T, l.Cluster)
	l.healthy()
	verifyHistory(l.T, l.Cluster, l.loads...)
	if l.Failed() {
		l.FailNow()
	}
	l.loads = nil
	testkit.Must(l.T, l.Start(deadline(l.T, time.Minute)))
	l.command("topic", "delete", whole, single)
	l.Logf("round %d took %v", round, time.Since(began).Round(time.Millisecond))
}

// order draws one in which each step can be done: there must be brokers to spare before one goes, and no disk is emptied, nor a broker
// rid of all that it leads, while it has the only replica of a partition.
func (l *life) order() []string {
	steps := []string{"grow", "drain", "decommission", "raise", "empty disk", "restart", "downgrade"}
	before := func(a, b string) bool { return slices.Index(steps, a) < slices.Index(steps, b) }
	for {
		l.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		if before("grow", "drain") && before("grow", "decommission") && before("raise", "empty disk") && before("raise", "drain") {
			return steps
		}
	}
}

func (l *life) load(topic string, partitions int32, replicas int16) {
	l.Helper()
	testkit.Must(l.T, l.CreateTopic(deadline(l.T, 30*time.Second), topic, partitions, replicas, nil))
	load, err := l.StartLoad(topic, partitions, harness.LoadOptions{Readers: 1, Pace: 12 * time.Millisecond})
	testkit.Must(l.T, err)
	l.loads = append(l.loads, load)
	testkit.Must(l.T, load.WaitAcks(deadline(l.T, 30*time.Second)))
}

// strike is the death of a broker: any, or the controller.
type strike struct {
	controller  bool
	pick        int
	after, away time.Duration
}

// whileKilling does a step, and kills one to three brokers meanwhile or soon after, each when the one before is back.
func (l *life) whileKilling(step func()) {
	l.Helper()
	strikes := make([]strike, 1+l.rng.IntN(3))
	for i := range strikes {
		strikes[i] = strike{
			controller: l.rng.IntN(2) == 0, pick: l.rng.Int(),
			after: time.Duration(l.rng.IntN(2000)) * time.Millisecond, away: time.Duration(l.rng.IntN(1000)) * time.Millisecond,
		}
	}
	killed := make(chan error, 1)
	go func() {
		var err error
		for _, s := range strikes {
			time.Sleep(s.after)
			err = errors.Join(err, l.kill(s))
		}
		killed <- err
	}()
	defer func() {
		if err := <-killed; err != nil {
			l.Error(err)
		}
	}()
	step()
}

func (l *life) kill(s strike) error {
	l.down.Lock()
	defer l.down.Unlock()
	victim, who := l.Nodes[s.pick%len(l.Nodes)], ""
	if s.controller {
		id, err := l.Controller(deadline(l.T, time.Minute))
		if err != nil {
			return err
		}
		victim, who = cmp.Or(l.Node(id), victim), ", the controller," // one that has just gone may be named yet
	}
	l.Logf("%s broker %d%s is killed, and away for %v", time.Now().UTC().Format("15:04:05.000"), victim.ID, who, s.away)
	if err := victim.Kill(); err != nil {
		return err
	}
	time.Sleep(s.away)
	if err := victim.Start(); err != nil || victim == l.leaving { // which does not get ready any more
		return err
	}
	return victim.WaitReady(deadline(l.T, time.Minute))
}

// grow adds two brokers, with ids that are new or were somebody else's, and gives them their share.
func (l *life) grow() {
	l.Helper()
	for range 2 {
		id := 1 + l.rng.IntN(9)
		for l.Node(int32(id)) != nil {
			id = 1 + id%9
		}
		l.down.Lock()
		n, err := l.Add(id)
		if err == nil {
			n.Binary = l.new
			err = n.Start()
		}
		l.down.Unlock()
		testkit.Must(l.T, err)
	}
	until(l.T, "there are five brokers", func(ctx context.Context) error { return members(ctx, l.Cluster, 5) })
	l.rebalance()
}

func (l *life) rebalance() {
	l.Helper()
	l.command("cluster", "rebalance", "--yes", "--wait", "--measure", "1s")
}

// retire takes a broker out of the cluster, whose leaderships go first when it is drained, and throws its disk away.
func (l *life) retire(drained bool) {
	l.Helper()
	gone := l.Nodes[l.rng.IntN(len(l.Nodes))]
	id := fmt.Sprint(gone.ID)
	l.down.Lock()
	l.leaving = gone
	l.down.Unlock()
	if drained {
		l.operate(gone, "cluster", "drain", id, "--wait")
	}
	l.operate(gone, "cluster", "decommission", id, "--wait")
	l.down.Lock()
	defer l.down.Unlock()
	l.leaving = nil
	testkit.Must(l.T, gone.Stop())
	testkit.Must(l.T, gone.Wipe())
	l.Remove(gone)
	l.Rejoin()
}

// raise gives a topic three replicas, on any brokers. It is refused while one of them is down.
func (l *life) raise(topic string) {
	l.Helper()
	var to []string
	for _, i := range l.rng.Perm(len(l.Nodes))[:3] {
		to = append(to, fmt.Sprint(l.Nodes[i].ID))
	}
	until(l.T, topic+" has three replicas", func(ctx context.Context) error {
		_, err := balsa(ctx, l.Cluster, "partition", "reassign", topic, "--to", strings.Join(to, ","), "--wait")
		if err != nil {
			l.Log(err)
		}
		return err
	})
}

// emptyDisk has a broker come back without what it had. The others are to be whole before.
func (l *life) emptyDisk() {
	l.Helper()
	l.healthy()
	l.down.Lock()
	defer l.down.Unlock()
	n := l.Nodes[l.rng.IntN(len(l.Nodes))]
	testkit.Must(l.T, n.Kill())
	testkit.Must(l.T, n.Wipe())
	testkit.Must(l.T, n.Start())
	testkit.Must(l.T, n.WaitReady(deadline(l.T, time.Minute)))
}

// roll restarts every broker in turn, with a binary, as docs/upgrade.md says.
func (l *life) roll(to string) {
	l.Helper()
	for _, n := range l.Nodes {
		l.healthy()
		l.down.Lock()
		err := n.Stop()
		if n.Binary = to; err == nil {
			err = n.Start()
		}
		if err == nil {
			err = n.WaitReady(deadline(l.T, time.Minute))
		}
		l.down.Unlock()
		testkit.Must(l.T, err)
	}
}

// healthy waits until nothing is under-replicated and nothing moves.
func (l *life) healthy() {
	l.Helper()
	until(l.T, "the cluster is healthy", func(ctx context.Context) error {
		out, err := balsa(ctx, l.Cluster, "cluster", "status", "--check")
		if err == nil && !strings.Contains(out, "reassigning 0") {
			err = errors.New(out)
		}
		return err
	})
}

// command is one of those that ask the cluster as a client; it must get over whatever happens to single brokers.
func (l *life) command(args ...string) {
	l.Helper()
	out, err := balsa(deadline(l.T, 5*time.Minute), l.Cluster, args...)
	if err != nil {
		l.Fatalf("%v\n%s", err, out)
	}
}

// operate has any broker but the one that it is about do something. A broker that is down is asked again: each such command may be
// given twice.
func (l *life) operate(about *harness.Node, args ...string) {
	l.Helper()
	until(l.T, strings.Join(args, " "), func(ctx context.Context) error {
		n := l.Nodes[l.rng.IntN(len(l.Nodes))]
		if n == about {
			return errors.New("somebody else is asked")
		}
		_, err := operate(ctx, n, args...)
		if err != nil {
			l.Log(err)
		}
		return err
	})
}
