package txn

import (
	"bytes"
	"maps"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/service/coordinator"
)

func genTxn(id string) *rapid.Generator[*Txn] {
	return rapid.Custom(func(t *rapid.T) *Txn {
		x := &Txn{
			ID:        id,
			Producer:  Identity{rapid.Int64Min(0).Draw(t, "producer"), rapid.Int16Min(0).Draw(t, "epoch")},
			Status:    Status(rapid.IntRange(0, 5).Draw(t, "status")),
			LastEpoch: rapid.Int16Min(-1).Draw(t, "last"), PrevProducerID: rapid.Int64Min(-1).Draw(t, "prev"),
			NextProducerID: rapid.Int64Min(-1).Draw(t, "next"), TimeoutMillis: rapid.Int32().Draw(t, "timeout"),
			Started: rapid.Int64Min(-1).Draw(t, "started"), Updated: rapid.Int64().Draw(t, "updated"),
			Version: rapid.Int16Range(0, 2).Draw(t, "version"), Seen: rapid.Uint64().Draw(t, "seen"),
		}
		x.Partitions = union(nil, rapid.SliceOfN(rapid.Custom(func(t *rapid.T) TopicPartition {
			return TopicPartition{rapid.StringMatching("[a-c]{1,2}").Draw(t, "topic"), rapid.Int32Range(0, 3).Draw(t, "partition")}
		}), 0, 6).Draw(t, "partitions"))
		if len(x.Partitions) == 0 {
			x.Partitions = nil
		}
		return x
	})
}

// Records can be read back, also through a snapshot. Equal states have equal snapshots, whatever their histories.
func TestStateAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, model := NewState(), map[string]*Txn{}
		for range rapid.IntRange(0, 30).Draw(t, "steps") {
			id := rapid.StringMatching("[a-d]").Draw(t, "id")
			r := coordinator.Record{Key: encodeKey(id)}
			if delete(model, id); rapid.IntRange(0, 4).Draw(t, "tombstone") > 0 {
				model[id] = genTxn(id).Draw(t, "txn")
				r.Value = model[id].encode()
			}
			s.Replay(r, coordinator.Position{ProducerID: -1})
			if rapid.Bool().Draw(t, "restart") {
				again := NewState()
				if err := again.Restore(s.Snapshot()); err != nil {
					t.Fatal(err)
				}
				s = again
			}
		}
		if !reflect.DeepEqual(s.txns, model) {
			t.Fatalf("%v, want %v", s.txns, model)
		}
		fresh := NewState()
		for id, x := range model {
			fresh.Replay(coordinator.Record{Key: encodeKey(id), Value: x.encode()}, coordinator.Position{ProducerID: -1})
		}
		if !bytes.Equal(fresh.Snapshot(), s.Snapshot()) || !reflect.DeepEqual(fresh.open, s.open) {
			t.Fatal("equal states differ")
		}
		maps.DeleteFunc(model, func(_ string, x *Txn) bool { return !x.open() })
		if !reflect.DeepEqual(s.open, model) {
			t.Fatalf("open %v, want %v", s.open, model)
		}
	})
}

// The records use Kafka's format, so kmsg can read them.
func TestRecordsAreKafkas(t *testing.T) {
	x := &Txn{
		ID: "orders", Producer: Identity{4000, 3}, Status: PrepareCommit, LastEpoch: 2, PrevProducerID: 4000, NextProducerID: 5000,
		TimeoutMillis: 60_000, Partitions: []TopicPartition{{"a", 0}, {"a", 2}, {"b", 1}}, Started: 100, Updated: 200, Version: 2, Seen: 77,
	}
	var k kmsg.TxnMetadataKey
	var v kmsg.TxnMetadataValue
	if err := k.ReadFrom(encodeKey("orders")); err != nil || k.Version != 0 || k.TransactionalID != "orders" {
		t.Fatal(k, err)
	}
	if err := v.ReadFrom(x.encode()); err != nil {
		t.Fatal(err)
	}
	if v.Version != 1 || v.ProducerID != 4000 || v.ProducerEpoch != 3 || v.State.String() != "PrepareCommit" || v.TimeoutMillis != 60_000 ||
		len(v.Topics) != 2 || v.Topics[0].Topic != "a" || len(v.Topics[0].Partitions) != 2 || v.LastUpdateTimestamp != 200 ||
		v.StartTimestamp != 100 || v.PreviousProducerID != 4000 || v.NextProducerID != 5000 || v.ClientTransactionVersion != 2 {
		t.Fatalf("%+v", v)
	}
	// Kafka's records from before tagged fields can also be read.
	old := kmsg.NewTxnMetadataValue()
	old.ProducerID, old.ProducerEpoch, old.State, old.StartTimestamp = 9, 1, Ongoing, 5
	old.Topics = []kmsg.TxnMetadataValueTopic{{Topic: "z", Partitions: []int32{3}}}
	got, err := decode("o", old.AppendTo(nil))
	if err != nil || got.Producer != (Identity{9, 1}) || !got.Has(TopicPartition{"z", 3}) || got.LastEpoch != -1 || got.NextProducerID != -1 {
		t.Fatalf("%+v, %v", got, err)
	}
}

func TestReplaySkips(t *testing.T) {
	s := NewState()
	good := at(Empty, 1, -1)
	s.Replay(coordinator.Record{Key: encodeKey(id), Value: good.encode()}, coordinator.Position{ProducerID: -1})
	before := s.Snapshot()
	dead := *good
	dead.Status = Dead
	for _, r := range []coordinator.Record{
		{},
		{Key: []byte{0, 1, 0, 1, 'a'}, Value: good.encode()},
		{Key: encodeKey(id), Value: []byte{}},
		{Key: encodeKey(id), Value: []byte{0, 9}},
		{Key: encodeKey(id), Value: dead.encode()},
	} {
		s.Replay(r, coordinator.Position{ProducerID: -1})
	}
	s.Replay(coordinator.Record{Key: encodeKey(id)}, coordinator.Position{ProducerID: 3}) // inside a transaction
	if !bytes.Equal(before, s.Snapshot()) {
		t.Fatal("the state has changed")
	}
}

func FuzzReplay(f *testing.F) {
	f.Add(encodeKey(id), at(Ongoing, 5, 4, aZero).encode())
	f.Add(encodeKey(""), []byte{0, 0})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		s := NewState()
		if err := s.replay(key, value); err != nil {
			return
		}
		again := NewState()
		if err := again.Restore(s.Snapshot()); err != nil || !reflect.DeepEqual(s, again) {
			t.Fatalf("%v: %+v, %+v", err, s.txns, again.txns)
		}
	})
}

func FuzzRestore(f *testing.F) {
	s := NewState()
	s.put("a", at(Ongoing, 5, 4, aZero))
	s.put("b", at(Empty, 1, -1))
	f.Add(s.Snapshot())
	f.Add([]byte{1, 255, 255, 255, 255, 15})
	f.Fuzz(func(t *testing.T, b []byte) {
		s := NewState()
		if s.Restore(b) != nil {
			if s.Len() != 0 {
				t.Fatal("half restored")
			}
			return
		}
		again := NewState()
		if err := again.Restore(s.Snapshot()); err != nil || !bytes.Equal(again.Snapshot(), s.Snapshot()) {
			t.Fatal(err)
		}
	})
}
