package meta

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Features that Balsa knows, with Kafka's names and levels.
const (
	// FeatureMetadata controls which commands the controller's log may contain, because a command that an older broker
	// cannot decode stops that broker. It is finalized at MetadataLevel once all brokers support that level.
	FeatureMetadata    = "metadata.version"
	FeatureGroup       = "group.version"       // 1: consumer groups of KIP-848
	FeatureTransaction = "transaction.version" // 2: KIP-890 in full
	FeatureShare       = "share.version"
	FeatureStreams     = "streams.version" // 1: streams groups of KIP-1071
	// FeatureBalsa controls which metadata without a counterpart in Kafka the log may contain. Its levels add:
	//
	//	1  Topic.DefaultFactor and RaiseFactor
	//	2  the epoch in ReplicasRemoved and ReplicasAdded
	//	3  DropChoice
	//	4  an empty cleanup.policy, and retention.bytes below -1
	//	5  queues, exchanges, bindings, policies and vhosts
	//	6  users and ACLs
	//	7  message and consumer priorities, delayed messages, and order by key
	//	8  share groups, half messages, retry schedules, queue filters, and delayed messages for plain topics
	//	9  see TrustLevel
	//	10 see LightLevel and RocketMQLevel
	//	11 see MirrorLevel and RemoteLevel
	//	12 see EpochLevel and MirrorGapsLevel; holds and exclusions of backups
	//	13 the schema registry
	//	14 AMQP 1.0, and random exchanges
	//	15 ZeroMQ endpoints
	//	16 the requests with which waiting and slow consumers need no memory
	//	17 several polls in flight, and reads of streams that name the size of their answer
	//	18 streams groups; see OldestLevel
	//	19 see ClosedLevel
	//	20 see TeamsLevel
	//	21 see BoundsLevel
	//	22 see LinksLevel
	//	23 see StandbyLevel
	//	24 see GrowthLevel
	//	25 see PopLevel
	FeatureBalsa = "balsa.version"
)

// BalsaLevel is the balsa.version of this version of Balsa.
const BalsaLevel = 25

// PopLevel is the balsa.version that adds RocketMQ's POP consumers, and the settings of topics and groups for RocketMQ
// clients. Older brokers could not apply the ledgers of those consumers, and would ignore the settings.
const PopLevel = 25

// StandbyLevel is the balsa.version from which queues can be mirrored with their messages, and paused. Older brokers
// could not apply the ledger's commands.
const StandbyLevel = 23

// KeptLevel is the balsa.version from which a cluster keeps the messages that older brokers drop by default.
const KeptLevel = 19

// ClosedLevel is the balsa.version that adds the credentials that a cluster issues to its brokers, rules that name a
// virtual host and a kind of resource, and revocations. Older brokers would not enforce them.
const ClosedLevel = 19

// EpochLevel is the balsa.version that adds leader epochs for stand-ins and for recreated topics. Older brokers would
// elect leaders in terms that these epochs have taken.
const EpochLevel = 12

// MirrorLevel is the balsa.version that adds mirrors. Older brokers would let clients write to a mirrored topic.
const MirrorLevel = 11

// RemoteLevel is the balsa.version that adds backups and tiered topics. Older brokers would take the first local
// segment of a tiered partition for the start of its log.
const RemoteLevel = 11

// LightLevel is the balsa.version that adds sleeping replicas, and temporary queues without a Raft group. Older brokers
// would mistake a sleeping leader for a failed one.
const LightLevel = 10

// RocketMQLevel is the balsa.version that adds the metadata and the commands that RocketMQ clients need.
const RocketMQLevel = 10

// TrustLevel is the balsa.version that adds address ranges in ACLs and new replicas on drained brokers. It also adds
// the RabbitMQ arguments, policy keys and exchange types that older versions refused. Brokers that support this level
// route messages only while they hold a metadata lease.
const TrustLevel = 9

// MetadataLevel is the metadata.version of this version of Balsa, in Kafka's numbering (29 is 4.2-IV1). It adds
// features, client quotas and group configurations to the image.
const MetadataLevel = 29

