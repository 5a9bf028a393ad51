package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
)

func TestRefusedProducerGetsTheNextTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		rooms := appendRooms{pool: memory.NewPool(size)}
		first := appendSource{key: meta.PartitionKey{Topic: meta.TopicID{1}}}
		second := appendSource{key: meta.PartitionKey{Topic: meta.TopicID{2}}}

		held := rooms.take(first, size)
		if rooms.take(second, size) != nil {
			t.Fatal("a full pool has admitted a second request")
		}
		go rooms.reserve(t.Context(), second, size)
		synctest.Wait()

		held.free(true)
		synctest.Wait()
		if rooms.take(first, size) != nil {
			t.Error("the first producer has got another turn before the second")
		}
		held = rooms.take(second, size)
		if held == nil {
			t.Fatal("the second producer was refused again")
		}

		// A producer that never returns loses its room.
		held.free(true)
		rooms.reserve(t.Context(), first, size)
		time.Sleep(2 * memory.Patience)
		if used := rooms.pool.Used(); used != 0 {
			t.Errorf("%d bytes stay reserved, want none", used)
		}
	})
}
