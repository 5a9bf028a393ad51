package records

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Each digit is the partition, of seven, to which kcat sent a key; for java, Kafka's console producer. The last two
// keys are empty and null, and have no digit if their partition is random.
func TestPartitionersAgreeWithOtherClients(t *testing.T) {
	var keys [][]byte
	for key := range strings.SplitSeq("ann,bob,customer-7,Zoë,a,abcd,123456,order/2024/05,", ",") {
		keys = append(keys, []byte(key))
	}
	keys = append(keys, nil)
	for name, want := range map[string]string{
		"librdkafka": "52544420", "consistent_random": "52544420", "consistent": "5254442000",
		"java": "056155362", "murmur2_random": "056155362", "murmur2": "0561553622",
		"sarama": "515161632", "fnv1a_random": "515161632", "fnv1a": "5151616322",
		"random": "", "round-robin": "",
	} {
		p, err := newPartitioner(name)
		testkit.Must(t, err)
		var got []byte
		for _, key := range keys {
			if r := (&kgo.Record{Key: key, Context: t.Context()}); p.ForTopic("t").RequiresConsistency(r) {
				got = append(got, '0'+byte(p.ForTopic("t").Partition(r, 7)))
			}
		}
		if string(got) != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestTimeoutNamesMinInSyncReplicas(t *testing.T) {
	topic := producedTopic{name: "t", inSync: "3"}
	err := topic.timeoutError(time.Second, kerr.NotEnoughReplicas.Error())
	if !strings.Contains(err.Error(), "t needs 3 in sync (min.insync.replicas)") {
		t.Error(err)
	}
}
