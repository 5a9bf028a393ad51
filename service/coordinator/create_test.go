package coordinator_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// slowNode has no topics, and creates them slowly.
type slowNode struct {
	coordinator.Node
	begun chan struct{}
}

func (slowNode) Self() int32                   { return 1 }
func (slowNode) Image() *meta.Image            { return &meta.Image{} }
func (slowNode) Clock() (time.Duration, error) { return 0, nil }
func (slowNode) Leader(meta.TopicID, int32) (locate.Leader, bool) {
	return locate.Leader{}, false
}

func (n slowNode) CreateTopics(ctx context.Context, _ []admin.TopicSpec, _ bool) ([]*meta.Topic, []error) {
	n.begun <- struct{}{}
	<-ctx.Done()
	return []*meta.Topic{nil}, []error{ctx.Err()}
}

// While one call waits for the topic to be created, other calls still respect their own deadlines.
func TestFindEndsWithItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRuntime(coordinator.Options[*counters]{})
		node := slowNode{begun: make(chan struct{}, 2)}
		r.Attach(node)
		first := make(chan error)
		go func() {
			_, err := r.Find(context.Background(), "a")
			first <- err
		}()
		<-node.begun
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if _, err := r.Find(ctx, "b"); !errors.Is(err, coordinator.ErrNotAvailable) || time.Since(began) != time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
		if err := <-first; !errors.Is(err, coordinator.ErrNotAvailable) {
			t.Error(err)
		}
	})
}
