package rocketmq

import (
	"bytes"
	"compress/zlib"
	"encoding/hex"
	"errors"
	"io"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

var sample = Message{
	Topic: "t", Queue: 2, Flag: 3, Offset: 4, Position: 5, SysFlag: SysCommit, BornTime: 6,
	BornHost: netip.MustParseAddrPort("10.0.0.1:7"), StoreTime: 8, StoreHost: netip.MustParseAddrPort("[::1]:9"),
	Retries: 10, Body: []byte("hello"), Properties: Properties("a\x01b\x02"),
}

func TestBytesOfAMessage(t *testing.T) {
	want := strings.Join([]string{
		"00000071", "daa320a7", "3610a686", "00000002", "00000003", "0000000000000004", "0000000000000005", "00000028",
		"0000000000000006", "0a000001", "00000007", "0000000000000008", "00000000000000000000000000000001", "00000009",
		"0000000a", "0000000000000000", "0000000568656c6c6f", "0174", "000461016202",
	}, "")
	encoded := sample.Append(nil)
	if got := hex.EncodeToString(encoded); got != want {
		t.Fatalf("\n got %s\nwant %s", got, want)
	}
	m, rest, err := ReadMessage(append(encoded, 'x'))
	if err != nil || string(rest) != "x" || !reflect.DeepEqual(m, sample) {
		t.Errorf("%+v, %q, %v", m, rest, err)
	}
}

func TestBatches(t *testing.T) {
	one := "\x00\x00\x00\x1f" + "\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x03" +
		"\x00\x00\x00\x05hello" + "\x00\x04a\x01b\x02"
	if got := sample.AppendToBatch(nil); string(got) != one {
		t.Errorf("got %q", got)
	}
	common := sample
	common.Flag, common.Body, common.Properties = 0, nil, nil
	if list, err := ReadBatch(nil, []byte(one+one), &common); err != nil ||
		!reflect.DeepEqual(list, []Message{sample, sample}) {
		t.Errorf("%+v, %v", list, err)
	}
	for size := range len(one) {
		if _, err := ReadBatch(nil, []byte(one[:size]), &common); !errors.Is(err, ErrMalformed) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	if _, err := ReadBatch(nil, bytes.Repeat(common.AppendToBatch(nil), MaxBatch+1), &common); !errors.Is(err,
		ErrTooLarge) {
		t.Errorf("too many messages: %v", err)
	}
}

func TestProperties(t *testing.T) {
	p := Properties("a\x011\x02junk\x02\x01x\x02b\x012\x02a\x013") // Java omits the last separator
	if p.Text("a") != "3" || p.Text("b") != "2" || p.Get("junk") != nil {
		t.Errorf("a is %q, and b is %q", p.Text("a"), p.Text("b"))
	}
	if got := p.With("a", "4"); string(got) != "b\x012\x02a\x014\x02" {
		t.Errorf("%q", got)
	}
}

func TestPositions(t *testing.T) {
	const offset = 3<<offsetBits - 1
	id := [16]byte{0xff, 0xf0}
	p := NewPosition(true, id, MaxQueues-1, offset)
	if p < 0 || !p.Retry() || !p.Fits(id) || p.Fits([16]byte{0xff, 0xe0}) || p.Partition() != MaxQueues-1 {
		t.Errorf("%x", p)
	}
	if p.Offset(offset+1) != offset || p.Offset(offset+1000) != offset || p.Offset(5) >= 0 {
		t.Errorf("the offset is %d", p.Offset(offset+1))
	}
	if got, want := p.Add(2), NewPosition(true, id, MaxQueues-1, offset+2); got != want {
		t.Errorf("got %x, want %x", got, want)
	}
	if got := MessageID(netip.MustParseAddrPort("127.0.0.1:10911"), 0xab); got != "7F00000100002A9F00000000000000AB" {
		t.Error(got)
	}
}

func TestRoute(t *testing.T) {
	brokers := []RouteBroker{{"balsa", "10.0.0.1:10911", 4, 4, 6}}
	want := `{"brokerDatas":[{"brokerAddrs":{0:"10.0.0.1:10911"},"brokerName":"balsa","cluster":"DefaultCluster"}],` +
		`"filterServerTable":{},"queueDatas":[{"brokerName":"balsa","perm":6,` +
		`"readQueueNums":4,"topicSysFlag":0,"writeQueueNums":4}]}`
	if got := string(Route(brokers, false)); got != want {
		t.Error(got)
	}
	if got := string(Route(brokers, true)); got != strings.Replace(want, "{0:", `{"0":`, 1) {
		t.Error(got)
	}
	got := string(JSON(Object{{MessageQueue{"balsa", 0, "orders"}, 17}}))
	if got != `{{"brokerName":"balsa","queueId":0,"topic":"orders"}:17}` {
		t.Error(got)
	}
}

const heartbeat = `{"clientID":"10.0.0.2@1",` +
	`"consumerDataSet":[{"consumeFromWhere":0,"consumeType":"CONSUME_PASSIVELY",` +
	`"groupName":"g","messageModel":"BROADCASTING","subscriptionDataSet":[{"codeSet":[65],"expressionType":"TAG",` +
	`"subString":"A","subVersion":17,"topic":"t"},{"subVersion":"18"}],"unitMode":false}],` +
	`"producerDataSet":[{"groupName":"p"}]}`

func TestHeartbeat(t *testing.T) {
	var h Heartbeat
	must(t, ReadJSON([]byte(heartbeat), &h))
	want := Heartbeat{"10.0.0.2@1", []Producer{{"p"}}, []Consumer{
		{"g", "CONSUME_PASSIVELY", "BROADCASTING", "0", []Subscription{{"t", "TAG", "A", 17}, {Version: 18}}},
	}}
	if !reflect.DeepEqual(h, want) || !h.Consumers[0].Broadcasts() {
		t.Errorf("%+v", h)
	}
}

func compressed(t testing.TB, method int32, body []byte) []byte {
	var out bytes.Buffer
	var w io.WriteCloser
	switch method {
	case CompressionLZ4:
		w = lz4.NewWriter(&out)
	case CompressionZstd:
		w, _ = zstd.NewWriter(&out)
	default:
		w = zlib.NewWriter(&out)
	}
	_, err := w.Write(body)
	must(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

var methods = []int32{0, CompressionZlib, CompressionLZ4, CompressionZstd}

func TestInflateStopsAtItsLimit(t *testing.T) {
	body := bytes.Repeat([]byte("0123456789"), 100_000)
	for _, method := range methods {
		packed := compressed(t, method, body)
		if _, err := Inflate(packed[:len(packed)/2], method, len(body)); !errors.Is(err, ErrMalformed) {
			t.Errorf("method %x, cut off: %v", method, err)
		}
		if _, err := Inflate(packed, method, len(body)-1); !errors.Is(err, ErrTooLarge) {
			t.Errorf("method %x, above the limit: %v", method, err)
		}
		if got, err := Inflate(packed, method|SysCompressed, len(body)); err != nil || !bytes.Equal(got, body) {
			t.Errorf("method %x: %d bytes, %v", method, len(got), err)
		}
	}
}

func FuzzInflate(f *testing.F) {
	for _, method := range methods {
		f.Add(compressed(f, method, make([]byte, 500)), method)
	}
	f.Fuzz(func(t *testing.T, body []byte, sysFlag int32) {
		if out, _ := Inflate(body, sysFlag, 1000); len(out) > 1000 {
			t.Fatalf("%d bytes", len(out))
		}
	})
}

// Messages, batches, properties, IDs and bodies are refused or decoded without a panic, and survive another encoding.
func FuzzBodies(f *testing.F) {
	for _, seed := range [][]byte{
		sample.Append(nil), sample.AppendToBatch(nil), []byte(heartbeat), []byte(MessageID(sample.StoreHost, 5)),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, _, err := ReadMessage(b); err == nil {
			if again, _, err := ReadMessage(m.Append(nil)); err != nil || !reflect.DeepEqual(again, m) {
				t.Fatalf("got %+v, %v, want %+v", again, err, m)
			}
		}
		if list, err := ReadBatch(nil, b, &Message{}); err == nil {
			var again []byte
			for _, m := range list {
				again = m.AppendToBatch(again)
			}
			if len(again) != len(b) {
				t.Fatalf("a batch of %d bytes becomes one of %d", len(b), len(again))
			}
		}
		if got := Properties(b).With("name", "value").Text("name"); got != "value" {
			t.Fatalf("the property is %q", got)
		}
		if host, p, err := ParseMessageID(string(b)); err == nil {
			if h, again, err := ParseMessageID(MessageID(host, p)); h != host || again != p || err != nil {
				t.Fatalf("got %v %x, want %v %x", h, again, host, p)
			}
		}
		_, _ = ReadJSON(b, &Heartbeat{}), ReadJSON(b, &ClientConfig{})
	})
}
