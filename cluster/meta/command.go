package meta

import "fmt"

// Command is one metadata change in the controller's log. All decisions, such as placement, topic IDs and liveness, are
// made before it is proposed, so applying it is deterministic.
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
	// 10 is reserved for an obsolete form of ReplaceReplica.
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
	kindSetExchange         kind = 32 // 32 to 37 need balsa.version 5
	kindDeleteExchange      kind = 33
	kindBind                kind = 34
	kindUnbind              kind = 35
	kindSetPolicy           kind = 36
	kindSetVHost            kind = 37
	kindSetUsers            kind = 38 // 38 and 39 need balsa.version 6
	kindSetACLs             kind = 39
	kindSetParameters       kind = 40 // needs balsa.version 9
	kindDeleteTopics        kind = 41 // needs balsa.version 10
	kindSequence            kind = 52 // needs balsa.version 10
)

const commandVersion = 1

// registerVersion is the version of RegisterBroker that includes the supported features. It is written only once
// features are finalized, because older brokers cannot decode it.
const registerVersion = 2

// Versions of CreateTopic. Version 2 implies DefaultFactor, and needs balsa.version 1. Version 3 creates a queue or
// stream, and encodes DefaultFactor explicitly. Without a new version, a broker below balsa.version 5 would mistake a
// queue for a plain topic.
const (
	createVersion      = 2
	createQueueVersion = 3
)

// reportVersion is the version of ReplicasRemoved and ReplicasAdded that includes the partition epoch. It needs
// balsa.version 2.
const reportVersion = 2

// MaxCommand bounds an encoded command.
const MaxCommand = 8 << 20

// SetClusterID is the first command of a cluster's log.
type SetClusterID struct{ ClusterID string }

// RegisterBroker records a broker as alive. If the broker ID is registered with a different incarnation, the command is
// rejected unless that broker is fenced. If it is fenced, the new incarnation means a new disk, and every replica of
// the old disk is replaced under a new ID (safety rule 1). A broker that does not support the finalized features is
// rejected with UNSUPPORTED_VERSION.
type RegisterBroker struct{ Broker Broker }

// FenceBroker records that a broker was found dead.
type FenceBroker struct {
	ID          int32
	Incarnation uint64
}

// UnfenceBroker records that a fenced broker is alive again.
type UnfenceBroker struct {
	ID          int32
	Incarnation uint64
}

// RemoveBroker unregisters a broker that holds no replica.
type RemoveBroker struct{ ID int32 }

// CreateTopic creates a topic. Partitions lists the brokers of each partition, preferred leader first. DefaultFactor
// needs balsa.version 1. Result: *Topic.
type CreateTopic struct {
	ID            TopicID
	Name          string
	Internal      bool
	Partitions    [][]int32
	Configs       map[string]string
	DefaultFactor bool
}

// DeleteTopic deletes a topic by ID. Result: the deleted *Topic.
type DeleteTopic struct {
	ID TopicID
	// LastEpoch is at least the highest leader epoch of the topic's partitions, or 0. It needs EpochLevel.
	LastEpoch int32
}

// CreatePartitions appends partitions to a topic. From must be its current number of partitions. Result: *Topic.
type CreatePartitions struct {
	Topic      TopicID
	From       int32
	Partitions [][]int32
}

// SetReplicas sets a partition's target replicas, preferred leader first. A broker keeps an existing replica, even one
// that is being removed. Epoch is the partition epoch on which the decision is based, or -1 for any.
//
// The reassignment lasts until all new replicas are voters and all old ones are removed. If the target changes
// meanwhile, a cancellation still returns to the original set. Changing the number of replicas clears the topic's
// DefaultFactor.
type SetReplicas struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	Nodes     []int32
}

// RaiseFactor is the controller's form of SetReplicas. It adds replicas to a topic with DefaultFactor, and keeps that
// flag.
type RaiseFactor SetReplicas

// ReplaceReplica replaces a replica whose log or votes are lost (safety rule 1) with a new replica on the same broker.
// It is rejected if the replica is already being removed. Epoch is the partition epoch on which the decision is based,
// or -1 for any. The epoch matters because a replica that was safe to replace in an earlier epoch may now be the only
// replica. Result: the new Replica.
type ReplaceReplica struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	ID        uint64
}

// ChooseReplica chooses the replica from whose log a partition is recovered when the partition cannot elect a leader
// (safety rule 13). Epoch is the partition epoch, which makes the second of two concurrent choices fail. Term is higher
// than every reported term. Last is the end of the chosen log; if the log has shrunk since, the replica refuses the
// recovery. The other replicas are untouched until FinishRecovery, and until then another ChooseReplica may replace
// this choice.
type ChooseReplica struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	ID        uint64
	Term      uint64
	Last      LogEnd
	Loss      Loss
}

