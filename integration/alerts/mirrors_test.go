package alerts

import (
	"os/exec"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The source of a mirror deletes records too early, loses a topic, is written after a failover, and dies.
func TestMirrors(t *testing.T) {
	source := harness.StartForTest(t, harness.Options{Nodes: 1})
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Set: []string{"balsa.mirror.dir="}})
	binary, err := harness.Build()
	testkit.Must(t, err)
	balsa := func(at *harness.Cluster, args ...string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), binary,
			append(args, "--brokers", at.Bootstrap()[0])...).CombinedOutput()
		if err != nil {
			t.Fatalf("balsa %v: %v: %s", args, err, out)
		}
	}
	cl := kafka(t, source)
	for _, topic := range []string{"trimmed", "deleted", "promoted"} {
		create(t, cl, topic, 1, 1, nil)
		produce(t, cl, topic, 0, 10)
	}
	balsa(c, "mirror", "create", "old", "--from", source.Bootstrap()[0], "--wait", "-c",
		"mirror.metadata.refresh.interval.ms=100")
	w := watch(t, c)
	w.tick()

	testkit.Must(t, c.Nodes[0].Kill())
	produce(t, cl, "trimmed", 0, 10)
	balsa(source, "topic", "empty", "trimmed", "--yes")
	testkit.Must(t, c.Nodes[0].Start())
	testkit.Must(t, c.WaitReady(t.Context()))
	w.step = time.Second // The alert lasts for an hour.
	w.expect(nil, "BalsaMirrorMissedRecords")
	w.step = 30 * time.Second

	balsa(c, "topic", "create", "taken")
	balsa(source, "topic", "create", "taken")
	w.expect(nil, "BalsaMirrorIncomplete")
	balsa(source, "topic", "delete", "deleted")
	w.expect(nil, "BalsaMirrorStopped")
	balsa(c, "mirror", "failover", "old", "--topics", "promoted", "--yes")
	produce(t, cl, "promoted", 0, 1)
	w.expect(nil, "BalsaMirrorSourceWritten")
	testkit.Must(t, source.Nodes[0].Kill())
	w.expect(nil, "BalsaMirrorBehind")
}
