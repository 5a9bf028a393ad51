package usage

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// imageNode is a broker that has only an image.
type imageNode struct {
	Node
	img *meta.Image
}

func (n imageNode) Image() *meta.Image { return n.img }

// crowd lets the teams write for a minute on a model of a broker, and returns their rates in the second half. The
// model serves all waiting connections at the same rate. Waits for the CPU grow with their number.
func crowd(t *testing.T, connections ...int) (rates []float64) {
	const capacity, write = 100 << 20, 64 << 10
	synctest.Test(t, func(t *testing.T) {
		var waiting, waits, writes atomic.Int64
		s := &Service{teams: map[string]*Team{}, pacer: pacer{loaded: make(chan struct{}, 1)}, o: Options{
			Node: imageNode{img: limitedImage(t, meta.MaxStorageLimit, 1<<40)},
			CPUWait: func() time.Duration {
				return time.Duration(waits.Swap(0)/max(writes.Swap(0), 1)) * 10 * time.Microsecond
			},
		}}
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		all.Go(func() { s.paceLoop(ctx) })

		written := make([]atomic.Int64, len(connections))
		for i, count := range connections {
			team := s.Team(string(rune('a' + i)))
			for range count {
				all.Go(func() {
					for pace := new(Pace); ctx.Err() == nil; time.Sleep(pace.Pause()) {
						n := waiting.Add(1)
						waits.Add(n)
						writes.Add(1)
						time.Sleep(time.Duration(n) * write * time.Second / capacity)
						waiting.Add(-1)
						written[i].Add(write)
						pace.Charge(team, write)
					}
				})
			}
		}

		time.Sleep(30 * time.Second)
		for i := range written {
			written[i].Store(0)
		}
		time.Sleep(30 * time.Second)
		for i := range written {
			rates = append(rates, float64(written[i].Load())/30/capacity)
		}
		stop()
		all.Wait()
	})
	return rates
}

func TestMoreConnectionsGainATeamLittle(t *testing.T) {
	if got := crowd(t, 2, 200); got[0] < 0.3 || got[0]+got[1] < 0.9 {
		t.Errorf("teams with 2 and 200 connections get the shares %.2f, want 0.3 for the first and 0.9 in all", got)
	}
}

func TestNoTeamIsSlowedWithoutAVictim(t *testing.T) {
	if got := crowd(t, 200); got[0] < 0.99 {
		t.Errorf("a team that is alone gets the share %.2f, want all", got)
	}
	if got := crowd(t, 100, 100); min(got[0], got[1]) < 0.49 {
		t.Errorf("equal teams get the shares %.2f, want half each", got)
	}
}

func TestATeamKeepsAQuarterOnAStarvedBroker(t *testing.T) {
	var l level
	for range 100 {
		l.adjust(time.Second, max(l.rate, 100<<20), 0)
	}
	if l.rate != 25<<20 {
		t.Errorf("a team that had 100 MiB/s is held to %.0f bytes/s, want a quarter", l.rate)
	}
	if l.adjust(time.Second, 10<<20, 0); l.rate != 0 {
		t.Errorf("the level is %.0f after the load has fallen, want none", l.rate)
	}
}
