package meta

import (
	"math"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// Appointment gives a leader epoch to a broker that stands in for a partition's leader (docs/design/sleep.md). The zero
// value means that there is none.
type Appointment struct{ Node, Epoch int32 }

// MinTerm returns the lowest Raft term in which a broker may be the elected leader after this appointment (rule E2).
func (a Appointment) MinTerm(node int32) int32 {
	if node == a.Node {
		return a.Epoch
	}
	return a.Epoch + 1
}

// Appoint stores appointments. It skips one whose partition is gone or already has an appointment with at least that
// epoch, so the first of two concurrent appointments wins. It needs EpochLevel.
type Appoint struct{ Partitions []PartitionAppointment }

// PartitionAppointment is the appointment for one partition.
type PartitionAppointment struct {
	PartitionKey
	Appointment
}

const (
	// maxDeletedEpochs is the least number of deleted topics whose last epochs an image remembers.
	maxDeletedEpochs = 10_000
	// maxInheritedEpoch leaves half of all epochs to a topic, however often its name has been used.
	maxInheritedEpoch = math.MaxInt32 / 2
)

// epochTable holds the leader epochs that no Raft log records. It is apart from the topics, so that an appointment is
// no change of its topic for the code that follows the metadata.
type epochTable struct {
	topics persistent.Map[TopicID, *topicEpochs]
	// deleted has the last epochs of deleted topics by name. When the first map is full, it replaces the second.
	deleted [2]persistent.Sorted[int32]
}

// topicEpochs is immutable once it is in a published image.
type topicEpochs struct {
	first     int32         // the epoch at which the partitions begin if the name was used before; otherwise 0
	appointed []Appointment // by partition; later partitions have none
}

func (s *epochTable) fork() epochTable {
	return epochTable{s.topics.Fork(), [2]persistent.Sorted[int32]{s.deleted[0].Fork(), s.deleted[1].Fork()}}
}

// remember records the last epoch of a deleted topic.
func (s *epochTable) remember(name string, epoch int32) {
	if epoch <= 0 || epoch > maxInheritedEpoch {
		return
	}
	if s.deleted[0].Len() >= maxDeletedEpochs {
		s.deleted = [2]persistent.Sorted[int32]{{}, s.deleted[0]}
	}
	s.deleted[0].Set(name, epoch)
}

// inherit lets a new topic begin above the last epoch of the deleted topic with the same name (rule E3).
func (s *epochTable) inherit(t *Topic) {
	for i := range s.deleted {
		if last := s.deleted[i].Get(t.Name); last > 0 && !t.InMemory() {
			s.deleted[i].Delete(t.Name)
			s.topics.Set(t.ID, &topicEpochs{first: last + 1})
		}
	}
}

func (s *epochTable) forget(id TopicID) {
	if s.topics.Get(id) != nil {
		s.topics.Delete(id)
	}
}

// Appointment returns a partition's last appointment. In a topic whose name was used before, each partition begins with
// an appointment of its first replica.
func (i *Image) Appointment(k PartitionKey) Appointment {
	epochs := i.epochs.topics.Get(k.Topic)
	if epochs == nil || k.Partition < 0 {
		return Appointment{}
	}
	if int(k.Partition) < len(epochs.appointed) && epochs.appointed[k.Partition].Epoch > 0 {
		return epochs.appointed[k.Partition]
	}
	if _, p, ok := i.Lookup(k.Topic, k.Partition); ok && epochs.first > 0 {
		return Appointment{Node: p.FirstLeader(), Epoch: epochs.first}
	}
	return Appointment{}
}

// FirstLeader returns the broker that a new partition's first epoch belongs to. It is -1 for a partition that was
// restored with records, because that has no initial replicas.
func (p *Partition) FirstLeader() int32 {
	if len(p.Initial) == 0 {
		return -1
	}
	return p.Initial[0].Node
}

func (c Appoint) apply(e *edit) (any, error) {
	if err := e.img.NeedsLevel(EpochLevel, "appointments"); err != nil {
		return nil, err
	}
	copied := map[TopicID]*topicEpochs{}
	for _, a := range c.Partitions {
		t, _, ok := e.img.Lookup(a.Topic, a.Partition)
		if !ok || a.Epoch <= e.img.Appointment(a.PartitionKey).Epoch {
			continue
		}
		epochs := copied[t.ID]
		if epochs == nil {
			epochs = &topicEpochs{appointed: make([]Appointment, len(t.Partitions))}
			if old := e.img.epochs.topics.Get(t.ID); old != nil {
				epochs.first = old.first
				copy(epochs.appointed, old.appointed)
			}
			copied[t.ID] = epochs
			e.img.epochs.topics.Set(t.ID, epochs)
		}
		epochs.appointed[a.Partition] = a.Appointment
	}
	return nil, nil
}
