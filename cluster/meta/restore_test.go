package meta

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
)

func restoreWorld(t *testing.T) *world {
	w := newWorld(t, "", "")
	w.must(FinalizeFeatures{Levels: map[string]int16{FeatureMetadata: MetadataLevel, FeatureBalsa: RemoteLevel}})
	return w
}

func restoredTopic(id byte, name string) RestoreTopic {
	return RestoreTopic{
		Restore: "r", From: TopicID{id, 1}, Stored: []bool{true, false},
		Topic: CreateTopic{
			ID: TopicID{id}, Name: name, Partitions: [][]int32{{1, 2}, {2, 1}}, Configs: map[string]string{},
		},
	}
}

// survives checks that a command and the image that follows from it are decoded as they were encoded.
func (w *world) survives(c Command) {
	w.t.Helper()
	if decoded, err := DecodeCommand(EncodeCommand(c)); err != nil || !reflect.DeepEqual(decoded, c) {
		w.t.Fatalf("%+v is decoded as %+v: %v", c, decoded, err)
	}
	w.must(c)
	encoded := EncodeImage(w.img)
	decoded, err := DecodeImage(encoded)
	if err != nil || !bytes.Equal(EncodeImage(decoded), encoded) ||
		decoded.Restore.RestoreInfo != w.img.Restore.RestoreInfo {
		w.t.Fatalf("the image after %T is not decoded: %v", c, err)
	}
	w.img = decoded
}

func TestRestoreOfACluster(t *testing.T) {
	w := restoreWorld(t)
	w.must(CreateTopic{ID: TopicID{9}, Name: "__offsets", Internal: true, Partitions: [][]int32{{1}}})
	begin := BeginRestore{
		ID: "r", Cluster: "old", Backup: "b", BackupTime: 1, Started: 2,
		NextReplicaID: 1000, NextProducerID: 2000,
	}
	w.survives(begin)
	w.must(begin) // a retry
	policy := &Error{Code: 44}
	w.refused(CreateTopic{ID: TopicID{8}, Name: "orders", Partitions: [][]int32{{1}}}, policy)

	offsets := restoredTopic(2, "__offsets")
	offsets.Topic.Internal = true
	misplaced := offsets
	misplaced.Topic.Partitions = [][]int32{{7}, {7}}
	w.refused(misplaced, ErrInvalidAssignment)
	w.survives(offsets)
	w.survives(restoredTopic(1, "orders"))
	stored, empty := w.img.Topic("orders").Partitions[0], w.img.Topic("orders").Partitions[1]
	id := stored.Replicas[0].ID
	if id < 1000 || stored.InitialReplica(id) || !w.img.Restore.Fills(PartitionKey{Topic: TopicID{1}}, id) {
		t.Errorf("the stored partition is %+v", stored)
	}
	if id := empty.Replicas[0].ID; !empty.InitialReplica(id) || w.img.Restore.Fills(PartitionKey{TopicID{1}, 1}, id) {
		t.Errorf("the empty partition is %+v", empty)
	}
	w.must(DeleteTopic{ID: TopicID{1}})
	w.must(restoredTopic(1, "orders"))
	if !slices.Equal(w.img.TopicNames(), []string{"__offsets"}) || w.img.Topic("__offsets").ID != offsets.Topic.ID {
		t.Errorf("the topics are %q", w.img.TopicNames())
	}

	w.survives(AdvanceRestore{ID: "r", State: RestoreLoading})
	w.refused(restoredTopic(3, "late"), ErrInvalid)
	w.refused(AdvanceRestore{ID: "r", State: RestoreCancelled}, policy)
	w.survives(AdvanceRestore{ID: "r", State: RestoreDone, At: 3})
	w.refused(AdvanceRestore{ID: "r", State: RestoreLoading}, ErrInvalid)
	r := w.img.Restore
	if r.Running() || r.Finished != 3 || r.Created(offsets.Topic.ID) || w.img.NextProducerID != 2000 {
		t.Errorf("the restore is %+v", r)
	}
	begin.ID = "again"
	w.refused(begin, policy)
}

func TestRestoreOfOneTopic(t *testing.T) {
	begin := BeginRestore{
		ID: "r", Cluster: "c", Topic: "orders", NextReplicaID: 1000,
		Only: new(restoredTopic(1, "orders")),
	}
	newWorld(t, "", "").refused(begin, ErrUnsupported)
	w := restoreWorld(t)
	w.must(CreateTopic{ID: TopicID{8}, Name: "orders", Partitions: [][]int32{{1}}})
	w.refused(begin, ErrTopicExists)
	w.must(DeleteTopic{ID: TopicID{8}})
	w.survives(begin)
	w.must(CreateTopic{ID: TopicID{9}, Name: "other", Partitions: [][]int32{{1}}})
	w.survives(AdvanceRestore{ID: "r", State: RestoreCancelled})
	if !slices.Equal(w.img.TopicNames(), []string{"other"}) {
		t.Errorf("the topics are %q", w.img.TopicNames())
	}
}

func TestDefinitionsRecreateAnImage(t *testing.T) {
	from, to := restoreWorld(t), restoreWorld(t)
	exchange := QueueName{"v", "x"}
	for _, c := range []Command{
		SetVHost{Name: "v", Exists: true},
		SetExchange{Name: exchange, Exchange: Exchange{Type: "topic", Durable: true, Internal: true}},
		Bind{Source: QueueName{"v", "amq.direct"}, Binding: Binding{Exchange: "x", Key: "k"}},
		SetPolicy{Name: QueueName{"v", "p"}, Policy: QueuePolicy{Pattern: ".*", Definition: `{"max-length":1}`}},
		SetParameters{Changes: []Parameter{{ParameterKey{Component: "limits", VHost: "v"}, "1"}}},
	} {
		from.must(c)
	}
	want := *from.img
	from.must(SetParameters{Changes: []Parameter{{ParameterKey{Component: "local"}, "1"}}})
	for range 2 {
		for _, c := range slices.Concat(from.img.Definitions(to.img, "local")...) {
			to.must(c)
		}
		for _, bind := range from.img.AllBindings() {
			to.must(bind)
		}
	}
	want.Version = to.img.Version
	if !bytes.Equal(EncodeImage(&want), EncodeImage(to.img)) {
		t.Errorf("got %+v, want %+v", to.img, want)
	}
}
