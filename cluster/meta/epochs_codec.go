package meta

// kindAppoint needs EpochLevel.
const kindAppoint kind = 80

// deleteVersion is the version of DeleteTopic that includes the last epoch. It needs EpochLevel.
const deleteVersion = 2

func (Appoint) kind() kind { return kindAppoint }

// encode writes the number of partitions, and then for each the topic ID, the partition, the broker and the epoch.
func (c Appoint) encode(w *writer) {
	w.uvarint(uint64(len(c.Partitions)))
	for _, a := range c.Partitions {
		w.b = append(w.b, a.Topic[:]...)
		w.varint(int64(a.Partition))
		w.appointment(a.Appointment)
	}
}

func (r *reader) appoint() (c Appoint) {
	for n := r.count(19); n > 0 && !r.Bad; n-- {
		c.Partitions = append(c.Partitions, PartitionAppointment{PartitionKey{r.topicID(), r.int32()}, r.appointment()})
	}
	return c
}

func (w *writer) appointment(a Appointment) {
	w.varint(int64(a.Node))
	w.varint(int64(a.Epoch))
}

func (r *reader) appointment() Appointment { return Appointment{Node: r.int32(), Epoch: r.int32()} }

func (c DeleteTopic) encode(w *writer) {
	w.b = append(w.b, c.ID[:]...)
	if c.LastEpoch != 0 {
		w.varint(int64(c.LastEpoch))
	}
}

func (r *reader) deleteTopic(version byte) DeleteTopic {
	c := DeleteTopic{ID: r.topicID()}
	if version == deleteVersion {
		if c.LastEpoch = r.int32(); c.LastEpoch == 0 {
			r.fail("epoch") // a deletion without an epoch must use version 1
		}
	}
	return c
}

// writeEpochs writes three lists, each with its length and in the order of the topics' names:
//
//	topics:                name | first epoch | n | n x (broker | epoch)
//	deleted topics, twice: name | last epoch
func writeEpochs(w *writer, img *Image) {
	s := &img.epochs
	if s.empty() {
		return
	}
	w.uvarint(uint64(s.topics.Len()))
	for t := range img.Topics() {
		epochs := s.topics.Get(t.ID)
		if epochs == nil {
			continue
		}
		w.string(t.Name)
		w.varint(int64(epochs.first))
		writeList(w, epochs.appointed, w.appointment)
	}
	for i := range s.deleted {
		w.uvarint(uint64(s.deleted[i].Len()))
		for name, epoch := range s.deleted[i].All() {
			w.string(name)
			w.varint(int64(epoch))
		}
	}
}

func (s *epochTable) empty() bool { return s.topics.Len()+s.deleted[0].Len()+s.deleted[1].Len() == 0 }

func readEpochs(r *reader, img *Image) {
	s := &img.epochs
	for name, epochs := range readMap(r, 3, r.topicEpochs) {
		t := img.Topic(name)
		if t == nil || len(epochs.appointed) > len(t.Partitions) {
			r.fail("epochs of an unknown partition")
			return
		}
		s.topics.Set(t.ID, epochs)
	}
	for i := range s.deleted {
		for name, epoch := range readMap(r, 2, r.int32) {
			s.deleted[i].Set(name, epoch)
		}
	}
	if s.empty() {
		r.fail("epochs") // an empty section must be omitted
	}
}

func (r *reader) topicEpochs() *topicEpochs {
	epochs := &topicEpochs{first: r.int32(), appointed: readList(r, 2, r.appointment)}
	return epochs
}
