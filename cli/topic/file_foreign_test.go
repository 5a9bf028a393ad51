package topic

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestFilesOfOtherToolsAreRecognized(t *testing.T) {
	for tool, file := range map[string]string{
		"kafka-gitops": "topics:\n  orders:\n    partitions: 6\n    replication: 3\n",
		"topicctl":     "meta:\n  name: orders\nspec:\n  partitions: 6\n",
		"JulieOps":     "context: shop\nprojects:\n  - name: sales\n",
		"Jikkou":       "apiVersion: kafka.jikkou.io/v1beta2\nkind: KafkaTopic\n",
	} {
		err := (&declarations{}).addFile([]byte(file))
		if err == nil || !strings.Contains(err.Error(), tool) {
			t.Errorf("reading a file of %s returned %v, want an error that names the tool", tool, err)
		}
	}
}

func TestValuesAreUnderstoodAsToolsWriteThem(t *testing.T) {
	all := declarations{names: map[string]string{}}
	const file = "topics: [{name: a, partitions: -1, config: {retention.ms: 6.048e+08, retention.bytes: 1Gi}}]"
	testkit.Must(t, all.addFile([]byte(file)))
	d := all.topics[0]
	if ms, size := *d.Config["retention.ms"], *d.Config["retention.bytes"]; ms != "604800000" || size != "1073741824" {
		t.Errorf("the file has %s ms and %s bytes, want seven days and 1 GiB", ms, size)
	}
	if d.Partitions != 0 {
		t.Errorf("-1 was read as %d partitions, want the default", d.Partitions)
	}
}
