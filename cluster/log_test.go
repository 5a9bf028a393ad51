package cluster

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// loggedCluster is a cluster whose brokers write to one log.
type loggedCluster struct {
	t     *testing.T
	nodes []*Node
	dirs  []string
	log   testkit.Buffer
	read  int // the length of the log at the last call of expect
}

func startLogged(t *testing.T, brokers int) *loggedCluster {
	c := &loggedCluster{t: t, nodes: make([]*Node, brokers)}
	for i := range brokers {
		c.dirs = append(c.dirs, t.TempDir())
		c.start(i)
	}
	waitReady(t, c.nodes...)
	return c
}

func (c *loggedCluster) start(i int) {
	o := Options{NodeID: int32(i + 1), DataDir: c.dirs[i], BootstrapExpect: len(c.nodes)}
	o.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(&c.log, testbed.Log(c.t)), nil)).With("broker", i+1)
	for _, n := range c.nodes {
		if n != nil && n.ctx.Err() == nil {
			o.Join = append(o.Join, n.gossip.Addr)
		}
	}
	c.nodes[i] = startNode(c.t, o)
}

// expect waits until all texts were logged since its last call, and returns that part of the log.
func (c *loggedCluster) expect(texts ...string) string {
	c.t.Helper()
	for _, text := range texts {
		testkit.Until(c.t, text, func() bool { return strings.Contains(c.log.String()[c.read:], text) })
	}
	part := c.log.String()[c.read:]
	c.read += len(part)
	return part
}

func TestLogTellsPlannedStopsFromIncidents(t *testing.T) {
	awakeAndAsleep(t, func(t *testing.T, state sleepState) {
		c := startLogged(t, 3)
		state.enter(t, c.nodes, create(t, c.nodes[0], "orders", 3, 3))
		c.expect(`has a controller" broker=1`, `has a controller" broker=2`, `has a controller" broker=3`)
		for i := range c.nodes { // One of them is the controller.
			testkit.Must(t, c.nodes[i].Close(ctxFor(t)))
			log := c.expect("Broker has shut down", "Broker fenced", "Partitions are under-replicated")
			c.start(i)
			waitReady(t, c.nodes...)
			log += c.expect("last_stop=clean", "No partition is under-replicated", "has a controller")
			// A warning may come late. The other brokers must also see the recovery, or they log two stops as one.
			<-time.After(5 * time.Second)
			log += c.expect()
			if strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR") {
				t.Fatalf("the restart of broker %d:\n%s", i+1, log)
			}
		}
		c.nodes[1].Kill()
		c.nodes[2].Kill()
		c.expect(`WARN msg="Broker is down" broker=1 peer=3`, `WARN msg="The cluster has no controller" broker=1`,
			`WARN msg="Partitions are offline`, "orders:2", "total_offline=3")
		c.start(1)
		c.expect("last_stop=unclean", `have a leader again" broker=1`, "total_offline=0", `has a controller" broker=1`)
	})
}

func TestLastStopNeedsEvidence(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := startLogged(t, 1)
		c.expect("last_stop=none")
		stop := func() { testkit.Must(t, c.nodes[0].Close(ctxFor(t))) }
		failToStart := func() {
			if _, err := tryStart(t, Options{NodeID: 9, DataDir: c.dirs[0], BootstrapExpect: 1}); err == nil {
				t.Fatal("a broker with another ID has started")
			}
		}
		runOlderVersion := func() {
			testkit.Must(t, os.WriteFile(filepath.Join(c.dirs[0], datadir.LockFile), []byte("4321\n"), 0o644))
		}
		kill := func() { c.nodes[0].Kill() }
		for _, step := range []struct {
			end, then func()
			want      string
		}{
			{stop, failToStart, "clean"},
			{kill, failToStart, "unclean"},
			{stop, runOlderVersion, "unknown"},
			{kill, runOlderVersion, "unknown"},
		} {
			step.end()
			step.then()
			c.start(0)
			c.expect("last_stop=" + step.want)
		}
	})
}
