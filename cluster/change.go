package cluster

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// everywhereLimit bounds the wait for brokers that do not answer.
const everywhereLimit = 3 * time.Second

// Change has commands applied to the metadata that do not depend on each other's order. It returns an error for each when this broker's image
// includes them.
func (n *Node) Change(ctx context.Context, cmds ...meta.Command) []error {
	_, errs := n.ctl.ProposeAll(ctx, cmds)
	return errs
}

// changeEverywhere proposes commands one after the other, and waits until the living brokers know them.
func (n *Node) changeEverywhere(ctx context.Context, cmds ...meta.Command) error {
	for _, cmd := range cmds {
		if _, err := n.ctl.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	n.Everywhere(ctx)
	return nil
}

// Everywhere waits until every living broker has the metadata that this one has now, for three seconds at most: a broker that does not
// answer may be cut off.
func (n *Node) Everywhere(ctx context.Context) {
	question := binary.AppendUvarint(nil, n.Image().Version)
	ctx, cancel := context.WithTimeout(ctx, everywhereLimit)
	defer cancel()
	var wg sync.WaitGroup
	for _, node := range n.alive.Peers() {
		wg.Go(func() {
			if _, err := n.call(ctx, node, wire.KindVersion, question); err != nil {
				n.log.Debug("Waiting for a broker's metadata", "node", node, "err", err)
			}
		})
	}
	wg.Wait()
}

// answerVersion answers when this broker's metadata has reached a version.
func (n *Node) answerVersion(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	r := wire.Reader{Rest: payload}
	version := r.Uvarint()
	if r.Bad {
		return nil, wire.ErrMalformed
	}
	select {
	case <-n.started:
	case <-n.ctx.Done():
		return nil, transport.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, everywhereLimit)
	defer cancel()
	return nil, n.ctl.WaitVersion(ctx, version)
}
