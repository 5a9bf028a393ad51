package group

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

func commit(s *State, group, topic string, offset, at int64, producer int64) {
	s.Replay(offsetRecord(group, Partition{Topic: topic}, Offset{Offset: offset, LeaderEpoch: -1, ExpireTime: -1}), Position{Offset: at, ProducerID: producer})
}

func offsets(s *State, group string) map[string]int64 {
	m := map[string]int64{}
	if g := s.Group(group); g != nil {
		for p, o := range g.Offsets {
			m[p.Topic] = o.Offset
		}
	}
	return m
}

func TestOffsetsOfTransactionsCountFromTheMarkerOn(t *testing.T) {
	s := NewState()
	commit(s, "g", "a", 10, 0, -1)
	commit(s, "g", "a", 20, 1, 7)
	commit(s, "g", "b", 5, 2, 7)
	commit(s, "g", "c", 6, 3, 8)
	commit(s, "other", "a", 1, 4, 7)
	commit(s, "g", "b", 50, 5, -1) // after the transaction's
	if got := offsets(s, "g"); !maps.Equal(got, map[string]int64{"a": 10, "b": 50}) {
		t.Fatal(got)
	}
	s.EndTxn(7, 0, true)
	if got := offsets(s, "g"); !maps.Equal(got, map[string]int64{"a": 20, "b": 50}) {
		t.Fatal(got)
	}
	if got := offsets(s, "other"); got["a"] != 1 {
		t.Fatal(got)
	}
	s.EndTxn(8, 0, false)
	s.EndTxn(8, 0, true) // again: nothing is left
	if got := offsets(s, "g"); len(got) != 2 {
		t.Fatal(got)
	}
	if len(s.open) != 0 || len(s.Group("g").Pending) != 0 {
		t.Fatal("something is still pending")
	}
}

func TestGroupIsGoneWithItsLastPart(t *testing.T) {
	s := NewState()
	commit(s, "g", "a", 1, 0, -1)
	commit(s, "g", "a", 2, 1, 7)
	s.Replay(classicRecord("g", &Classic{ProtocolType: "consumer", Generation: 3}), Position{Offset: 2, ProducerID: -1})
	s.Replay(classicTombstone("g"), Position{Offset: 3, ProducerID: -1})
	if s.Group("g") == nil || s.Group("g").Classic != nil {
		t.Fatalf("%+v", s.Group("g"))
	}
	// An offset's tombstone also removes its pending transactional commits.
	s.Replay(offsetTombstone("g", Partition{Topic: "a"}), Position{Offset: 4, ProducerID: -1})
	if s.Len() != 0 || len(s.open) != 0 {
		t.Fatalf("%d groups, open %v", s.Len(), s.open)
	}
	s.EndTxn(7, 0, true)
	// An aborted transaction leaves no group behind.
	commit(s, "g", "a", 2, 5, 7)
	s.EndTxn(7, 0, false)
	if s.Len() != 0 {
		t.Fatal("the group is still there")
	}
}

func TestUnknownRecordsChangeNothing(t *testing.T) {
	s := NewState()
	at := Position{ProducerID: -1}
	for _, r := range []Record{
		{},
		{Key: []byte{0}},
		{Key: []byte{0, 99, 0, 1, 'g'}, Value: []byte{0, 0}},
		{Key: classicKey("g"), Value: []byte{0, 9}},
		{Key: classicKey("g"), Value: []byte{0, 3, 0}},
		{Key: append(classicKey("g"), 0)},
		{Key: offsetKey("g", Partition{Topic: "t"}), Value: []byte{0, 5, 1}},
		{Key: offsetKey("g", Partition{Topic: "t"}), Value: []byte{}},
	} {
		s.Replay(r, at)
	}
	if s.Len() != 0 || s.ignored != 8 {
		t.Fatalf("%d groups, %d ignored", s.Len(), s.ignored)
	}
}

