package meta

import "fmt"

// Command is one change of the metadata, as the controller's log records it. The leader decides (placement, topic IDs,
// who is alive) and the command carries the decision; applying it is pure.
type Command interface {
	kind() kind
	encode(w *writer)
	// apply checks everything first and changes the edit only when it succeeds.
	apply(e *edit) (result any, err error)
}

type kind byte

// Kinds are part of the log's format: numbers are never reused.
const (
	kindSetClusterID     kind = 1
	kindRegisterBroker   kind = 2
	kindFenceBroker      kind = 3
	kindUnfenceBroker    kind = 4
	kindRemoveBroker     kind = 5
	kindCreateTopic      kind = 6
	kindDeleteTopic      kind = 7
	kindCreatePartitions kind = 8
	kindSetReplicas      kind = 9
	// 10 was ReplaceReplica without an epoch
	kindReplicasRemoved     kind = 11
	kindSetTopicConfigs     kind = 12
	kindSetBrokerConfigs    kind = 13
	kindAllocateProducerIDs kind = 14
	kindReplaceReplica      kind = 15
	kindChooseReplica       kind = 16
	kindFinishRecovery      kind = 17
	kindFinalizeFeatures    kind = 18
	kindUpdateFeatures      kind = 19
	kindSetClientQuotas     kind = 20
	kindSetGroupConfigs     kind = 21
	kindReplicasAdded       kind = 26
	kindDrainBroker         kind = 27
	kindDecommissionBroker  kind = 28
	kindRetireBroker        kind = 29
	kindRaiseFactor         kind = 30
	kindDropChoice          kind = 31
	kindSetExchange         kind = 32 // this one and those below need balsa.version 5
	kindDeleteExchange      kind = 33
	kindBind                kind = 34
	kindUnbind              kind = 35
	kindSetPolicy           kind = 36
	kindSetVHost            kind = 37
	kindSetUsers            kind = 38 // this one and the next need balsa.version 6
	kindSetACLs             kind = 39
	kindSetParameters       kind = 40 // needs balsa.version 9
)

const commandVersion = 1

// registerVersion is RegisterBroker's with the features that the broker supports. A cluster that has none finalized may have
// brokers that cannot read it: it is written only when there are some.
const registerVersion = 2

// Versions of CreateTopic. The second has the mark of a default replication factor; balsa.version 1 says that all can read it. The third
// has that mark or not, and makes a queue or a stream: a broker before balsa.version 5 would take it for a plain topic.
const (
	createVersion      = 2
	createQueueVersion = 3
)

// reportVersion is that of ReplicasRemoved and ReplicasAdded with the partition's epoch; balsa.version 2 says that all can read it.
const reportVersion = 2

// MaxCommand bounds an encoded command.
const MaxCommand = 8 << 20

// SetClusterID is the first command of a cluster's log.
type SetClusterID struct{ ClusterID string }

// RegisterBroker records a broker as alive. While the broker that holds the id is alive, another incarnation is
// refused. A new incarnation is a new disk: every replica of the old one gets a successor with a new id (safety
// rule 1). A broker that cannot do what the cluster does (Features) is refused with UNSUPPORTED_VERSION.
type RegisterBroker struct{ Broker Broker }

// FenceBroker records that a broker was found dead.
type FenceBroker struct {
	ID          int32
	Incarnation uint64
}

// UnfenceBroker records that it lives.
type UnfenceBroker struct {
	ID          int32
	Incarnation uint64
}

// RemoveBroker forgets a broker that holds no replica.
type RemoveBroker struct{ ID int32 }

// CreateTopic makes a topic. Partitions lists the brokers of each, preferred leader first. Result: *Topic. DefaultFactor may
// only be set where balsa.version is 1.
type CreateTopic struct {
	ID            TopicID
	Name          string
	Internal      bool
	Partitions    [][]int32
	Configs       map[string]string
	DefaultFactor bool
}

// DeleteTopic deletes by ID. Result: the *Topic that was.
type DeleteTopic struct{ ID TopicID }

// CreatePartitions appends partitions; From is how many there are, otherwise it is refused. Result: *Topic.
type CreatePartitions struct {
	Topic      TopicID
	From       int32
	Partitions [][]int32
}

