package keeper

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// The keepers' requests are rare, so they and their responses are JSON. A later version can add fields.

func serveJSON[Request, Response any](serve func(context.Context, Request) (Response, error)) cluster.ServeCall {
	return func(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
		var request Request
		if err := json.Unmarshal(payload, &request); err != nil {
			return nil, wire.ErrMalformed
		}
		response, err := serve(ctx, request)
		if err != nil {
			return nil, err
		}
		return json.Marshal(response)
	}
}

func (k *Keeper) call(ctx context.Context, broker int32, kind wire.Kind, request, response any) error {
	payload, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if payload, err = k.node.Call(ctx, broker, kind, payload); err != nil {
		return err
	}
	return json.Unmarshal(payload, response)
}

// liveBrokers returns the IDs of the registered brokers that are up, in ascending order.
func (k *Keeper) liveBrokers() []int32 {
	ids := slices.Sorted(maps.Keys(k.node.Image().Brokers))
	return slices.DeleteFunc(ids, func(id int32) bool { return id != k.node.Self() && !k.node.Alive(id) })
}

// inParallel calls f for the indexes below n concurrently, and waits for all calls.
func inParallel(n int, f func(i int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
}
