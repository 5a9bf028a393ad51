package operations

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
)

// ReadAccess returns the state of authorization on one broker, or nil if the broker does not report it.
func ReadAccess(ctx context.Context, adm Client) *api.AccessStatus {
	s, _ := adm.API().Access(ctx)
	return s
}

// State returns a text such as "up" or "down, drained".
func (b *Broker) State() string {
	if b.EmptyDisk {
		return "empty disk"
	}
	if len(b.otherListeners) > 0 {
		return "other listeners"
	}
	return stateText(b.Up, b.Leaving, b.Drained, b.DiskFull)
}

// stateText returns "up" or "down", followed by the conditions that matter to an operator.
func stateText(up, leaving, drained, full bool) string {
	state := "down"
	if up {
		state = "up"
	}
	switch {
	case leaving:
		state += ", leaving"
	case drained:
		state += ", drained"
	}
	if full {
		state += ", disk full"
	}
	return state
}

// RaisedText returns a note on how many reassignments only raise the replication factor, or "" if none do. Brokers
// start such reassignments automatically when a cluster has grown.
func RaisedText(moving []Partition) string {
	n := 0
	for _, p := range moving {
		if len(p.Adding) > 0 && len(p.Removing) == 0 {
			n++
		}
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d to a higher replication factor)", n)
}

