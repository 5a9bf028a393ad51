package ledger

import (
	"strings"
	"testing"
)

func TestAnnotationsStayWithinTheirLimits(t *testing.T) {
	var x annotated
	full := Annotations{"a": strings.Repeat("x", MaxRecordAnnotations-annotationCost-1)}
	if !x.add(0, full) || x.add(0, Annotations{"b": ""}) || !x.add(0, full) {
		t.Fatal("a full record must accept a replacement, but no addition")
	}
	records := int64(1)
	for x.add(records, full) {
		records++
	}
	if records != MaxAnnotations/MaxRecordAnnotations {
		t.Fatalf("%d records have annotations", records)
	}
	if x.remove(0); !x.add(records, full) {
		t.Error("a settled record makes no room")
	}
}
