package recordio

import (
	"encoding/json"
	"errors"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

func FuzzJSONLineQuotesLikeEncodingJSON(f *testing.F) {
	for _, text := range []string{
		"", "{", `"a\b"`, "<&>", "\x00\b\f\n\r\t\x1f\x7f", "é€😀", "a\u2028", "\u2029", "a\xff",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var got, want strings.Builder
		e := json.NewEncoder(&want)
		e.SetEscapeHTML(false)
		testkit.Must(t, e.Encode(map[string]string{"a": text, "b": text}))

		var l JSONLine
		l.Text("a", text)
		l.Text("b", text)
		testkit.Must(t, l.End(&got))
		if got.String() != want.String() {
			t.Errorf("%q is written as %q, want %q", text, got.String(), want.String())
		}
	})
}

func TestJSONLineOmitsOnlyAnObjectThatCannotBeEncoded(t *testing.T) {
	var out strings.Builder
	var l JSONLine
	l.Any("n", math.NaN())
	if err := l.End(&out); err == nil {
		t.Error("an object with NaN was written, want an error")
	}

	l.Decoded("key", []byte{0xff}, serde.Decoded{Err: errors.New("no schema")})
	testkit.Must(t, l.End(&out))
	if want := `{"key_base64":"/w==","key_error":"no schema"}` + "\n"; out.String() != want {
		t.Errorf("the output is %q, want %q", out.String(), want)
	}
}

func TestRecordsAsJSON(t *testing.T) {
	var out strings.Builder
	p := jsonPrinter{out: &out}
	headers := []kgo.RecordHeader{{Key: "", Value: []byte("v")}, {Key: "\xff"}}
	for _, r := range []*kgo.Record{
		{Topic: "t", Value: []byte{0xff, 0}, Headers: headers, Timestamp: time.UnixMilli(1)},
		{Topic: "t", Key: []byte{}, Partition: 1, Offset: 2, LeaderEpoch: -1, Timestamp: time.UnixMilli(2)},
	} {
		testkit.Must(t, p.print(r))
	}

	want := `{"headers":[{"key":"","value":"v"},{"key_base64":"/w==","value":null}],"key":null,"leader_epoch":0,` +
		`"offset":0,"partition":0,"timestamp":"1970-01-01T00:00:00.001Z","topic":"t","value_base64":"/wA="}` + "\n" +
		`{"key":"","leader_epoch":-1,"offset":2,"partition":1,"timestamp":"1970-01-01T00:00:00.002Z","topic":"t",` +
		`"value":null}` + "\n"
	if out.String() != want {
		t.Errorf("the records are printed as\n%s, want\n%s", out.String(), want)
	}
}

// Allocations made JSON five times slower than text.
func TestRecordAsJSONAllocatesNothing(t *testing.T) {
	p := jsonPrinter{out: io.Discard}
	r := &kgo.Record{Topic: "t", Key: []byte("k"), Value: []byte(`{"a":1}`), Headers: []kgo.RecordHeader{{Key: "h"}}}
	if got := testing.AllocsPerRun(100, func() { _ = p.print(r) }); got > 0 {
		t.Errorf("printing a record allocates %v times, want 0", got)
	}
}

func TestDecodedValuesShareOnlyTheDescriptionOfTheSameSchema(t *testing.T) {
	decoded := func(id int32, message string, warnings ...string) (d serde.Decoded) {
		d.JSON = []byte(`{ "a": "<" }`)
		d.Ref.ID = id
		d.Message = message
		d.Warnings = warnings
		return d
	}
	var l JSONLine
	for _, d := range []serde.Decoded{
		decoded(1, "A"), decoded(1, "A"), decoded(2, "A"), decoded(2, "B"), decoded(2, "B", "doubt"), decoded(2, "B"),
	} {
		var got strings.Builder
		l.Decoded("value", nil, d)
		testkit.Must(t, l.End(&got))
		origin, err := json.Marshal(d.Origin(false))
		testkit.Must(t, err)
		if want := `{"value":{"a":"<"},"value_schema":` + string(origin) + "}\n"; got.String() != want {
			t.Errorf("a decoded value is written as %s, want %s", got.String(), want)
		}
	}

	// The description is encoded once, so a change of the stored text shows in the next line.
	var got strings.Builder
	l.schemaJSON = []byte(`"kept"`)
	l.Decoded("value", nil, decoded(2, "B"))
	testkit.Must(t, l.End(&got))
	if !strings.Contains(got.String(), `"kept"`) {
		t.Errorf("the same schema was described again as %s, want the kept description", got.String())
	}
}