// We can read every version that kmsg writes, and kmsg can read what we write.
func TestRecordsAgainstKmsg(t *testing.T) {
	instance, protocol, leader := "i", "range", "m"
	for version := int16(0); version <= 4; version++ {
		ov := kmsg.OffsetCommitValue{Version: version, Offset: 7, LeaderEpoch: 3, Metadata: "meta", CommitTimestamp: 11, ExpireTimestamp: 12, TopicID: [16]byte{1, 2}}
		o, err := decodeOffset(ov.AppendTo(nil))
		if err != nil {
			t.Fatal(version, err)
		}
		want := Offset{Offset: 7, LeaderEpoch: -1, Metadata: "meta", CommitTime: 11, ExpireTime: -1}
		if version == 1 {
			want.ExpireTime = 12
		}
		if version >= 3 {
			want.LeaderEpoch = 3
		}
		if version >= 4 {
			want.TopicID = [16]byte{1, 2}
		}
		if o != want {
			t.Errorf("v%d: %+v", version, o)
		}

		gv := kmsg.GroupMetadataValue{
			Version: version, ProtocolType: "consumer", Generation: 4, Protocol: &protocol, Leader: &leader, CurrentStateTimestamp: 13,
			Members: []kmsg.GroupMetadataValueMember{{
				MemberID: "m", InstanceID: &instance, ClientID: "c", ClientHost: "/h", RebalanceTimeoutMillis: 5, SessionTimeoutMillis: 6,
				Subscription: []byte{1}, Assignment: []byte{2, 3},
			}},
		}
		c, err := decodeClassic(gv.AppendTo(nil))
		if err != nil {
			t.Fatal(version, err)
		}
		wantC := &Classic{ProtocolType: "consumer", Generation: 4, Protocol: "range", Leader: "m", StateTime: 13, Members: []ClassicMember{{
			ID: "m", InstanceID: &instance, ClientID: "c", ClientHost: "/h", RebalanceTimeoutMillis: 5, SessionTimeoutMillis: 6,
			Subscription: []byte{1}, Assignment: []byte{2, 3},
		}}}
		if version < 1 {
			wantC.Members[0].RebalanceTimeoutMillis = 6
		}
		if version < 2 {
			wantC.StateTime = -1
		}
		if version < 3 {
			wantC.Members[0].InstanceID = nil
		}
		if !reflect.DeepEqual(c, wantC) {
			t.Errorf("v%d: %+v", version, c)
		}
		var back kmsg.GroupMetadataValue
		if err := back.ReadFrom(classicRecord("g", c).Value); err != nil || back.Members[0].MemberID != "m" || *back.Protocol != protocol || back.Generation != 4 {
			t.Errorf("v%d: %+v %v", version, back, err)
		}
		o.TopicID = [16]byte{1, 2} // even with its own expiry
		var backO kmsg.OffsetCommitValue
		r := offsetRecord("g", Partition{"t", 9}, o)
		if err := backO.ReadFrom(r.Value); err != nil || backO.Offset != 7 || backO.TopicID != o.TopicID || backO.Metadata != "meta" {
			t.Errorf("v%d: %+v %v", version, backO, err)
		}
		if again, err := decodeOffset(r.Value); err != nil || again != o {
			t.Errorf("v%d: %+v %v", version, again, err)
		}
		var key kmsg.OffsetCommitKey
		if err := key.ReadFrom(r.Key); err != nil || key.Group != "g" || key.Topic != "t" || key.Partition != 9 {
			t.Errorf("%+v %v", key, err)
		}
	}
}

