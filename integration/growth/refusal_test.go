package growth

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// These tests take seconds, because they only tell a broker that its memory is short. See full_test.go for the real
// thing.

// settings make a broker store ACLs although its clients are anonymous.
var settings = map[string]string{
	"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
}

// with returns the settings of a broker with an HTTP port, and more of them.
func with(more map[string]string) map[string]string {
	all := map[string]string{"balsa.http.listen": "127.0.0.1:0"}
	maps.Copy(all, more)
	return all
}

// measure reports collections that find a share of the broker's memory in use.
func measure(b *servertest.Broker, percent int64) {
	budget := b.Services().Node.Memory()
	for cycle := range uint64(3) {
		budget.Observe(memory.Measurement{Cycle: cycle + 1, Live: budget.Heap() / 100 * percent})
	}
}

// namesTheCause reports whether an error is a refusal for lack of memory, as far as the protocol can say so.
func (k creator) namesTheCause(err error) bool {
	if k.codeOnly {
		return errors.Is(err, kerr.PolicyViolation)
	}
	return err != nil && strings.Contains(err.Error(), memory.ErrShort.Error())
}

func nameOf(kind Kind, n int) string { return fmt.Sprintf("%s-%d", kind, n) }

func TestShortMemoryRefusesOnlyNewState(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, with(settings))
	c := newClient(t, b.KafkaAddress(), b.HTTPAddress())
	testkit.Must(t, c.prepare())
	kinds := slices.Sorted(maps.Keys(creators))
	for _, kind := range kinds {
		for n := range max(creators[kind].free, 1) {
			if err := creators[kind].create(c, nameOf(kind, n)); err != nil {
				t.Fatalf("with ample memory, creating %s returned %v", kind, err)
			}
		}
	}

	measure(b, 50)
	testkit.Until(t, "the status names what takes the memory", func() bool {
		_, err := c.stateFull()
		return err == nil
	})
	c = newClient(t, b.KafkaAddress(), b.HTTPAddress())
	c.listAll()
	for _, kind := range kinds {
		k := creators[kind]
		if err := k.create(c, nameOf(kind, -1)); !k.namesTheCause(err) {
			t.Errorf("creating more %s returned %v, want a refusal for lack of memory", kind, err)
		}
		if k.repeats {
			if err := k.create(c, nameOf(kind, 0)); err != nil {
				t.Errorf("repeating the request for existing %s returned %v, want success", kind, err)
			}
		}
		if k.remove != nil {
			if err := k.remove(c, nameOf(kind, 0)); err != nil {
				t.Errorf("removing %s returned %v, want success", kind, err)
			}
		}
	}

	measure(b, 10)
	for _, kind := range kinds {
		if err := creators[kind].create(c, nameOf(kind, -1)); err != nil {
			t.Errorf("after memory was freed, creating %s returned %v, want success", kind, err)
		}
	}
}

func TestShortMemoryOfAnotherBrokerRefusesMetadata(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string { return nil })
	c := newClient(t, brokers[0].KafkaAddress(), brokers[0].HTTPAddress())
	exchanges := creators[Exchanges]
	testkit.Until(t, "exchanges can be declared", func() bool { return exchanges.create(c, "old") == nil })

	measure(brokers[2], 50)
	testkit.Until(t, "broker 1 has the report", func() bool { return brokers[0].Services().Node.CheckRoom() != nil })
	if err := exchanges.create(c, "new"); !exchanges.namesTheCause(err) || !strings.Contains(err.Error(), "broker 3") {
		t.Errorf("declaring an exchange on broker 1 returned %v, want a refusal that names broker 3", err)
	}
	testkit.Must(t, exchanges.remove(c, "old"))
}

func TestListingLoadsNoUnwrittenReplica(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, with(map[string]string{"balsa.replica.sleep.ms": "30000"}))
	c, node := newClient(t, b.KafkaAddress(), b.HTTPAddress()), b.Services().Node
	testkit.Must(t, c.prepare())
	topic := node.Image().Topic(baseTopic)
	for p := range int32(basePartitions) {
		testkit.Until(t, "the broker stands in", func() bool { return node.LeadsUnwritten(topic.ID, p, -1) })
	}

	for _, path := range listings {
		testkit.Must(t, c.http(http.MethodGet, path, nil, io.Discard))
		if !node.Unwritten(topic.ID, 0) {
			t.Fatalf("GET %s has loaded a replica, want it to stay unloaded", path)
		}
	}
	c.listAll()
	ends, err := c.admin.ListEndOffsets(c.ctx, baseTopic)
	testkit.Must(t, err)
	for p := range int32(basePartitions) {
		if end := ends[baseTopic][p]; end.Err != nil || end.Offset != 0 || !node.Unwritten(topic.ID, p) {
			t.Fatalf("partition %d has the end %+v, and unloaded is %v; want 0 and true",
				p, end, node.Unwritten(topic.ID, p))
		}
	}
}