// Status describes the health of a cluster.
type Status struct {
	// Healthy is true if it is safe to stop another broker. `balsa cluster status --check` tests it.
	Healthy    bool      `json:"healthy"`
	Diagnosis  []Finding `json:"diagnosis"`
	Cluster    string    `json:"cluster_id"`
	Controller int32     `json:"controller"`
	Brokers    []Broker  `json:"brokers"`
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`

	UnderReplicated []Partition      `json:"under_replicated"`
	Leaderless      []Partition      `json:"leaderless"`
	Reassigning     []Partition      `json:"reassigning"`
	Damaged         []DamagedReplica `json:"damaged,omitempty"`
	Queues          *QueueTotals     `json:"queues,omitempty"` // nil if there are no queues or no broker reports them
	// UnderMinISR has the partitions with a leader, but with fewer in-sync replicas than min.insync.replicas.
	UnderMinISR api.PartitionSet `json:"under_min_isr,omitzero"`
	// Remote and Backups are nil if the cluster has no object store, or if no broker reports them.
	Remote  *api.RemoteStatus `json:"remote,omitempty"`
	Backups *api.BackupStatus `json:"backups,omitempty"`
	// Access is the state of authorization on one broker, or nil if no broker reports it.
	Access *api.AccessStatus `json:"access,omitempty"`

	// Safety says which brokers can stop. It is nil if no broker reports it.
	Safety *api.Safety `json:"safety,omitempty"`
	// WeakEvidence says why Safety is nil, and what Healthy relies on instead.
	WeakEvidence string `json:"weak_evidence,omitempty"`
	// Outdated is the fault of the responding broker, if it has one. The other fields may then be wrong.
	Outdated string `json:"outdated,omitempty"`

	Mirrors []api.Mirror `json:"mirrors,omitempty"`

	Stuck       []StuckGroup     `json:"stuck_groups,omitempty"`
	StuckQueues []api.StuckQueue `json:"stuck_queues,omitempty"`
	Holdups     []api.Holdups    `json:"holdups,omitempty"` // the queues and clients that brokers hold back
	Drops       []api.Dropped    `json:"drops,omitempty"`   // what brokers have dropped since they started
	Pulses      []*api.Pulse     `json:"-"`                 // from the brokers that responded

	hasNodes bool   // Brokers includes those that are down
	unproven string // what a broker has failed to show when it was probed, as a sentence

	registered []api.BrokerStatus // as the responding broker sees them; nil without the permission
	emptyDisks []int32            // the brokers for which Diagnose sets EmptyDisk
	fork       string             // see api.ClusterStatus.Fork
	dev        *api.DevCluster    // nil unless the brokers run in balsa dev
}

// SleepingReplicas returns the number of sleeping replicas on the brokers that reported it.
func (r *Status) SleepingReplicas() (n int) {
	for _, b := range r.Brokers {
		if b.Sleeping != nil {
			n += *b.Sleeping
		}
	}
	return n
}

// QueueTotals holds the sums over all queues.
type QueueTotals struct {
	Queues    int   `json:"queues"`
	Ready     int64 `json:"ready"`   // deliverable now
	Delayed   int64 `json:"delayed"` // not due yet, or waiting for an earlier message with the same key
	Held      int64 `json:"held"`
	Consumers int   `json:"consumers"`
}

// readQueues returns the totals of all queues, or nil if there are none or the broker does not report them.
func readQueues(ctx context.Context, adm Client) *QueueTotals {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	var all []struct {
		Queues    int    `json:"queues"`
		Type      string `json:"type"`
		Ready     int64  `json:"messages_ready"`
		Delayed   int64  `json:"messages_delayed"`
		Held      int64  `json:"messages_unacknowledged"`
		Consumers int    `json:"consumers"`
	}
	err := adm.API().Get(ctx, "/api/queue-totals", &all)
	t := &QueueTotals{}
	for _, q := range all {
		if q.Type != "stream" {
			t.Queues += q.Queues
			t.Ready += q.Ready
			t.Delayed += q.Delayed
			t.Held += q.Held
			t.Consumers += q.Consumers
		}
	}
	if err != nil || t.Queues == 0 {
		return nil
	}
	return t
}

// Broker is a broker in a Status.
type Broker struct {
	ID       int32  `json:"id"`
	Address  string `json:"address"`
	Rack     string `json:"rack,omitempty"`
	Leads    int    `json:"leads"`
	Replicas int    `json:"replicas"`
	// Sleeping is the number of the broker's replicas that are sleeping, or nil if the broker did not report it.
	Sleeping *int `json:"sleeping,omitempty"`
	// Up is false for a broker that is registered or has replicas, but is not among the live brokers.
	Up   bool      `json:"up"`
	Down time.Time `json:"down_since,omitzero"`
	// NotWorking is true if the broker is not up although its process runs.
	NotWorking bool `json:"not_working,omitempty"`
	// EmptyDisk is true if the broker has restarted on an empty disk, and has not joined the cluster with it.
	EmptyDisk bool `json:"empty_disk,omitempty"`
	// CanStop is nil if no broker reports it. Status.Safety has the details.
	CanStop *bool `json:"can_stop,omitempty"`
	// Drained and Leaving are set by an operator.
	Drained bool `json:"drained,omitempty"`
	Leaving bool `json:"decommissioning,omitempty"`
	Voter   bool `json:"controller_voter,omitempty"`
	// DiskFull is true if the broker rejects records for lack of disk space.
	DiskFull bool `json:"disk_full,omitempty"`
	// Throttled is true if the broker is known to have a replication throttle rate.
	Throttled bool `json:"throttled,omitempty"`
	api.Security
	DiskSpace

	blocked string // why its decommission does not proceed, or ""
	// otherListeners has the names of its listeners if it runs, but lacks the one through which the status was read.
	otherListeners []string
}

// Partition is a partition that a Status lists.
type Partition struct {
	Topic     string  `json:"topic"`
	Internal  bool    `json:"internal,omitempty"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
	Adding    []int32 `json:"adding,omitempty"` // the new replicas, which are copying the log or have just finished
	Removing  []int32 `json:"removing,omitempty"`

	offline []int32 // the replicas that are unavailable, even if their brokers are up
}

// StatusTimeout bounds one query of the cluster's state.
const StatusTimeout = 30 * time.Second

// ReadStatus collects the status of the cluster. The caller then calls Diagnose.
func ReadStatus(ctx context.Context, adm Client) (*Status, error) {
	r, err := ReadHealth(ctx, adm)
	if err == nil {
		r.Queues = readQueues(ctx, adm)
	}
	return r, err
}

