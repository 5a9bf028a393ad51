package meta

import (
	"errors"
	"reflect"
	"slices"
	"testing"
)

func TestCommandsOfASequenceSucceedOrFailOnTheirOwn(t *testing.T) {
	sequence := Sequence{[]Command{
		queueTopic(1, "a", "{}"), queueTopic(2, "a", "{}"), DeleteTopic{ID: TopicID{9}}, queueTopic(3, "b", "{}"),
	}}
	img, result, err := Apply(atLevel(t, LightLevel), 100, sequence)
	outcomes, _ := result.(Outcomes)
	if err != nil || len(outcomes) != 4 || !slices.Equal(img.TopicNames(), []string{"a", "b"}) {
		t.Fatalf("%v, %v, topics %v", result, err, img.TopicNames())
	}
	if outcomes[0] != nil || !errors.Is(outcomes[1], ErrTopicExists) || !errors.Is(outcomes[2], ErrUnknownTopicID) ||
		outcomes[3] != nil {
		t.Errorf("outcomes %v", outcomes)
	}
	if back, err := DecodeResult(EncodeResult(result)); err != nil || !reflect.DeepEqual(back, result) {
		t.Errorf("the result is decoded as %v, %v", back, err)
	}
	img, _, err = Apply(atLevel(t, TrustLevel), 100, sequence)
	if !errors.Is(err, ErrUnsupported) || img.TopicCount() > 0 {
		t.Errorf("below the feature level: %v, topics %v", err, img.TopicNames())
	}
}

func TestInvalidSequencesAreNotDecoded(t *testing.T) {
	one := RemoveBroker{ID: 1}
	for name, c := range map[string]Sequence{
		"nested":   {[]Command{Sequence{[]Command{one}}}},
		"too long": {slices.Repeat([]Command{one}, MaxSequence+1)},
	} {
		if _, err := DecodeCommand(EncodeCommand(c)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := DecodeCommand([]byte{byte(kindSequence), 1, 1, 2, 200, 1}); !errors.Is(err, ErrTooNew) {
		t.Errorf("an unknown command in a sequence: %v", err)
	}
}
