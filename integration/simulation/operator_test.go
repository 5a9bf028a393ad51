//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Rule 13: under `fsync` nothing is given up by itself. Two of a partition's three brokers are gone for good: it waits; an
// operator sees what would be lost, accepts it, and the third goes on with all that it has.
func TestRule13OperatorDecides(t *testing.T) {
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		c := startCluster(t, Options{Seed: 5, Brokers: 5, Dir: dir, Policy: "fsync"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		topics, errs := c.any().Admin.CreateTopics(ctx,
			[]admin.TopicSpec{{
				Name:       "orders",
				Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {5, 1, 4}},
			}}, false)
		if errs[0] != nil {
			t.Fatal(errs[0])
		}
		topic := topics[0]
		w := &writer{}
		write := func() {
			stop, ended := make(chan struct{}), make(chan struct{})
			go func() {
				w.run(c, topic.ID, 0, stop)
				close(ended)
			}()
			time.Sleep(10 * time.Second)
			close(stop)
			<-ended
		}
		write()
		n, _ := c.Brokers[0].Node()
		plan, err := n.Recovery.RecoverPartition(ctx, "orders", 0, -1, true)
		if err != nil || plan.Refused == "" || plan.Chosen {
			t.Fatalf("a partition that is led: %+v, %v", plan, err)
		}
		for _, b := range c.Brokers[3:] {
			if err := b.Kill(true); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Minute) // the controller finds other voters
		}
		if _, mp, _ := n.Image().Lookup(topic.ID, 0); mp.Recovery != nil || mp.Losses > 0 {
			t.Fatalf("something was chosen for a topic that is `fsync`: %+v", mp)
		}
		other, _ := c.Brokers[1].Node() // any broker will do
		if plan, err = other.Recovery.RecoverPartition(ctx, "orders", 0, -1, false); err != nil || plan.Choice != 1 || plan.Chosen || plan.Loss.Unheard != 2 || plan.Loss.AtMost != "unknown" {
			t.Fatalf("%+v, %v", plan, err)
		}
		if p, err := other.Recovery.RecoverPartition(ctx, "orders", 0, 2, true); err != nil || p.Refused == "" {
			t.Fatalf("a broker without a replica: %+v, %v", p, err)
		}
		if plan, err = other.Recovery.RecoverPartition(ctx, "orders", 0, 1, true); err != nil || !plan.Chosen {
			t.Fatalf("%+v, %v", plan, err)
		}
		led := func() error {
			_, _, err := c.leading(topic.ID, 0)
			return err
		}
		if err := c.wait(time.Minute, led); err != nil {
			t.Fatal(err)
		}
		write()
		// Those that are gone come back after all: their logs count no more.
		for _, b := range c.Brokers[3:] {
			if err := b.Start(); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.wait(recoveryLimit, func() error { return c.CheckReplicated(topic.ID) }); err != nil {
			t.Fatal(err)
		}
		var mp *meta.Partition
		if _, mp, _ = c.any().Image().Lookup(topic.ID, 0); mp.Losses != 1 || mp.Loss.Unheard != 2 {
			t.Fatalf("%+v", mp)
		}
		ignoreConfirms := *mp
		loss := *mp.Loss
		loss.Unheard = 0
		ignoreConfirms.Loss = &loss
		t.Logf("%d records lost", w.check(t, c, topic.ID, &ignoreConfirms))
	})
}

// On slow disks a registration takes longer than a broker waits for it at first. All get ready.
func TestSlowDisksAtTheStart(t *testing.T) {
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		startCluster(t, Options{Seed: 3, Brokers: 3, Dir: dir, Policy: "fsync", ControllerTime: 1100 * time.Millisecond})
	})
}

// A partition of five has lost three brokers. One of the lost starts again, is alive, and its disk hangs before its replica is
// open: it may have more than the others. All partitions at once are not recovered over its head.
func TestRecoverAllWaitsForTheLiving(t *testing.T) {
	wholeOnly(t)
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		c, topic := partitionOfFive(t, dir)
		n, _ := c.Brokers[0].Node()
		late := c.Brokers[2]
		if err := late.Start(); err != nil {
			t.Fatal(err)
		}
		late.paused.close()
		if err := c.wait(time.Minute, func() error {
			if !n.Alive(late.ID) {
				return errors.New("it is not alive")
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for _, accept := range []bool{false, true} {
			plans, err := n.Recovery.RecoverPartitions(t.Context(), "orders", accept)
			if err != nil || len(plans) != 1 || plans[0].Chosen || !strings.Contains(plans[0].Refused, "broker 3 is alive") {
				t.Fatalf("accept %v: %+v, %v", accept, plans, err)
			}
		}
		late.paused.open()
		// A sleeping partition has a stand-in as soon as the broker is alive, which is before its replica is open.
		testkit.Must(t, c.wait(recoveryLimit, func() error {
			_, err := c.replica(late.ID, topic.ID, 0)
			return err
		}))
		if err := c.wait(recoveryLimit, func() error { _, _, err := c.leading(topic.ID, 0); return err }); err != nil {
			t.Fatal(err)
		}
		if plans, err := n.Recovery.RecoverPartitions(t.Context(), "", true); err != nil || len(plans) != 0 {
			t.Fatalf("%+v, %v", plans, err)
		}
	})
}

// While a partition goes on from the log that an operator chose, another command does not choose another one.
func TestRecoveryUnderWayStands(t *testing.T) {
	wholeOnly(t)
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		c, topic := partitionOfFive(t, dir)
		n, _ := c.Brokers[0].Node()
		chosen := c.Brokers[1]
		chosen.paused.close()
		plan, err := n.Recovery.RecoverPartition(t.Context(), "orders", 0, chosen.ID, true)
		if err != nil || !plan.Chosen || plan.Choice != chosen.ID {
			t.Fatalf("%+v, %v", plan, err)
		}
		for range 10 {
			time.Sleep(time.Second)
			if plan, err := n.Recovery.RecoverPartition(t.Context(), "orders", 0, -1, true); err != nil || !plan.Chosen || plan.Choice != chosen.ID {
				t.Fatalf("%+v, %v", plan, err)
			}
			if plans, err := n.Recovery.RecoverPartitions(t.Context(), "", true); err != nil || len(plans) != 1 || !plans[0].Chosen || plans[0].Choice != chosen.ID {
				t.Fatalf("%+v, %v", plans, err)
			}
		}
		// Its broker is lost, too: another log is chosen.
		chosen.paused.open()
		if err := chosen.Kill(true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if plans, err := n.Recovery.RecoverPartitions(t.Context(), "", true); err != nil || len(plans) != 1 || !plans[0].Chosen || plans[0].Choice != 1 {
			t.Fatalf("%+v, %v", plans, err)
		}
		if err := c.wait(time.Minute, func() error { _, _, err := c.leading(topic.ID, 0); return err }); err != nil {
			t.Fatal(err)
		}
	})
}

