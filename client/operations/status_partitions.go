package operations

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
)

// readPartitionHealth returns the part of a Status that describes partitions and replicas. A cluster without unhealthy
// partitions needs only counts, which a broker computes far more cheaply than the metadata of every topic.
func readPartitionHealth(ctx context.Context, adm Client, brokers *kmsg.MetadataResponse) (*Status, error) {
	r := statusFromMetadata(brokers, nil)
	known, _ := adm.API().Brokers(ctx) // nil for Apache Kafka, or without the permission
	var counts *api.ClusterStatus
	if known != nil {
		if s, err := adm.API().Cluster(ctx); err == nil {
			counts = s
		}
	}
	if counts != nil && r.takeCounts(counts) {
		r.takeBrokerFacts(known)
		return r, nil
	}
	m, err := ReadMetadata(ctx, adm)
	if err != nil {
		return nil, err
	}
	moves, _ := ListReassignments(ctx, adm) // optional
	r = statusFromMetadata(m, moves)
	if known != nil {
		r.Damaged = DamagedReplicas(known)
		r.takeBrokerFacts(known)
	}
	if counts != nil && len(r.UnderReplicated) > 0 { // Otherwise the replicas have caught up since the count.
		r.takeUnderMinISR(counts)
	}
	return r, nil
}

// takeBrokerFacts keeps what only a broker's own view says about the brokers.
func (r *Status) takeBrokerFacts(s *api.ClusterStatus) {
	r.dev = s.Dev
	r.fork = s.Fork
	r.registered = s.Brokers
	for _, b := range s.Brokers {
		if b.EmptyDisk {
			r.emptyDisks = append(r.emptyDisks, b.ID)
		}
	}
}

// takeUnderMinISR sets r.UnderMinISR. The broker's count includes the partitions without a leader.
func (r *Status) takeUnderMinISR(s *api.ClusterStatus) {
	for _, p := range s.UnderMinISR.Named {
		if p.Leader >= 0 {
			r.UnderMinISR.Add(p.Topic)
		}
	}
	r.UnderMinISR.Partitions = max(r.UnderMinISR.Partitions, s.UnderMinISR.Count-s.Leaderless.Count)
}

// hasAllBrokers reports whether all registered brokers are alive, and are the brokers of r. Kafka's metadata omits a
// broker that has just stopped responding, or that lacks the client's listener.
func (r *Status) hasAllBrokers(s *api.ClusterStatus) bool {
	return slices.EqualFunc(r.Brokers, s.Brokers, func(b Broker, known api.BrokerStatus) bool {
		return b.ID == known.ID && known.Alive
	})
}

// takeCounts completes a Status that has only brokers. It returns false if there are partitions to list.
func (r *Status) takeCounts(s *api.ClusterStatus) bool {
	if !r.hasAllBrokers(s) || s.Leaderless.Count+s.UnderReplicated.Count+s.Reassigning > 0 {
		return false
	}
	for i, b := range s.Brokers {
		r.Brokers[i].Replicas, r.Brokers[i].Leads = b.Replicas, b.Leads
	}
	r.Topics, r.Partitions, r.Damaged = s.Topics, s.Partitions, DamagedReplicas(s)
	r.takeUnderMinISR(s)
	return true
}

func statusFromMetadata(m *kmsg.MetadataResponse, moves Reassignments) *Status {
	report := &Status{
		Cluster: TextOf(m.ClusterID), Controller: m.ControllerID,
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
		s.Address = hostPort(b.Host, b.Port)
		s.Up = true
		s.Rack = TextOf(b.Rack)
	}
	for _, t := range m.Topics {
		report.Topics++
		for _, p := range t.Partitions {
			report.Partitions++
			for _, r := range p.Replicas {
				broker(r).Replicas++
			}
			status := Partition{
				Topic: TextOf(t.Topic), Internal: t.IsInternal, Partition: p.Partition, Leader: p.Leader,
				Replicas: p.Replicas, InSync: p.ISR, offline: p.OfflineReplicas,
			}
			if move, moving := moves.of(status.Topic, p.Partition); moving {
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