// Upgrade types of an UpdateFeatures request, with Kafka's numbers.
const (
	Upgrade         int8 = 1
	SafeDowngrade   int8 = 2
	UnsafeDowngrade int8 = 3
)

// maxFeatures limits the number of features in a registration, and the number of finalized features.
const maxFeatures = 64

// FeatureRange is the range of a feature's levels that a broker supports.
type FeatureRange struct{ Min, Max int16 }

func (r FeatureRange) String() string { return fmt.Sprintf("%d-%d", r.Min, r.Max) }

// FeatureNames are the features that have a level in every new cluster.
func FeatureNames() []string {
	return []string{FeatureBalsa, FeatureGroup, FeatureMetadata, FeatureShare, FeatureStreams, FeatureTransaction}
}

// Features are the finalized feature levels, which every broker supports and uses.
type Features struct {
	Epoch  uint64           // the image version of the last change; 0 if nothing is finalized
	Levels map[string]int16 // level 0 disables a feature
}

// Feature is the finalized level of a feature, 0 when it is off or unknown.
func (i *Image) Feature(name string) int16 { return i.Features.Levels[name] }

// FinalizeFeatures sets the initial feature levels. In a new cluster, these are the levels that all initial members
// support. In a cluster that predates feature levels, all brokers must support them. The command has no effect once
// features are finalized.
type FinalizeFeatures struct{ Levels map[string]int16 }

// UpdateFeatures changes feature levels atomically. Every registered broker must support the new levels. That includes
// brokers that are down, which otherwise could not register again.
type UpdateFeatures struct{ Updates []FeatureUpdate }

// FeatureUpdate asks for a level; Type is Upgrade, SafeDowngrade or UnsafeDowngrade.
type FeatureUpdate struct {
	Name  string
	Level int16
	Type  int8
}

func (FinalizeFeatures) kind() kind { return kindFinalizeFeatures }
func (UpdateFeatures) kind() kind   { return kindUpdateFeatures }

func (c FinalizeFeatures) encode(w *writer) { w.levels(c.Levels) }

func (c UpdateFeatures) encode(w *writer) {
	w.uvarint(uint64(len(c.Updates)))
	for _, u := range c.Updates {
		w.string(u.Name)
		w.varint(int64(u.Level))
		w.byte(byte(u.Type))
	}
}

func (r *reader) updateFeatures() UpdateFeatures {
	c := UpdateFeatures{Updates: make([]FeatureUpdate, r.count(3))}
	for i := range c.Updates {
		c.Updates[i] = FeatureUpdate{Name: r.string(), Level: r.int16(), Type: int8(r.Byte())}
	}
	return c
}

func (w *writer) levels(m map[string]int16) { writeMap(w, m, w.int16) }

func (r *reader) levels() map[string]int16 { return readMap(r, 2, r.int16) }

func (w *writer) ranges(m map[string]FeatureRange) {
	writeMap(w, m, func(r FeatureRange) { w.int16(r.Min); w.int16(r.Max) })
}

func (r *reader) ranges() map[string]FeatureRange {
	return readMap(r, 3, func() FeatureRange { return FeatureRange{Min: r.int16(), Max: r.int16()} })
}

func (w *writer) int16(v int16) { w.varint(int64(v)) }

func (r *reader) int16() int16 {
	v := r.varint()
	if v < math.MinInt16 || v > math.MaxInt16 {
		r.fail("int16")
		return 0
	}
	return int16(v)
}

func (c FinalizeFeatures) apply(e *edit) (any, error) {
	if e.img.Features.Epoch != 0 {
		return nil, nil
	}
	if len(c.Levels) > maxFeatures || c.Levels[FeatureMetadata] != MetadataLevel {
		return nil, refuse(kerr.InvalidRequest,
			"the initial features must name a metadata.version that this broker supports")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Levels)) {
		if err := checkLevel(name, c.Levels[name]); err != nil {
			return nil, err
		}
	}
	e.img.Features = Features{Epoch: e.img.Version, Levels: maps.Clone(c.Levels)}
	return nil, nil
}

