package meta

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"reflect"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func appointing(id TopicID, partition, node, epoch int32) Appoint {
	return Appoint{[]PartitionAppointment{{PartitionKey{id, partition}, Appointment{node, epoch}}}}
}

func twoPartitions(name string, id byte) CreateTopic {
	return CreateTopic{Name: name, ID: TopicID{id}, Partitions: [][]int32{{1, 2}, {2, 1}}}
}

func TestFirstAppointmentOfAnEpochWins(t *testing.T) {
	id := TopicID{1}
	rejected(t, atLevel(t, EpochLevel-1), appointing(id, 0, 1, 2), "balsa.version 12")
	before := applied(t, applied(t, atLevel(t, EpochLevel), twoPartitions("t", 1)), appointing(id, 1, 2, 3))
	img := before
	for _, c := range []Appoint{
		appointing(id, 1, 1, 5), appointing(id, 1, 2, 5), appointing(id, 1, 2, 4),
		appointing(id, 2, 2, 9), appointing(id, -1, 2, 9), appointing(TopicID{2}, 1, 2, 9),
	} {
		img = applied(t, img, c)
	}
	got := [3]Appointment{
		before.Appointment(PartitionKey{id, 1}), img.Appointment(PartitionKey{id, 1}), img.Appointment(PartitionKey{id, 0}),
	}
	if want := [3]Appointment{{2, 3}, {1, 5}, {}}; got != want || len(img.TopicChanges(before)) > 0 {
		t.Errorf("got %v, want %v and no changed topic", got, want)
	}
}

func TestDeletedEpochsAreLimited(t *testing.T) {
	const deletions = 2*maxDeletedEpochs + 1
	draft := NewDraft(atLevel(t, EpochLevel))
	cycle := func(name int, last int32) (first int32) {
		_, err := draft.Apply(twoPartitions(fmt.Sprint(name), 1))
		testkit.Must(t, err)
		first = draft.Image().Appointment(PartitionKey{TopicID{1}, 1}).Epoch
		_, err = draft.Apply(DeleteTopic{ID: TopicID{1}, LastEpoch: last})
		testkit.Must(t, err)
		return first
	}
	for name := range deletions {
		cycle(name, 7)
	}
	got := [4]int32{cycle(deletions-maxDeletedEpochs, 9), cycle(0, 9), cycle(0, maxInheritedEpoch+1), cycle(0, 9)}
	if want := [4]int32{8, 0, 10, 0}; got != want {
		t.Errorf("the topics begin at the epochs %v, want %v", got, want)
	}
}

func TestEpochFormats(t *testing.T) {
	const id = "01000000000000000000000000000000"
	for stored, c := range map[string]Command{
		"500101" + id + "02040a": appointing(TopicID{1}, 1, 2, 5),
		"0702" + id + "0e":       DeleteTopic{ID: TopicID{1}, LastEpoch: 7},
	} {
		decoded, err := DecodeCommand(EncodeCommand(c))
		if got := hex.EncodeToString(EncodeCommand(c)); got != stored || err != nil || !reflect.DeepEqual(decoded, c) {
			t.Errorf("%+v is stored as %s, and read as %+v: %v", c, got, decoded, err)
		}
	}
	img := atLevel(t, EpochLevel)
	for _, c := range []Command{
		twoPartitions("t", 1),
		DeleteTopic{ID: TopicID{1}, LastEpoch: 7},
		twoPartitions("t", 2), appointing(TopicID{2}, 0, 2, 9),
		twoPartitions("u", 3), appointing(TopicID{3}, 0, 2, 2),
		DeleteTopic{ID: TopicID{3}, LastEpoch: 3},
	} {
		img = applied(t, img, c)
	}
	var section writer
	writeEpochs(&section, img)
	if got := hex.EncodeToString(section.b); got != "010174100204120000"+"01017506"+"00" {
		t.Errorf("the section is %s", got)
	}
	decoded, err := DecodeImage(EncodeImage(img))
	testkit.Must(t, err)
	if !bytes.Equal(EncodeImage(decoded), EncodeImage(img)) {
		t.Error("the decoded image differs")
	}
}
