package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

func TestRestoreOfAnEmptiedTopicNamesTheBackupWithItsRecords(t *testing.T) {
	testbed.Simulate(t, testRestoreOfAnEmptiedTopicNamesTheBackupWithItsRecords)
}

func testRestoreOfAnEmptiedTopicNamesTheBackupWithItsRecords(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	plan := func() *api.Restore {
		r, err := c.first().Restore(t.Context(), api.RestoreRequest{Topic: "events", As: "copy", DryRun: true})
		testkit.Must(t, err)
		return r
	}
	c.createTopic("events", 2)
	c.backUp()
	c.produce("events", 1, "a")
	c.backUp()
	c.produce("events", 1, "b", "c")
	full := c.backUp()
	wantNote(t, plan(), "up to 3 records")
	if notes := fmt.Sprint(plan().Notes); strings.Contains(notes, "Older records") {
		t.Errorf("nothing was deleted, but the plan has the notes %s", notes)
	}

	// The backup is found behind several that lack the records.
	_, err := c.replica("events", 1).DeleteRecords(t.Context(), -1)
	testkit.Must(t, err)
	for range 3 {
		c.backUp()
		wantNote(t, plan(), "no records")
		wantNote(t, plan(), "name backup "+full.ID)
	}

	// Producers usually continue after such a mistake.
	c.produce("events", 0, "d")
	c.produce("events", 1, "e")
	c.backUp()
	wantNote(t, plan(), "up to 2 records")
	wantNote(t, plan(), "name backup "+full.ID)
}
