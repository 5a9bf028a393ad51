package cluster

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/protocol"
)

// FuzzDecodeMessages feeds any bytes to the readers of forwarded requests and of recovery's answers. None panics or keeps a core
// busy. Answers that are accepted can be encoded and read again.
func FuzzDecodeMessages(f *testing.F) {
	f.Add(replica.Report{State: replica.ReportClean}.Encode(nil))
	forwarded := &Node{}
	forwarded.OnForwarded(func(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
		return req.ResponseKind(), nil
	})
	for key, v := range protocol.Versions {
		req := kmsg.RequestForKey(key)
		req.SetVersion(v.Max)
		b := req.AppendTo(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(key)), uint16(v.Max)))
		f.Add(b)
		if req.IsFlexible() { // claims 2^32-1 tagged fields: kmsg would count them down
			f.Add(append(b[:len(b)-1:len(b)-1], 0xff, 0xff, 0xff, 0xff, 0x0f))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = forwarded.answerForwarded(t.Context(), 2, b)
		if ss, err := replica.DecodeReports(b); err == nil {
			var again []byte
			for _, s := range ss {
				again = s.Encode(again)
			}
			if more, err := replica.DecodeReports(again); err != nil || len(more) != len(ss) {
				t.Fatalf("%d stands became %d: %v", len(ss), len(more), err)
			}
		}
	})
}
