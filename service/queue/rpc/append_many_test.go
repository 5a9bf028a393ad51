package rpc

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// sharedBatches returns batches that take different selections of 200 records of 100 bytes.
func sharedBatches() []SharedBatch {
	batches := make([]SharedBatch, 50)
	for n := range 200 {
		m := &message.Message{Body: bytes.Repeat([]byte{byte(n)}, 100)}
		r, _ := CutRecord(message.AppendRecord(nil, 0, 0, nil, m))
		for i := range batches {
			if n%(i+2) != 1 {
				batches[i].Records = append(batches[i].Records, &r)
			}
		}
	}
	for i := range batches {
		b := &batches[i]
		b.Key = meta.PartitionKey{Topic: meta.TopicID{byte(i)}, Partition: 3}
		b.Flags, b.ProducerID, b.Sequence = FlagDelayed, int64(i), 7
	}
	return batches
}

func TestManyRequestCarriesEachRecordOnce(t *testing.T) {
	sent := sharedBatches()
	request := ManyRequest(1234, sent)
	if len(request) > 3*200*100 { // the batches have more than 40 times as many bytes
		t.Errorf("200 records of 100 bytes take %d bytes", len(request))
	}
	now, got, err := ReadManyRequest(request)
	if err != nil || now != 1234 || len(got) != len(sent) {
		t.Fatalf("%d batches at time %d: %v", len(got), now, err)
	}
	for i := range got {
		single := got[i].AppendRequest(nil, now)
		key, rest, err := ReadKey(single)
		testkit.Must(t, err)
		b, err := record.Check(rest[1:])
		testkit.Must(t, err)
		if key != sent[i].Key || rest[0] != FlagDelayed || b.ProducerID() != int64(i) || b.BaseSequence() != 7 ||
			int(b.Count()) != len(sent[i].Records) || len(b) > got[i].MaxSize() {
			t.Fatalf("batch %d has a wrong header or size", i)
		}
		want, offset := 0, int64(0)
		testkit.Must(t, record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
			if want%(i+2) == 1 {
				want++
			}
			if r.Offset != offset || r.Value[0] != byte(want) {
				t.Fatalf("batch %d has record %d at offset %d, want %d at %d", i, r.Value[0], r.Offset, want, offset)
			}
			want++
			offset++
			return true
		}))
	}
	request[100] ^= 1
	if _, _, err := ReadManyRequest(request); err == nil {
		t.Error("a flipped bit is not noticed")
	}
}

func TestManyRequestThatExpandsTooMuchIsRefused(t *testing.T) {
	r, _ := CutRecord(message.AppendRecord(nil, 0, 0, nil, &message.Message{Body: make([]byte, 1<<20)}))
	batches := make([]SharedBatch, ManyBytes>>20+1)
	for i := range batches {
		batches[i].Records = []*SharedRecord{&r}
	}
	if _, _, err := ReadManyRequest(ManyRequest(0, batches)); err == nil {
		t.Error("the request is accepted")
	}
}

// No request makes the decoder panic, and each accepted batch stays within its announced size.
func FuzzManyRequest(f *testing.F) {
	seed := ManyRequest(1, sharedBatches()[:2])
	f.Add(seed[:len(seed)-4])
	f.Fuzz(func(t *testing.T, body []byte) {
		now, batches, _ := ReadManyRequest(binary.BigEndian.AppendUint32(body, crc32.Checksum(body, castagnoli)))
		for i := range batches {
			if size := len(batches[i].AppendRequest(nil, now)); size > 21+batches[i].MaxSize() {
				t.Fatalf("batch %d has %d bytes", i, size)
			}
		}
		_, _ = ReadManyAnswer(body, 3)
	})
}
