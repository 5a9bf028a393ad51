package usage

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

var orders = meta.TopicID{1}

// limitedImage has the team shop with one limit, and a topic with three partitions.
func limitedImage(t *testing.T, name string, limit int64) *meta.Image {
	img := meta.NewImage()
	img.Features.Levels = map[string]int16{meta.FeatureBalsa: meta.TeamsLevel}
	img.VHosts = map[string]struct{}{"shop": {}}
	key := meta.ParameterKey{Component: meta.VHostLimit, VHost: "shop", Name: name}
	img, _, err := meta.Apply(img, 1, meta.SetParameters{Changes: []meta.Parameter{
		{ParameterKey: key, Value: strconv.FormatInt(limit, 10)},
	}})
	testkit.Must(t, err)
	return img.WithTopics(&meta.Topic{ID: orders, Name: "@shop@orders", Partitions: make([]meta.Partition, 3)})
}

// Three brokers write as much as their slices allow, at random moments, to partitions whose leaders change. The ledger
// is replaced now and then. The team never exceeds its limit, and in the end gets nearly all of it.
func TestSlicesFillTheLimitAndNeverExceedIt(t *testing.T) {
	const limit, batch = 100 << 20, 64 << 10
	img, live := limitedImage(t, meta.MaxStorageLimit, limit), []int32{0, 1, 2}
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var l ledger
		var sizes, slices, spent [3]int64
		var numbers [3]uint64
		leaders, now := [3]int32{0, 1, 2}, time.Unix(0, 0)

		for step := range 600 {
			now = now.Add(reportEvery / 3)
			writer := random.IntN(3)
			bytes := slices[writer] / batch * batch
			slices[writer] -= bytes
			spent[writer] += bytes
			sizes[random.IntN(3)] += bytes
			if step < 300 && random.IntN(40) == 0 {
				l.reset()
			}
			if random.IntN(10) == 0 {
				leaders[random.IntN(3)] = random.Int32N(3)
			}

			// One broker reports.
			from := int32(step % 3)
			numbers[from]++
			r := report{Number: numbers[from]}
			r.Demands = map[string]demand{"shop": {Spent: spent[from], Wanted: batch}}
			for p, size := range sizes {
				r.Sizes = append(r.Sizes, partitionSize{orders[:], int32(p), size, leaders[p] == from})
			}
			a := l.exchange(func() *meta.Image { return img }, live, from, r, now)
			if a.WantsFull {
				r.Full = true
				r.Demands["shop"] = demand{Spent: spent[from], Wanted: batch, Slice: slices[from]}
				a = l.exchange(func() *meta.Image { return img }, live, from, r, now)
			}
			spent[from] = 0
			if g, changed := a.Grants["shop"]; changed {
				slices[from] = g.Slice
			}
		}
		if total := sizes[0] + sizes[1] + sizes[2]; total > limit || total < limit*99/100 {
			t.Errorf("seed %d: the team has stored %d bytes, want just below its limit of %d", seed, total, limit)
		}
	}
}

func TestOnlyOneBrokerGetsTheLastConnection(t *testing.T) {
	img, now := limitedImage(t, meta.MaxConnectionsLimit, 3), time.Unix(0, 0)
	var l ledger
	ask := func(live []int32, from int32, d demand) int64 {
		r := report{Full: true, Demands: map[string]demand{"shop": d}}
		return l.exchange(func() *meta.Image { return img }, live, from, r, now).Grants["shop"].Connections
	}
	both := []int32{1, 2}
	ask(both, 1, demand{Connections: 1})
	ask(both, 2, demand{Connections: 1})
	now = now.Add(settleTime)

	wish := demand{Connections: 1, Joining: 1}
	if first, second := ask(both, 1, wish), ask(both, 2, wish); first != 2 || second != 1 {
		t.Errorf("the brokers may have %d and %d connections, want 2 and 1", first, second)
	}
	if got := ask([]int32{2}, 2, wish); got != 2 {
		t.Errorf("with the other broker down, a broker may have %d connections, want 2", got)
	}
}

func TestJournalOutlastsAKillAndATornLine(t *testing.T) {
	dir, log := filepath.Join(t.TempDir(), "usage"), slog.New(slog.DiscardHandler)
	j := openJournal(openArchive(vfs.OS(), dir, log))
	shop := &Team{name: "shop"}
	teams := func() []*Team { return []*Team{shop} }
	count := func(day int, bytes int64) {
		shop.bytesIn.Add(bytes)
		j.record(time.Date(2027, 1, day, 12, 0, 0, 0, time.UTC), teams, nil)
	}
	count(1, 1)
	count(2, 10)
	j.checkpoint()
	count(2, 100)
	count(2, 1000)
	j.close()
	lines, err := os.ReadFile(j.path())
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(j.path(), append(lines, `{"format":1,"day":"20`...), 0o644))

	// A second restart must not count the journal again.
	for range 2 {
		a := openArchive(vfs.OS(), dir, log)
		openJournal(a)
		days := map[string]api.UsageTotals{}
		for id := range a.list() {
			s, err := a.load(id)
			testkit.Must(t, err)
			days[s.Day] = days[s.Day].Plus(s.VHosts["shop"])
		}
		if len(days) != 2 || days["2027-01-01"].BytesIn != 1 || days["2027-01-02"].BytesIn != 1110 {
			t.Errorf("after a restart, the records are %+v, want 1 byte on the first day and 1110 on the second", days)
		}
	}
}
