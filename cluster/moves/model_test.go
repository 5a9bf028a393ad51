package moves

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/repair"
	"github.com/balsa-broker/balsa/partition"
)

// moves is a partition whose replicas move, without Raft: its group's configuration, and leaders that follow the metadata late.
type moves struct {
	t       *rapid.T
	images  []*meta.Image
	seen    map[int32]int // how far each broker has followed them
	servers []raft.Server
	leader  partition.Replica
}

func (m *moves) newest() *meta.Image { return m.images[len(m.images)-1] }

func (m *moves) do(c meta.Command) error {
	img, _, err := meta.Apply(m.newest(), m.newest().Version+1, c)
	m.images = append(m.images, img)
	return err
}

func (m *moves) part(img *meta.Image) *meta.Partition { return &img.Topic("t").Partitions[0] }

// there: the replica is on its broker, which deletes it as soon as the newest metadata lets it.
func (m *moves) there(r partition.Replica) bool {
	img := m.newest()
	have, _, ok := m.part(img).Find(r.ID)
	return ok && have.Incarnation == img.Brokers[r.Node].Incarnation
}

// sound reports whether a majority of the voters is available without the given one.
func (m *moves) sound(without partition.Replica) bool {
	voters, there := 0, 0
	for _, s := range m.servers {
		if r := partition.ReplicaOf(s.ID); s.Suffrage == raft.Voter && r != without {
			voters++
			if m.there(r) {
				there++
			}
		}
	}
	return there > voters/2
}

func (m *moves) elect(r partition.Replica) {
	if slices.Contains(m.servers, raft.Server{Suffrage: raft.Voter, ID: r.ServerID()}) && m.there(r) {
		m.leader = r
	}
}

func (m *moves) at(r partition.Replica) int {
	return slices.IndexFunc(m.servers, func(s raft.Server) bool { return s.ID == r.ServerID() })
}

// step is takeStep of the leader, by the metadata that its broker has.
func (m *moves) step() memberAction {
	img := m.images[m.seen[m.leader.Node]]
	s := nextStep(img, m.leader, m.part(img), m.servers)
	switch s.do {
	case memberAddLearner:
		m.servers = append(m.servers, raft.Server{Suffrage: raft.Nonvoter, ID: s.replica.ServerID()})
	case memberPromote:
		if m.there(s.replica) {
			m.servers[m.at(s.replica)].Suffrage = raft.Voter
		}
	case memberTransfer:
		for _, r := range m.part(m.newest()).Replicas {
			m.elect(partition.Replica{Node: r.Node, ID: r.ID})
		}
	case memberRemove:
		for _, r := range s.leaving {
			if i := m.at(r); m.servers[i].Suffrage != raft.Voter || m.sound(r) {
				m.servers = slices.Delete(slices.Clone(m.servers), i, i+1)
				break
			}
		}
	case memberReport:
		if len(s.added) > 0 {
			_ = m.do(meta.ReplicasAdded{Topic: meta.TopicID{1}, IDs: s.added, Epoch: s.epoch})
		} else {
			_ = m.do(meta.ReplicasRemoved{Topic: meta.TopicID{1}, IDs: s.removed, Epoch: s.epoch})
		}
	}
	return s.do
}

