package messaging

import (
	"bytes"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func FuzzDecode(f *testing.F) {
	m := &Message{Topic: &Resource{Name: "t"}, Body: []byte("b"), SystemProperties: &System{Keys: []string{"k"}}}
	frame, err := Append(nil, &SendMessageRequest{Messages: []*Message{m, m}})
	testkit.Must(f, err)
	f.Add(frame[PrefixSize:])
	f.Fuzz(func(t *testing.T, b []byte) {
		// The bodies that are exempt from MaxPlain are at least those that are kept.
		var r SendMessageRequest
		size := bodyBytes(b)
		if Decode(b, &r) == nil {
			for _, m := range r.Messages {
				size -= len(m.Body)
			}
			if size < 0 {
				t.Fatalf("%d bytes of bodies were not counted", -size)
			}
		}

		for _, pair := range [][2]Payload{
			{&SendMessageRequest{}, &SendMessageRequest{}},
			{&ReceiveMessageRequest{}, &ReceiveMessageRequest{}},
			{&AckMessageRequest{}, &AckMessageRequest{}},
			{&TelemetryCommand{}, &TelemetryCommand{}},
		} {
			if Decode(b, pair[0]) != nil {
				continue
			}
			first, err := Append(nil, pair[0])
			testkit.Must(t, err)
			testkit.Must(t, Decode(first[PrefixSize:], pair[1]))
			if second, _ := Append(nil, pair[1]); !bytes.Equal(first, second) {
				t.Fatalf("%T changes from %x to %x", pair[0], first, second)
			}
		}
	})
}