// ReadHealth is ReadStatus without the queue totals, which require a scan of all topics and are not needed for the
// diagnosis.
func ReadHealth(ctx context.Context, adm Client) (*Status, error) {
	answer, err := adm.Kafka.Request(ctx, AnyBroker{Request: BrokersRequest()})
	if err != nil {
		return nil, err
	}
	brokers := answer.(*kmsg.MetadataResponse)
	outdated := OutdatedIn(brokers)
	adm.seedOnly = len(outdated.Others) > 0
	r, err := readPartitionHealth(ctx, adm, brokers)
	if err != nil {
		return nil, err
	}
	r.Outdated = outdated.Fault
	// Everything else is optional, so errors are ignored.
	if view, err := ViewNodes(ctx, adm); err == nil {
		r.Controller, r.hasNodes = view.Controller, true
		r.AddNodes(view.Nodes)
		r.addOtherListeners(view.Nodes)
	}
	for _, sick := range outdated.Others {
		if i := slices.IndexFunc(r.Brokers, func(b Broker) bool { return b.ID == sick.NodeID }); i >= 0 {
			r.Brokers[i].NotWorking = !r.Brokers[i].Up
		}
	}
	r.Access = ReadAccess(ctx, adm)
	var up []int32
	for _, b := range r.Brokers {
		if b.Up {
			up = append(up, b.ID)
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { r.addSafety(ctx, adm, up) })
	wg.Go(func() { r.addRemote(ctx, adm) })
	wg.Go(func() { r.Mirrors = readMirrors(ctx, adm) })
	wg.Go(func() { r.AddDisks(ctx, adm) })
	wg.Go(func() { r.Holdups = ReadHoldups(ctx, adm, up, "") })
	wg.Go(func() { r.Drops = readDrops(ctx, adm, up) })
	r.Pulses = Pulses(ctx, adm, up, "curves=true")
	wg.Wait()
	for _, p := range r.Pulses {
		if i := slices.IndexFunc(r.Brokers, func(b Broker) bool { return b.ID == p.Broker }); i >= 0 {
			r.Brokers[i].Sleeping = p.Sleeping
		}
	}
	r.addStuck(ctx, adm)
	r.addBlocked(ctx, adm)
	return r, nil
}

// addBlocked asks what the decommissions wait for.
func (r *Status) addBlocked(ctx context.Context, adm Client) {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	for i, b := range r.Brokers {
		if !b.Leaving {
			continue
		}
		if s, err := adm.API().Broker(ctx, b.ID, api.Inspect); err == nil && len(s.Waits) > 0 {
			r.Brokers[i].blocked = WaitLine(s, 0)
		}
	}
}

// AddNodes adds what Kafka's metadata lacks: brokers that are down and have no replicas, and states such as drained.
func (r *Status) AddNodes(nodes []Node) {
	for _, n := range nodes {
		i := slices.IndexFunc(r.Brokers, func(b Broker) bool { return b.ID == n.ID })
		if i < 0 {
			i = len(r.Brokers)
			r.Brokers = append(r.Brokers, Broker{ID: n.ID, Rack: n.Rack, Up: n.Up})
		}
		b := &r.Brokers[i]
		b.Address, b.Rack = n.Address, cmp.Or(b.Rack, n.Rack)
		b.Up = b.Up && n.Up // an isolated broker still lists dead brokers in its metadata
		b.Down, b.Drained, b.Leaving, b.Voter, b.DiskFull = n.Down, n.Drained, n.Leaving, n.Voter, n.DiskFull
		b.Security, b.Throttled = n.Security, n.Throttled != nil && *n.Throttled
	}
}

// addOtherListeners marks the live brokers that are missing from nodes, which has all that share the client's listener.
func (r *Status) addOtherListeners(nodes []Node) {
	for _, known := range r.registered {
		if !known.Alive || known.Fenced || slices.ContainsFunc(nodes, func(n Node) bool { return n.ID == known.ID }) {
			continue
		}
		i := slices.IndexFunc(r.Brokers, func(b Broker) bool { return b.ID == known.ID })
		if i < 0 {
			i = len(r.Brokers)
			r.Brokers = append(r.Brokers, Broker{ID: known.ID, Address: "-", Rack: known.Rack})
		}
		for _, l := range known.Kafka {
			r.Brokers[i].otherListeners = append(r.Brokers[i].otherListeners, l.Name)
		}
	}
}

// StatusOf builds a Status from the HTTP API, for a broker that does not serve Kafka clients. It lists no
// reassignments.
func StatusOf(s *api.ClusterStatus) *Status {
	r := &Status{
		Cluster: s.ClusterID, Controller: s.Controller, Topics: s.Topics, Partitions: s.Partitions,
		UnderReplicated: []Partition{}, Leaderless: []Partition{}, Reassigning: []Partition{}, Damaged: DamagedReplicas(s),
	}
	for _, b := range s.Brokers {
		r.Brokers = append(r.Brokers, Broker{
			ID: b.ID, Address: KafkaAddress(&b), Rack: b.Rack, Leads: b.Leads, Replicas: b.Replicas, Up: b.Alive, Drained: b.Drained, Leaving: b.Leaving,
			Voter: b.Voter, DiskFull: b.DiskFull, Security: b.Security,
		})
	}
	named := func(list []api.PartitionInfo) []Partition {
		out := []Partition{}
		for _, p := range list {
			out = append(out, Partition{Topic: p.Topic, Internal: p.Internal, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas, InSync: p.InSync})
		}
		return out
	}
	r.UnderReplicated, r.Leaderless = named(s.UnderReplicated.Named), named(s.Leaderless.Named)
	r.takeUnderMinISR(s)
	r.takeBrokerFacts(s)
	return r
}

// KafkaAddress returns the address of a broker's first Kafka listener, or a dash.
func KafkaAddress(b *api.BrokerStatus) string {
	if len(b.Kafka) == 0 {
		return "-"
	}
	return hostPort(b.Kafka[0].Host, b.Kafka[0].Port)
}

// hostPort returns an address that --brokers accepts, with brackets around an IPv6 address.
func hostPort(host string, port int32) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }

