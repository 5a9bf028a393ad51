package rpc

import (
	"context"
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/boolean"
)

// Rewound describes the rewind of one partition. It answers OpRewind.
//
//	request: the time in Unix ms (varint), 1 for a preview or else 0
//	answer:  the numbers (varints), then the flags (1 byte each)
type Rewound struct {
	Messages int64 // the settled offsets that become ready
	Waiting  int64 // the other unsettled messages
	First    int64 // when the first message from the time on was stored, in Unix ms; 0 if there is none

	Truncated bool // messages from the time on may have been deleted or purged
	Expired   bool // the TTL of the first message has ended
}

// Rewind makes a partition deliver its messages again from a time on, or only describes that.
func (s *Client) Rewind(ctx context.Context, key meta.PartitionKey, since int64, preview bool) (Rewound, error) {
	if err := s.Flush(ctx, key); err != nil {
		return Rewound{}, err
	}
	request := append(binary.AppendVarint(Request(key, OpRewind), since), boolean.Number[byte](preview))
	answer, err := s.Ask(ctx, clusterwire.KindLedger, request, Retry)
	if err != nil {
		return Rewound{}, err
	}

	r := binfields.Reader{Rest: answer}
	done := Rewound{
		Messages: r.Varint(), Waiting: r.Varint(), First: r.Varint(), Truncated: r.Byte() != 0, Expired: r.Byte() != 0,
	}
	if r.Bad {
		return Rewound{}, clusterwire.ErrMalformed
	}
	return done, nil
}

// Append encodes the answer.
func (r *Rewound) Append(b []byte) []byte {
	for _, n := range []int64{r.Messages, r.Waiting, r.First} {
		b = binary.AppendVarint(b, n)
	}
	return append(b, boolean.Number[byte](r.Truncated), boolean.Number[byte](r.Expired))
}
