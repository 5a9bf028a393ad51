//go:build integration

package mirrors

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/peers"
)

func TestTwoKafkaClustersMergeIntoTeams(t *testing.T) {
	target := startBalsa(t, aclSettings...)
	for i, team := range []string{"team-a", "team-b"} {
		// Both sources have the same names, and a producer that continues during the copy.
		k := startKafka(t, peers.KafkaVersion)
		k.createTopic(t, "orders", 2)
		write(t, k.client, "orders", 0, team, 10)
		k.commit(t, "billing", kadm.Offset{Topic: "orders", At: int64(3 + i), LeaderEpoch: -1})
		load := k.startProducer(t, "orders", 2)

		target.run(t, "vhost", "create", team)
		target.mirror(t, team, "--from", k.process.Addrs()[0], "--into-vhost", team)
		sent := 10 + load.stop(t)
		target.run(t, "mirror", "promote", team, "--wait")
		target.run(t, "mirror", "verify", team)

		orders := meta.Qualify(team, "orders")
		if got := count(target.read(t, orders, true)); got != sent {
			t.Errorf("%s has %d records, want %d", orders, got, sent)
		}
		eventually(t, "the offsets of "+team, func() error {
			offsets, err := target.offsets(deadline(t), meta.Qualify(team, "billing"))
			var got int
			_, _ = fmt.Sscan(offsets[orders+"-0"], &got) // a missing offset stays 0
			if err == nil && (got != 3+i || len(offsets) != 1) {
				err = fmt.Errorf("the group has %v, want only the offset %d", offsets, 3+i)
			}
			return err
		})
		write(t, target.client, orders, 0, "after the move", 1)
	}
}
