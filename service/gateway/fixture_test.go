package gateway_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/persistent"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/quota"
)

// world is a gateway over a real broker with the queue "q", in simulated time.
type world struct {
	*testing.T
	engine   *queue.Service
	gateway  *gateway.Gateway
	rights   authtest.Rights
	quotas   atomic.Pointer[meta.Image]
	isolated atomic.Bool
}

func inWorld(t *testing.T, test func(*world)) {
	testbed.Simulate(t, func(t *testing.T) {
		w := &world{T: t, engine: queuetest.OneBroker(t, meta.BalsaLevel)}
		queuetest.DeclareDurable(t, w.engine, "q", nil)
		w.rights.Over(w.engine.Node.Image)
		w.quotas.Store(meta.NewImage())
		w.gateway = gatewaytest.New(gateway.Options{
			Queues: w.engine, Guard: w.rights.Guard(t),
			Quotas: quota.New(w.quotas.Load, w.engine.Node.Config, time.Now, nil),
			Lease: func(context.Context) error {
				if w.isolated.Load() {
					return refusal.ErrIsolated
				}
				return nil
			},
		})
		test(w)
	})
}

// limit gives every user one quota.
func (w *world) limit(name string, rate float64) {
	img, everyUser := meta.NewImage(), meta.QuotaEntity{User: meta.QuotaName{Kind: meta.DefaultName}}
	img.ClientQuotas = &meta.Quotas{Values: persistent.MapOf(map[meta.QuotaEntity]map[string]float64{
		everyUser: {name: rate},
	})}
	w.quotas.Store(img)
}

// open opens the session of an anonymous client, to which world.rights apply.
func (w *world) open(front gateway.FrontEnd) *gateway.Session {
	s := w.gateway.Open(gateway.Client{FrontEnd: front, Identity: auth.Identity{Principal: auth.Anonymous}})
	w.Cleanup(s.Close)
	return s
}

// publish sends a message of the given size to "q", and returns its outcome.
func (w *world) publish(writer *gateway.Writer, size int, p wire.Properties) error {
	outcome := make(queuetest.ConfirmChan, 1)
	m := &message.Message{RoutingKey: "q", Properties: p.Append(nil), Body: make([]byte, size)}
	if _, err := writer.Publish(w.Context(), "/", m, outcome, 0); err != nil {
		return err
	}
	return <-outcome
}

// consume adds a consumer to "q". The channel receives the reason of its cancellation.
func (w *world) consume() (*gateway.Consumer, <-chan struct{}, chan error) {
	woken, cancelled := make(chan struct{}, 1000), make(chan error, 2)
	c, err := w.open(gateway.AMQP).Consume(w.Context(), "test", queue.Consume{
		VHost: "/", Queue: "q", Tag: "test",
		Wake:      func() { woken <- struct{}{} },
		Cancelled: func(err error) { cancelled <- err },
	})
	testkit.Must(w, err)
	w.Cleanup(c.Close)
	return c, woken, cancelled
}

// want checks the kind of a result. 0 stands for success.
func (w *world) want(what string, err error, kind refusal.Kind) {
	w.Helper()
	if refusal.KindOf(err) != kind || (kind == 0 && err != nil) {
		w.Errorf("%s returned %v, want the kind %d", what, err, kind)
	}
}

func (w *world) wantStored(count int64) {
	w.Helper()
	queuetest.WantStored(w.T, w.engine, queuetest.KeyOf(w.engine, "q"), count)
}

// redeclare replaces "q" with a queue or stream that has these arguments.
func (w *world) redeclare(arguments fieldtable.Table) {
	_, err := w.engine.DeleteQueue(w.Context(), "/", "q", "", false, false)
	testkit.Must(w, err)
	queuetest.DeclareDurable(w.T, w.engine, "q", arguments)
}
