package topiclog

// A Follower reads the topic from its leader with wire.KindSchemaRead. The numbers are unsigned varints:
//
//	request:  topic ID (16 bytes) | offset
//	response: end | next | cleaned before | cleaned after | record batches

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

const (
	pageBytes   = 2 << 20
	pageTimeout = 10 * time.Second
)

// page is a part of the topic.
type page struct {
	end  int64 // at least the offset after every record that was acknowledged before the request
	next int64 // where to continue
	// cleanedBefore and cleanedAfter are the offsets below which the leader's log was compacted around the read.
	cleanedBefore, cleanedAfter int64
	batches                     []byte
}

func fetchPage(ctx context.Context, n *cluster.Node, t *meta.Topic, offset int64) (p page, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	request := binary.AppendUvarint(slices.Clone(t.ID[:]), uint64(offset))
	err = AtLeader(ctx, n, t, func(ctx context.Context, leader int32) error {
		response, err := n.Call(ctx, leader, wire.KindSchemaRead, request)
		if err != nil {
			return err
		}
		r := wire.Reader{Rest: response}
		for _, field := range []*int64{&p.end, &p.next, &p.cleanedBefore, &p.cleanedAfter} {
			*field = int64(r.Uvarint())
		}
		if r.Bad {
			return wire.ErrMalformed
		}
		p.batches = r.Rest
		return nil
	})
	return p, err
}

// servePage answers on the leader.
func servePage(ctx context.Context, n *cluster.Node, request []byte) ([]byte, error) {
	var id meta.TopicID
	r := wire.Reader{Rest: request}
	copy(id[:], r.Bytes(len(id)))
	offset := int64(r.Uvarint())
	if r.Bad {
		return nil, wire.ErrMalformed
	}
	p, ok := n.Partition(id, 0)
	if !ok {
		return nil, partition.ErrNotLeader
	}
	// A deposed leader would report a schema as missing that its successor has acknowledged (rule G2).
	if err := p.VerifyLeader(ctx); err != nil {
		return nil, err
	}
	cleaned := p.Compactor().CleanedOffset()
	read, err := p.Read(partition.ReadRequest{
		Offset: max(offset, p.LogStart()), CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: pageBytes, MinOne: true,
	})
	if err != nil {
		return nil, err
	}
	defer read.Release()
	if read.Downloading {
		return nil, partition.ErrDownloading
	}
	next := max(offset, read.HighWatermark) // compaction leaves offsets without batches
	if len(read.Ranges) > 0 {
		next = read.Ranges[len(read.Ranges)-1].NextOffset
	}
	response := make([]byte, 0, 4*binary.MaxVarintLen64+read.Bytes)
	for _, field := range []int64{read.HighWatermark, next, cleaned, p.Compactor().CleanedOffset()} {
		response = binary.AppendUvarint(response, uint64(field))
	}
	for _, part := range read.Ranges {
		at := len(response)
		response = response[:at+part.Len]
		if _, err := part.File.ReadAt(response[at:], part.Pos); err != nil {
			return nil, err
		}
	}
	return response, nil
}
