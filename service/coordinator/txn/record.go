package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// The records of __transaction_state:
//
//	key:   TransactionLogKey version 0: int16 0, transactional id
//	value: TransactionLogValue version 0 or 1, or null for an expired id
//
// Version 1 is written, with Kafka's tagged fields (0 previous producer id, 1 next producer id, 2 client's transaction
// version) and two of Balsa's, which other decoders skip:
//
//	1000  Txn.LastEpoch  int16   to recognize retries after a failover; Kafka keeps it only in memory
//	1001  Txn.Seen       uint64
const (
	valueVersion = 1
	tagLastEpoch = 1000
	tagSeen      = 1001
)

var errRecord = errors.New("txn: not a record of " + Topic)

func encodeKey(id string) []byte {
	return (&kmsg.TxnMetadataKey{TransactionalID: id}).AppendTo(nil)
}

func decodeKey(b []byte) (id string, err error) {
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(b); err != nil || k.Version != 0 {
		return "", fmt.Errorf("%w: key of %d bytes", errRecord, len(b))
	}
	return k.TransactionalID, nil
}

func (t *Txn) encode() []byte {
	v := kmsg.NewTxnMetadataValue()
	v.Version = valueVersion
	v.ProducerID, v.ProducerEpoch = t.Producer.ID, t.Producer.Epoch
	v.TimeoutMillis, v.State = t.TimeoutMillis, t.Status
	v.LastUpdateTimestamp, v.StartTimestamp = t.Updated, t.Started
	v.PreviousProducerID, v.NextProducerID, v.ClientTransactionVersion = t.PrevProducerID, t.NextProducerID, t.Version
	// As in Kafka, Topics stays null while there is no transaction.
	for i, p := range t.Partitions {
		if i == 0 || p.Topic != t.Partitions[i-1].Topic {
			v.Topics = append(v.Topics, kmsg.TxnMetadataValueTopic{Topic: p.Topic})
		}
		last := &v.Topics[len(v.Topics)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}
	if t.LastEpoch >= 0 {
		v.UnknownTags.Set(tagLastEpoch, binary.BigEndian.AppendUint16(nil, uint16(t.LastEpoch)))
	}
	if t.Seen > 0 {
		v.UnknownTags.Set(tagSeen, binary.BigEndian.AppendUint64(nil, t.Seen))
	}
	return v.AppendTo(nil)
}

// decode parses a record's value, which it treats as untrusted. It avoids kmsg's decoder, which loops over any claimed
// number of tagged fields.
func decode(id string, b []byte) (*Txn, error) {
	r := protocol.Reader{B: b}
	version := r.Int16()
	if version < 0 || version > valueVersion {
		return nil, fmt.Errorf("%w: value of %q has version %d", errRecord, id, version)
	}
	flexible := version >= 1
	t := &Txn{ID: id, LastEpoch: -1, PrevProducerID: -1, NextProducerID: -1}
	t.Producer = Identity{r.Int64(), r.Int16()}
	t.TimeoutMillis, t.Status = r.Int32(), kmsg.TransactionState(r.Int8())
	for range r.Array(flexible, 2) { // each topic takes at least two bytes for its length fields
		topic := string(r.String(flexible))
		for range r.Array(flexible, 4) {
			t.Partitions = append(t.Partitions, TopicPartition{topic, r.Int32()})
		}
		if flexible {
			r.Tags()
		}
		if r.Bad {
			break
		}
	}
	t.Updated, t.Started = r.Int64(), r.Int64()
	bad := false
	if flexible {
		r.TagsFunc(func(tag uint32, b []byte) {
			f := protocol.Reader{B: b}
			switch tag {
			case 0:
				t.PrevProducerID = f.Int64()
			case 1:
				t.NextProducerID = f.Int64()
			case 2:
				t.Version = f.Int16()
			case tagLastEpoch:
				t.LastEpoch = max(f.Int16(), -1)
			case tagSeen:
				t.Seen = uint64(f.Int64())
			default:
				return
			}
			bad = bad || f.Bad || len(f.B) > 0
		})
	}
	switch {
	case r.Bad || bad || len(r.B) > 0:
		return nil, fmt.Errorf("%w: value of %q, %d bytes", errRecord, id, len(b))
	case t.Status < Empty || t.Status > CompleteAbort:
		return nil, fmt.Errorf("%w: %q is in state %d", errRecord, id, t.Status)
	}
	slices.SortFunc(t.Partitions, TopicPartition.compare)
	t.Partitions = slices.Compact(t.Partitions)
	return t, nil
}