// DamagedReplica is a replica that is out of service, as its broker reported it.
type DamagedReplica struct {
	Broker    int32  `json:"broker"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Replica   uint64 `json:"replica"`
	Damaged   bool   `json:"damaged"` // the replica must be rebuilt; if false, the broker keeps trying to reopen it
	// NeedsRecovery is true if the machine lost power under flush.policy=replicated. The replica waits until all other
	// replicas have reported their logs.
	NeedsRecovery bool   `json:"needs_recovery,omitempty"`
	Reason        string `json:"reason"`
	Waits         string `json:"waits,omitempty"` // why the replica has not been rebuilt yet
}

// DamagedReplicas lists the damaged replicas of all brokers.
func DamagedReplicas(s *api.ClusterStatus) []DamagedReplica {
	out := []DamagedReplica{}
	for _, b := range s.Brokers {
		for _, d := range b.Damaged {
			out = append(out, DamagedReplica{b.ID, d.Topic, d.Partition, d.Replica, d.Damaged, d.NeedsRecovery, d.Reason, d.Waits})
		}
	}
	return out
}

// AddDisks asks each live broker for its free disk space. Brokers that do not respond in time are omitted.
func (r *Status) AddDisks(ctx context.Context, adm Client) {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	var wg sync.WaitGroup
	for i := range r.Brokers {
		b := &r.Brokers[i]
		if !b.Up {
			continue
		}
		wg.Go(func() {
			req := kmsg.NewPtrDescribeLogDirsRequest()
			req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // no topics: describe only the disk
			answer, err := adm.Kafka.Broker(int(b.ID)).Request(ctx, req)
			if err != nil {
				return
			}
			for _, d := range answer.(*kmsg.DescribeLogDirsResponse).Dirs {
				if d.TotalBytes > 0 {
					b.FreeBytes, b.DiskBytes = &d.UsableBytes, &d.TotalBytes
				}
			}
		})
	}
	wg.Wait()
}

// Troubled lists the leaderless partitions, then the under-replicated partitions. Partitions of internal topics come
// last.
func (r *Status) Troubled() []Partition {
	list := slices.Clone(r.Leaderless)
	for _, p := range r.UnderReplicated {
		if p.Leader >= 0 {
			list = append(list, p)
		}
	}
	return usersFirst(list)
}