// A partition is to go on from the log that an operator chose, and the broker that has it hangs. Those that were lost come back, lead,
// and take records: the choice falls, and these are there when the broker goes on.
func TestRule13ChoiceFallsWhenOthersLead(t *testing.T) {
	wholeOnly(t)
	t.Run("of a replica that stays", func(t *testing.T) { choiceFalls(t, nil) })
	t.Run("of a replica that is on its way out", func(t *testing.T) { choiceFalls(t, []int32{1, 3, 4, 5, 6}) })
}

// choiceFalls is the test with the partition on its way to other brokers; nil: to none.
func choiceFalls(t *testing.T, to []int32) {
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		c, topic := partitionOfFive(t, dir)
		n, _ := c.Brokers[0].Node()
		chosen := c.Brokers[1]
		if to != nil {
			if err := n.Admin.Reassign(t.Context(), false,
				admin.Reassignment{Topic: "orders", Nodes: to})[0]; err != nil {
				t.Fatal(err)
			}
		}
		chosen.paused.close()
		if plan, err := n.Recovery.RecoverPartition(t.Context(), "orders", 0, chosen.ID, true); err != nil || !plan.Chosen {
			t.Fatalf("%+v, %v", plan, err)
		}
		for _, b := range c.Brokers[2:5] {
			if err := b.Start(); err != nil {
				t.Fatal(err)
			}
		}
		w, stop, ended := &writer{}, make(chan struct{}), make(chan struct{})
		go func() {
			w.run(c, topic.ID, 0, stop)
			close(ended)
		}()
		if err := c.wait(recoveryLimit, func() error { _, _, err := c.leading(topic.ID, 0); return err }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		chosen.paused.open()
		time.Sleep(10 * time.Second)
		close(stop)
		<-ended
		if err := c.wait(recoveryLimit, func() error { return c.CheckReplicated(topic.ID) }); err != nil {
			t.Fatal(err)
		}
		_, mp, _ := c.any().Image().Lookup(topic.ID, 0)
		if len(w.acked) == 0 || w.check(t, c, topic.ID, mp) > 0 || mp.Losses > 0 || mp.Recovery != nil {
			t.Fatalf("%d records written; %+v", len(w.acked), mp)
		}
	})
}

// partitionOfFive is a cluster of seven with a topic on five, of which three are down.
func partitionOfFive(t *testing.T, dir string) (*Cluster, *meta.Topic) {
	t.Helper()
	c := startCluster(t, Options{Seed: 5, Brokers: 7, Dir: dir, Policy: "fsync"})
	time.Sleep(10 * time.Second) // the voters are chosen
	topics, errs := c.any().Admin.CreateTopics(t.Context(),
		[]admin.TopicSpec{{
			Name:       "orders",
			Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1, 2, 3, 4, 5}},
		}}, false)
	if errs[0] != nil {
		t.Fatal(errs[0])
	}
	// The replicas have a log only after the first write.
	testkit.Must(t, c.writeOne(topics[0]))
	testkit.Must(t, c.wait(time.Minute, func() error { return c.checkCaughtUp(topics[0].ID) }))
	n := nodeOf(c.Brokers[0])
	voters := len(n.Voters())
	for _, b := range c.Brokers[2:5] {
		testkit.Must(t, b.Kill(true))
		testkit.Must(t, c.wait(recoveryLimit, func() error {
			if now := n.Voters(); n.Image().Unfenced(b.ID) || slices.Contains(now, b.ID) || len(now) < voters {
				return fmt.Errorf("broker %d is not yet fenced and replaced; the voters are %v", b.ID, now)
			}
			return nil
		}))
	}
	time.Sleep(time.Minute) // The remaining replicas notice that they have no majority.
	return c, topics[0]
}
