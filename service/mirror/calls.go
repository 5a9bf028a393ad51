package mirror

import (
	"context"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/wire"
)

const (
	// peerTimeout bounds a call that every broker answers from memory.
	peerTimeout = 3 * time.Second
	// electionWait is how long an operation waits for the cluster to have a controller.
	electionWait = 5 * time.Second
)

// method declares a call between the services of two brokers. The error of its handler arrives as a *meta.Error.
func method[Args, Result any](name string) calls.Method[Args, Result] {
	return calls.Method[Args, Result]{Kind: wire.KindMirror, Name: name}
}

func (s *Service) serveCalls() {
	calls.Serve(s.node,
		methodProgress.Handler(s.localProgress),
		methodCommit.Handler(s.commitLocal),
		methodCopied.Handler(s.localCopied),
		methodReaders.Handler(s.localReaders),
		methodFile.Handler(s.checkLocalFile),
		methodList.Handler(s.list),
		methodStatus.Handler(s.status),
		methodCreate.Handler(s.Create),
		methodChange.Handler(s.change),
		methodReverse.Handler(s.reverseHere),
	)
}

// peers sends calls like the node does, and adds the broker's ID to the errors that operators see.
type peers struct{ *cluster.Node }

func (p peers) Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error) {
	response, err := p.Node.Call(ctx, node, k, payload)
	if err != nil {
		return nil, fmt.Errorf("broker %d does not answer: %w", node, err)
	}
	return response, nil
}
