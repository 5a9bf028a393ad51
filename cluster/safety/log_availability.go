package safety

import (
	"context"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/retry"
)

// scanPause is the least time per partition between two scans while the state of the brokers stays the same.
const scanPause = 50 * time.Microsecond

// AvailabilityLog logs what this broker sees of the controller and of all partitions (docs/design/logging.md). It
// sends no request, so it also works without a controller or a majority. It belongs to the goroutine of Run.
type AvailabilityLog struct {
	log      *slog.Logger
	timing   timing.Settings
	metadata *metaclient.Client
	peers    *peers.View
	locator  *locate.Locator
	sleep    *sleep.Sleeper
	leaders  *leaders.Table

	serves     func() error
	partitions *partitionLog

	controller     int32 // as last logged; -1 for none
	controllerSeen time.Time

	scanned   scanInputs
	scannedAt time.Time
}

// NewAvailabilityLog returns an AvailabilityLog, which does its work in Run.
func NewAvailabilityLog(o Options) *AvailabilityLog {
	return &AvailabilityLog{
		log: o.Logger, timing: o.Timing, metadata: o.Metadata, peers: o.Peers, locator: o.Locator, sleep: o.Sleep,
		leaders: o.Leaders, serves: o.Serves, controller: -1,
		partitions: newPartitionLog(o.Logger, o.Timing.CandidateStuck, o.Timing.Election),
	}
}

// scanInputs changes whenever the leader or the in-sync set of a partition may have changed.
type scanInputs struct {
	metadata, leaders uint64
	brokers           *locate.Brokers
}

// Run logs the changes until ctx ends or the broker begins to stop.
func (a *AvailabilityLog) Run(ctx context.Context) {
	serves := false
	for retry.Sleep(ctx, a.timing.ISRAnnounce) == nil && !a.sleep.Stopping() {
		serves = serves || a.serves() == nil // Until then, this broker does not know the leaders.
		if serves {
			a.checkController()
			a.checkPartitions()
		}
	}
}

func (a *AvailabilityLog) checkController() {
	id := a.peers.Controller()
	if id >= 0 {
		a.controllerSeen = time.Now()
	}
	switch {
	case id == a.controller:
	case id >= 0:
		a.controller = id
		a.log.Info("The cluster has a controller", "controller", id)
	case !a.controllerSeen.IsZero() && time.Since(a.controllerSeen) >= a.timing.Isolation:
		a.controller = id
		up, majority := a.metadata.ControllerVoters(a.peers.Alive)
		a.log.Warn("The cluster has no controller", "voters_up", up, "majority", majority)
	}
}

func (a *AvailabilityLog) checkPartitions() {
	img := a.metadata.Image()
	in := scanInputs{img.Version, a.leaders.Version(), a.locator.Brokers()}
	if in == a.scanned && !a.partitions.undecided {
		return
	}
	if in.brokers == a.scanned.brokers && time.Since(a.scannedAt) < scanPause*time.Duration(img.PartitionCount) {
		return
	}
	a.scanned, a.scannedAt = in, time.Now()
	a.partitions.scan(a.scannedAt, func(yield func(partitionHealth) bool) {
		for t := range img.Topics() {
			if t.InMemory() { // A temporary queue ends with its broker.
				continue
			}
			for i := range t.Partitions {
				if !yield(a.healthOf(t, &t.Partitions[i])) {
					return
				}
			}
		}
	})
}

func (a *AvailabilityLog) healthOf(t *meta.Topic, p *meta.Partition) partitionHealth {
	leader, inSync := a.locator.Leadership(t, p)
	up, missing := 0, len(p.Replicas)
	if p.Reassign != nil {
		missing -= len(p.Reassign.Adding)
	}
	for _, r := range p.Replicas {
		up += int(boolean.Number[int64](a.peers.Alive(r.Node)))
	}
	for _, id := range inSync {
		missing -= int(boolean.Number[int64](a.peers.Alive(id)))
	}
	return partitionHealth{
		key: meta.PartitionKey{Topic: t.ID, Partition: p.ID}, topic: t.Name, leader: leader.Node,
		noMajority: p.Reassign == nil && up <= len(p.Replicas)/2, underReplicated: missing > 0,
	}
}
