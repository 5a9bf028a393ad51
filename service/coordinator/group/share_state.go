package group

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// The records of share groups are encoded like those of KIP-848 (consumer_records.go). The first two have Apache
// Kafka's schemas. Assignments are not logged, because they follow from the subscriptions.
//
//	type  key               value
//	  10  group, member     rack, client ID, host, subscribed topics
//	  11  group             group epoch, hash of the subscribed topics
//	1000  group, topic ID   ID int64, partitions int32, altered partitions: number int32, ID int64, start int64
const (
	kindShareMember int16 = 10
	kindShare       int16 = 11
	kindShareTopic  int16 = 1000
)

// ShareGroup is the logged state of a share group (KIP-932). The delivery state of records is kept in their own
// partitions.
type ShareGroup struct {
	Epoch   int32 // 0 if there is no epoch record
	Hash    int64
	Members map[string]*shareMember
	Topics  map[meta.TopicID]*shareTopic
}

// shareMember holds the properties that a member has reported. It is immutable.
type shareMember struct {
	rack                 *string
	clientID, clientHost string
	topics               []string // sorted
}

// shareTopic is a topic that the group reads, or has read. Immutable.
type shareTopic struct {
	id uint64 // the share.Grant ID of every partition that is not in the map altered
	// partitions is the partition count when the group first subscribed. Partitions added later are read from the
	// start.
	partitions int32
	altered    map[int32]share.Grant
}

func (g *ShareGroup) empty() bool { return g.Epoch == 0 && len(g.Members) == 0 && len(g.Topics) == 0 }

func (g *ShareGroup) stateName() string {
	if len(g.Members) == 0 {
		return phaseEmpty.String()
	}
	return phaseStable.String()
}

// grant returns whether the group reads a partition, and from which offset.
func (g *ShareGroup) grant(key meta.PartitionKey) share.Grant {
	t := g.Topics[key.Topic]
	if t == nil {
		return share.Grant{}
	}
	if altered, ok := t.altered[key.Partition]; ok {
		return altered
	}
	if key.Partition >= t.partitions {
		return share.Grant{ID: t.id, Start: share.Earliest}
	}
	return share.Grant{ID: t.id, Start: share.BySetting}
}

func shareTopicKey(group string, id meta.TopicID) []byte {
	return consumerKey(kindShareTopic, group, string(id[:]))
}

func shareEpochRecord(group string, epoch int32, hash int64) Record {
	b := kbin.AppendInt64(kbin.AppendInt32(version0(), epoch), hash)
	return Record{Key: consumerKey(kindShare, group, ""), Value: append(b, noTags)}
}

func shareMemberRecord(group, id string, m *shareMember) Record {
	b := kbin.AppendCompactNullableString(version0(), m.rack)
	b = kbin.AppendCompactString(b, m.clientID)
	b = kbin.AppendCompactString(b, m.clientHost)
	return Record{Key: consumerKey(kindShareMember, group, id), Value: append(appendStrings(b, m.topics), noTags)}
}

func shareTopicRecord(group string, id meta.TopicID, t *shareTopic) Record {
	b := kbin.AppendInt32(kbin.AppendInt64(version0(), int64(t.id)), t.partitions)
	b = kbin.AppendCompactArrayLen(b, len(t.altered))
	for _, p := range slices.Sorted(maps.Keys(t.altered)) {
		b = kbin.AppendInt64(kbin.AppendInt32(b, p), int64(t.altered[p].ID))
		b = append(kbin.AppendInt64(b, t.altered[p].Start), noTags)
	}
	return Record{Key: shareTopicKey(group, id), Value: append(b, noTags)}
}

// records returns the records that recreate the group, with the epoch record last.
func (g *ShareGroup) records(group string) (all []Record) {
	for _, id := range slices.Sorted(maps.Keys(g.Members)) {
		all = append(all, shareMemberRecord(group, id, g.Members[id]))
	}
	for _, id := range slices.SortedFunc(maps.Keys(g.Topics), compareTopicIDs) {
		all = append(all, shareTopicRecord(group, id, g.Topics[id]))
	}
	if g.Epoch != 0 {
		all = append(all, shareEpochRecord(group, g.Epoch, g.Hash))
	}
	return all
}

func compareTopicIDs(a, b meta.TopicID) int { return slices.Compare(a[:], b[:]) }

func (s *State) replayShare(key recordKey, value []byte) error {
	of, err := key.of()
	if err != nil {
		return err
	}
	in := s.edit(key.group)
	if in.Share == nil {
		in.Share = &ShareGroup{Members: map[string]*shareMember{}, Topics: map[meta.TopicID]*shareTopic{}}
	}
	switch key.kind {
	case kindShare:
		err = in.Share.replayEpoch(value)
	case kindShareMember:
		err = in.Share.replayMember(of, value)
	default:
		err = in.Share.replayTopic(of, value)
	}
	if in.Share.empty() {
		in.Share = nil
		s.trim(key.group)
	}
	return err
}

func (g *ShareGroup) replayEpoch(value []byte) error {
	epoch, hash := int32(0), int64(0)
	if value != nil {
		if err := readValue("ShareGroupMetadataValue", value, func(r *protocol.Reader) {
			epoch, hash = r.Int32(), r.Int64()
			r.Tags()
		}); err != nil {
			return err
		}
	}
	g.Epoch, g.Hash = epoch, hash
	return nil
}

func (g *ShareGroup) replayMember(id string, value []byte) error {
	if value == nil {
		delete(g.Members, id)
		return nil
	}
	m := &shareMember{}
	err := readValue("ShareGroupMemberMetadataValue", value, func(r *protocol.Reader) {
		m.rack = nullableString(r)
		m.clientID, m.clientHost = string(r.CompactString()), string(r.CompactString())
		m.topics = readStrings(r)
		r.Tags()
	})
	if err == nil {
		g.Members[id] = m
	}
	return err
}

func (g *ShareGroup) replayTopic(of string, value []byte) error {
	var id meta.TopicID
	if copy(id[:], of); len(of) != len(id) {
		return fmt.Errorf("%w: a topic ID of %d bytes", errRecord, len(of))
	}
	if value == nil {
		delete(g.Topics, id)
		return nil
	}
	t := &shareTopic{altered: map[int32]share.Grant{}}
	err := readValue("the topic of a share group", value, func(r *protocol.Reader) {
		t.id, t.partitions = uint64(r.Int64()), r.Int32()
		for range r.Array(true, 21) {
			p := r.Int32()
			t.altered[p] = share.Grant{ID: uint64(r.Int64()), Start: r.Int64()}
			r.Tags()
		}
		r.Tags()
	})
	if err == nil {
		g.Topics[id] = t
	}
	return err
}
