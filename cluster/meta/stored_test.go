package meta

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

// imageWithEverything returns an image at TrustLevel in which each part of the format has contents.
func imageWithEverything(t *testing.T) *Image {
	img := atLevel(t, TrustLevel)
	for _, c := range []Command{
		SetClusterID{ClusterID: "cluster"},
		SetVHost{Name: "shop", Exists: true},
		CreateTopic{ID: TopicID{1}, Name: "t.a", Partitions: [][]int32{{0, 1}, {1, 2}}, DefaultFactor: true},
		SetReplicas{Topic: TopicID{1}, Partition: 1, Epoch: -1, Nodes: []int32{0, 1}},
		queueTopic(2, "q", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`),
		queueTopic(3, "shop.reply", `{"name":"reply","vhost":"shop","exclusive":true,"owner":"c","broker":1,"run":7}`),
		SetExchange{Name: QueueName{"shop", "x"}, Exchange: Exchange{Type: "topic", Durable: true}},
		Bind{Source: QueueName{"shop", "x"}, Binding: Binding{Topic: TopicID{3}, Key: "b.*"}},
		Bind{Source: QueueName{"shop", "x"}, Binding: Binding{Exchange: "amq.topic", Key: "a.#"}},
		Bind{Source: QueueName{"/", "amq.direct"}, Binding: Binding{Topic: TopicID{2}, Key: "k"}},
		SetPolicy{Name: QueueName{"/", "p"}, Policy: QueuePolicy{Pattern: "q", Definition: `{"max-length":1}`}},
		SetUsers{Secret: "x", Changes: []UserChange{
			{Name: "alice", Mechanism: ScramSHA256, Credential: sha256Credential("s")},
		}},
		SetACLs{Add: []ACL{{ACLResource{2, "t", true}, ACLRule{"User:alice", "*", 3, true}}}},
		SetParameters{[]Parameter{{ParameterKey{Component: VHostLimit, VHost: "shop", Name: MaxQueuesLimit}, "5"}}},
		SetGroupConfigs{Group: "g", Set: map[string]*string{"a": new("1")}},
		SetBrokerConfigs{Node: 1, Set: map[string]*string{"b": new("2")}},
		SetClientQuotas{
			Entity: QuotaEntity{User: QuotaName{Named, "u"}}, Set: map[string]*float64{QuotaProducerRate: new(5.0)},
		},
		DrainBroker{ID: 2, Drained: true},
	} {
		img = applied(t, img, c)
	}
	return img
}

// The file was written by a broker whose newest format was version 6. Until balsa.version is raised, this version must
// write the same bytes, because such a broker may have to read them.
func TestImageOfVersion6(t *testing.T) {
	stored, err := os.ReadFile("testdata/image-v6")
	if err != nil {
		t.Fatal(err)
	}
	img, err := DecodeImage(stored)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(EncodeImage(img), stored) || !bytes.Equal(EncodeImage(imageWithEverything(t)), stored) {
		t.Error("the encoding of version 6 has changed")
	}
	if img.Queue("shop", "reply").ID != (TopicID{3}) || img.QueueCountIn("shop") != 1 || img.BindingCount != 3 ||
		img.ReplicaCounts(2) != (ReplicaCounts{Replicas: 2, Removing: 1}) {
		t.Errorf("the indexes of the stored image are wrong: %+v", img)
	}

	for id := range img.Brokers {
		img = applied(t, img, RegisterBroker{Broker: Broker{ID: id, Incarnation: 1, Features: map[string]FeatureRange{
			FeatureMetadata: {MetadataLevel, MetadataLevel}, FeatureBalsa: {0, BalsaLevel},
		}}})
	}
	img = applied(t, img, UpdateFeatures{Updates: []FeatureUpdate{{FeatureBalsa, LightLevel, Upgrade}}})
	upgraded := EncodeImage(img)
	again, err := DecodeImage(upgraded)
	if version := upgraded[len(imageMagic)]; version != 7 || err != nil || !bytes.Equal(EncodeImage(again), upgraded) {
		t.Errorf("after the upgrade: version %d, %v", version, err)
	}
}

func TestUnknownSectionIsTooNew(t *testing.T) {
	img, known := atLevel(t, LightLevel), sections
	defer func() { sections = known }()
	var read string
	sections = []section{{
		tag:   1000,
		write: func(w *writer, _ *Image) { w.string("contents") },
		read:  func(r *reader, _ *Image) { read = r.string() },
	}}
	stored := EncodeImage(img)
	if _, err := DecodeImage(stored); err != nil || read != "contents" {
		t.Fatalf("read %q: %v", read, err)
	}
	sections[0].read = func(r *reader, _ *Image) { r.Byte() }
	if _, err := DecodeImage(stored); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a section with trailing bytes: %v", err)
	}
	sections = known
	if _, err := DecodeImage(stored); !errors.Is(err, ErrTooNew) {
		t.Errorf("an unknown section: %v", err)
	}
}
