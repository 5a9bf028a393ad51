package zeromq

import (
	"bytes"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// FuzzFrames checks that a message has the same frames after it was stored, in a queue or in a stream.
func FuzzFrames(f *testing.F) {
	long := strings.Repeat("x", maxKey)
	for _, frames := range []string{
		"", "a", "|", "key|", "|value", "\xff|a||b", "||", long + "|a", long + "x|a",
		strings.Repeat("|", zmtp.MaxFrames-1),
	} {
		f.Add(frames, false)
		f.Add(frames, true)
	}
	f.Fuzz(func(t *testing.T, text string, plain bool) {
		var sent zmtp.Message
		parts := strings.SplitN(text, "|", zmtp.MaxFrames)
		for _, part := range parts {
			sent.Data, sent.Sizes = append(sent.Data, part...), append(sent.Sizes, len(part))
		}
		var m message.Message
		key := encode(&m, sent, nil, plain)
		batch := record.Batch(message.AppendRecord(make([]byte, record.HeaderSize), 0, 0, key, &m))
		batch.Seal(0, 1, 0, 0, -1, 0, 0)
		var received []byte
		testkit.Must(t, record.ForEach(batch, record.Limits{}, func(r *record.Record) bool {
			got := decode(new(new(message.Parser).Parse(r)))
			if r.Value == nil || string(got.first()) != parts[0] {
				t.Errorf("the value is %#v, and the first frame is %q", r.Value, got.first())
			}
			received = got.append(nil)
			return true
		}))
		if want := sent.Append(nil, false); !bytes.Equal(received, want) {
			t.Errorf("%q became %q", want, received)
		}
	})
}

func TestSizesThatDoNotFitLeaveOneFrame(t *testing.T) {
	for _, list := range []string{"", "1,1", "2,2", "-1,4", "x", "1,2,", strings.Repeat("0,", zmtp.MaxFrames) + "3"} {
		m := message.Message{Properties: message.AddText(nil, sizesHeader, []byte(list)), Body: []byte("abc")}
		if got := decode(&m).append(nil); string(got) != "\x00\x03abc" {
			t.Errorf("%.20q: %q", list, got)
		}
	}
}
