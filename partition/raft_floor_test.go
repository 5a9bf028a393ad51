//go:build unix

package partition

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// BenchmarkRaftFloor measures hashicorp/raft alone: 1,000 groups of three replicas, with a partition's settings and
// with the library's in-memory stores and transport. Run it with -benchtime 1x.
func BenchmarkRaftFloor(b *testing.B) {
	const groups, span = 1000, 5 * time.Second
	before := memoryInUse()
	leaders := make([]*raft.Raft, groups)
	for i := range leaders {
		leaders[i] = startBareGroup(b)
	}
	apply := func() raft.ApplyFuture { return leaders[rand.IntN(groups)].Apply(nil, 0) }
	measure := func(name string, load func(end time.Time) (rounds int64)) {
		b.Run(name, func(b *testing.B) {
			b.ReportMetric(float64(memoryInUse()-before)/1024/(3*groups), "KiB/replica")
			begin := cpuTime(b)
			rounds := load(time.Now().Add(span))
			b.ReportMetric((cpuTime(b)-begin).Seconds()/span.Seconds(), "cores")
			b.ReportMetric(float64(rounds)/span.Seconds(), "rounds/s")
		})
	}
	measure("idle", func(end time.Time) int64 {
		time.Sleep(time.Until(end))
		return 0
	})
	measure("rate=2000", func(end time.Time) (rounds int64) {
		for due := time.Now(); due.Before(end); due = due.Add(time.Second / 2000) {
			time.Sleep(time.Until(due))
			apply()
			rounds++
		}
		return rounds
	})
	measure("saturated", func(end time.Time) int64 {
		var rounds atomic.Int64
		var writers sync.WaitGroup
		for range 64 {
			writers.Go(func() {
				for time.Now().Before(end) && apply().Error() == nil {
					rounds.Add(1)
				}
			})
		}
		writers.Wait()
		return rounds.Load()
	})
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	testkit.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func memoryInUse() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc + m.StackInuse
}

// startBareGroup starts three replicas and returns their leader.
func startBareGroup(b *testing.B) *raft.Raft {
	var members raft.Configuration
	var transports []*raft.InmemTransport
	for i := range 3 {
		address, t := raft.NewInmemTransportWithTimeout(raft.ServerAddress(fmt.Sprint(i)), time.Minute)
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(address), Address: address})
		for _, other := range transports {
			t.Connect(other.LocalAddr(), other)
			other.Connect(address, t)
		}
		transports = append(transports, t)
	}
	timing := Timing{
		Heartbeat: 10 * time.Second, Election: 10 * time.Second, Lease: 5 * time.Second, Commit: 2 * time.Second,
	}
	var last *raft.Raft
	for i, t := range transports {
		c, store, snapshots := raftConfig(members.Servers[i].ID, timing), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		c.Logger = hclog.NewNullLogger()
		testkit.Must(b, raft.BootstrapCluster(c, store, store, snapshots, t, members))
		r, err := raft.NewRaft(c, bareMachine{}, store, store, snapshots, t)
		testkit.Must(b, err)
		b.Cleanup(func() { r.Shutdown() })
		last = r
	}
	campaign := &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax}
	testkit.Must(b, transports[0].TimeoutNow("2", "2", campaign, &raft.TimeoutNowResponse{}))
	<-last.LeaderCh()
	testkit.Must(b, last.Apply(nil, 0).Error())
	return last
}

type bareMachine struct{}

func (bareMachine) Apply(*raft.Log) any                 { return nil }
func (bareMachine) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
func (bareMachine) Restore(io.ReadCloser) error         { return nil }
