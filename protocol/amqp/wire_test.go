package amqp

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

func codeOf(err error) uint16 {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}

func TestReadFrame(t *testing.T) {
	whole := []byte{FrameBody, 1, 2, 0, 0, 0, 3, 'a', 'b', 'c', 0xCE}
	for n := range whole {
		if _, size, err := ReadFrame(whole[:n], 11); size != 0 || err != nil {
			t.Errorf("%d bytes of a frame: size %d, %v", n, size, err)
		}
	}
	f, size, err := ReadFrame(append(whole, 1, 1), 11)
	if want := (Frame{FrameBody, 0x102, []byte("abc")}); err != nil || size != 11 || !reflect.DeepEqual(f, want) {
		t.Errorf("got %+v, size %d, %v", f, size, err)
	}
	for name, b := range map[string][]byte{
		"one byte too large":    {FrameBody, 0, 0, 0, 0, 0, 4},
		"a length of 4 GB":      {FrameBody, 0, 0, 0xff, 0xff, 0xff, 0xff},
		"an unknown kind":       {4, 0, 0, 0, 0, 0, 0},
		"another last byte":     {FrameBody, 0, 0, 0, 0, 0, 0, 0xCF},
		"a Kafka request":       {0, 0, 0, 20, 0, 18, 0, 3, 0, 0, 0, 1},
		"HTTP on the AMQP port": []byte("GET / HTTP/1.1\r\n"),
	} {
		if _, _, err := ReadFrame(b, 11); codeOf(err) != FrameError {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A body is split so that no frame is larger than frame-max, and an empty body has no frame.
func TestAppendContent(t *testing.T) {
	for _, size := range []int{0, 1, FrameMin - FrameOverhead, FrameMin - FrameOverhead + 1, 3 * FrameMin} {
		body := bytes.Repeat([]byte{'x'}, size)
		b := AppendContent([]byte("before"), 3, nil, body, FrameMin)[len("before"):]
		f, n, err := ReadFrame(b, FrameMin)
		announced, properties, err2 := ReadHeader(f.Payload)
		if err != nil || err2 != nil || announced != uint64(size) || !bytes.Equal(properties, []byte{0, 0}) {
			t.Fatalf("%d bytes: %d announced, properties %x, %v, %v", size, announced, properties, err, err2)
		}
		var got []byte
		for b = b[n:]; len(b) > 0; b = b[n:] {
			if f, n, err = ReadFrame(b, FrameMin); err != nil || f.Kind != FrameBody || f.Channel != 3 || len(f.Payload) == 0 {
				t.Fatalf("%d bytes: %+v, %v", size, f, err)
			}
			got = append(got, f.Payload...)
		}
		if !bytes.Equal(got, body) {
			t.Errorf("%d bytes became %d", size, len(got))
		}
	}
}

// The functions made by hand write and read the same bytes as the table.
func TestFastPaths(t *testing.T) {
	long := strings.Repeat("ä", 200)
	for _, c := range []struct {
		fast []byte
		m    any
	}{
		{AppendPublish(nil, 5, "e", long, true), &BasicPublish{Exchange: "e", RoutingKey: long, Mandatory: true}},
		{AppendDeliver(nil, 5, "tag", 9, true, "e", "k"), &BasicDeliver{ConsumerTag: "tag", DeliveryTag: 9, Redelivered: true, Exchange: "e", RoutingKey: "k"}},
		{AppendGetOk(nil, 5, 9, true, "e", "k", 77), &BasicGetOk{DeliveryTag: 9, Redelivered: true, Exchange: "e", RoutingKey: "k", MessageCount: 77}},
		{AppendAck(nil, 5, 9, true), &BasicAck{DeliveryTag: 9, Multiple: true}},
		{AppendNack(nil, 5, 9, true, false), &BasicNack{DeliveryTag: 9, Multiple: true}},
		{AppendNack(nil, 5, 9, false, true), &BasicNack{DeliveryTag: 9, Requeue: true}},
	} {
		if want := AppendMethod(nil, 5, c.m); !bytes.Equal(c.fast, want) {
			t.Errorf("%T: got %x, want %x", c.m, c.fast, want)
		}
	}
	arguments := func(b []byte) []byte { return b[frameHead+4 : len(b)-1] }
	publish, err := ReadPublish(arguments(AppendPublish(nil, 5, "e", "k", true)))
	if want := (Publish{[]byte("e"), []byte("k"), true, false}); err != nil || !reflect.DeepEqual(publish, want) {
		t.Errorf("got %+v, %v", publish, err)
	}
	deliver, err := ReadDeliver(arguments(AppendDeliver(nil, 5, "tag", 9, true, "e", "k")))
	if want := (Deliver{[]byte("tag"), 9, true, []byte("e"), []byte("k")}); err != nil || !reflect.DeepEqual(deliver, want) {
		t.Errorf("got %+v, %v", deliver, err)
	}
	tag, multiple, requeue, err := ReadAck(arguments(AppendNack(nil, 5, 9, false, true)))
	if tag != 9 || multiple || !requeue || err != nil {
		t.Errorf("got %d, %v, %v, %v", tag, multiple, requeue, err)
	}
}

// A table may stand in another 32 deep and have 8,192 values, and no more.
func TestTableLimits(t *testing.T) {
	nested := func(depth int) []byte {
		t := Table{}
		for range depth - 1 {
			t = Table{"t": t}
		}
		return fieldtable.Append(nil, t)
	}
	if _, _, err := ReadTable(nested(fieldtable.MaxDepth)); err != nil {
		t.Error(err)
	}
	for name, b := range map[string][]byte{
		"33 tables":       nested(fieldtable.MaxDepth + 1),
		"a thousand":      nested(1000),
		"many values":     fieldtable.Append(nil, Table{"a": make([]any, fieldtable.MaxElements+1)}),
		"an unknown type": fieldtable.Append(nil, Table{"a": true})[:6],
	} {
		if _, _, err := ReadTable(b); codeOf(err) != SyntaxError {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, _, err := ReadTable(fieldtable.Append(nil, Table{"a": make([]any, fieldtable.MaxElements)})); err != nil {
		t.Error(err)
	}
}

// No message costs memory for its protocol part.
func TestNoAllocations(t *testing.T) {
	properties := (&Properties{DeliveryMode: 2, Headers: Table{"a": "b", "c": int64(1)}}).Append(nil)
	body, buf := make([]byte, 100), make([]byte, 0, 4096)
	allocs := testing.AllocsPerRun(100, func() {
		b := AppendContent(AppendPublish(buf[:0], 1, "exchange", "key", false), 1, properties, body, FrameMin)
		f, n, _ := ReadFrame(b, FrameMin)
		_, arguments, _ := ReadMethodID(f.Payload)
		p, err := ReadPublish(arguments)
		f, _, _ = ReadFrame(b[n:], FrameMin)
		_, list, _ := ReadHeader(f.Payload)
		s, err2 := ScanProperties(list)
		if err != nil || err2 != nil || string(p.RoutingKey) != "key" || s[DeliveryMode][0] != 2 {
			t.Error(p, s, err, err2)
		}
		b = AppendContent(AppendDeliver(buf[:0], 1, "tag", 1, false, "exchange", "key"), 1, properties, body, FrameMin)
		AppendAck(b, 1, 1, true)
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

// Whatever the bytes are: a frame or method that is accepted comes back from what is written of it, and no reader panics.
func FuzzFrame(f *testing.F) {
	for _, m := range methods {
		f.Add(AppendMethod(nil, 1, reflect.New(m.typ).Interface()))
	}
	f.Add(AppendContent(nil, 1, (&Properties{AppID: "a", Headers: Table{"a": []any{1, "b"}}}).Append(nil), []byte("body"), FrameMin))
	f.Fuzz(func(t *testing.T, b []byte) {
		frame, size, err := ReadFrame(b, 1<<17)
		if err != nil || size == 0 {
			return
		}
		if _, list, err := ReadHeader(frame.Payload); err == nil {
			checkProperties(t, list)
		}
		if len(frame.Payload) >= 4 {
			_, _ = ReadPublish(frame.Payload[4:])
			_, _ = ReadDeliver(frame.Payload[4:])
			_, _, _, _ = ReadAck(frame.Payload[4:])
		}
		m, err := ReadMethod(frame.Payload)
		if err != nil {
			return
		}
		written := AppendMethod(nil, frame.Channel, m)
		again, err := ReadMethod(written[frameHead : len(written)-1])
		if err != nil || !bytes.Equal(AppendMethod(nil, frame.Channel, again), written) {
			t.Errorf("%+v came back as %+v, %v", m, again, err)
		}
	})
}

func FuzzProperties(f *testing.F) {
	f.Add((&Properties{ContentType: "a", Priority: 1, DeliveryMode: 2, Headers: Table{"a": Table{"b": nil}, "c": []any{true}}}).Append(nil))
	f.Fuzz(checkProperties)
}

func checkProperties(t *testing.T, b []byte) {
	p, err := ReadProperties(b)
	if err != nil {
		return
	}
	written := p.Append(nil)
	again, err := ReadProperties(written)
	if err != nil || !bytes.Equal(again.Append(nil), written) {
		t.Errorf("%+v came back as %+v, %v", p, again, err)
	}
}
