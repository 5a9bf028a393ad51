package partition

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Of two membership changes based on the same configuration, Raft accepts only the first.
func TestChangeOfAnOlderConfigurationIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		add := func(id uint64, index uint64) error {
			r := Replica{Node: 7, ID: id}
			return l.p.Group().ChangeMembers(t.Context(), func(ra *raft.Raft) raft.IndexFuture {
				return ra.AddNonvoter(r.ServerID(), raft.ServerAddress(r.String()), index, 0)
			})
		}
		index := l.p.ConfigurationIndex()
		if index == 0 {
			t.Fatal("the first configuration has no index, so Raft would not compare it")
		}
		testkit.Must(t, add(201, index))
		if err := add(202, index); err == nil {
			t.Error("a change on an older configuration was taken")
		}
		synctest.Wait()
		if now := l.p.ConfigurationIndex(); now <= index {
			t.Errorf("the configuration's index is %d, as before", now)
		} else {
			testkit.Must(t, add(202, now))
		}
		c.stopAll()
	})
}