// FinishRecovery reports that the replica named by ChooseReplica has durably made itself the only voter. All other
// replicas are replaced with empty replicas. ID and Term must match those of ChooseReplica.
type FinishRecovery struct {
	Topic     TopicID
	Partition int32
	ID        uint64
	Term      uint64
}

// DropChoice cancels a recovery because the partition has a leader again. It is used if the recovery's source replica
// is being removed, because ReplaceReplica rejects such a replica. That replica can never be reinstated, because its
// log may already make it the only voter. DropChoice needs balsa.version 3.
type DropChoice struct {
	Topic     TopicID
	Partition int32
	Epoch     int32
	ID        uint64
}

// ReplicasRemoved is the leader's report that replicas have left the Raft configuration. It is rejected unless Epoch is
// the current partition epoch, because it may arrive after the replicas were reinstated and scheduled for removal
// again. Epoch is 0 below balsa.version 2.
type ReplicasRemoved struct {
	Topic     TopicID
	Partition int32
	IDs       []uint64
	Epoch     int32
}

// ReplicasAdded is the leader's report that new replicas of a reassignment are voters. Epoch is as in ReplicasRemoved.
type ReplicasAdded struct {
	Topic     TopicID
	Partition int32
	IDs       []uint64
	Epoch     int32
}

// SetTopicConfigs changes a topic's overrides. A nil value removes a key, and ReplaceAll removes all keys not in Set.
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

// ProducerIDBlock is how many producer IDs are allocated at a time.
const ProducerIDBlock = 1000

// AllocateProducerIDs allocates the next block of producer IDs. Result: ProducerIDs.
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

// EncodeCommand encodes a command for the controller's log:
//
//	+------+---------+--------------------------+
//	| kind | version | fields, in order         |
//	+------+---------+--------------------------+
//	   1        1
//
// Adding a field requires a new version. A reader rejects unknown versions and trailing bytes, so it never applies half
// of a command.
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
	case DeleteTopic:
		if c.LastEpoch != 0 {
			return deleteVersion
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

// declares reports whether the topic is a queue or stream that an AMQP client declared.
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
			r.fail("epoch") // a report without an epoch must use version 1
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

// DecodeCommand decodes the output of EncodeCommand. It returns ErrTooNew for a kind or version that this broker does
// not know. The command does not alias b.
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
	case kindDeleteTopic:
		newest = deleteVersion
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
				r.fail("features") // a registration without features must use version 1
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
		c = r.deleteTopic(version)
	case kindAppoint:
		c = r.appoint()
	case kindDeleteTopics:
		c = r.deleteTopics()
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
	case kindCreateMirror, kindUpdateMirror, kindDeleteMirror, kindCreateMirroredTopic:
		c = r.mirrorCommand(k)
	case kindInitCurveSecret:
		c = InitCurveSecret{Secret: r.string()}
	case kindSetMirrorGaps:
		c = SetMirrorGaps{Name: r.string(), Revision: r.uvarint(), Gaps: r.mirrorGaps()}
	case kindAdvanceCredentials:
		c = r.advanceCredentials()
	case kindSetParameters:
		c = SetParameters{Changes: r.parameters()}
	case kindSequence:
		var err error
		if c, err = r.sequence(); err != nil {
			return nil, err
		}
	case kindBeginRestore, kindRestoreTopic, kindAdvanceRestore:
		c = r.restoreCommand(k)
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
//	+------+----------------------------------------------------------------+
//	| what | 0: nothing, 1: *Topic, 2: ProducerIDs, 3: Replica, 4: Outcomes |
//	+------+----------------------------------------------------------------+
const (
	resultNone     = 0
	resultTopic    = 1
	resultIDs      = 2
	resultReplica  = 3
	resultOutcomes = 4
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
	case Outcomes:
		w.byte(resultOutcomes)
		w.outcomes(x)
	case Replica:
		w.byte(resultReplica)
		w.replicas([]Replica{x})
	default:
		panic(fmt.Sprintf("meta: a result of type %T", result)) // a bug: Apply returns only the types above
	}
	return w.b
}

// DecodeResult is the inverse of EncodeResult.
func DecodeResult(b []byte) (any, error) {
	r := newReader(b)
	var result any
	switch what := r.Byte(); {
	case r.Bad, what == resultNone:
	case what == resultTopic:
		result = r.topic()
	case what == resultIDs:
		result = ProducerIDs{First: r.varint(), Count: r.int32()}
	case what == resultOutcomes:
		result = r.outcomes()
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
