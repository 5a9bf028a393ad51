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

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/api"
)

// ReadAccess asks a broker how far the check of rights is switched on. Brokers of older versions do not say.
func ReadAccess(ctx context.Context, adm Client) *api.AccessStatus {
	s, _ := adm.API().Access(ctx)
	return s
}

// State is that of stateText.
func (b *Broker) State() string {
	return stateText(b.Up, b.Leaving, b.Drained, b.DiskFull)
}

// stateText is up or down, and what else an operator has to know of a broker.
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

// RaisedText says how many of the reassignments under way add replicas without taking any: the brokers do that by themselves
// when a cluster has grown.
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

// Status is how a cluster is.
type Status struct {
	// Healthy says that another broker may be stopped: see --check.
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
	Queues          *QueueTotals     `json:"queues,omitempty"` // nil: there are none, or no broker says
	// Access says whether rights are checked, as one broker does it; nil: no broker says.
	Access *api.AccessStatus `json:"access,omitempty"`

	Stuck       []StuckGroup     `json:"stuck_groups,omitempty"`
	StuckQueues []api.StuckQueue `json:"stuck_queues,omitempty"`
	Pulses      []*api.Pulse     `json:"-"` // of the brokers that answered
}

// QueueTotals counts over all queues.
type QueueTotals struct {
	Queues    int   `json:"queues"`
	Ready     int64 `json:"ready"`   // deliverable now
	Delayed   int64 `json:"delayed"` // waiting for their time, or for an earlier message with the same key
	Held      int64 `json:"held"`
	Consumers int   `json:"consumers"`
}