// SetReplicas sets the target of a partition's replica set, preferred leader first. A broker that has a replica, or
// one on the way out, keeps it. Epoch: the one it was decided from, -1 for any. What comes is a reassignment until every new
// replica votes and every old one has gone; the set that a cancellation goes back to is that from before the first of several.
// Another number of replicas is somebody's wish: the topic's is no longer the default one.
type SetReplicas struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	Nodes     []int32
}

// RaiseFactor is SetReplicas with more replicas, by the controller: of a topic whose number is the default one, and stays so.
type RaiseFactor SetReplicas

// ReplaceReplica gives a lost replica (log or votes gone, safety rule 1) a successor on the same broker. Result: the
// new Replica. Of a replica that already has gone: refused. Epoch: the one it was decided from, -1 for any: a replica
// that was dispensable then may be the only one now.
type ReplaceReplica struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	ID        uint64
}

// ChooseReplica decides from which replica's log a partition goes on whose voters can elect nobody any more (safety
// rule 13), decided from the partition's epoch: of two that decide, one is refused. Term is above all that were seen.
// Last is where its log ended: one that ends before has lost more since, and does not begin.
// Nothing of the others is touched before FinishRecovery; until then another choice may take this one's place.
type ChooseReplica struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	ID        uint64
	Term      uint64
	Last      LogEnd
	Loss      Loss
}

// FinishRecovery is the chosen replica's word that its log, durably, makes it the only voter. Every other replica gets a
// successor, which starts empty. ID and Term are those of the choice; of another choice: refused.
type FinishRecovery struct {
	Topic     TopicID
	Partition int32
	ID        uint64
	Term      uint64
}

// DropChoice undoes the choice of a replica that is on its way out, because the partition is led by others again; such a replica has no
// successor with which the choice would fall. It is never taken back: its log may make it the only voter already. Only where
// balsa.version is 3.
type DropChoice struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	ID        uint64
}

// ReplicasRemoved is the leader's word that these replicas are no longer in the Raft configuration. It holds for the partition's
// epoch in which the leader saw that: it may come late, when the replicas were taken back and are about to go once more. 0: not
// said, below balsa.version 2.
type ReplicasRemoved struct {
	Topic     TopicID
	Partition int32
	IDs       []uint64
	Epoch     int32
}

// ReplicasAdded is the leader's word that these replicas of a reassignment vote. Epoch as above.
type ReplicasAdded struct {
	Topic     TopicID
	Partition int32
	IDs       []uint64
	Epoch     int32
}

// SetTopicConfigs changes a topic's overrides: nil removes. ReplaceAll: those not named go.
type SetTopicConfigs struct {
	Topic      TopicID
	Set        map[string]*string
	ReplaceAll bool
}

// SetBrokerConfigs changes the dynamic configuration of a broker, or of the cluster (Node -1).
type SetBrokerConfigs struct {
	Node       int32
	Set        map[string]*string
	ReplaceAll bool
}

// ProducerIDBlock is how many producer ids are given out at a time.
const ProducerIDBlock = 1000

// AllocateProducerIDs takes the next block. Result: ProducerIDs.
type AllocateProducerIDs struct{ Node int32 }

// ProducerIDs is a block of producer ids: [First, First+Count).
type ProducerIDs struct {
	First int64
	Count int32
}

func (SetClusterID) kind() kind        { return kindSetClusterID }
func (RegisterBroker) kind() kind      { return kindRegisterBroker }
func (FenceBroker) kind() kind         { return kindFenceBroker }
func (UnfenceBroker) kind() kind       { return kindUnfenceBroker }
func (RemoveBroker) kind() kind        { return kindRemoveBroker }
func (CreateTopic) kind() kind         { return kindCreateTopic }
func (DeleteTopic) kind() kind         { return kindDeleteTopic }
func (CreatePartitions) kind() kind    { return kindCreatePartitions }
func (SetReplicas) kind() kind         { return kindSetReplicas }
func (RaiseFactor) kind() kind         { return kindRaiseFactor }
func (ReplaceReplica) kind() kind      { return kindReplaceReplica }
func (ChooseReplica) kind() kind       { return kindChooseReplica }
func (FinishRecovery) kind() kind      { return kindFinishRecovery }
func (DropChoice) kind() kind          { return kindDropChoice }
func (ReplicasRemoved) kind() kind     { return kindReplicasRemoved }
func (ReplicasAdded) kind() kind       { return kindReplicasAdded }
func (SetTopicConfigs) kind() kind     { return kindSetTopicConfigs }
func (SetBrokerConfigs) kind() kind    { return kindSetBrokerConfigs }
func (AllocateProducerIDs) kind() kind { return kindAllocateProducerIDs }

