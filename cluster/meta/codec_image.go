package meta

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

const (
	imageMagic   = "BMI"
	imageVersion = 7 // the newest version; see EncodeImage
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// EncodeImage is the image as a snapshot of the controller's log holds it. Equal images have equal encodings.
//
//	+-------+---------+---------+------------+-----------------+------------------+
//	| "BMI" | version | Version | cluster ID | next replica ID | next producer ID |
//	+-------+---------+---------+------------+-----------------+------------------+
//	| brokers by id   | topics by name       | cluster config  | broker configs   |
//	+-----------------+----------------------+-----------------+------------------+
//	| version 2: the epoch and levels of features, those that each broker supports, |
//	| client quotas, group configs                                                |
//	+-----------------------------------------------------------------------------+
//	| version 3: brokers with marks by id (id, 1 drained + 2 leaving), the retired  |
//	| disks in order (node, incarnation)                                          |
//	+-----------------------------------------------------------------------------+
//	| version 4: vhosts, exchanges with their bindings, policies                  |
//	+-----------------------------------------------------------------------------+
//	| version 5: users, ACLs                                                      |
//	+-----------------------------------------------------------------------------+
//	| version 6: runtime parameters                                               |
//	+-----------------------------------------------------------------------------+
//	| version 7: tagged sections                                                  |
//	+-----------------------------------------------------------------------------+
//	| CRC-32C, 4 bytes big endian, of everything before it                        |
//	+-----------------------------------------------------------------------------+
func EncodeImage(img *Image) []byte {
	w := &writer{b: make([]byte, 0, 256+64*img.PartitionCount+256*img.TopicCount()+48*img.BindingCount)}
	w.image(img)
	return binary.BigEndian.AppendUint32(w.b, crc32.Checksum(w.b, castagnoli))
}

// image writes all but the CRC.
func (w *writer) image(img *Image) {
	w.b = append(w.b, imageMagic...)
	version := byte(1)
	marks := img.marks()
	switch {
	case img.Feature(FeatureBalsa) >= LightLevel:
		version = 7
	case img.Parameters != nil:
		version = 6
	case img.Feature(FeatureBalsa) >= SecurityLevel: // even without users, to keep older brokers out
		version = 5
	case img.Feature(FeatureBalsa) >= QueuesLevel: // even without queues, to keep older brokers out
		version = 4
	case len(marks)+len(img.Retired) > 0:
		version = 3
	case img.Features.Epoch > 0:
		version = 2
	}
	w.byte(version)
	w.uvarint(img.Version)
	w.string(img.ClusterID)
	w.uvarint(img.NextReplicaID)
	w.varint(img.NextProducerID)
	w.uvarint(uint64(len(img.Brokers)))
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		w.broker(img.Brokers[id])
	}
	w.uvarint(uint64(img.TopicCount()))
	for t := range img.Topics() {
		w.topic(t)
	}
	w.strings(img.ClusterConfig)
	w.uvarint(uint64(len(img.BrokerConfig)))
	for _, id := range slices.Sorted(maps.Keys(img.BrokerConfig)) {
		w.varint(int64(id))
		w.strings(img.BrokerConfig[id])
	}
	if version >= 2 {
		w.uvarint(img.Features.Epoch)
		w.levels(img.Features.Levels)
		for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
			w.ranges(img.Brokers[id].Features)
		}
		w.quotas(img.ClientQuotas)
		w.groupConfigs(img)
	}
	if version >= 3 {
		w.marks(marks)
		w.retired(img.Retired)
	}
	if version >= 4 {
		w.amqp(img)
	}
	if version >= 5 {
		w.users(img.Users)
		w.allACLs(img.ACLs)
	}
	if version >= 6 {
		w.allParameters(img.Parameters)
	}
	if version >= 7 {
		w.sections(img)
	}
}

// DecodeImage decodes the output of EncodeImage. The image does not alias b.
func DecodeImage(b []byte) (*Image, error) { return decodeImage([][]byte{b}) }