// readQueues asks for the totals of all queues. Brokers of older versions have none.
func readQueues(ctx context.Context, adm Client) *QueueTotals {
	ctx, cancel := context.WithTimeout(ctx, adm.patience())
	defer cancel()
	var all []struct {
		Type      string `json:"type"`
		Ready     *int64 `json:"messages_ready"`
		Delayed   int64  `json:"messages_delayed"`
		Held      *int64 `json:"messages_unacknowledged"`
		Consumers *int64 `json:"consumers"`
	}
	if err := adm.API().Get(ctx, "/api/queues?columns=type,messages_ready,messages_delayed,messages_unacknowledged,consumers", &all); err != nil {
		return nil
	}
	t := &QueueTotals{}
	for _, q := range all {
		if q.Type != "stream" && q.Ready != nil && q.Held != nil && q.Consumers != nil {
			t.Queues, t.Ready, t.Held, t.Consumers = t.Queues+1, t.Ready+*q.Ready, t.Held+*q.Held, t.Consumers+int(*q.Consumers)
			t.Delayed += q.Delayed
		}
	}
	if t.Queues == 0 {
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
	// Up is false for a broker that holds replicas but is not among those that answer.
	Up   bool      `json:"up"`
	Down time.Time `json:"down_since,omitzero"`
	// What an operator has said of it.
	Drained bool `json:"drained,omitempty"`
	Leaving bool `json:"decommissioning,omitempty"`
	Voter   bool `json:"controller_voter,omitempty"`
	// DiskFull says that it takes no records, for want of disk space.
	DiskFull bool `json:"disk_full,omitempty"`
	api.Security
	DiskSpace
}

// Partition is a partition that a Status names.
type Partition struct {
	Topic     string  `json:"topic"`
	Internal  bool    `json:"internal,omitempty"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
	Adding    []int32 `json:"adding,omitempty"` // of Replicas: they copy the log, or have just done so
	Removing  []int32 `json:"removing,omitempty"`
}

// AnswerTime bounds one look at the cluster.
const AnswerTime = 30 * time.Second

// ReadStatus asks the brokers how they are. The caller goes on with Diagnose.
func ReadStatus(ctx context.Context, adm Client) (*Status, error) {
	r, err := ReadHealth(ctx, adm)
	if err == nil {
		r.Queues = readQueues(ctx, adm)
	}
	return r, err
}

// ReadHealth is ReadStatus without the totals of queues. The diagnosis does not need them, and they take a look at every topic.
func ReadHealth(ctx context.Context, adm Client) (*Status, error) {
	m, err := adm.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	// All else is worth having, and the status is shown without it.
	moves, _ := ListReassignments(ctx, adm)
	r := summarise(m, moves)
	if view, err := ViewNodes(ctx, adm); err == nil {
		r.Controller = view.Controller
		r.AddNodes(view.Nodes)
	}
	r.Access = ReadAccess(ctx, adm)
	if s, err := adm.API().Cluster(ctx); err == nil {
		r.Damaged = DamagedReplicas(s)
	}
	var up []int32
	for _, b := range r.Brokers {
		if b.Up {
			up = append(up, b.ID)
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { r.AddDisks(ctx, adm) })
	r.Pulses = Pulses(ctx, adm, up, "curves=true")
	wg.Wait()
	r.addStuck(ctx, adm)
	return r, nil
}

// AddNodes adds what Kafka's metadata lacks: brokers that are down and hold nothing, and marks.
func (r *Status) AddNodes(nodes []Node) {
	for _, n := range nodes {
		i := slices.IndexFunc(r.Brokers, func(b Broker) bool { return b.ID == n.ID })
		if i < 0 {
			i = len(r.Brokers)
			r.Brokers = append(r.Brokers, Broker{ID: n.ID, Rack: n.Rack, Up: n.Up})
		}
		b := &r.Brokers[i]
		b.Address, b.Rack = n.Address, cmp.Or(b.Rack, n.Rack)
		b.Up = b.Up && n.Up // a broker that is cut off names dead ones in its metadata
		b.Down, b.Drained, b.Leaving, b.Voter, b.DiskFull = n.Down, n.Drained, n.Leaving, n.Voter, n.DiskFull
		b.Security = n.Security
	}
}

func summarise(m kadm.Metadata, moves Reassignments) *Status {
	report := &Status{
		Cluster: m.Cluster, Controller: m.Controller,
		UnderReplicated: []Partition{}, Leaderless: []Partition{}, Reassigning: []Partition{},
	}
	known := map[int32]*Broker{}
	broker := func(id int32) *Broker {
		if known[id] == nil {
			known[id] = &Broker{ID: id, Address: "-"}
		}
		return known[id]
	}
	for _, b := range m.Brokers {
		s := broker(b.NodeID)
		s.Address, s.Up = fmt.Sprintf("%s:%d", b.Host, b.Port), true
		if b.Rack != nil {
			s.Rack = *b.Rack
		}
	}
	for _, t := range m.Topics.Sorted() {
		report.Topics++
		for _, p := range t.Partitions.Sorted() {
			report.Partitions++
			for _, r := range p.Replicas {
				broker(r).Replicas++
			}
			status := Partition{Topic: t.Topic, Internal: t.IsInternal, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas, InSync: p.ISR}
			move, moving := moves[fmt.Sprintf("%s:%d", t.Topic, p.Partition)]
			if moving {
				status.Adding, status.Removing = move.AddingReplicas, move.RemovingReplicas
				report.Reassigning = append(report.Reassigning, status)
			}
			if p.Leader < 0 {
				report.Leaderless = append(report.Leaderless, status)
			} else {
				broker(p.Leader).Leads++
			}
			if len(p.ISR) < len(p.Replicas)-len(status.Adding) {
				report.UnderReplicated = append(report.UnderReplicated, status)
			}
		}
	}
	for _, id := range sortedKeys(known) {
		report.Brokers = append(report.Brokers, *known[id])
	}
	return report
}

// StatusOf is the report of a broker that takes no Kafka clients. It does not name reassignments.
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
	return r
}

// KafkaAddress is the first address for clients that a broker has.
func KafkaAddress(b *api.BrokerStatus) string {
	if len(b.Kafka) == 0 {
		return "-"
	}
	return net.JoinHostPort(b.Kafka[0].Host, strconv.Itoa(int(b.Kafka[0].Port)))
}

// DamagedReplica is a replica that is out of service, as its broker reported it.
type DamagedReplica struct {
	Broker    int32  `json:"broker"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Replica   uint64 `json:"replica"`
	Damaged   bool   `json:"damaged"` // it is rebuilt from its peers; otherwise the broker tries to open it again
	// NeedsRecovery: its machine lost power under flush.policy=replicated. The replica waits until all others were heard.
	NeedsRecovery bool   `json:"needs_recovery,omitempty"`
	Reason        string `json:"reason"`
	Waits         string `json:"waits,omitempty"` // why it is not rebuilt yet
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

// AddDisks asks each broker that is up how much room its disk has. Those that do not answer in time are left out.
func (r *Status) AddDisks(ctx context.Context, adm Client) {
	ctx, cancel := context.WithTimeout(ctx, adm.patience())
	defer cancel()
	var wg sync.WaitGroup
	for i := range r.Brokers {
		b := &r.Brokers[i]
		if !b.Up {
			continue
		}
		wg.Go(func() {
			req := kmsg.NewPtrDescribeLogDirsRequest()
			req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // of none: only the disk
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

// Troubled lists the partitions without a leader, and then those that lack replicas. Those of internal topics come last.
func (r *Status) Troubled() []Partition {
	list := slices.Clone(r.Leaderless)
	for _, p := range r.UnderReplicated {
		if p.Leader >= 0 {
			list = append(list, p)
		}
	}
	return usersFirst(list)
}