// EncodeCommand is a command as the controller's log holds it:
//
//	+------+---------+--------------------------+
//	| kind | version | fields, in order         |
//	+------+---------+--------------------------+
//	   1        1
//
// A field is never added to a version: a reader refuses what it does not know, and bytes left over, instead of
// applying half of a command.
func EncodeCommand(c Command) []byte {
	w := &writer{b: make([]byte, 0, 64)}
	w.byte(byte(c.kind()))
	w.byte(versionOf(c))
	c.encode(w)
	return w.b
}

func versionOf(c Command) byte {
	switch c := c.(type) {
	case RegisterBroker:
		if len(c.Broker.Features) > 0 {
			return registerVersion
		}
	case CreateTopic:
		if c.declares() {
			return createQueueVersion
		}
		if c.DefaultFactor {
			return createVersion
		}
	case ReplicasRemoved:
		if c.Epoch != 0 {
			return reportVersion
		}
	case ReplicasAdded:
		if c.Epoch != 0 {
			return reportVersion
		}
	}
	return commandVersion
}

func (c RegisterBroker) encode(w *writer) {
	w.broker(&c.Broker)
	if len(c.Broker.Features) > 0 {
		w.ranges(c.Broker.Features)
	}
}

func (c SetClusterID) encode(w *writer)  { w.string(c.ClusterID) }
func (c FenceBroker) encode(w *writer)   { w.varint(int64(c.ID)); w.fixed64(c.Incarnation) }
func (c UnfenceBroker) encode(w *writer) { w.varint(int64(c.ID)); w.fixed64(c.Incarnation) }
func (c RemoveBroker) encode(w *writer)  { w.varint(int64(c.ID)) }
func (c DeleteTopic) encode(w *writer)   { w.b = append(w.b, c.ID[:]...) }

func (c CreateTopic) encode(w *writer) {
	w.b = append(w.b, c.ID[:]...)
	w.string(c.Name)
	w.bool(c.Internal)
	w.assignment(c.Partitions)
	w.strings(c.Configs)
	if c.declares() {
		w.bool(c.DefaultFactor)
	}
}

// declares says that the topic is a queue or a stream of AMQP clients.
func (c CreateTopic) declares() bool {
	_, queue := c.Configs[QueueConfig]
	_, stream := c.Configs[StreamConfig]
	return queue || stream
}

func (r *reader) createTopic(version byte) CreateTopic {
	c := CreateTopic{
		ID: r.topicID(), Name: r.string(), Internal: r.bool(), Partitions: r.assignment(), Configs: r.strings(),
		DefaultFactor: version == createVersion,
	}
	if version == createQueueVersion {
		c.DefaultFactor = r.bool()
	}
	if c.declares() != (version == createQueueVersion) {
		r.fail("queue")
	}
	return c
}

func (c CreatePartitions) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.varint(int64(c.From))
	w.assignment(c.Partitions)
}

func (c SetReplicas) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.varint(int64(c.Partition))
	w.varint(int64(c.Epoch))
	w.nodes(c.Nodes)
}

func (c RaiseFactor) encode(w *writer) { SetReplicas(c).encode(w) }

func (r *reader) setReplicas() SetReplicas {
	return SetReplicas{Topic: r.topicID(), Partition: r.int32(), Epoch: r.int32(), Nodes: r.nodes()}
}

func (c ReplaceReplica) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.varint(int64(c.Partition))
	w.varint(int64(c.Epoch))
	w.uvarint(c.ID)
}