// decodeImage decodes and consumes the pieces of an encoding. The first has the whole header, and the last the whole
// CRC.
func decodeImage(pieces [][]byte) (*Image, error) {
	b := pieces[0]
	if len(b) < len(imageMagic)+1+4 || string(b[:len(imageMagic)]) != imageMagic {
		return nil, fmt.Errorf("%w: not a metadata image", ErrCorrupt)
	}
	version := b[len(imageMagic)]
	if version < 1 || version > imageVersion {
		return nil, fmt.Errorf("%w: metadata image version %d, this broker knows %d", ErrTooNew, version, imageVersion)
	}

	// Separate and verify the CRC.
	last := pieces[len(pieces)-1]
	pieces[len(pieces)-1] = last[:len(last)-4]
	r, sum := &reader{later: pieces}, uint32(0)
	for _, piece := range pieces {
		sum = crc32.Update(sum, castagnoli, piece)
		r.laterBytes += len(piece)
	}
	if sum != binary.BigEndian.Uint32(last[len(last)-4:]) {
		return nil, fmt.Errorf("%w: metadata image has a bad CRC", ErrCorrupt)
	}

	r.Bytes(len(imageMagic) + 1)
	img := NewImage()
	img.Version = r.uvarint()
	img.removed = img.Version
	img.ClusterID = r.string()
	img.NextReplicaID = r.uvarint()
	img.NextProducerID = r.varint()
	for n := r.count(8); n > 0 && !r.Bad; n-- {
		br := r.broker()
		img.Brokers[br.ID] = br
	}
	e := edit{img: img}
	for n := r.count(18); n > 0 && !r.Bad; n-- {
		t := r.topic()
		if img.Topic(t.Name) != nil || img.TopicByID(t.ID) != nil {
			r.fail("duplicate topic")
			break
		}
		e.putTopic(t)
	}
	img.ClusterConfig = r.strings()
	for n := r.count(2); n > 0 && !r.Bad; n-- {
		id := r.int32()
		img.BrokerConfig[id] = r.strings()
	}
	if version >= 2 {
		if img.Features = (Features{Epoch: r.uvarint(), Levels: r.levels()}); img.Features.Epoch == 0 {
			r.fail("features") // an image without finalized features must use version 1
		}
		for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
			img.Brokers[id].Features = r.ranges()
		}
		img.ClientQuotas = r.quotas()
		r.groupConfigs(img)
	}
	if version >= 3 {
		marks := r.marks()
		for _, m := range marks {
			b := img.Brokers[m.id]
			if b == nil {
				r.fail("marks")
				break
			}
			b.Drained, b.Leaving = m.drained, m.leaving
		}
		if img.Retired = r.retired(); version == 3 && len(marks)+len(img.Retired) == 0 {
			r.fail("marks") // without drained or retired brokers, the version must be 2
		}
	}
	if version >= 4 {
		r.amqp(img)
	}
	if version >= 5 {
		img.Users, img.ACLs = r.users(img.Version), r.allACLs()
	}
	if version >= 6 {
		img.Parameters = r.allParameters()
		if version == 6 && img.Parameters == nil {
			r.fail("parameters") // an image without parameters must use an older version
		}
	}
	if version >= 7 {
		if tag := r.sections(img); tag != 0 {
			return nil, fmt.Errorf("%w: section %d of the metadata image", ErrTooNew, tag)
		}
	}
	level := img.Feature(FeatureBalsa)
	if (level >= QueuesLevel) != (version >= 4) || (level >= SecurityLevel) != (version >= 5) ||
		(level < LightLevel && version >= 7) {
		r.fail("version")
	}
	if err := r.end(); err != nil {
		return nil, err
	}
	return img, nil
}

// broker writes the ID, incarnation (8 bytes), rack, version, cluster address, listeners (name, host, port) and fenced
// flag.
func (w *writer) broker(b *Broker) {
	w.varint(int64(b.ID))
	w.fixed64(b.Incarnation)
	w.string(b.Rack)
	w.string(b.Version)
	w.string(b.ClusterAddr)
	w.uvarint(uint64(len(b.Listeners)))
	for _, l := range b.Listeners {
		w.string(l.Name)
		w.string(l.Host)
		w.varint(int64(l.Port))
	}
	w.bool(b.Fenced)
}

func (r *reader) broker() *Broker {
	b := &Broker{ID: r.int32(), Incarnation: r.Uint64(), Rack: r.string(), Version: r.string(), ClusterAddr: r.string()}
	b.Listeners = make([]Listener, r.count(3))
	for i := range b.Listeners {
		b.Listeners[i] = Listener{Name: r.string(), Host: r.string(), Port: r.int32()}
	}
	b.Fenced = r.bool()
	return b
}

// Flags of a topic. topicDefaultFactor needs balsa.version 1.
const (
	topicInternal      = 1
	topicDefaultFactor = 2
)

