package meta

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestOnlyCommandsThatAddStateGrow(t *testing.T) {
	img := imageWithEverything(t)
	x, large := QueueName{"shop", "x"}, new(strings.Repeat("x", 2*smallValue))
	global := func(value string) Command {
		return SetParameters{[]Parameter{{ParameterKey{Component: GlobalParameter, Name: "new"}, value}}}
	}
	for want, commands := range map[bool][]Command{
		true: {
			CreateTopic{Name: "new"},
			CreatePartitions{},
			CreateMirror{},
			BeginRestore{},
			global("1"),
			Bind{Source: x, Binding: Binding{Topic: TopicID{3}, Key: "new"}},
			SetTopicConfigs{Topic: TopicID{1}, Set: map[string]*string{"a": large}},
			SetGroupConfigs{Group: "new", Set: map[string]*string{"a": new("1")}},
			Sequence{Commands: []Command{DeleteTopic{}, SetVHost{Name: "new", Exists: true}}},
		},
		false: {
			DeleteTopic{},
			FenceBroker{},
			ReplaceReplica{},
			Sequence{},
			SetParameters{},
			global(""),
			Bind{Source: x, Binding: Binding{Topic: TopicID{3}, Key: "b.*"}},
			SetTopicConfigs{Topic: TopicID{1}, Set: map[string]*string{"retention.ms": new("1")}},
			SetGroupConfigs{Group: "g", Set: map[string]*string{"b": new("1")}},
			SetReplicas{Topic: TopicID{1}, Partition: 1, Nodes: []int32{1, 2}}, // cancels a move
		},
	} {
		for _, c := range commands {
			if got, _ := img.Grows(c); got != want {
				t.Errorf("Grows(%T %.100v) = %v, want %v", c, fmt.Sprint(c), got, want)
			}
		}
	}

	if _, only := img.Grows(SetReplicas{Topic: TopicID{1}, Nodes: []int32{0, 2}}); !slices.Equal(only, []int32{2}) {
		t.Errorf("a move from broker 1 to broker 2 adds state on the brokers %v, want only 2", only)
	}
}

// pieceCounter remembers the largest write.
type pieceCounter struct {
	bytes.Buffer
	largest int
}

func (w *pieceCounter) Write(b []byte) (int, error) {
	w.largest = max(w.largest, len(b))
	return w.Buffer.Write(b)
}

func TestImageIsWrittenAndReadInPieces(t *testing.T) {
	img := imageWithEverything(t)
	bind := func(img *Image, key string, size int) *Image {
		b := Binding{Topic: TopicID{2}, Key: key, Arguments: strings.Repeat("x", size)}
		return applied(t, img, Bind{Source: QueueName{"/", "amq.direct"}, Binding: b})
	}
	for i := range 2 * pieceBytes / 30_000 {
		img = bind(img, fmt.Sprint(i), 30_000)
	}

	// The end of the second piece passes over the fields at the end of the image, and over its CRC.
	room := 2*pieceBytes - len(EncodeImage(bind(img, "z", 200))) + 200
	for size := room - 2; size < room+300; size++ {
		whole := bind(img, "z", size)
		want := EncodeImage(whole)
		var w pieceCounter
		testkit.Must(t, WriteImage(&w, whole))
		if !bytes.Equal(w.Bytes(), want) || w.largest > pieceBytes+MaxArguments {
			t.Fatalf("WriteImage wrote %d bytes, up to %d at once; want the %d of EncodeImage in pieces",
				w.Len(), w.largest, len(want))
		}
		read, err := ReadImage(&w, len(want))
		testkit.Must(t, err)
		if !bytes.Equal(EncodeImage(read), want) {
			t.Fatalf("an image of %d bytes was read differently, want the same image", len(want))
		}
	}

	damaged := EncodeImage(img)
	damaged[pieceBytes+1]++
	if _, err := ReadImage(bytes.NewReader(damaged), len(damaged)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("reading an image with a damaged second piece returned %v, want ErrCorrupt", err)
	}
}
