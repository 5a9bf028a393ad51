package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/wire"
)

// askEach sends each broker its question, to all at the same time, and returns when each has answered or failed. It hands the answers to
// heard, one after the other. Brokers that fail are left out.
func askEach(questions map[int32][]byte, call func(node int32, question []byte) ([]byte, error), heard func(node int32, answer []byte)) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	for node, question := range questions {
		calls.Go(func() {
			answer, err := call(node, question)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			heard(node, answer)
		})
	}
	calls.Wait()
}

// askEach asks brokers over the network. After the timeout a broker counts as failed.
func (n *Node) askEach(ctx context.Context, timeout time.Duration, k wire.Kind, questions map[int32][]byte, heard func(node int32, answer []byte)) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	askEach(questions, func(node int32, question []byte) ([]byte, error) {
		answer, err := n.Call(ctx, node, k, question)
		if err != nil {
			n.log.Debug("Asking a broker", "node", node, "kind", k, "err", err)
		}
		return answer, err
	}, heard)
}
