package backup

import (
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

func TestScheduledBackupsDoNotInheritDamage(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		store := &remotetest.Memory{}
		c := startCluster(t, store, 1)
		c.createTopic("orders", 1)
		c.produce("orders", 0, "a")
		piece := c.table(c.backUp())["orders-0"].Pieces[0]
		content, err := remotetest.ReadAll(t.Context(), store, piece.Object, 1<<20)
		testkit.Must(t, err)
		content[piece.Offset+piece.Size-1]++
		testkit.Must(t, store.Put(t.Context(), piece.Object, remote.Bytes(content)))

		c.change(meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"balsa.backup.interval.ms": new("1000")}})
		testkit.Until(t, "the damage is reported", func() bool { return c.status().DamagedCount > 0 })
		if job := c.verify(c.backUp().ID); job.State != api.JobDone {
			t.Errorf("the verification of a later backup is %+v, want it done", job)
		}
	})
}

func TestPartsCoverEveryObjectOnce(t *testing.T) {
	const objects, rounds = 100, 7
	read := map[string]int{}
	for turn := range uint64(rounds) {
		uses := map[string]*objectUse{}
		for i := range objects {
			uses[fmt.Sprint("object", i)] = &objectUse{extents: []*extent{{Size: leastPartBytes}}}
		}
		part{rounds, 1000 + turn}.narrow(uses)
		if len(uses) > objects/3 {
			t.Errorf("a part has %d of %d objects, want about a seventh", len(uses), objects)
		}
		for name := range uses {
			read[name]++
		}
	}
	for i := range objects {
		if n := read[fmt.Sprint("object", i)]; n != 1 {
			t.Errorf("object %d was read %d times, want once", i, n)
		}
	}
}
