package amqp10

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	client "github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp"
)

// samples returns messages that another implementation has encoded.
func samples(t testing.TB) (list [][]byte) {
	for _, m := range []client.Message{
		{Data: [][]byte{[]byte("a")}},
		{Data: [][]byte{[]byte("a"), nil, []byte("b")}, Footer: client.Annotations{"x-sum": uint32(9)}},
		{Value: map[string]any{"a": []any{1.5, nil, []int32{1, 2}}}, Header: &client.MessageHeader{TTL: time.Second}},
		{Sequence: [][]any{{1}, {"b"}}, Annotations: client.Annotations{"x-cc": []string{"a"}, "x-death": []any{1}}},
		{
			Value: "text", ApplicationProperties: map[string]any{"id": client.UUID{1}, "at": time.Unix(1, 0)},
			Properties: &client.MessageProperties{MessageID: uint64(1), UserID: []byte("ann"), ReplyTo: new("/queues/a%20b")},
		},
	} {
		b, err := m.MarshalBinary()
		testkit.Must(t, err)
		list = append(list, b)
	}
	return list
}

// No frame makes a reader panic.
func FuzzFrame(f *testing.F) {
	source := Terminus{Address: "q", Filters: Append(nil, Map{Symbol("a"), Maps{{"b", Symbols{"c"}}}})}
	for _, p := range []Described{
		(&Open{Hostname: "h"}).Encode(), (&Begin{}).Encode(), (&Flow{HasLink: true}).Encode(),
		(&Attach{Source: source.Source(), Target: source.Target()}).Encode(),
	} {
		f.Add(AppendFrame(nil, 1, p))
	}
	f.Add(AppendTransfer(nil, 0, &Transfer{ID: 300}, []byte("a")))
	f.Add(AppendDisposition(nil, 0, &Disposition{State: Accepted}))
	f.Fuzz(func(t *testing.T, b []byte) {
		frame, size, err := ReadFrame(b, 1<<16)
		if err != nil {
			return
		}
		if size > len(b) {
			t.Fatalf("a frame of %d bytes in %d bytes", size, len(b))
		}
		ReadOpen(frame.Fields)
		ReadBegin(frame.Fields)
		ReadAttach(frame.Fields)
		ReadFlow(frame.Fields)
		ReadTransfer(frame.Fields)
		ReadDisposition(frame.Fields)
		ReadDetach(frame.Fields)
		for field := range frame.Fields.Elements() {
			ReadTerminus(field)
			field.Table()
			field.Has("a")
		}
	})
}

// A message that is accepted has valid 0-9-1 properties, and is restored with the sender's bytes.
func FuzzMessage(f *testing.F) {
	for _, b := range samples(f) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var sent, got Message
		var d Delivery
		if sent.Read(b) != nil || d.Store(&sent) != nil {
			return
		}
		_, err := amqp.ScanProperties(d.Properties)
		testkit.Must(t, errors.Join(err, got.Read(d.Append(nil))))
		if !bytes.Equal(slices.Concat(got.beforeBody, got.body, got.footer), slices.Concat(sent.beforeBody, sent.body, sent.footer)) {
			t.Fatalf("sent %x, got %x", b, d.Append(nil))
		}
	})
}

// Whatever a record holds, a receiver gets a valid message with the user ID that the broker has checked.
func FuzzStored(f *testing.F) {
	for _, b := range samples(f) {
		var m Message
		var s Stored
		testkit.Must(f, errors.Join(m.Read(b), s.Store(&m)))
		f.Add(s.Properties, s.Body, s.Sections, Append(nil, "note"))
		f.Add([]byte{0, 0}, s.Body, s.Sections, b) // the sections claim a user
	}
	f.Fuzz(func(t *testing.T, properties, body, sections, annotation []byte) {
		p, err := amqp.ScanProperties(properties)
		if err != nil {
			return
		}
		s := Stored{properties, body, sections}
		for _, s := range []Stored{s, s.Annotate(maps.All(map[string][]byte{"x-a": annotation}))} {
			var m Message
			testkit.Must(t, m.Read((&Delivery{Stored: s}).Append(nil)))
			if user := m.Properties[UserID].Bytes(); !bytes.Equal(user, p[amqp.UserID]) {
				t.Fatalf("the user is %q, want %q", user, p[amqp.UserID])
			}
		}
	})
}

func TestSectionsCannotReplaceTheBody(t *testing.T) {
	forged := appendPiece(appendPiece(nil, nil, nil), Append(nil, Described{DescribesData, []byte("forged")}), nil)
	var m Message
	testkit.Must(t, m.Read((&Delivery{Body: []byte("checked"), Sections: forged}).Append(nil)))
	if got := m.Value().Text(); got != "checked" {
		t.Errorf("the body is %q", got)
	}
}

// Each array takes ten bytes, and would take 64 KiB as a header.
func TestArraysOfEmptyElementsDoNotExpand(t *testing.T) {
	array := Value{codeArray | wide, 0, 0, 0, 5, 0, 1, 0, 0, codeNull}
	var m Message
	testkit.Must(t, m.Read(Append(nil, Described{DescribesMessageAnnotations, Map{"x-a", slices.Repeat([]any{array}, 10)}})))
	if size := len(appendHeaders(nil, &m)); size > 2*len(m.Annotations) {
		t.Errorf("the headers have %d bytes", size)
	}
}

func BenchmarkConversion(b *testing.B) {
	for i, encoded := range samples(b) {
		b.Run(fmt.Sprint(i), func(b *testing.B) {
			var m Message
			var d Delivery
			var out []byte
			b.ReportAllocs()
			for b.Loop() {
				m.Read(encoded)
				d.Store(&m)
				out = d.Append(out[:0])
			}
		})
	}
}

func TestFooterMayPrecedeTheBody(t *testing.T) {
	footer, body := Append(nil, Described{DescribesFooter, Map{}}), Append(nil, Described{DescribesAMQPValue, "a"})
	var m Message
	var d Delivery
	testkit.Must(t, errors.Join(m.Read(slices.Concat(footer, body)), d.Store(&m)))
	if got := d.Append(nil); !bytes.HasSuffix(got, slices.Concat(body, footer)) {
		t.Errorf("the receiver gets %x", got)
	}
}

func TestSymbolsAreASCII(t *testing.T) {
	if got := Value(Append(nil, Symbol("x-ö"))).Text(); got != "x-%C3%B6" {
		t.Errorf("the symbol is %q", got)
	}
}