func checkLevel(name string, level int16) error {
	if name == "" || len(name) > maxStringLength || level < 0 {
		return refuse(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %.100s. A feature version cannot be less than 0.", level, name)
	}
	return nil
}

func (c UpdateFeatures) apply(e *edit) (any, error) {
	img := e.img
	if img.Features.Epoch == 0 {
		return nil, refuse(kerr.FeatureUpdateFailed, "Not every broker of the cluster supports feature levels yet.")
	}
	levels := maps.Clone(img.Features.Levels)
	for _, u := range c.Updates {
		if err := img.checkUpdate(u); err != nil {
			return nil, err
		}
		levels[u.Name] = u.Level
	}
	if len(levels) > maxFeatures {
		return nil, refuse(kerr.FeatureUpdateFailed, "There would be %d features, the limit is %d.", len(levels), maxFeatures)
	}
	if !img.HasScopes() && levels[FeatureBalsa] >= ClosedLevel {
		migrated := img.withScopes()
		if migrated.ACLs != nil && migrated.ACLs.Count > HardMaxACLs {
			return nil, refuse(kerr.FeatureUpdateFailed, "The migration of the ACLs would make %d of them, the limit "+
				"is %d. Remove some first.", migrated.ACLs.Count, HardMaxACLs)
		}
		img.ACLs, img.Parameters = migrated.ACLs, migrated.Parameters
	}
	if !maps.Equal(levels, img.Features.Levels) {
		img.Features = Features{Epoch: img.Version, Levels: levels}
		if img.Policies != nil { // The level decides what they apply to, and queues only compare the pointer.
			img.Policies = &Policies{byName: img.Policies.byName, tally: img.Policies.tally.fork()}
		}
	}
	return nil, nil
}

// checkUpdate checks that every broker supports an update. The error messages are Kafka's.
func (i *Image) checkUpdate(u FeatureUpdate) error {
	no := func(format string, args ...any) error {
		return refuse(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %.100s. %s", u.Level, u.Name, fmt.Sprintf(format, args...))
	}
	if u.Type < Upgrade || u.Type > UnsafeDowngrade {
		return no("The controller does not support the given upgrade type.")
	}
	if err := checkLevel(u.Name, u.Level); err != nil {
		return err
	}
	current := i.Feature(u.Name)
	_, known := i.Features.Levels[u.Name]
	for _, id := range slices.Sorted(maps.Keys(i.Brokers)) {
		switch r, ok := i.Brokers[id].Features[u.Name]; {
		case !ok && (u.Level != 0 || !known):
			return no("Broker %d does not support this feature.", id)
		case ok && (u.Level < r.Min || u.Level > r.Max):
			return no("Broker %d only supports versions %s", id, r)
		}
	}
	switch {
	case u.Name == FeatureBalsa && u.Level < current:
		return no("Metadata written at level %d cannot be read at a lower level.", current)
	case u.Level < current && u.Type == Upgrade:
		return no("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.Level > current && u.Type != Upgrade:
		return no("Can't downgrade to a newer version.")
	}
	return nil
}

// checkSupport rejects a broker that does not support the finalized levels.
func (i *Image) checkSupport(b *Broker) error {
	for _, name := range slices.Sorted(maps.Keys(i.Features.Levels)) {
		level := i.Features.Levels[name]
		r, ok := b.Features[name]
		if level == 0 && !ok || ok && level >= r.Min && level <= r.Max {
			continue
		}
		return refuse(kerr.UnsupportedVersion, "Unable to register broker %d because it does not support finalized version %d of %s. The broker supports: %s",
			b.ID, level, name, r)
	}
	return nil
}

// FirstLevels returns the highest levels that all the given brokers support. ok is false if one of them predates
// feature levels.
func FirstLevels(brokers []map[string]FeatureRange) (levels map[string]int16, ok bool) {
	levels = make(map[string]int16)
	for _, name := range FeatureNames() {
		lo, hi := int16(0), int16(math.MaxInt16)
		for _, b := range brokers {
			lo, hi = max(lo, b[name].Min), min(hi, b[name].Max)
		}
		if hi < lo {
			hi = 0
		}
		levels[name] = hi
	}
	return levels, len(brokers) > 0 && levels[FeatureMetadata] == MetadataLevel
}
