package storemaint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/segment/remote"
)

const (
	// stepTimeout bounds each step of a check, so that the whole check fits into one HTTP request.
	stepTimeout = 8 * time.Second
	checkBytes  = 64 << 10
)

// The steps of a check.
const (
	stepWrite  = "write"
	stepRead   = "read"
	stepDelete = "delete"
)

type checkRequest struct {
	Step string `json:"step"`
	// Random identifies the check. It determines the names and the content of its objects.
	Random uint64 `json:"random"`
	// Writers are the brokers that have written their object.
	Writers []int32 `json:"writers,omitempty"`
}

type checkResponse struct {
	Millis  int64  `json:"ms"`
	Cause   string `json:"cause,omitempty"`
	Error   string `json:"error,omitempty"`
	Warning string `json:"warning,omitempty"`
}

// Check makes every live broker write an object, read the objects of all brokers, and delete its own. It fails unless
// all of them use the same store.
func (k *Service) Check(ctx context.Context) (*api.RemoteCheck, error) {
	if err := k.ready(ctx); err != nil {
		return nil, err
	}
	result := &api.RemoteCheck{Location: k.store.Location(), OK: true}
	request := checkRequest{Random: remote.Random()}
	for _, id := range k.node.LiveBrokers() {
		result.Brokers = append(result.Brokers, api.RemoteBrokerCheck{Broker: id})
	}
	for _, request.Step = range []string{stepWrite, stepRead, stepDelete} {
		k.checkStep(ctx, request, result.Brokers)
		for _, b := range result.Brokers {
			if b.Error != "" {
				result.OK = false
			} else if request.Step == stepWrite {
				request.Writers = append(request.Writers, b.Broker)
			}
		}
	}
	return result, nil
}

// checkStep runs one step on the brokers, except those that have failed to write, and records the outcomes.
func (k *Service) checkStep(ctx context.Context, request checkRequest, brokers []api.RemoteBrokerCheck) {
	asked := map[int32]*api.RemoteBrokerCheck{}
	for i, b := range brokers {
		if b.Step != stepWrite {
			asked[b.Broker] = &brokers[i]
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout+time.Second)
	defer cancel()
	for _, o := range methodCheck.CallAll(ctx, k.node, slices.Collect(maps.Keys(asked)), request) {
		if o.Err != nil {
			o.Result.Error = "the broker did not respond: " + o.Err.Error()
		}
		recordStep(asked[o.Node], request.Step, o.Result)
	}
}

func recordStep(b *api.RemoteBrokerCheck, step string, response checkResponse) {
	switch step {
	case stepWrite:
		b.WriteMillis, b.Warning = response.Millis, response.Warning
	case stepRead:
		b.ReadMillis = response.Millis
	case stepDelete:
		b.DeleteMillis = response.Millis
	}
	if response.Error != "" && b.Error == "" {
		b.Step, b.Cause, b.Error = step, response.Cause, response.Error
	}
}

func (k *Service) serveCheck(ctx context.Context, request checkRequest) (checkResponse, error) {
	tooSlow := fmt.Errorf("%w: no response for %v", remote.ErrSlow, stepTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, stepTimeout, tooSlow)
	defer cancel()
	began := time.Now()
	err := k.runStep(ctx, request)
	response := checkResponse{Millis: time.Since(began).Milliseconds()}
	if err != nil {
		response.Cause, response.Error = string(remote.CauseOf(err)), err.Error()
	} else if request.Step == stepWrite {
		response.Warning = k.checkPlacement(ctx)
	}
	return response, nil
}

func (k *Service) runStep(ctx context.Context, request checkRequest) error {
	if k.store == nil {
		return remote.ErrNotConfigured
	}
	self := k.node.Self()
	name := func(broker int32) string { return remote.CheckName(k.store.ClusterID(), broker, request.Random) }
	switch request.Step {
	case stepWrite:
		if err := k.store.CheckMarker(ctx); err != nil {
			return err
		}
		return k.store.Put(ctx, name(self), remote.Bytes(checkContent(self, request.Random)))
	case stepRead:
		for _, writer := range request.Writers {
			if err := k.readCheck(ctx, name(writer), checkContent(writer, request.Random)); err != nil {
				return fmt.Errorf("the object of broker %d: %w", writer, err)
			}
		}
		return nil
	case stepDelete:
		if err := k.store.Delete(ctx, name(self)); !errors.Is(err, remote.ErrLocked) {
			return err
		}
		return nil // the sweep deletes it when its lock has ended
	}
	return wire.ErrMalformed
}

// readCheck reads the second half of an object, because tiered topics depend on ranged reads.
func (k *Service) readCheck(ctx context.Context, name string, content []byte) error {
	got := make([]byte, len(content)/2)
	err := k.store.Get(ctx, name, int64(len(got)), got)
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return errors.New("this broker cannot see it, so the two do not use the same store")
	case err == nil && !bytes.Equal(got, content[len(got):]):
		return errors.New("the store returned different content")
	}
	return err
}

func checkContent(broker int32, random uint64) []byte {
	content, source := make([]byte, checkBytes), rand.NewPCG(random, uint64(broker))
	for i := range content {
		content[i] = byte(source.Uint64())
	}
	return content
}

// checkPlacement returns a warning if the store is a directory on one of the broker's own file systems, and records it
// for the status. No marker protects a mount point that was not mounted when the cluster first started.
func (k *Service) checkPlacement(ctx context.Context) (warning string) {
	const advice = ", and would be lost with it. If the directory is a mount point, its file system is not mounted"
	switch {
	case k.store.OnFileSystemOf(ctx, k.node.Config().DataDir()):
		warning = "the object store is on the file system of the data directory" + advice
	case k.store.OnFileSystemOf(ctx, "/"):
		warning = "the object store is on the root file system" + advice
	}
	k.mu.Lock()
	changed := warning != k.placement
	k.placement = warning
	k.mu.Unlock()
	if changed && warning != "" {
		k.o.Logger.Warn("the object store is on a local file system", "location", k.store.Location())
	}
	return warning
}
