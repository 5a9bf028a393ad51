package message

import (
	"maps"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

func TestAddHeader(t *testing.T) {
	for name, p := range map[string]wire.Properties{
		"nothing":   {},
		"all":       {ContentType: "text/plain", ContentEncoding: "gzip", Headers: fieldtable.Table{"a": "b"}, DeliveryMode: 2, AppID: "app"},
		"no table":  {ContentEncoding: "gzip", Priority: 3},
		"the table": {Headers: fieldtable.Table{"a": int32(1), "offset": "old"}},
	} {
		got, err := wire.ReadProperties(AddInt64(p.Append(nil), "offset", 77))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		want := maps.Clone(p.Headers)
		if want == nil {
			want = fieldtable.Table{}
		}
		want["offset"] = int64(77)
		if !maps.Equal(got.Headers, want) {
			t.Errorf("%s: headers %v, want %v", name, got.Headers, want)
		}
		got.Headers, p.Headers = nil, nil
		if string(got.Append(nil)) != string(p.Append(nil)) {
			t.Errorf("%s: the other properties changed: %+v", name, got)
		}
	}
	if got, err := wire.ReadProperties(AddInt64(nil, "offset", 1)); err != nil || got.Headers["offset"] != int64(1) {
		t.Errorf("without properties: %v, %v", got, err)
	}
}
