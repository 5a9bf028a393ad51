package record

import "encoding/binary"

// EndTxn is the content of a transaction marker, the control batch that ends a transaction in a partition (KIP-98).
type EndTxn struct {
	Commit           bool
	CoordinatorEpoch int32 // of the transaction coordinator that wrote it
}

// controlLimits are small, because a marker has only a few bytes.
var controlLimits = Limits{MaxRecordBytes: 4 << 10, MaxDecompressedBytes: 64 << 10}

// ParseEndTxn parses the marker in a control batch that has passed Check. ok is false if b is not a producer's control
// batch, or if its record has an unknown type or layout. Readers skip such a batch, as in Kafka.
//
//	key    int16 version, int16 type (0 abort, 1 commit)
//	value  int16 version, int32 coordinator epoch
//
// Higher versions only add fields.
func ParseEndTxn(b Batch) (e EndTxn, ok bool) {
	if !b.Control() || b.ProducerID() < 0 {
		return EndTxn{}, false
	}
	err := ForEach(b, controlLimits, func(r *Record) bool {
		if len(r.Key) < 4 || len(r.Value) < 6 || int16(binary.BigEndian.Uint16(r.Key)) < 0 || int16(binary.BigEndian.Uint16(r.Value)) < 0 {
			return false
		}
		t := binary.BigEndian.Uint16(r.Key[2:])
		e = EndTxn{Commit: t == 1, CoordinatorEpoch: int32(binary.BigEndian.Uint32(r.Value[2:]))}
		ok = t <= 1
		return false
	})
	return e, ok && err == nil
}