func (r *reader) replaceReplica() ReplaceReplica {
	return ReplaceReplica{Topic: r.topicID(), Partition: r.int32(), Epoch: r.int32(), ID: r.uvarint()}
}

func (c ChooseReplica) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.varint(int64(c.Partition))
	w.varint(int64(c.Epoch))
	w.uvarint(c.ID)
	w.uvarint(c.Term)
	w.logEnd(c.Last)
	w.loss(&c.Loss)
}

func (c FinishRecovery) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.varint(int64(c.Partition))
	w.uvarint(c.ID)
	w.uvarint(c.Term)
}

func (c DropChoice) encode(w *writer) { ReplaceReplica(c).encode(w) }

func (c ReplicasRemoved) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.varint(int64(c.Partition))
	w.ids(c.IDs)
	if c.Epoch != 0 {
		w.varint(int64(c.Epoch))
	}
}

func (c ReplicasAdded) encode(w *writer) { ReplicasRemoved(c).encode(w) }

func (r *reader) report(version byte) ReplicasRemoved {
	c := ReplicasRemoved{Topic: r.topicID(), Partition: r.int32(), IDs: r.ids()}
	if version == reportVersion {
		if c.Epoch = r.int32(); c.Epoch == 0 {
			r.fail("epoch") // that is version 1
		}
	}
	return c
}

func (c SetTopicConfigs) encode(w *writer) {
	w.b = append(w.b, c.Topic[:]...)
	w.changes(c.Set)
	w.bool(c.ReplaceAll)
}

func (c SetBrokerConfigs) encode(w *writer) {
	w.varint(int64(c.Node))
	w.changes(c.Set)
	w.bool(c.ReplaceAll)
}

func (c AllocateProducerIDs) encode(w *writer) { w.varint(int64(c.Node)) }