// drawRecord returns a random record. It uses few names, so that records collide.
func drawRecord(t *rapid.T) Record {
	group := rapid.SampledFrom([]string{"", "g", "h"}).Draw(t, "group")
	p := Partition{rapid.SampledFrom([]string{"a", "b"}).Draw(t, "topic"), rapid.Int32Range(0, 1).Draw(t, "partition")}
	switch rapid.IntRange(0, 5).Draw(t, "kind") {
	case 0:
		return offsetTombstone(group, p)
	case 1:
		return classicTombstone(group)
	case 2:
		c := &Classic{
			ProtocolType: "consumer", Generation: rapid.Int32Range(0, 9).Draw(t, "generation"), Protocol: rapid.SampledFrom([]string{"", "range"}).Draw(t, "protocol"),
			StateTime: rapid.Int64Range(-1, 5).Draw(t, "time"),
		}
		for range rapid.IntRange(0, 2).Draw(t, "members") {
			c.Members = append(c.Members, ClassicMember{ID: rapid.String().Draw(t, "id"), Assignment: rapid.SliceOf(rapid.Byte()).Draw(t, "assignment")})
		}
		return classicRecord(group, c)
	default:
		o := Offset{
			Offset: rapid.Int64().Draw(t, "offset"), LeaderEpoch: rapid.Int32Range(-1, 3).Draw(t, "epoch"), Metadata: rapid.String().Draw(t, "metadata"),
			ExpireTime: rapid.Int64Range(-1, 5).Draw(t, "expiry"), CommitTime: rapid.Int64Range(0, 9).Draw(t, "time"),
		}
		if rapid.Bool().Draw(t, "id") {
			o.TopicID[3] = 4
		}
		return offsetRecord(group, p, o)
	}
}

// A replica restored from a snapshot reaches exactly the same state as one that replayed the whole log.
func TestSnapshotIsTheState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all, late := NewState(), NewState()
		n := rapid.IntRange(0, 40).Draw(t, "records")
		cut := rapid.IntRange(0, n).Draw(t, "cut")
		for i := range n {
			if i == cut {
				if err := late.Restore(all.Snapshot()); err != nil {
					t.Fatal(err)
				}
			}
			states := []*State{all}
			if i >= cut {
				states = append(states, late)
			}
			producer := rapid.Int64Range(-1, 1).Draw(t, "producer")
			if rapid.IntRange(0, 6).Draw(t, "marker") == 0 && producer >= 0 {
				commit := rapid.Bool().Draw(t, "commit")
				for _, s := range states {
					s.EndTxn(producer, 0, commit)
				}
				continue
			}
			r := drawRecord(t)
			if k, _ := decodeKey(r.Key); k.kind != kindOffset || r.Value == nil {
				producer = -1
			}
			for _, s := range states {
				s.Replay(r, Position{Offset: int64(i), ProducerID: producer})
			}
		}
		if cut == n {
			if err := late.Restore(all.Snapshot()); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(all.Snapshot(), late.Snapshot()) || !reflect.DeepEqual(all.open, late.open) {
			t.Fatal("they differ")
		}
	})
}

func FuzzRestore(f *testing.F) {
	s := NewState()
	commit(s, "g", "a", 1, 0, -1)
	commit(s, "g", "a", 1, 3, 5)
	s.Replay(classicRecord("g", &Classic{ProtocolType: "consumer", Members: []ClassicMember{{ID: "m"}}}), Position{ProducerID: -1})
	s.Replay(Record{Key: []byte{0, 3, 0, 1, 'g'}, Value: []byte{0, 0, 0, 0, 0, 1, 0}}, Position{ProducerID: -1})
	f.Add(s.Snapshot())
	f.Add([]byte{snapshotVersion})
	f.Fuzz(func(t *testing.T, b []byte) {
		s := NewState()
		if err := s.Restore(b); err != nil {
			if s.Len() != 0 {
				t.Fatal("an error left something behind")
			}
			return
		}
		one := s.Snapshot()
		if err := s.Restore(one); err != nil || !bytes.Equal(s.Snapshot(), one) {
			t.Fatalf("%v: %x, then %x", err, one, s.Snapshot())
		}
	})
}

func FuzzReplay(f *testing.F) {
	r := offsetRecord("g", Partition{"t", 1}, Offset{Offset: 1, ExpireTime: -1, TopicID: [16]byte{1}})
	f.Add(r.Key, r.Value)
	r = classicRecord("g", &Classic{Members: []ClassicMember{{ID: "m"}}})
	f.Add(r.Key, r.Value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		s := NewState()
		value = slices.Clip(value)
		s.Replay(Record{Key: key, Value: value}, Position{ProducerID: -1})
		one := s.Snapshot()
		if err := s.Restore(one); err != nil || !bytes.Equal(s.Snapshot(), one) {
			t.Fatalf("%v: %x, then %x", err, one, s.Snapshot())
		}
	})
}
