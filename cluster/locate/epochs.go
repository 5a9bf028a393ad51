package locate

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Kafka's clients expect each new leader to have a higher epoch. An elected leader has its Raft term. A stand-in is not
// elected, so the controller appoints it with an epoch of its own when a client asks for it (docs/design/sleep.md).

const (
	// maxAppointments keeps a command below 1 MiB.
	maxAppointments = 20_000
	// deletionMargin covers the elections that the broker which deletes a topic has not heard of. The replicas stop one
	// after the other, so the last ones may still elect a leader.
	deletionMargin = 10
)

// ClientLeader converts a result of Leader or Leadership to the leader and epoch that a Kafka client may be told (rule
// E1). If the leader has no epoch of its own yet, ClientLeader returns its predecessor and false. The caller should then
// ask again after some milliseconds. ClientLeader does not block.
func (lc *Locator) ClientLeader(t *meta.Topic, p *meta.Partition, l Leader) (_ Leader, current bool) {
	img, key := lc.metadata.Image(), meta.PartitionKey{Topic: t.ID, Partition: p.ID}
	if l.Node < 0 || t.InMemory() {
		return l, true
	}
	entry, _ := lc.leaders.Get(key)
	elected := lastElected(p, entry)
	if elected.Epoch != l.Epoch { // the entry is newer than l
		l = elected
	}
	appointed := img.Appointment(key)
	last := elected
	if appointed.Epoch > elected.Epoch {
		last = Leader(appointed)
	}
	// An election and a concurrent appointment have given the same epoch to two brokers.
	contested := appointed.Epoch == elected.Epoch && appointed.Node != elected.Node
	switch {
	case entry != nil && entry.Asleep == nil:
		if elected.Epoch < appointed.MinTerm(elected.Node) { // the leader campaigns again (rule E2)
			return Leader(appointed), false
		}
		return elected, true
	case last.Node == l.Node && !contested:
		return last, true
	}
	lc.appointer.request(key, meta.Appointment{Node: l.Node, Epoch: last.Epoch + 1})
	if lc.appointer.overdue.Load() {
		return Leader{Node: l.Node, Epoch: last.Epoch}, true
	}
	return last, false
}

// lastElected returns a partition's last elected leader. entry is its entry in the leader table, or nil. An unwritten
// partition counts as led by its first replica.
func lastElected(p *meta.Partition, entry *leaders.Leadership) Leader {
	if entry == nil {
		return Leader{Node: p.FirstLeader(), Epoch: partition.UnwrittenEpoch}
	}
	return Leader{Node: entry.Node, Epoch: entry.Epoch}
}

// LastEpoch returns an upper bound of the leader epochs that clients have seen in a topic that is being deleted (rule
// E3).
func (lc *Locator) LastEpoch(img *meta.Image, id meta.TopicID) (epoch int32) {
	t := img.TopicByID(id)
	if t == nil || t.InMemory() {
		return 0
	}
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: id, Partition: int32(i)}
		entry, _ := lc.leaders.Get(key)
		epoch = max(epoch, lastElected(&t.Partitions[i], entry).Epoch, img.Appointment(key).Epoch)
	}
	return epoch + deletionMargin
}

// appointer proposes the appointments that this broker's clients wait for. One command is in flight at a time.
type appointer struct {
	log      *slog.Logger
	timing   timing.Settings
	tasks    *sync.WaitGroup
	metadata *metaclient.Client
	ctl      *controller.Controller
	leaders  *leaders.Table

	pending chan struct{}
	// overdue is set while the controller is slow or has no majority. Clients are then sent to stand-ins that have no
	// new epoch yet, because partitions must not depend on the controller.
	overdue atomic.Bool

	mu     sync.Mutex // guards wanted
	wanted map[meta.PartitionKey]meta.Appointment
}

// request queues an appointment. It does not block.
func (a *appointer) request(key meta.PartitionKey, want meta.Appointment) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.wanted == nil {
		a.wanted = map[meta.PartitionKey]meta.Appointment{}
		work.Signal(a.pending)
	}
	a.wanted[key] = want
}

func (a *appointer) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.pending:
			for some := range slices.Chunk(a.take(), maxAppointments) {
				a.propose(ctx, meta.Appoint{Partitions: some})
			}
		}
	}
}

// take empties the queue. It omits the partitions that have reached the wanted epoch in the meantime.
func (a *appointer) take() (list []meta.PartitionAppointment) {
	a.mu.Lock()
	wanted := a.wanted
	a.wanted = nil
	a.mu.Unlock()
	img := a.metadata.Image()
	for key, want := range wanted {
		entry, elected := a.leaders.Get(key)
		if img.Appointment(key).Epoch < want.Epoch && (!elected || entry.Epoch < want.Epoch) {
			list = append(list, meta.PartitionAppointment{PartitionKey: key, Appointment: want})
		}
	}
	return list
}

// propose commits a command, however long that takes. A client that was sent to a stand-in without a new epoch needs a
// higher epoch even if the previous leader has returned by then.
func (a *appointer) propose(ctx context.Context, cmd meta.Appoint) {
	result := make(chan error, 1)
	a.tasks.Go(func() {
		_, err := a.ctl.Propose(ctx, cmd)
		result <- err
	})
	var err error
	select {
	case err = <-result:
	case <-time.After(a.timing.Silence):
		a.overdue.Store(true)
		err = <-result
	}
	a.overdue.Store(err != nil)
	if err != nil && ctx.Err() == nil {
		a.log.Debug("Appointing stand-ins", "partitions", len(cmd.Partitions), "err", err)
	}
}