// DecodeCommand is EncodeCommand's inverse; ErrTooNew for a kind or version that this broker does not know. The
// command does not alias b.
func DecodeCommand(b []byte) (Command, error) {
	if len(b) < 2 || len(b) > MaxCommand {
		return nil, fmt.Errorf("%w: a command of %d bytes", ErrCorrupt, len(b))
	}
	k, version := kind(b[0]), b[1]
	newest := byte(commandVersion)
	switch k {
	case kindRegisterBroker:
		newest = registerVersion
	case kindCreateTopic:
		newest = createQueueVersion
	case kindReplicasRemoved, kindReplicasAdded:
		newest = reportVersion
	}
	if version < commandVersion || version > newest {
		return nil, fmt.Errorf("%w: command %d version %d, this broker knows %d", ErrTooNew, k, version, newest)
	}
	r := newReader(b[2:])
	var c Command
	switch k {
	case kindSetClusterID:
		c = SetClusterID{ClusterID: r.string()}
	case kindRegisterBroker:
		b := r.broker()
		if version == registerVersion {
			if b.Features = r.ranges(); len(b.Features) == 0 {
				r.fail("features") // that is version 1
			}
		}
		c = RegisterBroker{Broker: *b}
	case kindFenceBroker:
		c = FenceBroker{ID: r.int32(), Incarnation: r.Uint64()}
	case kindUnfenceBroker:
		c = UnfenceBroker{ID: r.int32(), Incarnation: r.Uint64()}
	case kindRemoveBroker:
		c = RemoveBroker{ID: r.int32()}
	case kindCreateTopic:
		c = r.createTopic(version)
	case kindDeleteTopic:
		c = DeleteTopic{ID: r.topicID()}
	case kindCreatePartitions:
		c = CreatePartitions{Topic: r.topicID(), From: r.int32(), Partitions: r.assignment()}
	case kindSetReplicas:
		c = r.setReplicas()
	case kindRaiseFactor:
		c = RaiseFactor(r.setReplicas())
	case kindReplaceReplica:
		c = r.replaceReplica()
	case kindDropChoice:
		c = DropChoice(r.replaceReplica())
	case kindChooseReplica:
		c = ChooseReplica{
			Topic: r.topicID(), Partition: r.int32(), Epoch: r.int32(), ID: r.uvarint(), Term: r.uvarint(), Last: r.logEnd(),
			Loss: r.loss(),
		}
	case kindFinishRecovery:
		c = FinishRecovery{Topic: r.topicID(), Partition: r.int32(), ID: r.uvarint(), Term: r.uvarint()}
	case kindReplicasRemoved:
		c = r.report(version)
	case kindReplicasAdded:
		c = ReplicasAdded(r.report(version))
	case kindSetTopicConfigs:
		c = SetTopicConfigs{Topic: r.topicID(), Set: r.changes(), ReplaceAll: r.bool()}
	case kindSetBrokerConfigs:
		c = SetBrokerConfigs{Node: r.int32(), Set: r.changes(), ReplaceAll: r.bool()}
	case kindFinalizeFeatures:
		c = FinalizeFeatures{Levels: r.levels()}
	case kindUpdateFeatures:
		c = r.updateFeatures()
	case kindSetClientQuotas:
		c = r.setClientQuotas()
	case kindSetGroupConfigs:
		c = SetGroupConfigs{Group: r.string(), Set: r.changes(), ReplaceAll: r.bool()}
	case kindDrainBroker:
		c = DrainBroker{ID: r.int32(), Drained: r.bool()}
	case kindDecommissionBroker:
		c = DecommissionBroker{ID: r.int32(), Cancel: r.bool()}
	case kindRetireBroker:
		c = RetireBroker{ID: r.int32(), Incarnation: r.Uint64()}
	case kindAllocateProducerIDs:
		c = AllocateProducerIDs{Node: r.int32()}
	case kindSetExchange:
		c = SetExchange{Name: r.queueName(), Exchange: r.exchange()}
	case kindDeleteExchange:
		c = DeleteExchange{Name: r.queueName(), IfUnused: r.bool()}
	case kindBind:
		c = r.bind()
	case kindUnbind:
		c = Unbind(r.bind())
	case kindSetPolicy:
		c = SetPolicy{Name: r.queueName(), Policy: r.policy()}
	case kindSetVHost:
		c = SetVHost{Name: r.string(), Exists: r.bool()}
	case kindSetUsers:
		c = r.setUsers()
	case kindSetParameters:
		c = SetParameters{Changes: r.parameters()}
	case kindSetACLs:
		c = SetACLs{Remove: r.acls(), Add: r.acls()}
	default:
		return nil, fmt.Errorf("%w: command %d", ErrTooNew, k)
	}
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("command %d: %w", k, err)
	}
	return c, nil
}

// Results travel from the controller's leader to the broker that asked:
//
//	+------+-----------------------------------------------------+
//	| what | 0: nothing, 1: *Topic, 2: ProducerIDs, 3: Replica   |
//	+------+-----------------------------------------------------+
const (
	resultNone    = 0
	resultTopic   = 1
	resultIDs     = 2
	resultReplica = 3
)

// EncodeResult encodes what Apply returned.
func EncodeResult(result any) []byte {
	w := &writer{}
	switch x := result.(type) {
	case nil:
		w.byte(resultNone)
	case *Topic:
		w.byte(resultTopic)
		w.topic(x)
	case ProducerIDs:
		w.byte(resultIDs)
		w.varint(x.First)
		w.varint(int64(x.Count))
	case Replica:
		w.byte(resultReplica)
		w.replicas([]Replica{x})
	default:
		panic(fmt.Sprintf("meta: a result of type %T", result)) // a bug: Apply returns only these
	}
	return w.b
}

// DecodeResult is its inverse.
func DecodeResult(b []byte) (any, error) {
	r := newReader(b)
	var result any
	switch what := r.Byte(); {
	case r.Bad, what == resultNone:
	case what == resultTopic:
		result = r.topic()
	case what == resultIDs:
		result = ProducerIDs{First: r.varint(), Count: r.int32()}
	case what == resultReplica:
		if rs := r.replicas(); len(rs) == 1 {
			result = rs[0]
		} else {
			r.fail("replica")
		}
	default:
		return nil, fmt.Errorf("%w: result %d", ErrTooNew, what)
	}
	if err := r.end(); err != nil {
		return nil, err
	}
	return result, nil
}
