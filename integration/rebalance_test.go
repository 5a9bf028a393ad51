//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// grow starts more brokers and waits until all know them.
func grow(t *testing.T, c *harness.Cluster, to int) {
	t.Helper()
	for len(c.Nodes) < to {
		n, err := c.Add(len(c.Nodes) + 1)
		testkit.Must(t, err)
		testkit.Must(t, n.Start())
	}
	testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
	until(t, "all know the new brokers", func(ctx context.Context) error { return members(ctx, c, to) })
}

// killController kills it and starts it again a moment later.
func killController(t *testing.T, c *harness.Cluster) {
	t.Helper()
	id, err := c.Controller(deadline(t, 20*time.Second))
	testkit.Must(t, err)
	t.Logf("broker %d, the controller, is killed", id)
	testkit.Must(t, c.Node(id).Kill())
	time.Sleep(time.Second)
	testkit.Must(t, c.Node(id).Start())
}

// even waits until a plan has nothing to do and every broker holds its share. Not all brokers hear of the last change at once.
func even(ctx context.Context, t *testing.T, c *harness.Cluster) {
	t.Helper()
	was := givenUp(c)
	testkit.Must(t, harness.Until(ctx, 300*time.Millisecond, "wait for an even cluster", func() error {
		err := uneven(ctx, c)
		// A broker that others gave up has lost its leaderships, and gets them back only every five minutes.
		if now := givenUp(c); err != nil && now > was {
			was = now
			_, _ = balsa(ctx, c, "cluster", "rebalance", "--yes", "--wait", "--measure", "0")
		}
		return err
	}))
}

// givenUp counts how often brokers held others for gone.
func givenUp(c *harness.Cluster) (count int) {
	for _, n := range c.Nodes {
		count += strings.Count(n.Tail(1<<30), "Broker is down")
	}
	return count
}

func uneven(ctx context.Context, c *harness.Cluster) error {
	var p plan.Plan
	out, err := balsa(ctx, c, "cluster", "plan", "--measure", "0", "-o", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &p)
	}
	if err == nil && len(p.Moves) > 0 {
		err = fmt.Errorf("still to be moved: %+v", p.Moves)
	}
	if err != nil {
		return err
	}
	var nodes []struct{ ID, Leads, Replicas int }
	out, err = balsa(ctx, c, "cluster", "nodes", "-o", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &nodes)
	}
	if err == nil && len(nodes) != len(c.Nodes) {
		err = fmt.Errorf("%d brokers", len(nodes))
	}
	for _, n := range nodes {
		if n.Replicas < nodes[0].Replicas-1 || n.Replicas > nodes[0].Replicas+1 || n.Leads < nodes[0].Leads-1 || n.Leads > nodes[0].Leads+1 {
			return fmt.Errorf("uneven: %+v", nodes)
		}
	}
	return err
}

// partitionList is what balsa partition list tells.
type partitionList []struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
	Health    string  `json:"health"`
}

// One broker becomes three while producers and a reader work, and the controller is killed on the way. Internal topics and those made
// without a number of replicas end with three, all in sync; one made with one keeps one. Every acknowledged record is there once,
// and so are a group's offsets.
func TestGrowUnderLoad(t *testing.T) {
	t.Parallel()
	const partitions = 6
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: []string{"offsets.topic.num.partitions=6"}})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "load", partitions, -1, nil))
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "asked", 2, 1, nil))
	load, err := c.StartLoad("load", partitions, harness.LoadOptions{Readers: 1, RecordSize: 1000, Pace: 300 * time.Microsecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	cl, err := c.Client()
	testkit.Must(t, err)
	defer cl.Close()
	var offsets kadm.Offsets
	offsets.AddOffset("load", 0, 7, -1)
	until(t, "the group has offsets", func(ctx context.Context) error { return kadm.NewClient(cl).CommitAllOffsets(ctx, "g", offsets) })

	grow(t, c, 3)
	time.Sleep(500 * time.Millisecond)
	killController(t, c)
	testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
	until(t, "all partitions have three replicas", func(ctx context.Context) error {
		out, err := balsa(ctx, c, "partition", "list", "-o", "json")
		if err != nil {
			return err
		}
		var list partitionList
		testkit.Must(t, json.Unmarshal([]byte(out), &list))
		done, leads := map[string]int{}, map[int32]int{}
		for _, p := range list {
			want := 3
			if p.Topic == "asked" {
				want = 1
			}
			if len(p.Replicas) == want && len(p.InSync) == want && p.Health == "ok" {
				done[p.Topic]++
			}
			leads[p.Replicas[0]]++
		}
		if done["load"] != partitions || done["__consumer_offsets"] != 6 || done["asked"] != 2 {
			return fmt.Errorf("done: %v\n%s", done, out)
		}
		t.Logf("preferred leaders: %v", leads)
		return nil
	})
	testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	var committed kadm.OffsetResponses
	until(t, "the offsets are known", func(ctx context.Context) (err error) {
		committed, err = kadm.NewClient(cl).FetchOffsets(ctx, "g")
		return errors.Join(err, committed.Error())
	})
	if o, ok := committed.Lookup("load", 0); !ok || o.At != 7 {
		t.Errorf("the group's offset is %+v", o)
	}
	verifyHistory(t, c, load)
}

// Three brokers become five, and a rebalance evens them out while producers and a reader work. Its first run is killed, and during
// the second one the controller is. It ends with nothing left to move, every broker with its share of replicas and leaders, and every
// acknowledged record there once.
func TestRebalanceUnderLoad(t *testing.T) {
	t.Parallel()
	const partitions = 9
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "load", partitions, 3, nil))
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "single", 10, 1, nil))
	load, err := c.StartLoad("load", partitions, harness.LoadOptions{Readers: 1, RecordSize: 1000, Pace: 300 * time.Microsecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	grow(t, c, 5)
	out, err := balsa(deadline(t, 30*time.Second), c, "cluster", "plan", "--measure", "200ms")
	testkit.Must(t, err)
	t.Log(out)

	// The first run is killed after some moves: the second one goes on from where they are.
	// A rate of 0 holds some moves until just before the controller is killed.
	set := func(args ...string) {
		_, err := balsa(deadline(t, 30*time.Second), c, append([]string{"config", "set"}, args...)...)
		testkit.Must(t, err)
	}
	set("follower.replication.throttled.rate=0", "--broker", "4")
	set("follower.replication.throttled.replicas=*", "--topic", "load")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	out, err = balsa(ctx, c, "cluster", "rebalance", "--yes", "--wait", "--max-moves", "1", "--measure", "0")
	if err == nil {
		t.Fatalf("it was done before it was killed:\n%s", out)
	}
	result := make(chan error, 1)
	go func() {
		out, err := balsa(deadline(t, 3*time.Minute), c, "cluster", "rebalance", "--yes", "--wait", "--max-moves", "3",
			"--measure", "200ms")
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, out)
		}
		t.Log(out)
		result <- err
	}()
	time.Sleep(1500 * time.Millisecond)
	_, err = balsa(deadline(t, 30*time.Second), c, "partition", "reassign", "--remove-throttle")
	testkit.Must(t, err)
	killController(t, c)
	testkit.Must(t, <-result)
	testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
	even(deadline(t, 60*time.Second), t, c)

	// Onto all of the brokers, so that the replicas can be compared.
	_, err = reassign(deadline(t, 150*time.Second), c, "load", "--to", "1,2,3,4,5", "--wait", "--timeout", "120s")
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	verifyHistory(t, c, load)
}
