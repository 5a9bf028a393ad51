package leader_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

func compactedStream(t *testing.T) *queue.Service {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "table", StreamType)
	Configure(t, s, "table", "cleanup.policy", "compact")
	return s
}

func wantCount(t *testing.T, s *queue.Service, name string, want int) {
	t.Helper()
	if got := len(storedIn(t, s, name)); got != want {
		t.Fatalf("%s has stored %d messages, want %d", name, got, want)
	}
}

func TestKeylessMessageWaitsForACompactedTarget(t *testing.T) {
	for name, arguments := range map[string]fieldtable.Table{
		"dead-lettered": {
			"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "table",
		},
		"forwarded": {meta.ForwardExchange: "", meta.ForwardKey: "table"},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) {
				s := compactedStream(t)
				DeclareDurable(t, s, "source", arguments)
				PublishBodies(t, s, "source", "", "no key")

				time.Sleep(10 * time.Minute) // simulated, and long enough for an idle queue to sleep
				wantCount(t, s, "table", 0)
				r := LeadershipNamed(t, s, "source").Report()
				if r.Dead != 1 || !strings.Contains(r.Stalled, "compacted") {
					t.Fatalf("the source reports %+v, want one waiting message and its reason", r)
				}
				want := holdup.Holdup{VHost: "/", Queue: "source", Reason: holdup.NotForwarded}
				if list := s.Memory.Holdups.List(); len(list) != 1 || list[0].Holdup != want {
					t.Errorf("while a message waits, the board has %v, want %v", list, want)
				}

				Configure(t, s, "table", "cleanup.policy", "delete")
				AwaitDrained(t, s, "source")
				wantCount(t, s, "table", 1)
				WantText(t, LeadershipNamed(t, s, "source").Report().Stalled, "")
				testkit.Until(t, "the board is empty", func() bool { return len(s.Memory.Holdups.List()) == 0 })
			})
		})
	}
}

func TestKeyedRecordIsDeadLetteredToACompactedTarget(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := compactedStream(t)
		DeclareDurable(t, s, "source", fieldtable.Table{
			"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "table",
		})
		keyed := wire.Properties{Headers: fieldtable.Table{message.HeaderKey: "k"}}
		testkit.Must(t, SendOne(t, s, "", "source", "value", keyed))

		time.Sleep(time.Minute) // simulated
		wantCount(t, s, "table", 1)
	})
}

func TestKeylessMessageIsNotRedrivenToACompactedTarget(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := compactedStream(t)
		DeclareDurable(t, s, "source", nil)
		PublishBodies(t, s, "source", "", "no key")

		for _, dryRun := range []bool{true, false} {
			done, err := s.Redrive(t.Context(), queue.Redrive{
				VHost: "/", Queue: "source", To: "table", DryRun: dryRun, MayWrite: func(string) bool { return true },
			})
			testkit.Must(t, err)
			if want := []api.Left{{Target: "table", Reason: api.LeftNoKey, Count: 1}}; !slices.Equal(done.Left, want) {
				t.Errorf("a redrive (dry run: %v) left %+v, want %+v", dryRun, done.Left, want)
			}
		}
		wantCount(t, s, "table", 0)
		AwaitReady(t, s, "source", 1)
	})
}

// The limits of a queue count the messages, not their compressed batches.
func TestCompressedQueueKeepsItsMessagesAndLimits(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		body := strings.Repeat("a", 100_000)
		for codec, name := range []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"} {
			DeclareDurable(t, s, name, fieldtable.Table{"x-max-length-bytes": int32(250_000)})
			Configure(t, s, name, "compression.type", name)
			log := LeadershipNamed(t, s, name).Log()
			testkit.Until(t, "the setting applies", func() bool { return log.Config().CompressionType == name })
			PublishBodies(t, s, name, "", body+"1", body+"2", body+"3")

			it := partition.BatchIterator{Log: log, End: log.HighWatermark()}
			batch, err := it.Seek(t.Context(), 2)
			testkit.Must(t, err)
			if got := batch.Data.Codec(); int(got) != codec {
				t.Errorf("a message for a topic with %s is stored with the codec %d, want %d", name, got, codec)
			}
			it.Release()

			AwaitReady(t, s, name, 2)
			if !slices.Equal(GetBodies(t, s, name, 2), []string{body + "2", body + "3"}) {
				t.Errorf("the queue with %s did not deliver its last two messages unchanged", name)
			}
		}
	})
}
