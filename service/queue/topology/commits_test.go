package topology_test

import (
	"context"
	"fmt"
	"math"
	"testing"

	"github.com/balsa-broker/balsa/cluster/testbed"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// The version of the metadata is an index of the controller's log. The cluster may log commands of its own at any time,
// so the test takes the lowest cost of several queues.
func TestDeclareBindAndDeleteAreOneEntryEach(t *testing.T) {
	testbed.Simulate(t, testDeclareBindAndDeleteAreOneEntryEach)
}

func testDeclareBindAndDeleteAreOneEntryEach(t *testing.T) {
	brokers := Cluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	least := uint64(math.MaxUint64)
	for i := range 6 {
		b, name := brokers[i%3], fmt.Sprint("q", i)
		before := b.Service.Node.Image().Version
		DeclareQueues(t, b.Service, name)
		Succeeds(t, b.Bind(ctx, Binding{VHost: "/", Source: "amq.direct", Target: name}, ""))
		_, err := b.DeleteQueue(ctx, "/", name, "", false, false)
		Succeeds(t, err)
		least = min(least, b.Service.Node.Image().Version-before)
	}
	if least != 3 {
		t.Errorf("three changes took %d entries", least)
	}
}