// topic writes the ID (16 bytes), name, flags, configs and partitions.
func (w *writer) topic(t *Topic) {
	w.b = append(w.b, t.ID[:]...)
	w.string(t.Name)
	w.flags(t.Internal, t.DefaultFactor)
	w.strings(t.Configs)
	w.uvarint(uint64(len(t.Partitions)))
	for i := range t.Partitions {
		w.partition(&t.Partitions[i])
	}
}

func (r *reader) topic() *Topic {
	t := &Topic{ID: r.topicID(), Name: r.string()}
	flags := r.Byte()
	if flags > topicInternal|topicDefaultFactor {
		r.fail("topic flags")
	}
	t.Internal, t.DefaultFactor = flags&topicInternal != 0, flags&topicDefaultFactor != 0
	t.Configs = r.strings()
	var err error
	if t.Queue, err = ParseQueue(t.Name, t.Configs); err != nil {
		r.fail("queue")
	}
	t.Partitions = make([]Partition, r.count(4))
	for i := range t.Partitions {
		t.Partitions[i] = r.partition(int32(i))
	}
	return t
}

// Flags of a partition, which say what its encoding contains.
const (
	partCreated  = 1
	partRecovery = 2
	partLosses   = 4
	partReassign = 8
)

// partition writes the epoch, the flags and the initial replicas. Unless Created is set, Replicas and Removing follow.
// Then come the recovery, the losses and the reassignment, if present. The partition's ID is its position in the list.
func (w *writer) partition(p *Partition) {
	w.varint(int64(p.Epoch))
	w.flags(p.Created, p.Recovery != nil, p.Loss != nil, p.Reassign != nil)
	w.replicas(p.Initial)
	if !p.Created {
		w.replicas(p.Replicas)
		w.replicas(p.Removing)
	}
	if c := p.Recovery; c != nil {
		w.uvarint(c.Replica)
		w.uvarint(c.Term)
		w.logEnd(c.Last)
		w.loss(&c.Loss)
	}
	if p.Loss != nil {
		w.varint(int64(p.Losses))
		w.loss(p.Loss)
	}
	if a := p.Reassign; a != nil {
		w.nodes(a.Before)
		w.ids(a.Adding)
	}
}

func (r *reader) partition(id int32) Partition {
	p := Partition{ID: id, Epoch: r.int32()}
	flags := r.Byte()
	if flags > partCreated|partRecovery|partLosses|partReassign {
		r.fail("partition flags")
	}
	p.Created = flags&partCreated != 0
	p.Initial = r.replicas()
	if p.Created {
		p.Replicas = p.Initial
	} else {
		p.Replicas = r.replicas()
		p.Removing = r.replicas()
	}
	if flags&partRecovery != 0 {
		p.Recovery = &Recovery{Replica: r.uvarint(), Term: r.uvarint(), Last: r.logEnd(), Loss: r.loss()}
	}
	if flags&partLosses != 0 {
		p.Losses = r.int32()
		l := r.loss()
		p.Loss = &l
	}
	if flags&partReassign != 0 {
		p.Reassign = &Reassignment{Before: r.nodes(), Adding: r.ids()}
	}
	return p
}

func (w *writer) ids(ids []uint64) { writeList(w, ids, w.uvarint) }

func (r *reader) ids() []uint64 { return readList(r, 1, r.uvarint) }

func (w *writer) logEnd(l LogEnd) {
	w.uvarint(l.Term)
	w.uvarint(l.Index)
}

func (r *reader) logEnd() LogEnd { return LogEnd{Term: r.uvarint(), Index: r.uvarint()} }

func (w *writer) loss(l *Loss) {
	w.varint(int64(l.Node))
	w.uvarint(l.Replica)
	w.varint(l.At)
	w.varint(l.LogEnd)
	w.varint(l.Known)
	w.varint(l.Since)
	w.varint(int64(l.Unheard))
}

func (r *reader) loss() Loss {
	return Loss{
		Node: r.int32(), Replica: r.uvarint(), At: r.varint(), LogEnd: r.varint(), Known: r.varint(), Since: r.varint(),
		Unheard: r.int32(),
	}
}

// replicas writes the node, ID and incarnation (8 bytes) of each replica.
func (w *writer) replicas(rs []Replica) {
	w.uvarint(uint64(len(rs)))
	for _, x := range rs {
		w.varint(int64(x.Node))
		w.uvarint(x.ID)
		w.fixed64(x.Incarnation)
	}
}

func (r *reader) replicas() []Replica {
	return readListOrNil(r, 10, func() Replica {
		return Replica{Node: r.int32(), ID: r.uvarint(), Incarnation: r.Uint64()}
	})
}
