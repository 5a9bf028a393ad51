package backup

import (
	"context"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// offsetBatchBytes is the size after which a batch of offsets ends.
const offsetBatchBytes = 1 << 20

// omitOtherGroups gives the backup of one virtual host new logs of __consumer_offsets, because the real ones have the
// groups of all teams. They have only the offsets that a restore commits. Their term is 0, so no later backup continues
// them.
func (a *attempt) omitOtherGroups(ctx context.Context, k *packer) error {
	log := a.image.Topic(group.Topic)
	if a.vhost == "" || log == nil {
		return nil
	}
	isNeeded := func(id, topic string) bool {
		owner := meta.QualifierOf(id)
		return (owner == a.vhost || owner == meta.DefaultVHost) && a.image.Topic(topic) != nil
	}
	read := func(x extent) (content []byte, err error) {
		err = withRetries(ctx, func() error {
			content, err = x.read(ctx, a.env.store)
			return err
		})
		return content, err
	}

	for key, e := range a.entries {
		if key.Topic != log.ID || e.Missing != "" {
			continue
		}
		state, damage, err := replayGroups(e, read)
		if err != nil {
			return fmt.Errorf("reading the offsets of groups: %w", err)
		}
		if damage != "" {
			a.damage.requestSurvey()
			return fmt.Errorf("the offsets of groups are damaged in the object store: %s", damage)
		}
		for _, producer := range a.committing {
			state.EndTxn(producer, 0, true)
		}
		a.entries[key] = logOf(k, state.OffsetRecords(isNeeded))
	}
	return nil
}

// logOf stores records as a log with one piece for each batch.
func logOf(k *packer, records []group.Record) *entry {
	e, offset := &entry{}, int64(0)
	size := func(r group.Record) int { return len(r.Key) + len(r.Value) }
	for _, some := range meta.ChunksBySize(records, offsetBatchBytes, size) {
		var b record.Builder
		for _, r := range some {
			b.Add(0, r.Key, r.Value)
		}
		frame := segment.AppendFrame(nil, segment.NewEntry{Type: segment.Batch, Data: b.Build()}, offset)
		offset += int64(len(some))
		e.Last++
		e.Pieces = append(e.Pieces, piece{k.add(frame), e.Last, e.Last})
	}
	e.Mark = e.Last
	return e
}