// Whatever is asked for, lost and cancelled in whatever order, by leaders that know of it late: a majority of the voters is
// there at any time, none is deleted that votes, and in the end the partition lies where it is to.
func TestMovesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &moves{t: t, images: []*meta.Image{meta.NewImage()}, seen: map[int32]int{}}
		must := func(c meta.Command) {
			if err := m.do(c); err != nil {
				t.Fatal(err)
			}
		}
		const brokers = 6
		incarnation := uint64(1)
		for id := range int32(brokers) {
			must(meta.RegisterBroker{Broker: meta.Broker{ID: id + 1, Incarnation: incarnation}})
		}
		nodes := rapid.SliceOfNDistinct(rapid.Int32Range(1, brokers), 1, 4, rapid.ID[int32])
		must(meta.CreateTopic{ID: meta.TopicID{1}, Name: "t", Partitions: [][]int32{nodes.Draw(t, "first")}})
		for _, r := range m.part(m.newest()).Replicas {
			m.servers = append(m.servers, raft.Server{Suffrage: raft.Voter, ID: partition.Replica{Node: r.Node, ID: r.ID}.ServerID()})
		}
		m.leader = partition.ReplicaOf(m.servers[0].ID)
		for id := range int32(brokers) {
			m.seen[id+1] = len(m.images) - 1
		}
		alive := func(int32) bool { return true }
		for range rapid.IntRange(1, 60).Draw(t, "events") {
			switch rapid.IntRange(0, 11).Draw(t, "event") {
			case 0:
				if c, err := meta.ValidateReassign(m.newest(), "t", 0, nodes.Draw(t, "to"), true, alive); err == nil {
					_ = m.do(c)
				}
			case 1:
				if c, err := meta.ValidateReassign(m.newest(), "t", 0, nil, true, alive); err == nil {
					_ = m.do(c)
				}
			case 2: // an empty disk, if the partition survives it
				id := rapid.Int32Range(1, brokers).Draw(t, "wiped")
				before := m.images
				incarnation++
				must(meta.FenceBroker{ID: id, Incarnation: m.newest().Brokers[id].Incarnation})
				must(meta.RegisterBroker{Broker: meta.Broker{ID: id, Incarnation: incarnation}})
				if !m.sound(partition.Replica{}) {
					m.images = before
				}
			// A damaged replica gets a successor if the partition is available without it and all others vote.
			case 3:
				p := m.part(m.newest())
				r := rapid.SampledFrom(p.Replicas).Draw(t, "damaged")
				if _, waits := repair.NotVoting(p.Replicas, r.ID, m.servers); !waits && m.sound(partition.Replica{Node: r.Node, ID: r.ID}) {
					before := m.images
					must(meta.ReplaceReplica{Topic: meta.TopicID{1}, ID: r.ID, Epoch: p.Epoch})
					if !m.sound(partition.Replica{}) { // VerifyLeader fails
						m.images = before
					}
				}
			case 4, 5:
				m.seen[rapid.Int32Range(1, brokers).Draw(t, "follows")] = len(m.images) - 1
			case 6:
				m.elect(partition.ReplicaOf(rapid.SampledFrom(m.servers).Draw(t, "elected").ID))
			default:
				if m.there(m.leader) {
					m.step()
				}
			}
			if !m.sound(partition.Replica{}) {
				t.Fatalf("no majority of %v is there: %+v", m.servers, m.part(m.newest()))
			}
			for _, s := range m.servers {
				if _, _, ok := m.part(m.newest()).Find(partition.ReplicaOf(s.ID).ID); !ok && s.Suffrage == raft.Voter {
					t.Fatalf("%s votes, and is deleted: %+v", s.ID, m.part(m.newest()))
				}
			}
			for _, s := range m.servers {
				if !m.there(m.leader) || m.at(m.leader) < 0 {
					m.elect(partition.ReplicaOf(s.ID))
				}
			}
		}
		for range 60 {
			m.seen[m.leader.Node] = len(m.images) - 1
			if m.step() == memberNothing {
				break
			}
		}
		p := m.part(m.newest())
		if p.Reassign != nil || len(p.Removing) > 0 || len(m.servers) != len(p.Replicas) {
			t.Fatalf("it does not end: %v, %+v, %+v", m.servers, p, p.Reassign)
		}
		for _, r := range p.Replicas {
			if i := m.at(partition.Replica{Node: r.Node, ID: r.ID}); i < 0 || m.servers[i].Suffrage != raft.Voter {
				t.Fatalf("%s does not vote: %v", r, m.servers)
			}
		}
	})
}
