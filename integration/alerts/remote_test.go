package alerts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The directory of the object store disappears, then an object in it is deleted, and then a backup lacks a partition.
func TestObjectStoreInTrouble(t *testing.T) {
	store := filepath.Join(t.TempDir(), "store")
	testkit.Must(t, os.Mkdir(store, 0o700))
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{
		"balsa.remote.url=file://" + store, "balsa.backup.interval.ms=600000", "log.retention.check.interval.ms=200",
	}})
	balsa := func(line string) error {
		args := append(strings.Fields(line), "--brokers", c.Node(1).KafkaAddr)
		return exec.CommandContext(t.Context(), c.Binary(), args...).Run()
	}
	cl := kafka(t, c)
	create(t, cl, "single", 3, 1, nil)
	create(t, cl, "tiered", 1, 3, map[string]*string{
		"remote.storage.enable": new("true"), "segment.ms": new("100"), "local.retention.ms": new("1"),
	})
	fill := func() { produce(t, cl, "tiered", 0, 1) }
	produce(t, cl, "single", 0, 1)
	testkit.UntilOK(t, "a backup", func() error { return balsa("backup create --wait") })
	w := watch(t, c)

	testkit.Must(t, balsa("backup restore --topic single --as copy --wait"))
	w.expect(nil, "BalsaRestoreOnHold")
	testkit.Must(t, balsa("backup resume"))
	w.calm("BalsaRestoreOnHold")

	testkit.Must(t, os.Rename(store, store+".away"))
	w.expect(fill, "BalsaObjectStoreFails", "BalsaUploadsWait", "BalsaBackupTooOld")
	testkit.Must(t, os.Rename(store+".away", store))
	var objects []string
	testkit.Until(t, "an upload", func() bool {
		objects, _ = filepath.Glob(filepath.Join(store, "*", "topics", "*", "0", strings.Repeat("0", 20)+"-*"))
		return len(objects) > 0
	})
	w.calm("BalsaObjectStoreFails", "BalsaUploadsWait")

	for _, n := range c.Nodes { // any replica that has the records would upload them again
		testkit.Until(t, "the first segment is deleted locally", func() bool {
			status, _ := get("http://" + n.HTTPAddr + "/v1/cluster?topic=tiered")
			return regexp.MustCompile(`"local_start": [1-9]`).Match(status)
		})
	}
	testkit.UntilOK(t, "a backup with the object", func() error { return balsa("backup create --wait") })
	for _, object := range objects {
		testkit.Must(t, os.Remove(object))
	}
	reader := kafka(t, c, kgo.ConsumeTopics("tiered")) // it fetches in the background
	w.expect(nil, "BalsaObjectUnreadable")
	reader.PauseFetchTopics("tiered")

	testkit.Must(t, c.Node(3).Kill())
	testkit.UntilOK(t, "a partial backup", func() error {
		if err := balsa("backup create --wait"); err == nil || err.Error() != "exit status 6" {
			return fmt.Errorf("the command ended with %w", err)
		}
		return nil
	})
	w.expect(nil, "BalsaBackupPartial", "BalsaBackupDamaged")
}
