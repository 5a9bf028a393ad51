package meta

import (
	"encoding/hex"
	"reflect"
	"testing"
)

func TestMirrorGapsLastUntilTheMirrorCopiesAgain(t *testing.T) {
	c := SetMirrorGaps{Name: "old", Gaps: MirrorGaps{Known: true, Entries: []MirrorGap{{"k", "n", "r"}}}}
	if got := hex.EncodeToString(EncodeCommand(c)); got != "4401036f6c64000101016b016e0172" {
		t.Errorf("the encoding has changed: %s", got)
	}
	if got, err := DecodeCommand(EncodeCommand(c)); err != nil || !reflect.DeepEqual(got, c) {
		t.Errorf("decoded %+v: %v", got, err)
	}
	rejected(t, mirroredImage(t), c, "balsa.version 12")
	img := applied(t, atLevel(t, MirrorGapsLevel), oldMirror)
	rejected(t, img, c, "has changed")
	c.Revision = img.Mirror("old").Revision
	promote := UpdateMirror{Name: "old", Revision: c.Revision, State: MirrorState{Phase: MirrorPromoted}}
	img = reread(t, applied(t, applied(t, img, c), promote))
	if got := img.Mirror("old").Gaps; !reflect.DeepEqual(got, c.Gaps) {
		t.Errorf("after the promotion: %+v", got)
	}
	img = applied(t, img, UpdateMirror{Name: "old", Revision: img.Mirror("old").Revision})
	if got := img.Mirror("old").Gaps; !got.IsZero() {
		t.Errorf("after a reversal: %+v", got)
	}
}
