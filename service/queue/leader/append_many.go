package leader

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// serveAppendMany appends the batches of many partitions. Each is treated like a single append, and they wait for their
// commits concurrently, so that they share replication requests and syncs.
func (s *Leaders) serveAppendMany(ctx context.Context, broker int32, payload []byte) ([]byte, error) {
	now, batches, err := rpc.ReadManyRequest(payload)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.ManyTime)
	defer cancel()
	answers := make([][]byte, len(batches))
	serve := func(i int, request []byte, room *appendRoom) {
		var err error
		if answers[i], err = s.checkAndAppend(ctx, request, room); err != nil {
			answers[i] = rpc.AppendRetry.Answer(batches[i].Flags)
		}
	}
	var appends sync.WaitGroup
	var buffer []byte
	img := s.Node.Image()
	for i := range batches {
		b := &batches[i]
		switch t := img.TopicByID(b.Key.Topic); {
		case t.InMemory(): // the append does not wait, and copies what it stores
			buffer = b.AppendRequest(buffer[:0], now)
			serve(i, buffer, nil)
			if rpc.AppendOutcome(answers[i][0]) != rpc.AppendStored {
				buffer = nil // the refused messages may be in use as dead letters
			}
		case s.hasExactLimit(b.Key):
			// The limit is exact only if the leader waits for each batch, however long that takes.
			answers[i] = rpc.AppendNotStored.Answer(b.Flags)
		default:
			room := s.rooms.take(appendSource{broker, b.Key}, b.MaxSize())
			if room == nil {
				answers[i] = rpc.AppendNotStored.Answer(b.Flags)
				continue
			}
			appends.Go(func() {
				defer room.free(false)
				serve(i, b.AppendRequest(make([]byte, 0, 21+b.MaxSize()), now), room)
			})
		}
	}
	appends.Wait()
	return rpc.ManyAnswer(answers), nil
}

func (s *Leaders) hasExactLimit(key meta.PartitionKey) bool {
	if l := s.LeadershipOf(key); l != nil {
		return l.limits().ExactLimit()
	}
	return options.ForQueue(s.Node.Image(), key.Topic).ExactLimit()
}
