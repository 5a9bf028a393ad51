package locate

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

func TestStandIn(t *testing.T) {
	mp := &meta.Partition{Replicas: []meta.Replica{{Node: 2, ID: 12}, {Node: 1, ID: 11}, {Node: 3, ID: 13}}}
	voters := []partition.Replica{{Node: 1, ID: 11}, {Node: 2, ID: 12}, {Node: 3, ID: 13}}
	ready := brokerState{offer: OfferReady}
	all := Brokers{1: ready, 2: ready, 3: ready}
	for name, c := range map[string]struct {
		view           Brokers
		lagging, fails partition.VoterSet
		want           int32 // 0: none
		inSync         []int32
	}{
		"first in the metadata": {view: all, want: 2, inSync: []int32{2, 1, 3}},
		"down":                  {view: Brokers{1: ready, 3: ready}, want: 1, inSync: []int32{1, 3}},
		"lagging":               {view: all, lagging: 2, want: 1, inSync: []int32{1, 3}},
		"failed":                {view: all, fails: 2, want: 1, inSync: []int32{1, 3}},
		"starting":              {view: Brokers{1: ready, 2: {}, 3: ready}, want: 1, inSync: []int32{1, 3}},
		"no majority":           {view: Brokers{2: ready}},
		"a failed majority":     {view: all, fails: 5},
		"replaced disk": {
			view: Brokers{1: ready, 2: {offer: OfferReady, incarnation: 9}, 3: ready}, want: 1, inSync: []int32{1, 3},
		},
		"drained and full": {
			view: Brokers{1: {offer: OfferReady, full: true}, 2: {offer: OfferReady, draining: true}, 3: ready},
			want: 3, inSync: []int32{2, 1, 3},
		},
		"all loading": {
			view: Brokers{1: {offer: OfferReluctant}, 2: {offer: OfferReluctant}}, want: 2, inSync: []int32{2},
		},
	} {
		at := &partition.SleepPoint{Term: 5, Index: 9, Voters: voters, InSync: 7 &^ c.lagging}
		got, ok := c.view.StandIn(mp, at, c.fails)
		var inSync []int32
		if ok {
			inSync = c.view.inSync(mp, at, c.fails, got)
		}
		if ok != (c.want != 0) || (ok && got.Node != c.want) || !slices.Equal(inSync, c.inSync) {
			t.Errorf("%s: the stand-in is %v (%v), and %v are in sync", name, got, ok, inSync)
		}
	}
}
