package mirror_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A former primary has offsets from its own clients. They would apply again after the switch back.
func TestOutdatedOffsetsOfAFormerPrimaryAreNamed(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.produce("orders", "a", "b", "c")
	second.create(first.address, 1)
	second.do(api.MirrorFailover, trial)
	second.awaitState(api.MirrorPromoted)
	for _, group := range []string{"deleted", "rewound", "advanced"} {
		first.commit(group, "orders", 2)
	}
	second.commit("rewound", "orders", 1)
	second.commit("advanced", "orders", 3)
	second.reverse()
	check := func(m *api.Mirror) {
		t.Helper()
		named := leavesOut(m, api.NoticeDeletedGroup, "deleted") && leavesOut(m, api.NoticeOffsets, "rewound")
		if !named || len(m.LeftOut) != 2 {
			t.Errorf("%s: %+v", m.State, m.LeftOut)
		}
	}
	check(first.awaitRound())
	first.reverse()
	second.awaitCommitted("deleted", "orders", 2)
	check(first.awaitRound())
}

func TestStandbyDoesNotBringBackADeletedGroup(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.produce("orders", "a", "b", "c")
	first.commit("deleted", "orders", 1)
	first.commit("late", "orders", 1)
	second.create(first.address, 1)
	second.reverse()
	_, err := kadm.NewClient(second.client()).DeleteGroup(t.Context(), "deleted")
	testkit.Must(t, err)
	second.awaitRound()
	testkit.Must(t, equal(second.committed("deleted", "orders"), -1))
	first.commit("late", "orders", 2)
	second.awaitCommitted("late", "orders", 2)
}
