package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/wire"
)

// askEach sends each broker its request concurrently, and returns when all have answered or failed. It passes each
// successful response to the callback heard, one response at a time.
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

// askEach sends the requests over the network. A broker that does not answer within the timeout is skipped.
func (n *Node) askEach(ctx context.Context, timeout time.Duration, k wire.Kind, questions map[int32][]byte, heard func(node int32, answer []byte)) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	askEach(questions, func(node int32, question []byte) ([]byte, error) {
		answer, err := n.Call(ctx, node, k, question)
		if err != nil {
			n.log.Debug("Request to a broker failed", "node", node, "kind", k, "err", err)
		}
		return answer, err
	}, heard)
}
