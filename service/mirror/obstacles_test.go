package mirror

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// promotion is a topic with one partition, for which a round has found no obstacle.
type promotion struct {
	link meta.TopicMirror
	read copyRead
	at   progress
}

func obstaclesAfter(change func(*promotion)) string {
	now := time.Now()
	p := promotion{
		link: meta.TopicMirror{Name: "old", Generation: 7, Phase: meta.MirrorPromoting},
		read: copyRead{promoting: true, ends: []int64{10}, still: now.Add(-time.Minute)},
		at:   progress{Generation: 7, End: 10, Current: true},
	}
	change(&p)
	t := &meta.Topic{Name: "orders", Partitions: make([]meta.Partition, 1), Mirror: &p.link}
	r := &round{began: now, copies: map[meta.TopicID]*copyRead{t.ID: &p.read}}
	reports := progressMap{{Topic: t.ID}: &p.at}
	return strings.Join(r.obstacles(&meta.Mirror{Name: "old"}, []*meta.Topic{t}, reports, time.Minute), " ")
}

func TestRuleM6MarkedPartitionNeedsForce(t *testing.T) {
	if got := obstaclesAfter(func(p *promotion) { p.at.MissedTombstones = true }); !strings.Contains(got, "--force") {
		t.Errorf("without force: %q", got)
	}
	if got := obstaclesAfter(func(p *promotion) { p.at.MissedTombstones, p.link.Forced = true, true }); got != "" {
		t.Errorf("with force: %q", got)
	}
}

func TestPromotionNeedsEqualAndQuietLogs(t *testing.T) {
	const behind, unread = "has not reached the source's end", "has not reported the ends"
	for i, c := range []struct {
		change func(*promotion)
		want   string
	}{
		{func(p *promotion) { p.at.End = 9 }, behind},
		{func(p *promotion) { p.at.End = 11 }, behind}, // the source has lost records
		{func(p *promotion) { p.at.Current = false }, behind},
		{func(p *promotion) { p.at.Generation = 6 }, behind},
		{func(p *promotion) { p.at.Open = []partition.MirrorTxn{{FirstOffset: 9}} }, "A transaction is open"},
		{func(p *promotion) { p.at.Stopped = "truncated" }, "is stopped: truncated"},
		{func(p *promotion) { p.read.still = p.read.still.Add(time.Millisecond) }, "Producers must have stopped"},
		{func(p *promotion) { p.read.ends = []int64{-1} }, unread},
		{func(p *promotion) { p.read.ends = []int64{10, 0} }, unread}, // a new partition
		{func(p *promotion) { p.read.promoting = false }, unread},
	} {
		forced := func(p *promotion) { p.link.Forced = true; c.change(p) }
		if got := obstaclesAfter(forced); !strings.Contains(got, c.want) {
			t.Errorf("case %d: %q, want %q", i, got, c.want)
		}
	}
}
