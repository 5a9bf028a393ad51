package meta

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"
)

var (
	oldMirror = CreateMirror{
		Name: "old", SourceClusterID: "src", Settings: map[string]string{"a": "b"}, At: 5, SkipProducerBlocks: 3,
	}
	ordersCopy = CreateMirroredTopic{
		CreateTopic{ID: TopicID{1}, Name: "orders", Partitions: [][]int32{{0}}, Configs: map[string]string{}},
		MirrorOrigin{Mirror: "old", SourceID: TopicID{9}, At: 6},
	}
)

func mirroredImage(t *testing.T) *Image {
	return applied(t, applied(t, atLevel(t, MirrorLevel), oldMirror), ordersCopy)
}

// relinked returns the command that changes the link of the topic orders.
func relinked(img *Image, change func(*TopicMirror)) UpdateMirror {
	m, link := img.Mirror("old"), *img.Topic("orders").Mirror
	change(&link)
	return UpdateMirror{Name: m.Name, Revision: m.Revision, State: m.MirrorState, Links: []MirrorLink{{TopicID{1}, link}}}
}

func inPhase(img *Image, phase MirrorPhase) UpdateMirror {
	return relinked(img, func(l *TopicMirror) { l.Phase = phase })
}

func rejected(t *testing.T, img *Image, c Command, want string) {
	t.Helper()
	next, _, err := Apply(img, img.Version+1, c)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("%+v: %v, want %q", c, err, want)
	}
	next.Version = img.Version
	if !bytes.Equal(EncodeImage(next), EncodeImage(img)) {
		t.Fatalf("%+v was rejected, but changed the image", c)
	}
}

func TestRuleM14MirrorsNeedTheirLevel(t *testing.T) {
	rejected(t, atLevel(t, MirrorLevel-1), oldMirror, "Mirrors need balsa.version 11")
}

func TestRuleM11NewMirrorSkipsProducerIDs(t *testing.T) {
	before := atLevel(t, MirrorLevel)
	img := applied(t, applied(t, before, oldMirror), oldMirror) // the second command is a retry
	if got := img.NextProducerID - before.NextProducerID; got != 3*ProducerIDBlock {
		t.Errorf("skipped %d producer IDs", got)
	}
}

func TestInvalidMirrorsAreRejected(t *testing.T) {
	img := applied(t, mirroredImage(t), SetClusterID{ClusterID: "here"})
	rejected(t, img, CreateMirror{Name: "old", SourceClusterID: "src", At: 6}, "mirror old exists")
	rejected(t, img, CreateMirror{Name: "self", SourceClusterID: "here"}, "the source is this cluster")
	rejected(t, img, CreateMirror{Name: "far", SourceClusterID: "src", SkipProducerBlocks: 1 << 62}, "producer IDs")
	for _, name := range []string{"", "..", "../etc", ".hidden", strings.Repeat("n", MaxMirrorName+1)} {
		rejected(t, img, CreateMirror{Name: name, SourceClusterID: "src"}, "the name of a mirror")
	}
	rejected(t, img, DeleteMirror{Name: "other"}, "there is no mirror")
}

func TestOutdatedUpdateOfMirrorIsRejected(t *testing.T) {
	img := mirroredImage(t)
	failover := inPhase(img, MirrorOpening)
	second := ordersCopy
	second.ID, second.Name = TopicID{2}, "invoices"
	img = applied(t, img, second) // the failover would miss this topic
	if _, _, err := Apply(img, img.Version+1, failover); !errors.Is(err, ErrMirrorChanged) {
		t.Fatal(err)
	}
}

func TestDecidedPromotionIsFinal(t *testing.T) {
	img := mirroredImage(t)
	generation := img.Topic("orders").Mirror.Generation
	img = applied(t, img, inPhase(img, MirrorOpening))
	rejected(t, img, inPhase(img, MirrorCopying), "already promoted")
	rejected(t, img, DeleteMirror{Name: "old"}, "is not promoted")
	anew := func(phase MirrorPhase) UpdateMirror {
		return relinked(img, func(l *TopicMirror) { *l = TopicMirror{Name: "old", Phase: phase} })
	}
	rejected(t, img, anew(MirrorClosed), "is still a copy")
	img = applied(t, img, inPhase(img, MirrorPromoted))
	rejected(t, img, anew(MirrorCopying), "must be closed")
	if link := applied(t, img, anew(MirrorClosed)).Topic("orders").Mirror; link.Generation <= generation {
		t.Errorf("a new link has generation %d after %d", link.Generation, generation)
	}
	img = reread(t, applied(t, img, DeleteMirror{Name: "old"}))
	want := &TopicMirror{Generation: generation, Phase: MirrorPromoted}
	if got := img.Topic("orders").Mirror; img.Mirror("old") != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("after the deletion of the mirror, the link is %+v", got)
	}
}

func TestMirrorEncodings(t *testing.T) {
	img := mirroredImage(t)
	update := relinked(img, func(l *TopicMirror) {
		l.Phase, l.Synced, l.Stopped, l.PromotedAt, l.Ends = MirrorPromoted, 1, "why", 7, []int64{300}
		l.Adopted, l.FailedOver = true, true
	})
	update.State.Paused, update.State.CompleteAt, update.State.Reverse = true, 8, "back"
	update.Own, update.Disown = []string{"k2", "k1"}, []string{"k3"}
	for want, c := range map[string]Command{
		"3c01036f6c640373726301016101620a06": oldMirror,
		"3d01036f6c64060101610162010010046261636b0101000000000000000000000000000000036f6c64" +
			"09000000000000000000000000000000060c030203776879050e01d80402026b32026b3101026b33": update,
		"3e01036f6c64": DeleteMirror{Name: "old"},
		"3f0101000000000000000000000000000000066f7264657273000101000000036f6c64" +
			"090000000000000000000000000000000c": ordersCopy,
	} {
		b := EncodeCommand(c)
		if got := hex.EncodeToString(b); got != want {
			t.Errorf("%T is encoded as %s", c, got)
		}
		if got, err := DecodeCommand(b); err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("decoded %+v as %+v: %v", c, got, err)
		}
		for n := range b {
			if _, err := DecodeCommand(b[:n]); err == nil {
				t.Errorf("%T was decoded from %d of %d bytes", c, n, len(b))
			}
		}
	}
	img = applied(t, img, update)
	var section writer
	writeMirrors(&section, img)
	const stored = "01036f6c64037372630a070101610162010010046261636b02026b31026b320101000000000000000000000000000000" +
		"036f6c6409000000000000000000000000000000060c030203776879050e01d804"
	if got := hex.EncodeToString(section.b); got != stored {
		t.Errorf("the section is %s", got)
	}
	again := reread(t, img)
	if !reflect.DeepEqual(again.Mirror("old"), img.Mirror("old")) ||
		!reflect.DeepEqual(again.Topic("orders").Mirror, img.Topic("orders").Mirror) {
		t.Errorf("read %+v and %+v", again.Mirror("old"), again.Topic("orders").Mirror)
	}
}
